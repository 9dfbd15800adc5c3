//! Faults of a node that stays alive, and the bound on the outage that one fault may cause.

use std::time::Duration;

use database_replication::{Durability, Replay, Role, SharedStall};
use membership_base::Rng;

use super::Fault;
use crate::world::World;

/// No fault of one node may stop commits for longer.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
const SAMPLE_TIME: Duration = Duration::from_millis(250);

/// What makes no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// No write completes, until the node is healed or fenced.
    Storage,
    /// The server's present replication connections.
    Senders,
    /// All streams from this node until it is healed, although it accepts connections.
    Streams,
    /// A standby's replay.
    Replay(Replay),
    /// A primary's writes of its log.
    LogWrites,
    /// The process that accepts connections, until the server is restarted.
    Postmaster,
    /// New sessions, until the data is replaced.
    Sessions,
    /// A wrong setting makes new sessions fail.
    Logins,
    /// Nothing, but the server is slow until the node is healed.
    Overload,
}

const SINGLE_FAULTS: [Fault; 13] = [
    Fault::PowerOff,
    Fault::Crash,
    Fault::Unplug,
    Fault::Stall(Stall::Storage),
    Fault::Stall(Stall::Senders),
    Fault::Stall(Stall::Streams),
    Fault::Stall(Stall::Replay(Replay::Inactive)),
    Fault::Stall(Stall::Replay(Replay::Held)),
    Fault::Stall(Stall::Replay(Replay::Suspended)),
    Fault::Stall(Stall::LogWrites),
    Fault::Stall(Stall::Postmaster),
    Fault::Stall(Stall::Sessions),
    Fault::Stall(Stall::Overload),
];

impl World {
    pub(super) fn stall(&mut self, at: usize, stall: Stall) {
        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) else { return };
        match stall {
            Stall::Storage => {
                host.hung_since = Some(self.now);
                host.shared_stall = SharedStall::default();
            }
            Stall::Senders => process.stuck_senders = process.links.keys().copied().collect(),
            Stall::Streams => host.is_mute = true,
            Stall::Replay(replay) => process.replay = replay,
            Stall::LogWrites => process.is_log_stuck = process.role == Role::Primary,
            Stall::Postmaster => process.silent_since = Some(self.now),
            Stall::Sessions => disk.lacks_catalog = true,
            Stall::Logins => host.rejects_logins = true,
            Stall::Overload => host.is_slow = true,
        }
    }

    /// Ends stalls that may be too recent to have been noticed, so that the next fault is the only one.
    pub(super) fn end_stalls(&mut self) {
        for process in self.hosts.iter_mut().filter_map(|host| host.process.as_mut()) {
            process.replay = Replay::Active;
            process.stuck_senders.clear();
        }
    }

    /// Lets time pass, and returns the longest part of it without a commit.
    ///
    /// # Errors
    /// If an invariant is violated.
    pub fn longest_outage(&mut self, time: Duration) -> Result<Duration, String> {
        let end = self.now + time;
        let mut committed_at = self.now;
        let mut longest = Duration::ZERO;
        while self.now < end {
            let before = self.commits();
            self.run_for(SAMPLE_TIME)?;

            longest = longest.max(self.now - committed_at);
            if self.commits() > before {
                committed_at = self.now;
            }
        }
        Ok(longest)
    }

    /// Checks the outage after one lasting fault, if the database can spare a node.
    pub(super) fn run_single_fault(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.hosts.len();
        let needs_all =
            self.policy.durability == Durability::Strict && nodes < self.policy.copies as usize + 2;
        if needs_all || self.timeouts > 0 {
            return Ok(());
        }
        self.run_for(Duration::from_secs(10))?;
        self.settle()?;

        let at = match self.primary() {
            Some(primary) if rng.chance(600) => primary,
            _ => rng.below(nodes as u64) as usize,
        };
        let fault = SINGLE_FAULTS[rng.below(SINGLE_FAULTS.len() as u64) as usize];
        self.inject(at, fault);
        let outage = self.longest_outage(OUTAGE_MAX + Duration::from_secs(3))?;
        if outage > OUTAGE_MAX {
            return Err(format!(
                "{fault:?} on {} stops commits for {outage:?}",
                self.hosts[at].name
            ));
        }

        self.inject(at, Fault::Heal);
        self.end_stalls();
        self.run_for(Duration::from_secs(5))?;
        self.settle()
    }
}
