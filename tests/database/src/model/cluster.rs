//! The members and the cluster manager, in deterministic rounds.

use std::time::Duration;

use database_replication::{Action, Durability, Health, Job, Member, Policy, Position, Quorum};
use database_replication::{Record, Repair, Role, Shared, State};

use crate::check::Acknowledged;
use crate::host::{Host, Instance};
use crate::server::{Phase, Process};
use crate::{Fault, Mutant, World};

pub(super) const NODES: usize = 3;
const ROUND: Duration = Duration::from_millis(20);

/// A compare-and-swap of the record.
struct Write {
    at: usize,
    expected: Option<Record>,
    new: Record,
}

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) now: Duration,
    policy: Policy,
    pub(super) mutants: &'static [Mutant],
    pub(super) names: Vec<String>,
    pub(super) hosts: Vec<Host>,
    /// The age of each host's `cib_record`. A quorum goes on with its newest one.
    pub(super) cib_versions: [u32; NODES],
    last_version: u32,
    /// A node that has lost its CIB gives no quorum until it has the cluster's, as `cib/store` guarantees.
    pub(super) wiped_cib: Option<usize>,
    pub(super) previous_record: Option<Record>,
    /// The node that is being promoted, is the primary, or is being demoted.
    pub(super) promoted: Option<usize>,
    pub(super) is_demoting: bool,
    /// Tells the log entries of different promotions apart.
    pub(super) promotion: u8,
    pub(super) lagging: Option<usize>,
    /// The last position that each member has been shown by its server.
    pub(super) sampled: [Position; NODES],
    pub(super) has_damage: bool,
    pub(super) acknowledged: Acknowledged,
    pub(super) violation: Option<String>,
    /// Something has happened in this round.
    pub(super) has_changed: bool,
    /// Every member has called itself steady in this round.
    are_members_steady: bool,
}

impl Cluster {
    pub(super) fn new() -> Cluster {
        let World { policy, hosts, .. } = World::new(0, NODES, Durability::Strict, 1);
        Cluster {
            now: Duration::ZERO,
            policy,
            mutants: &[],
            names: hosts.iter().map(|host| host.name.clone()).collect(),
            hosts,
            cib_versions: [0; NODES],
            last_version: 0,
            wiped_cib: None,
            previous_record: None,
            promoted: None,
            is_demoting: false,
            promotion: 0,
            lagging: None,
            sampled: [Position::default(); NODES],
            has_damage: false,
            acknowledged: Acknowledged::default(),
            violation: None,
            has_changed: false,
            are_members_steady: false,
        }
    }

    pub(super) fn violate(&mut self, text: String) {
        self.violation.get_or_insert(text);
    }

    fn members(&self) -> impl Iterator<Item = usize> {
        (0..NODES).filter(|at| self.hosts[*at].is_member())
    }

    pub(super) fn has_quorum(&self) -> bool {
        2 * self.members().filter(|at| self.wiped_cib != Some(*at)).count() > NODES
    }

    /// The nodes that the scheduler may promote now. Constraints can make it choose any that has a score.
    pub(super) fn candidates(&self) -> impl Iterator<Item = usize> {
        let is_vacant = self.has_quorum()
            && self.promoted.is_none()
            && !self.mutants.contains(&Mutant::NoCandidate);
        self.members().filter(move |at| is_vacant && self.hosts[*at].score.is_some())
    }

    /// Whether all running members replicate, so that no timeout is pending.
    pub(super) fn is_steady(&self) -> bool {
        let mut reports = self.hosts.iter().flat_map(|host| &host.report);
        self.are_members_steady
            && reports.all(|report| {
                matches!(report.state, State::Primary | State::Streaming)
                    && report.problem.is_none()
            })
    }

    /// The node that the cluster takes for a working primary.
    fn primary(&self) -> Option<&Host> {
        let host = &self.hosts[self.promoted?];
        let is_primary = host.instance.as_ref()?.health == Health::Is(Role::Primary);
        is_primary.then_some(host)
    }

    /// Whether the primary is on a later timeline than the last acknowledged commit.
    pub(super) fn has_inherited_commit(&self) -> bool {
        let Some(commit) = self.acknowledged.log.last() else { return false };
        let disk = self.primary().and_then(|host| host.disk.as_ref());
        disk.is_some_and(|disk| disk.end().timeline > commit.timeline)
    }

    pub(super) fn promote(&mut self, at: usize, number: u8) {
        // Each promotion gets another stamp, as it does with a real clock.
        self.now += Duration::from_nanos(1 << number);
        self.promotion = number;
        self.promoted = Some(at);
        self.set_role(at, Role::Primary);
    }

