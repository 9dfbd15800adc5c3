//! The operations on a CIB.

use cib_model::write::{Edit, Update};
use serde::{Deserialize, Serialize};

/// The part of the CIB that an operation concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The whole CIB.
    Whole,
    /// A section by name: `configuration`, `status`, `crm_config`, `nodes`, `resources`,
    /// `constraints`, `op_defaults`, `rsc_defaults`, `acls`, `fencing-topology`, `tags`, `alerts`;
    /// `cib` and `all` mean all of it.
    Section(String),
    /// The elements that an XPath 1.0 expression selects.
    XPath(String),
}

/// An operation on a CIB. Elements are passed as XML text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Reads a part of the CIB; never sent to other nodes.
    Query {
        target: Target,
        /// Whether to leave out the children of the selected elements.
        no_children: bool,
        /// Whether to return the paths of the selected elements instead of the elements.
        paths: bool,
    },
    /// Adds an element; refused if one with the same name and id exists.
    Create {
        /// The parent of the new element.
        target: Target,
        /// The element, or a whole section whose children are added.
        xml: String,
    },
    /// Merges an element into the one with the same name and id.
    Modify {
        /// The search scope.
        target: Target,
        xml: String,
        /// Add the element if there is none to merge it into.
        allow_create: bool,
        /// Evaluate values such as `score++` and `score+=5`.
        score: bool,
    },
    /// Deletes the first element that matches; it is not an error if there is none.
    Delete {
        /// The search scope, or an XPath expression that selects the element to delete.
        target: Target,
        /// The name and attributes that the element must have; ignored with an XPath expression.
        xml: Option<String>,
    },
    /// Deletes everything that an XPath expression selects.
    DeleteAll { xpath: String },
    /// Replaces the element with the same name and id.
    Replace {
        /// The search scope.
        target: Target,
        /// The new element; a `cib` replaces everything, unless it is older.
        xml: String,
    },
    /// Applies a patchset of format 2.
    Patch { xml: String },
    /// Removes the complete configuration and status.
    Erase,
    /// Increments `epoch` without changing the configuration.
    BumpEpoch,
    /// Converts the configuration to the latest schema, or to `max`.
    Upgrade {
        /// Name of the latest schema wanted, such as `pacemaker-3.10`.
        max: Option<String>,
    },
    /// Executes these operations atomically.
    Transaction(#[serde(with = "flat")] Vec<Operation>),
}

/// Transactions cannot be nested, not even in encoded form: each step is encoded separately, and a
/// step that is a transaction is refused before it is decoded.
mod flat {
    use serde::de::Error as _;
    use serde::ser::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use serde_bytes::ByteBuf;

    use super::Operation;

    /// The first byte of an encoded transaction: its index in the enumeration.
    pub(super) const TRANSACTION_TAG: u32 = 10;

    pub(super) fn serialize<S: Serializer>(ops: &[Operation], to: S) -> Result<S::Ok, S::Error> {
        let step = |op: &Operation| postcard::to_stdvec(op).map(ByteBuf::from);
        let steps: Result<Vec<ByteBuf>, _> = ops.iter().map(step).collect();
        steps.map_err(S::Error::custom)?.serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Vec<Operation>, D::Error> {
        let steps: Vec<ByteBuf> = Vec::deserialize(from)?;
        // The index is decoded as a number, since it can be encoded with more bytes than it needs.
        let step = |bytes: &ByteBuf| match postcard::take_from_bytes::<u32>(bytes) {
            Ok((TRANSACTION_TAG, _)) => Err(D::Error::custom("transactions do not nest")),
            _ => postcard::from_bytes(bytes).map_err(D::Error::custom),
        };
        steps.iter().map(step).collect()
    }
}

impl From<Edit> for Operation {
    fn from(edit: Edit) -> Operation {
        match edit {
            Edit::Root(xml) => {
                Operation::Modify { target: Target::Whole, xml, allow_create: false, score: false }
            }
            Edit::Merge { section, xml } => {
                let target = Target::Section(section.to_owned());
                Operation::Modify { target, xml, allow_create: true, score: false }
            }
            Edit::Delete { xpath } => Operation::DeleteAll { xpath },
        }
    }
}

impl Operation {
    /// An operation that atomically records cluster-maintained state.
    pub fn record(updates: &[Update]) -> Operation {
        let edits = updates.iter().flat_map(Update::edits);
        Operation::Transaction(edits.map(Operation::from).collect())
    }

