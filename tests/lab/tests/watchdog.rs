//! The watchdogs of hosts with their own kernels (User-Mode Linux and its `softdog`).

use std::fs;

use tests_lab::{Guest, Loss, ONE_NODE, UNPACKED, Watchdogs};

const GUEST: &str = include_str!("../guests/watchdog.sh");

/// Runs the guest with this argument and returns its output.
fn story(argument: &str) -> String {
    let directory = tempfile::Builder::new().prefix("watchdog-").tempdir().unwrap();
    let path = directory.path();
    fs::write(path.join("corosync.conf"), ONE_NODE).unwrap();
    let packages = format!("packages={UNPACKED}");
    let guest = Guest::start(GUEST, path, "256M", &[&packages, argument]).unwrap();
    guest.wait().unwrap()
}

#[test]
fn a_host_is_restarted_if_its_daemon_hangs_but_not_after_it_was_stopped() {
    let told = story("crash=no");
    // `pcs stonith sbd watchdog list` finds the watchdog, and the daemon keeps feeding it.
    assert!(told.contains("\n  /dev/watchdog1\n"), "{told}");
    assert!(told.contains("have-watchdog=true"), "{told}");
    assert!(told.contains("the host lives without the daemon"), "{told}");
    assert!(told.contains("the watchdog has restarted the host"), "{told}");
    assert!(!told.contains("nothing has restarted the host"), "{told}");
}

/// `SBD_TIMEOUT_ACTION=off`, after a crash of the daemon (`PCMK_fail_fast`).
#[test]
fn a_self_fenced_host_can_stay_off() {
    let told = story("crash=yes");
    assert!(told.contains("the daemon crashes"), "{told}");
    assert!(!told.contains("the host has started again"), "{told}");
    assert!(!told.contains("the host goes on"), "{told}");
}

/// No fence device is configured, so the other nodes cannot verify that the node is down.
#[test]
fn a_lost_node_is_reset_before_its_address_answers_elsewhere() {
    let nodes = Watchdogs::start("watchdogs", "5s").expect("a lab (root, user-mode-linux)");
    for loss in [Loss::Network, Loss::Power] {
        let recovery = nodes.lose(loss).unwrap();
        println!("{loss:?}: {recovery:?}");
        assert!(recovery.dead_for.is_some(), "{loss:?}: {recovery:?}");
    }
}
