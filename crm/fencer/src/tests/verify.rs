//! Periodic device verification.

use super::*;

const EVERY_MS: u64 = 100_000;

/// A cluster in which each node has its own device, which is verified from the beginning.
fn bench(nodes: &[&str], more: &str) -> Bench {
    let devices: String = nodes
        .iter()
        .map(|node| device(&format!("f-{node}"), &format!("ip={node} pcmk_host_list={node}")))
        .collect();
    verified(nodes, &format!("<resources>{devices}</resources>{more}"), "")
}

fn verified(nodes: &[&str], configuration: &str, metadata: &str) -> Bench {
    let mut bench = Bench::with_agent(nodes, &config(configuration), metadata);
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::VerifyEvery(Some(Duration::from_millis(EVERY_MS))));
    }
    bench
}

fn states(bench: &Bench) -> Vec<(String, Ready)> {
    let all: Vec<_> = bench.fencers.iter().map(Fencer::readiness).collect();
    let states = |all: &[Readiness]| {
        all.iter().map(|r| (r.node.clone(), r.state)).collect::<Vec<(String, Ready)>>()
    };
    for other in &all {
        assert_eq!(states(other), states(&all[0]), "all members agree");
    }
    states(&all[0])
}

fn check(bench: &Bench, expected: &[(&str, Ready)]) {
    let expected: Vec<_> = expected.iter().map(|(n, s)| ((*n).to_owned(), *s)).collect();
    assert_eq!(states(bench), expected, "{:#?}", bench.fencers[0].readiness());
}

#[test]
fn every_member_checks_every_peer_read_only() {
    let mut bench = bench(&["a", "b", "c"], "");
    check(&bench, &[("a", Ready::Unknown), ("b", Ready::Unknown), ("c", Ready::Unknown)]);
    bench.run_until(EVERY_MS / 2, |_, _| Ok("Status: ON".into()));
    check(&bench, &[("a", Ready::Yes), ("b", Ready::Yes), ("c", Ready::Yes)]);
    let mut log = std::mem::take(&mut bench.log);
    log.sort();
    let line = |by: &str, of: &str| format!("{by}: action=status ip={of} plug={of} port={of}");
    let pairs = [("a", "b"), ("a", "c"), ("b", "a"), ("b", "c"), ("c", "a"), ("c", "b")];
    assert_eq!(log, pairs.map(|(by, of)| line(by, of)));
    bench.run_until(EVERY_MS * 10, |_, _| Ok(String::new()));
    let times = bench.log.len() / pairs.len();
    assert!((9..=12).contains(&times), "again and again, but not more often: {times}");
    assert_eq!(bench.said, [""; 0], "there is nothing to report");
}

#[test]
fn device_failure_and_recovery_are_each_reported_once() {
    let mut bench = bench(&["a", "b", "c"], "");
    bench.run_until(EVERY_MS, |_, _| Ok(String::new()));
    let dead = |_: &str, line: &str| match line.contains("ip=c") {
        true => Err("the BMC does not answer".into()),
        false => Ok(String::new()),
    };
    bench.run_until(EVERY_MS * 5 / 2, dead);
    check(&bench, &[("a", Ready::Yes), ("b", Ready::Yes), ("c", Ready::No)]);
    let said = std::mem::take(&mut bench.said);
    assert_eq!(said.len(), 1, "{said:?}");
    let why = "Node c cannot be fenced (f-c from a, b: the BMC does not answer)";
    assert!(said[0].starts_with(why), "{said:?}");
    bench.log.clear();
    bench.run_until(EVERY_MS * 6, dead);
    assert_eq!(bench.said, [""; 0]);
    let tried = bench.log.iter().filter(|line| line.contains("ip=c")).count();
    assert!(tried <= 2 * 7, "each member looks at it once a minute: {tried}");
    bench.run_until(EVERY_MS * 8, |_, _| Ok(String::new()));
    check(&bench, &[("a", Ready::Yes), ("b", Ready::Yes), ("c", Ready::Yes)]);
    assert_eq!(bench.said, ["Node c can be fenced: its devices work"]);
}

