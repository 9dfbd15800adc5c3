//! The connection host of the remote node `far`.

use cib_model::write::{OperationRecord, OperationResult};

use super::fences::{fence_for_db, holds, with_two_fences_of_members};
use super::*;

/// An operation on the connection to `far`.
fn connection(action: &str) -> Operation {
    let (provider, name) = (Some("pacemaker".into()), "remote".into());
    let agent = Agent { class: "ocf".into(), provider, name };
    Operation { resource: "far".into(), agent, ..operation(action) }
}

fn report(operation: Operation, code: i32) -> Report {
    let (outcome, ran) = (Outcome::done(code), Duration::ZERO);
    Report { operation, call: 1, outcome, started: NOW, ran, queued: ran }
}

/// The DC's request for a member to run this operation on `far`.
fn ordered(to: u32, operation: Operation) -> Message {
    let remote = Some("far".to_owned());
    Message::Execute { to: NodeId(to), operation, remote, instance: false }
}

impl Test {
    /// Runs a successful action on the connection to `far` on the local node 2.
    fn connect(&mut self, action: &str) -> Vec<Effect> {
        let operation = connection(action);
        let (to, remote) = (NodeId(2), None);
        let order = Message::Execute { to, operation: operation.clone(), remote, instance: false };
        self.hear(1, order);
        let effects = self.handle(Input::Report(report(operation, code::OK)));
        for effect in &effects {
            if let Effect::Broadcast(message) = effect {
                self.hear(2, message.clone());
            }
        }
        effects
    }
}

/// The actions requested on `far`, with their resources.
fn asked(effects: &[Effect]) -> Vec<(&str, &str)> {
    let one = |effect| match effect {
        &Effect::ExecuteRemotely { input: crm_executor::Input::Execute(ref operation), .. } => {
            Some((operation.action.as_str(), operation.resource.as_str()))
        }
        _ => None,
    };
    effects.iter().filter_map(one).collect()
}

/// If the connection host is lost, the others must know what may be running on the remote node.
#[test]
fn all_members_know_of_a_start_on_a_remote_node_before_it_begins() {
    assert_eq!(ordered(2, operation("start")).guarantee(), Guarantee::Safe);
    assert_eq!(ordered(2, operation("stop")).guarantee(), Guarantee::Agreed);
}

#[test]
fn new_connection_probes_resources_started_by_any_member() {
    let mut test = Test::new(2);
    test.hear(1, ordered(3, operation("start")));
    test.view(&[(1, 1), (2, 2)]);
    let effects = test.connect("start");
    assert_eq!(asked(&effects), [("monitor", "db")]);
    let started = effects.iter().find_map(|effect| match effect {
        Effect::Connected { started, .. } => Some(started),
        _ => None,
    });
    assert!(started.is_some_and(|started| started.contains_key("db")), "{effects:?}");
    // No plan may be made from a CIB with the new connection and the old history.
    let at_once = effects.iter().any(|effect| match effect {
        Effect::Cib(updates) => {
            let forgets = |u: &Update| matches!(u, Update::ForgetAll { node, .. } if node == "far");
            let connects =
                |u: &Update| matches!(u, Update::History(_, all) if all.contains_key("far"));
            updates.iter().any(forgets) && updates.iter().any(connects)
        }
        _ => false,
    });
    assert!(at_once, "{effects:?}");
}

/// A plan in which node 2 connects to `far`.
fn connecting(plan: u32) -> Input {
    let Input::Planned { plan, result: Ok(mut transition), input } = stopping(plan) else {
        unreachable!("it is a plan")
    };
    let action = &mut transition.synapses[0].action;
    action.operation = "start".into();
    let of = action.resource.as_mut().map(std::sync::Arc::make_mut);
    let of = of.expect("it stops something");
    (of.id, of.provider, of.agent) = ("far".into(), Some("pacemaker".into()), "remote".into());
    Input::Planned { plan, result: Ok(transition), input }
}

/// Node 2 connects to `far` as planned, and probes `db` there. Returns the plan number.
fn connect_as_planned(test: &mut Test, now: Instant) -> u32 {
    test.hear(1, ordered(3, operation("start")));
    let plan = test.plans();
    test.controller.handle(now, connecting(plan));
    let mut effects = std::iter::from_fn(|| test.controller.poll_effect());
    let start = effects.find_map(|effect| match effect {
        Effect::Broadcast(Message::Execute { operation, .. }) => Some(operation),
        _ => None,
    });
    let message = has_ended("n2", start.expect("it is carried out"));
    test.controller.handle(now, Input::Delivered { sender: NodeId(2), message });
    assert_eq!(test.plans(), plan, "node 2 looks for db on it");
    plan
}

