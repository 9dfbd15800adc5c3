//! A node's operation history, from which plans determine the state of its resources.
//!
//! Each member keeps the history of its own executor and of its remote nodes in memory, and
//! mirrors every change to the status section of the CIB. As in Pacemaker, a resource has few
//! entries, which later operations overwrite:
//!
//! | id | content |
//! |---|---|
//! | `RESOURCE_last_0` | the last operation that does not recur |
//! | `RESOURCE_last_failure_0` | the last failure |
//! | `RESOURCE_ACTION_INTERVAL` | a recurring operation, or one that is in flight |

use std::collections::{BTreeMap, BTreeSet};

use cib_model::write::{NodeIdentity, OperationRecord, OperationResult, ResourceRecord, Update};
use cib_model::{AgentTraits, base_name, operation_digest};
use crm_executor::{Agent, Operation, Status, code, ends_monitors};

use crate::WireReport;
use crate::in_flight::SHUTDOWN_LOCK;

/// Pacemaker's operation name for an injected failure.
const SIMULATED: &str = "asyncmon";

/// The value of a released shutdown lock.
const RELEASED: u64 = 0;

/// A node's operation history, by resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    records: BTreeMap<String, ResourceRecord>,
    /// The keys of operations that were pending when the connection to this remote node moved here. Their
    /// results may never arrive.
    abandoned: BTreeSet<String>,
}

impl From<BTreeMap<String, ResourceRecord>> for History {
    fn from(records: BTreeMap<String, ResourceRecord>) -> History {
        History { records, abandoned: BTreeSet::new() }
    }
}

/// Parameter that marks an operation whose failure must not cause fencing.
pub(crate) const FENCE_HELD: &str = "CRM_meta_fence_held";

impl History {
    /// Adopts the history of a remote node whose connection has moved here. Its recurring monitors ended with
    /// the previous connection; the returned CIB updates record that for the next plan.
    pub(crate) fn taken_over(
        node: &str,
        mut resources: BTreeMap<String, ResourceRecord>,
    ) -> (History, Vec<Update>) {
        let mut updates = Vec::new();
        for (resource, record) in &mut resources {
            let failure = last_failure_id(resource);
            let is_recurring =
                |id: &String, op: &mut OperationRecord| op.interval_ms > 0 && *id != failure;
            for (id, _) in record.operations.extract_if(.., is_recurring) {
                updates.push(Update::ForgetOperation {
                    node: node.to_owned(),
                    resource: resource.clone(),
                    id,
                });
            }
        }

        let operations = resources.values().flat_map(|record| record.operations.values());
        let abandoned =
            operations.filter(|op| op.result.is_none()).map(|op| op.key.clone()).collect();
        (History { records: resources, abandoned }, updates)
    }

    /// The highest call id.
    pub(crate) fn last_call(&self) -> u32 {
        let operations = self.records.values().flat_map(|record| record.operations.values());
        operations.filter_map(|op| op.result.as_ref()).map(|r| r.call).max().unwrap_or(0)
    }

    /// Whether the resource's last operation was a migration to another node.
    pub(crate) fn has_moved_away(&self, resource: &str) -> bool {
        let record = self.records.get(resource);
        let last = record.and_then(|record| record.operations.get(&last_id(resource)));
        last.is_some_and(|op| {
            op.operation == "migrate_to" && op.result.as_ref().is_some_and(|r| r.code == code::OK)
        })
    }

    /// Records that an operation is about to begin.
    pub(crate) fn begin(&mut self, node: &str, operation: &Operation, at_s: u64) {
        if let Some((action, is_owed)) = owed_notification(operation) {
            self.resource_entry(operation).untold.insert(action.to_owned(), is_owed);
        }
        if is_recorded(operation) {
            let record = pending_record(node, operation, at_s);
            self.resource_entry(operation).operations.insert(pending_id(operation), record);
        }
    }

