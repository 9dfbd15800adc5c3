//! What may happen next, within the bounds and the manual's assumptions.

use std::time::Duration;

use database_replication::{Record, Request, Role};

use super::bounds::{Bounds, SnapshotTime};
use super::cluster::{Cluster, NODES};
use crate::{Damage, Fault, Mutant};

/// Whenever a round changes nothing, the next of these times passes, in milliseconds. They lie just above the
/// members' timeouts, with short ones for the reload of a quorum.
const WAITS_MS: [u64; 8] = [200, 2500, 200, 6000, 11_000, 31_000, 2500, 200];
/// Far more than any reaction to one event takes.
const ROUNDS_MAX: u32 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The cluster runs up to its next change.
    Continue,
    /// The scheduler chooses this node.
    Promote(usize),
    /// A client commits on a node. The `lagging` standby receives nothing until the next event.
    Commit {
        at: usize,
        lagging: Option<usize>,
    },
    Strike(usize, Fault),
    Heal(usize),
    Snapshot(usize),
    /// A node boots with this damage.
    Return(usize, Damage),
    Replace(StaleRecord),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StaleRecord {
    Deleted,
    /// The one with which the run began.
    Initial,
    /// The one before the last write.
    Previous,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// The members are reacting to the last event, and have had this many rounds and waits.
    Busy {
        rounds: u32,
        waits: usize,
    },
    /// The scheduler is about to promote a node.
    Choosing,
    Quiet,
}

/// A state of the model.
#[derive(Clone)]
pub(super) struct Run {
    pub(super) cluster: Cluster,
    pub(super) pace: Pace,
    /// What is left of the bounds.
    pub(super) left: Bounds,
    /// The node that has a snapshot, and the version of its CIB in it.
    pub(super) snapshot: Option<(usize, u32)>,
    initial_record: Option<Record>,
}

fn needs_snapshot(damage: Damage) -> bool {
    use Damage::{RevertAll, RevertData, RevertState, RevertVolume};
    matches!(damage, RevertData | RevertState | RevertVolume | RevertAll)
}

impl Run {
    /// A new database with the first node as its primary, and two voters.
    pub(super) fn new(bounds: Bounds, mutants: &'static [Mutant]) -> Run {
        let mut run = Run {
            cluster: Cluster::new(),
            pace: Pace::Quiet,
            left: Bounds { promotions: bounds.promotions + 1, interruptions: 0, ..bounds },
            snapshot: None,
            initial_record: None,
        };
        run.react();
        run.apply(Event::Promote(0));

        run.initial_record = run.cluster.hosts[0].cib_record.clone();
        let quorum = run.initial_record.as_ref().map(|record| &record.quorum);
        assert_eq!(quorum.map(|quorum| (quorum.voters.len(), quorum.copies)), Some((2, 1)));
        run.left = bounds;
        run.cluster.mutants = mutants;
        run
    }

    pub(super) fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        if self.cluster.violation.is_some() {
            return events;
        }

        if self.left.snapshot == SnapshotTime::First {
            return self.left.victims.iter().copied().map(Event::Snapshot).collect();
        }
        for at in 0..NODES {
            self.add_commits(at, &mut events);
        }

