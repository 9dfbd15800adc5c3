//! Devices that a drill shows to control the wrong hosts.

use super::trust::{check_power, cluster, lose_c, works};
use super::*;

fn request(bench: &mut Bench, target: &str, client: &str) {
    let request = Input::Request {
        ticket: 2,
        target: target.into(),
        action: FenceAction::Off,
        incarnation: Some(Incarnation(1)),
        client: client.into(),
        timeout_ms: 60_000,
        unless_returned: false,
        delay_ms: Some(5000),
    };
    bench.fencers[0].handle(at(bench.now), request);
}

/// `c` goes down while this client's fence of `b` is in progress.
fn with_bystander(client: &str) -> Bench {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(0, works);
    request(&mut bench, "b", client);
    bench.run_until(bench.now, works);
    lose_c(&mut bench);
    bench
}

fn is_c_switched_off(bench: &Bench) -> bool {
    bench.log.iter().any(|line| line.ends_with("action=off ip=c"))
}

#[test]
fn the_device_of_a_node_that_goes_down_in_the_drill_of_another_is_not_used() {
    for (client, is_used) in [("systole.drill", false), ("systole", true)] {
        let mut bench = with_bystander(client);
        bench.request_for_missing("c", 0);
        bench.run_until(bench.now + 1000, works);
        assert_eq!(is_c_switched_off(&bench), is_used, "{:?}", bench.log);
    }
}

#[test]
fn a_node_that_a_drill_powers_off_is_not_rebooted_for_being_missing() {
    let mut bench = cluster(BUILT_IN_BMC);
    bench.run_until(0, works);
    request(&mut bench, "c", "systole.drill");
    bench.run_until(bench.now, works);
    lose_c(&mut bench);

    bench.request_for_missing("c", 0);
    bench.run_until(bench.now + 20_000, works);
    let count = |action| {
        bench.log.iter().filter(|line| line.ends_with(&format!("action={action} ip=c"))).count()
    };
    assert_eq!((count("off"), count("on")), (1, 0), "{:?}", bench.log);
}

#[test]
fn it_is_used_if_it_reads_that_node_as_off() {
    let reads_off = |_: &str, line: &str| {
        if line.starts_with("action=status ip=c") { Err("off".into()) } else { Ok(String::new()) }
    };

    let mut bench = with_bystander("systole.drill");
    check_power(&mut bench, 3000);
    bench.run_until(bench.now, reads_off);
    bench.request_for_missing("c", 0);
    bench.run_until(bench.now + 1000, reads_off);
    assert!(is_c_switched_off(&bench), "{:?}", bench.log);
}

#[test]
fn only_a_drill_uses_a_device_that_is_stored_as_miswired() {
    for (client, is_used) in [("systole.drill", true), ("systole", false)] {
        let mut bench = cluster(BUILT_IN_BMC);
        bench.run_until(0, works);
        for fencer in &mut bench.fencers {
            let attribute = ("c".to_owned(), MISWIRED_ATTRIBUTE.to_owned());
            fencer.config.node_attributes.insert(attribute, "c".to_owned());
        }
        assert_eq!(bench.fencers[0].readiness()[2].state, Ready::No);

        request(&mut bench, "c", client);
        bench.run_until(bench.now + 10_000, works);
        assert_eq!(is_c_switched_off(&bench), is_used, "{:?}", bench.log);
    }
}
