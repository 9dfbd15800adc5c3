//! Corosync's own witness, `corosync-qnetd` (package corosync-qnetd), decides which half of the cluster
//! continues.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use tests_lab::{CLIENT, Certificates, Cluster, client_libraries, commands};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

pub(crate) fn start_qnetd(cluster: &tests_lab::Lab, tls: &str) {
    let script = format!(
        "mkdir -p /run/qnetd && exec corosync-qnetd -f -d -s {tls} \
         -S lock_file=/run/qnetd/pid,local_socket_file=/run/qnetd/sock 2>/run/qnetd/log"
    );
    cluster.spawn(CLIENT, &["sh", "-c", &script]).unwrap();
    let up = || cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -s").is_ok();
    cluster.wait_until(Duration::from_secs(10), "corosync-qnetd answers", up);
}

fn quorate(cluster: &Cluster, node: &str) -> bool {
    cluster.json(node, "cluster status").is_ok_and(|seen| seen["quorate"] == true)
}

/// The node that is quorate once the nodes are isolated. They are never both quorate.
fn survivor(cluster: &Cluster) -> String {
    let quorate = |node: &str| quorate(cluster, node);
    cluster.wait("one node has lost quorum", || !quorate("node1") || !quorate("node2"));
    cluster.wait("the other one has it", || quorate("node1") || quorate("node2"));
    let one = || quorate("node1") != quorate("node2");
    cluster.stays(Duration::from_secs(3), "exactly one node is quorate", one);
    if quorate("node1") { "node1".to_owned() } else { "node2".to_owned() }
}

