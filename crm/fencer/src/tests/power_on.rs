//! A reboot by a built-in power agent ends with "off", and the node is powered on afterwards.

use super::*;

const BUILT_IN: &str = "<resource-agent><actions><action name='on'/><action name='off'/>\
    <action name='reboot'/><action name='system-uuid'/></actions></resource-agent>";

fn bench_of(agent: &str, params: &str, metadata: &str) -> Bench {
    let device = device_of(agent, "d", &format!("pcmk_host_list=n3 {params}"));
    Bench::with_agent(&["n1", "n2"], &config(&format!("<resources>{device}</resources>")), metadata)
}

/// Requests a reboot, and runs until `n1` has started the agent for "on". Returns that run.
fn until_on(bench: &mut Bench) -> RunId {
    bench.request("n3", "reboot");
    while let Some(effect) = bench.fencers[0].poll_effect() {
        match effect {
            Effect::Run { run, options, .. } if options[0].1 == "on" => {
                bench.run_until(0, |_, _| unreachable!("it is still running"));
                return run;
            }
            effect => bench.carry_out(0, effect, &mut |_, _| Ok(String::new())),
        }
    }
    panic!("it is not powered on: {:?}", bench.log);
}

/// Returns each run's executor and action.
fn runs(bench: &Bench) -> Vec<String> {
    bench.log.iter().map(|line| line.replace(": action=", " ")).collect()
}

fn works(_: &str, _: &str) -> Result<String, String> {
    Ok(String::new())
}

#[test]
fn the_fence_ends_before_the_node_is_on_again() {
    let mut bench = bench_of("fence_ipmilan", "", BUILT_IN);
    let run = until_on(&mut bench);
    let [(tickets, record)] = &bench.ended[..] else { panic!("{:?}", bench.ended) };
    assert_eq!(
        (&tickets[..], record.action.name(), &record.state),
        (&[1][..], "reboot", &State::Done)
    );
    bench.fencers[0].handle(at(0), Input::Finished { run, result: Ok(String::new()) });
    bench.settle(works);
    assert_eq!(bench.ended.len(), 1, "a successful 'on' would count as unfencing");
    assert!(
        bench.fencers.iter().all(|fencer| fencer.power_ons.is_empty() && fencer.owned.is_empty())
    );
}

#[test]
fn a_failure_to_power_on_is_retried_and_reported_and_the_fence_stands() {
    let mut bench = bench_of("fence_systole_ipmi", "", BUILT_IN);
    bench.request("n3", "reboot");
    bench.settle(
        |_, line| if line == "action=on" { Err("locked".into()) } else { Ok(String::new()) },
    );
    assert_eq!(runs(&bench), ["n1 off", "n1 on", "n1 on", "n2 on"]);
    let [fence, failure] = &Vec::from_iter(bench.fencers[1].history())[..] else {
        panic!("{:?}", bench.ended)
    };
    assert_eq!((&fence.state, fence.left_off()), (&State::Done, None));
    let text = failure.left_off().unwrap();
    assert!(text.contains("could not be powered on again: d on n1: locked"), "{text}");
    assert!(bench.fencers.iter().all(|fencer| fencer.power_ons.is_empty()));
}

#[test]
fn a_failure_to_power_off_has_the_retries_of_a_reboot_and_nothing_is_powered_on() {
    let mut bench = bench_of("fence_ipmilan", "pcmk_reboot_retries=3", BUILT_IN);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Err("dead".into()));
    assert_eq!(runs(&bench), ["n1 off", "n1 off", "n1 off", "n2 off"]);
}

#[test]
fn other_agents_and_configured_actions_are_left_alone() {
    let stock = BUILT_IN.replace("system-uuid", "status");
    for (agent, params, metadata, expected) in [
        ("fence_ipmilan", "", &*stock, "n1 reboot"),
        ("fence_wrapper", "", BUILT_IN, "n1 reboot"),
        ("fence_ipmilan", "method=cycle", BUILT_IN, "n1 reboot method=cycle"),
        ("fence_ipmilan", "pcmk_off_action=diag", BUILT_IN, "n1 reboot"),
        ("fence_ipmilan", "pcmk_reboot_action=off", BUILT_IN, "n1 off"),
    ] {
        let mut bench = bench_of(agent, params, metadata);
        bench.request("n3", "reboot");
        bench.settle(works);
        assert_eq!(runs(&bench), [expected], "{agent} {params}");
    }
}

#[test]
fn a_later_off_cancels_the_power_on_unless_it_fails() {
    for (off_works, expected) in
        [(true, &["n2 off"][..]), (false, &["n2 off", "n2 off", "n1 off", "n1 on"])]
    {
        let mut bench = bench_of("fence_ipmilan", "", BUILT_IN);
        let run = until_on(&mut bench);
        bench.log.clear();
        // Another member makes the request.
        bench.fencers.swap(0, 1);
        bench.request("n3", "off");
        let begin = bench.fencers[0].poll_effect().unwrap();
        bench.carry_out(0, begin, &mut works);
        assert_eq!(bench.fencers[1].poll_effect(), Some(Effect::EndRun { run }));
        bench.fencers[1]
            .handle(at(0), Input::Finished { run, result: Err("killed".to_owned().into()) });
        bench.settle(|_, line| {
            if off_works || line == "action=on" { Ok(String::new()) } else { Err("dead".into()) }
        });
        assert_eq!(runs(&bench), expected);
        assert!(bench.fencers.iter().all(|fencer| fencer.power_ons.is_empty()));
    }
}

#[test]
fn another_member_powers_the_node_on_if_the_owner_is_lost_in_between() {
    for (is_done, lost_at, expected) in
        [(false, 1000, &["n2 on"][..]), (true, 1000, &[]), (false, 200_000, &[])]
    {
        let mut bench = bench_of("fence_ipmilan", "", BUILT_IN);
        let run = until_on(&mut bench);
        if is_done {
            bench.fencers[0].handle(at(0), Input::Finished { run, result: Ok(String::new()) });
            bench.settle(works);
        }
        bench.log.clear();
        bench.fencers.remove(0);
        bench.now = lost_at;
        bench.fencers[0].handle(at(lost_at), Input::View(vec!["n2".to_owned()]));
        bench.settle(works);
        assert_eq!(runs(&bench), expected, "{is_done} {lost_at}");
    }
}

#[test]
fn on_a_level_with_other_devices_only_the_bmc_powers_on_afterwards() {
    let devices = device_of("fence_ipmilan", "bmc", "ip=bmc") + &device("pdu", "ip=pdu");
    let level = "<fencing-level id='l' target='n3' index='1' devices='bmc,pdu'/>";
    let config = config(&format!(
        "<resources>{devices}</resources><fencing-topology>{level}</fencing-topology>"
    ));
    let mut bench = Bench::with_agent(&["n1"], &config, BUILT_IN);
    bench.request("n3", "reboot");
    bench.settle(works);
    assert_eq!(runs(&bench), ["n1 off ip=bmc", "n1 off ip=pdu", "n1 on ip=pdu", "n1 on ip=bmc"]);
}
