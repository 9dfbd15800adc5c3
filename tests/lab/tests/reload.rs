//! Changes of `corosync.conf` in a running cluster.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Instant;

use tests_lab::{Bmc, Cluster, Lab};

const CONF: &str = "/etc/corosync/corosync.conf";
const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// A host whose operator starts the daemon.
const BOOT: [&str; 3] =
    ["sh", "-c", "until test -e /run/start; do sleep 0.1; done; systole daemon; exec sleep 1000"];

/// Four hosts, of which the first three are a cluster that runs an address.
fn three_of_four(name: &str) -> Cluster {
    let nodes = (1..=3)
        .map(|n| format!("node {{\n nodeid: {n}\n name: node{n}\n ring0_addr: 10.77.0.{n}\n}}\n"));
    let conf = format!(
        "totem {{\n version: 2\n cluster_name: lab\n}}\nnodelist {{\n{}}}\nquorum {{\n provider: \
         corosync_votequorum\n}}\n",
        nodes.collect::<String>()
    );
    let lab = Lab::cluster(name, 4).command(BOOT).bmc(Bmc::IpmiSim).content(CONF, conf);
    let lab = lab.build().expect("a lab (root, openipmi)");
    for file in [CONF, "/etc/corosync/authkey"] {
        std::fs::remove_file(lab.disk("node4", Path::new(file)).unwrap()).unwrap();
    }
    let cluster = Cluster::of(lab);
    cluster.power_on_nodes().unwrap();
    for node in ["node1", "node2", "node3"] {
        cluster.sh(node, "touch /run/start").unwrap();
    }
    wait_members(&cluster, &["node1", "node2", "node3"]);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    cluster
}

/// Waits until all of these nodes agree that they are the members.
fn wait_members(cluster: &Cluster, names: &[&str]) {
    let sees = |node: &str| {
        let Ok(seen) = cluster.json(node, "cluster status") else { return false };
        let all = seen["nodes"].as_array().cloned().unwrap_or_default();
        let members = all.iter().filter(|n| n["member"] == true).filter_map(|n| n["name"].as_str());
        seen["quorate"] == true && seen["dc"].is_string() && members.eq(names.iter().copied())
    };
    cluster.wait(&format!("the members are {names:?}"), || names.iter().all(|node| sees(node)));
}

