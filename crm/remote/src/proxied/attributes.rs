//! Messages of the attribute manager.

use cib_xml::{Doc, Node, NodeId};
use crm_attributes::{Change, Dampening, Update};

use crate::message::{Malformed, is_true, missing, required, set, set_text, text_of};

pub const SERVICE: &str = "attrd";

/// A request to the attribute manager. An empty node name means the tool's own node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Change an attribute.
    Update {
        update: Update,
        /// If set, change all attributes that match this regular expression instead of the one named in
        /// `update`.
        pattern: Option<String>,
        /// Whether the node is a remote one.
        is_remote: bool,
    },
    /// Clear resource failures.
    ClearFailures {
        node: String,
        /// Empty for all resources.
        resource: String,
        /// Empty for all operations.
        operation: String,
        /// The operation's interval, with its unit.
        interval: String,
    },
    /// Remove all attributes of a node.
    Forget { node: String },
    /// The values of an attribute.
    Query {
        name: String,
        /// Filter by node.
        node: Option<String>,
    },
    /// Write all attributes to the CIB again.
    Refresh,
}

impl Request {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("attrd_request");
        let root = doc.root_id();
        doc.set_attr(root, "t", SERVICE);
        doc.set_attr(root, "task", self.task());
        match self {
            Request::Update { update, pattern, is_remote } => {
                match pattern {
                    Some(pattern) => doc.set_attr(root, "attr_regex", pattern),
                    None => doc.set_attr(root, "attr_name", &update.name),
                }
                write_update(&mut doc, root, update);
                set(&mut doc, root, "attr_is_remote", u8::from(*is_remote));
            }
            Request::ClearFailures { node, resource, operation, interval } => {
                set_text(&mut doc, root, "attr_host", node);
                set_text(&mut doc, root, "attr_resource", resource);
                set_text(&mut doc, root, "attr_clear_operation", operation);
                set_text(&mut doc, root, "attr_clear_interval", interval);
            }
            Request::Forget { node } => set_text(&mut doc, root, "attr_host", node),
            Request::Query { name, node } => {
                doc.set_attr(root, "attr_name", name);
                set_text(&mut doc, root, "attr_host", node.as_deref().unwrap_or_default());
            }
            Request::Refresh => {}
        }
        doc
    }

    fn task(&self) -> &'static str {
        match self {
            Request::Update { update, .. } => match (&update.change, update.dampening) {
                (Change::Keep, _) => "update-delay",
                (_, Dampening::Set(_)) => "update-both",
                _ => "update",
            },
            Request::ClearFailures { .. } => "clear-failure",
            Request::Forget { .. } => "peer-remove",
            Request::Query { .. } => "query",
            Request::Refresh => "refresh",
        }
    }

    /// Parses a request.
    ///
    /// # Errors
    /// If the message is malformed or unsupported.
    pub fn read(root: Node<'_>) -> Result<Request, Malformed> {
        let node = text_of(root, "attr_host");
        Ok(match required(root, "task")? {
            task @ ("update" | "update-both" | "update-delay") => {
                let pattern = root.attr("attr_regex").filter(|_| root.attr("attr_name").is_none());
                let name = match pattern {
                    Some(_) => "",
                    None => required(root, "attr_name")?,
                };
                Request::Update {
                    update: read_update(root, task, name, &node)?,
                    pattern: pattern.map(str::to_owned),
                    is_remote: is_true(root, "attr_is_remote"),
                }
            }
            "clear-failure" => Request::ClearFailures {
                node,
                resource: text_of(root, "attr_resource"),
                operation: text_of(root, "attr_clear_operation"),
                interval: text_of(root, "attr_clear_interval"),
            },
            "peer-remove" => Request::Forget { node },
            "query" => Request::Query {
                name: required(root, "attr_name")?.to_owned(),
                node: root.attr("attr_host").map(str::to_owned),
            },
            "refresh" => Request::Refresh,
            _ => return Err(missing(root, "task")),
        })
    }
}

fn write_update(doc: &mut Doc, root: NodeId, update: &Update) {
    match &update.change {
        Change::Set(value) => doc.set_attr(root, "attr_value", value),
        Change::Add(1) => doc.set_attr(root, "attr_value", "value++"),
        Change::Add(number) => doc.set_attr(root, "attr_value", &format!("value+={number}")),
        Change::Delete | Change::Keep => {}
    }
    if let Dampening::Initial(ms) | Dampening::Set(ms) = update.dampening {
        doc.set_attr(root, "attr_dampening", &format!("{ms}ms"));
    }
    set_text(doc, root, "attr_host", &update.node);
    set_text(doc, root, "attr_set", update.set.as_deref().unwrap_or_default());
    if update.utilization {
        doc.set_attr(root, "attr_set_type", "utilization");
    }
    set(doc, root, "attr_is_private", u8::from(update.private));
}

fn read_update(root: Node<'_>, task: &str, name: &str, node: &str) -> Result<Update, Malformed> {
    let change = match (task, root.attr("attr_value")) {
        ("update-delay", _) => Change::Keep,
        (_, Some(value)) => Change::parse(value),
        (_, None) => Change::Delete,
    };
    let delay = root.attr("attr_dampening").map(|text| {
        let ms = cib_model::parse_ms(text).and_then(|ms| u64::try_from(ms).ok());
        ms.ok_or_else(|| missing(root, "attr_dampening"))
    });
    let dampening = match delay.transpose()? {
        None => Dampening::Keep,
        Some(ms) if task == "update" => Dampening::Initial(ms),
        Some(ms) => Dampening::Set(ms),
    };
    Ok(Update {
        dampening,
        private: is_true(root, "attr_is_private"),
        set: root.attr("attr_set").map(str::to_owned),
        utilization: root.attr("attr_set_type") == Some("utilization"),
        ..Update::new(node, name, change)
    })
}

/// The reply to [`Request::Query`]. All other requests are only acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Values {
    /// `None` if the attribute does not exist.
    pub name: Option<String>,
    /// Nodes and their values.
    pub values: Vec<(String, Option<String>)>,
}

impl Values {
    /// Serializes the message.
    pub fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("attrd_reply");
        let root = doc.root_id();
        doc.set_attr(root, "t", SERVICE);
        doc.set_attr(root, "subt", "query");
        if let Some(name) = &self.name {
            doc.set_attr(root, "attr_name", name);
        }
        for (node, value) in &self.values {
            let element = doc.append_element(root, "node");
            doc.set_attr(element, "attr_host", node);
            if let Some(value) = value {
                doc.set_attr(element, "attr_value", value);
            }
        }
        doc
    }

    /// Parses a reply.
    ///
    /// # Errors
    /// If the message is not a query reply.
    pub fn read(root: Node<'_>) -> Result<Values, Malformed> {
        // Older releases omit the subtype.
        let is_query = root.attr("subt").is_none_or(|subject| subject == "query");
        if required(root, "t")? != SERVICE || !is_query {
            return Err(missing(root, "t"));
        }
        let nodes = root.children_named("node");
        let values = nodes.filter_map(|node| {
            Some((node.attr("attr_host")?.to_owned(), node.attr("attr_value").map(str::to_owned)))
        });
        Ok(Values { name: root.attr("attr_name").map(str::to_owned), values: values.collect() })
    }
}
