//! Messages of the CIB service.

use cib_store::{ErrorKind, Operation, Target};
use cib_xml::{Doc, Node, Style};

use crate::message::{
    Malformed, is_true, missing, number, number_or_0, required, set, set_text, text_of,
};

/// Name of the read-write service.
pub const SERVICE: &str = "cib_rw";
/// Name of the read-only service.
pub const SERVICE_TO_READ: &str = "cib_ro";

/// Flags of an operation (`cib_callopt`).
mod option {
    pub(super) const XPATH: u32 = 0x2;
    pub(super) const MULTIPLE: u32 = 0x4;
    pub(super) const CAN_CREATE: u32 = 0x8;
    pub(super) const DISCARD_REPLY: u32 = 0x10;
    pub(super) const NO_CHILDREN: u32 = 0x20;
    pub(super) const PATHS: u32 = 0x40;
    pub(super) const DRY_RUN: u32 = 0x200;
    pub(super) const SYNCHRONOUS: u32 = 0x1000;
    pub(super) const FORCE: u32 = 0x10_0000;
}

/// A request to the CIB service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The first request of a connection.
    Register {
        /// The tool's name.
        client: String,
    },
    /// Subscribe to or unsubscribe from change notifications.
    Notify {
        /// Notification type, such as `cib_diff_notify`.
        kind: String,
        /// True to subscribe.
        is_on: bool,
    },
    /// Read or change the CIB.
    Call(Call),
}

/// An operation on the CIB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Call id, echoed in the reply.
    pub id: i32,
    pub operation: Operation,
    /// Whether to make the change even without quorum.
    pub force: bool,
    /// Whether the tool waits for the reply. Otherwise any reply is sent as an event.
    pub is_synchronous: bool,
    /// Whether the tool wants no reply.
    pub discards_answer: bool,
}

impl Request {
    /// Serializes the message.
    ///
    /// # Errors
    /// If Pacemaker has no such operation.
    pub fn to_doc(&self) -> Result<Doc, String> {
        let mut doc = Doc::new("cib_command");
        let root = doc.root_id();
        doc.set_attr(root, "t", "cib");
        match self {
            Request::Register { client } => {
                doc.set_attr(root, "cib_op", "register");
                doc.set_attr(root, "cib_clientname", client);
                set(&mut doc, root, "cib_callopt", option::SYNCHRONOUS);
            }
            Request::Notify { kind, is_on } => {
                doc.set_attr(root, "cib_op", "cib_notify");
                doc.set_attr(root, "cib_notify_type", kind);
                set(&mut doc, root, "cib_notify_activate", u8::from(*is_on));
            }
            Request::Call(call) => call.write(&mut doc)?,
        }
        Ok(doc)
    }

    /// Parses a request.
    ///
    /// # Errors
    /// If the message is malformed or unsupported.
    pub fn read(root: Node<'_>) -> Result<Request, Malformed> {
        Ok(match required(root, "cib_op")? {
            "register" => Request::Register { client: text_of(root, "cib_clientname") },
            "cib_notify" => Request::Notify {
                kind: text_of(root, "cib_notify_type"),
                is_on: is_true(root, "cib_notify_activate"),
            },
            operation => Request::Call(Call::read(root, operation)?),
        })
    }
}

impl Call {
    fn write(&self, doc: &mut Doc) -> Result<(), String> {
        let Wire { section, xml, mut options } = Wire::of(&self.operation)?;
        let root = doc.root_id();
        doc.set_attr(root, "cib_op", self.operation.name());
        set_text(doc, root, "cib_section", section);
        for (is_set, flag) in [
            (self.force, option::FORCE),
            (self.is_synchronous, option::SYNCHRONOUS),
            (self.discards_answer, option::DISCARD_REPLY),
        ] {
            options |= if is_set { flag } else { 0 };
        }
        set(doc, root, "cib_callid", self.id);
        set(doc, root, "cib_callopt", options);
        if let Some(xml) = xml {
            let data = Doc::parse(xml).map_err(|error| error.to_string())?;
            let holder = doc.append_element(root, "cib_calldata");
            doc.append_copy(holder, data.root());
        }
        Ok(())
    }

    fn read(root: Node<'_>, name: &str) -> Result<Call, Malformed> {
        let options: u32 = number_or_0(root, "cib_callopt")?;
        let has = |flag| options & flag != 0;
        // Dry runs are not supported through the proxy.
        if has(option::DRY_RUN) {
            return Err(missing(root, "cib_callopt"));
        }
        let target = match root.attr("cib_section") {
            None | Some("") => Target::Whole,
            Some(xpath) if has(option::XPATH) => Target::XPath(xpath.to_owned()),
            Some(section) => Target::Section(section.to_owned()),
        };
        let data = root.child("cib_calldata").and_then(|holder| holder.children().next());
        let given = data.map(|data| data.to_xml(Style::Compact));
        let xml = || given.clone().ok_or_else(|| missing(root, "cib_calldata"));
        let operation = match name {
            "cib_query" => Operation::Query {
                target,
                no_children: has(option::NO_CHILDREN),
                paths: has(option::PATHS),
            },
            "cib_create" => Operation::Create { target, xml: xml()? },
            "cib_modify" => Operation::Modify {
                target,
                xml: xml()?,
                allow_create: has(option::CAN_CREATE),
                // Pacemaker always evaluates values such as `score++` as arithmetic.
                score: true,
            },
            "cib_delete" => match target {
                Target::XPath(xpath) if has(option::MULTIPLE) => Operation::DeleteAll { xpath },
                target => Operation::Delete { target, xml: given },
            },
            "cib_replace" => Operation::Replace { target, xml: xml()? },
            "cib_erase" => Operation::Erase,
            "cib_bump" => Operation::BumpEpoch,
            "cib_upgrade" => Operation::Upgrade { max: None },
            _ => return Err(missing(root, "cib_op")),
        };
        Ok(Call {
            id: number_or_0(root, "cib_callid")?,
            operation,
            force: has(option::FORCE),
            is_synchronous: has(option::SYNCHRONOUS),
            discards_answer: has(option::DISCARD_REPLY),
        })
    }
}

