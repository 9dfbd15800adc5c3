//! Routes each machine's effects to the other machines or to the driver.

use std::time::Duration;

use cib_model::write::Update;
use cib_store::disk::Save;
use cib_store::{ErrorKind, Operation, StoreError};
use crm_api::{EventKind, Response};
use crm_controller::{Fenced, Level};
use crm_fencer::{Ready, State};
use crm_history::Fact;
use membership_base::Instant;

use super::pending_requests::FenceOriginator;
use super::{Node, Originator};
use crate::query::refusal;
use crate::secrets::{self, Secrets};
use crate::watchdog::{self, Watchdogs};
use crate::{Effect, Exit, Message, cib, history};

impl Node {
    /// Calls the secrets machine, and routes its effects at once.
    pub(super) fn with_secrets(
        &mut self,
        now: Instant,
        call: impl FnOnce(&mut Secrets, &secrets::Context<'_>),
    ) {
        use secrets::Effect as E;
        let (wall_ms, time) = (self.wall_ms(now), self.local_time(now));
        let (setup, view, store) = (&self.setup, &self.view, &self.store);
        call(&mut self.secrets, &secrets::Context { now, wall_ms, time, setup, view, store });

        let doubts = self.secrets.doubts(&self.setup);
        if !self.observations.contains(&doubts) {
            self.observed(vec![doubts]);
        }

        while let Some(effect) = self.secrets.poll_effect() {
            match effect {
                E::Broadcast(message) => self.send(Message::Secret(message)),
                E::Run(job) => self.effects.push_back(Effect::Secrets(job)),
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
        let (setup, view, controller) = (&self.setup, &self.view, &self.controller);
        let confirmed_at = self.self_fence.confirmed_at;
        let context = watchdog::Context { now, setup, view, confirmed_at, controller };
        call(&mut self.watchdogs, &context);
        let mut any = false;
        while let Some(effect) = self.watchdogs.poll_effect() {
            any = true;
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
        any
    }

    pub(super) fn store_effect(&mut self, now: Instant, effect: cib_store::Effect) {
        use cib_store::Effect as E;
        match effect {
            E::Broadcast(message) => self.send(Message::Cib(message)),
            E::Persist { save, version } => {
                // This scans all resources, which is too expensive for every change.
                if matches!(save, Save::Whole(_)) {
                    self.warn_of_unsupported();
                }
                self.effects.push_back(Effect::Persist { save, version });
            }
            E::Reply { id, result } => match self.pending_requests.finish_cib(id) {
                Some(Originator::Client(client)) => {
                    let result = result.map_err(|error| self.with_reason_for_wait(error));
                    self.reply(client, result.map_or_else(refusal, |()| Response::Cib(None)));
                }
                Some(Originator::Machine { name, .. }) => {
                    // Anything still valid is written again in the new view.
                    let refused = |e: &StoreError| e.kind != ErrorKind::Overtaken;
                    if let Some(error) = result.err().filter(refused) {
                        let text = format!("the {name}'s change of the CIB was refused: {error}");
                        self.log(Level::Error, text);
                    }
                }
                Some(Originator::Rollback) => self.rollback_finished(result),
                Some(Originator::Update) => self.update_stored(now, result),
                Some(Originator::Step(step)) => self.step_stored(now, *step, result),
                Some(Originator::Order(client, progress)) => {
                    self.order_stored(client, progress, result)
                }
                None => {}
            },
            E::Changed { old, new, patch, config_changed, origin, asked } => {
                self.forget_removed(now);
                if !self.config_cache.was_applied() {
                    self.configure(now);
                    self.warn_of_unsupported();
                } else if config_changed {
                    self.reconfigure(now, &patch);
                }
                // Attributes adopted from another member are announced again after the comparison.
                let internal = asked.as_ref().is_none_or(|asked| asked.who.internal);
                let (cib, nodes) = (self.store.doc().root(), &self.setup.nodes);
                let mut change = cib::classify(patch.root(), cib, nodes, config_changed, internal);
                change.maintained_changed |=
                    config_changed && !internal && (self.lists_voters() || self.lists_abandoned());
                // The DC re-reads the devices with each plan, but other members do not plan.
                if change.attributes && self.config_cache.devices_have_rules() {
                    self.configure(now);
                }
                let changes = cib::changes(new, &patch);
                if change.maintained_changed || change.history_removed {
                    self.adopt_history_edits(now);
                }
                if change.maintained_changed
                    && !self.adopt_attribute_edits(&patch, origin, asked.as_ref())
                {
                    let by = asked.as_ref().map_or("", |asked| &asked.who.client);
                    let text = format!(
                        "{by} changed or removed CIB entries that the cluster maintains: restoring them"
                    );
                    self.log(Level::Notice, text);
                    self.attributes.handle(now, crm_attributes::Input::Refresh);
                }
                if let Some(asked) = asked.as_ref().filter(|_| !internal) {
                    self.record_ticket_author(now, &asked.who, origin, new, &patch);
                }
                if config_changed {
                    let node = self.setup.nodes.get(&origin).cloned().unwrap_or_default();
                    self.record(now, history::changed((old, new), patch, node, asked));
                }
                self.readiness_input(
                    now,
                    crm_readiness::Input::CibChanged { configuration: config_changed },
                );
                self.controller.handle(now, crm_controller::Input::CibChanged(change));
                self.effects.push_back(Effect::Event(EventKind::CibChanged(Some(changes))));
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
            E::Synced { .. } => {
                self.rename(now);
                self.forget_removed(now);
                self.configure(now);
                self.warn_of_unsupported();
                self.readiness_input(
                    now,
                    crm_readiness::Input::CibChanged { configuration: false },
                );
                // If another partition could also have quorum, a node that rejoined only briefly is fenced
                // like any other lost node. No change is acknowledged until then.
                let contested = (self.view.quorate || self.awaits_cib()) && !self.view.exclusive;
                let rivals = if contested { self.store.rivals() } else { Vec::new() };
                let seen = cib::seen_nodes(self.store.doc().root(), &rivals);
                self.with_secrets(now, |secrets, cx| secrets.cib_synced(cx, seen));
                // The CIB may come from another node, so this node's attributes are written again.
                self.attributes.handle(now, crm_attributes::Input::Refresh);
            }
        }
    }

    pub(super) fn attributes_effect(&mut self, now: Instant, effect: crm_attributes::Effect) {
        use crm_attributes::Effect as E;
        match effect {
            E::Broadcast(message) => self.send(Message::Attributes(message)),
            E::Write(written) => {
                self.alert_attributes(now, &written);
                let updates = cib::attribute_updates(written, &self.setup.nodes);
                let operation = Operation::record(&updates);
                let who = cib::internal(cib::ATTRIBUTES);
                let asker = Originator::Machine { name: "attribute manager", before_plan: true };
                self.submit_to_store(now, asker, who, operation, true);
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
            E::Broadcast(message) if message.is_optional() && self.view.members.is_empty() => {}
            E::Broadcast(message) => self.send(Message::Fencer(message)),
            E::Run { run, agent, options, timeout_ms, .. }
                if agent == cib_model::WATCHDOG_AGENT =>
            {
                let cluster = cib_model::cluster_options(self.cib().root(), self.local_time(now));
                self.with_watchdogs(now, |all, cx| {
                    all.run(cx, run, &options, &cluster, timeout_ms)
                });
            }
            E::Run { run, device, agent, options, timeout_ms } => {
                let effect = Effect::RunFenceAgent { run, device, agent, options, timeout_ms };
                self.effects.push_back(effect);
            }
            E::EndRun { run } => self.effects.push_back(Effect::KillFenceAgent { run }),
            E::Log(text) => self.log(Level::Info, text),
            E::Readiness(changed) => {
                for verdict in crm_fencer::Verdict::all(&changed) {
                    self.alert_readiness(now, &verdict);
                    let level = match verdict.state {
                        Ready::No => Level::Error,
                        Ready::Reduced => Level::Warning,
                        Ready::Yes | Ready::Unknown => Level::Notice,
                    };
                    self.log(level, verdict.to_string());
                }
                let events = changed.into_iter().map(EventKind::Readiness).map(Effect::Event);
                self.effects.extend(events);
            }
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
            E::LockedOut { target } => {
                let delete = crm_attributes::Change::Delete;
                let update = crm_attributes::Update::new(&target, crm_graph::NODE_UNFENCED, delete);
                self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
            }
            E::Ended { tickets, record, outdated } => {
                self.alert_fencing(now, &record);
                self.note_own_fence(&record);
                self.effects.extend(record.left_off().map(|text| Effect::Log(Level::Error, text)));
                let error = match &record.state {
                    State::Failed(reason) => Some(reason.clone()),
                    State::Done | State::Pending => None,
                };
                let mut own = Vec::new();
                for ticket in tickets {
                    match self.pending_requests.finish_fence(ticket) {
                        Some(FenceOriginator::Client(client)) => match &error {
                            None => self.reply(client, Response::Done),
                            Some(reason) => {
                                self.fail(client, crm_api::exit::of_fencing(record.cause), reason)
                            }
                        },
                        Some(FenceOriginator::Controller(ticket)) => own.push(ticket),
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
                let fenced = Fenced {
                    is_left_off: self.fencer.has_left_off(&record),
                    proof: self.fencer.proof_of(&record),
                    tickets: own,
                    target: record.target,
                    action: record.action,
                    error,
                    client: record.client,
                    incarnation: record.incarnation,
                    outdated,
                };
                self.controller.handle(now, crm_controller::Input::Fenced(fenced));
            }
        }
    }

    pub(super) fn executor_effect(&mut self, now: Instant, effect: crm_executor::Effect) {
        use crm_executor::Effect as E;
        if let Some(report) = super::jobs::report(&effect) {
            return self.job_ended(now, None, report);
        }

        match effect {
            E::Run { ref operation, .. } if self.awaits_first_login(operation) => {
                self.device_starts.push(effect);
            }
            E::Run { run, mut operation, keep } => {
                // During an emergency stop, the other nodes recover this node's resources.
                assert!(
                    !self.is_in_emergency() || !operation.may_activate(),
                    "{} of {} after this node has left the cluster",
                    operation.action,
                    operation.resource
                );
                if let Some(outcome) = self.spared_login(now, &operation) {
                    return self
                        .executor
                        .handle(now, crm_executor::Input::Finished { run, outcome });
                }
                let began = crm_readiness::Input::OperationBegan(operation.resource.clone());
                self.readiness_input(now, began);
                if let Some(retries) = self.retries_of(now, &operation) {
                    self.executor.allow_retries(&operation, retries);
                }
                self.brief_start(&mut operation);
                self.withhold_report(&operation);
                self.effects.push_back(Effect::RunAgent { run, operation, keep });
            }
            E::Keep { resource, with } => {
                self.effects.push_back(Effect::KeepStarted { resource, with });
            }
            E::Kill { run } => {
                if !self.end_device_start(now, run) {
                    self.effects.push_back(Effect::KillAgent { run });
                }
            }
            // `AllStopped` occurs only during an emergency stop, which handles it itself.
            E::AllStopped { .. } | E::Unchanged(_) => {}
            E::Tolerated(report) => {
                let node = self.name().to_owned();
                self.note_tolerated(now, &node, &report);
            }
            E::Retired(report) => self.alert_result(now, self.name().to_owned(), &report),
            E::Report(mut report) => {
                let node = self.name().to_owned();
                self.renew_report(now, &report.operation);
                self.note_lack(now, &node, &mut report);
                self.end_tolerated(&node, &report);
                self.alert_result(now, node, &report);
                self.pass_on_remote_history(now, &report);
                self.controller.handle(now, crm_controller::Input::Report(report));
            }
            E::Cancelled { operation, tag } => {
                let input = crm_controller::Input::Cancelled { operation, tag };
                self.controller.handle(now, input);
            }
        }
    }

    pub(super) fn controller_effect(&mut self, now: Instant, effect: crm_controller::Effect) {
        use crm_controller::Effect as E;
        match effect {
            E::Broadcast(message) => self.send(Message::Controller(message)),
            E::Cib(updates) => {
                let before_plan = updates.iter().all(Update::is_status);
                let operation = Operation::record(&updates);
                let who = cib::internal(cib::CONTROLLER);
                let asker = Originator::Machine { name: "controller", before_plan };
                self.submit_to_store(now, asker, who, operation, true);
            }
            E::Attributes(updates) => {
                self.send(Message::Attributes(crm_attributes::Message::Update(updates)));
            }
            E::ClearAttributes { node, prefix } => {
                self.send(Message::Attributes(crm_attributes::Message::Clear { node, prefix }));
            }
            E::Execute(input) => {
                let input = self.complete_probe(now, None, input);
                self.remotes.note_patience(&input, self.setup.grace_period);
                self.executor.handle(now, input);
            }
            E::ExecuteRemotely { node, input } => {
                let input = self.complete_probe(now, Some(&node), input);
                self.remotes.handle(now, &node, input);
            }
            E::Connected { node, started, calls } => {
                self.host_waits.abandon(&node);
                self.restarts.abandon(&node);
                self.preparations.abandon(now, &node);
                self.may_inherit_waits = true;
                self.note_silence(now, &node, false);
                self.remotes.connect(node, started, calls);
                self.remotes.set_grace_period(self.setup.grace_period);
            }
            E::Disconnected { node } => {
                self.host_waits.abandon(&node);
                self.restarts.abandon(&node);
                self.preparations.abandon(now, &node);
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
            E::Fence { ticket: own, target, action, incarnation, timeout_ms, delay_ms, rival } => {
                let delay_ms = match rival {
                    Some(rival) => self.race_delay_ms(now, &target, delay_ms, rival),
                    None => delay_ms,
                };
                let input = crm_fencer::Input::Request {
                    ticket: self.pending_requests.begin_fence(FenceOriginator::Controller(own)),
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
            E::WithdrawFence { ticket: own } => {
                let originator = FenceOriginator::Controller(own);
                if let Some(ticket) = self.pending_requests.latest_fence_of(originator) {
                    self.fencer.handle(now, crm_fencer::Input::Withdraw { ticket });
                }
            }
            E::Dc(dc) => {
                self.attributes.handle(now, crm_attributes::Input::Writer(dc));
                let stored = cib::stored_attributes(self.cib().root(), &self.view, &self.setup);
                self.attributes.handle(now, crm_attributes::Input::Stored(stored));
            }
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
            E::LeaveAnyway if self.executor.runs_anything() => {
                self.effects.push_back(Effect::End(Exit::Forced));
            }
            E::Leave => self.leave_unless_objected(),
            E::LeaveAnyway => self.end_daemon(),
            E::Fail(reason) => self.emergency_stop(now, &reason),
            E::Panic(reason) => self.restart_host(now, &reason),
            E::Log(level, text) => self.log(level, text),
            E::LogAbout(level, text, subject) => {
                self.effects.push_back(Effect::LogAbout(level, text, subject));
            }
        }
    }

    /// The delay before fencing a node that may be fencing this one. It includes the planned `delay_ms`.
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