        match self.pace {
            Pace::Busy { .. } => events.push(Event::Continue),
            Pace::Choosing => events.extend(self.cluster.candidates().map(Event::Promote)),
            Pace::Quiet if self.left.promotions == 0 => return events,
            Pace::Quiet => {}
        }
        for at in 0..NODES {
            self.add_faults(at, &mut events);
        }
        for &at in self.left.victims {
            self.add_damages(at, &mut events);
        }
        if self.left.stale_records > 0 && self.cluster.has_quorum() {
            let all = [StaleRecord::Deleted, StaleRecord::Initial, StaleRecord::Previous];
            events.extend(all.map(Event::Replace));
        }
        events
    }

    fn add_commits(&self, at: usize, events: &mut Vec<Event>) {
        if self.left.commits == 0 || !self.cluster.is_writable(at) {
            return;
        }

        events.push(Event::Commit { at, lagging: None });
        if self.left.has_lag {
            for standby in self.cluster.standbys_of(at) {
                events.push(Event::Commit { at, lagging: Some(standby) });
            }
        }
    }

    fn add_faults(&self, at: usize, events: &mut Vec<Event>) {
        let host = &self.cluster.hosts[at];
        if host.is_off || host.is_isolated || host.is_unplugged || host.is_standby {
            events.push(Event::Heal(at));
        }
        if self.left.faults == 0 || host.is_off {
            return;
        }

        for fault in self.left.kinds {
            let has_effect = match fault {
                Fault::Isolate => !host.is_isolated,
                Fault::Unplug => !host.is_unplugged,
                Fault::Standby => !host.is_standby && self.cluster.promoted != Some(at),
                Fault::Crash => host.process.is_some(),
                Fault::Ask(Request::Switchover) => {
                    host.score.is_some() && self.cluster.promoted.is_some_and(|other| other != at)
                }
                _ => true,
            };
            if has_effect {
                events.push(Event::Strike(at, *fault));
            }
        }
    }

    fn add_damages(&self, at: usize, events: &mut Vec<Event>) {
        let host = &self.cluster.hosts[at];
        if self.left.snapshot == SnapshotTime::Any && self.may_boot(at) {
            events.push(Event::Snapshot(at));
        }
        if !host.is_off {
            return;
        }

        for &damage in self.left.damages {
            let is_possible = match self.snapshot {
                Some((victim, _)) => victim == at,
                None => !needs_snapshot(damage),
            };
            if is_possible && (self.leaves_evidence(at, damage) || self.are_others_present(at)) {
                events.push(Event::Return(at, damage));
            }
        }
    }

    fn may_boot(&self, at: usize) -> bool {
        self.cluster.hosts[at].is_off || self.left.faults > 0
    }

    /// The manual's assumption that the loss can be noticed without the other copy.
    fn leaves_evidence(&self, at: usize, damage: Damage) -> bool {
        let host = &self.cluster.hosts[at];
        match damage {
            // Positions are remembered with a delay.
            Damage::LogTail(_) | Damage::RevertData | Damage::RevertVolume => {
                host.disk.as_ref().is_none_or(|disk| self.cluster.sampled[at] >= disk.end())
            }
            // The node is a primary that has written the record since, and any quorum has that record.
            Damage::RevertAll => {
                let is_later = |record: &Record| {
                    record.primary == host.name
                        && record.primary_serial > host.snapshot.noted_serial
                };
                self.cluster.hosts.iter().all(|one| one.cib_record.as_ref().is_some_and(is_later))
            }
            _ => true,
        }
    }

    /// The alternative assumption: the other copy is back in time.
    fn are_others_present(&self, at: usize) -> bool {
        let hosts = &self.cluster.hosts;
        (0..NODES).filter(|other| *other != at).all(|other| {
            hosts[other].is_member() && !hosts[other].is_standby && hosts[other].instance.is_some()
        })
    }

    pub(super) fn apply(&mut self, event: Event) {
        let is_busy = matches!(self.pace, Pace::Busy { .. });
        if is_busy && event != Event::Continue {
            self.left.interruptions -= 1;
        }

        match event {
            Event::Continue => return self.advance(),
            Event::Snapshot(at) => return self.take_snapshot(at),
            Event::Promote(at) => {
                self.left.promotions -= 1;
                self.cluster.promote(at, self.left.promotions);
            }
            Event::Commit { at, .. } => {
                self.cluster.commit(at, u64::from(self.left.commits));
                self.left.commits -= 1;
            }
            Event::Strike(at, fault) => {
                self.left.faults -= 1;
                self.cluster.strike(at, fault);
            }
            Event::Heal(at) => self.cluster.heal(at),
            Event::Return(at, damage) => self.return_with(at, damage),
            Event::Replace(stale) => {
                self.left.stale_records -= 1;
                self.cluster.replace_record(match stale {
                    StaleRecord::Deleted => None,
                    StaleRecord::Initial => self.initial_record.clone(),
                    StaleRecord::Previous => self.cluster.previous_record.clone(),
                });
            }
        }

        self.drop_unusable_budgets();
        self.cluster.lagging = match event {
            Event::Commit { lagging, .. } => lagging,
            _ => None,
        };
        self.react();
    }

    /// Lets runs merge that differ only in what can no longer happen.
    fn drop_unusable_budgets(&mut self) {
        let may_be_damaged = match self.snapshot {
            Some((victim, _)) => self.may_boot(victim),
            None => (0..NODES).any(|at| self.may_boot(at)),
        };
        if !may_be_damaged || self.cluster.has_damage {
            self.snapshot = None;
            self.left.snapshot = SnapshotTime::Never;
            self.left.damages = &[];
        }
    }

    fn take_snapshot(&mut self, at: usize) {
        self.left.snapshot = SnapshotTime::Never;
        let host = &mut self.cluster.hosts[at];
        host.take_snapshot(host.cib_record.clone());
        self.snapshot = Some((at, self.cluster.cib_versions[at]));
        self.finish_unless_interruptible();
    }

    fn return_with(&mut self, at: usize, damage: Damage) {
        // What the assumptions rest on must not be taken away afterwards.
        if !self.leaves_evidence(at, damage) {
            self.left.faults = 0;
            self.left.stale_records = 0;
        } else if damage == Damage::RevertAll {
            self.left.stale_records = 0;
        }

        let host = &mut self.cluster.hosts[at];
        host.forget(damage, self.cluster.mutants);
        let snapshot = std::mem::take(&mut host.snapshot);
        let version = self.snapshot.take().map_or(0, |(_, version)| version);
        if damage == Damage::RevertAll {
            host.cib_record = snapshot.record;
            self.cluster.cib_versions[at] = version;
        } else if damage == Damage::WipeAll {
            host.cib_record = None;
            self.cluster.cib_versions[at] = 0;
            self.cluster.wiped_cib = Some(at);
        }

        self.cluster.has_damage = true;
        self.cluster.heal(at);
    }

    fn react(&mut self) {
        self.pace = Pace::Busy { rounds: 0, waits: 0 };
        self.finish_unless_interruptible();
    }

    fn finish_unless_interruptible(&mut self) {
        while self.left.interruptions == 0 && matches!(self.pace, Pace::Busy { .. }) {
            self.advance();
        }
    }

    /// Runs up to the next change, or until there will be none without another event.
    fn advance(&mut self) {
        while let Pace::Busy { rounds, waits } = self.pace {
            let has_changed = self.cluster.run_round();
            if rounds >= ROUNDS_MAX {
                self.cluster.violate("the members do not come to rest".to_owned());
            }

            if self.cluster.violation.is_some() {
                self.pace = Pace::Quiet;
            } else if has_changed {
                self.pace = Pace::Busy { rounds: rounds + 1, waits };
                return;
            } else if self.left.promotions > 0 && self.cluster.candidates().next().is_some() {
                self.pace = Pace::Choosing;
            } else if let Some(wait) = self.next_wait(waits) {
                self.cluster.now += wait;
                self.pace = Pace::Busy { rounds, waits: waits + 1 };
            } else {
                self.pace = Pace::Quiet;
                if self.cluster.is_stuck() {
                    self.cluster
                        .violate("no primary is elected, although all nodes are back".to_owned());
                }
            }
        }
    }

    fn next_wait(&self, waits: usize) -> Option<Duration> {
        // A lag that lasts is the same as a cut.
        if self.cluster.lagging.is_some() || self.cluster.is_steady() {
            return None;
        }

        // Without quorum the record cannot change, so all timeouts may expire at once.
        let has_primary = self
            .cluster
            .hosts
            .iter()
            .flat_map(|host| &host.process)
            .any(|p| p.role == Role::Primary);
        if !self.cluster.has_quorum() && !has_primary {
            return (waits == 0).then(|| Duration::from_millis(WAITS_MS.iter().sum()));
        }
        WAITS_MS.get(waits).copied().map(Duration::from_millis)
    }
}