    /// Merges `xml` into the status section, creating what is missing.
    pub fn modify_status(xml: String) -> Operation {
        let target = Target::Section("status".into());
        Operation::Modify { target, xml, allow_create: true, score: false }
    }

    /// Deletes the first element that `xpath` selects.
    pub fn delete_xpath(xpath: String) -> Operation {
        Operation::Delete { target: Target::XPath(xpath), xml: None }
    }

    /// Reads the whole CIB.
    pub fn query_all() -> Operation {
        Operation::Query { target: Target::Whole, no_children: false, paths: false }
    }

    /// Whether the operation is read-only.
    pub fn is_query(&self) -> bool {
        matches!(self, Operation::Query { .. })
    }

    /// The operation's name in messages and reports.
    pub fn name(&self) -> &'static str {
        match self {
            Operation::Query { .. } => "cib_query",
            Operation::Create { .. } => "cib_create",
            Operation::Modify { .. } => "cib_modify",
            Operation::Delete { .. } | Operation::DeleteAll { .. } => "cib_delete",
            Operation::Replace { .. } => "cib_replace",
            Operation::Patch { .. } => "cib_apply_diff",
            Operation::Erase => "cib_erase",
            Operation::BumpEpoch => "cib_bump",
            Operation::Upgrade { .. } => "cib_upgrade",
            Operation::Transaction(_) => "cib_commit_transact",
        }
    }

    /// Whether the target is the status section, which is not validated.
    pub(crate) fn is_status_only(&self) -> bool {
        let target = match self {
            Operation::Create { target, .. }
            | Operation::Modify { target, .. }
            | Operation::Delete { target, .. }
            | Operation::Replace { target, .. } => target,
            Operation::Transaction(all) => return all.iter().all(Operation::is_status_only),
            _ => return false,
        };
        matches!(target, Target::Section(s) if s == "status")
    }
}

/// The identity of a requester.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// The user name, as reported by the local system or the tool.
    pub user: String,
    /// The user's groups, for access control.
    pub groups: Vec<String>,
    /// Name of the program.
    pub client: String,
    /// The program's subcommand, such as `resource create`; empty if unknown.
    pub command: String,
    /// An internal request from the cluster, exempt from access control and quorum.
    pub internal: bool,
    /// Whether a resource agent may have started the program. Only the node that receives the request knows.
    #[serde(skip)]
    pub may_be_agent: bool,
}

#[cfg(test)]
mod tests {
    use super::{Operation, flat};

    #[test]
    fn transactions_do_not_nest_on_the_wire() {
        let plain = Operation::Transaction(vec![Operation::Erase, Operation::BumpEpoch]);
        let bytes = postcard::to_stdvec(&plain).unwrap();
        assert_eq!(u32::from(bytes[0]), flat::TRANSACTION_TAG);
        assert_eq!(postcard::from_bytes::<Operation>(&bytes).unwrap(), plain);
        let longer = [&[bytes[0] | 0x80, 0], &bytes[1..]].concat();
        assert_eq!(postcard::from_bytes::<Operation>(&longer).unwrap(), plain);
        let nested = postcard::to_stdvec(&Operation::Transaction(vec![plain])).unwrap();
        assert!(postcard::from_bytes::<Operation>(&nested).is_err());
        let hidden = [&[bytes[0], 1, longer.len() as u8], &longer[..]].concat();
        assert!(postcard::from_bytes::<Operation>(&hidden).is_err());
    }
}
