//! Remembers through a restart of the daemon that this node was the last one.
//!
//! A starting node waits for the others, because they may have continued without it. They cannot have done so while
//! they were down, or waiting for this one. So the next daemon continues where this one has ended, as Pacemaker does
//! on a Corosync that keeps running.
//!
//! The record does not outlast the host's boot: if an operator lets another node continue, that one fences this host.

use std::time::Duration;

use crm_controller::Level;
use membership_base::{Instant, NodeId};

use super::Node;
use crate::{Effect, LastStanding, Restart};

/// After a longer pause, an operator may have confirmed that this node runs nothing, and let another one continue.
/// So the others have to be fenced again before anything starts here.
const PROOFS_LAST: Duration = Duration::from_secs(10);
/// A node that was stopped for longer waits like any other, because it has no resources to keep.
const RESTART_MAX: Duration = Duration::from_secs(60);

pub(super) enum Memory {
    None,
    /// From the previous daemon, until this one has quorum.
    Inherited(LastStanding),
    Own(LastStanding),
}

impl Node {
    /// Takes the previous daemon's last [`Effect::KeepLastStanding`].
    #[must_use]
    pub fn with_last_standing(mut self, kept: Option<(LastStanding, Restart)>) -> Node {
        if let Some(kept) = kept.and_then(|(kept, restart)| self.still_valid(kept, restart)) {
            self.effects.push_back(Effect::KeepLastStanding(Some(kept.clone())));
            self.controller.continue_absences(kept.absences.clone());
            self.last_standing = Memory::Inherited(kept);
        }
        self
    }

    /// Whether the vote counter need not wait for the other nodes.
    pub fn was_last_standing(&self) -> bool {
        matches!(self.last_standing, Memory::Inherited(_))
    }

    /// What is left of the record after the pause; `None` if this node has to wait for the others.
    fn still_valid(&self, mut kept: LastStanding, restart: Restart) -> Option<LastStanding> {
        if kept.cluster != self.setup.cluster
            || !kept.others.keys().copied().eq(self.other_full_nodes())
        {
            return None;
        }

        let options = cib_model::cluster_options(self.cib().root(), self.local_time(Instant(0)));
        let is_settled = |kept: &LastStanding| {
            kept.others.values().all(|is_down| *is_down) || !options.flag("fencing-enabled")
        };
        let (ago, has_resources) = match restart {
            Restart::AfterCrash { ago } => (ago, !self.setup.started.is_empty()),
            Restart::AfterShutdown { ago } => (ago, false),
        };
        let is_restart = is_settled(&kept) && ago <= RESTART_MAX;
        if !has_resources && !is_restart {
            return None;
        }

        if ago > PROOFS_LAST {
            kept.others.values_mut().for_each(|is_down| *is_down = false);
        }
        // A node without a proof is fenced as an unseen one. Until then, the resources here keep running.
        (is_settled(&kept) || options.flag("startup-fencing")).then_some(kept)
    }

    pub(super) fn other_full_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.setup
            .nodes
            .keys()
            .copied()
            .filter(|node| *node != self.setup.local && !self.voters.contains(*node))
    }

    /// Call before any message of a new view is sent: another node can continue alone once it has this one's CIB.
    pub(super) fn forget_last_standing_unless_alone(&mut self) {
        let has_met = |node| self.view.members.contains(&node) || self.view.met.contains(&node);
        if !matches!(self.last_standing, Memory::None) && self.other_full_nodes().any(has_met) {
            self.last_standing = Memory::None;
            self.effects.push_back(Effect::KeepLastStanding(None));
        }
    }

    pub(super) fn resume_if_alone(&mut self, now: Instant) {
        let Memory::Inherited(kept) = &self.last_standing else { return };
        if !self.view.quorate {
            return;
        }

        let down =
            kept.others.iter().filter(|(_, is_down)| **is_down).map(|(node, _)| *node).collect();
        self.last_standing = Memory::Own(kept.clone());
        self.controller.handle(now, crm_controller::Input::Resumed { down });
        self.log(
            Level::Notice,
            "this node was the last one before its daemon restarted, and continues".to_owned(),
        );
    }

    pub(super) fn note_last_standing(&mut self) {
        let is_alone =
            self.view.members == [self.setup.local] && self.other_full_nodes().next().is_some();
        if !is_alone || !self.view.quorate || self.dc().is_none() {
            return;
        }

        let down = self.controller.down();
        let others = self.other_full_nodes().map(|node| (node, down.contains(&node))).collect();
        let absences = self.controller.absences().iter().filter(|away| away.back_ms.is_none());
        let cluster = self.setup.cluster.clone();
        let record = LastStanding { cluster, others, absences: absences.cloned().collect() };
        if !matches!(&self.last_standing, Memory::Own(kept) if *kept == record) {
            self.last_standing = Memory::Own(record.clone());
            self.effects.push_back(Effect::KeepLastStanding(Some(record)));
        }
    }
}