/// There may be hundreds of resources on the remote nodes that a lost member was connected to.
#[test]
fn remote_probe_results_share_a_plan_with_the_connection() {
    for answers in [true, false] {
        let mut test = Test::new(1);
        let plan = connect_as_planned(&mut test, NOW);
        if answers {
            test.hear(2, has_ended("far", operation("monitor")));
        } else {
            test.controller.handle_timeout(NOW + Duration::from_millis(50));
        }
        assert_eq!(test.plans(), plan + 1, "answers: {answers}");
    }
}

/// Each clone instance found there may make a member request a plan that repeats the promotion notification.
#[test]
fn requested_plan_waits_for_remote_probe_results() {
    let mut test = Test::new(1);
    let plan = connect_as_planned(&mut test, NOW);
    test.hear(3, Message::Replan { reason: "db was found".to_owned() });
    assert_eq!(test.plans(), plan, "node 2 still looks for db");
    test.hear(2, has_ended("far", operation("monitor")));
    assert_eq!(test.plans(), plan + 1);
}

/// On its own, the change would be debounced for about one planning time.
#[test]
fn a_change_of_the_configuration_does_not_delay_the_plan_for_a_new_connection() {
    let mut test = Test::new(1);
    let now = NOW + Duration::from_secs(1);
    let plan = connect_as_planned(&mut test, now);
    let change = CibChange { configuration: true, ..CibChange::default() };
    test.controller.handle(now, Input::CibChanged(change));
    assert_eq!(test.plans(), plan + 1);
}

/// Otherwise the node would be asked to stop everything, and be disconnected again.
#[test]
fn remote_node_shutdown_is_cancelled_by_a_lost_connection() {
    let mut test = Test::new(1);
    let plan = test.plans();
    let effects = test.handle(connecting(plan));
    let delete = crm_attributes::Update::new("far", "shutdown", crm_attributes::Change::Delete);
    let ends = effects.iter().position(|e| *e == Effect::Attributes(vec![delete.clone()]));
    let starts = |e: &Effect| matches!(e, Effect::Broadcast(Message::Execute { .. }));
    assert!(ends.is_some() && ends < effects.iter().position(starts), "{effects:?}");
}

#[test]
fn in_flight_operations_get_no_result_after_a_disconnect() {
    let mut test = Test::new(2);
    test.connect("start");
    let start = operation("start");
    assert_eq!(asked(&test.hear(1, ordered(2, start.clone()))), [("start", "db")]);
    let (node, reason) = ("far".to_owned(), "reset".to_owned());
    let (maintenance, claimed) = (false, false);
    let lost = Input::RemoteLost { node: node.clone(), reason, maintenance, claimed };
    let effects = test.handle(lost);
    let told = Effect::Broadcast(Message::RemoteLost { node: node.clone() });
    assert!(effects.contains(&told), "{effects:?}");
    let fails = |effect: &Effect| {
        matches!(effect, Effect::Execute(crm_executor::Input::Fail { operation, .. })
            if operation.resource == "far")
    };
    assert!(effects.iter().any(fails), "the next plan recovers the connection: {effects:?}");
    let late = Input::RemoteReport { node, report: report(start.clone(), code::OK) };
    assert!(test.handle(late).is_empty());
    let effects = test.hear(1, ordered(2, start));
    assert!(matches!(effects[..], [Effect::Broadcast(Message::Refused { .. })]), "{effects:?}");
}

/// The up and down reports for `far`.
fn reported(effects: &[Effect]) -> Vec<bool> {
    let one = |effect: &Effect| match effect {
        Effect::RemoteNode { node, up } if node == "far" => Some(*up),
        _ => None,
    };
    effects.iter().filter_map(one).collect()
}

#[test]
fn a_remote_node_is_reported_when_it_comes_up_and_when_it_is_gone() {
    let mut test = Test::new(1);
    let connects = |node: &str| has_ended(node, connection("start"));
    assert_eq!(reported(&test.hear(2, connects("n2"))), [true]);
    // A failover of the connection host is not reported as a change of the remote node.
    assert!(reported(&test.view(&[(1, 1), (3, 3)])).is_empty());
    assert!(reported(&test.hear(3, connects("n3"))).is_empty());
    let lost = || Message::RemoteLost { node: "far".to_owned() };
    assert_eq!(reported(&test.hear(3, lost())), [false]);
    assert_eq!(reported(&test.hear(3, connects("n3"))), [true]);
    assert!(reported(&test.hear(1, lost())).is_empty(), "that was an earlier connection");
}

