//! Unauthorised users and a second daemon affect neither root nor the cluster.

use std::time::Duration;

use tests_lab::Cluster;

#[test]
#[ignore = "needs root and packages"]
fn a_second_daemon_is_refused_without_affecting_the_first() {
    let cluster = Cluster::start("second", 2);
    let again = || {
        let words = ["systole", "daemon"];
        let output = cluster.exec("node1", &words, Duration::from_secs(20)).unwrap();
        assert!(!output.success() && output.code().is_some());
        output.stderr
    };
    assert!(again().contains("another systole daemon"), "{}", again());
    cluster.must("node1", "status");
}

#[test]
#[ignore = "needs root and packages"]
fn other_users_cannot_delay_requests_with_connections_or_long_command_lines() {
    let cluster = Cluster::start("strangers", 2);
    let memory = || {
        let script = "awk '/VmRSS/ {print $2}' /proc/$(cat /run/systole/systole.lock)/status";
        cluster.sh("node1", script).unwrap().trim().parse::<u64>().unwrap()
    };
    let before = memory();
    // Another user, with 10 MB of arguments and many connections.
    let script = r#"
import os, socket, sys
if len(sys.argv) == 1:
    os.execv(sys.executable, [sys.executable, sys.argv[0]] + ["x" * 100000] * 20)
os.setgroups([]); os.setgid(65534); os.setuid(65534)
kept, first = [], b""
for n in range(600):
    s = socket.socket(socket.AF_UNIX)
    s.connect("/run/systole/systole.sock")
    kept.append(s)
for s in kept[:3]:
    first += s.recv(4096)
print(first)
sys.stdout.flush()
sys.stdin.read()
"#;
    cluster.sh("node1", &format!("cat >/run/many.py <<'END'\n{script}END")).unwrap();
    let hold = "mkfifo /run/hold; python3 /run/many.py </run/hold >/run/said 2>&1 &
        exec 3>/run/hold; until grep -qs permitted /run/said; do sleep 0.1; done;
        systole status >/dev/null && crm_attribute --query --name cluster-name; cat /run/said";
    let said = cluster.sh("node1", hold).unwrap();
    assert!(said.contains("is not permitted to connect to the cluster"), "{said}");
    assert!(said.contains("scope=crm_config"), "root is answered: {said}");
    let after = memory();
    assert!(after < before + 100_000, "{before} kB, then {after} kB");
}
