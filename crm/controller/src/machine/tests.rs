//! Tests one controller with scripted views and peer messages.

use std::time::Duration;

use cib_model::write::{Presence, ResourceRecord, Update};
use crm_executor::{Agent, Outcome, Report, code};
use crm_graph::{
    Action, ActionKind, FenceAction, Ground, Outside, PlannedFence, Synapse, Transition,
};
use membership_base::Guarantee;

use super::*;
use crate::{MemberFence, Seen};

mod blocked;
mod fences;
mod grace;
mod joining;
mod migrations;
mod notifications;
mod outages;
mod remotes;

const NOW: Instant = Instant(1_000_000_000);

struct Test {
    controller: Controller,
    view: u64,
    seen: Vec<Seen>,
    nobody_new: bool,
    quorate: bool,
}

impl Test {
    /// The controller of node `local` of three, all of them members.
    fn new(local: u32) -> Test {
        Test::with_grace_period(local, Duration::ZERO)
    }

    fn with_grace_period(local: u32, grace_period: Duration) -> Test {
        let controller = Controller::new(Setup {
            local: NodeId(local),
            nodes: (1..=3).map(|n| (NodeId(n), format!("n{n}"))).collect(),
            cluster_name: "c".into(),
            incarnation: Incarnation(u64::from(local)),
            wall_ms: 1_700_000_000_000,
            left_running: BTreeMap::new(),
            grace_period,
            start_standby: None,
            watchdog: None,
        });
        let mut test =
            Test { controller, view: 0, seen: Vec::new(), nobody_new: true, quorate: true };
        test.view(&[(1, 1), (2, 2), (3, 3)]);
        test
    }

    /// The number of plans that the controller has requested.
    fn plans(&mut self) -> u32 {
        self.controller.role.dc_mut().map_or(0, |dc| dc.plans)
    }

    fn handle(&mut self, input: Input) -> Vec<Effect> {
        self.controller.handle(NOW, input);
        std::iter::from_fn(|| self.controller.poll_effect()).collect()
    }

    fn hear(&mut self, sender: u32, message: Message) -> Vec<Effect> {
        self.handle(Input::Delivered { sender: NodeId(sender), message })
    }

    /// Installs a view of these nodes and incarnations, in which all join and publish their history.
    fn view(&mut self, members: &[(u32, u64)]) -> Vec<Effect> {
        self.view_with(members, (2, &[]))
    }

    /// Like `view`, with one member's in-flight operations.
    fn view_with(
        &mut self,
        members: &[(u32, u64)],
        busy: (u32, &[InFlightOperation]),
    ) -> Vec<Effect> {
        self.view += 1;
        let ids: Vec<NodeId> = members.iter().map(|(id, _)| NodeId(*id)).collect();
        let transitional_members = ids.iter().copied().filter(|_| self.nobody_new).collect();
        let view = View {
            id: self.view,
            quorate: self.quorate,
            version: membership_base::PROTOCOL.highest,
            exclusive: true,
            members: ids.clone(),
            transitional_members,
            ..View::default()
        };
        let mut effects = self.handle(Input::View(view));
        effects.extend(self.handle(Input::Synced { seen: self.seen.clone() }));
        for (id, incarnation) in members {
            let busy = if *id == busy.0 { busy.1.to_vec() } else { Vec::new() };
            let hello =
                Hello { incarnation: Incarnation(*incarnation), busy, ..hello(*id, self.view) };
            effects.extend(self.hear(*id, Message::Hello(Box::new(hello))));
        }
        for (id, _) in members {
            effects.extend(self.hear(*id, Message::HistoryPublished { view: self.view }));
        }
        effects
    }

    fn send_hello(&mut self, id: u32, view: u64) {
        self.hear(id, Message::Hello(Box::new(hello(id, view))));
    }

    /// Node 2 has found `db` inactive, and node 1 is asked to migrate it there.
    fn migrating() -> Test {
        let mut test = Test::new(2);
        test.run("monitor", code::NOT_RUNNING);
        let mut operation = operation("migrate_to");
        operation.params.push(("CRM_meta_migrate_target".into(), "n2".into()));
        let to = NodeId(1);
        test.hear(1, Message::Execute { to, operation, remote: None, instance: false });
        test
    }

