//! Fencing requests and the interpretation of their results.

use super::*;

const LOST: Presence = Presence::Lost { known_down: false };

fn fences(effects: &[Effect]) -> Vec<(&str, u64)> {
    let fence = |effect: &'_ Effect| match effect {
        Effect::Fence { target, ticket, .. } => Some((target.clone(), *ticket)),
        _ => None,
    };
    let targets = ["n1", "n2", "n3"];
    let found = effects.iter().filter_map(fence);
    found
        .filter_map(|(name, ticket)| Some((*targets.iter().find(|t| **t == name)?, ticket)))
        .collect()
}

#[test]
fn a_dc_that_is_being_fenced_leaves_the_others_to_the_next_one() {
    let mut test = Test::new(1);
    let effects = test.handle(fencing(1, &["n1"]));
    let [("n1", ticket)] = fences(&effects)[..] else { panic!("{effects:?}") };
    test.handle(Input::Delivered {
        sender: NodeId(2),
        message: Message::Replan { reason: "a stop failed".into() },
    });
    let effects = test.handle(fencing(2, &["n1", "n2"]));
    assert_eq!(fences(&effects), [], "its power may be cut between their off and on");
    assert!(test.controller.poll_timeout().is_none_or(|at| at > NOW), "nor does it try at once");

    // The DC's own fencing fails, so it continues.
    let fenced = Fenced {
        tickets: vec![ticket],
        target: "n1".into(),
        action: FenceAction::Reboot,
        error: Some("no answer".into()),
        client: "x".into(),
        incarnation: Some(Incarnation(1)),
        outdated: false,
        is_left_off: false,
        proof: crate::Proof::Device,
    };
    let effects = test.handle(Input::Fenced(fenced));
    assert_eq!(fences(&effects).first().map(|f| f.0), Some("n2"), "{effects:?}");
}

#[test]
fn planning_waits_for_the_grace_period_of_a_missing_node() {
    let asks = |effects: &[Effect]| {
        effects.iter().any(|e| matches!(e, Effect::CheckPower { target, .. } if target == "n3"))
    };
    let plans = |effects: &[Effect]| effects.iter().any(|e| matches!(e, Effect::Schedule { .. }));
    let missing = || {
        let mut test = Test::with_grace_period(1, Duration::from_secs(3));
        test.seen = (1..=3).map(|n| Seen { node: NodeId(n), down: false }).collect();
        test.plan(&[]);
        let effects = test.view(&[(1, 1), (2, 2)]);
        assert!(!plans(&effects) && asks(&effects), "{effects:?}");
        test
    };
    let mut test = missing();
    assert!(plans(&test.handle(Input::PoweredOff { target: "n3".into() })));

    let mut test = missing();
    assert!(plans(&test.view(&[(1, 1), (2, 2), (3, 3)])), "it is back");

    let mut test = missing();
    let mut later = |seconds| {
        test.controller.handle_timeout(NOW + Duration::from_secs(seconds));
        std::iter::from_fn(|| test.controller.poll_effect()).collect::<Vec<_>>()
    };
    let effects = later(1);
    assert!(!plans(&effects) && asks(&effects), "{effects:?}");
    let effects = later(3);
    assert!(plans(&effects) && !asks(&effects), "{effects:?}");
}

/// The DC of three nodes has requested fencing of the lost node 3. Returns the ticket.
fn fencing_the_third() -> (Test, u64) {
    let mut test = Test::new(1);
    test.view(&[(1, 1), (2, 2)]);
    let effects = test.plan(&["n3"]);
    let [("n3", ticket)] = fences(&effects)[..] else { panic!("{effects:?}") };
    (test, ticket)
}

