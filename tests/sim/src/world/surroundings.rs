//! The effects of a node on the simulated world; [`crm_node::carry_out`] interprets them, as in the
//! daemon.

use std::sync::Arc;
use std::time::Duration;

use cib_model::Time;
use cib_store::Version;
use cib_store::disk::Save;
use cib_xml::Doc;
use crm_api::{EventKind, NodeLog, Response};
use crm_controller::Level;
use crm_executor::StartedWith;
use crm_graph::Transition;
use crm_history::Fact;
use crm_node::{AlertCall, AlertCallId, Driver, Exit, Query, SecretJob};
use crm_scheduler::PlanFlags;
use membership_base::{Guarantee, NodeId};
use membership_qdevice::client;
use membership_synchrony as synchrony;
use membership_totem as totem;

use super::dumps::LISTENER;
use super::fencing::FABRIC;
use super::resources::base;
use super::{What, World, ms};

/// The environment of a host's daemon.
pub(super) struct Surroundings<'a> {
    world: &'a mut World,
    id: NodeId,
    incarnation: u64,
}

impl Surroundings<'_> {
    pub(super) fn of(world: &mut World, id: NodeId) -> Surroundings<'_> {
        let incarnation = world.host(id).daemon.as_ref().map_or(0, |daemon| daemon.incarnation);
        Surroundings { world, id, incarnation }
    }

    /// The daemon leaves the ring and exits.
    pub(super) fn finish(&mut self, exit: Exit) {
        let id = self.id;
        if !exit.needs_restart() {
            self.world.host(id).watchdog = None;
        }
        match exit {
            Exit::Left | Exit::Forced | Exit::CannotWrite => {
                // A leaving node lingers, so that its leave message arrives after all its other messages.
                self.world.faults.farewell = true;
                self.leave_ring();
                self.world.finish_ring(id);
                self.world.faults.farewell = false;
                self.world.checker.left(id);
            }
            Exit::Rejoin => self.world.checker.ended(id, &[]),
            Exit::Failed { ref left } => {
                let mut left: Vec<String> = left.iter().map(|id| base(id).to_owned()).collect();
                left.extend(self.world.host(id).daemon.iter().flat_map(|d| d.arrived.clone()));
                self.world.checker.ended(id, &left);
            }
        }
        let now = self.world.now;
        if let Some((_, stopped_at)) = &mut self.world.host(id).last_standing {
            *stopped_at = Some(now);
        }
        self.world.host(id).attributes.clear();
        self.world.host(id).disk.finish();
        self.world.kill_daemon(id);
        match exit {
            // Once the faults are over, an operator starts the daemons that were shut down.
            Exit::Left | Exit::Forced if self.world.faults.over => {
                self.world.after(0, 1000, What::Boot(id));
            }
            Exit::Left | Exit::Forced => {}
            // The service manager restarts it.
            Exit::CannotWrite => self.world.after(1000, 3000, What::Boot(id)),
            Exit::Rejoin => self.world.after(100, 300, What::Boot(id)),
            // An operator restarts it.
            Exit::Failed { .. } => self.world.after(2000, 10_000, What::Boot(id)),
        }
    }

    /// The completion time of a new disk request, behind all queued ones.
    fn disk_is_done(&mut self) -> membership_base::Instant {
        let slow = self.world.faults.slow_disk_ms;
        let takes = self.world.rng.between(ms(1), ms(10 + slow));
        let done = self.world.now + takes;
        let host = self.world.host(self.id);
        host.errands_end = host.errands_end.max(done);
        host.errands_end
    }

    /// Checks that the same input gives the same plan.
    fn check_plan(&mut self, plan: u32, transition: &Transition, again: &Transition) {
        let id = self.id;
        self.world.checker.require(transition == again, || {
            format!("invariant 6: plan {plan} of node {id} differs the second time")
        });
    }
}