    /// The record of the operation's resource, created if necessary and updated with its agent.
    fn resource_entry(&mut self, operation: &Operation) -> &mut ResourceRecord {
        let entry = self.records.entry(operation.resource.clone()).or_default();

        let Agent { class, provider, name } = operation.agent.clone();
        entry.class = class;
        entry.provider = provider;
        entry.agent = name;
        if let Some(container) = param(operation, "CRM_meta_container") {
            entry.container = Some(container.to_owned());
        }
        entry
    }

    /// Records a result; returns the changes of the CIB, if any are needed.
    pub(crate) fn record(
        &mut self,
        node: &NodeIdentity,
        report: &WireReport,
        traits: Option<&AgentTraits>,
    ) -> Vec<Update> {
        let operation = &report.operation;
        if !is_recorded(operation) {
            return Vec::new();
        }

        let entry = self.resource_entry(operation);
        let forget = |id: String| Update::ForgetOperation {
            node: node.id.clone(),
            resource: operation.resource.clone(),
            id,
        };

        // Remove the entry that `begin` made, unless another request has replaced it.
        let pending = pending_id(operation);
        let is_own = |op: &OperationRecord| op.result.is_none() && op.key == operation.tag;
        let mut must_forget_pending = entry.operations.get(&pending).is_some_and(is_own);
        if must_forget_pending {
            entry.operations.remove(&pending);
        }

        let mut updates = Vec::new();
        // A cancelled operation gives no information about the resource.
        if report.outcome.status != Status::Cancelled {
            if let Some(since) = shutdown_lock_after(report) {
                entry.shutdown_lock = Some(since);
            } else if entry.shutdown_lock.is_some() {
                entry.shutdown_lock = Some(RELEASED);
            }

            // Recorded as a start, a reload would make a promoted instance look unpromoted until
            // its next monitor. A plan made in that time could promote another instance without
            // demoting this one. The role is read before the monitors that show it are removed.
            let mut record = finished_record(report, traits);
            if operation.is_reload() && succeeded(report) && is_promoted(&operation.resource, entry)
            {
                "promote".clone_into(&mut record.operation);
            }

            let ended_monitors = remove_ended_monitors(entry, report);
            updates.extend(ended_monitors.into_iter().map(forget));

            let mut changed = BTreeMap::from([(operation_id(operation), record.clone())]);
            if failed(report) {
                changed.insert(last_failure_id(&operation.resource), record);
            }
            // The result of a monitor overwrites its pending entry.
            if changed.contains_key(&pending) {
                must_forget_pending = false;
            }
            entry.operations.extend(changed.clone());

            let changed = ResourceRecord { operations: changed, ..entry.clone() };
            let changed = BTreeMap::from([(operation.resource.clone(), changed)]);
            updates.push(Update::History(node.clone(), changed));
        }

        if must_forget_pending {
            updates.push(forget(pending));
        }
        if operation.action == "stop" && succeeded(report) {
            updates.extend(self.take_abandoned(&operation.resource).into_iter().map(forget));
        }
        updates
    }

    /// Removes the abandoned operations of a stopped resource, and returns their ids. They would make it
    /// count as active, and every plan would stop it again.
    fn take_abandoned(&mut self, resource: &str) -> Vec<String> {
        let Some(entry) = self.records.get_mut(resource) else { return Vec::new() };

        let mut ids = Vec::new();
        for (id, op) in &entry.operations {
            if op.result.is_none() && self.abandoned.remove(&op.key) {
                ids.push(id.clone());
            }
        }
        entry.operations.retain(|id, _| !ids.contains(id));
        ids
    }

    /// Takes over the parameter digests that a tool has edited in the CIB. Only entries that still
    /// refer to the same call are changed.
    pub(crate) fn adopt_digests(&mut self, edited: &BTreeMap<String, ResourceRecord>) {
        let call = |op: &OperationRecord| op.result.as_ref().map(|result| result.call);
        for (resource, record) in &mut self.records {
            let Some(edited) = edited.get(resource) else { continue };
            for (id, own) in &mut record.operations {
                let Some(new) = edited.operations.get(id) else { continue };
                if new.key == own.key && call(new) == call(own) {
                    own.digest.clone_from(&new.digest);
                    own.restart.clone_from(&new.restart);
                    own.secure.clone_from(&new.secure);
                }
            }
        }
    }