    fn set_role(&mut self, at: usize, role: Role) {
        self.is_demoting = role == Role::Standby;
        if let Some(instance) = &mut self.hosts[at].instance {
            instance.member.set_role(self.now - instance.began, role);
            instance.health = Health::Changing;
        }
    }

    pub(super) fn strike(&mut self, at: usize, fault: Fault) {
        let host = &mut self.hosts[at];
        match fault {
            Fault::PowerOff => {
                host.is_off = true;
                host.is_isolated = false;
                host.is_unplugged = false;
                host.is_standby = false;
                self.end_instance(at);
            }
            Fault::Isolate => {
                host.is_isolated = true;
                host.is_unclean = true;
            }
            Fault::Unplug => host.is_unplugged = true,
            Fault::Standby => host.is_standby = true,
            Fault::Crash => host.crash(self.now),
            Fault::Ask(request) => {
                if let Some(instance) = &mut host.instance {
                    instance.member.request(self.now - instance.began, request);
                }
            }
            _ => unreachable!("{fault:?} is not modelled"),
        }
    }

    pub(super) fn heal(&mut self, at: usize) {
        // A node that has outlived its fence stops its resources when it learns of that.
        if self.hosts[at].is_isolated && !self.hosts[at].is_unclean {
            self.end_instance(at);
        }

        let host = &mut self.hosts[at];
        host.is_off = false;
        host.is_isolated = false;
        host.is_unplugged = false;
        host.is_standby = false;
        host.is_unclean = false;
    }

    fn end_instance(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.end_instance();
        host.is_unclean = false;
        host.upstream = None;
        host.quorum = Quorum::closed();
        self.promoted.take_if(|promoted| *promoted == at);
        self.has_changed = true;
    }

    /// Changes the record on all members of the quorum.
    pub(super) fn replace_record(&mut self, record: Option<Record>) {
        self.last_version += 1;
        for at in Vec::from_iter(self.members()) {
            self.previous_record =
                std::mem::replace(&mut self.hosts[at].cib_record, record.clone());
            self.cib_versions[at] = self.last_version;
        }
    }

    /// Gives the cluster manager, each server, and each member one step. Returns whether anything has changed.
    pub(super) fn run_round(&mut self) -> bool {
        self.now += ROUND;
        self.has_changed = false;
        self.are_members_steady = true;

        if self.has_quorum() {
            self.merge_cibs();
            self.manage_instances();
            self.manage_role();
        }
        self.run_servers();

        let writes: Vec<Write> = (0..NODES).filter_map(|at| self.step(at)).collect();
        for write in writes {
            self.finish_write(write);
        }

        if let Some(disk) = self.primary().and_then(|host| host.disk.as_ref())
            && let Err(error) = self.acknowledged.are_in(disk)
        {
            self.violate(error);
        }
        self.has_changed
    }

    fn merge_cibs(&mut self) {
        let Some(newest) = self.members().max_by_key(|at| self.cib_versions[*at]) else { return };
        for at in 0..NODES {
            if self.hosts[at].is_member() && self.cib_versions[at] < self.cib_versions[newest] {
                self.hosts[at].cib_record = self.hosts[newest].cib_record.clone();
                self.cib_versions[at] = self.cib_versions[newest];
                self.wiped_cib.take_if(|wiped| *wiped == at);
            }
        }
    }

    fn manage_instances(&mut self) {
        for at in 0..NODES {
            let host = &mut self.hosts[at];
            if host.is_unclean {
                // The worst case: the fence is falsely confirmed, and the server goes on.
                host.is_unclean = false;
                self.promoted.take_if(|promoted| *promoted == at);
                self.has_changed = true;
            } else if host.is_member() && host.is_standby && host.instance.is_some() {
                self.end_instance(at);
            } else if host.is_member() && !host.is_standby && host.instance.is_none() {
                let member = Member::new(&host.name, self.policy.clone(), host.progress.clone());
                host.instance = Some(Instance::new(member, self.now, 0));
                self.has_changed = true;
            }
        }
    }

    fn manage_role(&mut self) {
        let Some(at) = self.promoted else { return };
        let Some(instance) = &self.hosts[at].instance else { return };
        let is_outscored =
            self.members().any(|other| self.hosts[other].score > self.hosts[at].score);

        match instance.health {
            Health::Failed(_) => self.end_instance(at),
            Health::Is(Role::Primary) if is_outscored => self.set_role(at, Role::Standby),
            Health::Is(Role::Standby) if self.is_demoting => self.promoted = None,
            _ => return,
        }
        self.has_changed = true;
    }

