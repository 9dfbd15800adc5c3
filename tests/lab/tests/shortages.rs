//! A host says what it is short of, in the first line of the health or of the incident. Needs cgroup v1.

use std::time::Duration;

use tests_lab::{Bmc, Cluster, ControlGroup, Lab};

/// It takes as many megabytes as its trigger file says, or reports that file and crashes.
const WORKER: &str = r#"import os, signal, time
while not os.path.exists("/run/trigger"):
    time.sleep(0.1)
order = open("/run/trigger").read().strip()
os.remove("/run/trigger")
if order.isdigit():
    memory = b"x" * (int(order) << 20)
print("cannot go on:", order, flush=True)
os.kill(os.getpid(), signal.SIGSEGV)
"#;

/// `worker` runs on node2, which is the one that gets short of something.
fn start(name: &str) -> Cluster {
    let lab = Lab::cluster_with(name, 3, "token: 10000\n").bmc(Bmc::None);
    let cluster = Cluster::start_lab(
        lab.persistent("/srv").content("/srv/worker.py", WORKER).build().unwrap(),
    );
    let script = "set -e; systole property set stonith-enabled=false
        systole resource create worker ocf:systole:process 'command=/usr/bin/python3 /srv/worker.py' --disabled
        systole constraint location worker prefers node2=50
        systole resource enable worker --wait=60";
    cluster.sh("node1", script).unwrap();
    cluster
}

fn said(cluster: &Cluster, words: &str) -> String {
    cluster.sh("node1", &format!("systole {words}; true")).unwrap()
}

/// Waits until the first line has the text, and returns all lines.
#[track_caller]
fn wait_first_line(cluster: &Cluster, words: &str, text: &str) -> String {
    let mut all = String::new();
    cluster.wait_for(Duration::from_secs(90), &format!("'{words}' begins with '{text}'"), || {
        all = said(cluster, words);
        all.lines().next().is_some_and(|line| line.contains(text))
    });
    all
}

#[track_caller]
fn wait_healthy(cluster: &Cluster) {
    wait_first_line(cluster, "health", "OK: Healthy");
}

