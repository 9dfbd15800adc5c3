//! Fence devices as their agents and the configuration describe them.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests_lab::{Bmc, Cluster, UNPACKED};

/// An agent that cuts a node off from its storage, like `fence_scsi`: `on` only works on the node itself. It
/// logs each action and node to a file next to it, after a delay that exposes anything that does not wait for
/// it.
const FABRIC: &str = r#"#!/bin/sh
while IFS='=' read -r name value; do
    case $name in
        action) action=$value ;;
        nodename) node=$value ;;
    esac
done
case $action in
    metadata) cat <<END ;;
<?xml version="1.0" ?>
<resource-agent name="fence_fabric"><parameters><parameter name="plug"/></parameters>
<actions><action name="on" on_target="1" automatic="1"/><action name="off"/><action name="status"/>
<action name="monitor"/><action name="metadata"/></actions></resource-agent>
END
    on | off)
        sleep 1
        echo "$node $action by $(uname -n)" >>"${0%/*}/fabric.log"
        ;;
esac
"#;

/// Creates a resource that logs its starts to the same file.
const DB: &str = r#"cat >"$HA_SBIN_DIR/db" <<'END'
echo "db starts on $(uname -n)" >>"${0%/*}/fabric.log"
exec sleep infinity
END
systole resource create db ocf:systole:process "command=/bin/sh $HA_SBIN_DIR/db" op monitor interval=5s"#;

fn fabric_log(cluster: &Cluster) -> Vec<String> {
    let text = cluster.sh("node1", "cat \"$HA_SBIN_DIR/fabric.log\" 2>/dev/null || true").unwrap();
    text.lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "needs root and packages"]
fn nodes_unfence_themselves_before_anything_starts_there() {
    let cluster = Cluster::start("unfencing", 3);
    let install = format!(
        "cat >\"$HA_SBIN_DIR/fence_fabric\" <<'AGENT'\n{FABRIC}AGENT\nchmod +x \
         \"$HA_SBIN_DIR/fence_fabric\""
    );
    cluster.sh("node1", &install).unwrap();
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        "--force stonith create storage fence_fabric pcmk_host_list=node1,node2,node3 \
         op monitor interval=60s meta provides=unfencing",
    );
    cluster.must("node1", "resource create web ocf:systole:dummy op monitor interval=5s");
    let runs = |resource: &str, place: &str| {
        let find = format!("crm_resource -W -r {resource} 2>&1");
        let found = cluster.sh("node1", &find).unwrap_or_default();
        found.contains(&format!("is running on: {place}"))
    };
    cluster.wait("the resource runs", || runs("web", ""));
    cluster.settle();
    let mut log = fabric_log(&cluster);
    log.sort();
    log.dedup();
    let own = ["node1", "node2", "node3"].map(|node| format!("{node} on by {node}"));
    assert_eq!(log, own, "each by itself, and no device beside it is asked");

    let before = fabric_log(&cluster).len();
    cluster.sh("node1", "crm_resource -r storage -p devices -v /dev/other").unwrap();
    cluster.wait("all are unfenced again with the changed device", || {
        let log = &fabric_log(&cluster)[before..];
        own.iter().all(|line| log.contains(line))
    });
    cluster.sh("node1", DB).unwrap();
    cluster.must("node1", "constraint location db prefers node3=50");
    cluster.wait("db runs on node3", || runs("db", "node3"));
    cluster.settle();

    let before = fabric_log(&cluster).len();
    cluster.power_off("node3").unwrap();
    cluster.wait("it is fenced, boots and gets db back", || {
        fabric_log(&cluster)[before..].iter().any(|line| line == "db starts on node3")
    });
    let log = fabric_log(&cluster);
    let first = log[before..].iter().find(|line| line.contains("node3"));
    assert_eq!(first, Some(&own[2]), "it is unfenced before anything starts there: {log:?}");
    assert!(!log.iter().any(|line| line.contains(" off ")), "its BMC fences it");
}