#[test]
fn exhausted_fencing_is_retried_after_a_resource_failure() {
    let (mut test, ticket) = fencing_the_third();
    test.handle(Input::Options(Options { fencing_attempts: 1, ..Options::default() }));
    let Input::Fenced(fenced) = third_is_fenced(ticket) else { unreachable!() };
    let error = Some("no answer".to_owned());
    test.handle(Input::Fenced(Fenced { error, outdated: false, ..fenced }));
    assert_eq!(fences(&test.plan(&["n3"])), [], "it is given up");
    let Message::Result { mut report } = has_ended("n2", operation("start")) else {
        unreachable!()
    };
    report.outcome = Outcome::done(code::ERROR);
    test.hear(2, Message::Result { report });
    assert_eq!(fences(&test.plan(&["n3"])).len(), 1);
}

fn third_is_fenced(ticket: u64) -> Input {
    Input::Fenced(Fenced {
        tickets: vec![ticket],
        target: "n3".into(),
        action: FenceAction::Reboot,
        error: None,
        client: "controller".into(),
        incarnation: Some(Incarnation(3)),
        outdated: true,
        is_left_off: false,
        proof: crate::Proof::Device,
    })
}

/// Fencing of an earlier incarnation kills the one that has just joined, its *on* boots the next one, which a
/// second fencing would kill, and so on.
#[test]
fn node_lost_during_fencing_gets_a_grace_period_before_the_next_fencing() {
    for returns in [true, false] {
        let (mut test, ticket) = fencing_the_third();
        test.nobody_new = false;
        test.view(&[(1, 1), (2, 2), (3, 4)]);
        test.nobody_new = true;
        test.view(&[(1, 1), (2, 2)]);
        let effects = test.plan(&["n3"]);
        assert_eq!(fences(&effects), [], "one is under way");
        let effects = test.handle(third_is_fenced(ticket));
        assert_eq!(fences(&effects), [], "its node is on its way back");
        let told = effects.iter().find_map(|effect| match effect {
            Effect::Log(_, text) if text.contains("n3 is fenced") => Some(text.as_str()),
            _ => None,
        });
        assert!(told.is_some_and(|text| text.contains("in 5 s")), "{effects:?}");
        let next = if returns {
            test.view(&[(1, 1), (2, 2), (3, 5)]);
            test.plan(&[])
        } else {
            test.plan(&["n3"])
        };
        assert_eq!(fences(&next), [], "it has time");
        test.controller.handle_timeout(NOW + Duration::from_secs(6));
        let next: Vec<Effect> = std::iter::from_fn(|| test.controller.poll_effect()).collect();
        assert_eq!(fences(&next).len(), usize::from(!returns), "{next:?}");
    }
}

/// Otherwise the node would be fenced forever, because it can never send its join message.
#[test]
fn node_that_rejoined_briefly_without_hello_is_fenced_at_most_once_more() {
    let (mut test, ticket) = fencing_the_third();
    test.view += 1;
    test.handle(Input::View(View {
        id: test.view,
        quorate: true,
        exclusive: true,
        members: vec![NodeId(1), NodeId(2), NodeId(3)],
        transitional_members: vec![NodeId(1), NodeId(2)],
        ..View::default()
    }));
    test.view(&[(1, 1), (2, 2)]);
    test.plan(&["n3"]);
    let Input::Fenced(fenced) = third_is_fenced(ticket) else { unreachable!() };
    let effects = test.handle(Input::Fenced(Fenced { outdated: true, ..fenced.clone() }));
    assert_eq!(presence(&effects, "n3"), None, "it may have come back after the power was cut");
    let effects = test.handle(Input::Fenced(Fenced { outdated: false, ..fenced }));
    assert_eq!(presence(&effects, "n3"), Some(Presence::Fenced), "{effects:?}");
}

#[test]
fn fencing_counts_if_the_rejoined_node_announced_the_same_incarnation() {
    let (mut test, ticket) = fencing_the_third();
    test.nobody_new = false;
    test.view(&[(1, 1), (2, 2), (3, 3)]);
    test.nobody_new = true;
    test.view(&[(1, 1), (2, 2)]);
    assert_eq!(fences(&test.plan(&["n3"])), [], "one is under way");
    let effects = test.handle(third_is_fenced(ticket));
    assert_eq!(presence(&effects, "n3"), Some(Presence::Fenced), "{effects:?}");
    assert_eq!(fences(&effects), []);
}

