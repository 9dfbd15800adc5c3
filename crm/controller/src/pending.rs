//! In-flight operations, from any transition.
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
const BUSY: Duration = Duration::from_secs(5);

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
    /// Requested by an earlier transition or another DC.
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
        let (tag, action) = (what.tag.clone(), Some(action));
        let operation = PendingOperation { to, what, deadline, action, carried: false, since: now };
        self.0.insert(tag, operation);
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
    pub(crate) fn lost(&mut self, nodes: &[NodeId]) -> Vec<PendingOperation> {
        self.0.extract_if(.., |_, operation| nodes.contains(&operation.to)).map(|f| f.1).collect()
    }

    /// Drops the in-flight operations on this remote node. Returns whether there were any.
    pub(crate) fn unanswered(&mut self, remote: &str) -> bool {
        self.0.extract_if(.., |_, operation| operation.what.node == remote).count() > 0
    }

    /// In a new view, each member has reported its in-flight operations. Returns all others: their results
    /// were lost, or they will never start.
    pub(crate) fn forgotten<'a>(
        &mut self,
        busy: impl Fn(NodeId) -> Option<&'a [InFlightOperation]>,
    ) -> Vec<PendingOperation> {
        let unknown = |tag: &str, operation: &PendingOperation| {
            busy(operation.to).is_some_and(|all| all.iter().all(|what| what.tag != tag))
        };
        self.0.extract_if(.., |tag, operation| unknown(tag, operation)).map(|f| f.1).collect()
    }

    /// Removes and returns the operations that have timed out.
    pub(crate) fn late(&mut self, now: Instant) -> Vec<PendingOperation> {
        self.0.extract_if(.., |_, operation| operation.deadline <= now).map(|f| f.1).collect()
    }

    /// Detaches from the finished transition; its operations continue.
    pub(crate) fn release(&mut self) {
        for operation in self.0.values_mut() {
            operation.action = None;
            operation.carried = true;
        }
    }

    /// Finds the actions of a new transition that are already in flight. An action that follows another one
    /// on the same resource does not qualify, and must be executed again.
    pub(crate) fn adopt(&mut self, transition: &Transition) -> Vec<u32> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let index = Index::new(transition);
        let mut adopted = Vec::new();
        for operation in self.0.values_mut() {
            let candidates = index.by_resource.get(operation.what.resource.as_str());
            let fits = |ix: &&usize| {
                let action = &transition.synapses[**ix].action;
                is_same(&operation.what, action) && index.comes_first(**ix, &operation.what)
            };
            let Some(ix) = candidates.and_then(|list| list.iter().find(fits)) else { continue };
            let id = transition.synapses[*ix].action.id;
            if !adopted.contains(&id) {
                operation.action = Some(id);
                adopted.push(id);
            }
        }
        adopted
    }

    /// Detaches operations with a start delay from their transition. Returns the actions that count as done.
    pub(crate) fn release_delayed(&mut self) -> Vec<u32> {
        let delayed = self.0.values_mut().filter(|operation| operation.what.is_delayed());
        delayed.filter_map(|operation| operation.action.take()).collect()
    }

    /// Per node name, the number of operations that count towards its limit, and the time at which the next
    /// one stops counting. Remote connection attempts are counted separately (`true`).
    pub(crate) fn busy(&self, now: Instant) -> BTreeMap<(&str, bool), (usize, Instant)> {
        let mut busy = BTreeMap::new();
        for operation in self.0.values().filter(|operation| !operation.what.is_delayed()) {
            let until = operation.since + BUSY;
            if now < until {
                let kind = (&*operation.what.node, operation.what.connects());
                let (count, first) = busy.entry(kind).or_insert((0, until));
                (*count, *first) = (*count + 1, until.min(*first));
            }
        }
        busy
    }

    /// When all operations have run for so long that they are mostly waiting.
    pub(crate) fn all_waiting_at(&self) -> Option<Instant> {
        self.0.values().map(|operation| operation.since + BUSY).max()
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
            let leaving = action.on_node.as_deref();
            return self
                .0
                .values()
                .any(|f| f.what.arrives_on().is_some_and(|n| Some(n) == leaving));
        }
        let waits_for = |f: &PendingOperation| {
            let earlier = f.carried && f.action != Some(action.id) && !f.what.is_delayed();
            (earlier && concerns(&f.what, action)) || crosses(&f.what, action)
        };
        !mutant(Mutant::NoLanes) && self.0.values().any(waits_for)
    }

    /// The number of in-flight operations that the current transition does not count itself.
    pub(crate) fn apart(&self) -> usize {
        self.0.values().filter(|f| f.action.is_none() && !f.what.is_delayed()).count()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.values().all(|f| f.what.is_delayed())
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.values().map(|f| f.deadline).min()
    }
}