/// Debian's `fence_dummy` cannot list nodes, so the fencer queries their status instead.
#[test]
#[ignore = "needs root and packages"]
fn an_agent_that_cannot_list_nodes_fences_and_crm_mon_shows_it() {
    let agents = format!("{UNPACKED}/fence-agents/usr");
    let lab = Cluster::lab("dummy", 3)
        .tool("fence_dummy", format!("{agents}/sbin/fence_dummy"))
        .env("PYTHONPATH", format!("{agents}/share/fence"));
    let cluster = Cluster::start_lab(lab.build().unwrap());
    // By default, in a cluster, the agent waits for the new state until the fence times out.
    let device = "fence_dummy status_file=/run/dummy.status disable_timeout=false power_timeout=1";
    cluster
        .must("node1", &format!("--force stonith create dummy {device} op monitor interval=60s"));
    cluster.settle();
    let sh = |script: &str| cluster.sh("node1", script).unwrap();
    sh("stonith_admin --reboot node3 --tag drill --delay 1");
    let shown = sh("crm_mon -1 -m 3 --show-detail");
    let line = "reboot of node3 successful: delegate=node1, client=stonith_admin.drill, \
                origin=node1, completed='";
    assert!(shown.contains("Fencing History:") && shown.contains(line), "{shown}");

    sh("echo none >/run/dummy.status; crm_resource -r dummy -p type -v fail");
    let refused = cluster.sh("node1", "stonith_admin --fence node2");
    assert!(refused.is_err(), "the device does not switch");
    let shown = sh("crm_mon -1 --show-detail");
    assert!(shown.contains("Failed Fencing Actions:"), "{shown}");
    assert!(shown.contains("turning off of node2 failed ("), "{shown}");
    let shown = sh("crm_mon --output-as xml");
    assert!(shown.contains(" status=\"failed\" exit-reason="), "{shown}");
}

/// A crashed kernel only runs Debian's `fence_kdump_send`.
#[test]
#[ignore = "needs root and packages"]
fn a_node_that_writes_a_crash_dump_is_recovered_and_keeps_its_power() {
    let cluster = Cluster::start("dump", 3);
    cluster.make_fence_devices();
    // No crash kernel is loaded here, so the real monitor would fail.
    cluster.must(
        "node1",
        "stonith create dump fence_systole_kdump timeout=60 pcmk_host_list=node3 \
         pcmk_monitor_action=metadata",
    );
    let topology = "<fencing-topology><fencing-level id=\"l1\" target=\"node3\" index=\"1\" \
        devices=\"dump\"/><fencing-level id=\"l2\" target=\"node3\" index=\"2\" \
        devices=\"fence-node3\"/></fencing-topology>";
    let modify =
        format!("cibadmin --modify --allow-create --scope configuration --xml-text '{topology}'");
    cluster.sh("node1", &modify).unwrap();
    cluster.must("node1", "resource create web ocf:systole:dummy op monitor interval=5s");
    cluster.must("node1", "constraint location web prefers node3=50");
    let runs_on = |node: &str| {
        let found = cluster.sh("node1", "crm_resource -W -r web 2>&1").unwrap_or_default();
        found.contains(&format!("is running on: {node}"))
    };
    cluster.wait("the resource runs on node3", || runs_on("node3"));
    cluster.settle();

    let since = Instant::now();
    let program = format!("{UNPACKED}/fence-agents/usr/libexec/fence-agents/fence_kdump_send");
    let sender = format!("{program} --interval=1 node1 node2 >/dev/null 2>&1 &");
    cluster.sh("node3", &sender).unwrap();
    cluster.kill_daemon("node3");
    cluster.wait("the resource runs elsewhere", || runs_on("node1") || runs_on("node2"));
    assert_eq!(cluster.fenced(since), [].into(), "it can finish its dump");
    assert!(cluster.is_on("node3").unwrap());
    assert_eq!(cluster.fencing_of("node1", "node3").last().unwrap().state, "done");
    let status = cluster.must("node1", "status");
    assert!(status.contains("Node node3 crashed and has been writing a crash dump"), "{status}");
    let told = cluster.whole_consoles();
    assert!(told.contains("node3 is writing a crash dump, as reported by dump"), "{told}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_service_starts_elsewhere_while_the_fence_of_its_node_is_recalled() {
    let lab = Cluster::lab("late-return", 3).bmc(Bmc::Embedded).build().unwrap();
    let cluster = Cluster::start_lab(lab);
    let (watch, owner) = cluster.make_fenced_vip(Ipv4Addr::new(10, 77, 0, 100));
    let peer = cluster.nodes().iter().find(|node| **node != owner).unwrap();
    let preference = format!("<rsc_location id='home' rsc='vip' node='{owner}' score='INFINITY'/>");
    cluster.sh(peer, &format!("cibadmin --create -o constraints -X \"{preference}\"")).unwrap();
    cluster.settle();

    let since = Instant::now();
    cluster.restart_bmc(&owner, Duration::from_secs(25)).unwrap();
    cluster.isolate(&owner);
    cluster.wait_says(peer, "status", "The fence waits for the agent");
    cluster.wait("the address is stopped", || {
        !cluster.sh(&owner, "ip address").unwrap().contains("10.77.0.100/")
    });

    cluster.lose_nothing(&owner).unwrap();
    cluster.wait_owner(&watch, Some(&owner));
    cluster.wait_says(peer, "status", "it waits for a command that may have been sent");
    cluster.wait("the address returns", || cluster.owner(&watch).as_ref() == Some(&owner));
    assert!(cluster.fenced(since).is_empty());
}