#[test]
fn a_fence_that_a_new_plan_does_not_need_is_withdrawn_once() {
    let withdrawn = |effects: &[Effect]| {
        let tickets = effects.iter().filter_map(|effect| match effect {
            Effect::WithdrawFence { ticket } => Some(*ticket),
            _ => None,
        });
        tickets.collect::<Vec<_>>()
    };
    let (mut test, ticket) = fencing_the_third();
    test.view(&[(1, 1), (2, 2)]);
    assert_eq!(withdrawn(&test.plan(&["n3"])), [0; 0], "it is needed");
    test.nobody_new = false;
    test.view(&[(1, 1), (2, 2), (3, 3)]);
    assert_eq!(withdrawn(&test.plan(&[])), [ticket]);
    test.nobody_new = true;
    test.hear(2, Message::Replan { reason: "x".into() });
    assert_eq!(withdrawn(&test.plan(&[])), [0; 0]);
    let Input::Fenced(fenced) = third_is_fenced(ticket) else { unreachable!() };
    let error = Some("withdrawn".to_owned());
    test.handle(Input::Fenced(Fenced { error, ..fenced }));
    // That was not a failure, so the next request has no backoff.
    test.view(&[(1, 1), (2, 2)]);
    assert_eq!(fences(&test.plan(&["n3"])).len(), 1);
}

/// The controller of node 1, which has recorded that failures of `db` got two nodes fenced.
pub(super) fn with_two_fences_of_members() -> Test {
    let mut test = Test::new(1);
    for target in ["n2", "n3"] {
        let fence = MemberFence {
            target: target.into(),
            incarnation: Incarnation(70),
            resource: "db".into(),
        };
        test.hear(2, Message::MemberFence(fence));
    }
    test
}

/// Answers the DC's plan request with fencing of a node on which `db` failed, repeating it if the plan is
/// discarded.
pub(super) fn fence_for_db(test: &mut Test, node: &str) -> Vec<Effect> {
    let (mut plan, mut effects) = (0, Vec::new());
    while plan != test.plans() {
        plan = test.plans();
        let reason = Some(Ground::ResourceFailed("db".into()));
        effects = test.handle(fencing_for(plan, &[node], reason));
    }
    effects
}

pub(super) fn holds(effects: &[Effect]) -> Vec<(u32, &str)> {
    let hold = |effect| match effect {
        &Effect::Broadcast(Message::Hold { to, ref resource, .. }) => {
            Some((to.0, resource.as_str()))
        }
        _ => None,
    };
    effects.iter().filter_map(hold).collect()
}

#[test]
fn fence_limit_blocks_a_resource_that_got_other_nodes_fenced() {
    let reason = Some(Ground::ResourceFailed("db:1".into()));
    let mut test = with_two_fences_of_members();
    let effects = test.handle(fencing_for(1, &["n2"], reason.clone()));
    assert_eq!((fences(&effects), holds(&effects)), (vec![], vec![(2, "db")]));
    assert!(test.controller.poll_timeout().is_none_or(|at| at > NOW), "nor does it try at once");
    // The block is broadcast once, however often the plan repeats before the history records it.
    test.hear(2, Message::Replan { reason: "x".into() });
    let effects = test.handle(fencing_for(2, &["n2"], reason));
    assert_eq!((fences(&effects), holds(&effects)), (vec![], vec![]));
}

/// A member ignores the DC of an earlier view. The fencing would stay planned and block every start.
#[test]
fn block_is_broadcast_again_in_a_new_view() {
    let mut test = with_two_fences_of_members();
    assert_eq!(holds(&fence_for_db(&mut test, "n2")), [(2, "db")]);
    test.view(&[(1, 1), (2, 2), (3, 3)]);
    assert_eq!(holds(&fence_for_db(&mut test, "n2")), [(2, "db")]);
}