    /// The DC runs an action on node 2.
    fn run(&mut self, action: &str, code: i32) {
        self.run_of("db", action, code);
    }

    fn run_of(&mut self, resource: &str, action: &str, code: i32) {
        let operation = Operation { resource: resource.into(), ..operation(action) };
        let to = NodeId(2);
        let execute =
            Message::Execute { to, operation: operation.clone(), remote: None, instance: false };
        self.hear(1, execute);
        let report = Report {
            operation,
            call: 1,
            outcome: Outcome::done(code),
            started: NOW,
            ran: Duration::ZERO,
            queued: Duration::ZERO,
        };
        for effect in self.handle(Input::Report(report)) {
            if let Effect::Broadcast(message) = effect {
                self.hear(2, message);
            }
        }
    }

    /// Answers the DC's plan request with fencing of these nodes, repeating it if the plan is discarded.
    fn plan(&mut self, nodes: &[&str]) -> Vec<Effect> {
        let mut effects = Vec::new();
        loop {
            let plan = self.plans();
            effects.extend(self.handle(fencing(plan, nodes)));
            if self.plans() == plan {
                return effects;
            }
        }
    }

    /// Whether the controller publishes its history of `db` in the next view.
    fn tells(&mut self, members: &[(u32, u64)]) -> bool {
        self.tells_with(members, &[])
    }

    /// Like `tells`, with node 1's in-flight operations.
    fn tells_with(&mut self, members: &[(u32, u64)], busy: &[InFlightOperation]) -> bool {
        let effects = self.view_with(members, (1, busy));
        effects.iter().any(|effect| match effect {
            Effect::Cib(writes) => writes
                .iter()
                .any(|w| matches!(w, Update::History(_, all) if all.contains_key("db"))),
            _ => false,
        })
    }
}

fn hello(id: u32, view: u64) -> Hello {
    Hello {
        view,
        was_quorate: true,
        started: true,
        incarnation: Incarnation(u64::from(id)),
        ..Hello::default()
    }
}

fn operation(action: &str) -> Operation {
    Operation {
        resource: "db".into(),
        action: action.into(),
        interval_ms: 0,
        timeout_ms: 20_000,
        start_delay_ms: 0,
        agent: Agent { class: "ocf".into(), provider: Some("x".into()), name: "y".into() },
        params: Vec::new(),
        tag: format!("1:1:{}:{action}", if action == "monitor" { 7 } else { 0 }),
    }
}

#[test]
fn a_node_that_is_not_known_to_be_down_is_expected_to_run() {
    for known_down in [false, true] {
        let mut test = Test::new(2);
        test.seen = vec![Seen { node: NodeId(1), down: known_down }];
        let recorded = presence(&test.view(&[(2, 2), (3, 3)]), "n1");
        assert_eq!(recorded, Some(Presence::Lost { known_down }));
    }
}

/// The node state that these effects record.
fn presence(effects: &[Effect], name: &str) -> Option<Presence> {
    let updates = effects.iter().filter_map(|effect| match effect {
        Effect::Cib(updates) => Some(updates),
        _ => None,
    });
    updates.flatten().find_map(|update| match update {
        Update::Presence(node, presence) if node.name == name => Some(*presence),
        _ => None,
    })
}

/// A node's message for a successful operation.
fn has_ended(node: &str, operation: Operation) -> Message {
    let report = WireReport {
        node: node.into(),
        operation,
        call: 1,
        outcome: Outcome::done(code::OK),
        started_s: 0,
        ran_ms: 0,
        queued_ms: 0,
    };
    Message::Result { report: Box::new(report) }
}

/// The result was not requested: a restarted daemon probes the resources that it left running.
#[test]
fn unrequested_result_invalidates_the_plan_in_progress() {
    let mut test = Test::new(1);
    test.view(&[(1, 1), (2, 2), (3, 3)]);
    test.plan(&["n3"]);
    let message = Message::Replan { reason: "the test wants one".into() };
    test.hear(2, message);
    let plan = test.plans();
    test.hear(2, has_ended("n2", operation("start")));
    test.handle(fencing(plan, &["n3"]));
    assert!(test.plans() > plan, "the plan is carried out");
}

