//! Agent calls, from the cluster's request to its result.

use crm_executor::{Agent, Effect as Done, Operation, Report, Status, code};
use membership_base::Instant;

use super::{Connection, Effect, KNOWN_MAX, Service, errno};
use crate::message::{Answer, Execution, Finished, Notice, Resource};

/// An in-flight call.
#[derive(Clone, Debug)]
pub(super) struct Call {
    from: Connection,
    execution: Execution,
    /// The latest result and the time at which it first occurred.
    last: Option<((Status, i32), Instant)>,
}

impl Call {
    fn is_recurring_of(&self, resource: &str) -> bool {
        self.execution.interval_ms > 0 && self.execution.resource == resource
    }
}

impl Service {
    pub(super) fn register_resource(&mut self, resource: Resource) -> i32 {
        let Resource { id, class, provider, agent } = resource;
        if self.resources.len() >= KNOWN_MAX && !self.resources.contains_key(&id) {
            return -errno::AGAIN;
        }
        self.resources.insert(id, Agent { class, provider, name: agent });
        0
    }

    pub(super) fn unregister(&mut self, now: Instant, resource: &str) -> i32 {
        self.resources.remove(resource);
        self.end_recurring(resource);
        self.execute(now, crm_executor::Input::Forget { resource: resource.to_owned() });
        let is_busy = self.calls.values().any(|call| call.execution.resource == resource);
        if is_busy { -errno::INPROGRESS } else { 0 }
    }

    /// Accepts a request. Returns the call id and the operation to execute, or an error.
    pub(super) fn call(
        &mut self,
        from: Connection,
        execution: Execution,
    ) -> (i32, Option<Operation>) {
        let Some(agent) = self.resources.get(&execution.resource) else {
            return (-errno::NODEV, None);
        };
        if self.calls.len() >= KNOWN_MAX {
            return (-errno::AGAIN, None);
        }
        // The id is returned in a signed field, and 0 means none.
        self.last_call = if self.last_call >= i32::MAX as u32 { 1 } else { self.last_call + 1 };
        let call = self.last_call;
        let is_about_node = |(name, _): &&(String, String)| {
            name.starts_with("CRM_meta_on_node") || name == "crm_feature_set"
        };
        self.about_node = execution.params.iter().filter(is_about_node).cloned().collect();
        let operation = Operation {
            resource: execution.resource.clone(),
            action: execution.action.clone(),
            interval_ms: execution.interval_ms,
            timeout_ms: execution.timeout_ms,
            start_delay_ms: execution.start_delay_ms,
            agent: agent.clone(),
            params: execution.params.clone(),
            tag: call.to_string(),
        };
        if crm_executor::ends_monitors(&execution.action) {
            self.end_recurring(&execution.resource);
        } else if execution.interval_ms > 0 {
            // The new call replaces an identical recurring one, and reports under its own id.
            let is_same = |old: &Call| {
                old.is_recurring_of(&execution.resource)
                    && old.execution.action == execution.action
                    && old.execution.interval_ms == execution.interval_ms
            };
            self.calls.retain(|_, old| !is_same(old));
        }
        self.calls.insert(call, Call { from, execution, last: None });
        (call as i32, Some(operation))
    }

    pub(super) fn run(&mut self, now: Instant, operation: Operation) {
        self.execute(now, crm_executor::Input::Execute(operation));
    }

    pub(super) fn cancel(
        &mut self,
        now: Instant,
        resource: String,
        action: String,
        interval_ms: u64,
    ) -> i32 {
        if !self.resources.contains_key(&resource) {
            return -errno::NODEV;
        }
        let is_known = self.calls.values().any(|call| {
            call.is_recurring_of(&resource)
                && call.execution.action == action
                && call.execution.interval_ms == interval_ms
        });
        if !is_known {
            return -errno::OPNOTSUPP;
        }
        let tag = String::new();
        self.execute(now, crm_executor::Input::Cancel { resource, action, interval_ms, tag });
        0
    }

