//! Resources whose agents are init scripts.

use tests_lab::Cluster;

/// An init script as the Linux Standard Base describes it: `status` exits with 3 if the service
/// does not run, and a repeated start or stop succeeds.
const SCRIPT: &str = r#"#!/bin/sh
pid="/run/$(basename "$0").pid"
runs() { test -e "$pid" && kill -0 "$(cat "$pid")" 2>/dev/null; }
case "$1" in
    start) runs || { setsid sleep 100000 >/dev/null 2>&1 & echo $! >"$pid"; } ;;
    stop) runs && kill "$(cat "$pid")"; rm -f "$pid" ;;
    status) runs || exit 3 ;;
    *) exit 3 ;;
esac
"#;

#[test]
#[ignore = "needs root and packages"]
fn init_scripts_are_started_watched_and_stopped() {
    let lab = Cluster::lab("init", 2).persistent("/etc/init.d").build().unwrap();
    let cluster = Cluster::start_lab(lab);
    cluster.make_fence_devices();
    for node in cluster.nodes() {
        for name in ["lab-lsb", "lab-service"] {
            let path = format!("/etc/init.d/{name}");
            let script = format!("cat >{path} <<'END'\n{SCRIPT}END\nchmod +x {path}");
            cluster.sh(node, &script).unwrap();
        }
    }
    let runs_on = |name: &str| -> Vec<String> {
        let runs = |node: &&String| cluster.sh(node, &format!("/etc/init.d/{name} status")).is_ok();
        cluster.nodes().iter().filter(runs).cloned().collect()
    };
    for class in ["lsb", "service"] {
        let name = format!("lab-{class}");
        cluster.must(
            "node1",
            &format!("resource create {name} {class}:{name} op monitor interval=1s"),
        );
        cluster.wait(&format!("{name} runs once"), || runs_on(&name).len() == 1);
        cluster.settle();
        let home = runs_on(&name).remove(0);
        let kill = format!(
            "pid=$(cat /run/{name}.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.01; done"
        );
        cluster.sh(&home, &kill).unwrap();
        cluster.wait(&format!("{name} runs again"), || runs_on(&name).len() == 1);
        let (home, check) =
            (runs_on(&name).remove(0), format!("crm_resource --force-check -r {name}"));
        cluster.sh(&home, &check).unwrap();
        assert!(cluster.sh(cluster.another(&[&home]), &check).is_err(), "{name} is not there");
        cluster.must("node1", &format!("resource delete {name}"));
        cluster.wait(&format!("{name} is stopped"), || runs_on(&name).is_empty());
    }
}