/// In these tests, the first incarnation of node `n` has the number `n`.
fn is_fenced(node: u32, outdated: bool) -> Input {
    Input::Fenced(Fenced {
        tickets: vec![],
        target: format!("n{node}"),
        action: FenceAction::Off,
        error: None,
        client: "x".into(),
        incarnation: Some(Incarnation(u64::from(node))),
        outdated,
        is_left_off: false,
        proof: crate::Proof::Device,
    })
}

/// Node 2 was briefly partitioned without any other member's view changing, and completed a start meanwhile.
#[test]
fn operation_completed_during_a_partition_is_not_awaited() {
    let all = [(1, 1), (2, 2), (3, 3)];
    let start = InFlightOperation::of_operation(&operation("start"), "n2", false);
    let mut test = Test::new(1);
    for (busy, phase) in [(vec![start], Phase::DcTransition), (vec![], Phase::DcIdle)] {
        test.view_with(&all, (2, &busy));
        while test.controller.phase() == Phase::DcPlanning {
            let (plan, result) = (test.plans(), Ok(Transition::default()));
            test.handle(Input::Planned { plan, result, input: None });
        }
        assert_eq!(test.controller.phase(), phase);
    }
}

/// Even if a client deletes the node states, a member that was granted shutdown is not fenced for leaving.
#[test]
fn granted_shutdown_survives_a_rewrite_of_node_states() {
    let mut test = Test::new(1);
    let plan = test.plans();
    let Input::Planned { result: Ok(mut transition), input, .. } = fencing(plan, &["n3"]) else {
        panic!("it is a plan");
    };
    transition.synapses[0].action.operation = "do_shutdown".into();
    test.handle(Input::Planned { plan, result: Ok(transition), input });
    let effects = test
        .handle(Input::CibChanged(CibChange { maintained_changed: true, ..CibChange::default() }));
    for (node, leaving) in [("n3", true), ("n2", false)] {
        assert_eq!(presence(&effects, node), Some(Presence::Member { leaving }), "{effects:?}");
    }
}

/// Whether these effects record this in the CIB.
fn records(effects: &[Effect], update: &Update) -> bool {
    effects.iter().any(|e| matches!(e, Effect::Cib(updates) if updates.contains(update)))
}

/// `crm_node --remove` deletes the state of a node, which would then be fenced on the next membership change.
#[test]
fn gracefully_stopped_node_stays_down_after_its_state_is_deleted() {
    let mut test = Test::new(2);
    test.seen = vec![Seen { node: NodeId(1), down: true }];
    let down = Update::ExpectedDown("1".into());
    let effects = test.view(&[(2, 2), (3, 3)]);
    assert!(!records(&effects, &down), "somebody may have met it since");
    let deleted = CibChange { maintained_changed: true, ..CibChange::default() };
    let effects = test.handle(Input::CibChanged(deleted));
    assert!(records(&effects, &down), "{effects:?}");
}

#[test]
fn a_node_that_is_removed_from_the_configuration_is_removed_from_the_cib() {
    let mut test = Test::new(1);
    test.view(&[(1, 1), (2, 2)]);
    let nodes = |count: u32| (1..=count).map(|n| (NodeId(n), format!("n{n}"))).collect();
    let removed = Update::Removed("3".into());
    for (count, is_removed) in [(2, true), (3, false)] {
        let configured = Input::Configured { nodes: nodes(count), grace_period: Duration::ZERO };
        let effects = test.handle(configured);
        assert_eq!(records(&effects, &removed), is_removed, "{effects:?}");
    }
}

#[test]
fn only_the_first_of_consecutive_empty_plans_saves_its_input() {
    let mut test = Test::new(1);
    let kept = |test: &mut Test, planned: fn(u32) -> Input| {
        let mut kept = 0;
        while test.controller.phase() == Phase::DcPlanning {
            let Input::Planned { plan, result, .. } = planned(test.plans()) else {
                unreachable!("it is a plan")
            };
            let input = Some("pe-input-1.bz2".to_owned());
            let effects = test.handle(Input::Planned { plan, result, input });
            kept += effects.iter().filter(|e| matches!(e, Effect::KeepInput)).count();
        }
        test.handle(Input::CibChanged(CibChange { attributes: true, ..CibChange::default() }));
        kept
    };
    let idle = |plan| Input::Planned { plan, result: Ok(Transition::default()), input: None };
    assert_eq!([idle, idle, idle, stopping].map(|plan| kept(&mut test, plan)), [1, 0, 0, 1]);
}

