//! Nodes that return with less than they had.
//!
//! One node forgets at a time, and redundancy returns in between: no protocol survives the loss of all copies.

use std::time::Duration;

use database_replication::{Durability, Progress, Request};
use membership_base::Rng;

use crate::host::Snapshot;
use crate::{Fault, World};

/// What a node forgets. Its state is what the agent stores outside the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// This many entries at the end of its log.
    LogTail(usize),
    /// Its data directory is empty.
    WipeData,
    /// Its state is missing or unreadable.
    WipeState,
    /// It is reinstalled.
    WipeAll,
    /// Its data is that of the last [`Fault::Snapshot`].
    RevertData,
    /// Its state is that of the snapshot.
    RevertState,
    /// Both are.
    RevertAll,
    /// Its replica of the record is that of the snapshot, and the cluster goes on with that one.
    RevertRecord,
}

const DRAWN: [Damage; 10] = [
    Damage::LogTail(1),
    Damage::LogTail(3),
    Damage::LogTail(10),
    Damage::LogTail(100),
    Damage::WipeData,
    Damage::WipeState,
    Damage::WipeAll,
    Damage::RevertData,
    Damage::RevertState,
    Damage::RevertAll,
];

const ROUNDS: usize = 4;
const SECOND: Duration = Duration::from_secs(1);

impl World {
    pub(crate) fn take_snapshot(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let mut disk = host.disk.clone();
        if let Some(disk) = &mut disk {
            disk.is_dirty = true;
        }
        host.snapshot = Snapshot {
            disk,
            stored: host.stored.clone(),
            progress: host.progress.clone(),
            record: self.record.clone(),
        };
    }

    pub(crate) fn forget(&mut self, at: usize, damage: Damage) {
        let host = &mut self.hosts[at];
        assert!(host.process.is_none(), "a running server has its data in memory");

        match damage {
            Damage::LogTail(entries) => {
                if let Some(disk) = &mut host.disk {
                    disk.lose_tail(entries);
                }
            }
            Damage::WipeData => host.disk = None,
            Damage::WipeState => {
                host.stored = None;
                host.progress = Progress::default();
            }
            Damage::WipeAll => {
                self.forget(at, Damage::WipeData);
                self.forget(at, Damage::WipeState);
            }
            Damage::RevertData => host.disk = host.snapshot.disk.clone(),
            Damage::RevertState => {
                host.stored = host.snapshot.stored.clone();
                host.progress = host.snapshot.progress.clone();
            }
            Damage::RevertAll => {
                self.forget(at, Damage::RevertData);
                self.forget(at, Damage::RevertState);
            }
            Damage::RevertRecord => self.record = host.snapshot.record.clone(),
        }
    }

    /// The part of a random run in which nodes forget. The database is redundant before and after it.
    pub(crate) fn run_forgetting(&mut self, rng: &mut Rng) -> Result<(), String> {
        for _ in 0..ROUNDS {
            self.survivable_loss(rng)?;
        }

        self.unwitnessed_revert(rng)?;

        let has_one_copy = self.policy.copies == 1 && self.policy.durability != Durability::Async;
        if self.hosts.len() == 3 && has_one_copy {
            self.unpreventable_loss(rng)?;
        }
        Ok(())
    }

    /// Waits until earlier requests and faults have had their effect, and returns the primary.
    fn calm_primary(&mut self) -> Result<usize, String> {
        loop {
            self.settle()?;
            let before = self.record.clone();
            self.run_for(2 * SECOND)?;
            if self.record == before
                && let Some(primary) = self.primary()
            {
                return Ok(primary);
            }
            if self.now > 3600 * SECOND {
                return Err("the record never stops changing".to_owned());
            }
        }
    }

