//! Services that are slow to stop, or never do, and whose resources have no timeouts.

use std::time::{Duration, Instant};

use serde_json::json;
use tests_lab::{Bmc, Cluster, Lab};

/// It asks for more than the default timeout. Squid, in `services`, also uses that time.
const SAVING: &str =
    "[Service]\nExecStart=/bin/sleep 1111\nTimeoutStopSec=40\nExecStop=/bin/true\n";
/// It ignores its stop signal, and systemd leaves it running, as it does with MariaDB.
const SPARED: &str = "[Service]\nExecStart=/bin/sh -c 'trap \"\" TERM; exec sleep 2222'\n\
    TimeoutStopSec=2\nSendSIGKILL=no\n";
/// It ignores its stop signal, and systemd waits for ever.
const DEAF: &str = "[Service]\nExecStart=/bin/sh -c 'trap \"\" TERM; exec sleep 3333'\n\
    TimeoutStopSec=infinity\nRestart=always\n";
/// systemd calls it stopped at once, and sends it no signal.
const ABANDONED: &str = "[Service]\nExecStart=/bin/sleep 5555\nKillMode=none\n";
/// It has no process, and never undoes its work.
const RULES: &str = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n\
    ExecStop=/bin/sleep 4444\nTimeoutStopSec=2\n";
/// It fails to undo its work.
const BUSY: &str =
    "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStop=/bin/false\n";
/// The same, but it says that this does not matter.
const CARELESS: &str =
    "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStop=-/bin/false\n";

/// An agent that advises more than the default, and records the timeout of its first start.
const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent><actions><action name="start" timeout="3m"/></actions></resource-agent>' ;;
start) echo "$OCF_RESKEY_CRM_meta_timeout" >>/run/advised ;;
stop) ;;
monitor) test -e /run/advised || exit 7 ;;
esac
"#;

fn start() -> Cluster {
    let mut lab = Lab::cluster("timeouts", 3).bmc(Bmc::IpmiSim).systemd();
    for (name, text) in [
        ("saving", SAVING),
        ("spared", SPARED),
        ("deaf", DEAF),
        ("abandoned", ABANDONED),
        ("rules", RULES),
        ("busy", BUSY),
        ("careless", CARELESS),
    ] {
        lab = lab.unit(&format!("{name}.service"), text);
    }
    let agents = "/usr/lib/ocf/resource.d/pacemaker";
    let lab = lab.persistent(agents).content(format!("{agents}/advised"), AGENT);

    let cluster = Cluster::start_lab(lab.build().expect("a lab (root, openipmi, systemd, dbus)"));
    for node in cluster.nodes() {
        cluster.sh(node, &format!("chmod 755 {agents}/advised")).unwrap();
    }
    cluster.make_fence_devices();
    cluster
}

fn create_on_node2(cluster: &Cluster, id: &str, definition: &str) {
    cluster.must("node1", &format!("resource create {id} {definition} --disabled"));
    cluster.must("node1", &format!("constraint location {id} prefers node2=100"));
    cluster.must("node1", &format!("resource enable {id} --wait"));
}

fn is_active(cluster: &Cluster, unit: &str, node: &str) -> bool {
    cluster.sh(node, &format!("systemctl is-active {unit}")).is_ok()
}

#[test]
#[ignore = "needs root and packages"]
fn a_unit_gets_its_time_then_a_kill_and_only_then_a_fence() {
    let cluster = start();
    let began = Instant::now();
    create_on_node2(&cluster, "saving", "systemd:saving");
    create_on_node2(&cluster, "spared", "systemd:spared");
    create_on_node2(&cluster, "deaf", "systemd:deaf op stop timeout=3s");
    create_on_node2(&cluster, "abandoned", "systemd:abandoned op stop timeout=3s");

    let shown = cluster.must("node3", "resource show saving");
    assert!(shown.contains("saving stop timeout=90s (from the unit)"), "{shown}");
    let shown = cluster.must("node3", "resource show deaf");
    assert!(shown.contains("deaf stop timeout=3s (set for the resource)"), "{shown}");

    // An edit of the unit takes effect with systemd's reload.
    let edit = "sed -i s/=40/=300/ /etc/systemd/system/saving.service && systemctl daemon-reload";
    cluster.sh("node2", edit).unwrap();
    cluster.wait("the edited timeout is in effect", || {
        cluster.must("node3", "resource show saving").contains("stop timeout=610s")
    });

    cluster.must("node1", "node standby node2");
    cluster.wait_for(Duration::from_secs(90), "all units have moved", || {
        let has_moved =
            |unit| ["node1", "node3"].iter().any(|node| is_active(&cluster, unit, node));
        ["saving", "spared", "deaf", "abandoned"].into_iter().all(has_moved)
    });
    cluster.sh("node2", "! pgrep -x sleep").unwrap();
    assert!(cluster.fenced(began).is_empty());

    // A kill does not undo what a oneshot unit has set up.
    cluster.must("node1", "resource defaults resource-stickiness=1000");
    cluster.must("node1", "node unstandby node2");
    create_on_node2(&cluster, "rules", "systemd:rules");
    cluster.must("node1", "resource disable rules");
    cluster.wait("node2 is fenced", || cluster.fenced(began).contains("node2"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_oneshot_unit_whose_stop_command_fails_is_not_stopped() {
    let cluster = start();
    let began = Instant::now();
    create_on_node2(&cluster, "careless", "systemd:careless");
    create_on_node2(&cluster, "busy", "systemd:busy");
    cluster.must("node1", "resource disable careless --wait");
    assert!(cluster.fenced(began).is_empty());

    cluster.must("node1", "resource move busy node1");
    cluster.wait("it has moved", || is_active(&cluster, "busy", "node1"));
    assert!(cluster.fenced(began).contains("node2"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_slow_reload_of_systemd_is_not_taken_from_the_time_of_a_unit() {
    let cluster = start();
    let began = Instant::now();
    cluster.must(
        "node1",
        "resource create quick systemd:careless op start timeout=3s op stop timeout=3s --disabled",
    );
    cluster.must("node1", "constraint location quick prefers node2=100");
    cluster.settle();
    let delay_reloads = |seconds: u32| {
        let generator = "/run/systemd/system-generators/slow";
        let script =
            format!("printf '#!/bin/sh\\nsleep {seconds}\\n' | install -D /dev/stdin {generator}");
        cluster.sh("node2", &script).unwrap();
    };

    delay_reloads(6);
    cluster.must("node1", "resource enable quick --wait");
    assert_eq!(cluster.json("node1", "status").unwrap()["failures"], json!([]));

    // That is longer than the stop and the forced stop together.
    delay_reloads(35);
    cluster.must("node1", "resource disable quick");
    cluster.wait_for(Duration::from_secs(90), "it has stopped", || {
        !is_active(&cluster, "careless", "node2")
    });
    cluster.settle();
    assert_eq!(cluster.json("node1", "status").unwrap()["failures"], json!([]));
    assert!(cluster.fenced(began).is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn the_first_start_has_the_timeout_that_its_agent_advises() {
    let cluster = start();
    cluster.must("node1", "resource create advised ocf:pacemaker:advised --wait");

    let recorded =
        cluster.nodes().iter().filter_map(|node| cluster.sh(node, "cat /run/advised").ok());
    assert_eq!(Vec::from_iter(recorded), ["180000\n"]);
}
