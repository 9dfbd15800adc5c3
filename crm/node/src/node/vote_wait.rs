//! Shortens the wait for the witness after a power cut.
//!
//! The witness does not vote while a silent node may still hold its vote, and the view is held back until it
//! has voted. Meanwhile one member polls the fence devices of the missing nodes, and tells the witness which of
//! them are off.

use std::collections::BTreeSet;
use std::time::Duration;

use membership_base::{Instant, NodeId, View};

use super::Node;
use crate::Effect;

/// A witness that is not held up usually answers within this time, and the devices are not asked at all.
const FIRST_CHECK: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT_MS: u64 = 5000;

/// A ring that has lost members, and whose view has not arrived.
pub(super) struct VoteWait {
    ring: u64,
    missing: Vec<NodeId>,
    off: BTreeSet<NodeId>,
    check_at: Instant,
}

impl Node {
    pub(super) fn begin_vote_wait(&mut self, now: Instant, ring: u64, members: &[NodeId]) {
        self.controller.handle(now, crm_controller::Input::RingInstalled { ring });
        let running = self.names_of(members);
        self.fencer.handle(now, crm_fencer::Input::Running(running));
        self.vote_wait = None;

        let (remaining, missing): (Vec<NodeId>, Vec<NodeId>) =
            self.view.members.iter().partition(|node| members.contains(node));
        // Some devices accept only one login at a time.
        let is_in_charge = remaining.iter().min() == Some(&self.setup.local);
        if is_in_charge && !missing.is_empty() {
            let check_at = now + FIRST_CHECK;
            self.vote_wait = Some(VoteWait { ring, missing, off: BTreeSet::new(), check_at });
        }
    }

    /// The ring releases its view after `sync_timeout` at the latest, which bounds the polling.
    pub(super) fn end_vote_wait(&mut self, view: &View) {
        self.vote_wait.take_if(|wait| wait.ring <= view.id);
    }

    pub(super) fn vote_wait_deadline(&self) -> Option<Instant> {
        self.vote_wait.as_ref().map(|wait| wait.check_at)
    }

    pub(super) fn vote_wait_timeout(&mut self, now: Instant) {
        let Some(wait) = &mut self.vote_wait else { return };
        if now < wait.check_at {
            return;
        }
        wait.check_at = now + CHECK_INTERVAL;

        // The number of queries is limited, so the nodes without an answer come first.
        let mut missing = wait.missing.clone();
        missing.sort_by_key(|node| wait.off.contains(node));
        if 2 * missing.len() > self.view.members.len() {
            missing.truncate(crm_controller::MINORITY_QUERIES_MAX);
        }

        for target in self.names_of(&missing) {
            let check = crm_fencer::Input::CheckPower { target, timeout_ms: CHECK_TIMEOUT_MS };
            self.fencer.handle(now, check);
        }
    }

    /// Repeats the nodes that were reported before, because a report replaces one that is still queued.
    pub(super) fn tell_witness_of_power_loss(&mut self, target: &str) {
        let Some(wait) = &mut self.vote_wait else { return };
        let is_target =
            |node: &&NodeId| self.setup.nodes.get(node).is_some_and(|name| name == target);
        let Some(node) = wait.missing.iter().find(is_target) else { return };

        wait.off.insert(*node);
        let nodes = wait.off.iter().copied().collect();
        self.effects.push_back(Effect::PoweredOff { ring: wait.ring, nodes });
    }
}