/// All members contend for a slow-failing device as soon as it is released.
#[test]
fn hung_device_is_claimed_fairly() {
    let every = Duration::from_secs(5);
    let mut bench = bench(&["a", "b", "c"], "");
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::VerifyEvery(Some(every)));
    }
    // Agents run outside the bench's clock, so the test delivers the claims itself.
    let mut turns: BTreeMap<String, u32> = BTreeMap::new();
    let mut now = Instant(0);
    for _ in 0..200 {
        let due = bench.fencers.iter().filter_map(Fencer::poll_timeout).min().unwrap();
        now = now.max(due);
        let mut messages = Vec::new();
        for fencer in &mut bench.fencers {
            fencer.handle_timeout(now);
            let name = fencer.local.clone();
            while let Some(effect) = fencer.poll_effect() {
                if let Effect::Broadcast(message) = effect {
                    messages.push((name.clone(), message));
                }
            }
        }
        // The ring orders the members' messages the same way each time.
        let mut runs = Vec::new();
        while !messages.is_empty() || !runs.is_empty() {
            for (sender, message) in std::mem::take(&mut messages) {
                for fencer in &mut bench.fencers {
                    fencer.handle(now, Input::Delivered(sender.clone(), message.clone()));
                }
            }
            let ended = std::mem::take(&mut runs);
            now = if ended.is_empty() { now } else { now + Duration::from_secs(2) };
            for (ix, run) in ended {
                let fencer: &mut Fencer = &mut bench.fencers[ix];
                fencer.handle(now, Input::Finished { run, result: Err("hangs".to_owned().into()) });
            }
            for (ix, fencer) in bench.fencers.iter_mut().enumerate() {
                let name = fencer.local.clone();
                while let Some(effect) = fencer.poll_effect() {
                    match effect {
                        Effect::Broadcast(message) => messages.push((name.clone(), message)),
                        Effect::Run { run, device, .. } => {
                            *turns.entry(format!("{name} {device}")).or_default() += 1;
                            runs.push((ix, run));
                        }
                        _ => {}
                    }
                }
            }
        }
    }
    assert_eq!(turns.len(), 6, "{turns:?}");
    assert!(turns.values().all(|count| *count >= 5), "{turns:?}");
}

#[test]
fn single_failure_is_not_reported() {
    let mut bench = bench(&["a", "b"], "");
    let mut runs = 0;
    bench.run_until(EVERY_MS * 20, |_, _| {
        runs += 1;
        if runs % 3 == 0 { Err("busy".into()) } else { Ok(String::new()) }
    });
    assert!(runs > 30);
    assert_eq!(bench.said, [""; 0]);
}

#[test]
fn device_unreachable_from_one_member_reduces_readiness() {
    let mut bench = bench(&["a", "b", "c"], "");
    bench.run_until(EVERY_MS * 3, |by, _| match by {
        "b" => Err("no route".into()),
        _ => Ok(String::new()),
    });
    check(&bench, &[("a", Ready::Reduced), ("b", Ready::Yes), ("c", Ready::Reduced)]);
    assert!(bench.said[0].contains("can still be fenced"), "{:?}", bench.said);

    // Only one other member remains.
    for name in ["a", "b"] {
        let fencer = bench.fencers.iter_mut().find(|f| f.local == name).unwrap();
        fencer.handle(at(bench.now), Input::View(vec!["a".into(), "b".into()]));
    }
    bench.fencers.pop();
    bench.run_until(EVERY_MS * 5, |by, _| match by {
        "b" => Err("no route".into()),
        _ => Ok(String::new()),
    });
    check(&bench, &[("a", Ready::No), ("b", Ready::Yes)]);
}

#[test]
fn a_second_level_that_works_keeps_a_node_fenceable() {
    let devices =
        device("f", "ip=bmc pcmk_host_list=b") + &device("pdu", "ip=pdu pcmk_host_list=a,b");
    let levels = "<fencing-topology><fencing-level id='1' target='b' index='1' devices='f'/>\
        <fencing-level id='2' target='b' index='2' devices='pdu'/></fencing-topology>";
    let mut bench = verified(&["a", "b"], &format!("<resources>{devices}</resources>{levels}"), "");
    bench.run_until(EVERY_MS, |_, line| match line.contains("ip=bmc") {
        true => Err("dead".into()),
        false => Ok(String::new()),
    });
    check(&bench, &[("a", Ready::Yes), ("b", Ready::Reduced)]);
}

#[test]
fn device_reporting_a_member_as_off_controls_the_wrong_host() {
    let mut bench = bench(&["a", "b"], "");
    bench.run_until(EVERY_MS, |_, _| Err("off".into()));
    check(&bench, &[("a", Ready::No), ("b", Ready::No)]);
    assert!(bench.said[0].contains("would fence another host"), "{:?}", bench.said);
}

