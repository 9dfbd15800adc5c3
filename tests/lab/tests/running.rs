//! What operators meet less often in a running cluster. Needs Pacemaker's agents.

use std::net::Ipv4Addr;

use tests_lab::{BMC_PASSWORD, Cluster, commands};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// Where a resource is running, according to `status`.
fn place(cluster: &Cluster, resource: &str) -> Option<String> {
    let status = cluster.nodes().iter().find_map(|node| cluster.json(node, "status").ok())?;
    let top = status["resources"].as_array().cloned().unwrap_or_default();
    let members = top.iter().flat_map(|r| r["members"].as_array().cloned().unwrap_or_default());
    let mut all = top.iter().cloned().chain(members);
    let found = all.find(|r| r["id"] == resource && r["state"] == "Started")?;
    found["nodes"][0].as_str().map(str::to_owned)
}

#[track_caller]
fn wait_place(cluster: &Cluster, resource: &str) -> String {
    let mut found = None;
    cluster.wait(&format!("{resource} is running"), || {
        found = place(cluster, resource);
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn a_resource_is_failed_by_hand_and_recovered() {
    let cluster = Cluster::start("by-hand", 2);
    cluster.make_fence_devices();
    cluster.must("node1", "resource create db ocf:systole:dummy op monitor interval=10s");
    cluster.settle();
    let node = wait_place(&cluster, "db");
    let other = cluster.another(&[&node]);
    let refused = cluster.sh("node1", &format!("crm_resource --fail -r db -N {other}"));
    assert!(refused.is_err_and(|error| error.to_string().contains("not active on")));
    // From the other node, as operators do.
    cluster.sh(other, &format!("crm_resource --fail -r db -N {node}")).unwrap();
    let failures = || cluster.sh(other, "crm_mon -1 --include=failures,failcounts").unwrap();
    cluster.wait("the failure counts", || {
        let text = failures();
        text.contains("Simulated failure") && text.contains("fail-count=1")
    });
    cluster.settle();
    assert_eq!(wait_place(&cluster, "db"), node, "it is restarted in place");
    cluster.wait_says(&node, "history list --resource db", "3 actions"); // stop, start, monitor
    cluster.sh(other, "crm_resource --cleanup -r db").unwrap();
    cluster.settle();
    assert!(!failures().contains("Simulated failure"));
    is_released_from_its_node(&cluster);
}

/// With `shutdown-lock`, `db` waits for its node until an operator says otherwise.
fn is_released_from_its_node(cluster: &Cluster) {
    cluster.must("node1", "property set shutdown-lock=true");
    cluster.settle();
    let node = wait_place(cluster, "db");
    let other = cluster.another(&[&node]);
    cluster.must(&node, "cluster stop");
    cluster.wait("the node has left", || {
        let status = cluster.json(other, "cluster status").unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        nodes.iter().any(|n| n["name"] == *node && n["member"] == false)
    });
    cluster.settle_on(&[other]);
    let shown = cluster.sh(other, "crm_mon -1 -r").unwrap();
    assert!(shown.contains("LOCKED"), "{shown}");
    cluster.sh(other, &format!("crm_resource --refresh -r db -N {node}")).unwrap();
    cluster.wait("it is released", || place(cluster, "db").as_deref() == Some(other));
}

#[test]
fn a_node_that_cannot_leave_says_why() {
    let cluster = Cluster::start("detained", 3);
    cluster.make_fence_devices();
    for id in ["first", "second"] {
        let create = format!("resource create {id} ocf:systole:dummy --group site");
        cluster.must("node1", &create);
    }
    cluster.settle();
    let node = wait_place(&cluster, "first");
    cluster.must("node1", "resource unmanage second");
    cluster.settle();

    let answer = cluster.must(&node, "cluster stop");
    assert!(answer.contains("cannot leave yet: second is not managed"), "{answer}");
    let other = cluster.another(&[&node]);
    let status = cluster.must(other, "status");
    let told = format!("Node {node} cannot leave the cluster: second is not managed");
    assert!(status.contains(&told), "{status}");
    cluster.wait("the log says so", || {
        let log = cluster.sh(&node, "cat /var/log/pacemaker/pacemaker.log").unwrap();
        log.contains("this node cannot leave the cluster yet: second is not")
    });

    cluster.must(other, "resource manage second");
    cluster.wait("the node leaves", || {
        let status = cluster.json(other, "cluster status").unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        nodes.iter().any(|n| n["name"] == *node && n["member"] == false)
    });
    assert_ne!(wait_place(&cluster, "first"), node);
    assert!(!cluster.must(other, "status").contains("cannot leave"));
}

/// As many older installations have it; Pacemaker then uses the host names.
#[test]
fn nodes_with_addresses_only_are_called_by_their_host_names() {
    let lab = Cluster::lab("addresses", 3).build().unwrap();
    for node in lab.nodes() {
        let file = lab.disk(node, "/etc/corosync/corosync.conf".as_ref()).unwrap();
        let conf = std::fs::read_to_string(&file).unwrap();
        let lines = conf.lines().filter(|line| !line.trim().starts_with("name:"));
        std::fs::write(&file, lines.map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    let cluster = Cluster::start_lab(lab);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    cluster.must("node1", "constraint location vip prefers node2=50");
    cluster.settle();
    for node in cluster.nodes() {
        assert_eq!(cluster.sh(node, "crm_node -n").unwrap().trim(), node);
        let all = cluster.sh(node, "crm_node -l").unwrap();
        assert!(cluster.nodes().iter().all(|name| all.contains(name.as_str())), "{all}");
    }
    let node = wait_place(&cluster, "vip");
    // The devices are configured for these names.
    cluster.power_off(&node).unwrap();
    cluster.wait("the address is elsewhere", || {
        place(&cluster, "vip").is_some_and(|place| place != node)
    });
    cluster.wait_formed();
    let cib = cluster.must("node1", "cib show");
    assert!(!cib.contains("uname=\"10.77"), "{cib}");
}

/// With an agent that hands over its state.
#[test]
fn a_resource_is_migrated_live_by_its_agent() {
    let cluster = Cluster::start("migration", 2);
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        "resource create vm ocf:pacemaker:Dummy op monitor interval=1s \
         op migrate_to timeout=20s op migrate_from timeout=20s meta allow-migrate=true",
    );
    cluster.settle();
    let old = wait_place(&cluster, "vm");
    cluster.must("node1", &format!("node standby {old}"));
    cluster.wait("it is on the other node", || {
        place(&cluster, "vm").is_some_and(|place| place != old)
    });
    cluster.settle();
    let new = wait_place(&cluster, "vm");
    let cib = cluster.must("node1", "cib show");
    assert!(cib.contains("vm_migrate_from_0"), "{cib}");
    let starts = cib.matches("operation_key=\"vm_start_0\"").count();
    assert!(starts <= 1, "it was started once, and not again on {new}: {cib}");
    let status = cluster.must("node1", "status");
    assert!(!status.contains("Failures"), "{status}");
}

/// Whether a node is quorate, as it sees it.
fn is_quorate(cluster: &Cluster, node: &str) -> Option<bool> {
    cluster.json(node, "cluster status").ok()?["quorate"].as_bool()
}

/// The BMC of a lost node is dead as well, so nobody but the operator can know that the node is down.
#[test]
fn an_operator_helps_a_cluster_that_cannot_help_itself() {
    let cluster = Cluster::of(Cluster::lab("helpless", 2).build().unwrap());
    cluster.power_on("node1").unwrap();
    cluster.wait("node1 waits for node2", || is_quorate(&cluster, "node1") == Some(false));
    cluster.follow("node1", &commands(include_str!("../../../manual/src/two-nodes.md"), 1));
    cluster.wait("it goes on alone", || is_quorate(&cluster, "node1") == Some(true));
    cluster.power_on("node2").unwrap();
    cluster.wait_formed();
    cluster.must("node1", "quorum expect 3");
    cluster.wait("more votes are expected", || {
        cluster.must("node2", "quorum status").contains("2 of 3 votes")
    });
    cluster.must("node1", "quorum expect 2");

    cluster.make_fence_devices();
    cluster.must("node1", "resource create web ocf:systole:dummy op monitor interval=1s --wait=60");
    let home = wait_place(&cluster, "web");
    let other = cluster.another(&[&home]);
    cluster.sh("node1", "echo sesame | systole secret set web fake").unwrap();
    assert_eq!(cluster.must("node2", "secret get web fake").trim(), "sesame");

    // The operator works on a node, and the cluster does not interfere.
    cluster.must(other, &format!("node maintenance {home} --wait=60"));
    cluster.must(&home, "resource debug stop web");
    cluster.must_fail(&home, "resource debug monitor web");
    cluster.must(other, &format!("node unmaintenance {home}"));
    cluster.wait("the cluster has noticed it", || {
        cluster.ok(&home, "resource debug monitor web").is_ok()
    });
    cluster.settle();

    cluster.must(other, "support-bundle /run/bundle --here");
    let list = cluster.sh(other, "tar -tf /run/bundle.tar.*").unwrap();
    for file in ["corosync.conf", "cib.xml", "pacemaker.log"] {
        assert!(list.contains(file), "{file}: {list}");
    }
    let contents = cluster.sh(other, "tar -xOf /run/bundle.tar.*").unwrap();
    assert!(!contents.contains("sesame") && !contents.contains(BMC_PASSWORD));

    let home = wait_place(&cluster, "web");
    let other = cluster.another(&[&home]);
    cluster.freeze_ipmi_sim(&home, true).unwrap();
    cluster.power_off(&home).unwrap();
    cluster.wait("the node cannot be fenced", || {
        cluster.fencing_of(other, &home).iter().any(|fence| fence.state == "failed")
    });
    assert_ne!(place(&cluster, "web").as_deref(), Some(other));
    let confirm = commands(include_str!("../../../manual/src/fencing.md"), 5);
    cluster.follow(other, &confirm.replace("node2", &home));
    cluster.wait("it runs again", || place(&cluster, "web").as_deref() == Some(other));
}
