//! `systole incident` on real faults.

use nix::sys::signal::Signal;
use serde_json::Value;
use tests_lab::Cluster;

use crate::operator::schema::Schema;

/// An agent whose action fails or hangs once if a file asks for that.
const AGENT: &str = r#"#!/bin/sh
state=/run/$OCF_RESOURCE_INSTANCE
if rm $state.fail-$1 2>/dev/null; then
    echo "write error with $OCF_RESKEY_passwd" >&2; echo "ocf-exit-reason:disk is full" >&2; exit 1
fi
rm $state.hang-$1 2>/dev/null && sleep 600
case $1 in
start) touch $state ;;
stop) rm -f $state ;;
monitor) test -e $state || exit 7 ;;
meta-data) echo '<resource-agent name="flaky"><parameters><parameter name="passwd"><content type="string"/>
    </parameter></parameters><actions/></resource-agent>' ;;
esac
"#;

fn start(name: &str) -> Cluster {
    let path = "/usr/lib/ocf/resource.d/systole/flaky";
    let cluster = Cluster::start_lab(Cluster::lab(name, 3).content(path, AGENT).build().unwrap());
    for node in cluster.nodes() {
        cluster.sh(node, &format!("chmod +x {path}")).unwrap();
    }
    cluster.make_fence_devices();
    cluster
}

fn incidents(cluster: &Cluster, node: &str) -> Vec<Value> {
    let list = cluster.json(node, "incident list").unwrap_or_default();
    list.as_array().cloned().unwrap_or_default()
}

/// Waits until all nodes list the same incidents.
fn agreed(cluster: &Cluster) -> Vec<Value> {
    cluster.wait_formed();
    cluster.settle();
    let mut all = Vec::new();
    cluster.wait("all nodes list the same incidents", || {
        all = incidents(cluster, "node1");
        ["node2", "node3"].iter().all(|node| incidents(cluster, node) == all)
    });
    all
}

/// Creates a resource that starts on `node` and does not fail back.
fn create(cluster: &Cluster, id: &str, agent: &str, node: &str) {
    let rest = "op monitor interval=1s timeout=8s meta resource-stickiness=100 --disabled";
    cluster.follow("node1", &format!("systole resource create {id} ocf:systole:{agent} {rest}"));
    cluster.must("node1", &format!("constraint location {id} prefers {node}=50"));
    cluster.must("node1", &format!("resource enable {id}"));
    cluster.settle();
}

/// Injects a fault on `node`, and returns the one incident that it causes, once its summary has `end`.
#[track_caller]
fn incident(
    cluster: &Cluster,
    node: &str,
    end: &str,
    cause: (&str, &str),
    fault: impl FnOnce(),
) -> Value {
    let (before, witness) = (agreed(cluster).len(), cluster.another(&[node]));
    fault();
    let mut last = Vec::new();
    cluster.wait(&format!("a new incident says '{end}'"), || {
        let new = incidents(cluster, witness).into_iter().skip(before);
        let new: Vec<String> = new.map(|it| it["summary"].to_string()).collect();
        if new != last {
            println!("{new:?}");
            last = new;
        }
        last.iter().any(|summary| summary.contains(end))
    });
    let new = agreed(cluster).split_off(before);
    let screen = cluster.must(node, "incident");
    println!("{screen}");
    assert!(
        screen.contains(&format!("Cause: {}", cause.1)) && screen.lines().count() <= 24,
        "{screen}"
    );
    let [found] = new.try_into().expect("one fault is one incident");
    assert!(found["cause"]["kind"] == cause.0 && found["cause"]["node"] == node, "{found:#}");
    Schema::read().check("incident show", &found);
    found
}

fn stop(cluster: &Cluster, node: &str, more: &str) {
    cluster.must(node, &format!("cluster stop {more}"));
    cluster.sh(node, "flock /var/lib/pacemaker/systole.lock true").unwrap();
}

