//! Quorum: partitions without a majority, and a cluster of two nodes.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{Bmc, Cluster, Lab, TIME_LIMIT};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// If no partition has quorum, resources are stopped and no node is fenced until the network recovers.
#[test]
#[ignore = "needs root and packages"]
fn three_partitions_without_quorum_stop_resources_and_do_not_fence() {
    let cluster = Cluster::start("parts", 3);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);

    let since = Instant::now();
    for node in cluster.nodes() {
        cluster.isolate(node);
    }
    let silent = cluster.wait("the address is given up", || cluster.owner(&watch).is_none());
    println!("given up after {silent:?}");
    for node in cluster.nodes() {
        cluster.wait(&format!("{node} knows that it has no quorum"), || {
            cluster.json(node, "cluster status").is_ok_and(|seen| seen["quorate"] == false)
        });
        let refused = cluster.must_fail(node, "property set stonith-timeout=61s");
        assert!(refused.contains("Quorum"), "{refused}");
    }
    let nothing = || cluster.owner(&watch).is_none() && cluster.fenced(since).is_empty();
    cluster.stays(Duration::from_secs(4), "nobody starts anything or fences anybody", nothing);

    let healed = Instant::now();
    cluster.join_all();
    let new = cluster.wait_owner(&watch, None);
    println!("{new} answers {:?} after the heal", healed.elapsed());
    cluster.wait_formed();
    let one = || cluster.owners(&watch).last() == Some(&new);
    cluster.stays(Duration::from_secs(1), "it stays there", one);
    assert!(cluster.fenced(since).is_empty());
    let owners = cluster.owners(&watch);
    assert!(owners == [owner.clone()] || owners == [owner, new], "{owners:?}");
}

/// `two_node`: one of two nodes continues after it has fenced the other. A node that starts alone
/// waits for the other (`wait_for_all`).
#[test]
#[ignore = "needs root and packages"]
fn two_nodes() {
    let cluster = Cluster::start("two", 2);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let old = cluster.wait_owner(&watch, None);

    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    let new = cluster.taken_over(&watch, &old, since);
    cluster.wait_formed();
    let one = || cluster.owners(&watch).last() == Some(&new);
    cluster.stays(Duration::from_secs(1), "it stays there when the other is back", one);
    assert_eq!(cluster.owners(&watch), [old.as_str(), new.as_str()]);

    // Both nodes lose their power, and only one is switched on again.
    for node in cluster.nodes() {
        cluster.power_off(node).unwrap();
    }
    cluster.wait("nobody answers", || cluster.owner(&watch).is_none());
    let since = Instant::now();
    cluster.power_on("node1").unwrap();
    cluster.wait("node1's daemon answers", || cluster.json("node1", "cluster status").is_ok());
    let waits = || {
        let seen = cluster.json("node1", "cluster status").unwrap();
        seen["quorate"] == false && cluster.owner(&watch).is_none()
    };
    cluster.stays(Duration::from_secs(5), "a node that starts alone waits", waits);
    assert!(cluster.fenced(since).is_empty());
    let flags = cluster.json("node1", "cluster status").unwrap()["flags"].to_string();
    assert!(flags.contains("WaitForAll"), "{flags}");
    // Without quorum, `status` succeeds like `crm_mon`, and `cluster status` fails like
    // `corosync-quorumtool`.
    let line = ["systole", "cluster", "status"];
    let output = cluster.exec("node1", &line, TIME_LIMIT).unwrap();
    assert_eq!(output.code(), Some(106), "{}", output.stderr);
    assert!(output.stdout.contains("NO quorum"), "{}", output.stdout);
    assert!(
        cluster.exec("node1", &["corosync-quorumtool", "-s"], TIME_LIMIT).unwrap().code()
            == Some(2)
    );
    for fine in ["crm_mon -1", "systole status"] {
        cluster.sh("node1", fine).unwrap();
    }
    // With JSON output, errors are JSON as well.
    let line = ["systole", "--json", "property", "set", "stonith-timeout=61s"];
    let output = cluster.exec("node1", &line, TIME_LIMIT).unwrap();
    let error: serde_json::Value = serde_json::from_str(&output.stderr).unwrap();
    assert_eq!((error["exit_status"].as_i64(), output.code()), (Some(106), Some(106)), "{error}");
    assert!(error["error"].as_str().unwrap().contains("Quorum"), "{error}");

    cluster.power_on("node2").unwrap();
    cluster.wait_formed();
    cluster.wait_owner(&watch, None);
    assert!(cluster.fenced(since).is_empty());
}

/// Corosync runs on all hosts, and has quorum all the time.
#[test]
#[ignore = "needs root and packages"]
fn on_corosync_a_daemon_that_starts_alone_waits_for_the_others() {
    let lab = Lab::cluster("new-daemon", 3).bmc(Bmc::None).command(["corosync", "-f"]);
    let cluster = Cluster::of(lab.build().unwrap());
    cluster.power_on_nodes().unwrap();
    let votes = |node: &str| cluster.sh(node, "/usr/sbin/corosync-quorumtool -s").is_ok();
    cluster.wait("Corosync has quorum", || cluster.nodes().iter().all(|node| votes(node)));
    const DAEMON: &str = "systole daemon --on-corosync";
    let start = |node: &str| {
        cluster.spawn(node, &["sh", "-c", &format!("exec {DAEMON} 2>/run/daemon.log")]).unwrap();
    };
    let stop = |node: &str| {
        cluster.signal(node, DAEMON, Signal::SIGTERM).unwrap();
        let runs = || cluster.processes(node).unwrap().iter().any(|(_, line)| line == DAEMON);
        cluster.wait("the daemon has ended", || !runs());
    };
    let status = || cluster.json("node1", "cluster status").unwrap_or_default();
    let is_quorate = || status()["quorate"] == true;
    let start_alone = || {
        start("node1");
        let log = "grep 'systole quorum unblock' /run/daemon.log";
        let waits = || status()["flags"].to_string().contains("WaitForAll");
        cluster.wait("it waits, and says why", || waits() && cluster.sh("node1", log).is_ok());
        assert!(!is_quorate());
    };

    start_alone();
    start("node2");
    cluster.wait("two daemons have quorum", is_quorate);
    cluster.must("node1", "property set stonith-enabled=false");
    stop("node2");
    cluster.stays(Duration::from_secs(1), "the one that is up to date goes on", is_quorate);
    let change = "property set cluster-recheck-interval=7min";
    let refused = cluster.must_fail("node1", change);
    assert!(refused.contains("Systole runs on too few nodes"), "{refused}");
    // A ticket that cannot be revoked would let a resource run at two sites.
    for (action, granted) in [("grant", "true\n"), ("revoke", "false\n")] {
        let line = format!("crm_ticket -t site --{action} --force; crm_ticket -t site -G granted");
        assert_eq!(cluster.sh("node1", &line).unwrap(), granted);
    }
    start("node3");
    cluster.wait("a majority accepts the change", || cluster.ok("node1", change).is_ok());
    stop("node3");

    let by_corosync = "/usr/sbin/corosync-cmapctl -s quorum.cancel_wait_for_all u8 1";
    for unblock in ["systole quorum unblock", by_corosync] {
        stop("node1");
        start_alone();
        cluster.sh("node1", unblock).unwrap();
        cluster.wait("it has quorum", is_quorate);
    }
}