    /// The resources in this history.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &String> {
        self.records.keys()
    }

    /// Removes a resource's history except for its in-flight operations, and returns those.
    pub(crate) fn forget(&mut self, resource: &str) -> Option<History> {
        let entry = self.records.get_mut(resource)?;
        entry.operations.retain(|_, op| op.result.is_none());
        if entry.operations.is_empty() {
            self.records.remove(resource);
            return None;
        }
        Some(History::from(BTreeMap::from([(resource.to_owned(), entry.clone())])))
    }

    /// Forgets the last failure of a resource; returns the change of the CIB, if there was one.
    pub(crate) fn forget_failure(&mut self, node: String, resource: String) -> Option<Update> {
        let id = last_failure_id(&resource);
        self.records.get_mut(&resource)?.operations.remove(&id)?;
        Some(Update::ForgetOperation { node, resource, id })
    }

    /// Marks the failures of a resource, or of all its instances, as exempt from fencing. Returns the changed
    /// entries, if any.
    pub(crate) fn hold(&mut self, resource: &str, reason: &str) -> Option<History> {
        let mut changed = BTreeMap::new();
        for (name, entry) in &mut self.records {
            if base_name(name) != resource {
                continue;
            }

            let mut held = BTreeMap::new();
            for (id, op) in &mut entry.operations {
                let expected = Tag::parse(&op.key).map_or(0, |tag| tag.target_rc);
                let Some(result) = &mut op.result else { continue };
                let has_failed = result.status != Status::Done.number() || result.code != expected;
                if !has_failed || op.fence_held {
                    continue;
                }

                let failure = if result.reason.is_empty() { "it failed" } else { &result.reason };
                result.reason = format!("{failure}; {reason}");
                op.fence_held = true;
                held.insert(id.clone(), op.clone());
            }

            if !held.is_empty() {
                let record = ResourceRecord { operations: held, ..entry.clone() };
                changed.insert(name.clone(), record);
            }
        }
        (!changed.is_empty()).then_some(History::from(changed))
    }

    /// Builds the operation for an injected failure, if the node has the resource. A stopped or stopping
    /// resource cannot fail, because it would then count as active.
    pub(crate) fn simulate_failure(&self, resource: &str) -> Option<Operation> {
        let ResourceRecord { class, provider, agent, operations, .. } =
            self.records.get(resource)?.clone();
        let is_stop = |id: &str| operations.get(id).is_some_and(|last| last.operation == "stop");
        if is_stop(&last_id(resource)) || is_stop(&format!("{resource}_stop_0")) {
            return None;
        }

        let tag = Tag { action: 0, transition: 0, target_rc: code::OK, uuid: String::new() };
        Some(Operation {
            resource: resource.to_owned(),
            action: SIMULATED.to_owned(),
            interval_ms: 0,
            timeout_ms: 0,
            start_delay_ms: 0,
            agent: Agent { class, provider, name: agent },
            params: Vec::new(),
            tag: tag.to_string(),
        })
    }

    /// Marks a promoted clone instance's post-notification as outstanding again, if it had been sent. Returns
    /// the changed entries.
    pub(crate) fn renotify(&mut self, resource: &str) -> Option<History> {
        let entry = self.records.get_mut(resource)?;
        let last = entry.operations.get(&last_id(resource))?;
        if last.operation != "promote" {
            return None;
        }

        let is_owed = entry.untold.get_mut("promote")?;
        if *is_owed {
            return None;
        }
        *is_owed = true;

        let record = ResourceRecord { operations: BTreeMap::new(), ..entry.clone() };
        Some(History::from(BTreeMap::from([(resource.to_owned(), record)])))
    }

    /// Forgets a recurring operation; returns the change of the CIB.
    pub(crate) fn remove_recurring(&mut self, node_id: String, operation: &Operation) -> Update {
        let id = operation_id(operation);
        if let Some(resource) = self.records.get_mut(&operation.resource) {
            resource.operations.remove(&id);
        }
        Update::ForgetOperation { node: node_id, resource: operation.resource.clone(), id }
    }

    /// Converts the history to a CIB update.
    pub(crate) fn into_update(self, node: NodeIdentity) -> Update {
        Update::History(node, self.records)
    }
}