#[test]
fn fence_limit_does_not_apply_to_lost_nodes_or_other_reasons() {
    let failed = Some(Ground::ResourceFailed("db".into()));
    let mut test = with_two_fences_of_members();
    test.view(&[(1, 1), (2, 2)]);
    // The plan that was in progress when the node was lost is discarded.
    test.handle(fencing_for(1, &["n3"], failed.clone()));
    let effects = test.handle(fencing_for(2, &["n3"], failed));
    assert_eq!(fences(&effects).first().map(|f| f.0), Some("n3"), "{effects:?}");
    for reason in [None, Some(Ground::Requested)] {
        let mut test = with_two_fences_of_members();
        let effects = test.handle(fencing_for(1, &["n2"], reason));
        assert_eq!(fences(&effects).first().map(|f| f.0), Some("n2"), "{effects:?}");
    }
}

#[test]
fn dc_awaiting_its_own_fencing_announces_other_fencing_once() {
    let mut test = Test::new(1);
    let announced = |effects: &[Effect]| {
        let is_it = |e: &&Effect| matches!(e, Effect::Broadcast(Message::MemberFence(_)));
        effects.iter().filter(is_it).count()
    };
    let failed = Some(Ground::ResourceFailed("db".into()));
    let effects = test.handle(fencing_for(1, &["n1", "n2"], failed));
    assert_eq!((fences(&effects).len(), announced(&effects)), (1, 2), "{effects:?}");
    let fence =
        MemberFence { target: "n2".into(), incarnation: Incarnation(2), resource: "db".into() };
    let effects = test.hear(1, Message::MemberFence(fence));
    assert_eq!(announced(&effects), 0, "it would hear that again, and so without end");
}

#[test]
fn next_dc_inherits_the_fencing_records() {
    let mut test = Test::new(1);
    let effects = test.handle(fencing_for(1, &["n2"], Some(Ground::ResourceFailed("db".into()))));
    let said = |effect: &Effect| match effect {
        Effect::Broadcast(Message::MemberFence(fence)) => Some(fence.clone()),
        _ => None,
    };
    let fence =
        MemberFence { target: "n2".into(), incarnation: Incarnation(2), resource: "db".into() };
    assert_eq!(effects.iter().filter_map(said).collect::<Vec<_>>(), std::slice::from_ref(&fence));
    // Everything that a joining node reports about itself.
    let effects = test.view(&[(1, 1), (3, 3)]);
    let told = effects.iter().find_map(|effect| match effect {
        Effect::Broadcast(Message::Hello(hello)) => Some(hello.member_fences.clone()),
        _ => None,
    });
    assert_eq!(told, Some(vec![(fence, 0)]));
}

#[test]
fn dc_being_unfenced_also_unfences_others_and_records_the_devices() {
    let mut test = Test::new(1);
    let Input::Planned { plan, result: Ok(mut transition), input } = fencing(1, &["n1", "n2"])
    else {
        panic!("it is a plan")
    };
    for synapse in &mut transition.synapses {
        synapse.action.fence = Some(PlannedFence::new(FenceAction::On, None));
        synapse.action.attributes =
            vec![("CRM_meta_digests_all".into(), "scsi:fence_scsi:abc,".into())];
    }
    let effects = test.handle(Input::Planned { plan, result: Ok(transition), input });
    let [("n1", ticket), ("n2", _)] = fences(&effects)[..] else { panic!("{effects:?}") };
    let fenced = Fenced {
        tickets: vec![ticket],
        target: "n1".into(),
        action: FenceAction::On,
        error: None,
        client: "controller".into(),
        incarnation: Some(Incarnation(1)),
        outdated: false,
        is_left_off: false,
        proof: crate::Proof::Device,
    };
    let effects = test.handle(Input::Fenced(fenced));
    let written = effects.iter().find_map(|effect| match effect {
        Effect::Attributes(updates) => Some(updates.iter().map(|u| u.name.as_str()).collect()),
        _ => None,
    });
    let written: Vec<&str> = written.unwrap_or_default();
    assert_eq!(written, ["#node-unfenced", "#unfencing-failed", "#digests-all"], "{effects:?}");
}

