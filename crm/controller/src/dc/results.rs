//! Handles the results of operations. A transition continues only after a result that its plan expected.

use crm_executor::{Operation, Status};
use membership_base::Instant;

use super::Dc;
use crate::cluster::Cluster;
use crate::history::{is_probe, succeeded, unexpected};
use crate::in_flight::migrates_to;
use crate::pending::PendingOperation;
use crate::plan_throttle::Cause;
use crate::remotes::Connected;
use crate::{Effect, Level, Subject, WireReport};

impl Dc {
    pub(super) fn result(&mut self, now: Instant, cluster: &Cluster, report: &WireReport) {
        let WireReport { node, operation, outcome, .. } = report;
        self.log_result(report);

        // As in Pacemaker, a failed notification is only logged.
        let is_expected = succeeded(report) || operation.action == "notify";
        let backoff_warning = self.retries.ended(now, report, is_expected);
        let pending = self.pending.end(&operation.tag);

        // The probes of a remote node that has just been connected share one plan.
        let is_unplanned_probe = pending.is_none() && is_probe(operation);
        if is_unplanned_probe && self.connecting.found(node, &operation.resource) {
            self.replan_debounced(now, &finished(report));
            return;
        }

        // A monitor that was cancelled before its first run says nothing about the resource.
        let is_delayed = pending.as_ref().is_some_and(|pending| pending.what.is_delayed());
        if is_delayed && outcome.status == Status::Cancelled {
            return;
        }

        // An aborted transition may still be the current one while the membership is unknown.
        let is_executing = self.execution.as_ref().is_some_and(|current| current.aborted.is_none());
        let was_awaited = is_executing && pending.as_ref().is_some_and(|own| own.action.is_some());

        // With `on-fail="ignore"`, dependent actions continue.
        let is_ignored = !is_expected && pending.is_some() && ignores_failure(operation);
        if !is_expected {
            self.effects.extend(self.fail_counts.failure(cluster.wall_s(now), report, is_ignored));
        }
        let is_success = is_expected || is_ignored;

        self.post_notifications.ended(report, is_success);
        self.update_transition(report, pending.as_ref(), is_success);
        if !is_success {
            // As after any other change, retry fencing that has exhausted its attempts.
            self.fences.try_again(now, cluster.options.fencing_attempts);
            self.interrupt_and_replan(&unexpected(report), Cause::Event);
        }

        // A failed start bans its node until the stop replaces it in the history, even if it has been cleared.
        if operation.action == "stop"
            && self.cleared_failures.remove(&(node.clone(), operation.resource.clone()))
        {
            self.interrupt_and_replan(&finished(report), Cause::Event);
        }

        if let Some(text) = backoff_warning {
            self.log(Level::Warning, text);
        }
        if is_success && let Some(change) = Connected::by(report) {
            self.connection_changed(now, cluster, &operation.resource, change);
        }
        if !was_awaited {
            self.reprobe_migration_target(now, cluster, operation);
        }
    }

    /// Handles the reply to a request that calls no agent.
    pub(super) fn acknowledged(&mut self, tag: &str) {
        let Some(pending) = self.pending.end(tag) else { return };
        match (pending.action, &mut self.execution) {
            (Some(id), Some(execution)) => execution.complete(id),
            _ => self.abort_and_replan("an action outside the current transition completed"),
        }
    }

    /// Ends the action that waits for a result. If there is none, the plan did not account for the result, and is
    /// replaced.
    fn update_transition(
        &mut self,
        report: &WireReport,
        pending: Option<&PendingOperation>,
        is_success: bool,
    ) {
        if let Some(id) = pending.and_then(|pending| pending.action)
            && let Some(execution) = &mut self.execution
        {
            if is_success {
                execution.complete(id);
            } else {
                execution.fail(id, &unexpected(report));
            }
            return;
        }

        let outdates_plan = match pending {
            // A notification changes nothing that a plan is based on.
            _ if report.operation.action == "notify" => false,
            // The transition counted this operation as done when it requested it.
            Some(pending) if pending.action.is_none() && pending.what.is_delayed() => false,
            Some(_) => true,
            // A restarted daemon probes the resources that it left running, without a request.
            None => report.operation.interval_ms == 0,
        };
        if outdates_plan {
            self.abort_and_replan(&finished(report));
        }
    }

    /// After a `migrate_to` that no transition completes, the target's last probe may be outdated.
    fn reprobe_migration_target(&mut self, now: Instant, cluster: &Cluster, operation: &Operation) {
        // A remote connection moves only when the target completes the migration.
        if operation.agent.is_remote_connection() {
            return;
        }
        if let Some(target) = migrates_to(operation) {
            self.reprobe(now, cluster, target, operation.resource.clone());
        }
    }

    fn log_result(&mut self, report: &WireReport) {
        let WireReport { node, operation, outcome, .. } = report;
        if matches!(&*operation.action, "monitor" | "notify") {
            return;
        }

        // `crm history resource` matches on this text.
        let key = format!("{}_{}_{}", operation.resource, operation.action, operation.interval_ms);
        let details = format!("rc={}, {} ms, confirmed=true", outcome.code, report.ran_ms);
        let text = format!("crmd: LRM operation {key} on {node} ({details})");
        let subject = Subject::operation(node, operation);
        self.effects.push_back(Effect::LogAbout(Level::Info, text, subject));
    }
}

fn ignores_failure(operation: &Operation) -> bool {
    operation.params.iter().any(|(name, value)| name == "CRM_meta_on_fail" && value == "ignore")
}

fn finished(report: &WireReport) -> String {
    let WireReport { node, operation, .. } = report;
    format!("{} of {} on {node} finished", operation.action, operation.resource)
}