#[test]
fn dynamic_host_list_is_queried_during_verification() {
    let metadata = "<resource-agent name='x'><parameters><parameter name='plug'/></parameters>\
        <actions><action name='off'/><action name='list'/><action name='status'/></actions>\
        </resource-agent>";
    let devices = format!("<resources>{}</resources>", device("f", "ip=hypervisor"));
    let mut bench = verified(&["a", "b"], &devices, metadata);
    bench.run_until(EVERY_MS, |_, _| Ok("a,\nx,\n".into()));
    check(&bench, &[("a", Ready::Yes), ("b", Ready::No)]);
    let states: Vec<&String> = bench.log.iter().filter(|line| !line.contains("=list")).collect();
    assert_eq!(states, ["b: action=status ip=hypervisor plug=a"], "only a listed node is read");
    bench.run_until(EVERY_MS * 3, |_, _| Err("wrong password".into()));
    check(&bench, &[("a", Ready::No), ("b", Ready::No)]);
    let known = |r: &Readiness| r.problems[0].reason == "wrong password";
    assert!(bench.fencers[0].readiness().iter().all(known));
}

#[test]
fn nothing_is_verified_while_a_node_is_being_fenced() {
    let mut bench = bench(&["a", "b", "c"], "");
    bench.fencers[0].handle(
        at(0),
        Input::Delivered(
            "a".into(),
            Message::Begin {
                id: OperationId {
                    owner: "c".into(),
                    incarnation: Incarnation(7),
                    asked_by: "c".into(),
                    number: 1,
                },
                target: "b".into(),
                action: FenceAction::Off,
                incarnation: None,
                client: "test".into(),
                timeout_ms: 1000,
                unless_returned: false,
                delay_ms: None,
            },
        ),
    );
    bench.run_until(EVERY_MS, |_, _| Ok(String::new()));
    assert!(!bench.log.is_empty(), "the others do not know of it here");
    assert!(bench.log.iter().all(|line| !line.starts_with("a:")), "{:?}", bench.log);
}

/// Some power switches accept one login at a time.
#[test]
fn two_members_do_not_use_a_device_at_the_same_time() {
    let devices = device("pdu", "pcmk_host_list=a,b,c");
    let mut bench = verified(&["a", "b", "c"], &format!("<resources>{devices}</resources>"), "");
    let claim =
        |by: &str| Input::Delivered(by.to_owned(), Message::Verify { device: "pdu".to_owned() });
    let ran = |fencer: &mut Fencer| {
        std::iter::from_fn(|| fencer.poll_effect()).any(|e| matches!(e, Effect::Run { .. }))
    };
    for fencer in &mut bench.fencers {
        fencer.handle_timeout(at(EVERY_MS));
        fencer.handle(at(EVERY_MS), claim("b"));
        fencer.handle(at(EVERY_MS), claim("a"));
    }
    let users: Vec<bool> = bench.fencers.iter_mut().map(ran).collect();
    assert_eq!(users, [false, true, false], "the first one that claims it");
    let claims = |fencer: &mut Fencer| {
        let next = fencer.poll_effect();
        matches!(next, Some(Effect::Broadcast(Message::Verify { .. })))
    };
    let fencer = &mut bench.fencers[0];
    let released = EVERY_MS + 500;
    // Only a check that no member has made yet does without the rest.
    let result = |target: Option<&str>| Check {
        device: "pdu".to_owned(),
        target: target.map(str::to_owned),
        lists: Vec::new(),
        problem: None,
        at_s: 0,
    };
    let results = [None, Some("a"), Some("b"), Some("c")].map(result).to_vec();
    fencer.handle(at(released), Input::Delivered("b".to_owned(), Message::Verified(results)));
    assert!(!claims(fencer), "it was in use for half a second, and has a rest");
    let next = fencer.poll_timeout().unwrap();
    assert!(next >= at(released + 2500) && next <= at(released + 5000), "{next:?}");
    fencer.handle_timeout(next);
    assert!(claims(fencer));
}

/// Returns a member's next step: an agent run, or the check results that it reports.
fn next(fencer: &mut Fencer, now: &mut Instant) -> Result<(RunId, String), Vec<Check>> {
    for _ in 0..20 {
        while let Some(effect) = fencer.poll_effect() {
            match effect {
                Effect::Run { run, device, .. } => return Ok((run, device)),
                Effect::Broadcast(message) => {
                    let local = fencer.local.clone();
                    fencer.handle(*now, Input::Delivered(local, message.clone()));
                    if let Message::Verified(found) = message {
                        return Err(found);
                    }
                }
                _ => {}
            }
        }
        *now = fencer.poll_timeout().unwrap().max(*now);
        fencer.handle_timeout(*now);
    }
    panic!("nothing is verified");
}