    fn shared(&self, at: usize) -> Shared {
        let mut shared = Shared { record: self.hosts[at].cib_record.clone(), ..Shared::default() };
        if self.hosts[at].is_member() {
            for host in self.members().map(|other| &self.hosts[other]) {
                shared
                    .reports
                    .extend(host.report.clone().map(|report| (host.name.clone(), report)));
            }
        }
        self.distort_election(at, &mut shared);
        shared
    }

    /// Applies the mutants of the election rule, through what the member is shown.
    fn distort_election(&self, at: usize, Shared { record, reports }: &mut Shared) {
        let (Some(record), Some(own)) = (record, &self.hosts[at].report) else { return };
        if self.primary().is_some() {
            return;
        }

        for voter in &record.quorum.voters {
            let mutant = if reports.contains_key(voter) {
                Mutant::WinnerIgnored
            } else {
                Mutant::AbsentVoterCounted
            };
            if self.mutants.contains(&mutant) {
                let mut forged = own.clone();
                forged.seen.clear();
                reports.insert(self.names[at].clone(), forged.clone());
                reports.insert(voter.clone(), forged);
            }
        }
    }

    /// Whether all nodes are back with their data, and yet there is no primary, nor a node to promote.
    pub(super) fn is_stuck(&self) -> bool {
        let is_whole = self
            .hosts
            .iter()
            .all(|host| host.is_member() && !host.is_standby && !host.is_unplugged);
        let has_prospect = self.primary().is_some() || self.candidates().next().is_some();
        is_whole && !self.has_damage && self.lagging.is_none() && !has_prospect
    }

    fn step(&mut self, at: usize) -> Option<Write> {
        self.hosts[at].instance.as_ref()?;
        let local = self.hosts[at].observe(self.now, &self.names);
        let shared = self.shared(at);
        if let Some(log) = local.server.log() {
            self.sampled[at] = log.position;
        }

        let host = &mut self.hosts[at];
        let instance = host.instance.as_mut()?;
        let decision = instance.member.step(self.now - instance.began, &local, Some(&shared));
        self.are_members_steady &= decision.is_steady;
        self.has_changed |= decision.action.is_some()
            || instance.health != decision.health
            || host.report.as_ref() != Some(&decision.report)
            || host.score != decision.score;

        let has_false_alarm = decision.report.has_lost_log && !self.has_damage;
        instance.health = decision.health;
        host.progress.clone_from(instance.member.progress());
        host.report = Some(decision.report);
        host.score = decision.score;
        if has_false_alarm {
            self.violate(format!("{} reports a loss of log, but has had none", self.names[at]));
        }

        match decision.action? {
            Action::Write(new) => return Some(Write { at, expected: shared.record, new }),
            action => self.act(at, action),
        }
        None
    }

    fn act(&mut self, at: usize, action: Action) {
        let host = &mut self.hosts[at];
        match action {
            Action::Store(record) => host.stored = Some(record),
            Action::NoteSerial(serial) => host.noted_serial = serial,
            Action::Start(role) => {
                host.upstream = None;
                if role == Role::Standby {
                    host.quorum = Quorum::closed();
                }
                host.process = Some(Process::new(role, &host.quorum));
            }
            Action::Stop => host.set_phase(Phase::Stopping),
            Action::Promote(timeline) => host.set_phase(Phase::Promoting(timeline)),
            Action::Kill => host.crash(self.now),
            Action::Follow(upstream) => host.upstream = upstream,
            Action::Enforce(quorum) => host.quorum = quorum,
            Action::Begin(job) => {
                if matches!(job, Job::Repair(Repair::Copy, _)) {
                    host.is_unusable = true;
                    host.stored = None;
                }
                if let Some(instance) = &mut host.instance {
                    instance.job = Some(job);
                }
            }
            // Neither replay nor a sender ever hangs here.
            Action::ReleaseReplay | Action::Disconnect(_) => {}
            _ => unreachable!("{action:?} is not modelled"),
        }
    }

    fn finish_write(&mut self, Write { at, expected, new }: Write) {
        let host = &self.hosts[at];
        let succeeds = self.has_quorum() && host.is_member() && host.cib_record == expected;
        if succeeds {
            self.replace_record(Some(new));
        }
        if let Some(instance) = &mut self.hosts[at].instance {
            instance.member.write_ended(self.now - instance.began, succeeds);
        }
    }
}

impl Host {
    fn set_phase(&mut self, phase: Phase) {
        if let Some(process) = &mut self.process {
            process.phase = phase;
        }
    }
}