    /// Reports all recurring operations of a resource as cancelled. The executor cancels them.
    fn end_recurring(&mut self, resource: &str) {
        let ended: Vec<u32> = self
            .calls
            .iter()
            .filter(|(_, call)| call.is_recurring_of(resource))
            .map(|(number, _)| *number)
            .collect();
        ended.into_iter().for_each(|number| self.cancelled(number));
    }

    /// Cancels all recurring operations without notifying any client.
    pub(super) fn end_all_recurring(&mut self, now: Instant) {
        let ended: Vec<Call> = self
            .calls
            .extract_if(.., |_, call| call.execution.interval_ms > 0)
            .map(|c| c.1)
            .collect();
        for call in ended {
            let resource = call.execution.resource;
            self.execute(now, crm_executor::Input::Forget { resource });
        }
    }

    fn cancelled(&mut self, number: u32) {
        let Some(call) = self.calls.remove(&number) else { return };
        let (_, code) = call.last.map_or((Status::Done, code::OK), |(result, _)| result);
        let finished = Finished { code, status: Status::Cancelled.number(), ..Finished::default() };
        self.finished(number, &call, finished);
    }

    pub(super) fn execute(&mut self, now: Instant, input: crm_executor::Input) {
        self.executor.handle(now, input);
        self.execute_effects();
    }

    pub(super) fn execute_effects(&mut self) {
        while let Some(effect) = self.executor.poll_effect() {
            match effect {
                Done::Run { run, operation, keep } => {
                    self.effects.push_back(Effect::Run { run, operation, keep });
                }
                Done::Keep { resource, with } => {
                    self.effects.push_back(Effect::Keep { resource, with });
                }
                Done::Kill { run } => self.effects.push_back(Effect::Kill { run }),
                Done::Report(report) => self.report(report, true),
                Done::Unchanged(report) => self.report(report, false),
                Done::Retired(_) | Done::Tolerated(_) => {}
                Done::Cancelled { operation, .. } => {
                    let number = operation.and_then(|operation| operation.tag.parse().ok());
                    number.into_iter().for_each(|number| self.cancelled(number));
                }
                Done::AllStopped { left } => {
                    if !left.is_empty() {
                        let left = left.join(", ");
                        self.effects.push_back(Effect::Error(format!("still running: {left}")));
                    }
                    self.effects.push_back(Effect::Exit { may_restart: false });
                }
            }
        }
    }

    fn report(&mut self, report: Report, is_new: bool) {
        let Report { operation, outcome, started, ran, queued, .. } = report;
        // Calls that the cluster no longer needs are not in the table.
        let Some(number) = operation.tag.parse().ok() else { return };
        if outcome.status == Status::Cancelled {
            return self.cancelled(number);
        }
        let Some(call) = self.calls.get_mut(&number) else { return };
        let result = (outcome.status, outcome.code);
        let changed = match call.last {
            Some((last, since)) if last == result => since,
            _ => started + ran,
        };
        call.last = Some((result, changed));
        let call = call.clone();
        if operation.interval_ms == 0 {
            self.calls.remove(&number);
        } else if !is_new && call.execution.notify_changes_only {
            return;
        }
        let at_s = |at: Instant| (self.wall_ms + at.as_millis()) / 1000;
        let ms = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let finished = Finished {
            code: outcome.code,
            status: outcome.status.number(),
            reason: outcome.reason,
            output: outcome.output,
            ran_at_s: at_s(started),
            changed_at_s: at_s(changed),
            ran_ms: ms(ran),
            queued_ms: ms(queued),
            ..Finished::default()
        };
        self.finished(number, &call, finished);
    }

    fn finished(&mut self, number: u32, call: &Call, finished: Finished) {
        let finished = Finished {
            operation: call.execution.clone(),
            call: number,
            is_unregistered: !self.resources.contains_key(&call.execution.resource),
            ..finished
        };
        let notice = Notice::Finished(Box::new(finished));
        match call.execution.notify_origin_only {
            true if self.clients.contains_key(&call.from) => {
                self.effects.push_back(Effect::Send(call.from, Answer::Notice(notice)));
            }
            true => {}
            false => self.notify_all(&notice),
        }
    }
}
