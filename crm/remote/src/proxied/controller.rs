//! Controller messages: node information and state.

use cib_xml::{Doc, Node};

use crate::message::{Malformed, is_true, missing, number_or_0, required, set, set_text, text_of};

pub const SERVICE: &str = "crmd";

/// A request to the controller. It is acknowledged if the tool waits for a response; the reply is sent as an
/// event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// To be returned with the reply.
    pub reference: String,
    /// The name to which the reply is addressed.
    pub sender: String,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// The first message of a connection, which has no reply.
    Hello,
    /// Query information about a node.
    Node {
        /// The node id, or 0.
        id: u32,
        /// The node name. With neither id nor name, the tool's own node is meant.
        name: Option<String>,
    },
    /// The cluster nodes.
    Nodes,
    /// The state of a controller.
    Ping {
        /// The node; `None` for the DC.
        node: Option<String>,
    },
}

impl Command {
    fn name(&self) -> &'static str {
        match self {
            Command::Hello => "hello",
            Command::Node { .. } => "node-info",
            Command::Nodes => "list-nodes",
            Command::Ping { .. } => "ping",
        }
    }
}

impl Request {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let mut doc = message("request", &self.reference, self.command.name());
        let root = doc.root_id();
        let to_dc = matches!(self.command, Command::Ping { node: None });
        doc.set_attr(root, "crm_sys_to", if to_dc { "dc" } else { SERVICE });
        doc.set_attr(root, "crm_sys_from", &self.sender);
        match &self.command {
            Command::Hello => {
                let holder = doc.append_element(root, "crm_xml");
                let options = doc.append_element(holder, "options");
                doc.set_attr(options, "major_version", "1");
                doc.set_attr(options, "minor_version", "0");
                doc.set_attr(options, "client_name", &self.sender);
            }
            Command::Node { id, name } => {
                if *id > 0 {
                    set(&mut doc, root, "id", id);
                }
                set_text(&mut doc, root, "uname", name.as_deref().unwrap_or_default());
            }
            Command::Ping { node: Some(node) } => doc.set_attr(root, "crm_host_to", node),
            Command::Nodes | Command::Ping { node: None } => {}
        }
        doc
    }

    /// Parses a request.
    ///
    /// # Errors
    /// If the message is malformed or unsupported.
    pub fn read(root: Node<'_>) -> Result<Request, Malformed> {
        let command = match required(root, "crm_task")? {
            "hello" => Command::Hello,
            "node-info" => Command::Node {
                id: number_or_0(root, "id")?,
                name: root.attr("uname").map(str::to_owned),
            },
            "list-nodes" => Command::Nodes,
            "ping" => Command::Ping { node: root.attr("crm_host_to").map(str::to_owned) },
            _ => return Err(missing(root, "crm_task")),
        };
        let (reference, sender) = (text_of(root, "reference"), text_of(root, "crm_sys_from"));
        Ok(Request { reference, sender, command })
    }
}

/// Information about a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// 0 for a remote node.
    pub id: u32,
    pub name: String,
    /// `member` or `lost`.
    pub state: String,
}

/// The payload of a controller's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To [`Command::Node`].
    Node {
        /// The name is empty if the node does not exist.
        node: Member,
        is_remote: bool,
        /// Whether the partition has quorum.
        has_quorum: bool,
    },
    /// To [`Command::Nodes`].
    Nodes(Vec<Member>),
    /// To [`Command::Ping`].
    State {
        /// The controller's state, such as `S_IDLE`.
        state: String,
    },
}

/// The reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The request's reference.
    pub reference: String,
    /// The request's sender.
    pub to: String,
    /// The cluster node that replies.
    pub from: String,
    pub answer: Answer,
}

impl Reply {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let task = match &self.answer {
            Answer::Node { .. } => "node-info",
            Answer::Nodes(_) => "list-nodes",
            Answer::State { .. } => "ping",
        };
        let mut doc = message("response", &self.reference, task);
        let root = doc.root_id();
        doc.set_attr(root, "crm_sys_to", &self.to);
        doc.set_attr(root, "crm_sys_from", SERVICE);
        doc.set_attr(root, "src", &self.from);
        let holder = doc.append_element(root, "crm_xml");
        match &self.answer {
            Answer::Node { node, is_remote, has_quorum } => {
                let element = doc.append_element(holder, "node");
                doc.set_attr(element, "crm_subsystem", SERVICE);
                set(&mut doc, element, "have-quorum", has_quorum);
                if !node.name.is_empty() {
                    set(&mut doc, element, "id", node.id);
                    doc.set_attr(element, "uname", &node.name);
                    set_text(&mut doc, element, "crmd", &node.state);
                    set(&mut doc, element, "remote_node", is_remote);
                }
            }
            Answer::Nodes(nodes) => {
                let list = doc.append_element(holder, "nodes");
                for node in nodes {
                    let element = doc.append_element(list, "node");
                    set(&mut doc, element, "id", node.id);
                    doc.set_attr(element, "uname", &node.name);
                    set_text(&mut doc, element, "in_ccm", &node.state);
                }
            }
            Answer::State { state } => {
                let element = doc.append_element(holder, "ping_response");
                doc.set_attr(element, "crm_subsystem", SERVICE);
                doc.set_attr(element, "crmd_state", state);
                doc.set_attr(element, "result", "ok");
            }
        }
        doc
    }

    /// Parses a reply.
    ///
    /// # Errors
    /// If the message is not a controller reply.
    pub fn read(root: Node<'_>) -> Result<Reply, Malformed> {
        let data = root.child("crm_xml").and_then(|holder| holder.children().next());
        let data = data.ok_or_else(|| missing(root, "crm_xml"))?;
        let member = |element: Node<'_>, state: &str| {
            // A remote node's id is its name, in some releases.
            let id = number_or_0(element, "id").unwrap_or_default();
            Member { id, name: text_of(element, "uname"), state: text_of(element, state) }
        };
        let answer = match required(root, "crm_task")? {
            "node-info" => Answer::Node {
                node: member(data, "crmd"),
                is_remote: is_true(data, "remote_node"),
                has_quorum: is_true(data, "have-quorum"),
            },
            "list-nodes" => {
                Answer::Nodes(data.children_named("node").map(|n| member(n, "in_ccm")).collect())
            }
            "ping" => Answer::State { state: text_of(data, "crmd_state") },
            _ => return Err(missing(root, "crm_task")),
        };
        Ok(Reply {
            reference: text_of(root, "reference"),
            to: text_of(root, "crm_sys_to"),
            from: text_of(root, "src"),
            answer,
        })
    }
}

fn message(kind: &str, reference: &str, task: &str) -> Doc {
    let mut doc = Doc::new("crm_message");
    let root = doc.root_id();
    doc.set_attr(root, "t", SERVICE);
    doc.set_attr(root, "version", cib_model::FEATURE_SET);
    doc.set_attr(root, "subt", kind);
    doc.set_attr(root, "reference", reference);
    doc.set_attr(root, "crm_task", task);
    doc
}