/// Otherwise the two clusters would take turns fencing the node.
#[test]
fn remote_node_claimed_by_another_cluster_waits_for_an_operator() {
    let mut test = Test::new(2);
    test.connect("start");
    let (node, reason) = ("far".to_owned(), "another cluster".to_owned());
    let lost = Input::RemoteLost { node, reason, maintenance: false, claimed: true };
    let held = |effect: &Effect| {
        matches!(effect, Effect::Execute(crm_executor::Input::Fail { operation, .. })
            if operation.params.iter().any(|(name, _)| name == crate::history::FENCE_HELD))
    };
    let effects = test.handle(lost);
    assert!(effects.iter().any(held), "{effects:?}");
}

/// The resource is started there again each time the node returns.
#[test]
fn fence_limit_applies_to_failed_stops_on_a_remote_node() {
    let mut test = Test::new(1);
    let mut fences = 0;
    let effects = loop {
        let Message::Result { mut report } = has_ended("n2", connection("start")) else {
            unreachable!("it is a result")
        };
        report.started_s = 1000 + fences;
        test.hear(2, Message::Result { report });
        let effects = fence_for_db(&mut test, "far");
        let ticket = effects.iter().find_map(|effect| match effect {
            Effect::Fence { ticket, .. } => Some(*ticket),
            _ => None,
        });
        let Some(ticket) = ticket.filter(|_| fences < 10) else { break effects };
        fences += 1;
        test.handle(Input::Fenced(Fenced {
            tickets: vec![ticket],
            target: "far".into(),
            action: FenceAction::Reboot,
            error: None,
            client: "controller".into(),
            incarnation: None,
            outdated: false,
            is_left_off: false,
            proof: crate::Proof::Device,
        }));
    };
    assert_eq!(fences, 2, "{effects:?}");
    let is_held = |effect: &Effect| {
        matches!(effect, Effect::Broadcast(Message::Hold { to: NodeId(2), remote: Some(node), .. })
            if node == "far")
    };
    assert!(effects.iter().any(is_held), "{effects:?}");
}

/// The other members renumber the fencing record once the node is reconnected.
#[test]
fn rejoining_member_counts_remote_node_fencing_once() {
    let all = [(1, 1), (2, 2), (3, 3)];
    let fence = |incarnation| MemberFence {
        target: "far".into(),
        incarnation: Incarnation(incarnation),
        resource: "db".into(),
    };
    for (number, is_back) in [(1000, "the remote node is back"), (0, "it is not")] {
        let mut test = Test::new(2);
        test.hear(1, Message::MemberFence(fence(0)));
        test.nobody_new = false;
        test.view(&all);
        let told = Hello { member_fences: vec![(fence(number), 5)], ..hello(1, test.view) };
        test.hear(1, Message::Hello(Box::new(told)));
        test.nobody_new = true;
        let known = test.view(&all).into_iter().find_map(|effect| match effect {
            Effect::Broadcast(Message::Hello(hello)) => Some(hello.member_fences),
            _ => None,
        });
        assert_eq!(known, Some(vec![(fence(number), 5)]), "{is_back}");
    }
}

/// The previous connection host no longer maintains the history, so the fencing would stay planned and block
/// every start.
#[test]
fn block_is_sent_again_to_a_new_connection_host() {
    let mut test = with_two_fences_of_members();
    test.hear(2, has_ended("n2", connection("start")));
    assert_eq!(holds(&fence_for_db(&mut test, "far")), [(2, "db")]);
    test.hear(3, has_ended("n3", connection("migrate_from")));
    test.hear(2, Message::Replan { reason: "db is blocked on far".to_owned() });
    assert_eq!(holds(&fence_for_db(&mut test, "far")), [(3, "db")]);
}

#[test]
fn block_on_a_remote_node_is_recorded_in_its_history() {
    let mut test = Test::new(2);
    test.connect("start");
    test.hear(1, ordered(2, operation("stop")));
    let node = "far".to_owned();
    let failed = report(operation("stop"), code::ERROR);
    test.handle(Input::RemoteReport { node: node.clone(), report: failed });
    let (to, remote, resource) = (NodeId(2), Some(node), "db".to_owned());
    let reason = "it would not help".to_owned();
    let effects = test.hear(1, Message::Hold { to, remote, resource, reason });
    let is_held = |update: &Update| {
        matches!(update, Update::History(node, all) if node.name == "far"
            && all["db"].operations.values().all(|op| op.fence_held))
    };
    let told = |effect: &Effect| matches!(effect, Effect::Cib(all) if all.iter().any(is_held));
    assert!(effects.iter().any(told), "{effects:?}");
}

