//! The results of all members, and the messages that change them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{CHECKS_MAX, CheckId, Records, Starts, Verdict};

/// A message to all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Changes of the sender's results.
    Update {
        /// Whether all earlier results of the sender are discarded.
        replaces: bool,
        /// `None` removes a result.
        verdicts: Vec<(CheckId, Option<Verdict>)>,
    },
    /// Every member repeats its checks now.
    Recheck,
    /// Fallback for 0.6.0: replaces [`Message::Records`].
    Starts(Starts),
    /// Every member forgets these failures. `None` stands for all nodes, or for all resources.
    Repaired { node: Option<String>, resource: Option<String> },
    /// All of the sender's records.
    Records(Records),
}

impl Message {
    /// The first version of the protocol that has the message.
    pub fn since(&self) -> u8 {
        match self {
            Message::Update { .. } | Message::Recheck => 12,
            Message::Starts(_) | Message::Repaired { .. } => 17,
            Message::Records(_) => 18,
        }
    }
}

/// The results of the members that run checks, by node name.
pub type Results = BTreeMap<String, NodeResults>;

/// The results of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeResults {
    pub verdicts: BTreeMap<CheckId, Verdict>,
    /// The verdicts that predate the latest [`Message::Recheck`].
    pub stale: BTreeSet<CheckId>,
    /// `None` until the member has sent them. Tools get the records with a request of their own, because
    /// the encoding of the other fields has been released.
    #[serde(skip)]
    pub records: Option<Records>,
}

impl NodeResults {
    pub(crate) fn update(&mut self, replaces: bool, verdicts: Vec<(CheckId, Option<Verdict>)>) {
        if replaces {
            self.verdicts.clear();
            self.stale.clear();
        }
        for (id, _) in &verdicts {
            self.stale.remove(id);
            self.verdicts.remove(id);
        }
        let room = CHECKS_MAX.saturating_sub(self.verdicts.len());
        let new = verdicts.into_iter().filter_map(|(id, verdict)| Some((id, verdict?.shortened())));
        self.verdicts.extend(new.take(room));
    }
}
