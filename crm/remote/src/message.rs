//! The executor's messages, in both directions.
//!
//! The cluster sends a [`Request`], and the remote node answers each with a [`Reply`]. The remote node also
//! sends an asynchronous [`Notice`] for each event, mainly agent results. Traffic between tools on the remote
//! node and the cluster is [`Proxied`] over the same connection.

mod proxy;

use cib_xml::{Doc, Node, NodeId, Style};

pub use proxy::Proxied;

/// A message parse error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("the peer sent a message that is not XML ({0})")]
    NotXml(#[from] cib_xml::ParseError),
    /// An attribute is missing or is not a valid number.
    #[error("the peer sent a message <{element}> without a valid {attribute}")]
    Attribute { element: String, attribute: &'static str },
}

/// A resource and its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resource {
    pub id: String,
    /// `ocf`, `systemd`, …
    pub class: String,
    /// The provider, for `ocf`.
    pub provider: Option<String>,
    pub agent: String,
}

/// A request to call an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Execution {
    /// The id of a registered resource.
    pub resource: String,
    /// `start`, `stop`, `monitor`, …
    pub action: String,
    /// Returned with the result.
    pub tag: String,
    /// Interval in milliseconds, 0 to run once.
    pub interval_ms: u64,
    pub timeout_ms: u64,
    /// Delay before the first run in milliseconds.
    pub start_delay_ms: u64,
    /// Parameters and meta-attributes.
    pub params: Vec<(String, String)>,
    /// Send the result only to the requesting connection.
    pub notify_origin_only: bool,
    /// Report the result of a recurring operation only when it changes.
    pub notify_changes_only: bool,
}

/// A request to call an alert agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alert {
    /// The alert's id in the configuration.
    pub id: String,
    pub path: String,
    pub timeout_ms: u64,
    /// The agent's environment.
    pub params: Vec<(String, String)>,
}

/// A command from the cluster.
#[derive(Clone, Debug)]
pub enum Command {
    /// The first request of a connection.
    Register {
        /// The client's name, for the log.
        client: String,
        /// The client's protocol version.
        protocol: String,
        /// Whether the client serves the tools on the remote node.
        serves_tools: bool,
    },
    /// Registers the agent of a resource.
    RegisterResource(Resource),
    /// Asks for the agent of a resource.
    ResourceInfo { resource: String },
    /// Cancels the recurring operations of a resource and unregisters it.
    UnregisterResource { resource: String },
    /// Calls an agent. The reply contains the call id; the result follows as a notice.
    Execute(Execution),
    /// Cancels a recurring or queued operation.
    Cancel { resource: String, action: String, interval_ms: u64 },
    /// Liveness check: triggers a reply, and a notice to all connections.
    Poke,
    /// Checks the node's watchdog against `stonith-watchdog-timeout`; there is no reply.
    CheckWatchdog {
        /// The option's value, if the node uses watchdog fencing.
        timeout: Option<String>,
    },
    /// Calls an alert agent.
    Alert(Alert),
    /// A message for a tool on the remote node.
    Proxied(Proxied),
    /// A question that only Systole's remote daemon answers, with [`Body::Text`].
    Query { text: String },
    /// An unrecognized command.
    Unknown { operation: String },
}

/// A message from the cluster.
#[derive(Clone, Debug)]
pub struct Request {
    /// Request id, echoed in the reply.
    pub id: u32,
    /// The token from [`Body::Registered`]; empty before registration.
    pub token: String,
    pub command: Command,
}

/// The payload of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    Empty,
    /// The answer to [`Command::Register`].
    Registered {
        /// To be sent with all further requests.
        token: String,
        /// The remote node's version of the protocol.
        protocol: String,
        /// Uptime of the remote daemon; since 1.2.
        uptime_s: Option<u64>,
        /// `standby` if the node wants to start in that state; since 1.2.
        start_state: Option<String>,
    },
    /// The answer to [`Command::ResourceInfo`].
    Resource(Resource),
    /// The answer to [`Command::Query`].
    Text(String),
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The request id.
    pub to: u32,
    /// The call id assigned by the remote node.
    pub call: u32,
    /// A negated errno on failure. In the reply to [`Command::Execute`], the call id.
    pub result: i32,
    pub body: Body,
}

