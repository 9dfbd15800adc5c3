//! A node that the others consider fenced although it is running, because its fence device does
//! nothing.

use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tests_lab::{Bmc, Cluster, Lab};

/// A fence agent that reports success without doing anything.
const AGENT: &str = r#"#!/bin/sh
case "$*$(cat)" in
*metadata* | *meta-data*)
    cat <<END
<?xml version="1.0"?>
<resource-agent name="fence_yes" shortdesc="Does nothing"><parameters>
<parameter name="action" required="0"><content type="string" default="reboot"/></parameter>
</parameters><actions><action name="on"/><action name="off"/><action name="reboot"/>
<action name="monitor"/><action name="status"/><action name="metadata"/></actions></resource-agent>
END
    ;;
esac
exit 0
"#;

/// Like a real host, this one continues without its daemon.
const BOOT: [&str; 3] = ["sh", "-c", "systole daemon; echo $? >/run/ended; exec sleep 1000"];

#[test]
#[ignore = "needs root and packages"]
fn a_node_that_learns_of_its_own_fence_stops_its_resources_and_leaves() {
    // The hosts have their own /tmp.
    let agent = Path::new(env!("CARGO_TARGET_TMPDIR")).join("fence_yes");
    std::fs::write(&agent, AGENT).unwrap();
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755)).unwrap();
    let lab = Lab::cluster("ending", 3)
        .command(BOOT)
        .bmc(Bmc::None)
        .persistent("/usr/local/sbin")
        .link("/usr/local/sbin/fence_yes", &agent);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.must("node1", "stonith create yes fence_yes pcmk_host_list=node1,node2,node3");
    let vip = Ipv4Addr::new(10, 77, 0, 100);
    cluster.make_vip("vip", vip, "");
    cluster.must("node1", "resource create stuck ocf:systole:dummy state=/run/stuck");
    cluster.must("node1", "constraint colocation stuck vip");
    cluster.settle();
    let has = |node: &String| cluster.sh(node, &format!("ip -4 address show | grep -q {vip}"));
    let home = cluster.nodes().iter().find(|node| has(node).is_ok()).unwrap().clone();
    cluster.must("node1", &format!("resource update stuck fail_stop_on={home}"));
    cluster.settle();

    // The stop fails, the device reports success, and another node starts the address.
    let other = cluster.another(&[&home]).to_owned();
    cluster.must(&other, &format!("node standby {home}"));
    cluster.wait("its daemon ends", || cluster.sh(&home, "test -s /run/ended").is_ok());
    assert_eq!(cluster.sh(&home, "cat /run/ended").unwrap().trim(), "100");
    assert!(has(&home).is_err(), "the address is stopped");
    let elsewhere = || cluster.nodes().iter().any(|node| *node != home && has(node).is_ok());
    cluster.wait("the address is on another node", elsewhere);
    let said = cluster.whole_consoles();
    for part in [
        "but is still running: leaving the cluster immediately and stopping local resources",
        "stuck could not be stopped and may still be running here",
    ] {
        assert!(said.contains(part), "{part} is not in:\n{said}");
    }
}
