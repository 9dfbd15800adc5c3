//! A model of a connection pooler, and the checks of its pauses.

use std::time::Duration;

use database_replication::{Health, Role};

use super::{Promoted, World};
use crate::host::PoolerCommand;

/// No pause lasts longer while an instance runs.
const PAUSE_MAX: Duration = Duration::from_secs(40);

#[derive(Default)]
pub(crate) struct Pooler {
    /// The time of the last pause, until it is resumed.
    paused_at: Option<Duration>,
    /// A transaction stays open, so a pause never completes.
    pub(crate) is_busy: bool,
    pauses: u32,
}

impl World {
    /// Whether the pooler holds back its clients.
    pub fn is_pooler_paused(&self) -> bool {
        self.pooler.paused_at.is_some()
    }

    /// How often the pooler has been paused.
    pub fn pauses(&self) -> u32 {
        self.pooler.pauses
    }

    /// Keeps a transaction open, so that no pause completes.
    pub fn occupy_pooler(&mut self) {
        self.pooler.is_busy = true;
    }

    pub(super) fn pause_pooler(&mut self, at: usize) {
        if !self.is_sound_primary(at) {
            self.violate(at, "a failover waits for the pooler");
        }
        self.pooler.paused_at = Some(self.now);
        self.pooler.pauses += 1;

        if let Some(instance) = &mut self.hosts[at].instance {
            instance.pooler_command = Some(PoolerCommand::Pause);
            instance.has_paused = true;
        }
    }

    pub(super) fn check_pause_before_stop(&mut self, at: usize) {
        // The successor of a primary that has survived its fence has the pooler's clients.
        let is_promoted = matches!(
            self.promoted,
            Some((node, Promoted::Running | Promoted::Demoting)) if node == at
        );
        let has_paused = self.hosts[at].instance.as_ref().is_some_and(|one| one.has_paused);
        if self.policy.has_poolers && is_promoted && self.is_sound_primary(at) && !has_paused {
            self.violate(at, "the primary is stopped without a pause of the pooler");
        }
    }

    fn is_sound_primary(&self, at: usize) -> bool {
        let Some(instance) = &self.hosts[at].instance else { return false };
        self.is_writable(at)
            && matches!(instance.health, Health::Is(Role::Primary) | Health::Changing)
    }

    pub(super) fn run_pooler(&mut self) {
        for instance in self.hosts.iter_mut().filter_map(|host| host.instance.as_mut()) {
            let Some(command) = instance.pooler_command else { continue };
            let is_blocked = command == PoolerCommand::Pause && self.pooler.is_busy;
            if is_blocked || !self.rng.chance(400) {
                continue;
            }

            instance.pooler_command = None;
            match command {
                PoolerCommand::Pause => instance.member.poolers_paused(self.now - instance.began),
                PoolerCommand::Resume => self.pooler.paused_at = None,
            }
        }

        let Some(paused_at) = self.pooler.paused_at else { return };
        let idle = self.hosts.iter().position(|host| {
            let instance = host.instance.as_ref();
            instance.is_some_and(|instance| self.now > paused_at.max(instance.began) + PAUSE_MAX)
        });
        if let Some(at) = idle {
            self.violate(at, "the pooler is not resumed");
        }
    }
}
