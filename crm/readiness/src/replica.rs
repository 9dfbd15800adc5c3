//! The results of all members, and the messages that change them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{CheckId, Verdict};

/// Maximum number of checks per node. Further checks are not run.
pub const CHECKS_MAX: usize = 20_000;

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
}

/// The results of the members that run checks, by node name.
pub type Results = BTreeMap<String, NodeResults>;

/// The results of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeResults {
    pub verdicts: BTreeMap<CheckId, Verdict>,
    /// The verdicts that predate the latest [`Message::Recheck`].
    pub stale: BTreeSet<CheckId>,
}

impl NodeResults {
    pub(crate) fn update(&mut self, replaces: bool, verdicts: Vec<(CheckId, Option<Verdict>)>) {
        if replaces {
            *self = NodeResults::default();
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
