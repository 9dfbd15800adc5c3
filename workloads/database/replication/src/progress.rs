//! What a member remembers outside its data, so that a loss of log can be noticed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Position;

/// All positions are lower bounds, so a driver may persist this in the background. An old or missing copy
/// only detects less.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The database that the other fields apply to.
    pub system: String,
    /// The furthest position that this member's log has had.
    pub reached: Position,
    /// Up to here, this member's log had all the copies that a commit needs.
    pub acknowledged: Option<Position>,
    /// The furthest positions that other members have reported on the latest timeline.
    pub seen: BTreeMap<String, Position>,
    /// The timeline that this member wrote as the primary, until it follows another primary.
    pub led: Option<u32>,
    /// The log was found shorter than it had been, and has not caught up with a primary since.
    pub has_lost_log: bool,
    /// The data has acknowledged commits that a later primary lacks.
    pub is_kept: bool,
    /// The data has followed an outside primary, and has no record yet.
    pub has_followed_outside: bool,
}

impl Progress {
    /// Whether this only adds positions to `earlier`. Any other change should reach the disk without delay.
    pub fn only_advances(&self, earlier: &Progress) -> bool {
        let facts = |progress: &Progress| Progress {
            reached: Position { offset: 0, ..progress.reached },
            acknowledged: None,
            seen: BTreeMap::new(),
            ..progress.clone()
        };
        facts(self) == facts(earlier)
            && self.reached >= earlier.reached
            && self.acknowledged >= earlier.acknowledged
    }

    /// A primary's pages may have changes from the log that it lost. Neither replay nor a rewind finds them.
    pub(crate) fn is_inconsistent(&self) -> bool {
        self.has_lost_log && self.led.is_some()
    }
}