/// Models an agent blocked on an unresponsive disk.
#[test]
fn unkillable_agent_counts_as_a_failure_and_blocks_further_checks() {
    let mut bench = bench(&["a", "b", "c"], "");
    let (fencer, now) = (&mut bench.fencers[0], &mut at(0));
    let (hanging, device) = next(fencer, now).unwrap();
    let found = next(fencer, now).unwrap_err();
    assert_eq!(
        found[0].problem,
        Some(Fault::Failed("its agent is hung and cannot be terminated".into()))
    );
    for _ in 0..5 {
        let (run, other) = next(fencer, now).unwrap();
        assert_ne!(other, device, "a second one would hang as well");
        fencer.handle(*now, Input::Finished { run, result: Ok(String::new()) });
        assert_eq!(next(fencer, now).unwrap_err()[0].problem, None);
    }
    fencer.handle(*now, Input::Finished { run: hanging, result: Ok(String::new()) });
    let (_, next) = next(fencer, now).expect("it was given up, so its answer does not count");
    assert_eq!(next, device);
}

/// Some power switches accept one login at a time.
#[test]
fn fencing_aborts_in_flight_verification() {
    let mut bench = bench(&["a", "b"], "");
    let (fencer, now) = (&mut bench.fencers[0], &mut at(0));
    for number in 0..5 {
        let (run, _) = next(fencer, now).unwrap();
        let owner = "b".to_owned();
        let id =
            OperationId { asked_by: owner.clone(), owner, incarnation: Incarnation(7), number };
        let begin = Message::Begin {
            id,
            target: "x".into(),
            action: FenceAction::Off,
            incarnation: None,
            client: "test".into(),
            timeout_ms: 1000,
            unless_returned: false,
            delay_ms: None,
        };
        fencer.handle(*now, Input::Delivered("b".into(), begin));
        let ended = |effect| effect == Effect::EndRun { run };
        assert!(std::iter::from_fn(|| fencer.poll_effect()).any(ended));
        let pending = fencer.history().last().unwrap().clone();
        let end = Message::End(Record { state: State::Done, ..pending });
        fencer.handle(*now, Input::Delivered("b".into(), end));
        fencer.handle(*now, Input::Finished { run, result: Err("killed".to_owned().into()) });
        assert_eq!(next(fencer, now), Err(vec![]), "that says nothing about the device");
    }
}

#[test]
fn a_node_that_joins_is_not_reported_before_devices_were_asked_for_it() {
    let metadata = "<resource-agent name='x'><parameters><parameter name='plug'/></parameters>\
        <actions><action name='off'/><action name='list'/></actions></resource-agent>";
    let devices = format!("<resources>{}</resources>", device("f", "ip=hypervisor"));
    let mut bench = verified(&["a", "b", "c"], &devices, metadata);
    let newcomer = bench.fencers.pop().unwrap();
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::View(names(&["a", "b"])));
    }
    bench.run_until(EVERY_MS, |_, _| Ok("a,\nb,\nc,\n".into()));
    check(&bench, &[("a", Ready::Yes), ("b", Ready::Yes)]);
    bench.fencers.push(newcomer);
    for (fencer, new) in bench.fencers.iter_mut().zip([&["c"][..], &["c"], &["a", "b"]]) {
        fencer.handle(at(EVERY_MS), Input::Newcomers(names(new)));
        fencer.handle(at(EVERY_MS), Input::View(names(&["a", "b", "c"])));
    }
    bench.run_until(EVERY_MS * 3 / 2, |_, _| Ok("a,\nb,\nc,\n".into()));
    check(&bench, &[("a", Ready::Yes), ("b", Ready::Yes), ("c", Ready::Yes)]);
    assert_eq!(bench.said, [""; 0], "there was nothing to report");
}

#[test]
fn latest_check_result_wins() {
    let mut bench = bench(&["a", "b"], "");
    let check = |target: Option<&str>, problem: Option<&str>, at_s| Check {
        device: "f-b".into(),
        target: target.map(str::to_owned),
        lists: Vec::new(),
        problem: problem.map(|message| Fault::Failed(message.into())),
        at_s,
    };
    let found = vec![check(None, Some("no answer"), 1), check(Some("b"), None, 2)];
    let fencer = &mut bench.fencers[0];
    fencer.handle(at(0), Input::Delivered("a".into(), Message::Verified(found)));
    assert_eq!(fencer.readiness()[1].state, Ready::Yes);
}