/// Removes the entries of the monitors that the reported operation has ended. Returns their ids.
fn remove_ended_monitors(entry: &mut ResourceRecord, report: &WireReport) -> Vec<String> {
    let operation = &report.operation;
    let have_ended = match operation.action.as_str() {
        // A monitor that failed before would count again once the resource is started.
        "stop" => succeeded(report),
        // After a failed migration the resource stays, so the next plan must see that it is not
        // monitored.
        "migrate_to" => !succeeded(report),
        action => ends_monitors(action),
    };
    if !have_ended {
        return Vec::new();
    }

    // After other actions, a pending monitor is kept: it reports its own end, or was requested
    // later.
    let includes_pending = matches!(operation.action.as_str(), "stop" | "migrate_to");
    let prefix = format!("{}_monitor_", operation.resource);
    let has_ended = |id: &String, op: &mut OperationRecord| {
        id.starts_with(&prefix) && (includes_pending || op.result.is_some())
    };
    entry.operations.extract_if(.., has_ended).map(|(id, _)| id).collect()
}

/// Whether the last operation or a recurring monitor shows that the resource is promoted.
fn is_promoted(resource: &str, entry: &ResourceRecord) -> bool {
    let failure = last_failure_id(resource);
    entry.operations.iter().filter(|(id, _)| **id != failure).any(|(_, op)| {
        let result = op.result.as_ref().filter(|result| result.status == Status::Done.number());
        let code = result.map(|result| result.code);
        matches!(
            (op.operation.as_str(), code),
            ("promote", Some(code::OK))
                | ("monitor", Some(code::PROMOTED | code::DEGRADED_PROMOTED))
        )
    })
}

/// The time of the resource's shutdown lock on this node, if the operation affects it. A stop sets the lock,
/// which holds until the resource is started here again or a probe finds it running. Even a failed start
/// releases it.
fn shutdown_lock_after(report: &WireReport) -> Option<u64> {
    let since = param(&report.operation, SHUTDOWN_LOCK)?;
    let is_locked = match report.operation.action.as_str() {
        "stop" => succeeded(report),
        "monitor" => report.outcome.code == code::NOT_RUNNING,
        _ => false,
    };
    Some(if is_locked { since.parse().unwrap_or(RELEASED) } else { RELEASED })
}

/// Whether the result is the one that the transition key expects. A degraded result counts as success.
pub(crate) fn succeeded(report: &WireReport) -> bool {
    let code = match report.outcome.code {
        code::DEGRADED => code::OK,
        code::DEGRADED_PROMOTED => code::PROMOTED,
        code => code,
    };
    report.outcome.status == Status::Done
        && Tag::parse(&report.operation.tag).is_none_or(|tag| tag.target_rc == code)
}

/// Whether an operation failed. An unexpected probe result is not a failure.
fn failed(report: &WireReport) -> bool {
    finding(report).is_none() && !succeeded(report)
}

/// The resource state found by a probe.
pub(crate) fn finding(report: &WireReport) -> Option<&'static str> {
    let WireReport { operation, outcome, .. } = report;
    if outcome.status != Status::Done {
        return None;
    }
    crm_history::finding(&operation.action, operation.interval_ms, outcome.code)
}