/// The action that started the address, which differs for each start.
fn started(cluster: &Cluster) -> String {
    let query = "cibadmin --query --xpath \"//lrm_rsc_op[@operation_key='vip_start_0']\"";
    cluster.sh("node1", &format!("{query} | grep -o 'transition-key=[^ ]*'")).unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn a_changed_file_is_loaded_by_all_nodes_or_by_none() {
    let cluster = three_of_four("reload");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    cluster.settle_on(&["node1", "node2", "node3"]);
    let (since, before) = (Instant::now(), started(&cluster));
    let token = |node: &str| {
        cluster.sh(node, "corosync-cmapctl -g totem.token || true").unwrap().trim().to_owned()
    };
    let edit = |node: &str, script: &str| {
        cluster.sh(node, &format!("sed -i '{script}' {CONF}")).unwrap();
    };

    // A file that differs on one node is rejected, and the error names the node.
    let set_token = "s/version: 2/&\\n token: 2500/";
    ["node1", "node2"].iter().for_each(|node| edit(node, set_token));
    let output = cluster.sh("node1", "corosync-cfgtool -R 2>&1; echo status $?").unwrap();
    assert!(output.contains("node3: its ") && output.contains("totem.token"), "{output}");
    assert!(output.ends_with("status 1\n") && !token("node1").contains("2500"), "{output}");
    edit("node3", set_token);
    let output = cluster.sh("node1", "corosync-cfgtool -R").unwrap();
    assert_eq!(output, "Reloading corosync.conf...\nDone\n");
    for node in ["node1", "node2", "node3"] {
        assert_eq!(token(node), "totem.token (u32) = 2500", "{node}");
    }
    // Reload on all nodes concurrently, as `crm` does.
    std::thread::scope(|scope| {
        for node in ["node1", "node2", "node3"] {
            let often = "for n in 1 2 3 4 5; do corosync-cfgtool -R || exit 1; done";
            let cluster = &cluster;
            scope.spawn(move || cluster.sh(node, often).unwrap());
        }
    });

    // A node that was offline gets the other nodes' file.
    let all = ["node1", "node2", "node3"];
    let away = cluster.another(&[&owner]).to_owned();
    let others: Vec<&str> = all.into_iter().filter(|node| *node != away).collect();
    cluster.must(&away, "cluster stop");
    wait_members(&cluster, &others);
    others.iter().for_each(|node| edit(node, "s/token: 2500/token: 2000/"));
    let done = cluster.must(others[0], "cluster reload");
    assert!(done.contains(&format!("{away} is not a member")), "{done}");
    cluster.start_daemon(&away);
    wait_members(&cluster, &all);
    cluster.wait("it has the others' token timeout", || token(&away).ends_with("= 2000"));
    cluster.wait("and their file", || {
        cluster.sh(&away, &format!("cat {CONF}")).unwrap().contains("token: 2000")
    });

    // Settings that cannot change at runtime are rejected, and nothing is applied.
    edit("node1", "s/cluster_name: lab/cluster_name: other/");
    let refused = cluster.must_fail("node1", "cluster reload");
    assert!(refused.contains("totem.cluster_name cannot be changed"), "{refused}");
    edit("node1", "s/cluster_name: other/cluster_name: lab/");

    // Another tool has copied the files: the new node becomes a member.
    let add = "s/^nodelist {/&\\n node {\\n  nodeid: 4\\n  name: node4\\n  ring0_addr: \
               10.77.0.4\\n }/";
    for node in ["node1", "node2", "node3"] {
        cluster.sh(node, &format!("cp {CONF} /run/three.conf")).unwrap();
        edit(node, add);
    }
    let done = cluster.must("node2", "cluster reload");
    assert!(done.contains("node node4 (id 4) is added"), "{done}");
    for file in [CONF, "/etc/corosync/authkey"] {
        let [from, to] = ["node1", "node4"].map(|n| cluster.disk(n, Path::new(file)).unwrap());
        std::fs::copy(from, to).unwrap();
    }
    cluster.sh("node4", "touch /run/start").unwrap();
    wait_members(&cluster, &["node1", "node2", "node3", "node4"]);

    // The node leaves again. `crm` removes it from the CIB while it is still in the files, so the DC adds it
    // back.
    for node in ["node1", "node2", "node3"] {
        cluster.sh(node, &format!("cp /run/three.conf {CONF}")).unwrap();
    }
    let refused = cluster.must_fail("node1", "cluster reload");
    assert!(refused.contains("node node4 is still a member"), "{refused}");
    cluster.must("node4", "cluster stop");
    wait_members(&cluster, &["node1", "node2", "node3"]);
    let has_node4 = || cluster.sh("node3", "cibadmin -Q").unwrap().contains("uname=\"node4\"");
    let has_rack = || cluster.sh("node1", "cibadmin -Q").unwrap().contains("name=\"rack\"");
    cluster.sh("node1", "crm_attribute --type nodes --node node4 --name rack --update 7").unwrap();
    assert!(has_rack());
    cluster.sh("node1", "crm_node -R node4 --force").unwrap();
    cluster.wait("it is in the CIB again", has_node4);
    assert!(!has_rack(), "what was known about it is gone");
    cluster.must("node1", "cluster reload");
    cluster.wait("it is gone from the CIB", || !has_node4());
    cluster.settle_on(&["node1", "node2", "node3"]);

    assert_eq!(started(&cluster), before, "the address was never restarted");
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn links_votes_and_timeouts_change_while_everything_runs() {
    let cluster = three_of_four("change");
    let all = ["node1", "node2", "node3"];
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    cluster.settle_on(&all);
    let (since, before) = (Instant::now(), started(&cluster));
    let change = |script: &str| {
        all.iter().for_each(|node| drop(cluster.sh(node, &format!("sed -i '{script}' {CONF}"))));
        let output = cluster.sh("node1", "corosync-cfgtool -R 2>&1 || true").unwrap();
        assert!(output.ends_with("Done\n"), "{script}: {output}");
    };
    // The links of each node to the two others, by address prefix.
    let wait_links = |expected: &[&str]| {
        cluster.wait(&format!("the links are {expected:?}"), || {
            all.iter().all(|node| {
                let links = cluster.links(node);
                let of = |net: &&str| links.iter().filter(|l| l.1.starts_with(*net)).count() == 2;
                links.len() == 2 * expected.len() && expected.iter().all(of)
            })
        });
    };

    // A second link, which moves to the other network, and then is the only one.
    cluster.must("node1", "cluster link add node1=fd77::1 node2=fd77::2 node3=fd77::3");
    wait_links(&["10.77.0.", "fd77::"]);
    change("s/ring1_addr: fd77::/ring1_addr: 10.77.1.10/");
    wait_links(&["10.77.0.", "10.77.1."]);
    let wait_used = |expected: &[u64]| {
        cluster.wait(&format!("links {expected:?} are used"), || {
            all.iter().all(|node| {
                let used = cluster.links(node).into_iter().filter(|link| link.2);
                used.map(|link| link.0).eq(expected.iter().flat_map(|link| [*link; 2]))
            })
        });
    };
    change("s/version: 2/&\\n link_mode: active/");
    wait_used(&[0, 1]);
    let prefer = "interface {\\n  linknumber: 1\\n  knet_link_priority: 9\\n }";
    change(&format!("s/link_mode: active/link_mode: passive\\n {prefer}/"));
    wait_used(&[1]);
    change("s/link_mode: passive/link_mode: rr/");
    wait_used(&[0, 1]);
    cluster.must("node2", "cluster link remove 0");
    wait_links(&["10.77.1."]);

    change("s/nodeid: 1/&\\n quorum_votes: 2/");
    let votes = cluster.sh("node2", "corosync-quorumtool -s").unwrap();
    for line in ["Expected votes:   4", "Total votes:      4", "Quorum:           3"] {
        assert!(votes.contains(line), "{votes}");
    }
    change("s/provider: corosync_votequorum/&\\n expected_votes: 5/");
    cluster.wait("five votes are expected", || {
        cluster.sh("node2", "corosync-quorumtool -s").unwrap().contains("Expected votes:   5")
    });
    change("s/version: 2/&\\n token: 10000\\n heartbeat_suspect: 400/");
    let token = "corosync-cmapctl -g runtime.config.totem.token";
    assert!(cluster.sh("node3", token).unwrap().ends_with("= 10650\n"));

    cluster.settle_on(&all);
    assert_eq!(started(&cluster), before, "the address was never restarted");
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());

    // Without a grace period, a briefly unresponsive daemon is fenced immediately.
    change("s/token: 10000/detection: fast/");
    cluster.signal("node3", "systole daemon", nix::sys::signal::Signal::SIGSTOP).unwrap();
    cluster.wait("node3 is fenced", || cluster.fenced(since).contains("node3"));
}

/// Runs `cluster node add` in the background, with its output in `/run/add`, and returns the token.
fn invite_fourth(cluster: &Cluster) -> String {
    let add = "systole cluster node add node4 10.77.0.4 >/run/add 2>&1; echo status $? >>/run/add";
    cluster.sh("node1", "rm -f /run/add").unwrap();
    cluster.spawn("node1", &["sh", "-c", add]).unwrap();

    let mut token = String::new();
    cluster.wait("node1 prints a token", || {
        let text = cluster.sh("node1", "cat /run/add || true").unwrap();
        token = text.lines().find(|line| line.contains('@')).unwrap_or_default().trim().to_owned();
        !token.is_empty()
    });
    token
}

#[test]
#[ignore = "needs root and packages"]
fn a_host_that_runs_a_managed_service_joins_only_by_force() {
    let cluster = three_of_four("join-trial");
    cluster.sh("node4", &format!("ip address add {VIP}/24 dev eth0")).unwrap();
    let token = invite_fourth(&cluster);
    let join = |options: &str, member_says: &str| {
        let said = cluster
            .sh("node4", &format!("echo {token} | systole cluster join {options} 2>&1; true"));
        cluster.wait(member_says, || {
            cluster.sh("node1", "cat /run/add").unwrap().contains(member_says)
        });
        said.unwrap()
    };

    let objection = "vip (ocf:systole:vip) is running on this host";
    let refusal = join("", "with the same token");
    assert!(refusal.contains(objection) && refusal.contains("--force"), "{refusal}");
    cluster.sh("node4", &format!("test ! -e {CONF}")).unwrap();
    assert!(!cluster.sh("node2", &format!("cat {CONF}")).unwrap().contains("node4"));

    let forced = join("--force", "status 0");
    assert!(forced.contains(objection) && forced.contains("configured as node4"), "{forced}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_joins_with_a_token_and_is_removed_again() {
    let cluster = three_of_four("join");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    cluster.settle_on(&["node1", "node2", "node3"]);
    let (since, before) = (Instant::now(), started(&cluster));

    // A mistake is reported at once.
    let wrong = cluster.must_fail("node1", "cluster node add node3 10.77.0.4");
    assert!(wrong.contains("node3 already exists"), "{wrong}");

    let token = invite_fourth(&cluster);
    assert!(!cluster.sh("node2", &format!("cat {CONF}")).unwrap().contains("node4"), "not yet");
    let joined = cluster.sh("node4", &format!("echo {token} | systole cluster join")).unwrap();
    assert!(joined.contains("configured as node4 of cluster lab"), "{joined}");
    cluster.wait("the invitation ends", || {
        cluster.sh("node1", "cat /run/add").unwrap().ends_with("status 0\n")
    });
    let again = format!("echo {token} | systole cluster join --force 2>&1; true");
    let again = cluster.sh("node4", &again).unwrap();
    assert!(again.contains("may have expired or been used"), "{again}");
    let files = cluster.sh("node4", "stat -c '%a %n' /etc/corosync/*").unwrap();
    assert_eq!(files, "400 /etc/corosync/authkey\n644 /etc/corosync/corosync.conf\n");
    for node in ["node2", "node4"] {
        let same = |file: &str| cluster.sh(node, &format!("sha256sum <{file}")).unwrap();
        for file in [CONF, "/etc/corosync/authkey"] {
            let ours = cluster.sh("node1", &format!("sha256sum <{file}")).unwrap();
            assert_eq!(same(file), ours, "{file} on {node}");
        }
    }
    assert!(cluster.ok("node4", "cluster status").is_err(), "nothing was started");
    cluster.sh("node4", "touch /run/start").unwrap();
    wait_members(&cluster, &["node1", "node2", "node3", "node4"]);

    // All nodes get a new key.
    let sum = |node: &str| cluster.sh(node, "sha256sum /etc/corosync/authkey").unwrap();
    let old = sum("node2");
    let done = cluster.must("node3", "cluster rekey");
    assert!(done.contains("the key is replaced"), "{done}");
    cluster.wait("all nodes have the same new key file", || {
        let new = sum("node1");
        new != old && ["node2", "node3", "node4"].iter().all(|node| sum(node) == new)
    });
    assert!(cluster.sh("node2", "stat -c %a /etc/corosync/authkey").unwrap().contains("400"));

    // A node that has lost its files gets them again.
    cluster.must("node4", "cluster stop");
    wait_members(&cluster, &["node1", "node2", "node3"]);
    cluster.sh("node4", "rm /etc/corosync/*").unwrap();
    let token = invite_fourth(&cluster);
    let joined = cluster.json("node4", &format!("cluster join {token}")).unwrap();
    assert_eq!(joined, serde_json::json!({ "outcome": "configured", "names": ["node4"] }));
    cluster.start_daemon("node4");
    wait_members(&cluster, &["node1", "node2", "node3", "node4"]);

    let refused = cluster.must_fail("node1", "cluster node remove node1");
    assert!(refused.contains("run the command on another node"), "{refused}");
    let removed = cluster.must("node2", "cluster node remove node4");
    assert!(removed.contains("node4 is no longer part of the cluster"), "{removed}");
    wait_members(&cluster, &["node1", "node2", "node3"]);
    let listed = cluster.sh("node3", &format!("crm_node -l; cibadmin -Q; cat {CONF}")).unwrap();
    assert!(!listed.contains("uname=\"node4\"") && !listed.contains("name: node4"), "{listed}");

    // Starting the removed node anyway does not disturb the cluster.
    cluster.start_daemon("node4");
    cluster.wait("node4 runs alone", || {
        cluster.json("node4", "cluster status").is_ok_and(|seen| {
            let members = seen["nodes"].as_array().cloned().unwrap_or_default();
            seen["quorate"] == false && members.iter().any(|n| n["member"] == true)
        })
    });
    cluster.settle_on(&["node1", "node2", "node3"]);
    wait_members(&cluster, &["node1", "node2", "node3"]);
    assert_eq!(started(&cluster), before, "the address was never restarted");
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());
}