/// The confirmation may race with a membership change, so that the CIB does not have it yet.
#[test]
fn fencing_confirmation_holds_while_all_members_have_received_it() {
    for (nobody_new, expected) in [(true, Presence::Fenced), (false, LOST)] {
        let mut test = Test::new(1);
        test.seen = vec![Seen { node: NodeId(3), down: false }];
        test.handle(is_fenced(3, false));
        test.nobody_new = nobody_new;
        assert_eq!(test.controller.fenced_nodes(), [("n3".to_owned(), None)]);
        let recorded = presence(&test.view(&[(1, 1), (2, 2)]), "n3");
        assert_eq!(recorded, Some(expected));
        // The node rejoins and is lost again.
        test.view(&[(1, 1), (2, 2), (3, 4)]);
        let until = Some(1_700_000_001_000);
        assert_eq!(test.controller.fenced_nodes(), [("n3".to_owned(), until)]);
        let recorded = presence(&test.view(&[(1, 1), (2, 2)]), "n3");
        assert_eq!(recorded, Some(LOST));
        // After a clock step, earlier timestamps are no longer comparable.
        test.handle(Input::Clock(0));
        assert!(test.controller.fenced_nodes().is_empty());
    }
}

/// The new daemon becomes a member before its join message arrives, and is lost before or after that.
#[test]
fn late_fencing_confirmation_does_not_cover_the_new_incarnation() {
    for (heard, back) in [(true, true), (false, true), (false, false)] {
        let mut test = Test::new(1);
        test.seen = vec![Seen { node: NodeId(3), down: false }];
        test.view(&[(1, 1), (2, 2)]);
        test.view += 1;
        test.handle(Input::View(View {
            id: test.view,
            quorate: true,
            exclusive: true,
            members: (1..=3).map(NodeId).collect(),
            transitional_members: (1..=2).map(NodeId).collect(),
            ..View::default()
        }));
        let fenced = is_fenced(3, true);
        if back {
            test.handle(fenced.clone());
        }
        if heard {
            test.view(&[(1, 1), (2, 2), (3, 4)]);
        }
        let recorded = presence(&test.view(&[(1, 1), (2, 2)]), "n3");
        assert_eq!(recorded, Some(LOST));
        if !back {
            let recorded = presence(&test.handle(fenced), "n3");
            assert_eq!(recorded, None, "it was for the earlier incarnation");
        }
    }
}

/// Otherwise the node would count as fenced while its resources run.
#[test]
fn a_node_that_is_unfenced_does_not_count_as_fenced() {
    let mut test = Test::new(1);
    test.view(&[(1, 1), (2, 2), (3, 3)]);
    let asked = |effects: &[Effect]| {
        effects.iter().find_map(|effect| match effect {
            Effect::Fence { ticket, action, .. } => Some((*ticket, *action)),
            _ => None,
        })
    };
    let mut effects = Vec::new();
    loop {
        let plan = test.plans();
        let mut unfencing = fencing(plan, &["n3"]);
        if let Input::Planned { result: Ok(transition), .. } = &mut unfencing {
            let action = &mut transition.synapses[0].action;
            action.fence = Some(PlannedFence::new(FenceAction::On, None));
        }
        effects.extend(test.handle(unfencing));
        if test.plans() == plan {
            break;
        }
    }
    let (ticket, action) = asked(&effects).unwrap();
    assert_eq!(action.name(), "on");

    let message = Message::Replan { reason: "a stop has failed".into() };
    test.hear(2, message);
    let (_, action) =
        asked(&test.plan(&["n3"])).expect("the fence does not wait for the unfencing");
    assert_eq!(action.name(), "reboot");
    let Input::Fenced(fenced) = is_fenced(3, false) else { unreachable!() };
    let unfenced = Fenced { tickets: vec![ticket], action: FenceAction::On, ..fenced };
    test.handle(Input::Fenced(unfenced));
    assert_eq!(test.controller.phase(), Phase::DcTransition, "it waits for the fence");
}
