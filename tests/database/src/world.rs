//! The simulated nodes in time: the members' steps, their actions, and the record.

mod manager;
mod mutants;
mod servers;

use std::collections::BTreeSet;
use std::time::Duration;

use database_replication::{
    Action, Durability, Job, Policy, Quorum, Record, Rejoin, Repair, Report,
};
use database_replication::{Members, Replay, Role, Shared, State};
use membership_base::Rng;

use self::manager::Promoted;
pub use self::mutants::Mutant;
use crate::check::Acknowledged;
use crate::host::Host;
use crate::server::{Phase, Process};

const TICK: Duration = Duration::from_millis(50);
/// The time between the steps of a steady member.
const STEADY: Duration = Duration::from_millis(500);

/// A compare-and-swap of the record that is under way.
struct Write {
    host: usize,
    instance: u64,
    expected: Option<Record>,
    new: Record,
    /// Its writer has been told that it failed.
    is_abandoned: bool,
}

/// A cluster with one database.
pub struct World {
    pub(crate) now: Duration,
    pub(crate) rng: Rng,
    pub(crate) hosts: Vec<Host>,
    names: Vec<String>,
    pub(crate) policy: Policy,
    pub(crate) record: Option<Record>,
    /// Earlier records, which an operator may bring back.
    pub(crate) backups: Vec<Record>,
    writes: Vec<Write>,
    pub(crate) promoted: Option<(usize, Promoted)>,
    pub(crate) tie_break: usize,
    /// An isolated host survives its fence.
    pub(crate) fences_lie: bool,
    /// How often a write of the record times out, per mille.
    pub(crate) timeouts: u64,
    pub(crate) mutant: Option<Mutant>,
    acknowledged: Acknowledged,
    /// The timelines that promotions have begun.
    pub(crate) timelines: BTreeSet<u32>,
    /// Commits may be lost, because they are asynchronous or an operator has accepted that.
    pub(crate) may_lose: bool,
    count: u64,
    /// The number of completed promotions.
    pub promotions: u32,
    /// The repairs that have begun, with their nodes.
    pub repairs: Vec<(usize, Repair)>,
    /// Whether to print what happens.
    pub trace: bool,
}

impl World {
    /// Nodes named `a`, `b` and so on, without data. The first one creates the database.
    pub fn new(seed: u64, nodes: usize, durability: Durability, copies: u32) -> World {
        let names: Vec<String> = ('a'..='z').take(nodes).map(String::from).collect();
        let host = |name: &String| Host { name: name.clone(), ..Host::default() };
        World {
            now: Duration::ZERO,
            rng: Rng::new(seed),
            hosts: names.iter().map(host).collect(),
            policy: Policy {
                id: "db".to_owned(),
                initial_primary: names.first().cloned(),
                adopts: false,
                instances: nodes,
                durability,
                copies,
                max_lag: 50,
                rejoin: Rejoin::Rewind,
                restart_within: Duration::from_secs(10),
                response_timeout: Duration::from_secs(15),
                members: Members::default(),
                follows_outside: false,
                has_poolers: false,
            },
            names,
            record: None,
            backups: Vec::new(),
            writes: Vec::new(),
            promoted: None,
            tie_break: 0,
            fences_lie: false,
            timeouts: 0,
            mutant: None,
            acknowledged: Acknowledged::default(),
            timelines: BTreeSet::new(),
            may_lose: durability == Durability::Async,
            count: 0,
            promotions: 0,
            repairs: Vec::new(),
            trace: false,
        }
    }

    /// Makes the database one that is to be adopted. Call this before time passes.
    pub fn adopt(&mut self) {
        self.policy.adopts = true;
    }

    /// The node that the cluster has promoted.
    pub fn primary(&self) -> Option<usize> {
        self.promoted.filter(|(_, operation)| *operation == Promoted::Running).map(|(at, _)| at)
    }

    /// Whether the server of a node accepts writes, whatever the cluster believes.
    pub fn is_writable(&self, node: usize) -> bool {
        let Some(process) = &self.hosts[node].process else { return false };
        process.role == Role::Primary && process.phase == Phase::Running
    }

    /// The number of acknowledged commits.
    pub fn commits(&self) -> usize {
        self.acknowledged.count
    }

    /// The report of a node.
    pub fn report(&self, node: usize) -> Option<&Report> {
        self.hosts[node].report.as_ref()
    }

    /// The cluster's record.
    pub fn record(&self) -> Option<&Record> {
        self.record.as_ref()
    }

