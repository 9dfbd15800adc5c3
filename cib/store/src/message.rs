//! The messages between members, in total order.

use std::collections::BTreeMap;

use membership_base::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use crate::error::ErrorKind;
use crate::operation::{Operation, Who};
use crate::version::{Term, Version};

/// The number of results of past writes that are remembered for each node: more than it can have
/// under way.
const RESULTS_MAX: usize = 512;

/// Identifies a write permanently: the node, its start, and a number that increases with each
/// write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriteId {
    /// The node that broadcast it.
    pub origin: NodeId,
    /// Identifies the start of that node.
    pub incarnation: Incarnation,
    /// Increases by one with each write since that start.
    pub seq: u64,
}

/// A change of the CIB, applied by all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// Its id.
    pub id: WriteId,
    /// The view in which it was broadcast. It is not applied in any other view; its origin then
    /// broadcasts it again.
    pub view: u64,
    /// Whether the origin's partition had quorum at that time. It is part of the message, instead
    /// of each member's own view, so that all members come to the same result.
    pub quorate: bool,
    /// The name of the node that broadcast it.
    pub uname: String,
    /// Who requested it.
    pub who: Who,
    /// Apply even without quorum.
    pub force: bool,
    /// Wall clock of the origin, in seconds since 1970, for `cib-last-written`.
    pub now_seconds: i64,
    /// The change.
    pub op: Operation,
}

/// The state of a member when a view begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The view that this is meant for; in others it is ignored.
    pub view: u64,
    /// The version.
    pub version: Version,
    /// The digest of everything that replicas have to agree on.
    pub digest: String,
    /// Digest of the configuration alone.
    pub config_digest: String,
    /// The last quorate view that its CIB was part of, see [`crate::Store`].
    pub term: Term,
    /// The version of its last change from a quorate view.
    pub committed: Version,
    /// Whether the node has been in sync since it started.
    pub lived: bool,
    /// Nodes that it has met since the CIB last recorded them as down, ascending.
    pub met: Vec<NodeId>,
}

/// The results of past writes by origin: a repeated write is answered but not applied again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done(BTreeMap<NodeId, DoneOf>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct DoneOf {
    incarnation: Incarnation,
    /// Writes below this number have been applied; their results are forgotten.
    floor: u64,
    results: BTreeMap<u64, Option<ErrorKind>>,
}

impl Done {
    /// Records that a write is being applied; returns false if it was applied before.
    pub(crate) fn begin(&mut self, id: WriteId) -> bool {
        let of = self.0.entry(id.origin).or_default();
        // The order of the messages tells which start is newer, not its number: a node that has
        // lost its state may begin with a lower one, and nothing from its earlier start can follow
        // in the order.
        if id.incarnation != of.incarnation {
            *of = DoneOf { incarnation: id.incarnation, ..Default::default() };
        }
        id.seq >= of.floor && !of.results.contains_key(&id.seq)
    }

    pub(crate) fn finish(&mut self, id: WriteId, result: Option<ErrorKind>) {
        let of = self.0.entry(id.origin).or_default();
        of.results.insert(id.seq, result);
        // Only a limited number of writes of an origin are under way, so older ones are never
        // repeated.
        while of.results.len() > RESULTS_MAX {
            if let Some((seq, _)) = of.results.pop_first() {
                of.floor = seq + 1;
            }
        }
    }

    /// The result of a write that was applied: `Some(None)` for success.
    pub(crate) fn result(&self, id: WriteId) -> Option<Option<ErrorKind>> {
        let of = self.0.get(&id.origin).filter(|of| of.incarnation == id.incarnation)?;
        match of.results.get(&id.seq) {
            Some(result) => Some(*result),
            None if id.seq < of.floor => Some(None),
            None => None,
        }
    }
}

/// Identifies a state of the configuration: version, time, origin, client and user of the last
/// change.
pub(crate) type Lineage = (u64, u64, String);

/// A message of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Change the CIB.
    Write(Write),
    /// The state of the sender.
    State(State),
    /// The CIB that all members of this view take over.
    Full {
        /// The view that this is for.
        view: u64,
        /// The CIB, or what follows the last [`Message::Part`].
        xml: String,
        /// The version that it gets.
        version: Version,
        /// Results of past writes.
        done: Done,
        /// The last states of its configuration.
        history: Vec<Lineage>,
    },
    /// The CIB of [`Message::Full`] cannot be read here, for this reason.
    Unreadable {
        /// The view that it was for.
        view: u64,
        /// The reason.
        reason: String,
    },
    /// The sender's disk holds this version.
    Persisted {
        /// The term that it was written in.
        term: Term,
        /// The version.
        version: Version,
    },
    /// The beginning of the CIB of [`Message::Full`], or more of it, if it is too long for one message.
    Part {
        /// The view that this is for.
        view: u64,
        /// What follows the part before it.
        xml: String,
    },
    /// Precedes [`Message::State`] if the sender knows of a reserved generation that its CIB does not have.
    Reserved {
        /// The generation.
        generation: u64,
    },
}

/// The bytes are not a valid message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a message of the CIB store: {0}")]
pub struct BadMessage(String);

impl Message {
    /// The first version of the protocol between nodes with [`Message::Reserved`].
    pub const RESERVED_SINCE: u8 = 11;

    /// The message as bytes.
    ///
    /// # Panics
    /// Never: all of it can be encoded.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("every message can be encoded")
    }

    /// Reads what [`Message::encode`] wrote.
    ///
    /// # Errors
    /// If it is something else.
    pub fn decode(bytes: &[u8]) -> Result<Message, BadMessage> {
        postcard::from_bytes(bytes).map_err(|e| BadMessage(e.to_string()))
    }
}
