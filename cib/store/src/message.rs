//! The messages between members, in total order.

use std::collections::BTreeMap;

use membership_base::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use crate::error::ErrorKind;
use crate::operation::{Operation, Requester};
use crate::provenance::{Loss, Provenance};
use crate::version::{Term, Version};

/// Results of past writes remembered per node; more than a node can have in flight.
const RESULTS_MAX: usize = 512;

/// A permanently unique write id: node, incarnation and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriteId {
    pub origin: NodeId,
    pub incarnation: Incarnation,
    /// Increases by one with each write of this incarnation.
    pub seq: u64,
}

/// A change of the CIB, applied by all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub id: WriteId,
    /// The view in which it was broadcast. It is not applied in any other view; its origin then
    /// broadcasts it again.
    pub view: u64,
    /// Whether the origin's partition had quorum at that time. It is part of the message, instead
    /// of each member's own view, so that all members come to the same result.
    pub quorate: bool,
    /// The name of the node that broadcast it.
    pub uname: String,
    pub who: Requester,
    /// Apply even without quorum.
    pub force: bool,
    /// Wall clock of the origin, in seconds since 1970, for `cib-last-written`.
    pub now_seconds: i64,
    pub op: Operation,
}

/// The state of a member when a view begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The view this state is for; it is ignored in any other.
    pub view: u64,
    pub version: Version,
    /// The digest of everything that replicas have to agree on.
    pub digest: String,
    /// Digest of the configuration alone.
    pub config_digest: String,
    /// The last quorate view that the member's CIB was part of; see [`crate::Store`].
    pub term: Term,
    /// The version of its last change from a quorate view.
    pub committed: Version,
    /// Whether the node has been in sync since it started.
    pub lived: bool,
    /// Nodes that the member has seen since the CIB last recorded them as down, ascending.
    pub met: Vec<NodeId>,
}

/// What shows, beyond its [`State`], whether a member has all acknowledged changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    pub(crate) incarnation: Incarnation,
    pub(crate) provenance: Provenance,
    /// The term with which the CIB was read from disk, if no client has changed it and no agent has run since.
    pub(crate) unused_since: Option<Term>,
    /// Whether the member has had quorum ever since it last had all acknowledged changes.
    pub(crate) is_current: bool,
    /// Whether an operator has ordered these members to continue without the absent nodes.
    pub(crate) is_waived: bool,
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
        // Message order, not the incarnation number, determines which start is newer. A node that lost its
        // state may restart with a lower number, and no message from its earlier start can follow.
        if id.incarnation != of.incarnation {
            *of = DoneOf { incarnation: id.incarnation, ..Default::default() };
        }
        id.seq >= of.floor && !of.results.contains_key(&id.seq)
    }

    pub(crate) fn finish(&mut self, id: WriteId, result: Option<ErrorKind>) {
        let of = self.0.entry(id.origin).or_default();
        of.results.insert(id.seq, result);
        // An origin has a bounded number of writes in flight, so older ones are never resent.
        while of.results.len() > RESULTS_MAX {
            if let Some((seq, _)) = of.results.pop_first() {
                of.floor = seq + 1;
            }
        }
    }

    /// Adds the results of another partition, whose writes are part of the same CIB now. Of two daemons of one
    /// node, only the one that is `running` can repeat a write.
    pub(crate) fn include(
        &mut self,
        other: &Done,
        running: impl Fn(NodeId) -> Option<Incarnation>,
    ) {
        for (origin, theirs) in &other.0 {
            let ours = self.0.entry(*origin).or_insert_with(|| theirs.clone());
            if ours.incarnation == theirs.incarnation {
                ours.floor = ours.floor.max(theirs.floor);
                for (seq, result) in &theirs.results {
                    ours.results.entry(*seq).or_insert(*result);
                }
                // `finish` relies on all results being above the floor.
                ours.results = ours.results.split_off(&ours.floor);
            } else if running(*origin) != Some(ours.incarnation) {
                *ours = theirs.clone();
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
    /// No supported release sends this.
    State(State),
    /// The CIB that all members of this view adopt.
    Full {
        view: u64,
        /// The CIB, or its remainder after the last [`Message::Part`].
        xml: String,
        /// The CIB's new version.
        version: Version,
        /// Results of past writes.
        done: Done,
        /// The configuration's most recent states.
        history: Vec<Lineage>,
    },
    /// The sender cannot read the CIB in [`Message::Full`].
    Unreadable { view: u64, reason: String },
    /// The sender's disk holds this version.
    Persisted {
        /// The term in which the version was written.
        term: Term,
        version: Version,
    },
    /// A leading part of a [`Message::Full`] CIB that is too large for one message.
    Part {
        view: u64,
        /// The next chunk.
        xml: String,
    },
    /// Precedes [`Message::StateWithEvidence`] if the sender knows of a reserved generation that its CIB does not have.
    Reserved { generation: u64 },
    /// The state of the sender.
    StateWithEvidence(State, Box<Evidence>),
    /// An operator orders the members of this view to continue without the CIBs of the absent nodes.
    StopWaiting { view: u64 },
    /// An operator has dismissed these losses.
    Dismiss(Vec<Loss>),
}

/// The bytes are not a valid message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid CIB store message: {0}")]
pub struct BadMessage(String);

impl Message {
    /// The first cluster protocol version that supports this message.
    pub fn since(&self) -> u8 {
        match self {
            Message::Reserved { .. } => 11,
            Message::StateWithEvidence(..) | Message::StopWaiting { .. } | Message::Dismiss(_) => {
                13
            }
            _ => 10,
        }
    }

    /// Encodes the message.
    ///
    /// # Panics
    /// Never; every message is encodable.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("every message can be encoded")
    }

    /// Decodes the output of [`Message::encode`].
    ///
    /// # Errors
    /// If the bytes are not a valid message.
    pub fn decode(bytes: &[u8]) -> Result<Message, BadMessage> {
        postcard::from_bytes(bytes).map_err(|e| BadMessage(e.to_string()))
    }
}