/// The result of an agent, or of one run of a recurring operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finished {
    /// The operation as it was requested.
    pub operation: Execution,
    pub call: u32,
    /// The agent's OCF exit code.
    pub code: i32,
    /// Execution status, as in the CIB's `op-status`.
    pub status: i32,
    /// The exit reason.
    pub reason: String,
    /// The agent's output.
    pub output: String,
    /// Whether the resource has been unregistered.
    pub is_unregistered: bool,
    /// Start of the run, in seconds since the epoch.
    pub ran_at_s: u64,
    /// Time of the last change of the result, in seconds since the epoch.
    pub changed_at_s: u64,
    /// Execution time.
    pub ran_ms: u64,
    /// Time spent in the queue.
    pub queued_ms: u64,
}

/// An asynchronous notification from the remote node.
#[derive(Clone, Debug)]
pub enum Notice {
    /// An agent has ended.
    Finished(Box<Finished>),
    /// A client has sent a poke.
    Poked,
    /// Another client has connected.
    NewClient,
    /// A resource was registered or unregistered.
    Resource {
        id: String,
        is_registered: bool,
        /// As in [`Reply::result`].
        result: i32,
    },
    /// A message of a tool on the remote node.
    Proxied(Box<Proxied>),
    /// An unrecognized notice.
    Unknown { operation: String },
}

/// A message from the remote node.
#[derive(Clone, Debug)]
pub enum Answer {
    Reply(Reply),
    Notice(Notice),
}

impl Request {
    /// Serializes the message.
    pub fn to_xml(&self) -> String {
        let mut doc = match &self.command {
            Command::Proxied(proxied) => proxied.to_doc(),
            _ => Doc::new("lrmd_command"),
        };
        let root = doc.root_id();
        if !matches!(self.command, Command::Proxied(_)) {
            doc.set_attr(root, "t", "lrmd");
        }
        set_text(&mut doc, root, "lrmd_async_id", &self.token);
        doc.set_attr(root, "lrmd_op", self.command.name());
        self.command.write(&mut doc, root);
        set(&mut doc, root, "lrmd_remote_msg_id", self.id);
        doc.set_attr(root, "lrmd_remote_msg_type", "request");
        doc.root().to_xml(Style::Compact)
    }

    /// Parses a request.
    ///
    /// # Errors
    /// If the message is malformed.
    pub fn parse(text: &str) -> Result<Request, Malformed> {
        let doc = Doc::parse(text)?;
        let root = doc.root();
        Ok(Request {
            id: number(root, "lrmd_remote_msg_id")?,
            token: text_of(root, "lrmd_async_id"),
            command: Command::read(root)?,
        })
    }
}

impl Command {
    fn name(&self) -> &str {
        match self {
            Command::Register { .. } => "register",
            Command::RegisterResource(_) => "lrmd_rsc_register",
            Command::ResourceInfo { .. } => "lrmd_rsc_info",
            Command::UnregisterResource { .. } => "lrmd_rsc_unregister",
            Command::Execute(_) => "lrmd_rsc_exec",
            Command::Cancel { .. } => "lrmd_rsc_cancel",
            Command::Poke => "lrmd_rsc_poke",
            Command::CheckWatchdog { .. } => "lrmd_check",
            Command::Alert(_) => "lrmd_alert_exec",
            Command::Proxied(_) => "ipc_fwd",
            Command::Query { .. } => "systole_query",
            Command::Unknown { operation } => operation,
        }
    }