#[test]
fn migrated_connection_keeps_the_history_except_for_monitors() {
    let result = OperationResult {
        call: 7,
        code: code::OK,
        status: 0,
        reason: String::new(),
        ran_ms: 1,
        queued_ms: 0,
    };
    let record = |operation: &str, interval_ms| OperationRecord {
        operation: operation.to_owned(),
        interval_ms,
        key: "1:1:0:dc".to_owned(),
        on_node: "far".to_owned(),
        migrate_source: None,
        migrate_target: None,
        digest: String::new(),
        restart: None,
        secure: None,
        started_s: 1,
        result: Some(result.clone()),
        fence_held: false,
    };
    let operations = [("db_last_0", record("start", 0)), ("db_monitor_9", record("monitor", 9))];
    let operations = operations.map(|(id, record)| (id.to_owned(), record)).into();
    let resources = [("db".to_owned(), ResourceRecord { operations, ..Default::default() })].into();
    let mut test = Test::new(2);
    test.handle(Input::RemoteHistory { node: "far".to_owned(), resources });
    let effects = test.connect("migrate_from");
    let ends = |u: &Update| matches!(u, Update::ForgetOperation { id, .. } if id == "db_monitor_9");
    let ended = |effect: &Effect| matches!(effect, Effect::Cib(all) if all.iter().any(ends));
    assert!(effects.iter().any(ended), "the next plan starts them again: {effects:?}");
    let goes_on = |effect: &Effect| matches!(effect, Effect::Connected { calls: 7, .. });
    assert!(effects.iter().any(goes_on) && asked(&effects).is_empty(), "{effects:?}");
    let published = test.view(&[(1, 1), (2, 2)]);
    let has_start = |u: &Update| {
        matches!(u, Update::History(node, all) if node.name == "far"
        && all["db"].operations.contains_key("db_last_0"))
    };
    let told = |effect: &Effect| matches!(effect, Effect::Cib(all) if all.iter().any(has_start));
    assert!(published.iter().any(told), "{published:?}");
}

#[test]
fn a_successful_stop_clears_a_start_that_was_pending_when_the_connection_moved() {
    let start = OperationRecord {
        operation: "start".to_owned(),
        interval_ms: 0,
        key: "9:9:0:former".to_owned(),
        on_node: "far".to_owned(),
        migrate_source: None,
        migrate_target: None,
        digest: String::new(),
        restart: None,
        secure: None,
        started_s: 1,
        result: None,
        fence_held: false,
    };
    let operations = [("db_start_0".to_owned(), start)].into();
    let resources = [("db".to_owned(), ResourceRecord { operations, ..Default::default() })].into();
    let mut test = Test::new(2);
    test.handle(Input::RemoteHistory { node: "far".to_owned(), resources });
    test.connect("migrate_from");
    let mut stop_clears_it = |code| {
        test.hear(1, ordered(2, operation("stop")));
        let report = report(operation("stop"), code);
        let effects = test.handle(Input::RemoteReport { node: "far".to_owned(), report });
        let clears =
            |u: &Update| matches!(u, Update::ForgetOperation { id, .. } if id == "db_start_0");
        effects.iter().any(|effect| matches!(effect, Effect::Cib(all) if all.iter().any(clears)))
    };
    assert!(!stop_clears_it(code::ERROR), "it may still be running");
    assert!(stop_clears_it(code::OK));
}

#[test]
fn nothing_is_done_on_a_remote_node_while_its_connection_changes() {
    let action = |operation: &str, node: &str, resource: (&str, &str, &str)| {
        let mut synapse = {
            let Input::Planned { result: Ok(plan), .. } = stopping(1) else { unreachable!() };
            plan.synapses[0].clone()
        };
        synapse.action.operation = operation.into();
        synapse.action.on_node = Some(node.into());
        let of = synapse.action.resource.as_mut().map(std::sync::Arc::make_mut);
        let of = of.expect("it stops something");
        (of.id, of.provider, of.agent) =
            (resource.0.into(), Some(resource.1.into()), resource.2.into());
        of.class = "ocf".into();
        synapse.action
    };
    let connection = ("far", "pacemaker", "remote");
    let moves = action("migrate_to", "n1", connection);
    let stop = action("stop", "far", ("db", "x", "y"));
    let mut pending = crate::pending::PendingOperations::default();
    let mut begin = |action: &Action| {
        let what =
            InFlightOperation::of_action(action, "1:1:0:dc".into()).expect("it is an operation");
        pending.begin(NOW, NodeId(1), what, NOW, 1);
        pending.clone()
    };
    assert!(begin(&moves).holds(&stop));
    assert!(begin(&stop).holds(&moves));
    assert!(!begin(&stop).holds(&action("migrate_to", "n1", ("other", "pacemaker", "remote"))));
}
