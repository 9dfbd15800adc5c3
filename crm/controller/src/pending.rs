//! The DC's table of in-flight operations, from any transition.
//!
//! An aborted transition leaves its operations in flight, and the next one is planned immediately. If it
//! contains an action that matches such an operation, that action takes over the result (it *adopts* the
//! operation). All other actions on the same resource wait until the operation has ended.
//! [`crate::barrier`] orders the actions of other resources.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crm_graph::{Action, Transition};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use crate::InFlightOperation;
use crate::history::Tag;

/// An operation that runs longer than this is mostly waiting. It no longer counts towards its node's limit,
/// so that slow starts do not delay the recovery of other resources.
pub(crate) const COUNTS_AS_BUSY_FOR: Duration = Duration::from_secs(5);

/// The DC's record of an in-flight operation.
#[derive(Clone, Debug)]
pub(crate) struct PendingOperation {
    /// The executing node.
    pub(crate) to: NodeId,
    pub(crate) what: InFlightOperation,
    /// The time at which the operation is considered lost.
    pub(crate) deadline: Instant,
    /// The action of the current transition that waits for its result.
    pub(crate) action: Option<u32>,
    /// Whether an earlier transition or another DC requested the operation.
    carried: bool,
    /// The time at which the DC learned of the operation.
    since: Instant,
}

/// All in-flight operations, by transition key.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingOperations(BTreeMap<String, PendingOperation>);

impl PendingOperations {
    /// Records an operation requested by the current transition.
    pub(crate) fn begin(
        &mut self,
        now: Instant,
        to: NodeId,
        what: InFlightOperation,
        deadline: Instant,
        action: u32,
    ) {
        let operation = PendingOperation {
            to,
            what,
            deadline,
            action: Some(action),
            carried: false,
            since: now,
        };
        self.0.insert(operation.what.tag.clone(), operation);
    }

    /// Records an in-flight operation reported by a member, unless it is already known.
    pub(crate) fn learn(
        &mut self,
        now: Instant,
        to: NodeId,
        what: InFlightOperation,
        deadline: Instant,
    ) {
        let tag = what.tag.clone();
        let operation =
            PendingOperation { to, what, deadline, action: None, carried: true, since: now };
        self.0.entry(tag).or_insert(operation);
    }

    pub(crate) fn contains(&self, tag: &str) -> bool {
        self.0.contains_key(tag)
    }

    /// Removes a finished operation.
    pub(crate) fn end(&mut self, tag: &str) -> Option<PendingOperation> {
        self.0.remove(tag)
    }

    /// Removes and returns the operations on lost nodes, which will never be answered.
    pub(crate) fn remove_on_members(&mut self, nodes: &[NodeId]) -> Vec<PendingOperation> {
        self.remove_where(|operation| nodes.contains(&operation.to))
    }

    /// Drops the in-flight operations on this remote node. Returns whether there were any.
    pub(crate) fn remove_on_remote(&mut self, remote: &str) -> bool {
        !self.remove_where(|operation| operation.what.node == remote).is_empty()
    }

