//! Routes the output of the node's state machines.
//!
//! The machines do not call each other. Each emits effects of its own type, and a function here turns
//! every effect into an input of another machine, a message for the ring, or an [`Effect`] for the
//! driver. [`Node::settle`] calls the `*_effect` functions until no machine has output left.

use std::sync::Arc;
use std::time::Duration;

use cib_model::write::Update;
use cib_store::disk::Save;
use cib_store::{ErrorKind, Operation, Requested, StoreError, Version};
use cib_xml::Doc;
use crm_api::{EventKind, Response};
use crm_controller::{CibChange, Fenced, Level};
use crm_executor::{Report, RunId, StartedWith};
use crm_fencer::{Readiness, Ready, Record, State};
use crm_history::Fact;
use membership_base::{Instant, NodeId};

use super::pending_requests::FenceOriginator;
use super::{Node, Originator};
use crate::query::refusal;
use crate::secrets::{self, Secrets};
use crate::watchdog::{self, Watchdogs};
use crate::{Effect, Exit, Message, cib, history};

/// The fields of [`cib_store::Effect::Changed`].
struct AppliedChange {
    old: Version,
    new: Version,
    patch: Arc<Doc>,
    config_changed: bool,
    origin: NodeId,
    /// `None` if the whole CIB was adopted from `origin`.
    request: Option<Requested>,
}

impl AppliedChange {
    /// Whether the cluster itself made the change, rather than a client. An adopted CIB counts as
    /// internal: its attributes need no repair, because the members announce theirs again anyway.
    fn is_internal(&self) -> bool {
        self.request.as_ref().is_none_or(|request| request.who.internal)
    }
}