    fn write(&self, doc: &mut Doc, root: NodeId) {
        let mut options = 0;
        match self {
            Command::Register { client, protocol, serves_tools } => {
                doc.set_attr(root, "lrmd_clientname", client);
                doc.set_attr(root, "lrmd_protocol_version", protocol);
                if *serves_tools {
                    doc.set_attr(root, "lrmd_is_ipc_provider", "true");
                }
                return;
            }
            Command::Proxied(_) | Command::Unknown { .. } => return,
            Command::Query { text } => set(doc, root, QUERY_TEXT, text),
            Command::RegisterResource(resource) => {
                let data = data(doc, root, "lrmd_rsc");
                resource.write(doc, data);
            }
            Command::ResourceInfo { resource } | Command::UnregisterResource { resource } => {
                let data = data(doc, root, "lrmd_rsc");
                doc.set_attr(data, "lrmd_rsc_id", resource);
            }
            Command::Execute(execution) => {
                options = execution.options();
                set(doc, root, "lrmd_timeout", execution.timeout_ms);
                let data = data(doc, root, "lrmd_rsc");
                execution.write(doc, data);
                write_params(doc, data, &execution.params);
            }
            Command::Cancel { resource, action, interval_ms } => {
                let data = data(doc, root, "lrmd_rsc");
                doc.set_attr(data, "lrmd_rsc_id", resource);
                doc.set_attr(data, "lrmd_rsc_action", action);
                set(doc, data, "lrmd_rsc_interval", interval_ms);
            }
            Command::Poke => {
                data(doc, root, "lrmd_rsc");
            }
            Command::CheckWatchdog { timeout } => {
                let data = data(doc, root, "lrmd_op");
                set_text(doc, data, "lrmd_watchdog", timeout.as_deref().unwrap_or_default());
            }
            Command::Alert(alert) => {
                options = NOTIFY_ORIGIN_ONLY;
                let data = data(doc, root, "lrmd_alert");
                doc.set_attr(data, "lrmd_alert_id", &alert.id);
                doc.set_attr(data, "lrmd_alert_path", &alert.path);
                set(doc, data, "lrmd_timeout", alert.timeout_ms);
                write_params(doc, data, &alert.params);
            }
        }
        set(doc, root, "lrmd_callopt", options);
    }

    fn read(root: Node<'_>) -> Result<Command, Malformed> {
        let data = root.child("lrmd_calldata").and_then(|d| d.children().next()).unwrap_or(root);
        let resource = || required(data, "lrmd_rsc_id").map(str::to_owned);
        Ok(match required(root, "lrmd_op")? {
            "register" => Command::Register {
                client: text_of(root, "lrmd_clientname"),
                protocol: required(root, "lrmd_protocol_version")?.to_owned(),
                serves_tools: is_true(root, "lrmd_is_ipc_provider"),
            },
            "lrmd_rsc_register" => Command::RegisterResource(Resource::read(data)?),
            "lrmd_rsc_info" => Command::ResourceInfo { resource: resource()? },
            "lrmd_rsc_unregister" => Command::UnregisterResource { resource: resource()? },
            "lrmd_rsc_exec" => {
                let options: u32 = number_or_0(root, "lrmd_callopt")?;
                Command::Execute(Execution {
                    notify_origin_only: options & NOTIFY_ORIGIN_ONLY != 0,
                    notify_changes_only: options & NOTIFY_CHANGES_ONLY != 0,
                    ..Execution::read(data)?
                })
            }
            "lrmd_rsc_cancel" => Command::Cancel {
                resource: resource()?,
                action: required(data, "lrmd_rsc_action")?.to_owned(),
                interval_ms: number_or_0(data, "lrmd_rsc_interval")?,
            },
            "lrmd_rsc_poke" => Command::Poke,
            "lrmd_check" => {
                Command::CheckWatchdog { timeout: data.attr("lrmd_watchdog").map(str::to_owned) }
            }
            "lrmd_alert_exec" => Command::Alert(Alert {
                id: text_of(data, "lrmd_alert_id"),
                path: required(data, "lrmd_alert_path")?.to_owned(),
                timeout_ms: number_or_0(data, "lrmd_timeout")?,
                params: read_params(data),
            }),
            "ipc_fwd" => Command::Proxied(Proxied::read(root)?),
            "systole_query" => Command::Query { text: text_of(root, QUERY_TEXT) },
            other => Command::Unknown { operation: other.to_owned() },
        })
    }
}

const QUERY_TEXT: &str = "systole_text";
const NOTIFY_ORIGIN_ONLY: u32 = 2;
const NOTIFY_CHANGES_ONLY: u32 = 4;