    /// Removes and returns the operations that their members did not list in their join messages:
    /// the results were lost, or the operations will never start. `in_flight_on` returns a member's
    /// list.
    pub(crate) fn remove_unlisted<'a>(
        &mut self,
        in_flight_on: impl Fn(NodeId) -> Option<&'a [InFlightOperation]>,
    ) -> Vec<PendingOperation> {
        self.remove_where(|operation| {
            let Some(listed) = in_flight_on(operation.to) else { return false };
            !listed.iter().any(|other| other.tag == operation.what.tag)
        })
    }

    /// Removes and returns the operations that have timed out.
    pub(crate) fn remove_overdue(&mut self, now: Instant) -> Vec<PendingOperation> {
        self.remove_where(|operation| operation.deadline <= now)
    }

    fn remove_where(
        &mut self,
        matches: impl Fn(&PendingOperation) -> bool,
    ) -> Vec<PendingOperation> {
        let removed = self.0.extract_if(.., |_, operation| matches(operation));
        removed.map(|(_, operation)| operation).collect()
    }

    /// Detaches all operations from their aborted transition. They keep running.
    pub(crate) fn release(&mut self) {
        for operation in self.0.values_mut() {
            operation.action = None;
            operation.carried = true;
        }
    }

    /// Attaches in-flight operations to the matching actions of a new transition, and returns the
    /// ids of those actions. An action that follows another change of the same resource does not
    /// qualify, and must be executed again.
    pub(crate) fn adopt(&mut self, transition: &Transition) -> Vec<u32> {
        if self.0.is_empty() {
            return Vec::new();
        }

        let index = Index::new(transition);
        let mut adopted = Vec::new();
        for operation in self.0.values_mut() {
            let Some(id) = index.matching_action(&operation.what) else { continue };
            if !adopted.contains(&id) {
                operation.action = Some(id);
                adopted.push(id);
            }
        }
        adopted
    }

    /// Detaches operations with a start delay from their transition. Returns the actions that count as done.
    pub(crate) fn release_delayed(&mut self) -> Vec<u32> {
        let mut done = Vec::new();
        for operation in self.0.values_mut() {
            if operation.what.is_delayed()
                && let Some(id) = operation.action.take()
            {
                done.push(id);
            }
        }
        done
    }

    /// The operations that count towards each node's action limit.
    ///
    /// The key is the node's name, and whether the operations connect to remote nodes, which are
    /// counted separately. The value is their number, and the time at which the first of them stops
    /// counting.
    pub(crate) fn busy(&self, now: Instant) -> BTreeMap<(&str, bool), (usize, Instant)> {
        let mut busy = BTreeMap::new();
        for operation in self.0.values() {
            let counts_until = operation.since + COUNTS_AS_BUSY_FOR;
            if operation.what.is_delayed() || counts_until <= now {
                continue;
            }

            let key = (&*operation.what.node, operation.what.connects());
            let (count, first_end) = busy.entry(key).or_insert((0, counts_until));
            *count += 1;
            *first_end = counts_until.min(*first_end);
        }
        busy
    }

    /// The time from which no operation counts towards a limit any more; see [`COUNTS_AS_BUSY_FOR`].
    pub(crate) fn all_waiting_at(&self) -> Option<Instant> {
        self.0.values().map(|operation| operation.since + COUNTS_AS_BUSY_FOR).max()
    }

    /// Both nodes of each in-flight live migration.
    pub(crate) fn migrating(&self) -> impl Iterator<Item = &str> {
        self.0.values().filter_map(|operation| operation.what.migrates_between()).flatten()
    }

    /// The operations that an earlier transition or another DC has requested.
    pub(crate) fn carried(&self) -> impl Iterator<Item = &PendingOperation> {
        self.0.values().filter(|operation| operation.carried)
    }

    /// Whether the action must wait for an earlier in-flight operation.
    pub(crate) fn holds(&self, action: &Action) -> bool {
        // A resource that arrives on a node after its shutdown would run there unnoticed.
        if &*action.operation == "do_shutdown" {
            let Some(leaving) = action.on_node.as_deref() else { return false };
            return self.0.values().any(|operation| operation.what.arrives_on() == Some(leaving));
        }
        if mutant(Mutant::NoLanes) {
            return false;
        }

        self.0.values().any(|operation| {
            let is_adopted = operation.action == Some(action.id);
            let is_earlier = operation.carried && !is_adopted && !operation.what.is_delayed();
            (is_earlier && concerns_same_resource(&operation.what, action))
                || conflicts_over_connection(&operation.what, action)
        })
    }

    /// The number of operations that belong to no action of the current transition, except those
    /// with a start delay.
    pub(crate) fn count_unattached(&self) -> usize {
        let unattached = self.0.values().filter(|operation| operation.action.is_none());
        unattached.filter(|operation| !operation.what.is_delayed()).count()
    }

    /// Whether nothing is in flight, except operations with a start delay, which nothing waits for.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.values().all(|operation| operation.what.is_delayed())
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.values().map(|operation| operation.deadline).min()
    }
}

/// Looks up positions in a transition's list of synapses.
struct Index<'a> {
    transition: &'a Transition,
    /// By resource id.
    by_resource: BTreeMap<&'a str, Vec<usize>>,
    /// By action id.
    by_action: BTreeMap<u32, usize>,
}