    /// Lets time pass.
    ///
    /// # Errors
    /// If an invariant is violated.
    pub fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now + time;
        while self.now < end {
            self.tick()?;
        }
        Ok(())
    }

    /// Runs until there is a primary, and all other nodes are its streaming voters.
    ///
    /// # Errors
    /// If an invariant is violated, or that takes too long.
    pub fn settle(&mut self) -> Result<(), String> {
        let end = self.now + Duration::from_secs(180);
        while !self.is_redundant() {
            if self.now >= end {
                let problems = self
                    .hosts
                    .iter()
                    .map(|host| host.report.as_ref().map(|r| (r.state, &r.problem)));
                return Err(format!("redundancy does not return: {:?}", Vec::from_iter(problems)));
            }
            self.tick()?;
        }
        let primary = self.primary().and_then(|at| self.hosts[at].disk.as_ref());
        primary.filter(|_| !self.may_lose).map_or(Ok(()), |disk| self.acknowledged.are_in(disk))
    }

    fn is_redundant(&self) -> bool {
        let (Some(primary), Some(record)) = (self.primary(), &self.record) else { return false };
        let is_ready = |(at, host): (usize, &Host)| {
            let streams = host.process.as_ref().is_some_and(|p| p.connected == Some(primary));
            let report = host.report.as_ref().filter(|report| report.problem.is_none());
            report.is_some_and(|report| match report.state {
                State::Primary => at == primary && host.process.is_some(),
                state => state == State::Streaming && streams && host.score.is_some(),
            })
        };
        let copies = self.policy.copies.min(self.hosts.len() as u32 - 1);
        record.quorum.voters.len() + 1 == self.hosts.len()
            && (record.is_async || record.quorum.copies == copies)
            && self.hosts.iter().enumerate().all(is_ready)
    }

    pub(crate) fn note(&self, at: usize, text: &str) {
        if self.trace {
            println!("{:8.2} {} {text}", self.now.as_secs_f64(), self.names[at]);
        }
    }

    pub(crate) fn unique(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK;
        self.manage();
        self.finish_writes();
        let first = self.rng.below(self.hosts.len() as u64) as usize;
        for at in
            (0..self.hosts.len()).map(|step| (first + step) % self.names.len()).collect::<Vec<_>>()
        {
            self.run_server(at).map_err(|error| format!("{}: {error}", self.names[at]))?;
            self.run_job(at);
            let is_due = self.hosts[at].instance.as_ref().is_some_and(|i| self.now >= i.next_step);
            if is_due && self.rng.chance(800) {
                self.step(at);
            }

            let host = &self.hosts[at];
            let job = host.instance.as_ref().and_then(|instance| instance.job.as_ref());
            if host.is_only_copy && matches!(job, Some(Job::Repair(..))) {
                return Err(format!(
                    "{}: the only copy of a commit is lost in a repair",
                    host.name
                ));
            }
        }
        Ok(())
    }

    fn finish_writes(&mut self) {
        for mut write in std::mem::take(&mut self.writes) {
            let is_possible = self.accepts_writes() && self.hosts[write.host].is_member();
            let times_out = self.rng.chance(if is_possible { self.timeouts } else { 50 });
            let is_due = is_possible && self.rng.chance(if write.is_abandoned { 30 } else { 600 });
            let succeeds = is_due && self.record == write.expected;
            if succeeds {
                self.note(write.host, &format!("has written {}", write.new));
                self.backups.push(write.new.clone());
                self.record = Some(write.new.clone());
                let instances = self.hosts.iter_mut().filter_map(|host| host.instance.as_mut());
                instances.for_each(|instance| instance.next_step = self.now);
            }
            let writer =
                self.hosts[write.host].instance.as_mut().filter(|i| i.number == write.instance);
            if let Some(writer) = writer.filter(|_| !write.is_abandoned && (is_due || times_out)) {
                writer.member.write_ended(self.now - writer.began, succeeds && !times_out);
                write.is_abandoned = true;
            }
            // A message of a node that has left is not delivered any more.
            if !is_due
                && (self.hosts[write.host].is_member() || !write.is_abandoned)
                && !self.hosts[write.host].is_off
            {
                self.writes.push(write);
            }
        }
    }

    /// An isolated node only sees itself, and the record that it last had.
    fn shared(&self, at: usize) -> Option<Shared> {
        let host = &self.hosts[at];
        if host.is_daemon_down {
            return None;
        }
        if host.is_isolated {
            return Some(Shared { record: host.cib_record.clone(), ..Shared::default() });
        }
        let members = self.hosts.iter().filter(|host| host.is_member() && !host.is_daemon_down);
        let reports = members.filter_map(|host| Some((host.name.clone(), host.report.clone()?)));
        Some(Shared { record: self.record.clone(), reports: reports.collect() })
    }

    pub(crate) fn step(&mut self, at: usize) {
        let (mut local, mut shared) =
            (self.hosts[at].observe(self.now, &self.names), self.shared(at));
        local.symptoms.reaches = self.probe(at);
        let record = shared.as_mut().and_then(|shared| shared.record.as_mut());
        let expected = record.as_deref().cloned();
        if let Some(record) = record.filter(|record| record.primary != self.names[at])
            && self.mutant == Some(Mutant::NoFloor)
        {
            record.floor.offset = 0;
        }
        if let database_replication::Server::Standby { is_streaming, is_settled, .. } =
            &mut local.server
        {
            // At other times, an early position is only mistaken for a loss of log.
            let is_election = expected.as_ref().is_some_and(|record| record.candidate.is_some());
            *is_settled |=
                self.mutant == Some(Mutant::EarlyPosition) && is_election && !*is_streaming;
            if self.mutant == Some(Mutant::StandbysStayAttached) && local.upstream.is_none() {
                let host = &self.hosts[at];
                let applied = host.process.as_ref().map(|process| process.applied);
                *is_settled = applied == host.disk.as_ref().map(|disk| disk.log.len());
                *is_streaming = false;
            }
        }
        let host = &mut self.hosts[at];
        let Some(instance) = &mut host.instance else { return };
        let decision = instance.member.step(self.now - instance.began, &local, shared.as_ref());
        instance.health = decision.health;
        instance.probes = decision.probes;
        instance.next_step = self.now + if decision.is_steady { STEADY } else { Duration::ZERO };
        let number = instance.number;
        host.progress = instance.member.progress().clone();
        if shared.is_some() {
            (host.report, host.score) = (Some(decision.report), decision.score);
        }
        if let Some(mutant) = self.mutant {
            mutant.tamper(host);
        }
        let Some(action) = decision.action else { return };
        if !matches!(action, Action::Write(_) | Action::Store(_)) {
            self.note(
                at,
                &format!("{action:?} at {:?}", local.server.log().map(|log| log.position)),
            );
        }
        let host = &mut self.hosts[at];
        match action {
            Action::Write(new) => {
                self.writes.push(Write {
                    host: at,
                    instance: number,
                    expected,
                    new,
                    is_abandoned: false,
                });
            }
            Action::Store(record) => {
                host.cib_record = Some(record.clone());
                host.stored = Some(record);
            }
            Action::Adopt => host.stored = None,
            Action::Start(role) => {
                assert!(
                    host.process.is_none() && local.job.is_none_or(|job| job == Job::Checkpoint)
                );
                host.upstream = None;
                if role == Role::Standby {
                    host.quorum = Quorum::closed();
                }
                host.process = Some(Process::new(role, &host.quorum));
            }
            Action::Stop => host.process.iter_mut().for_each(|p| p.phase = Phase::Stopping),
            Action::Kill => host.crash(self.now),
            Action::ReleaseReplay => {
                if let Some(process) = &mut host.process
                    && process.replay != Replay::Inactive
                {
                    process.replay = Replay::Active;
                }
            }
            Action::Disconnect(node) => {
                if let Some(process) = &mut host.process {
                    process.stuck_senders.retain(|standby| self.names[*standby] != node);
                }
            }
            Action::Follow(upstream) => host.upstream = upstream,
            Action::Promote(timeline) => {
                host.process.iter_mut().for_each(|p| p.phase = Phase::Promoting(timeline));
                host.disk.iter_mut().for_each(|disk| disk.is_tainted = false);
            }
            Action::Enforce(quorum) => host.quorum = quorum,
            Action::CancelJob
            | Action::FinishRestore
            | Action::Discard
            | Action::PausePoolers
            | Action::ResumePoolers { .. } => unreachable!("no run asks for {action:?}"),
            Action::Begin(job) => {
                assert!(local.job.is_none() && (job == Job::Checkpoint || host.process.is_none()));
                if let Job::Repair(repair, _) = job {
                    self.repairs.push((at, repair));
                    if repair == Repair::Copy {
                        host.is_unusable = true;
                        host.stored = None;
                    }
                }
                host.instance.iter_mut().for_each(|instance| instance.job = Some(job.clone()));
            }
        }
    }
}
