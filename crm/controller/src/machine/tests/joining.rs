//! Join messages and join timeouts.

use super::*;

/// Resources left running by an earlier daemon are probed once, as soon as this node has joined. Those that
/// are no longer configured would otherwise never be found and stopped.
#[test]
fn resources_left_by_an_earlier_daemon_are_probed_once() {
    let mut test = Test::new(2);
    let agent = operation("start").agent;
    test.controller.cluster.setup.left_running =
        BTreeMap::from([("old".to_owned(), agent.clone())]);
    let all = [(1, 1), (2, 2), (3, 3)];
    let probes = |effects: Vec<Effect>| -> Vec<Operation> {
        let probe = |effect| match effect {
            Effect::Execute(crm_executor::Input::Execute(operation)) => Some(operation),
            _ => None,
        };
        effects.into_iter().filter_map(probe).collect()
    };
    let [probe] = &probes(test.view(&all))[..] else { panic!("one probe is expected") };
    assert_eq!((probe.resource.as_str(), probe.action.as_str()), ("old", "monitor"));
    assert_eq!((probe.interval_ms, &probe.agent), (0, &agent));
    assert!(probes(test.view(&all)).is_empty(), "it was looked for already");

    let report = Report {
        operation: probe.clone(),
        call: 1,
        outcome: Outcome::done(code::OK),
        started: NOW,
        ran: Duration::ZERO,
        queued: Duration::ZERO,
    };
    let effects = test.handle(Input::Report(report));
    let told = effects.iter().any(|effect| match effect {
        Effect::Cib(writes) => {
            writes.iter().any(|w| matches!(w, Update::History(_, all) if all.contains_key("old")))
        }
        _ => false,
    });
    assert!(told, "its history says that it runs: {effects:?}");
}

/// A member that never sends its join message blocks the election, so the log must name it.
#[test]
fn member_without_hello_is_logged_with_backoff() {
    let mut test = Test::new(2);
    let members = vec![NodeId(1), NodeId(2), NodeId(3)];
    let transitional_members = members.clone();
    let view = View {
        id: 9,
        quorate: true,
        exclusive: true,
        members,
        transitional_members,
        ..View::default()
    };
    test.handle(Input::View(view));
    test.handle(Input::Synced { seen: Vec::new() });
    for id in [1, 2] {
        test.send_hello(id, 9);
    }
    let mut said = Vec::new();
    for _ in 0..3 {
        let at = test.controller.poll_timeout().expect("it is waited for");
        test.controller.handle_timeout(at);
        while let Some(effect) = test.controller.poll_effect() {
            if let Effect::Log(Level::Warning, text) = effect {
                said.push((at.since(NOW).as_secs(), text));
            }
        }
    }
    let times: Vec<u64> = said.iter().map(|(at, _)| *at).collect();
    assert_eq!(times, [5, 10, 20]);
    assert!(said.iter().all(|(_, text)| text.contains("n3") && !text.contains("n1")), "{said:?}");
}

/// While the cluster forms, nothing is started, and the operator needs to see why.
#[test]
fn forming_cluster_reports_why_it_is_waiting() {
    let mut test = Test::new(2);
    assert_eq!(test.controller.waits_for(), None);
    let members = vec![NodeId(1), NodeId(2)];
    test.controller.cluster.started = false;
    test.handle(Input::View(View { id: 9, quorate: true, members, ..View::default() }));
    let expect = |test: &Test, what: &str| {
        let waits = test.controller.waits_for();
        assert!(waits.as_ref().is_some_and(|text| text.contains(what)), "{what}: {waits:?}");
    };
    expect(&test, "agree on the configuration");
    test.handle(Input::Synced { seen: Vec::new() });
    let send_hello = |test: &mut Test, id| {
        let hello = Hello { started: false, ..hello(id, 9) };
        test.hear(id, Message::Hello(Box::new(hello)));
    };
    send_hello(&mut test, 2);
    expect(&test, "n1 to join");
    send_hello(&mut test, 1);
    expect(&test, "n1, n2 to join");
    for id in [1, 2] {
        test.hear(id, Message::HistoryPublished { view: 9 });
    }
    expect(&test, "n3, for at most 20 s (dc-deadtime)");
    test.hear(1, Message::Started);
    assert_eq!(test.controller.waits_for(), None);
}

/// The cluster cannot ignore a member that may still execute earlier requests, so it is evicted.
#[test]
fn member_that_misses_the_join_timeout_is_evicted() {
    let in_view_without_greeting = |local| {
        let mut test = Test::new(local);
        test.controller.cluster.options.fences_pending = true;
        let members = vec![NodeId(1), NodeId(2), NodeId(3)];
        let view = View {
            id: 9,
            quorate: true,
            transitional_members: members.clone(),
            members,
            ..View::default()
        };
        test.handle(Input::View(view));
        test
    };
    let mut test = in_view_without_greeting(1);
    test.handle(Input::Synced { seen: Vec::new() });
    for id in [1, 2] {
        test.send_hello(id, 9);
    }
    let expelled = (0..10).find_map(|_| {
        let at = test.controller.poll_timeout().expect("it is waited for");
        test.controller.handle_timeout(at);
        let effects = std::iter::from_fn(|| test.controller.poll_effect());
        let mut expelled = effects.filter_map(|effect| match effect {
            Effect::Broadcast(message @ Message::Expel { .. }) => Some((at, message)),
            _ => None,
        });
        expelled.next()
    });
    let (at, message) = expelled.expect("somebody has to leave");
    assert_eq!(at.since(NOW), Duration::from_secs(120), "election-timeout");
    assert!(matches!(message, Message::Expel { node: NodeId(3), view: 9, .. }), "{message:?}");

    // Once the node has left, the others record it as pending, which gets it fenced.
    test.hear(1, message.clone());
    let recorded = presence(&test.view(&[(1, 1), (2, 2)]), "n3");
    assert!(matches!(recorded, Some(Presence::Pending { .. })), "{recorded:?}");

    let effects = in_view_without_greeting(3).hear(1, message.clone());
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Fail(_))), "{effects:?}");
    let mut joined = Test::new(3);
    joined.view = 8;
    joined.view(&[(1, 1), (2, 2), (3, 3)]);
    let effects = joined.hear(1, message);
    assert!(effects.is_empty(), "it has joined in the meantime: {effects:?}");
}

/// Otherwise something could be started there before the node is in standby.
#[test]
fn standby_start_state_is_recorded_before_planning() {
    let mut test = Test::new(2);
    test.controller.cluster.setup.start_standby = Some(true);
    let all = [(1, 1), (2, 2), (3, 3)];
    let told = |effects: &[Effect]| {
        let standby = effects.iter().position(|effect| match effect {
            Effect::Cib(updates) => matches!(updates[..], [Update::Standby { standby: true, .. }]),
            _ => false,
        });
        let published =
            |e: &Effect| matches!(e, Effect::Broadcast(Message::HistoryPublished { .. }));
        standby.is_some_and(|at| at < effects.iter().position(published).unwrap())
    };
    test.quorate = false;
    assert!(told(&test.view(&all)));
    test.quorate = true;
    assert!(told(&test.view(&all)), "the CIB of a partition without quorum may be discarded");
    assert!(!told(&test.view(&all)), "an operator may have changed it since");
}
