//! Fencer messages: the fencing history.

use cib_xml::{Doc, Node};
use crm_fencer::Record;

use crate::message::{Malformed, missing, number, number_or_0, required, set, set_text, text_of};

pub const SERVICE: &str = "stonith-ng";

/// Flags of a call (`st_callopt`).
mod option {
    /// The tool waits for the answer.
    pub(super) const SYNCHRONOUS: u32 = 0x1000;
    /// Clear the history instead of returning it.
    pub(super) const CLEANUP: u32 = 0x8_0000;
}

/// A request to the fencer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The first request of a connection.
    Register {
        /// The tool's name.
        client: String,
    },
    /// Subscribe to or unsubscribe from events.
    Notify {
        /// Event type, such as `st_notify_fence`.
        kind: String,
        /// True to subscribe.
        is_on: bool,
    },
    /// Query the fencing history.
    History {
        /// Call id, echoed in the reply.
        call: i32,
        /// Filter by node.
        target: Option<String>,
    },
    /// Clear the fencing history. The reply is an empty history.
    Forget {
        /// Call id, echoed in the reply.
        call: i32,
        /// Filter by node.
        target: Option<String>,
    },
}

impl Request {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("stonith_command");
        let root = doc.root_id();
        doc.set_attr(root, "t", SERVICE);
        let mut options = option::SYNCHRONOUS;
        match self {
            Request::Register { client } => {
                doc.set_attr(root, "st_op", "register");
                doc.set_attr(root, "st_clientname", client);
            }
            Request::Notify { kind, is_on } => {
                doc.set_attr(root, "st_op", "st_notify");
                doc.set_attr(root, if *is_on { ACTIVATE } else { DEACTIVATE }, kind);
            }
            Request::History { call, target } | Request::Forget { call, target } => {
                if matches!(self, Request::Forget { .. }) {
                    options |= option::CLEANUP;
                }
                doc.set_attr(root, "st_op", "st_fence_history");
                set(&mut doc, root, "st_callid", call);
                if let Some(target) = target {
                    let holder = doc.append_element(root, "st_calldata");
                    let data = doc.append_element(holder, "target");
                    doc.set_attr(data, "st_target", target);
                }
            }
        }
        set(&mut doc, root, "st_callopt", options);
        doc
    }

    /// Parses a request.
    ///
    /// # Errors
    /// If the message is malformed or unsupported.
    pub fn read(root: Node<'_>) -> Result<Request, Malformed> {
        Ok(match required(root, "st_op")? {
            "register" => Request::Register { client: text_of(root, "st_clientname") },
            "st_notify" => match root.attr(ACTIVATE) {
                Some(kind) => Request::Notify { kind: kind.to_owned(), is_on: true },
                None => Request::Notify { kind: text_of(root, DEACTIVATE), is_on: false },
            },
            "st_fence_history" => {
                let call = number_or_0(root, "st_callid")?;
                let data = root.child("st_calldata").and_then(|holder| holder.children().next());
                let target = data.and_then(|data| data.attr("st_target")).map(str::to_owned);
                match number_or_0::<u32>(root, "st_callopt")? & option::CLEANUP {
                    0 => Request::History { call, target },
                    _ => Request::Forget { call, target },
                }
            }
            _ => return Err(missing(root, "st_op")),
        })
    }
}

const ACTIVATE: &str = "st_notify_activate";
const DEACTIVATE: &str = "st_notify_deactivate";

/// State of a fencing operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// In progress.
    #[default]
    Pending,
    /// The node was fenced.
    Done,
    Failed,
}

/// An entry of the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The node that was to be fenced.
    pub target: String,
    /// `reboot`, `off` or `on`.
    pub action: String,
    /// The requesting node.
    pub origin: String,
    /// The requesting program.
    pub client: String,
    /// The node that executed the operation.
    pub executor: String,
    pub state: State,
    /// End time in seconds since the epoch.
    pub at_s: u64,
    /// The failure reason.
    pub reason: String,
}

impl From<Record> for Entry {
    fn from(record: Record) -> Entry {
        let (state, reason) = match record.state {
            crm_fencer::State::Pending => (State::Pending, String::new()),
            crm_fencer::State::Done => (State::Done, String::new()),
            crm_fencer::State::Failed(reason) => (State::Failed, reason),
        };
        Entry {
            target: record.target,
            action: record.action.to_string(),
            origin: record.id.asked_by,
            client: record.client,
            executor: record.executor.unwrap_or_default(),
            state,
            at_s: record.at_s,
            reason,
        }
    }
}

/// A reply of the fencer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To [`Request::Register`].
    Registered {
        /// Identifies the connection.
        token: String,
    },
    /// To [`Request::History`] and [`Request::Forget`].
    History { call: i32, entries: Vec<Entry> },
}

impl Answer {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("st-reply");
        let root = doc.root_id();
        doc.set_attr(root, "t", SERVICE);
        let (call, entries) = match self {
            Answer::Registered { token } => {
                doc.set_attr(root, "st_op", "register");
                doc.set_attr(root, "st_clientid", token);
                return doc;
            }
            Answer::History { call, entries } => (call, entries),
        };
        doc.set_attr(root, "st_op", "st_fence_history");
        set(&mut doc, root, "st_callid", call);
        // Releases before 2.1.3 read only the first one.
        for result in ["st_rc", "rc-code", "op-status"] {
            doc.set_attr(root, result, "0");
        }
        let holder = doc.append_element(root, "st_calldata");
        let list = doc.append_element(holder, "st_history");
        for entry in entries {
            let element = doc.append_element(list, "st_execute");
            doc.set_attr(element, "st_target", &entry.target);
            doc.set_attr(element, "st_device_action", &entry.action);
            doc.set_attr(element, "st_origin", &entry.origin);
            doc.set_attr(element, "st_clientname", &entry.client);
            set_text(&mut doc, element, "st_delegate", &entry.executor);
            set(&mut doc, element, "st_date", entry.at_s);
            let state = match entry.state {
                State::Pending => 1,
                State::Done => 2,
                State::Failed => 4,
            };
            set(&mut doc, element, "st_state", state);
            set_text(&mut doc, element, "exit-reason", &entry.reason);
        }
        doc
    }

    /// Parses a reply.
    ///
    /// # Errors
    /// If the message is not a fencer reply.
    pub fn read(root: Node<'_>) -> Result<Answer, Malformed> {
        if root.attr("st_op") == Some("register") {
            let token = required(root, "st_clientid")?.to_owned();
            return Ok(Answer::Registered { token });
        }
        let call = number(root, "st_callid")?;
        // An empty history has no list element.
        let list = root.descendants().find(|element| element.name() == "st_history");
        let entries = list.into_iter().flat_map(Node::children).map(|element| {
            Ok(Entry {
                target: text_of(element, "st_target"),
                action: text_of(element, "st_device_action"),
                origin: text_of(element, "st_origin"),
                client: text_of(element, "st_clientname"),
                executor: text_of(element, "st_delegate"),
                state: match number_or_0(element, "st_state")? {
                    0 | 1 => State::Pending,
                    2 | 3 => State::Done,
                    _ => State::Failed,
                },
                at_s: number_or_0(element, "st_date")?,
                reason: text_of(element, "exit-reason"),
            })
        });
        Ok(Answer::History { call, entries: entries.collect::<Result<_, Malformed>>()? })
    }
}
