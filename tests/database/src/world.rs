//! The simulated nodes in time: the members' steps, their actions, and the record.

mod adoption;
mod diverged;
mod manager;
mod mutants;
mod pooler;
mod restores;
mod servers;

use std::collections::BTreeSet;
use std::time::Duration;

use database_replication::monitor::Publication;
use database_replication::{
    Action, Durability, Job, Policy, Quorum, Record, Rejoin, Repair, Report,
};
use database_replication::{Members, Replay, Request, Role, Shared, State};
use membership_base::Rng;

use self::manager::Promoted;
pub use self::mutants::Mutant;
use self::pooler::Pooler;
use self::restores::Restores;
use crate::check::Acknowledged;
use crate::host::{Host, PoolerCommand, RESPONSE_TIMEOUT};
use crate::server::{Disk, Phase, Process};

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
    /// A restore procedure keeps the scheduler from promoting.
    pub(crate) is_promotion_barred: bool,
    pub(crate) is_hands_off: bool,
    /// The cluster neither promotes nor demotes, and the members are not told.
    pub is_in_maintenance: bool,
    pub(crate) pooler: Pooler,
    pub(crate) restores: Restores,
    /// The data of a primary outside the cluster.
    outside: Option<Disk>,
    /// The first action that violated an invariant.
    violation: Option<String>,
    count: u64,
    /// The value of `count` at each tick, which dates the log entries.
    counts: Vec<u64>,
    /// The number of completed promotions.
    pub promotions: u32,
    /// The repairs that have begun, with their nodes.
    pub repairs: Vec<(usize, Repair)>,
    /// The number of log entries that rewinds have saved before discarding them.
    pub saved_entries: usize,
    /// The nodes from this index on stand in a second site. Set it before the first step.
    pub second_site: Option<usize>,
    /// The nodes that an operator has declared to be gone for good.
    pub(crate) abandoned: BTreeSet<String>,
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
                response_timeout: RESPONSE_TIMEOUT,
                members: Members::default(),
                follows_outside: false,
                resigned_timeline: None,
                lowest_timeline: 0,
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
            is_promotion_barred: false,
            is_hands_off: false,
            is_in_maintenance: false,
            pooler: Pooler::default(),
            restores: Restores::default(),
            outside: None,
            violation: None,
            count: 0,
            counts: Vec::new(),
            promotions: 0,
            repairs: Vec::new(),
            saved_entries: 0,
            second_site: None,
            abandoned: BTreeSet::new(),
            trace: false,
        }
    }

    /// Makes the database one that is to be adopted. Call this before time passes.
    pub fn adopt(&mut self) {
        self.policy.adopts = true;
    }

    /// Changes the settings of all members.
    pub fn configure(&mut self, change: impl FnOnce(&mut Policy)) {
        change(&mut self.policy);
        for instance in self.hosts.iter_mut().filter_map(|host| host.instance.as_mut()) {
            instance.member.configure(self.policy.clone());
        }
    }

    /// Sets the parameters that name special members.
    ///
    /// # Errors
    /// If one is malformed.
    pub fn set_members(&mut self, parameters: &[(&str, &str)]) -> Result<(), String> {
        let members = Members::parse(|wanted| {
            parameters.iter().find(|(name, _)| *name == wanted).map(|(_, value)| *value)
        })?;
        self.configure(|policy| policy.members = members);
        Ok(())
    }

    /// Begins or ends `database pause`, during which the cluster neither promotes nor demotes.
    pub fn set_hands_off(&mut self, is_hands_off: bool) {
        self.is_hands_off = is_hands_off;
        for instance in self.hosts.iter_mut().filter_map(|host| host.instance.as_mut()) {
            instance.member.set_hands_off(self.now - instance.began, is_hands_off);
        }
    }

    /// Sets how often a write of the record times out, per mille.
    pub fn set_timeouts(&mut self, timeouts: u64) {
        self.timeouts = timeouts;
    }

    /// The node from which a node streams.
    pub fn upstream(&self, node: usize) -> Option<usize> {
        self.hosts[node].process.as_ref()?.connected
    }

    /// Whether a node's server is set to stream, even if it is not connected.
    pub fn has_upstream(&self, node: usize) -> bool {
        self.hosts[node].upstream.is_some()
    }

    /// Whether a node has a server process.
    pub fn is_running(&self, node: usize) -> bool {
        self.hosts[node].process.is_some()
    }

    /// The number of entries in a node's log.
    pub fn log_length(&self, node: usize) -> usize {
        self.hosts[node].disk.as_ref().map_or(0, |disk| disk.log.len())
    }

    /// The node that the cluster has promoted.
    pub fn primary(&self) -> Option<usize> {
        self.promoted.filter(|(_, operation)| *operation == Promoted::Running).map(|(at, _)| at)
    }

    /// Whether the cluster is promoting or demoting a node, or has promoted one.
    pub fn has_promoted(&self) -> bool {
        self.promoted.is_some()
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

    /// Runs until there is a primary, all other nodes stream, and those that may vote do.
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
            self.rebuild_spared_data();
            self.tick()?;
        }
        let primary = self.primary().and_then(|at| self.hosts[at].disk.as_ref());
        primary.filter(|_| !self.may_lose).map_or(Ok(()), |disk| self.acknowledged.are_in(disk))
    }

    /// Does what a delayed standby asks of the operator.
    fn rebuild_spared_data(&mut self) {
        for at in 0..self.hosts.len() {
            let problem = self.report(at).and_then(|report| report.problem.as_ref());
            if problem.is_some_and(|text| text.contains("the standby is delayed")) {
                self.hosts[at].ask(self.now, Request::Rebuild);
            }
        }
    }

    fn is_redundant(&self) -> bool {
        let (Some(primary), Some(record)) = (self.primary(), &self.record) else { return false };
        let members = &self.policy.members;
        let is_ready = |(at, host): (usize, &Host)| {
            let preferred = members.upstream(&host.name).and_then(|name| self.host_named(name));
            let streams = self.upstream(at) == Some(preferred.unwrap_or(primary));
            let is_scored = host.score.is_some() == members.may_lead(&host.name);
            let report = host.report.as_ref().filter(|report| report.problem.is_none());
            report.is_some_and(|report| match report.state {
                State::Primary => at == primary && host.process.is_some(),
                state => state == State::Streaming && streams && is_scored,
            })
        };

        let may_vote = |name: &&String| **name != self.names[primary] && members.may_vote(name);
        let voters: BTreeSet<String> = self.names.iter().filter(may_vote).cloned().collect();
        let copies = self.policy.copies.min(voters.len() as u32);

        // With a standby in the other site, too few of the primary's neighbours vote to complete a commit.
        let site_of = |name: &String| self.second_site.map(|border| *name >= self.names[border]);
        let is_distant = |name: &&String| site_of(name) != site_of(&self.names[primary]);
        let distant = voters.iter().filter(is_distant).count();
        let has_voters = if distant == 0 || record.is_async {
            record.quorum.voters == voters
        } else {
            record.quorum.voters.iter().filter(is_distant).count() == distant
                && record.quorum.voters.len() == distant.max(copies as usize)
        };

        has_voters
            && (record.is_async || record.quorum.copies == copies)
            && self.hosts.iter().enumerate().all(is_ready)
    }

    fn violate(&mut self, at: usize, text: &str) {
        self.violation.get_or_insert_with(|| format!("{}: {text}", self.names[at]));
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
        self.counts.push(self.count);
        self.run_outside();
        self.run_pooler();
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
        self.violation.take().map_or(Ok(()), Err)
    }

    fn finish_writes(&mut self) {
        for mut write in std::mem::take(&mut self.writes) {
            let is_possible = self.accepts_writes() && self.hosts[write.host].is_member();
            let lacks_quorum = !self.has_quorum();
            let times_out = self.rng.chance(if is_possible { self.timeouts } else { 50 });
            let is_due = is_possible && self.rng.chance(if write.is_abandoned { 30 } else { 600 });
            let succeeds = is_due && self.record == write.expected;
            if succeeds {
                self.note(write.host, &format!("has written {}", write.new));
                self.check_restore_write(write.host, &write.new);
                self.backups.push(write.new.clone());
                self.record = Some(write.new.clone());
                let instances = self.hosts.iter_mut().filter_map(|host| host.instance.as_mut());
                instances.for_each(|instance| instance.next_step = self.now);
            }
            let writer =
                self.hosts[write.host].instance.as_mut().filter(|i| i.number == write.instance);
            if let Some(writer) = writer.filter(|_| !write.is_abandoned && (is_due || times_out)) {
                writer.member.write_ended(self.now - writer.began, succeeds && !times_out);
                if lacks_quorum {
                    writer.member.write_lacked_quorum(self.now - writer.began);
                }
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
        instance.observed_end =
            local.server.log().map(|log| log.position).or(instance.observed_end);
        instance.monitor.step_begins(self.now - instance.began);
        let mut decision = instance.member.step(self.now - instance.began, &local, shared.as_ref());
        decision.report.details.is_storage_stalled = local.symptoms.storage_stall.is_some();

        let publication = if shared.is_some() { Publication::Done } else { Publication::Pending };
        instance.monitor.decided(&decision.health);
        instance.monitor.step_ended(&decision.health, publication);
        instance.health = decision.health;
        instance.probes = decision.probes;
        instance.next_step = self.now + if decision.is_steady { STEADY } else { Duration::ZERO };
        let is_committing = !decision.report.is_blocked && !decision.report.is_impaired;
        host.progress = instance.member.progress().clone();
        if shared.is_some() {
            (host.report, host.score) = (Some(decision.report), decision.score);
        }
        if let Some(mutant) = self.mutant {
            mutant.tamper(host);
        }
        self.check_restore_outcome(at);

        let Some(action) = decision.action else { return };
        if !matches!(action, Action::Write(_) | Action::Store(_)) {
            self.note(
                at,
                &format!("{action:?} at {:?}", local.server.log().map(|log| log.position)),
            );
        }
        self.check_action(at, &action);
        if let (Action::Begin(Job::Repair(Repair::Rewind, source)), Some(shared)) =
            (&action, &shared)
        {
            self.check_saved_log(at, &local, source, &shared.reports);
        }
        if action == Action::Stop && is_committing {
            self.check_pause_before_stop(at);
        }
        self.act(at, action, expected);
    }

    fn check_action(&mut self, at: usize, action: &Action) {
        let host = &self.hosts[at];
        let touches_server = match action {
            Action::Start(_) | Action::Stop | Action::Kill | Action::Follow(_) => true,
            Action::Begin(job) => job.replaces_data(),
            _ => false,
        };
        let is_promotion = matches!(action, Action::Promote(_));

        let is_delayed = self.policy.members.delay(&host.name).is_some();
        let has_replica = !host.is_unusable
            && host
                .disk
                .as_ref()
                .zip(self.record.as_ref())
                .is_some_and(|(disk, record)| disk.system == record.system);
        let is_repair = matches!(action, Action::Begin(Job::Repair(..)));

        if is_repair && is_delayed && has_replica && !host.was_told_to_rebuild {
            self.violate(at, "its delayed data is repaired without an order");
        } else if self.is_hands_off && touches_server {
            self.violate(at, &format!("{action:?} while hands are off"));
        } else if is_promotion && !self.policy.members.may_lead(&host.name) {
            self.violate(at, "it is promoted, although it may not lead");
        } else if is_promotion && self.hosts.iter().any(|host| host.is_handed_back) {
            self.violate(at, "two primaries: it is promoted after a hand-back");
        } else if (is_promotion || *action == Action::Discard) && host.staged.is_some() {
            self.violate(at, &format!("{action:?} while its former data may return"));
        }
    }

    /// Does what the driver would. `expected` is the record that the member has seen.
    fn act(&mut self, at: usize, action: Action, expected: Option<Record>) {
        let host = &mut self.hosts[at];
        let Some(instance) = &mut host.instance else { return };
        match action {
            Action::Write(new) => {
                self.writes.push(Write {
                    host: at,
                    instance: instance.number,
                    expected,
                    new,
                    is_abandoned: false,
                });
            }
            Action::Store(record) => {
                host.cib_record = Some(record.clone());
                host.stored = Some(record);
            }
            Action::NoteSerial(serial) => host.noted_serial = serial,
            Action::Adopt | Action::Forget => host.stored = None,
            Action::Start(role) => {
                assert!(host.process.is_none());
                assert!(matches!(instance.job, None | Some(Job::Checkpoint)));
                instance.has_paused = false;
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
            Action::Begin(job) => self.begin_job(at, job, expected),
            Action::CancelJob => instance.is_job_cancelled = true,
            Action::FinishRestore => {
                host.staged = None;
                host.former = None;
            }
            Action::Discard => {}
            Action::PausePoolers => self.pause_pooler(at),
            Action::ResumePoolers { .. } => instance.pooler_command = Some(PoolerCommand::Resume),
        }
    }

    fn begin_job(&mut self, at: usize, job: Job, record: Option<Record>) {
        let host = &mut self.hosts[at];
        let Some(instance) = &mut host.instance else { return };
        assert!(instance.job.is_none() && (job == Job::Checkpoint || host.process.is_none()));
        instance.job = Some(job.clone());
        instance.is_job_cancelled = false;
        instance.source_system = record.as_ref().map(|record| record.system.clone());

        match job {
            Job::Repair(repair, _) => {
                self.repairs.push((at, repair));
                if repair == Repair::Copy {
                    host.is_unusable = true;
                    host.stored = None;
                }
            }
            Job::Restore { serial, .. } => {
                host.cib_record = record;
                host.stage_restore(serial);
            }
            Job::UndoRestore => self.begin_undo(at),
            Job::HandBack => self.begin_hand_back(at),
            Job::Initialize | Job::Checkpoint | Job::Verify(_) => {}
        }
    }
}
