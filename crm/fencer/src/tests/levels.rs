//! Fencing when the first level is dead.

use super::*;

/// `n9` has a built-in BMC agent on level 1, and this device on level 2.
fn bench(members: &[&str], second: &str) -> Bench {
    let devices = device_of("fence_ipmilan", "bmc", "ip=bmc pcmk_host_list=n9")
        + &device_of(second, "second", "ip=second pcmk_host_list=n9");
    let text = format!(
        "<crm_config><cluster_property_set id='o'><nvpair id='w' name='fencing-watchdog-timeout' \
         value='10s'/></cluster_property_set></crm_config><resources>{devices}</resources>\
         <fencing-topology><fencing-level id='1' target='n9' index='1' devices='bmc'/>\
         <fencing-level id='2' target='n9' index='2' devices='second'/></fencing-topology>"
    );
    Bench::with_agent(members, &config(&text), BUILT_IN_BMC)
}

/// Each run's executor and device.
fn runs(bench: &Bench) -> Vec<String> {
    let device = |line: &str| line.rsplit_once("ip=").unwrap().1.to_owned();
    bench.log.iter().map(|line| format!("{} {}", &line[..2], device(line))).collect()
}

const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

#[test]
fn a_dead_device_delays_the_next_level_once() {
    let mut bench = bench(&MEMBERS, "fence_apc");
    bench.request_for_missing("n9", 0);
    bench
        .settle(|_, line| if line.contains("ip=bmc") { Err("dead".into()) } else { Ok("".into()) });
    assert_eq!(runs(&bench), ["n1 bmc", "n1 bmc", "n1 second"]);
    assert_eq!(bench.ended[0].1.state, State::Done);
}

#[test]
fn every_member_still_gets_its_turn_at_every_level() {
    let mut bench = bench(&MEMBERS, "fence_apc");
    bench.request_for_missing("n9", 0);
    bench.settle(|_, _| Err("dead".into()));
    let turns = [
        "n1 bmc",
        "n1 bmc",
        "n1 second",
        "n1 second",
        "n2 bmc",
        "n2 second",
        "n3 bmc",
        "n3 second",
    ];
    assert_eq!(runs(&bench), turns);
    assert!(matches!(bench.ended[0].1.state, State::Failed(_)));
}

/// Begins the fence of `n9`, and returns the runs of the watchdog and of the BMC.
fn with_watchdog() -> (Bench, RunId, RunId) {
    let mut bench = bench(&["n1"], "fence_watchdog");
    bench.request_for_missing("n9", 0);
    let runs = bench.started();
    assert_eq!(described(&runs), ["second reboot", "bmc off"]);
    (bench, runs[0].0, runs[1].0)
}

#[test]
fn the_watchdog_fences_a_lost_node_and_ends_the_attempt_on_its_bmc() {
    let (mut bench, watchdog, bmc) = with_watchdog();
    bench.finish(watchdog, 0);
    assert_eq!(bench.started(), [(bmc, "end".to_owned())]);
    let [(_, record)] = &bench.ended[..] else { panic!("{:?}", bench.ended) };
    assert_eq!((&record.state, record.device.as_deref()), (&State::Done, Some("second")));

    bench.finish(bmc, 1);
    assert_eq!(bench.started(), [], "nothing is retried");
    assert!(bench.fencers[0].owned.is_empty());
}

/// A node that its watchdog has fenced at time 0, during an attempt on its BMC.
fn fenced_by_watchdog() -> Bench {
    let (mut bench, watchdog, bmc) = with_watchdog();
    bench.finish(watchdog, 0);
    bench.started();
    bench.finish(bmc, 1);
    bench
}

#[test]
fn a_bmc_that_may_have_accepted_the_power_off_gets_power_ons_for_a_while() {
    for result in [Ok(String::new()), Err("no answer".to_owned())] {
        let mut bench = fenced_by_watchdog();
        bench.settle(|_, _| result.clone());

        assert!(bench.log.iter().all(|line| line.contains("action=on")), "{:?}", bench.log);
        assert!((90_000..110_000).contains(&bench.now), "{}", bench.now);
        assert_eq!(bench.ended.len(), 1, "the node may well be on, so no failure is recorded");
    }
}

#[test]
fn those_power_ons_end_when_the_node_rejoins() {
    let mut bench = fenced_by_watchdog();
    bench.fencers[0].handle(at(0), Input::Newcomers(vec!["n9".into()]));
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(runs(&bench), ["n1 bmc"]);
}

#[test]
fn a_failed_wait_for_the_watchdog_leaves_the_result_to_the_devices() {
    let (mut bench, watchdog, bmc) = with_watchdog();
    bench.finish(watchdog, 1);
    assert_eq!(bench.started(), []);
    assert_eq!(bench.ended, []);

    bench.finish(bmc, 0);
    bench.started();
    assert_eq!(bench.ended[0].1.device.as_deref(), Some("bmc"));
}

/// A drill has to test the BMC.
#[test]
fn the_watchdog_of_a_member_waits_for_its_turn() {
    let mut bench = bench(&["n1", "n9"], "fence_watchdog");
    bench.request_for_missing("n9", 0);
    assert_eq!(described(&bench.started()), ["bmc off"]);
}