/// Plans depend on the histories that all members publish.
#[test]
fn no_plan_is_made_from_a_cib_before_the_members_have_written_their_histories_again() {
    let mut test = Test::new(1);
    test.plan(&[]);
    let changed =
        || Input::CibChanged(CibChange { maintained_changed: true, ..CibChange::default() });
    let mut effects = test.handle(changed());
    for node in [1, 2] {
        effects.extend(test.hear(node, Message::HistoryPublished { view: test.view }));
    }
    let planned =
        |effects: &[Effect]| effects.iter().any(|effect| matches!(effect, Effect::Schedule { .. }));
    assert!(!planned(&effects), "{effects:?}");
    assert!(planned(&test.hear(3, Message::HistoryPublished { view: test.view })));
}

#[test]
fn blocked_resource_is_recorded_in_the_history() {
    let mut test = Test::new(2);
    test.run("monitor", code::OK);
    test.run("stop", code::ERROR);
    let (to, resource) = (NodeId(2), "db".to_owned());
    let reason = "n2 is not fenced for this failure".to_owned();
    let effects = test.hear(1, Message::Hold { to, remote: None, resource, reason });
    let [Effect::Cib(updates), ..] = &effects[..] else { panic!("{effects:?}") };
    let [Update::History(_, resources)] = &updates[..] else { panic!("{updates:?}") };
    let records: Vec<_> = resources["db"].operations.values().collect();
    assert_eq!(records.len(), 2, "the last operation, and the last failure");
    for record in records {
        let reason = record.result.as_ref().map(|result| result.reason.as_str());
        assert_eq!(reason, Some("it failed; n2 is not fenced for this failure"));
        assert!(record.fence_held);
    }
    let replan = |effect: &Effect| matches!(effect, Effect::Broadcast(Message::Replan { .. }));
    assert!(effects.iter().any(replan), "the plan has to know");
    assert!(test.tells(&[(1, 1), (2, 2)]), "and whoever is the DC next");
}

/// Otherwise the fencing would stay planned and block every start.
#[test]
fn all_failed_instances_of_a_clone_are_held() {
    let mut test = Test::new(2);
    test.run_of("db:0", "stop", code::OK);
    test.run_of("db:1", "stop", code::ERROR);
    let (to, resource, reason) = (NodeId(2), "db".to_owned(), "it would not help".to_owned());
    let effects = test.hear(1, Message::Hold { to, remote: None, resource, reason });
    let [Effect::Cib(updates), ..] = &effects[..] else { panic!("{effects:?}") };
    let [Update::History(_, resources)] = &updates[..] else { panic!("{updates:?}") };
    assert_eq!(resources.keys().collect::<Vec<_>>(), ["db:1"]);
}

/// No other event may trigger a new plan, and a lost node must be recovered.
#[test]
fn failed_plan_is_retried() {
    let mut test = Test::new(1);
    let plan = test.plans();
    test.handle(Input::Planned { plan, result: Err("no thread".into()), input: None });
    assert_eq!(test.plans(), plan);
    test.controller.handle_timeout(NOW + Duration::from_secs(61));
    assert_eq!(test.plans(), plan + 1);
}

/// A plan that stops `db` on node 2.
fn stopping(plan: u32) -> Input {
    let Input::Planned { result: Ok(mut transition), .. } = fencing(plan, &["n2"]) else {
        unreachable!("it is a plan")
    };
    let action = &mut transition.synapses[0].action;
    action.kind = ActionKind::Resource;
    action.operation = "stop".into();
    action.attributes.clear();
    action.resource = Some(std::sync::Arc::new(crm_graph::Resource {
        id: "db".into(),
        long_id: None,
        class: "ocf".into(),
        provider: Some("x".into()),
        agent: "y".into(),
    }));
    transition.id = plan;
    Input::Planned { plan, result: Ok(transition), input: None }
}

