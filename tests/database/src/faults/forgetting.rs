//! Nodes that return with less than they had.
//!
//! One node forgets at a time, and redundancy returns in between: no protocol survives the loss of all copies.

use std::time::Duration;

use database_replication::{Durability, Progress, Record, Request};
use membership_base::Rng;

use crate::host::{Host, Snapshot};
use crate::{Fault, Mutant, World};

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
    /// Both are, except for the copy of its progress beside the CIB.
    RevertVolume,
    /// Its replica of the record is that of the snapshot, and the cluster goes on with that one.
    RevertRecord,
}

const DRAWN: [Damage; 11] = [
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
    Damage::RevertVolume,
];

const ROUNDS: usize = 4;
const SECOND: Duration = Duration::from_secs(1);

impl Host {
    /// `record` is its replica of the cluster's record.
    pub(crate) fn take_snapshot(&mut self, record: Option<Record>) {
        let mut disk = self.disk.clone();
        if let Some(disk) = &mut disk {
            disk.is_dirty = true;
        }
        self.snapshot = Snapshot {
            disk,
            stored: self.stored.clone(),
            noted_serial: self.noted_serial,
            progress: self.progress.clone(),
            record,
        };
    }

    /// Leaves the cluster's record to the caller.
    pub(crate) fn forget(&mut self, damage: Damage, mutants: &[Mutant]) {
        assert!(self.process.is_none(), "a running server has its data in memory");
        let noted_serial = self.noted_serial;

        match damage {
            Damage::LogTail(entries) => {
                if let Some(disk) = &mut self.disk {
                    disk.lose_tail(entries);
                }
            }
            Damage::WipeData => self.disk = None,
            Damage::WipeState => {
                self.stored = None;
                self.noted_serial = 0;
                self.progress = Progress::default();
            }
            Damage::WipeAll => {
                self.forget(Damage::WipeData, mutants);
                self.forget(Damage::WipeState, mutants);
            }
            Damage::RevertData => self.disk = self.snapshot.disk.clone(),
            Damage::RevertState => {
                self.stored = self.snapshot.stored.clone();
                self.noted_serial = self.snapshot.noted_serial;
                self.progress = self.snapshot.progress.clone();
            }
            Damage::RevertVolume => {
                let beside_cib = self.progress.clone();
                self.forget(Damage::RevertAll, mutants);
                if !mutants.contains(&Mutant::ProgressOnlyInVolume) {
                    self.progress = beside_cib;
                }
            }
            Damage::RevertAll => {
                self.forget(Damage::RevertData, mutants);
                self.forget(Damage::RevertState, mutants);
            }
            Damage::RevertRecord => {}
        }

        if mutants.contains(&Mutant::OwnSerialIgnored) {
            self.noted_serial = noted_serial;
        }
    }
}

impl World {
    pub(crate) fn take_snapshot(&mut self, at: usize) {
        self.hosts[at].take_snapshot(self.record.clone());
    }

    pub(crate) fn forget(&mut self, at: usize, damage: Damage) {
        let host = &mut self.hosts[at];
        host.forget(damage, self.mutant.as_slice());
        if damage == Damage::RevertRecord {
            self.record = host.snapshot.record.clone();
        }
    }

    /// The part of a random run in which nodes forget. The database is redundant before and after it.
    pub(crate) fn run_forgetting(&mut self, rng: &mut Rng) -> Result<(), String> {
        for _ in 0..ROUNDS {
            self.survivable_loss(rng)?;
        }

        self.unwitnessed_revert(rng)?;
        self.evident_revert(rng)?;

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

    /// The primary commits with one standby. One of them is reverted, and the other one returns long after it.
    fn evident_revert(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.hosts.len();
        let primary = self.calm_primary()?;
        let standby = (primary + 1) % nodes;
        let (victim, intact) =
            if rng.chance(700) { (primary, standby) } else { (standby, primary) };

        // The other nodes stay in the cluster, so they have its record.
        self.inject(victim, Fault::Snapshot);
        let serial_before = self.hosts[primary].noted_serial;
        for at in (0..nodes).filter(|at| *at != primary && *at != standby) {
            self.inject(at, Fault::Standby);
        }
        self.run_for(4 * SECOND)?;

        // The revert of a whole node is only evident from a record that it has written since.
        let has_written =
            self.record.as_ref().is_some_and(|record| record.primary_serial > serial_before);
        let is_whole = victim == primary && has_written && rng.chance(500);
        let damage = if is_whole { Damage::RevertAll } else { Damage::RevertVolume };
        self.inject(primary, Fault::PowerOff);
        self.inject(standby, Fault::PowerOff);
        self.inject(victim, Fault::Forget(damage));

        for at in (0..nodes).filter(|at| *at != intact) {
            self.inject(at, Fault::Heal);
        }
        self.run_for(20 * SECOND)?;
        self.inject(intact, Fault::Heal);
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
