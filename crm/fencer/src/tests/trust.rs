//! What fencing relies on: the conclusions of verification, and readings of the power state.

use super::*;

const STOCK_BMC: &str = "<resource-agent><actions><action name='on'/><action name='off'/>\
    <action name='reboot'/><action name='status'/></actions></resource-agent>";

pub(super) fn works(_: &str, _: &str) -> Result<String, String> {
    Ok(String::new())
}

/// The BMC of `c` reads "off", and confirms every command.
fn lies(_: &str, line: &str) -> Result<String, String> {
    if line.starts_with("action=status ip=c") { Err("off".into()) } else { Ok(String::new()) }
}

/// Three nodes that verify their BMCs every 100 s.
pub(super) fn cluster(metadata: &str) -> Bench {
    let nodes = ["a", "b", "c"];
    let bmc = |node| device_of("fence_ipmilan", node, &format!("ip={node} pcmk_host_list={node}"));
    let config = config(&format!("<resources>{}</resources>", nodes.map(bmc).concat()));

    let mut bench = Bench::with_agent(&nodes, &config, metadata);
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::VerifyEvery(Some(Duration::from_secs(100))));
    }
    bench
}

/// Removes `c` from the cluster, and returns its fencer.
pub(super) fn lose_c(bench: &mut Bench) -> Fencer {
    let lost = bench.fencers.pop().unwrap();
    for fencer in &mut bench.fencers {
        fencer.handle(at(bench.now), Input::View(vec!["a".into(), "b".into()]));
    }
    bench.log.clear();
    lost
}

pub(super) fn check_power(bench: &mut Bench, timeout_ms: u64) {
    bench.fencers[0].handle(at(bench.now), Input::CheckPower { target: "c".into(), timeout_ms });
}

/// Whether the grace period of `c` ends if its BMC reads "off".
fn is_believed(bench: &mut Bench) -> bool {
    check_power(bench, 3000);
    bench.run_until(bench.now, lies);
    bench.log.contains(&"c is off".to_owned())
}

/// Fences `c`, and returns the result.
fn fence(bench: &mut Bench) -> State {
    bench.request_for_missing("c", 0);
    bench.run_until(bench.now, lies);
    bench.ended.pop().unwrap().1.state
}

#[test]
fn a_new_device_is_verified_at_once_and_believed_only_then() {
    for is_verified in [false, true] {
        let mut bench = cluster(BUILT_IN_BMC);
        if is_verified {
            bench.run_until(0, works);
        }
        lose_c(&mut bench);
        assert_eq!(is_believed(&mut bench), is_verified);
        assert_eq!(fence(&mut bench), State::Done);
        assert!(bench.log.contains(&"a: action=off ip=c".to_owned()), "{:?}", bench.log);
    }
}

#[test]
fn a_device_without_a_host_list_is_believed_for_a_listed_node() {
    let metadata = "<resource-agent><parameters><parameter name='plug'/></parameters><actions>\
        <action name='off'/><action name='list'/><action name='status'/></actions></resource-agent>";
    let config = config(&format!("<resources>{}</resources>", device("f", "ip=c")));
    let mut bench = Bench::with_agent(&["a", "b", "c"], &config, metadata);
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::VerifyEvery(Some(Duration::from_secs(100))));
    }

    bench.run_until(0, |_, _| Ok("a,\nb,\nc,\n".into()));
    lose_c(&mut bench);
    assert!(is_believed(&mut bench));
}

#[test]
fn a_contradicted_device_ends_no_grace_period_and_confirms_no_fence() {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(50_000, works);
    bench.run_until(250_000, lies);
    // Silence proves nothing in its favour.
    bench.run_until(450_000, |_, _| Err("no answer".into()));
    lose_c(&mut bench);

    assert!(!is_believed(&mut bench));
    let State::Failed(why) = fence(&mut bench) else { panic!("{:?}", bench.log) };
    assert!(why.contains("c is not used for c") && why.contains("the node is up"), "{why}");
    assert!(bench.log.iter().all(|line| !line.contains("ip=c")), "{:?}", bench.log);
}

#[test]
fn a_restarted_member_learns_a_contradiction_about_an_absent_node() {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(150_000, lies);
    lose_c(&mut bench);

    let mut restarted = Fencer::new("a", Incarnation(8), 0);
    restarted.handle(at(bench.now), Input::Configure(bench.fencers[1].config.clone()));
    restarted.handle(at(bench.now), Input::VerifyEvery(Some(Duration::from_secs(100))));
    bench.fencers[0] = restarted;
    for (fencer, other) in bench.fencers.iter_mut().zip(["b", "a"]) {
        fencer.handle(at(bench.now), Input::Newcomers(vec![other.into()]));
        fencer.handle(at(bench.now), Input::View(vec!["a".into(), "b".into()]));
    }
    bench.run_until(bench.now, lies);

    assert!(matches!(fence(&mut bench), State::Failed(_)));
}

#[test]
fn a_later_true_reading_restores_a_device() {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(150_000, lies);
    bench.run_until(300_000, works);
    assert_eq!(bench.fencers[0].readiness()[2].state, Ready::Yes);

    lose_c(&mut bench);
    assert!(is_believed(&mut bench));
    assert_eq!(fence(&mut bench), State::Done);
}

/// A node that has just lost power is still a member for a moment.
#[test]
fn one_off_reading_does_not_disable_a_device_even_after_other_failures() {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(150_000, |_, _| Err("no answer".into()));
    bench.log.clear();
    while !bench.log.iter().any(|line| line.contains("ip=c")) {
        bench.run_until(bench.now + 100, lies);
    }

    lose_c(&mut bench);
    assert_eq!(fence(&mut bench), State::Done);
}