impl Driver for Surroundings<'_> {
    fn send(&mut self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), String> {
        let host = self.world.host(self.id);
        let Some(daemon) = &mut host.daemon else { return Ok(()) };
        daemon.has_overflowed |= std::mem::take(&mut host.ring_is_full);
        if daemon.has_overflowed {
            return Err("too many messages are waiting, as the ring accepts none".to_owned());
        }
        let is_silent =
            daemon.silent || (daemon.silent_after_election && daemon.node.dc().is_some());
        if !is_silent {
            self.world.submit(self.id, bytes, guarantee);
        }
        Ok(())
    }

    fn persist(&mut self, save: Save, version: Version) {
        let slow = self.world.faults.slow_disk_ms;
        let disk = &mut self.world.host(self.id).disk;
        disk.begin(save);
        let hangs = disk.hangs;
        let (host, incarnation) = (self.id, self.incarnation);
        if !hangs {
            self.world.after(1, 10 + slow, What::Persisted { host, incarnation, version });
        }
    }

    fn set_aside(&mut self, doc: Doc, reason: String, loss: Option<cib_store::Loss>) {
        let id = self.id;
        if let Some(loss) = loss {
            self.world.host(id).disk.kept.insert(loss.file_name(), doc);
        }
        self.world.trace(|| format!("{id} sets aside: {reason}"));
    }

    fn save_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String> {
        let host = self.world.host(self.id);
        match with {
            Some(_) if host.disk.full => return Err("no space left on device".to_owned()),
            Some(with) => {
                host.started.insert(resource.to_owned(), with);
                host.reserve = crm_node::RESERVED_RECORDS;
            }
            None => _ = host.started.remove(resource),
        }
        Ok(())
    }

    fn force_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String> {
        let host = self.world.host(self.id);
        match with {
            Some(with) if host.disk.full && host.reserve > 0 => {
                host.reserve -= 1;
                host.started.insert(resource.to_owned(), with);
                Ok(())
            }
            with => self.save_start_params(resource, with),
        }
    }

    fn save_attributes(&mut self, attributes: Vec<crm_attributes::Update>) {
        self.world.host(self.id).attributes = attributes;
    }

    /// A start waits until pending secrets have been written.
    fn run_agent(&mut self, run: crm_executor::RunId, operation: crm_executor::Operation) {
        let (host, incarnation) = (self.id, self.incarnation);
        self.world.check_not_abandoned(host, &operation.action);
        if operation.agent.is_remote_connection() {
            return self.world.run_connection((host, incarnation), run, operation);
        }
        self.world.stops += u64::from(matches!(operation.action.as_str(), "stop" | "demote"));
        let written = self.world.host(host).errands_end;
        if operation.action == "start" && written > self.world.now {
            self.world.schedule(written, What::Agent { host, incarnation, run, operation });
        } else {
            self.world.run_agent(host, incarnation, run, &operation);
        }
    }

    fn kill_agent(&mut self, run: crm_executor::RunId) {
        self.world.kill_agent(self.id, self.incarnation, run);
    }

    fn run_remotely(
        &mut self,
        _node: &str,
        run: crm_executor::RunId,
        operation: crm_executor::Operation,
    ) {
        self.world.call_far((self.id, self.incarnation), run, operation);
    }

    /// The remote host kills timed-out agents itself.
    fn kill_remotely(&mut self, _: &str, _: crm_executor::RunId) {}

    fn abandon_remote(&mut self, _: &str, _: String) {
        self.world.break_far_connection();
    }

    fn run_fence_agent(
        &mut self,
        run: crm_fencer::RunId,
        _device: String,
        agent: String,
        options: Vec<(String, String)>,
        timeout_ms: u64,
    ) {
        for (_, action) in options.iter().filter(|(name, _)| name == "action") {
            self.world.check_not_abandoned(self.id, action);
        }
        if agent == FABRIC {
            return self.world.run_fabric_agent(self.id, self.incarnation, run, &options);
        }
        if agent == super::array::AGENT {
            return self.world.run_array_agent(self.id, self.incarnation, run, options);
        }
        if agent == LISTENER {
            return self.world.run_listener(self.id, self.incarnation, run, &options);
        }
        self.world.run_fence_agent(self.id, self.incarnation, run, &options, timeout_ms);
    }

    fn kill_fence_agent(&mut self, run: crm_fencer::RunId) {
        self.world.kill_fence_agent(self.id, self.incarnation, run);
    }

    fn call_alert_agent(&mut self, id: AlertCallId, call: AlertCall) {
        self.world.call_alert_agent(self.id, self.incarnation, id, &call);
    }

    fn secrets(&mut self, job: SecretJob) -> Result<(), String> {
        let (at, host, incarnation) = (self.disk_is_done(), self.id, self.incarnation);
        self.world.schedule(at, What::Secrets { host, incarnation, job });
        Ok(())
    }

    fn schedule(&mut self, plan: u32, cib: Arc<Doc>, now: Time) {
        let (host, incarnation) = (self.id, self.incarnation);
        let Some(daemon) = &mut self.world.host(host).daemon else { return };
        daemon.missed = None;
        let model = Arc::new(daemon.cache.read(&cib, now));
        let flags = PlanFlags::for_live_cluster();
        let transition = crm_scheduler::schedule_model(model, now, flags, plan).transition;
        // Replan without the cache. This doubles the cost, so only some plans are checked.
        if plan.is_multiple_of(8) {
            let again = crm_scheduler::schedule(&cib, now, flags, plan).transition;
            self.check_plan(plan, &transition, &again);
        }
        let world = &mut *self.world;
        world.trace(|| format!("{host} plan {plan}: {}", super::in_words(&transition)));
        if world.faults.cuts_off_migrations {
            world.cut_off_migration(host, &transition);
        }
        // Most plans are fast, but large clusters take longer.
        let slow = world.rng.chance(world.faults.slow_plans_per_mille);
        let transition = Box::new(transition);
        let planned = What::Planned { host, incarnation, plan, transition };
        world.after(0, if slow { 500 } else { 5 }, planned);
    }

    fn decide_procedures(&mut self, mut job: crm_procedures::job::Job) {
        let (host, incarnation) = (self.id, self.incarnation);
        self.world.count_votes(host, &mut job.facts);
        let input =
            Box::new(crm_node::Input::ProceduresDecided(Some(crm_health::guard::run(&job))));
        self.world.after(0, 50, What::Finished { host, incarnation, input });
    }

    /// Checks a plan that is about to be executed.
    fn save_input(&mut self) {
        let Some(daemon) = &self.world.hosts[&self.id].daemon else { return };
        let missed = daemon.missed.clone();
        self.world.checker.carries_out(self.id, missed.as_deref());
    }

    fn record(&mut self, at_ms: u64, fact: Fact) {
        if let Some(daemon) = &mut self.world.host(self.id).daemon {
            let _ = daemon.recorder.record(at_ms, fact);
        }
    }

    fn ask(&mut self, client: u64, question: Query) -> Result<(), String> {
        let (host, incarnation) = (self.id, self.incarnation);
        self.world.after(0, 20, What::Asked { host, incarnation, client, question });
        Ok(())
    }

    fn save_evidence(&mut self, records: crm_readiness::Records) {
        self.world.host(self.id).evidence = records;
    }

    fn check_readiness(&mut self, job: crm_node::ReadinessJob) {
        self.world.readiness_job(self.id, self.incarnation, job);
    }

    fn reply(&mut self, client: u64, response: Response) {
        self.world.replied(self.id, client, &response);
    }

    fn publish(&mut self, event: EventKind) {
        self.world.misses(self.id, &event);
        self.world.watched_fence(&event);
        self.world.check_readiness(self.id, &event);
    }

    fn log(&mut self, level: Level, text: String) {
        let id = self.id;
        self.world.heard(id, &text);
        self.world.check_watchdog_wait(id, &text);
        let ordered =
            text.strip_prefix("crmd: Node ").and_then(|text| text.split_once(" will be fenced"));
        let target = ordered.and_then(|(name, _)| {
            self.world.names.iter().find(|(_, known)| **known == name).map(|(node, _)| *node)
        });
        if let Some(target) = target {
            self.world.check_grace_period(id, target);
        }
        self.world.trace(|| format!("{id} {level:?}: {text}"));
    }

    fn read_log(&mut self, span: (u64, u64)) -> NodeLog {
        self.world.read_log(self.id, span)
    }

    fn cause_fault(&mut self, fault: crm_api::drill::Fault) {
        self.world.cause_fault(self.id, self.incarnation, fault);
    }

    fn leave_ring(&mut self) {
        let now = self.world.now;
        if self.world.on_corosync {
            self.world.leave_group(self.id);
        } else if let Some(ring) = &mut self.world.host(self.id).ring {
            ring.totem.handle(now, totem::Input::Leave);
        }
        if let Some(daemon) = &mut self.world.host(self.id).daemon {
            daemon.left = true;
        }
    }

    fn report_powered_off(&mut self, ring: u64, nodes: Vec<NodeId>) {
        let now = self.world.now;
        let own = self.world.host(self.id).ring.as_mut();
        if let Some(device) = own.and_then(|own| own.device.as_mut()) {
            device.handle(now, client::Input::PoweredOff { ring, nodes });
        }
    }

    fn save_last_standing(&mut self, record: Option<crm_node::LastStanding>) {
        let rules = membership_quorum::Rules { me: self.id, ..self.world.rules.clone() };
        if !self.world.on_corosync || membership_synchrony::may_resume(&rules) {
            self.world.host(self.id).last_standing = record.map(|record| (record, None));
        }
    }

    fn yield_vote(&mut self, ring: u64, yields: bool) {
        let now = self.world.now;
        let own = self.world.host(self.id).ring.as_mut();
        if let Some(device) = own.and_then(|own| own.device.as_mut()) {
            device.handle(now, client::Input::Yields { ring, yields });
        }
    }

    fn synced(&mut self, view: u64) {
        if self.world.on_corosync {
            return self.world.tell_member(self.id, synchrony::Input::Synced(view));
        }
        let now = self.world.now;
        let host = self.world.host(self.id);
        if let Some((daemon, ring)) = host.daemon.as_mut().zip(host.ring.as_mut())
            && daemon.view.id == view
        {
            ring.views.up_to_date();
            ring.attach(now);
            if daemon.view.members.len() > 1 {
                daemon.silent |= std::mem::take(&mut host.hangs_when_joining);
                daemon.silent_after_election |= std::mem::take(&mut host.hangs_after_greeting);
            }
        }
    }

    fn test_watchdog(
        &mut self,
        _device: &str,
        timeout: Duration,
    ) -> Result<crm_api::watchdog::Device, String> {
        Ok(super::watchdog::device(timeout))
    }

    fn restart_host(&mut self) {
        let id = self.id;
        self.world.trace(|| format!("{id} restarts its host"));
        self.world.tell(|w| format!("{} restarts its host", w.names[&id]));
        self.world.cut_power(id);
        self.world.after(1000, 3000, What::Boot(id));
    }

    fn end(&mut self, exit: Exit) {
        if !self.world.says_farewell(self.id, &exit) {
            self.finish(exit);
        }
    }
}