/// The wire representation of an operation.
struct Wire<'a> {
    /// The section or XPath expression; empty for the whole CIB.
    section: &'a str,
    xml: Option<&'a str>,
    options: u32,
}

impl Wire<'_> {
    fn of(operation: &Operation) -> Result<Wire<'_>, String> {
        let if_set = |is_set: bool, flag| if is_set { flag } else { 0 };
        let (target, xml, options) = match operation {
            Operation::Query { target, no_children, paths } => {
                let options = if_set(*no_children, option::NO_CHILDREN);
                (target, None, options | if_set(*paths, option::PATHS))
            }
            Operation::Create { target, xml } | Operation::Replace { target, xml } => {
                (target, Some(xml.as_str()), 0)
            }
            Operation::Modify { target, xml, allow_create, .. } => {
                (target, Some(xml.as_str()), if_set(*allow_create, option::CAN_CREATE))
            }
            Operation::Delete { target, xml } => (target, xml.as_deref(), 0),
            Operation::DeleteAll { xpath } => {
                return Ok(Wire {
                    section: xpath,
                    xml: None,
                    options: option::XPATH | option::MULTIPLE,
                });
            }
            Operation::Erase | Operation::BumpEpoch | Operation::Upgrade { max: None } => {
                (&Target::Whole, None, 0)
            }
            Operation::Patch { .. } | Operation::Upgrade { .. } | Operation::Transaction(_) => {
                return Err(crm_api::ONLY_ON_CLUSTER_NODES.to_owned());
            }
        };
        let (section, is_xpath) = match target {
            Target::Whole => ("", false),
            Target::Section(section) => (section.as_str(), false),
            Target::XPath(xpath) => (xpath.as_str(), true),
        };
        Ok(Wire { section, xml, options: options | if_set(is_xpath, option::XPATH) })
    }
}

/// A reply of the CIB service. [`Request::Notify`] is only acknowledged.
#[derive(Clone, Debug)]
pub enum Answer {
    /// To [`Request::Register`].
    Registered {
        /// Identifies the connection.
        token: String,
    },
    /// To [`Request::Call`].
    Done {
        call: i32,
        /// The output of the operation, or the error.
        result: Result<Option<Doc>, ErrorKind>,
    },
}

impl Answer {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("cib-reply");
        let root = doc.root_id();
        doc.set_attr(root, "t", "cib");
        match self {
            Answer::Registered { token } => {
                doc.set_attr(root, "cib_op", "register");
                doc.set_attr(root, "cib_clientid", token);
            }
            Answer::Done { call, result } => {
                set(&mut doc, root, "cib_callid", call);
                let failure = result.as_ref().err();
                set(&mut doc, root, "cib_rc", failure.map_or(0, |kind| -number_of(*kind)));
                if let Ok(Some(output)) = result {
                    let holder = doc.append_element(root, "cib_calldata");
                    doc.append_copy(holder, output.root());
                }
            }
        }
        doc
    }

    /// Parses a reply.
    ///
    /// # Errors
    /// If the message is not a reply of this service.
    pub fn read(root: Node<'_>) -> Result<Answer, Malformed> {
        if root.attr("cib_op") == Some("register") {
            let token = required(root, "cib_clientid")?.to_owned();
            return Ok(Answer::Registered { token });
        }
        let call = number(root, "cib_callid")?;
        let output = root.child("cib_calldata").and_then(|holder| holder.children().next());
        let result = match number::<i32>(root, "cib_rc")? {
            0 => Ok(output.map(Doc::from_node)),
            code => Err(kind_of(code.unsigned_abs())),
        };
        Ok(Answer::Done { call, result })
    }
}

/// Pacemaker's error codes: errno values, and its own codes from 201.
const NUMBERS: [(u32, ErrorKind); 16] = [
    (6, ErrorKind::NoSuchItem),
    (11, ErrorKind::Busy),
    (13, ErrorKind::Denied),
    (17, ErrorKind::Exists),
    (22, ErrorKind::Invalid),
    (62, ErrorKind::TimedOut),
    (93, ErrorKind::TooNew),
    (95, ErrorKind::NotInTransaction),
    (107, ErrorKind::NotConnected),
    (202, ErrorKind::NoQuorum),
    (203, ErrorKind::SchemaInvalid),
    (204, ErrorKind::UpgradeFailed),
    (205, ErrorKind::OldData),
    (206, ErrorKind::DiffFailed),
    (212, ErrorKind::Corrupt),
    // A user without any permission.
    (1, ErrorKind::Denied),
];

/// Maps an error to Pacemaker's code; 201 is the generic error.
fn number_of(kind: ErrorKind) -> i64 {
    let known = NUMBERS.iter().find(|(_, known)| *known == kind);
    match kind {
        ErrorKind::BadXPath => 6,
        _ => known.map_or(201, |(number, _)| i64::from(*number)),
    }
}

fn kind_of(number: u32) -> ErrorKind {
    let known = NUMBERS.iter().find(|(known, _)| *known == number);
    known.map_or(ErrorKind::DiffFailed, |(_, kind)| *kind)
}