    /// One node forgets during a crash or power cut. Nothing may be lost, and no operator helps.
    fn survivable_loss(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.hosts.len();
        let primary = self.calm_primary()?;
        let victim = if rng.chance(500) { primary } else { rng.below(nodes as u64) as usize };
        let damage = DRAWN[rng.below(DRAWN.len() as u64) as usize];

        self.inject(victim, Fault::Snapshot);
        if rng.chance(300) {
            self.inject(rng.below(nodes as u64) as usize, Fault::Ask(Request::Switchover));
        }
        let primary = self.calm_primary()?;

        // A standby that lags leaves the latest commits with no more copies than they need.
        if nodes > 2 && rng.chance(600) {
            self.inject((primary + 1 + rng.below(2) as usize) % nodes, Fault::Unplug);
        }
        self.run_for(rng.between(Duration::ZERO, 4 * SECOND))?;

        let is_data_only =
            matches!(damage, Damage::LogTail(_) | Damage::RevertData | Damage::WipeData);
        match rng.below(4) {
            0 if is_data_only => self.inject(victim, Fault::Crash),
            1 => self.inject(victim, Fault::PowerOff),
            _ => {
                for at in 0..nodes {
                    self.inject(at, Fault::PowerOff);
                }
            }
        }
        self.inject(victim, Fault::Forget(damage));

        // Damage that leaves no trace is only noticed if the other copy returns in time.
        let leaves_trace = !matches!(damage, Damage::LogTail(_) | Damage::RevertAll);
        let delay = if leaves_trace { 30 * SECOND } else { 5 * SECOND };
        let late = rng.below(nodes as u64) as usize;
        for at in (0..nodes).filter(|at| *at != late) {
            self.inject(at, Fault::Heal);
        }
        self.run_for(rng.between(Duration::ZERO, delay))?;
        self.inject(late, Fault::Heal);
        self.settle()
    }

    /// A standby is reverted to a time that no other standby can contradict, and they boot before the primary.
    fn unwitnessed_revert(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.hosts.len();
        let primary = self.calm_primary()?;
        let victim = (primary + 1) % nodes;
        for at in (0..nodes).filter(|at| *at != primary && *at != victim) {
            self.inject(at, Fault::PowerOff);
        }
        self.inject(victim, Fault::Snapshot);
        self.run_for(2 * SECOND)?;

        self.inject(primary, Fault::PowerOff);
        self.inject(victim, Fault::PowerOff);
        self.inject(victim, Fault::Forget(Damage::RevertAll));
        for at in (0..nodes).filter(|at| *at != primary) {
            self.inject(at, Fault::Heal);
        }
        self.run_for(rng.between(Duration::ZERO, 8 * SECOND))?;
        self.inject(primary, Fault::Heal);
        self.settle()
    }

    /// Two of three nodes commit. One is then reverted as a whole, and goes on with the third. When the other
    /// one returns, it must keep its data and report the loss.
    fn unpreventable_loss(&mut self, rng: &mut Rng) -> Result<(), String> {
        self.calm_primary()?;
        let stale = rng.below(3) as usize;
        let reverted = (stale + 1 + rng.below(2) as usize) % 3;
        let intact = 3 - stale - reverted;

        self.inject(stale, Fault::PowerOff);
        self.inject(reverted, Fault::Snapshot);
        self.await_commits(50)?;
        self.inject(intact, Fault::PowerOff);
        self.inject(reverted, Fault::PowerOff);
        self.inject(reverted, Fault::Forget(Damage::RevertAll));
        self.inject(reverted, Fault::Forget(Damage::RevertRecord));

        // No running node can know of the commits, or of a timeline that they were on.
        self.may_lose = true;
        self.timelines.clear();
        self.hosts[intact].is_only_copy = true;
        self.inject(stale, Fault::Heal);
        self.inject(reverted, Fault::Heal);
        self.await_commits(100)?;
        self.may_lose = false;

        // The node that returns must not disturb the next election either.
        self.inject(intact, Fault::Heal);
        self.run_for(rng.between(Duration::ZERO, 3 * SECOND))?;
        self.inject(stale, Fault::Ask(Request::Switchover));
        self.await_commits(150)?;
        let problem = self.report(intact).and_then(|report| report.problem.as_ref());
        if !problem.is_some_and(|text| text.contains("data loss")) {
            return Err(format!("a commit is lost, and the report says {problem:?}"));
        }

        self.inject(intact, Fault::Ask(Request::Rebuild));
        self.settle()
    }

    fn await_commits(&mut self, count: usize) -> Result<(), String> {
        let goal = self.commits() + count;
        for _ in 0..180 {
            self.run_for(SECOND)?;
            if self.commits() >= goal {
                return Ok(());
            }
        }
        Err("commits do not resume".to_owned())
    }
}