fn trigger(cluster: &Cluster, order: &str) {
    cluster.sh("node2", &format!("echo {order} >/run/order; mv /run/order /run/trigger")).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_program_that_dies_has_its_signal_and_its_last_output_in_the_incident() {
    let cluster = start("short-crash");
    trigger(&cluster, "no licence");

    wait_first_line(&cluster, "incident list", "SIGSEGV");
    cluster.wait_says("node1", "incident", "cannot go on: no licence");
}

#[test]
#[ignore = "needs root and packages"]
fn a_kill_for_lack_of_memory_is_the_cause_of_the_failure() {
    let cluster = start("short-memory");
    let limit = ControlGroup::of(&cluster, "node2", "memory.limit_in_bytes", "200M").unwrap();
    trigger(&cluster, "600");

    let incident = wait_first_line(&cluster, "incident list", "node2 ran out of memory");
    assert!(incident.contains("SIGKILL"), "{incident}");
    drop(limit);

    let health = wait_first_line(&cluster, "health", "Node node2 ran out of memory");
    assert!(health.contains("1 issue"), "{health}");
    cluster.must("node1", "resource cleanup --node node2");
    wait_healthy(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn a_pause_is_not_blamed_on_the_network() {
    let cluster = start("short-pause");
    let script =
        "pid=$(pgrep -f '^[^ ]*systole daemon'); kill -STOP $pid; sleep 5; kill -CONT $pid";
    cluster.sh("node2", script).unwrap();

    let incident = wait_first_line(&cluster, "incident list", "was paused for");
    assert!(!incident.contains("network connection"), "{incident}");
    wait_healthy(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn starvation_is_named_while_it_lasts() {
    let cluster = start("short-processor");
    let loops = "for i in $(seq 12); do timeout 100 sh -c 'while :; do :; done' & done; wait";
    cluster.spawn("node2", &["sh", "-c", loops]).unwrap();
    cluster.wait("they run", || cluster.sh("node2", "[ $(pgrep -cx timeout) -ge 12 ]").is_ok());

    // A process with a real-time thread cannot join the group.
    cluster
        .sh("node2", "chrt --all-tasks --other --pid 0 $(pgrep -f '^[^ ]*systole daemon')")
        .unwrap();
    let limit = ControlGroup::of(&cluster, "node2", "cpu.cfs_quota_us", "3000").unwrap();
    wait_first_line(&cluster, "health", "Node node2 is starved of processor time");
    drop(limit);

    cluster.sh("node2", "pkill -x timeout").unwrap();
    wait_healthy(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn exhausted_processes_descriptors_connection_tracking_and_run_are_named_while_they_last() {
    let cluster = start("short-tables");
    let on_node2 = |script: &str| cluster.sh("node2", script).unwrap();

    let limit = ControlGroup::of(&cluster, "node2", "pids.max", "1").unwrap();
    wait_first_line(&cluster, "health", "Node node2 is out of processes");
    drop(limit);
    wait_healthy(&cluster);

    let daemon = on_node2("pgrep -f '^[^ ]*systole daemon'");
    let files =
        on_node2(&format!("prlimit --pid {} --nofile --noheadings --output SOFT", daemon.trim()));
    on_node2(&format!("prlimit --pid {} --nofile=10:", daemon.trim()));
    wait_first_line(&cluster, "health", "Node node2 is out of file descriptors");
    on_node2(&format!("prlimit --pid {} --nofile={}:", daemon.trim(), files.trim()));
    wait_healthy(&cluster);

    // The limit is that of the machine, but each network namespace has its own count.
    on_node2(FILL_CONNECTION_TRACKING);
    wait_first_line(&cluster, "health", "Node node2 has a full connection tracking table");
    on_node2("pkill -f '[f]ill the table'");
    wait_healthy(&cluster);

    on_node2("mount -o remount,size=$(($(df -k --output=used /run | tail -1) + 64))k /run");
    wait_first_line(&cluster, "health", "Node node2 has no space left in /run");
    on_node2("mount -o remount,size=1G /run");
    wait_healthy(&cluster);
}

const FILL_CONNECTION_TRACKING: &str = r#"
    nft add table inet site
    nft add chain inet site out '{ type filter hook output priority 0; }'
    nft add rule inet site out ct state invalid counter
    echo 40 >/proc/sys/net/netfilter/nf_conntrack_udp_timeout
    setsid -f python3 -c '# fill the table
import socket, time
limit = int(open("/proc/sys/net/netfilter/nf_conntrack_max").read())
sink = socket.socket(type=socket.SOCK_DGRAM); sink.bind(("", 9))
udp = socket.socket(type=socket.SOCK_DGRAM)
while True:
    for n in range(limit * 98 // 100):
        udp.sendto(b"", (socket.inet_ntoa((0x7f010000 + n).to_bytes(4, "big")), 9))
    time.sleep(5)' </dev/null >/dev/null 2>&1"#;

/// A file system on a disk that is a file on another one. While that is frozen, the disk completes no write.
const MOUNT_DISK: &str = "set -e; mkdir /run/lower /run/data
    truncate -s 64M /run/lower.img; mkfs.ext4 -q /run/lower.img; mount -o loop /run/lower.img /run/lower
    truncate -s 16M /run/lower/disk; mkfs.ext4 -q /run/lower/disk; mount -o loop /run/lower/disk /run/data";

/// A host cannot end while it waits for a frozen file system.
struct Thaw<'a>(&'a Cluster);

impl Drop for Thaw<'_> {
    fn drop(&mut self) {
        let _ = self.0.sh("node2", "fsfreeze -u /run/lower");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_stalled_disk_is_named_while_it_lasts() {
    let cluster = start("short-disk");
    cluster.sh("node2", MOUNT_DISK).unwrap();

    let thaw = Thaw(&cluster);
    cluster.sh("node2", "fsfreeze -f /run/lower").unwrap();
    cluster.spawn("node2", &["sh", "-c", "echo a >/run/data/file; sync /run/data/file"]).unwrap();
    wait_first_line(&cluster, "health", "Node node2 has a stalled disk (loop");
    drop(thaw);
    wait_healthy(&cluster);
}
