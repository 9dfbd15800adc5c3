//! Less common operations on a running cluster. Needs Pacemaker's agents.

use std::net::Ipv4Addr;

use tests_lab::{BMC_PASSWORD, Cluster, commands, section};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// The node on which a resource is running, according to `status`.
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
#[ignore = "needs root and packages"]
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
    cluster.wait_says(&node, "history list --resource db", "db restarted on");
    cluster.sh(other, "crm_resource --cleanup -r db").unwrap();
    cluster.settle();
    assert!(!failures().contains("Simulated failure"));
    is_released_from_its_node(&cluster);
}

/// With `shutdown-lock`, `db` waits for its node until an operator clears the lock.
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
#[ignore = "needs root and packages"]
fn a_blocked_shutdown_reports_its_reason() {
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

    let late = cluster.must_fail(&node, "cluster stop --wait=1");
    assert!(late.contains("did not stop within 1 s") && late.contains("124"), "{late}");
    let answer = cluster.must(&node, "cluster stop --no-wait");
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

/// Common in older installations; Pacemaker then uses the host names.
#[test]
#[ignore = "needs root and packages"]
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
#[ignore = "needs root and packages"]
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

/// Whether a node considers itself quorate.
fn is_quorate(cluster: &Cluster, node: &str) -> Option<bool> {
    cluster.json(node, "cluster status").ok()?["quorate"].as_bool()
}

/// The lost node's BMC is dead as well, so only the operator can confirm that the node is down.
#[test]
#[ignore = "needs root and packages"]
fn an_operator_unblocks_a_cluster_that_cannot_recover_automatically() {
    let cluster = Cluster::of(Cluster::lab("helpless", 2).build().unwrap());
    cluster.power_on("node1").unwrap();
    cluster.wait("node1 waits for node2", || is_quorate(&cluster, "node1") == Some(false));
    let page = include_str!("../../../manual/src/two-nodes.md");
    cluster.follow("node1", &commands(section(page, "Without a witness"), 1));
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
    let page = include_str!("../../../manual/src/fencing.md");
    let confirm = commands(section(page, "Fence a node by hand"), 1);
    cluster.follow(other, &confirm.replace("node2", &home));
    cluster.wait("it runs again", || place(&cluster, "web").as_deref() == Some(other));
}

#[test]
#[ignore = "needs root and packages"]
fn crmadmin_reports_a_node_only_if_it_answers() {
    let cluster = Cluster::start("crmadmin", 3);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.settle();
    let dc = cluster.sh("node2", "crmadmin --dc_lookup --quiet").unwrap().trim().to_owned();
    let other = cluster.another(&[&dc]);
    let status = |node: &str| {
        let line = format!("crmadmin --timeout 3s --status {node} 2>&1; echo \"[$?]\"");
        cluster.sh(other, &line).unwrap()
    };
    let idle = format!("Controller on {dc} in state S_IDLE: ok\n[0]\n");
    cluster.wait("the DC answers", || status(&dc.to_uppercase()) == idle);
    cluster.isolate(&dc);
    let silent = status(&dc);
    assert!(silent.ends_with("[124]\n") && !silent.contains(": ok"), "{silent}");
}

#[test]
#[ignore = "needs root and packages"]
fn apply_and_undo_preserve_agent_owned_state() {
    let cluster = Cluster::start("agent-state", 1);
    let sh = |line: &str| cluster.sh("node1", line).unwrap();
    let as_agent = |words: &str| sh(&format!("OCF_RESOURCE_INSTANCE=db:0 crm_attribute {words}"));
    let attributes = || {
        let listed = cluster.must("node1", "node attribute node1");
        let mut lines: Vec<String> = listed.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create db ocf:systole:dummy");
    cluster.must("node1", "node attribute node1 rack=1");
    as_agent("-l forever -n may-promote -v yes");
    sh("systole cib show >/run/backup.xml; systole config show >/run/backup.txt");
    as_agent("-l forever -n may-promote -D");
    as_agent("-t crm_config -s own -n primary -v node2");
    as_agent("-l forever -n generation -v 7");
    as_agent("-l forever -n generation -v 8");
    let epoch = sh("cibadmin --query | sed -n '1s/.* epoch=\"\\([0-9]*\\)\".*/\\1/p'");
    let undo = format!("history undo 0.{} --yes", epoch.trim());
    cluster.wait("the change is recorded", || cluster.ok("node1", &undo).is_ok());
    assert!(cluster.must("node1", &undo).contains("generation of node1 stays 8 instead of 7"));

    for backup in ["/run/backup.xml", "/run/backup.txt"] {
        cluster.must("node1", "node attribute node1 rack=2");
        let applied = cluster.must("node1", &format!("apply {backup} --yes"));
        assert!(applied.contains("may-promote of node1 stays unset instead of yes"), "{applied}");
        assert!(applied.contains("property primary stays node2"), "{applied}");
        assert_eq!(attributes(), ["generation=8", "rack=1"]);
    }
    cluster.must("node1", "apply /run/backup.xml --yes --reset-agent-state");
    assert_eq!(attributes(), ["may-promote=yes", "rack=1"]);
}

#[test]
#[ignore = "needs root and packages"]
fn cluster_stop_returns_when_the_daemon_has_exited() {
    let cluster = Cluster::start("stop", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must(
        "node1",
        "resource create slow ocf:heartbeat:Delay startdelay=0 mondelay=0 stopdelay=3",
    );
    let node = wait_place(&cluster, "slow");
    let line = "pid=$(pgrep -f '^systole daemon') && systole cluster stop && \
                ! grep -s '^State:.[^Z]' /proc/$pid/status";
    let stopped = cluster.sh(&node, line).unwrap();
    assert!(stopped.ends_with("Stopped: this node has left the cluster.\n"), "{stopped}");
}

/// Most agents fail without parameters, but only after they have been called.
#[test]
#[ignore = "needs root and packages"]
fn every_built_in_fence_agent_is_called_as_a_resource() {
    let cluster = Cluster::start("built-in", 1);
    let installed = cluster.sh("node1", "stonith_admin --list-installed --quiet").unwrap();
    let agents = [
        "external/sbd",
        "fence_systole_ipmi",
        "fence_systole_kdump",
        "fence_systole_redfish",
        "fence_systole_sbd",
        "fence_systole_scsi",
        "fence_watchdog",
    ];
    for (number, agent) in agents.iter().enumerate() {
        assert!(installed.lines().any(|name| name == *agent), "{agent}: {installed}");
        let xml = format!("<primitive id='device{number}' class='stonith' type='{agent}'/>");
        cluster.sh("node1", &format!("cibadmin --create -o resources -X \"{xml}\"")).unwrap();
    }
    cluster.settle();
    for (number, agent) in agents.iter().enumerate() {
        let start = format!("//lrm_resource[@id='device{number}']/*[@operation='start']");
        let start = cluster.sh("node1", &format!("cibadmin --query --xpath \"{start}\"")).unwrap();
        let refusals = ["rc-code=\"5\"", "not installed", "fence agent name"];
        assert!(!refusals.iter().any(|text| start.contains(text)), "{agent}: {start}");
    }
}