/// The lab removes a host's cables before its processes, and a daemon could record that as a network failure.
fn cut_power(cluster: &Cluster, nodes: &[&str]) {
    for node in nodes {
        _ = cluster.signal(node, "systole daemon", Signal::SIGSTOP);
    }
    for node in nodes {
        cluster.power_off(node).unwrap();
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_causes_of_node_faults_are_named_on_every_node_and_survive_restarts() {
    let cluster = &start("node-incidents");
    assert_eq!(cluster.must("node1", "incident").trim(), "No incidents have been recorded.");
    assert!(cluster.must_fail("node1", "incident show 1").contains("systole incident list"));
    create(cluster, "web", "dummy", "node1");
    cluster.must("node1", "resource create db ocf:systole:stateful --promotable");

    let power =
        incident(cluster, "node1", "node1 rejoined", ("power-loss", "node1 lost power"), || {
            cluster.must("node1", "property set stonith-action=off");
            cut_power(cluster, &["node1"]);
            cluster.wait_says("node2", "incident", "(degraded)");
            cluster.wait_says("node2", "incident", "node1 has not rejoined");
            cluster.must("node2", "property set stonith-action=reboot");
            cluster.power_on("node1").unwrap();
        });
    let web =
        power["resources"].as_array().unwrap().iter().find(|it| it["resource"] == "web").unwrap();
    assert!(web["from"] == "node1" && web["to"] != "node1" && web["downtime_ms"].is_u64(), "{web}");
    assert!(power["state"] == "resolved" && power["logs"][0]["node"] == "node1", "{power:#}");
    // The node that was down has the move and the change too.
    let moved = format!("web started on {}", web["to"].as_str().unwrap());
    cluster.wait_says("node1", "history list --resource web", &moved);
    cluster.wait_says("node1", "history list --resource web", ": node1 lost power; fenced in");
    cluster.wait_says(
        "node1",
        "history list",
        "on node2: ~ property: stonith-action=reboot (was off)",
    );
    println!("{}", cluster.must("node1", "history"));
    println!(
        "{}",
        cluster.must("node1", &format!("incident show {}", power["id"].as_str().unwrap()))
    );

    incident(cluster, "node2", "node2 rejoined", ("network", "node2 lost its network"), || {
        cluster.isolate("node2")
    });
    incident(
        cluster,
        "node3",
        "node3 rejoined",
        ("unresponsive", "node3 stopped responding"),
        || {
            cluster.freeze("node3").unwrap();
        },
    );
    incident(
        cluster,
        "node1",
        "node1 rejoined",
        ("daemon-crash", "the daemon on node1 crashed"),
        || {
            cluster.kill_daemon("node1");
            cluster.start_daemon("node1");
        },
    );
    incident(
        cluster,
        "node2",
        "node2 rejoined",
        ("fenced", "stonith_admin requested fencing of node2"),
        || {
            cluster.sh("node1", "stonith_admin --reboot node2").unwrap();
        },
    );

    // Shutdowns are not incidents, and all incidents outlast them.
    let before = agreed(cluster);
    stop(cluster, "node3", "");
    cluster.settle_on(&["node1", "node2"]);
    stop(cluster, "node2", "--force");
    stop(cluster, "node1", "--force");
    cluster.nodes().iter().for_each(|node| cluster.power_off(node).unwrap());
    cluster.power_on_nodes().unwrap();
    assert_eq!(agreed(cluster), before);
    for node in cluster.nodes() {
        let history = cluster.must(node, "history list --limit 1000");
        assert!(
            history.contains("went missing") && !history.contains("not rejoined yet"),
            "{history}"
        );
    }

    // All nodes lose power at once.
    cut_power(cluster, &["node1", "node2", "node3"]);
    cluster.power_on_nodes().unwrap();
    let [blackout] = agreed(cluster).split_off(before.len()).try_into().unwrap();
    println!("{}", cluster.must("node1", "incident list"));
    assert_eq!(blackout["cause"]["kind"], "host-reset", "{blackout:#}");
    assert_eq!(blackout["nodes"].as_array().unwrap().len(), 3, "{blackout:#}");
}

#[test]
#[ignore = "needs root and packages"]
fn the_causes_of_resource_faults_are_named_on_every_node() {
    let cluster = &start("resource-incidents");
    let run = |node: &str, script: &str| drop(cluster.sh(node, script).unwrap());

    create(cluster, "app", "process 'command=/bin/sleep 98765'", "node2");
    let cause =
        ("resource-failed", "app failed on node2 (/bin/sleep has exited with signal: 9 (SIGKILL))");
    incident(cluster, "node2", "app recovered on node2", cause, || {
        assert_eq!(cluster.signal("node2", "sleep 98765", Signal::SIGKILL).unwrap(), 1);
    });

    create(cluster, "sick", "flaky passwd=s3cret", "node3");
    let cause = ("resource-failed", "sick failed on node3 (disk is full)");
    incident(cluster, "node3", "sick recovered", cause, || {
        run("node3", "touch /run/sick.fail-monitor")
    });
    for verb in ["incident", "resource logs sick"] {
        cluster.wait_says("node1", verb, "sick monitor: write error with ***");
    }

    create(cluster, "slow", "flaky", "node1");
    let cause = ("operation-timeout", "monitor of slow timed out on node1");
    incident(cluster, "node1", "slow recovered", cause, || {
        run("node1", "touch /run/slow.hang-monitor")
    });

    let cause = ("operation-failed", "start of new failed on node2 (disk is full)");
    let found = incident(cluster, "node2", "new moved to", cause, || {
        run("node2", "touch /run/new.fail-start");
        create(cluster, "new", "flaky", "node2");
    });
    assert!(found["remaining"][0].to_string().contains("new may not run on node2"), "{found:#}");
    cluster.must("node1", "resource cleanup new");
    cluster.wait_says("node3", "incident", "(resolved)");

    // The cause is the stop, not the fence or the loss of the node that follow.
    create(cluster, "stuck", "flaky", "node3");
    let cause = ("operation-failed", "stop of stuck failed on node3 (disk is full)");
    let found = incident(cluster, "node3", "node3 rejoined", cause, || {
        run("node3", "touch /run/stuck.fail-stop");
        cluster.must("node1", "resource ban stuck node3");
    });
    let summary = found["summary"].to_string();
    assert!(summary.contains("node3 fenced in") && summary.contains("sick moved to"), "{summary}");
}
