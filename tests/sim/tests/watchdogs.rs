//! Watchdog fencing, judged by what really runs on the lost host.

use crate::votes::wrong;

/// The fence device of node3, which runs `db`, does not answer.
const CLUSTER: &str = "with watchdogs\n";

fn holds(header: &str, steps: &str) {
    let wrong = wrong(&format!("{CLUSTER}{header}\nat 0s node3 fence device fails\n"), steps);
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn a_host_that_loses_power_with_its_bmc_is_recovered_within_fourteen_seconds() {
    holds(
        "",
        "at 0s expect db on node3
         at 1s power off node3
         at 13s expect db stopped
         at 15s expect db running",
    );
}

#[test]
fn an_idle_node_that_was_fenced_by_its_watchdog_rejoins() {
    holds(
        "",
        "at 0s on node1 node node3 standby=on
         at 5s partition node3
         at 20s expect node3 up
         at 20s expect said node3 must have been reset by its watchdog
         at 30s heal
         at 32s expect said restarting the daemon to rejoin
         at 33s expect node3 quorate
         at 33s on node1 node node3 standby=off
         at 45s expect all well",
    );
}

/// The daemon of an isolated host hangs just after its last feed, and is killed just before the watchdog
/// expires. Returns the violations if the host's clock is slow by this much.
fn hang_and_crash(slow_percent: u32) -> Vec<String> {
    let on_slow_clock = |seconds: f64| 0.7 + seconds * f64::from(100 + slow_percent) / 100.0;
    let (hang, crash) = (on_slow_clock(7.0), on_slow_clock(8.6));
    let steps = format!(
        "slow-clock node3 {slow_percent}
         at 0s node3 fence device fails
         at 1s partition node3
         at {hang:.2}s pause node3 for 60s
         at {crash:.2}s kill daemon on node3
         at {crash:.2}s expect db on node3
         at 30s expect said node3 must have been reset by its watchdog"
    );
    wrong(CLUSTER, &steps)
}

#[test]
fn a_hang_and_a_crash_are_covered_as_long_as_the_drift_is_within_the_margin() {
    assert_eq!(hang_and_crash(0), [""; 0]);
    assert_eq!(hang_and_crash(10), [""; 0]);

    let wrong = hang_and_crash(25).concat();
    assert!(wrong.contains("counts node 3 as fenced, but"), "{wrong}");
}

/// The lost node keeps its quorum until the vote of the witness expires.
#[test]
fn with_a_witness_the_time_runs_from_its_vote() {
    let steps = "at 0s node2 fence device fails
         at 0s node1 fence device fails
         at 1s node2 does not reach the witness
         at 1s partition node2
         at 60s expect said node2 must have been reset by its watchdog
         at 60s expect db on node1
         at 60s expect temp on node1";
    assert_eq!(wrong(&format!("{CLUSTER}nodes 2\nwitness\n"), steps), [""; 0]);
}

#[test]
fn a_node_that_briefly_rejoins_gets_its_whole_time_again() {
    holds(
        "",
        "at 1s partition node3
         at 7s heal
         at 8s partition node3
         at 15s expect db on node3
         at 30s expect db running",
    );
}
