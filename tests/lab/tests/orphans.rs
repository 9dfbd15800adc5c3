//! A daemon is killed while an agent waits for a child process.

use tests_lab::{Bmc, Cluster, Lab, LabBuilder};

const AGENTS: &str = "/usr/lib/ocf/resource.d/lab";
/// The action named in `/run/hang` waits for a child in another process group, once. Each call records
/// whether that child is alive. The service is a process that `start` leaves in the agent's group.
const AGENT: &str = r#"#!/bin/sh
alive() { [ -s "$1" ] && ps -o stat= -p "$(cat "$1")" | grep -qv Z; }
action=${1:-$(sed -n 's/^action=//p')}
case $action in meta*) echo '<resource-agent name="slow"><parameters/><actions/></resource-agent>'; exit ;; esac
! alive /run/child || echo "$action" >>/run/overlaps
echo "$action" >>/run/calls
echo "$action $OCF_RESKEY_CRM_meta_timeout" >>/run/timeouts
if [ "$(cat /run/hang 2>/dev/null)" = "$action" ]; then
    rm /run/hang
    timeout 600 sh -c 'echo $$ >/run/child; exec sleep 600'
fi
[ -n "$1" ] || exit 0
case $action in
start) sleep 6000 >/dev/null 2>&1 & echo $! >/run/service; crm_master -l reboot -v 5 || true ;;
stop) ! alive /run/service || kill "$(cat /run/service)"; rm -f /run/service /run/promoted ;;
promote) touch /run/promoted ;;
demote) rm -f /run/promoted ;;
monitor)
    alive /run/service || exit 7
    crm_master -l reboot -v 5
    [ ! -e /run/promoted ] || exit 8
    ;;
esac
"#;
const CREATE: &str = "resource create db ocf:lab:slow op monitor interval=1s timeout=100s";
const CHILD_IS_ALIVE: &str = "ps -o stat= -p $(cat /run/child) | grep -qv Z";

/// Hosts that outlive their daemon.
fn lab(name: &str) -> LabBuilder {
    let boot = format!(
        "chmod 755 {AGENTS}/slow; if [ $(hostname) = far ]; then systole remote; else systole daemon; fi
        exec sleep 1000"
    );
    let lab = Lab::cluster(name, 1).command(["sh", "-c", &boot]).bmc(Bmc::None);
    lab.persistent(AGENTS).content(format!("{AGENTS}/slow"), AGENT)
}

fn start(lab: LabBuilder) -> Cluster {
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.must("node1", "property set stonith-enabled=false");
    cluster
}

/// Makes `action` hang on `host` when `verb` triggers it.
fn hang(cluster: &Cluster, host: &str, action: &str, verb: &str) {
    cluster.sh(host, &format!("rm -f /run/child; echo {action} >/run/hang")).unwrap();
    cluster.must("node1", verb);
    cluster.wait(&format!("{action} hangs"), || cluster.sh(host, "test -s /run/child").is_ok());
}

fn kill_daemon(cluster: &Cluster, host: &str) {
    cluster.kill_daemon(host);
    cluster.sh(host, "flock /run/systole/systole.lock true; : >/run/calls").unwrap();
    cluster.sh(host, CHILD_IS_ALIVE).expect("the child outlives the daemon");
}

/// Asserts that the next daemon called the agent only after the child had exited.
#[track_caller]
fn assert_killed_first(cluster: &Cluster, host: &str) {
    cluster.wait("the agent is called", || cluster.sh(host, "test -s /run/calls").is_ok());
    cluster.sh(host, CHILD_IS_ALIVE).expect_err("the child is killed");
    assert_eq!(cluster.sh(host, "cat /run/overlaps 2>/dev/null || true").unwrap(), "");
}

#[test]
#[ignore = "needs root and packages"]
fn children_of_an_interrupted_action_are_killed_before_the_probe() {
    let cluster = start(lab("orphans"));
    let promoted = "op monitor interval=2s timeout=100s role=Promoted";
    cluster.must("node1", &format!("{CREATE} {promoted} --disabled"));
    cluster.must("node1", "resource promotable db");
    let restart = || {
        kill_daemon(&cluster, "node1");
        cluster.start_daemon("node1");
        assert_killed_first(&cluster, "node1");
        cluster.settle();
    };
    let service = || cluster.sh("node1", "pgrep -xf 'sleep 6000'").ok();
    let wait_promoted =
        || cluster.wait("it is promoted", || cluster.sh("node1", "test -e /run/promoted").is_ok());

    hang(&cluster, "node1", "start", "resource enable db");
    restart();
    wait_promoted();
    // The service belongs to a start that has finished.
    let running = service().unwrap();
    for (action, verb) in [
        ("monitor", "status"),
        ("demote", "resource meta db-clone promoted-max=0"),
        ("promote", "resource meta db-clone promoted-max=1"),
    ] {
        hang(&cluster, "node1", action, verb);
        restart();
        assert_eq!(service().as_ref(), Some(&running), "{action}");
    }
    wait_promoted();
    hang(&cluster, "node1", "stop", "resource disable db");
    restart();
    assert_eq!(service(), None);
}