impl<'a> Index<'a> {
    fn new(transition: &'a Transition) -> Index<'a> {
        let mut by_resource: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        let mut by_action = BTreeMap::new();
        for (ix, synapse) in transition.synapses.iter().enumerate() {
            by_action.insert(synapse.action.id, ix);
            if let Some(resource) = &synapse.action.resource {
                by_resource.entry(&resource.id).or_default().push(ix);
            }
        }
        Index { transition, by_resource, by_action }
    }

    /// The id of the first action that may adopt the operation.
    fn matching_action(&self, what: &InFlightOperation) -> Option<u32> {
        for &ix in self.by_resource.get(what.resource.as_str())? {
            let action = &self.transition.synapses[ix].action;
            if is_same_operation(what, action) && self.comes_first(ix, what) {
                return Some(action.id);
            }
        }
        None
    }

    /// Whether none of the actions that the synapse at `ix` depends on, directly or not, changes
    /// the operation's resource.
    fn comes_first(&self, ix: usize, what: &InFlightOperation) -> bool {
        let mut seen = BTreeSet::new();
        let mut todo = vec![ix];
        while let Some(current) = todo.pop() {
            for input in &self.transition.synapses[current].inputs {
                let Some(&before) = self.by_action.get(input) else { continue };
                if !seen.insert(before) {
                    continue;
                }

                let action = &self.transition.synapses[before].action;
                if concerns_same_resource(what, action) && changes_resource(action) {
                    return false;
                }
                todo.push(before);
            }
        }
        true
    }
}

/// Whether the action changes the resource or its recorded state.
fn changes_resource(action: &Action) -> bool {
    !matches!(&*action.operation, "monitor" | "notify" | "cancel" | "clear_failcount")
}

/// Whether the action matches an in-flight operation, including the expected result.
fn is_same_operation(what: &InFlightOperation, action: &Action) -> bool {
    // Notifications differ in their content, which changes with the plan.
    let kind = match &*action.operation {
        "notify" => return false,
        "lrm_delete" => "delete",
        kind => kind,
    };
    if kind != what.action || action.on_node.as_deref() != Some(&*what.node) {
        return false;
    }

    let planned_rc = action.attribute("CRM_meta_op_target_rc").and_then(|rc| rc.parse().ok());
    let requested_rc = Tag::parse(&what.tag).map(|tag| tag.target_rc);
    if requested_rc != Some(planned_rc.unwrap_or(0)) {
        return false;
    }

    InFlightOperation::of_action(action, String::new())
        .is_some_and(|new| new.interval_ms == what.interval_ms && new.digest == what.digest)
}

/// Whether the operation changes a remote connection that the action needs, or the other way round.
/// The plan orders some of these cases, but not those that depend on the connection host.
fn conflicts_over_connection(what: &InFlightOperation, action: &Action) -> bool {
    let starts_or_ends =
        |name: &str| matches!(name, "start" | "stop" | "migrate_to" | "migrate_from");

    // The operation changes the connection to the action's node. A connection resource has the
    // name of its remote node.
    if what.is_connection()
        && starts_or_ends(&what.action)
        && action.on_node.as_deref() == Some(&*what.resource)
    {
        return true;
    }

    // The action changes the connection to the operation's node, or closes the one to the target
    // of its migration.
    let Some(resource) = &action.resource else { return false };
    let is_connection = (&*resource.class, resource.provider.as_deref(), &*resource.agent)
        == ("ocf", Some("pacemaker"), "remote");
    if !is_connection || !starts_or_ends(&action.operation) || what.is_delayed() {
        return false;
    }

    let remote = &*resource.id;
    remote == what.node || (what.arrives_on() == Some(remote) && &*action.operation == "stop")
}

/// Whether an action concerns the same resource as an in-flight operation. Instances of an anonymous clone
/// are independent, except that the number of promoted ones is limited.
fn concerns_same_resource(what: &InFlightOperation, action: &Action) -> bool {
    let Some(resource) = &action.resource else { return false };
    if *resource.id != *what.resource {
        return false;
    }

    let is_same_node = action.on_node.as_deref() == Some(&*what.node);
    let both_promote = what.action == "promote" && &*action.operation == "promote";
    if is_same_node || both_promote {
        return true;
    }

    let are_clone_instances = what.instance && resource.long_id.is_some();
    !are_clone_instances && !what.is_local()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crm_graph::{ActionKind, Resource, Synapse};

    /// An action for `r` on a node, or for an instance of it.
    fn action(id: u32, operation: &str, node: &str, instance: bool) -> Action {
        Action {
            id,
            kind: ActionKind::Resource,
            operation: operation.into(),
            key: String::new(),
            internal_key: None,
            on_node: Some(node.into()),
            on_node_uuid: None,
            router_node: None,
            resource: Some(Arc::new(Resource {
                id: "r".into(),
                long_id: instance.then(|| "r:0".into()),
                class: "ocf".into(),
                provider: None,
                agent: "x".into(),
            })),
            attributes: vec![],
            downed: vec![],
            params: vec![],
            maintenance: vec![],
            shutdown_lock: None,
            fence: None,
            own_params: Vec::new(),
            reason: None,
        }
    }

    fn plan(actions: &[(&Action, &[u32])]) -> Transition {
        let synapse = |(action, inputs): &(&Action, &[u32])| Synapse {
            id: action.id,
            priority: 0,
            action: (*action).clone(),
            inputs: inputs.to_vec(),
        };
        Transition { synapses: actions.iter().map(synapse).collect(), ..Transition::default() }
    }

    fn in_flight(action: &Action) -> PendingOperations {
        let mut pending = PendingOperations::default();
        let what = InFlightOperation::of_action(action, "1:1:0:dc".into()).unwrap();
        pending.begin(Instant(0), NodeId(1), what, Instant(1), action.id);
        pending.release();
        pending
    }

    #[test]
    fn matching_action_adopts_the_in_flight_operation_and_others_wait() {
        let start = action(7, "start", "n1", false);
        let monitor = action(8, "monitor", "n1", false);
        let mut pending = in_flight(&action(1, "start", "n1", false));
        assert_eq!(pending.adopt(&plan(&[(&start, &[]), (&monitor, &[7])])), [7]);
        assert!(!pending.holds(&start) && pending.holds(&monitor));
        assert!(pending.holds(&action(9, "start", "n2", false)), "elsewhere as well");
        assert_eq!(pending.end("1:1:0:dc").and_then(|f| f.action), Some(7));
        assert!(!pending.holds(&monitor));
    }

    #[test]
    fn action_after_another_change_or_with_other_parameters_is_not_adopted() {
        let (stop, start) = (action(6, "stop", "n1", false), action(7, "start", "n1", false));
        let mut pending = in_flight(&start);
        assert!(pending.adopt(&plan(&[(&stop, &[]), (&start, &[6])])).is_empty());
        let mut other = start.clone();
        other.attributes.push(("ip".into(), "2".into()));
        assert!(pending.adopt(&plan(&[(&other, &[])])).is_empty());
        assert!(pending.holds(&stop) && pending.holds(&other));
        assert_eq!(pending.count_unattached(), 1);
    }

    #[test]
    fn nothing_waits_for_a_monitor_whose_first_run_is_delayed() {
        let mut monitor = action(1, "monitor", "n1", false);
        monitor.attributes.push(("CRM_meta_interval".into(), "10000".into()));
        monitor.attributes.push(("CRM_meta_start_delay".into(), "60000".into()));
        let mut pending = in_flight(&monitor);
        assert!(!pending.holds(&action(2, "stop", "n1", false)));
        assert!(
            pending.is_empty()
                && pending.count_unattached() == 0
                && pending.busy(Instant(0)).is_empty()
        );
        assert_eq!(pending.adopt(&plan(&[(&monitor, &[])])), [1], "it is not requested again");
        assert_eq!(pending.release_delayed(), [1]);
        assert_eq!(pending.release_delayed(), [0; 0]);
    }

    #[test]
    fn remote_connections_are_counted_separately() {
        for (operation, connects) in [("start", true), ("monitor", true), ("stop", false)] {
            let mut connection = action(1, operation, "n1", false);
            let of = connection.resource.as_mut().map(Arc::make_mut).unwrap();
            (of.provider, of.agent) = (Some("pacemaker".into()), "remote".into());
            assert!(in_flight(&connection).busy(Instant(0)).into_keys().eq([("n1", connects)]));
        }
    }

    #[test]
    fn instances_are_independent_except_for_promotions() {
        let pending = in_flight(&action(1, "start", "n1", true));
        assert!(!pending.holds(&action(2, "start", "n2", true)));
        assert!(pending.holds(&action(3, "promote", "n1", true)));
        assert!(pending.holds(&action(4, "start", "n2", false)), "it is no longer a clone");
        let pending = in_flight(&action(1, "promote", "n1", true));
        assert!(pending.holds(&action(2, "promote", "n2", true)));
        assert!(!pending.holds(&action(3, "start", "n2", true)));
    }

    #[test]
    fn shutdown_waits_for_an_inbound_migration() {
        let mut migration = action(1, "migrate_to", "n1", false);
        migration.attributes.push(("CRM_meta_migrate_source".into(), "n1".into()));
        migration.attributes.push(("CRM_meta_migrate_target".into(), "n2".into()));
        let mut pending = in_flight(&migration);
        assert!(pending.migrating().eq(["n1", "n2"]));
        let leaves = |node| Action { resource: None, ..action(2, "do_shutdown", node, false) };
        assert!(pending.holds(&leaves("n2")) && !pending.holds(&leaves("n3")));
        pending.end("1:1:0:dc");
        assert!(!pending.holds(&leaves("n2")));
    }
}