/// It would answer "already off" without sending a command.
#[test]
fn a_stock_bmc_agent_ends_no_grace_period() {
    let mut bench = cluster(STOCK_BMC);
    bench.run_until(50_000, works);
    lose_c(&mut bench);
    assert!(!is_believed(&mut bench));
}

#[test]
fn a_stock_agent_that_is_installed_later_is_noticed_and_completes_no_early_fence() {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(50_000, works);
    lose_c(&mut bench);
    assert!(is_believed(&mut bench));

    bench.request_for_missing("c", 0);
    let begin = bench.fencers[0].poll_effect().unwrap();
    bench.carry_out(0, begin, &mut works);
    let mut effects = std::iter::from_fn(|| bench.fencers[0].poll_effect());
    let agent = effects.find_map(|effect| match effect {
        Effect::Run { agent, .. } => Some(agent),
        _ => None,
    });
    assert_eq!(agent.as_deref(), Some("fence_systole_ipmi"));

    let mut bench = cluster(BUILT_IN_BMC);
    bench.metadata = STOCK_BMC.to_owned();
    bench.run_until(50_000, works);
    lose_c(&mut bench);
    assert!(!is_believed(&mut bench));
}

#[test]
fn a_reading_that_would_outlast_the_grace_period_is_not_started() {
    let mut bench = cluster(BUILT_IN_BMC);
    lose_c(&mut bench);
    bench.confirm_devices_taking("c", Duration::from_secs(1));
    bench.fencers[0].handle(at(0), Input::VerifyEvery(Some(Duration::from_secs(1000))));
    bench.run_until(0, works);

    check_power(&mut bench, 1400);
    assert_eq!(bench.started(), []);
    check_power(&mut bench, 3000);
    assert_eq!(described(&bench.started()), ["c status"]);
}

#[test]
fn a_fence_ends_only_readings_that_log_out_and_retries_after_the_others() {
    for (metadata, expected) in [(BUILT_IN_BMC, &["end", "c off"][..]), (STOCK_BMC, &["c reboot"])]
    {
        let mut bench = cluster(metadata);
        bench.run_until(50_000, works);
        lose_c(&mut bench);

        bench.request_for_missing("c", 1000);
        let [(reading, _)] = bench.started()[..] else { panic!("the power state is not read") };
        bench.now += 1000;
        bench.fencers[0].handle_timeout(at(bench.now));
        let runs = bench.started();
        assert_eq!(described(&runs), expected);

        // The reading has the only session.
        bench.finish(runs[runs.len() - 1].0, 1);
        assert_eq!(bench.started(), []);
        bench.finish(reading, 0);
        assert_eq!(described(&bench.started()), expected[expected.len() - 1..]);
    }
}

#[test]
fn a_restarted_member_keeps_the_results_that_precede_its_configuration() {
    let config = cluster(STOCK_BMC).fencers[0].config.clone();
    let check = |node: &str, problem| Check {
        device: node.into(),
        target: Some(node.into()),
        lists: Vec::new(),
        problem,
        at_s: 0,
    };
    let reads_off = Fault::Contradicted(Contradiction::ReadsOff { node: "b".into() });

    let mut fencer = Fencer::new("a", Incarnation(2), 0);
    for input in [
        Input::View(vec!["a".into(), "b".into(), "c".into()]),
        Input::Delivered("b".into(), Message::Verified(vec![check("c", None)])),
        Input::Delivered("c".into(), Message::Verified(vec![check("b", Some(reads_off))])),
        Input::Configure(config),
        Input::VerifyEvery(Some(Duration::from_secs(100))),
    ] {
        fencer.handle(at(0), input);
    }

    assert!(fencer.trust.reading_takes("c", "c").is_some());
    assert!(fencer.refused_devices("b").contains_key("b"));
}

#[test]
fn queries_stay_within_the_action_limit_of_a_shared_device() {
    for limit in [1, 2] {
        let parameters = format!("pcmk_host_list=b,c,d pcmk_action_limit={limit}");
        let pdu = device_of("fence_apc", "pdu", &parameters);
        let mut bench =
            Bench::with_agent(&["a"], &config(&format!("<resources>{pdu}</resources>")), STOCK_BMC);
        bench.run_until(0, works);

        for target in ["b", "c", "d"] {
            bench.confirm_devices(target);
            bench.fencers[0]
                .handle(at(0), Input::CheckPower { target: target.into(), timeout_ms: 3000 });
        }

        assert_eq!(bench.started().len(), limit);
    }
}

#[test]
fn an_off_reading_counts_against_a_device_only_if_the_node_outlives_it() {
    for (leaves_after_ms, has_lost_power) in [(None, true), (Some(300), true), (Some(4000), false)]
    {
        let mut bench = cluster(BUILT_IN_BMC);
        bench.run_until(50_000, works);
        bench.log.clear();

        // The periodic check reads "off". Its result has yet to go round the ring.
        bench.fencers[0].verify_again(at(bench.now), "c");
        bench.now += 1;
        bench.fencers[0].verify(at(bench.now));
        while !bench.log.contains(&"a: action=status ip=c".to_owned()) {
            let effect = bench.fencers[0].poll_effect().unwrap();
            bench.carry_out(0, effect, &mut lies);
        }

        if let Some(ms) = leaves_after_ms {
            bench.run_until(bench.now + ms, lies);
        }
        lose_c(&mut bench);
        bench.run_until(bench.now, lies);
        assert_eq!(is_believed(&mut bench), has_lost_power);
    }
}