impl Resource {
    fn write(&self, doc: &mut Doc, element: NodeId) {
        doc.set_attr(element, "lrmd_rsc_id", &self.id);
        doc.set_attr(element, "lrmd_class", &self.class);
        if let Some(provider) = &self.provider {
            doc.set_attr(element, "lrmd_provider", provider);
        }
        doc.set_attr(element, "lrmd_type", &self.agent);
    }

    fn read(element: Node<'_>) -> Result<Resource, Malformed> {
        Ok(Resource {
            id: required(element, "lrmd_rsc_id")?.to_owned(),
            class: required(element, "lrmd_class")?.to_owned(),
            provider: element.attr("lrmd_provider").map(str::to_owned),
            agent: required(element, "lrmd_type")?.to_owned(),
        })
    }
}

impl Execution {
    fn options(&self) -> u32 {
        let origin = if self.notify_origin_only { NOTIFY_ORIGIN_ONLY } else { 0 };
        let changes = if self.notify_changes_only { NOTIFY_CHANGES_ONLY } else { 0 };
        origin | changes
    }

    /// Writes everything except the parameters, which come last.
    fn write(&self, doc: &mut Doc, element: NodeId) {
        doc.set_attr(element, "lrmd_rsc_id", &self.resource);
        doc.set_attr(element, "lrmd_rsc_action", &self.action);
        doc.set_attr(element, "lrmd_rsc_userdata_str", &self.tag);
        set(doc, element, "lrmd_rsc_interval", self.interval_ms);
        set(doc, element, "lrmd_timeout", self.timeout_ms);
        set(doc, element, "lrmd_rsc_start_delay", self.start_delay_ms);
    }

    fn read(element: Node<'_>) -> Result<Execution, Malformed> {
        Ok(Execution {
            resource: required(element, "lrmd_rsc_id")?.to_owned(),
            action: required(element, "lrmd_rsc_action")?.to_owned(),
            tag: text_of(element, "lrmd_rsc_userdata_str"),
            interval_ms: number_or_0(element, "lrmd_rsc_interval")?,
            timeout_ms: number_or_0(element, "lrmd_timeout")?,
            start_delay_ms: number_or_0(element, "lrmd_rsc_start_delay")?,
            params: read_params(element),
            notify_origin_only: false,
            notify_changes_only: false,
        })
    }
}

impl Answer {
    /// Serializes the message.
    pub fn to_xml(&self) -> String {
        let (doc, id, kind) = match self {
            Answer::Reply(reply) => (reply.to_doc(), reply.to, "reply"),
            Answer::Notice(notice) => (notice.to_doc(), 0, "notify"),
        };
        let mut doc = doc;
        let root = doc.root_id();
        set(&mut doc, root, "lrmd_remote_msg_id", id);
        doc.set_attr(root, "lrmd_remote_msg_type", kind);
        doc.root().to_xml(Style::Compact)
    }

    /// Parses a reply or notice.
    ///
    /// # Errors
    /// If the message is malformed.
    pub fn parse(text: &str) -> Result<Answer, Malformed> {
        let doc = Doc::parse(text).or_else(|error| match without_texts(text) {
            Some(rest) => Doc::parse(&rest),
            None => Err(error),
        })?;
        let root = doc.root();
        match root.attr("lrmd_remote_msg_type") {
            Some("reply") => Reply::read(root).map(Answer::Reply),
            Some("notify") => Notice::read(root).map(Answer::Notice),
            _ => Err(missing(root, "lrmd_remote_msg_type")),
        }
    }
}

/// Strips the agent's texts from a result. Pacemaker 2.1.5 to 2.1.7 stops escaping after a non-ASCII
/// character, and these texts come last.
fn without_texts(text: &str) -> Option<String> {
    text.strip_prefix("<lrmd_notify ")?;
    let texts = [" lrmd_rsc_exit_reason=\"", " lrmd_rsc_output=\"", " lrmd_remote_msg_id=\""];
    let end = texts.iter().filter_map(|name| text.find(name)).min()?;
    Some(format!("{} lrmd_remote_msg_type=\"notify\"/>", &text[..end]))
}