#[test]
fn a_wrong_password_is_tried_twice_by_each_member() {
    let mut bench = bench(&["a", "b", "c", "d", "e", "f"], "");
    bench.run_until(EVERY_MS, |_, _| Ok(String::new()));
    bench.log.clear();
    let wrong = |_: &str, line: &str| match line.contains("ip=c") {
        true => Err("wrong password".into()),
        false => Ok(String::new()),
    };
    while bench.fencers[0].readiness()[2].state != Ready::No {
        bench.run_until(bench.now + 1000, wrong);
    }
    let tried = bench.log.iter().filter(|line| line.contains("ip=c")).count();
    assert_eq!(tried, 2 * 5, "a BMC may lock its users out");
}

#[test]
fn shared_device_is_checked_for_one_target_at_a_time() {
    let nodes = ["a", "b", "c", "d", "e", "f"];
    let devices = format!("<resources>{}</resources>", device("pdu", "pcmk_host_list=a,b,c,d,e,f"));
    let mut bench = verified(&nodes, &devices, "");
    bench.run_until(EVERY_MS / 2, |_, _| Ok(String::new()));
    check(&bench, &nodes.map(|node| (node, Ready::Yes)));
    assert_eq!(bench.log.len(), nodes.len(), "{:?}", bench.log);
    bench.run_until(EVERY_MS * 9 / 2, |_, _| Ok(String::new()));
    bench.log.sort();
    bench.log.dedup();
    assert_eq!(bench.log.len(), 6 * 5, "in the end each one has read each other one's");
}

#[test]
fn a_dead_device_for_many_nodes_is_noticed_and_reported_once() {
    let nodes = ["a", "b", "c", "d", "e", "f"];
    let devices = format!("<resources>{}</resources>", device("pdu", "pcmk_host_list=a,b,c,d,e,f"));
    let mut bench = verified(&nodes, &devices, "");
    bench.run_until(EVERY_MS, |_, _| Ok(String::new()));
    bench.log.clear();
    bench.run_until(EVERY_MS * 5 / 2, |_, _| Err("no answer".into()));
    check(&bench, &nodes.map(|node| (node, Ready::No)));
    let said = std::mem::take(&mut bench.said);
    assert_eq!(said.len(), 1, "{said:?}");
    let why =
        "Nodes a, b, c, d, e, f cannot be fenced (pdu from a, b, c, d, e, f: no answer). If one";
    assert!(said[0].starts_with(why), "{said:?}");
    let of_nodes = bench.log.iter().filter(|line| line.contains("action=status")).count();
    assert!(of_nodes <= nodes.len(), "nobody goes on with the other nodes: {:?}", bench.log);
    bench.run_until(EVERY_MS * 4, |_, _| Ok(String::new()));
    check(&bench, &nodes.map(|node| (node, Ready::Yes)));
    assert_eq!(bench.said, ["Nodes a, b, c, d, e, f can be fenced: their devices work"]);
}

#[test]
fn a_device_that_does_not_know_one_of_its_nodes_can_fence_the_others() {
    let nodes = ["a", "b", "c", "d"];
    let devices = format!("<resources>{}</resources>", device("pdu", "pcmk_host_list=a,b,c,d"));
    let mut bench = verified(&nodes, &devices, "");
    bench.run_until(EVERY_MS * 8, |_, line| match line.contains("plug=c") {
        true => Err("no such plug".into()),
        false => Ok(String::new()),
    });
    let state = |node| (node, if node == "c" { Ready::No } else { Ready::Yes });
    check(&bench, &nodes.map(state));
    assert_eq!(bench.said.len(), 1, "{:?}", bench.said);
}

#[test]
fn all_members_together_try_a_rejected_password_once_a_minute_at_most() {
    let mut bench = bench(&["a", "b", "c", "d", "e", "f"], "");
    bench.run_until(EVERY_MS, |_, _| Ok(String::new()));
    bench.log.clear();
    let rejects = |_: &str, line: &str| match line.contains("ip=c") {
        true => Err("login rejected".into()),
        false => Ok(String::new()),
    };
    let tried = |bench: &Bench| bench.log.iter().filter(|line| line.contains("ip=c")).count();

    while tried(&bench) == 0 {
        bench.run_until(bench.now + 1000, rejects);
    }
    bench.run_until(bench.now + 60_000, rejects);
    assert_eq!(tried(&bench), 1);

    bench.run_until(bench.now + 300_000, rejects);
    assert_eq!((tried(&bench), bench.fencers[0].readiness()[2].state), (2, Ready::No));

    let now = at(bench.now);
    bench.fencers.iter_mut().for_each(|fencer| fencer.handle(now, Input::Recheck));
    bench.run_until(bench.now + 90_000, |_, _| Ok(String::new()));
    assert_eq!(bench.fencers[0].readiness()[2].state, Ready::Yes);
}
