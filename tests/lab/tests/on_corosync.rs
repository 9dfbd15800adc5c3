//! What the daemon has to read from Corosync. `cargo xtask end-to-end --on-corosync` runs the other tests there.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{ADD_SECOND_LINK, Bmc, CLIENT, Cluster, Database};

use crate::links::{drop_on_second_link, wait_problems};
use crate::witness::start_qnetd;

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

#[test]
#[ignore = "needs root and packages"]
fn a_database_replicates_and_fails_over() {
    let db = Database::start(Database::lab("corosync-db", 2).on_corosync(), "").unwrap();
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]).to_owned();
    let streaming = "select client_addr from pg_stat_replication where state = 'streaming'";
    assert_eq!(db.must_sql(&primary, streaming), db.address(&standby).unwrap().to_string());
    db.wait("the failover is ready", || db.ok(&primary, "readiness --check").is_ok());

    db.power_off(&primary).unwrap();
    assert_eq!(db.wait_redundant(), standby);
}

#[test]
#[ignore = "needs root and packages"]
fn the_verdicts_follow_the_vote_of_corosync_qdevice() {
    let lab =
        Cluster::lab("corosync-qdevice", 2).witness("tls: off").on_corosync().build().unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    let (watch, old) = cluster.make_fenced_vip(VIP);
    let is_ready = || cluster.ok("node1", "readiness --check").is_ok();
    cluster.wait("the failover is ready", is_ready);
    assert_eq!(cluster.json("node1", "cluster status").unwrap()["votes"], 3);
    assert!(cluster.must("node1", "quorum device status").contains("Connected"));

    cluster.signal(CLIENT, "corosync-qnetd", Signal::SIGKILL).unwrap();
    wait_problems(&cluster, "node1", "witness-down", &["gives this partition no vote"]);
    assert!(!is_ready());
    assert!(
        cluster
            .must_fail("node1", "cluster stop")
            .contains("Restore the connection to the witness")
    );

    start_qnetd(&cluster, "off");
    cluster.wait("the failover is ready again", is_ready);

    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    let new = cluster.taken_over(&watch, &old, since);

    cluster.wait_formed();
    cluster.signal(&new, "corosync-qdevice", Signal::SIGTERM).unwrap();
    cluster.signal(&old, "corosync-qdevice", Signal::SIGTERM).unwrap();
    wait_problems(&cluster, &new, "witness-down", &["Check that corosync-qdevice runs"]);

    // The remedy for a node that has lost its peer and the witness.
    cluster.pull_cord(&old).unwrap();
    wait_problems(&cluster, &new, "no-quorum", &["corosync-quorumtool -v 2"]);
    assert!(cluster.must_fail(&new, "quorum expect 1").contains("always expects the votes"));
    cluster.sh(&new, "corosync-quorumtool -v 2").unwrap();
    cluster.wait("it has quorum", || cluster.ok(&new, "cluster status").is_ok());
}

#[test]
#[ignore = "needs root and packages"]
fn health_follows_the_links_and_the_hosts_of_corosync() {
    let boot = format!("await-recovery; {ADD_SECOND_LINK}; systole daemon; exec sleep infinity");
    let lab = Cluster::lab("corosync-health", 3).bmc(Bmc::Embedded).command(["sh", "-c", &boot]);
    let cluster = Cluster::start_lab(lab.on_corosync().build().unwrap());
    let (watch, owner) = cluster.make_fenced_vip(VIP);
    let since = Instant::now();
    let is_healthy = || cluster.ok("node1", "health").is_ok();
    cluster.wait("it is healthy", is_healthy);
    let check = || cluster.sh("node1", "systole check; true").unwrap();
    cluster.wait("the nodes have been checked", || check().contains("a node is switched off"));
    assert!(!check().contains("corosync is running"), "{}", check());

    drop_on_second_link(&cluster, "node3", "ip saddr 10.77.1.102");
    wait_problems(&cluster, "node1", "link-down", &["Link 1 between node2 and node3 is down"]);
    wait_problems(&cluster, "node2", "link-down", &["to node3 (10.77.1.103) is down"]);
    cluster.lose_nothing("node3").unwrap();
    cluster.wait("it is healthy again", is_healthy);

    // Corosync stays while the daemon runs.
    let refused = cluster.sh(&owner, "corosync-cfgtool -H 2>&1; true").unwrap();
    assert!(refused.contains("Could not shutdown"), "{refused}");
    cluster.stays(Duration::from_secs(1), "the cluster is complete", || cluster.is_formed());

    // The vote of a host without a daemon counts, until its Corosync is shut down too.
    let idle = cluster.another(&[&owner]);
    let last = cluster.another(&[&owner, idle]);
    cluster.must(idle, "cluster stop");
    cluster.wait_says(last, "membership", "only Corosync runs there");
    let is_ready = || cluster.ok(last, "readiness --check").is_ok();
    cluster.wait("the failover is ready", is_ready);

    cluster.wait("its Corosync shuts down", || {
        cluster.sh(idle, "corosync-cfgtool -H 2>&1").is_ok_and(|said| !said.contains("Could not"))
    });
    cluster.wait("a failover would lack quorum", || !is_ready());
    assert!(cluster.fenced(since).is_empty());
    assert_eq!(cluster.owners(&watch), [owner]);
}

#[test]
#[ignore = "needs root and packages"]
fn tools_are_answered_while_corosync_hangs() {
    let cluster =
        Cluster::start_lab(Cluster::lab("corosync-hangs", 2).on_corosync().build().unwrap());
    cluster.signal("node1", "corosync -f", Signal::SIGSTOP).unwrap();
    cluster.wait_says("node1", "membership", "member, suspected");
    cluster.signal("node1", "corosync -f", Signal::SIGCONT).unwrap();
    cluster
        .wait("it is heard again", || !cluster.must("node1", "membership").contains("suspected"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_lossy_link_of_corosync_is_reported() {
    let boot = format!("{ADD_SECOND_LINK}; exec systole daemon");
    let lab = Cluster::lab("corosync-lossy", 2).bmc(Bmc::None).command(["sh", "-c", &boot]);
    let cluster = Cluster::start_lab(lab.on_corosync().build().unwrap());

    drop_on_second_link(&cluster, "node2", "numgen random mod 100 < 30");
    wait_problems(&cluster, "node1", "link-lossy", &["Link 1 between node1 and node2"]);
    cluster.lose_nothing("node2").unwrap();
    wait_problems(&cluster, "node1", "link-lossy", &[]);
}