impl Node {
    /// Calls the secrets machine, and routes its effects at once.
    pub(super) fn with_secrets(
        &mut self,
        now: Instant,
        call: impl FnOnce(&mut Secrets, &secrets::Context<'_>),
    ) {
        use secrets::Effect as E;
        let context = secrets::Context {
            now,
            wall_ms: self.wall_ms(now),
            time: self.local_time(now),
            setup: &self.setup,
            view: &self.view,
            store: &self.store,
        };
        call(&mut self.secrets, &context);

        // Secrets that may be outdated are published as a node attribute, for the health report.
        let doubts = self.secrets.doubts(&self.setup);
        if !self.observations.contains(&doubts) {
            self.observed(vec![doubts]);
        }

        while let Some(effect) = self.secrets.poll_effect() {
            match effect {
                E::Broadcast(message) => self.send(Message::Secret(message)),
                E::Run(job) => self.effects.push_back(Effect::Secrets(job)),
                E::Changed(place) => {
                    let resource = place.resource().to_owned();
                    self.fencer.handle(now, crm_fencer::Input::SecretChanged { resource });
                }
                E::CaughtUp(place) => {
                    if self.fencer.configuration().devices.contains_key(place.resource()) {
                        self.fencer.handle(now, crm_fencer::Input::Recheck);
                    }
                }
                E::Reply(client, response) => self.reply(client, response),
                E::Log(level, text) => self.log(level, text),
                E::Synced(seen) => {
                    self.sync_unreported = true;
                    self.report_synced(now);
                    self.controller.handle(now, crm_controller::Input::Synced { seen });
                }
            }
        }
    }

    /// Calls the watchdog machine, and routes its effects at once. Returns whether there were any.
    pub(super) fn with_watchdogs(
        &mut self,
        now: Instant,
        call: impl FnOnce(&mut Watchdogs, &watchdog::Context<'_>),
    ) -> bool {
        let context = watchdog::Context {
            now,
            setup: &self.setup,
            view: &self.view,
            confirmed_at: self.self_fence.confirmed_at,
            controller: &self.controller,
        };
        call(&mut self.watchdogs, &context);

        let mut had_effects = false;
        while let Some(effect) = self.watchdogs.poll_effect() {
            had_effects = true;
            match effect {
                watchdog::Effect::RequestRestart(node, incarnation) => {
                    let reason =
                        "the node must be fenced, and its watchdog is the only fence device";
                    self.send(Message::Restart { node, incarnation, reason: reason.to_owned() });
                }
                watchdog::Effect::Log(text) => self.log(Level::Notice, text),
                watchdog::Effect::Finished(run, result) => {
                    let result = result.map_err(Into::into);
                    self.fencer.handle(now, crm_fencer::Input::Finished { run, result });
                }
            }
        }
        had_effects
    }

    pub(super) fn store_effect(&mut self, now: Instant, effect: cib_store::Effect) {
        use cib_store::Effect as E;
        match effect {
            E::Broadcast(message) => self.send(Message::Cib(message)),
            E::Persist { save, version } => {
                // Looking for unsupported items scans all resources, which is too slow for every change.
                if matches!(save, Save::Whole(_)) {
                    self.warn_of_unsupported();
                }
                self.effects.push_back(Effect::Persist { save, version });
            }
            E::Reply { id, result } => self.cib_request_finished(now, id, result),
            E::Changed { old, new, patch, config_changed, origin, asked } => {
                let change =
                    AppliedChange { old, new, patch, config_changed, origin, request: asked };
                self.cib_changed(now, change);
            }
            E::SetAside { doc, reason, loss } => {
                self.effects.push_back(Effect::SetAside { doc, reason, loss });
            }
            E::QuorumWithheld => self.withhold_quorum(now),
            E::QuorumReleased => self.release_quorum(now),
            E::Warning(text) => self.log(Level::Warning, text),
            E::Failed(reason) => self.emergency_stop(now, &reason),
            E::DiskStalled(cause) => self.report_own_fault(crm_api::faults::DISK_STALLED, cause),
            E::CannotWrite(reason) => self.cannot_write(now, &reason),
            E::Synced { .. } => self.cib_synced(now),
        }
    }

    /// Routes the result of a CIB request to its originator.
    fn cib_request_finished(&mut self, now: Instant, id: u64, result: Result<(), StoreError>) {
        let Some(originator) = self.pending_requests.finish_cib(id) else { return };

        match originator {
            Originator::Client(client) => {
                let response = match result {
                    Ok(()) => Response::Cib(None),
                    Err(error) => refusal(self.with_reason_for_wait(error)),
                };
                self.reply(client, response);
            }
            Originator::Machine { name, .. } => {
                // A write that a membership change has overtaken is not an error: if it is still valid,
                // the machine repeats it in the new view.
                if let Err(error) = result
                    && error.kind != ErrorKind::Overtaken
                {
                    let text = format!("the {name}'s change of the CIB was refused: {error}");
                    self.log(Level::Error, text);
                }
            }
            Originator::Rollback => self.rollback_finished(result),
            Originator::Update => self.update_stored(now, result),
            Originator::Step(step) => self.step_stored(now, *step, result),
            Originator::Order(client, progress) => self.order_stored(client, progress, result),
        }
    }

    /// Passes a change of the CIB to the machines, the history and the subscribers.
    fn cib_changed(&mut self, now: Instant, change: AppliedChange) {
        if change.config_changed && !change.is_internal() {
            self.begin_confirmation_period(now);
        }
        self.forget_removed(now);
        if !self.config_cache.was_applied() {
            self.configure(now);
            self.warn_of_unsupported();
        } else if change.config_changed {
            self.reconfigure(now, &change.patch);
        }
        if change.config_changed {
            self.update_evidence(now);
            self.withdraw_timeouts_of_deleted();
            self.relist_servers(now);
        }

        let impact = self.impact_of(&change);
        // Rules of fence devices may depend on node attributes. The DC re-reads the devices with each
        // plan, but other members do not plan.
        if impact.attributes && self.config_cache.devices_have_rules() {
            self.configure(now);
        }
        self.reconcile_manual_edits(now, &change, &impact);

        let summary = cib::changes(change.new, &change.patch);
        let config_changed = change.config_changed;
        self.record_cib_change(now, change);

        self.readiness_input(
            now,
            crm_readiness::Input::CibChanged { configuration: config_changed },
        );
        self.controller.handle(now, crm_controller::Input::CibChanged(impact));
        self.effects.push_back(Effect::Event(EventKind::CibChanged(Some(summary))));
    }

    /// Determines which parts of the CIB a change has touched.
    fn impact_of(&self, change: &AppliedChange) -> CibChange {
        let is_internal = change.is_internal();
        let mut impact = cib::classify(
            change.patch.root(),
            self.cib().root(),
            &self.setup.nodes,
            change.config_changed,
            is_internal,
        );

        // A client may have added vote-only or abandoned nodes, which plans would fence.
        if change.config_changed && !is_internal && (self.lists_voters() || self.lists_abandoned())
        {
            impact.maintained_changed = true;
        }
        impact
    }

    /// Handles a client's edits of the entries that the cluster itself maintains. Edits of the operation
    /// history and of single attributes are adopted; after any other, the entries are restored.
    fn reconcile_manual_edits(&mut self, now: Instant, change: &AppliedChange, impact: &CibChange) {
        if impact.maintained_changed || impact.history_removed {
            self.adopt_history_edits(now);
        }
        if !impact.maintained_changed {
            return;
        }

        let request = change.request.as_ref();
        let is_adopted = self.adopt_attribute_edits(&change.patch, change.origin, request);
        if !is_adopted {
            let client = request.map_or("", |request| &request.who.client);
            let text = format!(
                "{client} changed or removed CIB entries that the cluster maintains: restoring them"
            );
            self.log(Level::Notice, text);
            self.attributes.handle(now, crm_attributes::Input::Refresh);
        }
    }

    /// Adds changes of tickets and of the configuration to the history, with their author.
    fn record_cib_change(&mut self, now: Instant, change: AppliedChange) {
        if !change.is_internal()
            && let Some(request) = &change.request
        {
            self.record_ticket_author(now, &request.who, change.origin, change.new, &change.patch);
        }

        if change.config_changed {
            let node = self.setup.nodes.get(&change.origin).cloned().unwrap_or_default();
            let fact =
                history::changed((change.old, change.new), change.patch, node, change.request);
            self.record(now, fact);
        }
    }

    /// Continues after a membership change, once all members have the same CIB.
    fn cib_synced(&mut self, now: Instant) {
        self.rename(now);
        self.forget_removed(now);
        self.configure(now);
        self.warn_of_unsupported();
        self.readiness_input(now, crm_readiness::Input::CibChanged { configuration: false });
        self.relist_servers(now);

        // If another partition could also have quorum, the CIB's record that a node is down may be stale:
        // the node may have rejoined briefly since. It is then fenced like any other lost node, and no
        // change is acknowledged until it is.
        let is_contested = (self.view.quorate || self.awaits_cib()) && !self.view.exclusive;
        let rivals = if is_contested { self.store.rivals() } else { Vec::new() };
        let seen = cib::seen_nodes(self.store.doc().root(), &rivals);
        self.with_secrets(now, |secrets, cx| secrets.cib_synced(cx, seen));

        // The CIB may come from another node, so this node's attributes are written again.
        self.attributes.handle(now, crm_attributes::Input::Refresh);
    }

    pub(super) fn attributes_effect(&mut self, now: Instant, effect: crm_attributes::Effect) {
        use crm_attributes::Effect as E;
        match effect {
            E::Broadcast(message) => self.send(Message::Attributes(message)),
            E::Write(written) => {
                self.alert_attributes(now, &written);
                self.replan_for_timeouts(now, &written);
                let updates = cib::attribute_updates(written, &self.setup.nodes);
                let operation = Operation::record(&updates);
                let who = cib::internal(cib::ATTRIBUTES);
                let originator =
                    Originator::Machine { name: "attribute manager", before_plan: true };
                self.submit_to_store(now, originator, who, operation, true);
            }
            E::Log(text) => self.log(Level::Info, text),
            E::Error(text) => self.log(Level::Error, text),
        }
    }

    /// Sets the host's system UUID, by which peers identify its BMC.
    #[must_use]
    pub fn with_system_uuid(mut self, uuid: &str) -> Node {
        self.fencer.set_system_uuid(uuid);
        self
    }

    pub(super) fn fencer_effect(&mut self, now: Instant, effect: crm_fencer::Effect) {
        use crm_fencer::Effect as E;
        match effect {
            // Before the first view, there is no ring to send it to.
            E::Broadcast(message) if message.is_optional() && self.view.members.is_empty() => {}
            E::Broadcast(message) => self.send(Message::Fencer(message)),
            // The watchdog device has no agent program: fencing with it means waiting.
            E::Run { run, agent, options, timeout_ms, .. }
                if agent == cib_model::WATCHDOG_AGENT =>
            {
                let cluster_options =
                    cib_model::cluster_options(self.cib().root(), self.local_time(now));
                self.with_watchdogs(now, |watchdogs, cx| {
                    watchdogs.run(cx, run, &options, &cluster_options, timeout_ms)
                });
            }
            E::Run { run, device, agent, options, timeout_ms } => {
                let effect = Effect::RunFenceAgent { run, device, agent, options, timeout_ms };
                self.effects.push_back(effect);
            }
            E::EndRun { run } => self.effects.push_back(Effect::KillFenceAgent { run }),
            E::Log(text) => self.log(Level::Info, text),
            E::Readiness(changed) => self.fence_readiness_changed(now, changed),
            E::PoweredOff { target } => {
                self.remote_read_as_off(&target);
                self.tell_witness_of_power_loss(&target);
                self.controller.handle(now, crm_controller::Input::PoweredOff { target });
            }
            E::Preempted { disk } => {
                let reason = format!("this node was fenced: its key was removed from {disk}");
                self.controller.handle(now, crm_controller::Input::FencedUnawares(reason));
            }
            E::RecordKey(key) => {
                self.record_in_own_node(now, &[(crm_fencer::KEY_ATTRIBUTE, format!("{key:x}"))])
            }
            E::RecordRefusals { target, devices } => {
                self.record_in_node(now, &target, &[(crm_fencer::REFUSED_ATTRIBUTE, devices)])
            }
            // The node has lost its access to the storage, so it must be unfenced again.
            E::LockedOut { target } => {
                let delete = crm_attributes::Change::Delete;
                let update = crm_attributes::Update::new(&target, crm_graph::NODE_UNFENCED, delete);
                self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
            }
            E::Ended { tickets, record, outdated } => {
                self.fence_ended(now, tickets, record, outdated)
            }
        }
    }

    /// Reports that some nodes can now be fenced, or no longer can.
    fn fence_readiness_changed(&mut self, now: Instant, changed: Vec<Readiness>) {
        for verdict in crm_fencer::Verdict::all(&changed) {
            self.alert_readiness(now, &verdict);
            let level = match verdict.state {
                Ready::No => Level::Error,
                Ready::Reduced => Level::Warning,
                Ready::Yes | Ready::Unknown => Level::Notice,
            };
            self.log(level, verdict.to_string());
        }

        for readiness in changed {
            self.effects.push_back(Effect::Event(EventKind::Readiness(readiness)));
        }
    }

    /// Reports the end of a fence, whichever node requested it. `tickets` are the local requests that
    /// it answers; see [`crm_fencer::Effect::Ended`].
    fn fence_ended(&mut self, now: Instant, tickets: Vec<u64>, record: Record, outdated: bool) {
        self.alert_fencing(now, &record);
        self.note_own_fence(&record);
        if let Some(text) = record.left_off() {
            self.log(Level::Error, text);
        }

        let error = match &record.state {
            State::Failed(reason) => Some(reason.clone()),
            State::Done | State::Pending => None,
        };

        let mut controller_tickets = Vec::new();
        for ticket in tickets {
            match self.pending_requests.finish_fence(ticket) {
                Some(FenceOriginator::Client(client)) => match &error {
                    None => self.reply(client, Response::Done),
                    Some(reason) => {
                        self.fail(client, crm_api::exit::of_fencing(record.cause), reason)
                    }
                },
                Some(FenceOriginator::Controller(ticket)) => controller_tickets.push(ticket),
                None => {}
            }
        }

        let fence = history::fence(self.wall_ms(now), &record, error.as_deref());
        self.record(now, Fact::Fenced(fence));
        self.record_incident_fence(now, &record, error.clone());
        self.effects.push_back(Effect::Event(EventKind::FencingEnded {
            target: record.target.clone(),
            action: record.action.to_string(),
            device: record.device.clone(),
            error: error.clone(),
        }));

        // The controller learns of every fence, including those that it has not requested.
        let fenced = Fenced {
            is_left_off: self.fencer.has_left_off(&record),
            proof: self.fencer.proof_of(&record),
            tickets: controller_tickets,
            target: record.target,
            action: record.action,
            error,
            client: record.client,
            incarnation: record.incarnation,
            outdated,
        };
        self.controller.handle(now, crm_controller::Input::Fenced(fenced));
    }

    pub(super) fn executor_effect(&mut self, now: Instant, effect: crm_executor::Effect) {
        use crm_executor::Effect as E;

        // Jobs, such as pulling an image, are not part of a plan, so the controller does not get their results.
        if let Some(report) = super::jobs::report(&effect) {
            return self.job_ended(now, None, report);
        }

        match effect {
            E::Run { ref operation, .. } if self.is_held(operation) => {
                self.held_starts.push(effect)
            }
            E::Run { run, operation, keep } => self.run_agent(now, run, operation, keep),
            E::Keep { resource, with } => {
                self.effects.push_back(Effect::KeepStarted { resource, with });
            }
            E::Kill { run } => {
                // A start that is still held back has no process to kill.
                let was_held_back = self.end_held_start(now, run);
                if !was_held_back {
                    self.effects.push_back(Effect::KillAgent { run });
                }
            }
            // `AllStopped` occurs only during an emergency stop, which handles it itself.
            E::AllStopped { .. } => {}
            E::Unchanged(report) => {
                let node = self.name().to_owned();
                self.record_evidence(now, &node, &report);
            }
            E::Tolerated(report) => {
                let node = self.name().to_owned();
                self.note_tolerated(now, &node, &report);
            }
            E::Retired(report) => self.alert_result(now, self.name().to_owned(), &report),
            E::Report(report) => self.operation_finished(now, report),
            E::Cancelled { operation, tag } => {
                let input = crm_controller::Input::Cancelled { operation, tag };
                self.controller.handle(now, input);
            }
        }
    }

    /// Has the driver run a resource agent on this node.
    fn run_agent(
        &mut self,
        now: Instant,
        run: RunId,
        mut operation: crm_executor::Operation,
        keep: Option<StartedWith>,
    ) {
        // During an emergency stop, the other nodes recover this node's resources.
        assert!(
            !self.is_in_emergency() || !operation.may_activate(),
            "{} of {} after this node has left the cluster",
            operation.action,
            operation.resource
        );

        // A fence device that has just rejected its password is not tried again: the operation fails at once.
        if let Some(outcome) = self.spared_login(now, &operation) {
            self.executor.handle(now, crm_executor::Input::Finished { run, outcome });
            return;
        }

        let began = crm_readiness::Input::OperationBegan(operation.resource.clone());
        self.readiness_input(now, began);
        if let Some(retries) = self.retries_of(now, &operation) {
            self.executor.allow_retries(&operation, retries);
        }

        if let Some(servers) = &mut self.servers {
            servers.operation_began(now, run, &operation);
        }

        self.add_start_context(&mut operation);
        self.withhold_report(&operation);
        self.effects.push_back(Effect::RunAgent { run, operation, keep });
    }

    /// Passes the result of a local resource operation to the controller, after the features that watch results.
    fn operation_finished(&mut self, now: Instant, mut report: Report) {
        let node = self.name().to_owned();
        self.record_evidence(now, &node, &report);
        self.renew_report(now, &report.operation);
        self.note_result_for_retries(now, &node, &mut report);
        self.end_tolerated(&node, &report);
        self.alert_result(now, node, &report);
        self.pass_on_remote_history(now, &report);

        self.controller.handle(now, crm_controller::Input::Report(report));
    }

    pub(super) fn controller_effect(&mut self, now: Instant, effect: crm_controller::Effect) {
        use crm_controller::Effect as E;
        match effect {
            E::Broadcast(message) => self.send(Message::Controller(message)),
            E::Cib(updates) => {
                let before_plan = updates.iter().all(Update::is_status);
                let operation = Operation::record(&updates);
                let who = cib::internal(cib::CONTROLLER);
                let originator = Originator::Machine { name: "controller", before_plan };
                self.submit_to_store(now, originator, who, operation, true);
            }
            E::Attributes(updates) => {
                self.send(Message::Attributes(crm_attributes::Message::Update(updates)));
            }
            E::ClearAttributes { node, prefix } => {
                self.send(Message::Attributes(crm_attributes::Message::Clear { node, prefix }));
            }
            E::Execute(input) => {
                let mut input = self.complete_probe(now, None, input);
                self.renew_timeouts(None, &input);
                self.note_failure_policy(now, &mut input);
                self.slow_down_crash_loop(now, None, &mut input);
                self.remotes.note_result_timeout(&input, self.setup.grace_period);
                self.executor.handle(now, input);
            }
            E::ExecuteRemotely { node, input } => {
                let mut input = self.complete_probe(now, Some(&node), input);
                self.renew_timeouts(Some(&node), &input);
                self.note_failure_policy(now, &mut input);
                self.slow_down_crash_loop(now, Some(&node), &mut input);
                self.remotes.handle(now, &node, input);
            }
            E::Connected { node, started, calls } => {
                self.abandon_remote_work(now, &node);
                self.may_inherit_waits = true;
                self.note_silence(now, &node, false);
                self.remotes.connect(node, started, calls);
                self.remotes.set_grace_period(self.setup.grace_period);
            }
            E::Disconnected { node } => {
                self.abandon_remote_work(now, &node);
                self.note_silence(now, &node, false);
                self.remotes.disconnect(&node);
            }
            E::RemoteReturned { node } => {
                self.fencer.handle(now, crm_fencer::Input::Returned { target: node });
            }
            E::RemoteNode { node, up } => {
                self.remote_watch.changed(now);
                self.alert_remote_node(now, node, up);
            }
            E::RemotesTold => self.remote_watch.changed(now),
            E::Schedule { plan } => self.plan_request.set(plan),
            E::KeepInput => self.effects.push_back(Effect::KeepInput),
            E::Fence { ticket, target, action, incarnation, timeout_ms, delay_ms, rival } => {
                let delay_ms = match rival {
                    Some(rival) => self.race_delay_ms(now, &target, delay_ms, rival),
                    None => delay_ms,
                };
                let input = crm_fencer::Input::Request {
                    ticket: self.pending_requests.begin_fence(FenceOriginator::Controller(ticket)),
                    target,
                    action,
                    incarnation,
                    client: cib::CONTROLLER.to_owned(),
                    timeout_ms,
                    unless_returned: true,
                    delay_ms: Some(delay_ms),
                };
                self.fencer.handle(now, input);
            }
            E::CheckPower { target, timeout_ms } => {
                self.fencer.handle(now, crm_fencer::Input::CheckPower { target, timeout_ms });
            }
            E::WithdrawFence { ticket } => {
                let originator = FenceOriginator::Controller(ticket);
                if let Some(fencer_ticket) = self.pending_requests.latest_fence_of(originator) {
                    self.fencer.handle(now, crm_fencer::Input::Withdraw { ticket: fencer_ticket });
                }
            }
            // The DC writes the attributes to the CIB, and removes the stale ones that it finds there.
            E::Dc(is_dc) => {
                self.attributes.handle(now, crm_attributes::Input::Writer(is_dc));
                let stored = cib::stored_attributes(self.cib().root(), &self.view, &self.setup);
                self.attributes.handle(now, crm_attributes::Input::Stored(stored));
            }
            // A member has announced a change of its watchdog or its shared disks.
            E::Announced => {
                self.review_watchdogs(now);
                self.pass_on_disks(now);
            }
            E::WatchdogWithdrawn => self.self_fence.lease.withdrawn(),
            E::Note(note) => self.send(Message::History(note)),
            E::Absence(absence) => {
                self.record_incident_absence(now, &absence);
                self.record(now, Fact::Absence(absence));
            }
            E::Leave => self.leave_unless_objected(),
            // The shutdown has timed out. If resources are still running, the peers must fence this node.
            E::LeaveAnyway if self.executor.runs_anything() => {
                self.effects.push_back(Effect::End(Exit::Forced));
            }
            E::LeaveAnyway => self.end_daemon(),
            E::Fail(reason) => self.emergency_stop(now, &reason),
            E::Panic(reason) => self.restart_host(now, &reason),
            E::Log(level, text) => self.log(level, text),
            E::LogAbout(level, text, subject) => {
                self.effects.push_back(Effect::LogAbout(level, text, subject));
            }
        }
    }

    /// Drops the waits, retries and preparations that belonged to the previous connection to a remote node.
    fn abandon_remote_work(&mut self, now: Instant, node: &str) {
        self.host_waits.abandon(node);
        self.restarts.abandon(node);
        self.crash_loops.forget(now, node, None);
        self.preparations.abandon(now, node);
    }

    /// The delay before fencing a node that may be fencing this one, so that the two do not switch each
    /// other off. It includes the planned `delay_ms`.
    fn race_delay_ms(
        &mut self,
        now: Instant,
        target: &str,
        delay_ms: u64,
        rival: crm_controller::Rival,
    ) -> u64 {
        let options = cib_model::cluster_options(self.cib().root(), self.local_time(now));
        let race = crm_fencer::Race {
            rival_wins_ties: rival.has_lowest_id,
            own_delay: Duration::from_millis(delay_ms),
            rival_delay: Duration::from_millis(rival.delay_ms),
            grace_left: rival.grace_left,
            turn: rival.turn,
            margin: Duration::from_millis(options.duration_ms("fencing-race-margin").into()),
        };

        let delay = self.fencer.enter_race(now, target, race);
        if delay > race.own_delay {
            let text = format!(
                "node {target} may have quorum too, and fences first: its fence waits {} s, or less if an \
                 outlet or a hypervisor reports it as off (fencing-race-margin)",
                delay.as_secs()
            );
            self.log(Level::Notice, text);
        }
        u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)
    }
}