#[test]
#[ignore = "needs root and packages"]
fn children_of_a_fence_agent_are_killed() {
    let cluster = start(lab("orphans-fence").tool("fence_slow", format!("{AGENTS}/slow")));
    hang(
        &cluster,
        "node1",
        "monitor",
        "--force stonith create power fence_slow pcmk_host_list=node1",
    );
    kill_daemon(&cluster, "node1");
    cluster.start_daemon("node1");
    assert_killed_first(&cluster, "node1");
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_daemon_kills_the_children_of_an_interrupted_start() {
    let lab = lab("orphans-far").outsider("far").secret("/etc/pacemaker/authkey", "a test key");
    let cluster = start(lab);
    cluster.power_on("far").unwrap();
    cluster.wait("it listens", || cluster.sh("far", "ss -ltn | grep -q :3121").is_ok());
    let address = cluster.address("far").unwrap();
    cluster.must("node1", &format!("resource create far ocf:pacemaker:remote server={address}"));
    cluster.must("node1", &format!("{CREATE} --disabled"));
    cluster.must("node1", "constraint location db avoids node1");
    hang(&cluster, "far", "start", "resource enable db");
    kill_daemon(&cluster, "far");
    cluster.spawn("far", &["systole", "remote"]).unwrap();
    assert_killed_first(&cluster, "far");
}

/// A process in a frozen cgroup v1 ignores SIGKILL, like a process that is blocked on disk I/O.
struct Frozen<'a>(&'a Cluster, String);

impl Frozen<'_> {
    fn child(cluster: &Cluster) -> Frozen<'_> {
        let frozen = Frozen(cluster, format!("/run/freezer/lab-{}", std::process::id()));
        let freeze = format!(
            "set -e; mkdir /run/freezer; mount -t cgroup -o freezer none /run/freezer
            mkdir {0}; cd {0}; cat /run/child >tasks; echo FROZEN >freezer.state
            until grep -q FROZEN freezer.state; do sleep 0.1; done",
            frozen.1
        );
        cluster.sh("node1", &freeze).expect("a kernel with the version 1 freezer");
        frozen
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let thaw = format!(
            "echo THAWED >{0}/freezer.state; cat /run/child >/run/freezer/tasks
            while [ -d {0} ] && ! rmdir {0}; do sleep 0.1; done",
            self.1
        );
        let _ = self.0.sh("node1", &thaw);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_child_that_cannot_be_killed_fails_the_probe_and_the_stop() {
    let cluster = start(lab("orphans-hung"));
    cluster.must("node1", "resource op defaults timeout=100s");
    hang(&cluster, "node1", "start", CREATE);
    let frozen = Frozen::child(&cluster);
    kill_daemon(&cluster, "node1");
    cluster.start_daemon("node1");
    cluster.wait("the stop fails because of the child", || {
        let status = cluster.json("node1", "status").unwrap_or_default();
        status["failures"].as_array().into_iter().flatten().any(|failure| {
            failure["operation"] == "db_stop_0"
                && failure["reason"].as_str().is_some_and(|why| why.contains("cannot be killed"))
        })
    });
    assert_eq!(cluster.sh("node1", "cat /run/calls").unwrap(), "");

    drop(frozen);
    cluster.must("node1", "resource cleanup db");
    assert_killed_first(&cluster, "node1");
    cluster.wait("it is started", || cluster.sh("node1", "test -s /run/service").is_ok());
}

#[test]
#[ignore = "needs root and packages"]
fn the_probe_of_a_restarted_daemon_has_the_configured_timeout() {
    let cluster = start(lab("probe-timeout"));
    cluster.must("node1", CREATE);
    cluster.settle();
    cluster.kill_daemon("node1");
    cluster.start_daemon("node1");
    cluster.wait_formed();
    cluster.settle();
    assert_eq!(
        cluster.sh("node1", "grep monitor /run/timeouts | uniq").unwrap(),
        "monitor 100000\n"
    );
}

/// A probe finds the resource while the runtime directory is full. Only the record tells the next daemon about it.
#[test]
#[ignore = "needs root and packages"]
fn a_resource_found_while_the_runtime_directory_is_full_is_stopped_by_the_next_daemon() {
    let boot = format!(
        "chmod 755 {AGENTS}/slow; mkdir -p /run/systole; mount -t tmpfs -o size=8m,mode=755 small /run/systole
        systole daemon; exec sleep 1000"
    );
    let cluster = start(lab("full-run").command(["sh", "-c", &boot]));
    cluster.must("node1", "property set stop-orphan-resources=false");
    cluster.spawn("node1", &["sh", "-c", "echo $$ >/run/service; exec sleep 6000"]).unwrap();
    let runs = || cluster.sh("node1", "pgrep -xf 'sleep 6000'").is_ok();
    cluster.wait("the service runs", runs);
    // The daemon deletes this file when it cannot update it, which must not free any space.
    let pin = "ln /run/systole/attributes.json /run/systole/pinned";
    cluster.wait("the attributes are saved", || cluster.sh("node1", pin).is_ok());
    cluster.sh("node1", "cat /dev/zero >/run/systole/fill").expect_err("it fills up");
    cluster.must("node1", CREATE);
    cluster.settle();
    cluster.sh("node1", "cibadmin --delete --xml-text '<primitive id=\"db\"/>'").unwrap();
    cluster.settle();
    assert!(runs());

    cluster.kill_daemon("node1");
    cluster.sh("node1", "rm /run/systole/fill").unwrap();
    cluster.start_daemon("node1");
    cluster.wait_formed();
    cluster.must("node1", "property set stop-orphan-resources=true");
    cluster.wait("the service is stopped", || !runs());
}
