//! Two nodes and a vote-only third node, the equivalent of Corosync without Pacemaker.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests_lab::{Bmc, Cluster, Lab, all_on_corosync};

const CONF: &str = "/etc/corosync/corosync.conf";
const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// The host stays up after its daemon exits.
const BOOT: [&str; 3] = ["sh", "-c", "await-recovery; systole daemon; exec sleep 1000"];

/// Of three nodes, the last one only votes. It has no fence device.
fn start(name: &str) -> Cluster {
    let node = |n: u32| {
        let role = if n == 3 { " votes_only: yes\n" } else { "" };
        format!("node {{\n nodeid: {n}\n name: node{n}\n ring0_addr: 10.77.0.{n}\n{role}}}\n")
    };
    let conf = format!(
        "totem {{\n version: 2\n cluster_name: lab\n}}\nnodelist {{\n{}}}\nquorum {{\n provider: \
         corosync_votequorum\n}}\n",
        (1..=3).map(node).collect::<String>()
    );
    let lab = Lab::cluster(name, 3).command(BOOT).bmc(Bmc::IpmiSim).content(CONF, conf);
    let cluster = Cluster::of(lab.build().expect("a lab (root, openipmi)"));
    cluster.power_on_nodes().unwrap();
    wait_votes(&cluster, 3);
    ["node1", "node2"].iter().for_each(|node| cluster.make_fence_device(node));
    cluster
}

/// Waits until the first two nodes have a DC and this many votes.
fn wait_votes(cluster: &Cluster, votes: u32) {
    let is_there = |node: &&str| {
        let Ok(seen) = cluster.json(node, "cluster status") else { return false };
        seen["dc"].is_string() && seen["quorate"] == true && seen["votes"] == votes
    };
    cluster.wait(&format!("there are {votes} votes"), || ["node1", "node2"].iter().all(is_there));
}

fn status_has(cluster: &Cluster, text: &str) -> bool {
    cluster.ok("node1", "status").is_ok_and(|status| status.contains(text))
}

#[test]
#[ignore = "needs root and packages"]
fn one_of_two_nodes_keeps_quorum_with_the_vote_of_a_third() {
    let cluster = start("votes-only");
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let old = cluster.wait_owner(&watch, None);
    cluster.settle_on(&["node1", "node2"]);

    // The vote-only node is a member for Corosync's tools, but unknown to the resource manager.
    // On Corosync, it runs no daemon.
    let with_daemon: &[&str] = if all_on_corosync() { &["node1"] } else { &["node1", "node3"] };
    for node in with_daemon {
        let votes = cluster.sh(node, "corosync-quorumtool -s").unwrap();
        assert!(votes.contains("Total votes:      3") && votes.contains("node3"), "{votes}");
        let links = cluster.sh(node, "corosync-cfgtool -s").unwrap();
        assert_eq!(links.matches("nodeid:").count(), 3, "{links}");
        let ring = cluster.must(node, "membership");
        assert_eq!(ring.matches("votes only").count(), 1, "{ring}");
    }
    assert!(status_has(&cluster, "votes only"));
    assert!(!cluster.sh("node1", "cibadmin -Q").unwrap().contains("node3"));
    let refused = cluster.must_fail("node3", "status");
    assert!(all_on_corosync() || refused.contains("this is a vote-only node"), "{refused}");

    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    let new = cluster.taken_over(&watch, &old, since);
    wait_votes(&cluster, 3);
    cluster.settle_on(&["node1", "node2"]);

    // The vote-only node is neither fenced nor waited for.
    cluster.power_off("node3").unwrap();
    wait_votes(&cluster, 2);
    cluster.wait("it is missed", || status_has(&cluster, "offline, votes only"));
    cluster.must("node1", "property set stonith-timeout=61s");
    cluster.settle_on(&["node1", "node2"]);
    let is_quiet = || cluster.fencing_of("node1", "node3").is_empty();
    cluster.stays(Duration::from_secs(5), "nobody fences it", is_quiet);
    cluster.power_on("node3").unwrap();
    wait_votes(&cluster, 3);
    assert_eq!(cluster.owners(&watch), [old, new]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_is_converted_from_and_to_vote_only() {
    let cluster = start("votes-change");
    let since = Instant::now();
    let edit = |nodes: &[&str], script: &str| {
        let command = format!("sed -i '{script}' {CONF}");
        nodes.iter().for_each(|node| drop(cluster.sh(node, &command).unwrap()));
    };
    let all = ["node1", "node2", "node3"];

    edit(&all, "/votes_only/d");
    cluster.must("node1", "cluster reload");
    cluster.wait_formed();
    cluster.settle();

    // A node must stop its resources before it becomes vote-only.
    edit(&all, "s/name: node3/&\\n votes_only: yes/");
    let refused = cluster.must_fail("node1", "cluster reload");
    assert!(refused.contains("node node3 is still a member"), "{refused}");
    cluster.must("node3", "cluster stop");
    wait_votes(&cluster, 2);
    // Simulate that node3's own file was not updated.
    edit(&["node3"], "/votes_only/d");
    cluster.must("node1", "cluster reload");
    cluster.start_daemon("node3");
    wait_votes(&cluster, 3);
    cluster.wait("it has the file of the others", || {
        cluster.sh("node3", &format!("cat {CONF}")).unwrap().contains("votes_only: yes")
    });
    let refused = cluster.must_fail("node3", "status");
    assert!(refused.contains("this is a vote-only node"), "{refused}");
    assert!(!cluster.sh("node1", "cibadmin -Q").unwrap().contains("node3"));
    assert!(cluster.fenced(since).is_empty());
}
