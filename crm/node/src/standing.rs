//! What the last node leaves for its next daemon.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::NodeId;
use serde::{Deserialize, Serialize};

/// What a node has known while it was alone with quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastStanding {
    pub(crate) cluster: String,
    /// The other nodes, each with whether it was known to be down.
    pub(crate) others: BTreeMap<NodeId, bool>,
    /// Their outages, which no other node can tell the next daemon.
    #[serde(default)]
    pub(crate) absences: Vec<crm_history::Absence>,
}

/// How the previous daemon of this boot has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    AfterCrash { ago: Duration },
    AfterShutdown { ago: Duration },
}