/// An index of a transition.
struct Index<'a> {
    transition: &'a Transition,
    by_resource: BTreeMap<&'a str, Vec<usize>>,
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

    /// Whether no earlier action changes the same resource.
    fn comes_first(&self, ix: usize, what: &InFlightOperation) -> bool {
        let (mut seen, mut todo) = (BTreeSet::new(), vec![ix]);
        while let Some(at) = todo.pop() {
            for input in &self.transition.synapses[at].inputs {
                let Some(before) = self.by_action.get(input).filter(|b| seen.insert(**b)) else {
                    continue;
                };
                let action = &self.transition.synapses[*before].action;
                if concerns(what, action) && changes(action) {
                    return false;
                }
                todo.push(*before);
            }
        }
        true
    }
}

/// Whether the action changes the resource or its recorded state.
fn changes(action: &Action) -> bool {
    !matches!(&*action.operation, "monitor" | "notify" | "cancel" | "clear_failcount")
}

/// Whether the action matches an in-flight operation, including the expected result.
fn is_same(what: &InFlightOperation, action: &Action) -> bool {
    // Notifications differ in their content, which changes with the plan.
    let kind = match &*action.operation {
        "notify" => return false,
        "lrm_delete" => "delete",
        kind => kind,
    };
    let there = action.on_node.as_deref() == Some(&*what.node);
    let expected = action.attribute("CRM_meta_op_target_rc").and_then(|rc| rc.parse().ok());
    let target_rc = Tag::parse(&what.tag).map(|tag| tag.target_rc);
    kind == what.action
        && there
        && target_rc == Some(expected.unwrap_or(0))
        && InFlightOperation::of_action(action, String::new())
            .is_some_and(|new| new.interval_ms == what.interval_ms && new.digest == what.digest)
}

/// Whether one of the two changes the connection to a remote node while the other runs on that node. The plan
/// orders some of these cases, but not those that depend on the connection host.
fn crosses(what: &InFlightOperation, action: &Action) -> bool {
    let changes = |name: &str| matches!(name, "start" | "stop" | "migrate_to" | "migrate_from");
    let connection = action.resource.as_ref().filter(|r| {
        (&*r.class, r.provider.as_deref(), &*r.agent) == ("ocf", Some("pacemaker"), "remote")
    });
    let is_affected = |node: &str| {
        node == what.node || (what.arrives_on() == Some(node) && &*action.operation == "stop")
    };
    let connects = connection.is_some_and(|r| is_affected(&r.id)) && changes(&action.operation);
    let connected = action.on_node.as_deref() == Some(&*what.resource)
        && changes(&what.action)
        && what.is_connection();
    (connects && !what.is_delayed()) || connected
}

/// Whether an action concerns the same resource as an in-flight operation. Instances of an anonymous clone
/// are independent, except that the number of promoted ones is limited.
fn concerns(what: &InFlightOperation, action: &Action) -> bool {
    let Some(resource) = action.resource.as_ref().filter(|r| *r.id == *what.resource) else {
        return false;
    };
    let there = action.on_node.as_deref() == Some(&*what.node);
    let both_promote = what.action == "promote" && *action.operation == *"promote";
    let apart = what.instance && resource.long_id.is_some();
    there || both_promote || !(apart || what.is_local())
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
        assert_eq!(pending.apart(), 1);
    }

    #[test]
    fn nothing_waits_for_a_monitor_whose_first_run_is_delayed() {
        let mut monitor = action(1, "monitor", "n1", false);
        monitor.attributes.push(("CRM_meta_interval".into(), "10000".into()));
        monitor.attributes.push(("CRM_meta_start_delay".into(), "60000".into()));
        let mut pending = in_flight(&monitor);
        assert!(!pending.holds(&action(2, "stop", "n1", false)));
        assert!(pending.is_empty() && pending.apart() == 0 && pending.busy(Instant(0)).is_empty());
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