#[test]
fn a_probe_that_finds_its_resource_running_has_not_failed() {
    let mut test = Test::new(1);
    let plan = test.plans();
    let Input::Planned { result: Ok(mut transition), .. } = stopping(plan) else {
        unreachable!("it is a plan")
    };
    let action = &mut transition.synapses[0].action;
    action.operation = "monitor".into();
    action.attributes.push(("CRM_meta_op_target_rc".into(), "7".into()));
    let effects = test.handle(Input::Planned { plan, result: Ok(transition), input: None });
    let probe = effects.into_iter().find_map(|effect| match effect {
        Effect::Broadcast(Message::Execute { operation, .. }) => Some(operation),
        _ => None,
    });
    let effects = test.hear(2, has_ended("n2", probe.expect("it is carried out")));
    let why = effects.iter().find_map(|effect| match effect {
        Effect::Note(crm_history::Note::Ended { why, .. }) => why.as_deref(),
        _ => None,
    });
    assert_eq!(why, Some("db was found running on n2"), "{effects:?}");
    let logged = effects.iter().filter_map(|effect| match effect {
        Effect::Log(_, text) => Some(text),
        _ => None,
    });
    let logged: Vec<&String> = logged.collect();
    assert!(logged.iter().all(|text| !text.contains("failed")), "{logged:?}");
    assert!(logged.iter().any(|text| text.ends_with(": db was found running on n2")), "{logged:?}");
}

#[test]
fn the_stop_after_a_cleared_failure_causes_a_plan() {
    for is_cleared in [false, true] {
        let mut test = Test::new(1);
        let plan = test.plans();
        let Input::Planned { result: Ok(mut transition), .. } = stopping(plan) else {
            unreachable!("it is a plan")
        };
        let mut clear = transition.synapses[0].clone();
        clear.action.id += 1;
        (clear.action.kind, clear.action.operation) =
            (ActionKind::Cluster, "clear_failcount".into());
        transition.synapses.extend(is_cleared.then_some(clear));
        let effects = test.handle(Input::Planned { plan, result: Ok(transition), input: None });
        let stop = effects.into_iter().find_map(|effect| match effect {
            Effect::Broadcast(Message::Execute { operation, .. }) => Some(operation),
            _ => None,
        });
        test.hear(2, has_ended("n2", stop.expect("it is carried out")));
        test.controller.handle_timeout(NOW + Duration::from_secs(1));
        assert_eq!(test.plans(), plan + u32::from(is_cleared));
    }
}

#[test]
fn repeatedly_failing_stop_is_retried_with_backoff() {
    let mut test = Test::new(1);
    let mut now = NOW;
    let (mut plans, mut stops) = (0, 0);
    let mut todo = vec![Effect::Schedule { plan: 1 }];
    let end = NOW + Duration::from_secs(60);
    while now < end {
        let inputs: Vec<Input> = todo
            .drain(..)
            .filter_map(|effect| match effect {
                Effect::Schedule { plan } => {
                    plans += 1;
                    Some(stopping(plan))
                }
                Effect::Broadcast(Message::Execute { operation, .. }) => {
                    stops += 1;
                    let Message::Result { mut report } = has_ended("n2", operation) else {
                        unreachable!("it is a result")
                    };
                    report.outcome = Outcome::done(code::ERROR);
                    let message = Message::Result { report };
                    Some(Input::Delivered { sender: NodeId(2), message })
                }
                // The fail count change triggers another plan.
                Effect::Attributes(_) => {
                    let change = CibChange { attributes: true, ..CibChange::default() };
                    Some(Input::CibChanged(change))
                }
                _ => None,
            })
            .collect();
        if inputs.is_empty() {
            now = test.controller.poll_timeout().expect("it is tried again");
            test.controller.handle_timeout(now);
        }
        for input in inputs {
            now = now + Duration::from_millis(10);
            test.controller.handle(now, input);
            todo.extend(std::iter::from_fn(|| test.controller.poll_effect()));
        }
        todo.extend(std::iter::from_fn(|| test.controller.poll_effect()));
    }
    assert!((6..=12).contains(&stops), "{stops} stops in a minute");
    assert!(plans <= 3 * stops, "{plans} plans for {stops} stops");
}