/// Describes an unexpected result.
pub(crate) fn unexpected(report: &WireReport) -> String {
    let WireReport { node, operation, outcome, .. } = report;
    let Operation { action, resource, .. } = operation;
    match (finding(report), outcome.status) {
        (Some(state), _) => format!("{resource} was found {state} on {node}"),
        (None, Status::Cancelled) => format!("{action} of {resource} on {node} was cancelled"),
        (None, _) => format!("{action} of {resource} on {node} failed"),
    }
}

pub(crate) fn is_probe(operation: &Operation) -> bool {
    operation.action == "monitor" && operation.interval_ms == 0
}

/// The id of a finished operation's entry. Each recurring operation has its own; all others share
/// the entry of the last operation. An injected failure must not overwrite that entry, which
/// records whether the resource is promoted.
fn operation_id(operation: &Operation) -> String {
    if operation.action == SIMULATED {
        last_failure_id(&operation.resource)
    } else if operation.interval_ms > 0 {
        format!("{}_{}_{}", operation.resource, operation.action, operation.interval_ms)
    } else {
        last_id(&operation.resource)
    }
}

fn last_id(resource: &str) -> String {
    format!("{resource}_last_0")
}

fn last_failure_id(resource: &str) -> String {
    format!("{resource}_last_failure_0")
}

/// The id of an in-flight operation's entry. It is separate from the last operation's entry, which determines
/// the resource state until the new one has ended.
fn pending_id(operation: &Operation) -> String {
    let Operation { resource, action, interval_ms, .. } = operation;
    match action.as_str() {
        "monitor" => operation_id(operation),
        // The DC requested it as `reload-agent`, and it was renamed for an agent before OCF 1.1.
        "reload" => format!("{resource}_reload-agent_{interval_ms}"),
        _ => format!("{resource}_{action}_{interval_ms}"),
    }
}

/// Whether the operation gets a history entry.
fn is_recorded(operation: &Operation) -> bool {
    !matches!(operation.action.as_str(), "notify" | "meta-data" | "validate-all")
}

/// How the operation changes the post-notifications that a clone is owed: the action that they
/// announce, and whether they are owed from now on.
///
/// A start or promotion of a clone with notifications makes them owed, and the post-notification
/// settles that. If the transition is aborted between the two, the next plan sends it.
fn owed_notification(operation: &Operation) -> Option<(&str, bool)> {
    let meta = |name: &str| param(operation, name).unwrap_or_default();
    let (action, is_owed) = match operation.action.as_str() {
        "notify" if meta("CRM_meta_notify_type") == "post" => {
            (meta("CRM_meta_notify_operation"), false)
        }
        action if meta("CRM_meta_notify") == "true" => (action, true),
        _ => return None,
    };
    matches!(action, "start" | "promote").then_some((action, is_owed))
}

/// The value of a parameter or meta-attribute.
fn param<'a>(operation: &'a Operation, name: &str) -> Option<&'a str> {
    let (_, value) = operation.params.iter().find(|(known, _)| known == name)?;
    Some(value)
}

/// The entry of an operation that has no result yet.
fn pending_record(node: &str, operation: &Operation, at_s: u64) -> OperationRecord {
    let Operation { action, interval_ms, tag, params, .. } = operation;
    let meta = |name: &str| param(operation, name).map(str::to_owned);
    OperationRecord {
        operation: action.clone(),
        interval_ms: *interval_ms,
        key: tag.clone(),
        on_node: node.to_owned(),
        migrate_source: meta("CRM_meta_migrate_source"),
        migrate_target: meta("CRM_meta_migrate_target"),
        digest: operation_digest(params, *interval_ms),
        restart: None,
        secure: None,
        started_s: at_s,
        result: None,
        fence_held: meta(FENCE_HELD).is_some(),
    }
}

/// The action name used in the history and the fail counts. As in Pacemaker, a reload counts as a start with
/// the new parameters, or as a probe if its agent returned no result.
pub(crate) fn recorded_action(report: &WireReport) -> &str {
    match (report.operation.is_reload(), report.outcome.status) {
        (true, Status::Done) => "start",
        (true, _) => "monitor",
        (false, _) => &report.operation.action,
    }
}