#[test]
#[ignore = "needs root and packages"]
fn of_two_isolated_nodes_exactly_one_keeps_quorum() {
    let lab = Cluster::lab("witness", 2).witness("tls: off").build().unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster.wait("both nodes are connected", || {
        let list = cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -l").unwrap();
        list.matches("Membership node list:\t1, 2").count() == 2
    });

    cluster.isolate("node1");
    assert_eq!(survivor(&cluster), "node1", "the tie breaker is the lowest node id");
    cluster.lose_nothing("node1").unwrap();
    cluster.wait_formed();

    // Without the witness, neither node is quorate.
    cluster.signal(CLIENT, "corosync-qnetd", nix::sys::signal::Signal::SIGKILL).unwrap();
    cluster.isolate("node1");
    let nobody = || !quorate(&cluster, "node1") && !quorate(&cluster, "node2");
    cluster.wait("nobody has quorum", nobody);
    cluster.stays(Duration::from_secs(2), "nobody has quorum", nobody);
    start_qnetd(&cluster, "off");
    survivor(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn a_tie_breaker_outranks_the_serving_node_without_a_reload() {
    let lab = Cluster::lab("tie-breaker", 2).witness("tls: off\ntie_breaker: highest");
    let lab = lab.build().unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster.wait("both nodes are connected", || {
        let list = cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -l").unwrap();
        list.matches("Membership node list:\t1, 2").count() == 2
    });

    cluster.must("node1", "property set fencing-enabled=false");
    cluster.make_vip("vip", VIP, "");
    cluster.wait("node1 serves", || {
        cluster.sh("node1", &format!("ip -brief address | grep {VIP}/")).is_ok()
    });

    cluster.isolate("node1");
    assert_eq!(survivor(&cluster), "node2");
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_moves_to_the_node_that_the_witness_votes_for() {
    let certificates = Certificates::make("lab", "").unwrap();
    let lab = Cluster::lab("witness-vip", 2).witness("tls: required");
    let lab = lab.certificates(&certificates).unwrap().build().unwrap();
    certificates.install(&lab).unwrap();
    start_qnetd(&lab, "req");
    let cluster = Cluster::start_lab(lab);
    cluster.wait("both nodes are connected with their certificate", || {
        let list = cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -l -v").unwrap();
        list.matches("Yes (client certificate verified)").count() == 2
    });
    cluster.wait("its vote is counted", || {
        let text = cluster.sh("node1", "corosync-quorumtool -s").unwrap();
        text.contains("Qdevice") && text.contains("A,V,NMW")
    });
    cluster.wait_says("node1", "status", "voting, at 10.77.0.3:5403");
    // Both Systole's and Debian's version of the tool on the nodes.
    for tool in ["corosync-qdevice-tool -s -v", "/usr/sbin/corosync-qdevice-tool -s -v"] {
        let text = cluster.sh("node1", tool).unwrap();
        assert!(text.contains("State:\t\t\tConnected"), "{text}");
        assert!(text.contains("TLS active:\t\tYes (client certificate sent)"), "{text}");
    }
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let old = cluster.wait_owner(&watch, None);

    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    cluster.taken_over(&watch, &old, since);
}

#[test]
#[ignore = "needs root and packages"]
fn with_tls_on_the_nodes_encrypt_as_soon_as_the_witness_can() {
    let certificates = Certificates::make("lab", "").unwrap();
    let lab = Cluster::lab("witness-on", 2).witness("tls: on");
    let lab = lab.certificates(&certificates).unwrap().build().unwrap();
    certificates.install(&lab).unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    let wait_both = |what: &str, state: &str| {
        cluster.wait(what, || {
            let list = cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -l -v");
            list.is_ok_and(|list| list.matches(state).count() == 2)
        });
    };
    wait_both("both nodes are connected in the clear", "TLS active:\t\tNo");
    // A second instance refuses to start until the first has exited.
    let end = nix::sys::signal::Signal::SIGTERM;
    cluster.wait("the witness has ended", || {
        cluster.signal(CLIENT, "corosync-qnetd", end).unwrap() == 0
    });
    start_qnetd(&cluster, "on");
    wait_both("both nodes are connected with their certificate", "client certificate verified");
}

#[test]
#[ignore = "needs root and packages"]
fn a_witness_is_added_changed_and_removed_by_an_operator() {
    const CONF: &str = "cat /etc/corosync/corosync.conf";
    let cluster = Cluster::start("witness-verbs", 2);
    start_qnetd(&cluster, "off");
    let add = commands(include_str!("../../../manual/src/witness.md"), 0);
    let added = cluster.follow("node1", &add.replace("witness.example.org", "10.77.0.3"));
    assert!(added.contains("All members have loaded corosync.conf"), "{added}");
    cluster.wait("both nodes have the vote", || {
        let seen = cluster.json("node2", "quorum device status");
        seen.is_ok_and(|seen| seen["votes_for"].as_array().is_some_and(|all| all.len() == 2))
    });
    assert!(cluster.must("node2", "quorum device status").contains("Connected"));
    cluster.wait("two_node is gone", || !cluster.sh("node2", CONF).unwrap().contains("two_node"));

    cluster.must("node2", "quorum device update timeout=5000");
    // The other node stores the change a moment later.
    let stored = |text: &str| {
        cluster.wait(text, || cluster.sh("node1", CONF).unwrap().contains(text));
    };
    stored("timeout: 5000");
    cluster.wait("both nodes are connected with the new timeout", || {
        let list = cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -l -v");
        list.is_ok_and(|list| list.matches("HB interval:\t\t4000ms").count() == 2)
    });

    cluster.must("node2", "quorum device remove");
    stored("two_node: 1");
    let gone = cluster.must_fail("node1", "quorum device status");
    assert!(gone.contains("there is no witness"), "{gone}");
}

/// The last node waits for a decision of the witness, which does not respond.
#[test]
#[ignore = "needs root and packages"]
fn a_change_of_the_membership_waits_for_the_witness_as_long_as_configured() {
    const SYNC: Duration = Duration::from_secs(4);
    /// By then the connection counts as lost, and the node stops waiting for the witness.
    const TIMEOUT: Duration = Duration::from_secs(100);
    let boot = format!(
        "sed -i 's/timeout: 5000/timeout: {}\\n        sync_timeout: {}/' \
         /etc/corosync/corosync.conf; exec systole daemon",
        TIMEOUT.as_millis(),
        SYNC.as_millis()
    );
    let lab = Cluster::lab("witness-sync", 2).command(["sh", "-c", &boot]).witness("tls: off");
    let lab = lab.build().unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster.wait("both nodes have the vote", || {
        cluster.sh("node1", "corosync-quorumtool -s").unwrap().matches("A,V,NMW").count() == 2
    });
    cluster.signal(CLIENT, "corosync-qnetd", nix::sys::signal::Signal::SIGSTOP).unwrap();
    // The node may also have been alone at startup.
    let alone = || cluster.whole_consoles().matches("members: node1 (without quorum)").count();
    let (since, before) = (Instant::now(), alone());
    cluster.power_off("node2").unwrap();
    cluster.wait("node1 goes on without the vote", || alone() > before);
    let waited = since.elapsed();
    assert!((SYNC..TIMEOUT).contains(&waited), "after {waited:?}\n{}", cluster.consoles());
}

/// In an even split, the half whose heuristics pass continues.
#[test]
#[ignore = "needs root and packages"]
fn the_node_whose_checks_pass_keeps_quorum() {
    let checks = "tls: off
        }
        heuristics {
            mode: sync
            exec_uplink: /usr/bin/test -e /run/uplink";
    let lab = Cluster::lab("witness-checks", 2).witness(checks).build().unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster.wait("both nodes are connected", || {
        let list = cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -l").unwrap();
        list.matches("Heuristics:\t\tFail").count() == 2
    });
    cluster.sh("node2", "touch /run/uplink").unwrap();
    cluster.isolate("node1");
    assert_eq!(survivor(&cluster), "node2");
}

#[test]
#[ignore = "needs root and packages"]
fn with_lms_the_last_of_three_nodes_keeps_quorum() {
    let lab = Cluster::lab("witness-lms", 3).witness("tls: off\n            algorithm: lms");
    let lab = lab.build().unwrap();
    start_qnetd(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster.wait("all nodes have the vote", || {
        cluster.nodes().iter().all(|node| {
            let text = cluster.sh(node, "corosync-quorumtool -s");
            text.is_ok_and(|text| text.matches("A,V,NMW").count() == 3)
        })
    });
    for node in ["node1", "node2"] {
        cluster.power_off(node).unwrap();
    }
    cluster.wait("node3 has lost both", || {
        let seen = cluster.json("node3", "cluster status").unwrap();
        let members = seen["nodes"].as_array().unwrap();
        members.iter().filter(|node| node["member"] == true).count() == 1
    });
    cluster.wait("it is quorate", || quorate(&cluster, "node3"));
}

/// Emulates `pcs quorum device add`, `update` and `remove`: write the file on all nodes, then reload on one.
#[test]
#[ignore = "needs root and packages"]
fn a_witness_is_added_changed_and_removed_while_the_cluster_runs() {
    let cluster = Cluster::start("witness-reload", 2);
    start_qnetd(&cluster, "off");
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    cluster.settle_on(&["node1", "node2"]);
    let started = || {
        let query = "cibadmin --query --xpath \"//lrm_rsc_op[@operation_key='vip_start_0']\"";
        cluster.sh("node1", &format!("{query} | grep -o 'transition-key=[^ ]*'")).unwrap()
    };
    let (since, before) = (Instant::now(), started());

    let file = |node| cluster.disk(node, Path::new("/etc/corosync/corosync.conf")).unwrap();
    let plain = std::fs::read_to_string(file("node1")).unwrap();
    let device = |tie_breaker: &str| {
        let device = format!(
            "    device {{\n        model: net\n        net {{\n            host: 10.77.0.3\n            \
             tls: off\n            tie_breaker: {tie_breaker}\n        }}\n    }}\n"
        );
        plain.replace("    two_node: 1\n", &device)
    };
    let load = |text: &str| {
        for node in ["node1", "node2"] {
            std::fs::write(file(node), text).unwrap();
        }
        let output = cluster.sh("node2", "corosync-cfgtool -R").unwrap();
        assert_eq!(output, "Reloading corosync.conf...\nDone\n");
    };
    let has_votes = |votes: u32| {
        let line = format!("Total votes:      {votes}\n");
        ["node1", "node2"].iter().all(|node| {
            let text = cluster.sh(node, "corosync-quorumtool -s").unwrap();
            text.contains(&line) && text.contains("Quorate:          Yes")
        })
    };
    for tie_breaker in ["lowest", "highest"] {
        load(&device(tie_breaker));
        cluster.wait("the witness votes for both nodes", || has_votes(3));
    }
    load(&plain);
    cluster.wait("the nodes are alone again", || has_votes(2));
    let clients = || cluster.sh(CLIENT, "corosync-qnetd-tool -p /run/qnetd/sock -s").unwrap();
    cluster.wait("they have left the witness", || clients().contains("Connected clients:\t\t0"));
    load(&device("highest"));
    cluster.wait("the witness votes for both nodes again", || has_votes(3));
    assert_eq!(started(), before, "the address was never restarted");
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());

    cluster.isolate("node1");
    cluster.wait("node1 is fenced: the witness prefers the highest id", || {
        cluster.switched_off("node1", since).is_some()
    });
    assert!(cluster.switched_off("node2", since).is_none());
}

/// Debian's program, on our `libvotequorum` and `libcmap`.
#[test]
#[ignore = "needs root and packages"]
fn corosync_qdevice_votes_once_the_built_in_client_is_disabled() {
    const START: &str = "exec /usr/sbin/corosync-qdevice -f -d \
                         -S lock_file=/run/qdevice.pid,local_socket_file=/run/qdevice.sock >&2";
    let directory = tempfile::tempdir().unwrap();
    client_libraries(directory.path()).unwrap();
    let lab =
        Cluster::lab("qdevice", 2).witness("tls: off").env("LD_LIBRARY_PATH", directory.path());
    let lab = lab.build().unwrap();
    lab.spawn(CLIENT, &["systole", "witness", "--tls=off"]).unwrap();
    let cluster = Cluster::start_lab(lab);
    let says = |node: &str, tool: &str, part: &str| {
        cluster.sh(node, tool).is_ok_and(|text| text.contains(part))
    };
    let all_have = |votes: u32| {
        let line = format!("Total votes:      {votes}\n");
        cluster.nodes().iter().all(|node| says(node, "/usr/sbin/corosync-quorumtool -s", &line))
    };

    let refused = cluster.sh("node1", START).unwrap_err().to_string();
    assert!(refused.contains("CS_ERR_EXIST"), "{refused}");
    cluster.wait("the log says why", || {
        cluster.whole_consoles().contains("Stop and disable corosync-qdevice")
    });

    cluster.must("node1", "quorum device update external=yes votes=1");
    cluster.wait("the daemons have left the witness", || {
        says(CLIENT, "corosync-qnetd-tool -s", "Connected clients:\t\t0") && all_have(2)
    });
    for node in cluster.nodes() {
        let is_loaded = || says(node, "corosync-cmapctl quorum.device.", "external (str) = yes");
        cluster.wait("the node has the new settings", is_loaded);
        cluster.spawn(node, &["sh", "-c", START]).unwrap();
    }
    cluster.wait("both nodes have the vote", || all_have(3));

    cluster.isolate("node2");
    let node = survivor(&cluster);
    cluster.signal(&node, "corosync-qdevice", nix::sys::signal::Signal::SIGKILL).unwrap();
    cluster.wait("the vote has ended with the program", || !quorate(&cluster, &node));
}