#[test]
fn stop_ignores_unreachable_dependents_only_without_quorum() {
    for (quorate, everything_stops, goes) in
        [(false, true, true), (true, true, false), (false, false, false)]
    {
        let mut test = Test::new(1);
        test.quorate = quorate;
        test.controller.cluster.options.stops_without_quorum = everything_stops;
        test.view(&[(1, 1), (2, 2)]);
        let mut begins = false;
        let mut plan = 0;
        // A discarded plan is requested again.
        while plan != test.plans() {
            plan = test.plans();
            let Input::Planned { result: Ok(mut transition), .. } = stopping(plan) else {
                unreachable!("it is a plan")
            };
            let mut action = transition.synapses[0].action.clone();
            (action.id, action.on_node) = (99, Some("n3".into()));
            transition.synapses[0].inputs.push(action.id);
            transition.outside.push(Outside { action, inputs: vec![] });
            let planned = Input::Planned { plan, result: Ok(transition), input: None };
            begins = test
                .handle(planned)
                .iter()
                .any(|effect| matches!(effect, Effect::Broadcast(Message::Execute { .. })));
        }
        assert_eq!(begins, goes, "quorum: {quorate}, everything stops: {everything_stops}");
    }
}

/// A plan that fences these nodes, without ordering.
fn fencing(plan: u32, nodes: &[&str]) -> Input {
    fencing_for(plan, nodes, None)
}

/// Like `fencing`, with a reason.
fn fencing_for(plan: u32, nodes: &[&str], ground: Option<Ground>) -> Input {
    let action = |(id, node): (u32, &&str)| Action {
        id,
        kind: ActionKind::Cluster,
        operation: "stonith".into(),
        key: format!("stonith-{node}-reboot"),
        internal_key: None,
        on_node: Some((*node).into()),
        on_node_uuid: None,
        router_node: None,
        resource: None,
        attributes: vec![("CRM_meta_stonith_action".into(), "reboot".into())],
        downed: vec![],
        params: vec![],
        maintenance: vec![],
        shutdown_lock: None,
        own_params: Vec::new(),
        reason: None,
        fence: Some(PlannedFence::new(FenceAction::Reboot, ground.clone())),
    };
    let synapse = |action: Action| Synapse { id: action.id, priority: 0, action, inputs: vec![] };
    let synapses = (1..).zip(nodes).map(action).map(synapse).collect();
    Input::Planned {
        plan,
        result: Ok(Transition { synapses, ..Transition::default() }),
        input: None,
    }
}

#[test]
fn a_node_gets_only_as_many_operations_at_a_time_as_its_load_allows() {
    let begun = |effects: &[Effect]| {
        let is_one = |e: &&Effect| matches!(e, Effect::Broadcast(Message::Execute { .. }));
        effects.iter().filter(is_one).count()
    };
    for (percent, at_once) in [(10, 4), (90, 2)] {
        let mut test = Test::new(1);
        test.hear(2, Message::Load(crate::Load { cores: 2, percent, limit: None }));
        let plan = test.plans();
        let Input::Planned { result: Ok(mut transition), .. } = stopping(plan) else {
            unreachable!("it is a plan")
        };
        let stop = transition.synapses[0].clone();
        let another = |id| {
            let mut synapse = stop.clone();
            (synapse.id, synapse.action.id) = (id, id);
            let resource = synapse.action.resource.as_mut().map(std::sync::Arc::make_mut);
            resource.expect("it stops something").id = format!("r{id}").into();
            synapse
        };
        transition.synapses = (1..=6).map(another).collect();
        let effects = test.handle(Input::Planned { plan, result: Ok(transition), input: None });
        assert_eq!(begun(&effects), at_once, "{percent} %");
        let operation = effects.into_iter().find_map(|effect| match effect {
            Effect::Broadcast(Message::Execute { operation, .. }) => Some(operation),
            _ => None,
        });
        let effects = test.hear(2, has_ended("n2", operation.expect("one has begun")));
        assert_eq!(begun(&effects), 1, "the next one");
        let at = test.controller.poll_timeout().expect("the others need not end first");
        assert_eq!(at.since(NOW), Duration::from_secs(5));
        test.controller.handle_timeout(at);
        let effects: Vec<Effect> = std::iter::from_fn(|| test.controller.poll_effect()).collect();
        assert_eq!(begun(&effects), (6 - at_once - 1).min(at_once));
    }
}