/// The entry of an operation that has ended.
fn finished_record(report: &WireReport, traits: Option<&AgentTraits>) -> OperationRecord {
    let WireReport { node, operation, call, outcome, started_s, ran_ms, queued_ms } = report;
    let mut record = pending_record(node, operation, *started_s);
    recorded_action(report).clone_into(&mut record.operation);

    // With these digests, a later plan decides how to apply changed parameters to the resource.
    let may_be_active = matches!(
        record.operation.as_str(),
        "start" | "monitor" | "promote" | "demote" | "migrate_from"
    );
    if may_be_active && let Some(traits) = traits {
        record.restart = traits.restart_digest(&operation.params, operation.interval_ms);
        record.secure = traits.secure_digest(&operation.params, operation.interval_ms);
    }

    record.result = Some(OperationResult {
        call: *call,
        code: outcome.code,
        status: outcome.status.number(),
        reason: outcome.reason.clone(),
        ran_ms: *ran_ms,
        queued_ms: *queued_ms,
    });
    record
}

/// A transition key: `ACTION:TRANSITION:EXPECTED-CODE:DC-UUID`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tag {
    pub(crate) action: u32,
    pub(crate) transition: u32,
    pub(crate) target_rc: i32,
    pub(crate) uuid: String,
}

impl Tag {
    pub(crate) fn parse(text: &str) -> Option<Tag> {
        let mut parts = text.splitn(4, ':');
        Some(Tag {
            action: parts.next()?.parse().ok()?,
            transition: parts.next()?.parse().ok()?,
            target_rc: parts.next()?.parse().ok()?,
            uuid: parts.next()?.to_owned(),
        })
    }
}

impl std::fmt::Display for Tag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}:{}", self.action, self.transition, self.target_rc, self.uuid)
    }
}

#[cfg(test)]
mod tests {
    use crm_executor::Outcome;

    use super::*;

    /// The name under which the last of these operations is recorded. Each is an action, its interval and its
    /// exit code.
    fn recorded(operations: &[(&str, u64, i32)]) -> String {
        let node = NodeIdentity { id: "1".to_owned(), name: "a".to_owned() };
        let mut history = History::default();
        for (call, (action, interval_ms, code)) in (1..).zip(operations) {
            let target_rc = if *interval_ms > 0 { *code } else { code::OK };
            let operation = Operation {
                resource: "db".to_owned(),
                action: (*action).to_owned(),
                interval_ms: *interval_ms,
                timeout_ms: 1000,
                start_delay_ms: 0,
                agent: Agent { class: "ocf".to_owned(), provider: None, name: "db".to_owned() },
                params: Vec::new(),
                tag: Tag { action: call, transition: 1, target_rc, uuid: "dc".to_owned() }
                    .to_string(),
            };
            let report = WireReport {
                node: node.name.clone(),
                operation,
                call,
                outcome: Outcome::done(*code),
                started_s: 0,
                ran_ms: 0,
                queued_ms: 0,
            };
            history.record(&node, &report, None);
        }
        history.records["db"].operations["db_last_0"].operation.clone()
    }

    #[test]
    fn a_reload_keeps_the_promoted_role() {
        let [start, promote, demote, reload] =
            ["start", "promote", "demote", "reload-agent"].map(|action| (action, 0, code::OK));
        assert_eq!(recorded(&[start, promote, reload]), "promote");
        assert_eq!(recorded(&[start, promote, reload, reload]), "promote");
        assert_eq!(recorded(&[("monitor", 0, code::PROMOTED), reload]), "promote");
        assert_eq!(recorded(&[start, ("monitor", 1000, code::PROMOTED), reload]), "promote");
        assert_eq!(recorded(&[start, reload]), "start");
        assert_eq!(
            recorded(&[promote, ("monitor", 1000, code::PROMOTED), demote, reload]),
            "start"
        );
        assert_eq!(recorded(&[promote, ("reload-agent", 0, code::ERROR)]), "start");
    }
}
