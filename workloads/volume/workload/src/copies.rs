//! What each copy of a DRBD resource is worth, judged from the nodes' reports and the fence handler's constraint.
//!
//! A secondary that has lost its link still calls its disk `UpToDate`. So its own word is never enough.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cib_xml::Doc;
use crm_procedures::replicated::Replicated;
use crm_service::Survival;
use membership_base::mutant::{Mutant, mutant};

use crate::report::{DiskState, Link, Report, State};
use crate::resources;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It has every acknowledged write.
    Current,
    Syncing {
        percent: u64,
    },
    /// It lacks writes, or is about to, and is not being synchronized.
    Outdated,
    /// After a restart, only its peer could show that it has the last writes.
    Unconfirmed,
    DiskFailed,
    /// Both copies have changed.
    Diverged,
    /// DRBD does not run there, or the node is offline.
    Stopped,
    Unknown,
}

impl Condition {
    /// The name in JSON output and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Condition::Current => "current",
            Condition::Syncing { .. } => "syncing",
            Condition::Outdated => "outdated",
            Condition::Unconfirmed => "unconfirmed",
            Condition::DiskFailed => "disk-failed",
            Condition::Diverged => "diverged",
            Condition::Stopped => "stopped",
            Condition::Unknown => "unknown",
        }
    }
}

/// Completes "the copy on NODE is …".
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Syncing { percent } => write!(f, "syncing ({percent}% done)"),
            Condition::Unconfirmed => f.write_str("not known to have the last writes"),
            Condition::DiskFailed => f.write_str("on a failed disk"),
            Condition::Unknown => f.write_str("in an unknown state"),
            other => f.write_str(other.name()),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Copies {
    /// By node. A node without a report of its own has the state that its peer sees.
    pub states: BTreeMap<String, State>,
    /// The nodes that run DRBD, but whose state is not known.
    pub unknown: BTreeSet<String>,
    /// The only nodes that the fence handler allows to be promoted, if it has placed its constraint.
    pub keepers: Option<BTreeSet<String>>,
}

impl Copies {
    /// The only node that runs DRBD, if its copy is whole but not known to be current.
    pub fn lone_doubtful(&self) -> Option<&str> {
        let (node, state) = self.states.first_key_value()?;
        let is_alone =
            self.states.len() == 1 && self.unknown.is_empty() && state.link != Link::Connected;
        let is_whole =
            matches!(state.disk, DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated);
        (is_alone && is_whole && !state.is_primary && !self.is_current(node)).then_some(node)
    }

    pub fn read(cib: &Doc, service: &Replicated) -> Copies {
        let mut copies = Copies {
            unknown: service.running.clone(),
            keepers: resources::keepers(cib, &service.id),
            ..Copies::default()
        };
        for (node, text) in &service.reports {
            if let Some(Report::State(state)) = Report::decode(text) {
                copies.unknown.remove(node);
                copies.states.insert(node.clone(), state);
            } else {
                copies.unknown.insert(node.clone());
            }
        }
        copies
    }

    pub fn primary(&self) -> Option<(&str, &State)> {
        let (node, state) = self.states.iter().find(|(_, state)| state.is_primary)?;
        Some((node, state))
    }

    /// What DRBD would do if all nodes but the `survivors` were lost now.
    pub fn foresee(&self, survivors: &BTreeSet<&str>) -> Survival {
        match self.primary() {
            Some((node, state)) if survivors.contains(node) => {
                let loses_peer = self.states.keys().any(|peer| !survivors.contains(peer.as_str()));
                // The fence handler holds all writes, so that the peer cannot be promoted without them.
                if loses_peer && state.link == Link::Connected {
                    Survival::WaitsForFence
                } else {
                    Survival::Continues
                }
            }
            _ => Survival::Elects { may_lose_commits: false },
        }
    }

    pub fn has_split_brain(&self) -> bool {
        self.states.values().any(|state| state.has_split_brain)
    }

    pub fn is_current(&self, node: &str) -> bool {
        self.condition(node) == Condition::Current
    }

    pub fn condition(&self, node: &str) -> Condition {
        let Some(state) = self.states.get(node) else {
            return if self.unknown.contains(node) {
                Condition::Unknown
            } else {
                Condition::Stopped
            };
        };

        match state.disk {
            DiskState::Diskless => Condition::DiskFailed,
            DiskState::Unknown => Condition::Unknown,
            DiskState::UpToDate if state.is_primary => Condition::Current,
            _ if self.has_split_brain() => Condition::Diverged,
            DiskState::UpToDate if self.is_left_behind(node, state) => Condition::Outdated,
            DiskState::UpToDate => Condition::Current,
            _ if state.is_syncing => Condition::Syncing { percent: percent_done(state) },
            DiskState::Consistent if !self.is_fenced(node) => Condition::Unconfirmed,
            DiskState::Consistent | DiskState::Outdated | DiskState::Inconsistent => {
                Condition::Outdated
            }
        }
    }

    fn is_fenced(&self, node: &str) -> bool {
        self.keepers.as_ref().is_some_and(|keepers| !keepers.contains(node))
    }

    /// Whether a secondary that calls itself up to date may lack writes.
    fn is_left_behind(&self, node: &str, own: &State) -> bool {
        if mutant(Mutant::TrustedCopy) {
            return false;
        }
        let Some((_, primary)) = self.primary() else { return self.is_fenced(node) };

        // With more than two nodes, the primary's worst peer need not be this one.
        let is_denied = self.states.len() == 2 && primary.peer_disk != DiskState::UpToDate;
        let is_connected = own.follows_primary || own.link == Link::Connected;
        self.is_fenced(node) || is_denied || !is_connected
    }
}

/// Below 100, because the sync has not ended.
fn percent_done(state: &State) -> u64 {
    let done = u128::from(state.bytes.saturating_sub(state.out_of_sync_bytes));
    let percent = (done * 100).checked_div(state.bytes.into()).unwrap_or(0);
    (percent as u64).min(99)
}