impl Reply {
    fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("lrmd_reply");
        let root = doc.root_id();
        set(&mut doc, root, "lrmd_rc", self.result);
        set(&mut doc, root, "lrmd_callid", self.call);
        match &self.body {
            Body::Empty => {}
            Body::Registered { token, protocol, uptime_s, start_state } => {
                doc.set_attr(root, "lrmd_op", "register");
                doc.set_attr(root, "lrmd_clientid", token);
                doc.set_attr(root, "lrmd_protocol_version", protocol);
                if let Some(seconds) = uptime_s {
                    set(&mut doc, root, "uptime", seconds);
                }
                let state = start_state.as_deref().unwrap_or_default();
                set_text(&mut doc, root, "node_start_state", state);
            }
            Body::Resource(resource) => resource.write(&mut doc, root),
            Body::Text(text) => set(&mut doc, root, QUERY_TEXT, text),
        }
        doc
    }

    fn read(root: Node<'_>) -> Result<Reply, Malformed> {
        let body = if root.attr("lrmd_op") == Some("register") {
            Body::Registered {
                token: required(root, "lrmd_clientid")?.to_owned(),
                // Old versions omit the protocol version.
                protocol: root.attr("lrmd_protocol_version").unwrap_or("1.0").to_owned(),
                uptime_s: root.attr("uptime").and_then(|seconds| seconds.parse().ok()),
                start_state: root.attr("node_start_state").map(str::to_owned),
            }
        } else if root.attr("lrmd_class").is_some() {
            Body::Resource(Resource::read(root)?)
        } else if let Some(text) = root.attr(QUERY_TEXT) {
            Body::Text(text.to_owned())
        } else {
            Body::Empty
        };
        Ok(Reply {
            to: number(root, "lrmd_remote_msg_id")?,
            call: number_or_0(root, "lrmd_callid")?,
            result: number(root, "lrmd_rc")?,
            body,
        })
    }
}

impl Notice {
    fn to_doc(&self) -> Doc {
        if let Notice::Proxied(proxied) = self {
            return proxied.to_doc();
        }
        let mut doc = Doc::new("lrmd_notify");
        let root = doc.root_id();
        let operation = match self {
            Notice::Finished(finished) => {
                finished.write(&mut doc, root);
                "lrmd_rsc_exec"
            }
            Notice::Poked => {
                doc.set_attr(root, "lrmd_rc", "0");
                "lrmd_rsc_poke"
            }
            Notice::NewClient => "lrmd_rsc_new_client",
            Notice::Resource { id, is_registered, result } => {
                set(&mut doc, root, "lrmd_rc", result);
                doc.set_attr(root, "lrmd_rsc_id", id);
                if *is_registered { "lrmd_rsc_register" } else { "lrmd_rsc_unregister" }
            }
            Notice::Unknown { operation } => operation,
            Notice::Proxied(_) => unreachable!("returned above"),
        };
        doc.set_attr(root, "lrmd_op", operation);
        doc
    }

    fn read(root: Node<'_>) -> Result<Notice, Malformed> {
        if root.name() == "lrmd_ipc_proxy" {
            return Ok(Notice::Proxied(Box::new(Proxied::read(root)?)));
        }
        Ok(match required(root, "lrmd_op")? {
            "lrmd_rsc_exec" => Notice::Finished(Box::new(Finished::read(root)?)),
            "lrmd_rsc_poke" => Notice::Poked,
            "lrmd_rsc_new_client" => Notice::NewClient,
            operation @ ("lrmd_rsc_register" | "lrmd_rsc_unregister") => Notice::Resource {
                id: text_of(root, "lrmd_rsc_id"),
                is_registered: operation == "lrmd_rsc_register",
                result: number_or_0(root, "lrmd_rc")?,
            },
            other => Notice::Unknown { operation: other.to_owned() },
        })
    }
}

impl Finished {
    fn write(&self, doc: &mut Doc, root: NodeId) {
        self.operation.write(doc, root);
        set(doc, root, "lrmd_exec_rc", self.code);
        set(doc, root, "lrmd_exec_op_status", self.status);
        set(doc, root, "lrmd_callid", self.call);
        set(doc, root, "lrmd_rsc_deleted", u8::from(self.is_unregistered));
        set(doc, root, "lrmd_run_time", self.ran_at_s);
        set(doc, root, "lrmd_rcchange_time", self.changed_at_s);
        set(doc, root, "lrmd_exec_time", self.ran_ms);
        set(doc, root, "lrmd_queue_time", self.queued_ms);
        set_text(doc, root, "lrmd_rsc_exit_reason", &self.reason);
        set_text(doc, root, "lrmd_rsc_output", &self.output);
        write_params(doc, root, &self.operation.params);
    }

    fn read(root: Node<'_>) -> Result<Finished, Malformed> {
        Ok(Finished {
            operation: Execution::read(root)?,
            call: number_or_0(root, "lrmd_callid")?,
            code: number(root, "lrmd_exec_rc")?,
            status: number(root, "lrmd_exec_op_status")?,
            reason: text_of(root, "lrmd_rsc_exit_reason"),
            output: text_of(root, "lrmd_rsc_output"),
            is_unregistered: is_true(root, "lrmd_rsc_deleted"),
            ran_at_s: number_or_0(root, "lrmd_run_time")?,
            changed_at_s: number_or_0(root, "lrmd_rcchange_time")?,
            ran_ms: number_or_0(root, "lrmd_exec_time")?,
            queued_ms: number_or_0(root, "lrmd_queue_time")?,
        })
    }
}

pub(crate) fn set(doc: &mut Doc, element: NodeId, name: &str, value: impl ToString) {
    doc.set_attr(element, name, &value.to_string());
}

/// Sets an attribute that is left out if it is empty.
pub(crate) fn set_text(doc: &mut Doc, element: NodeId, name: &str, value: &str) {
    if !value.is_empty() {
        doc.set_attr(element, name, value);
    }
}

fn data(doc: &mut Doc, root: NodeId, name: &str) -> NodeId {
    let holder = doc.append_element(root, "lrmd_calldata");
    doc.append_element(holder, name)
}

/// Writes parameters with a valid XML name as attributes, and the others as `<param>`.
fn write_params(doc: &mut Doc, element: NodeId, params: &[(String, String)]) {
    let attributes = doc.append_element(element, "attributes");
    for (name, value) in params {
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
        if name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.chars().all(plain)
        {
            doc.set_attr(attributes, name, value);
        } else {
            let param = doc.append_element(attributes, "param");
            doc.set_attr(param, "name", name);
            doc.set_attr(param, "value", value);
        }
    }
}

fn read_params(element: Node<'_>) -> Vec<(String, String)> {
    let Some(attributes) = element.child("attributes") else { return Vec::new() };
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let more = attributes.children_named("param");
    let more = more.filter_map(|param| Some((param.attr("name")?, param.attr("value")?)));
    attributes.attrs().chain(more).map(pair).collect()
}

pub(crate) fn missing(element: Node<'_>, attribute: &'static str) -> Malformed {
    Malformed::Attribute { element: element.name().to_owned(), attribute }
}

pub(crate) fn required<'a>(element: Node<'a>, name: &'static str) -> Result<&'a str, Malformed> {
    element.attr(name).ok_or_else(|| missing(element, name))
}

pub(crate) fn number<T: std::str::FromStr>(
    element: Node<'_>,
    name: &'static str,
) -> Result<T, Malformed> {
    required(element, name)?.parse().map_err(|_| missing(element, name))
}

pub(crate) fn number_or_0<T: std::str::FromStr + Default>(
    element: Node<'_>,
    name: &'static str,
) -> Result<T, Malformed> {
    if element.attr(name).is_none() { Ok(T::default()) } else { number(element, name) }
}

pub(crate) fn text_of(element: Node<'_>, name: &str) -> String {
    element.attr(name).unwrap_or_default().to_owned()
}

pub(crate) fn is_true(element: Node<'_>, name: &str) -> bool {
    matches!(element.attr(name), Some("1" | "true"))
}

#[cfg(test)]
mod tests;
