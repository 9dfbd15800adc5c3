//! A new user's mistakes during a setup. Each is named, and the corrected command works without a cleanup.

use std::time::Duration;

use tests_lab::{BMC_PASSWORD, BMC_USER, Cluster, Lab};

use super::{allow_ssh, boot, debs};

const SETUP: &str = "systole cluster setup first node1=10.77.0.1 node2=10.77.0.2 --witness 10.77.0.3 --ssh --no-watchdog";
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Three hosts with the package. node1 can log in to the others.
fn hosts(name: &str, directory: &tempfile::TempDir) -> Cluster {
    let cluster =
        boot(Lab::builder(name, 3).packages().build().expect("a lab (root, systemd, dbus)"));
    std::thread::scope(|scope| {
        let cluster = &cluster;
        for node in cluster.nodes() {
            scope.spawn(move || install(cluster, node));
        }
    });
    cluster.sh("node3", "cd /etc/corosync; [ ! -e qnetd ] || mv qnetd qnetd.debian").unwrap();
    allow_ssh(&cluster, directory.path(), &["node2", "node3"]);
    cluster
}

/// The system of Debian 13 has Pacemaker, which only apt removes, and sbd, which asks for a watchdog.
fn install(cluster: &Cluster, node: &str) {
    let package = format!("{}/systole_1.0-1_*.deb", debs().display());
    let script =
        format!("dpkg --purge sbd && apt-get install -qy --no-install-recommends {package}");
    let output = cluster.exec(node, &["sh", "-c", &script], TIME_LIMIT).unwrap();
    assert!(output.success(), "{}{}", output.stdout, output.stderr);
}

/// Whether the script succeeded on node1, and all its output.
fn run(cluster: &Cluster, script: &str) -> (bool, String) {
    let output =
        cluster.exec("node1", &["sh", "-c", &format!("exec 2>&1; {script}")], TIME_LIMIT).unwrap();
    (output.success(), output.stdout)
}

#[track_caller]
fn fails(cluster: &Cluster, script: &str, cause: &str) {
    let (is_done, said) = run(cluster, script);
    assert!(!is_done && said.contains(cause), "no '{cause}' in:\n{said}");
}

fn drop_packets(cluster: &Cluster, node: &str, hook: &str, port: u16) {
    let rule = format!(
        "table inet mistake {{ chain c {{ type filter hook {hook} priority 0; udp dport {port} drop; }}; }}"
    );
    cluster.sh(node, &format!("nft '{rule}'")).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn setup_names_each_mistake_and_then_succeeds() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = hosts("mistakes", &directory);
    let devices = |password: &str| {
        let device = |node: &str| {
            let address = cluster.bmc_address(node).unwrap();
            format!(" --fence '{node} ip={address} username={BMC_USER} password={password}'")
        };
        device("node1") + &device("node2")
    };
    let right = format!("{SETUP}{}", devices(BMC_PASSWORD));
    for node in ["node1", "node2"] {
        cluster.lock_bmc_after(node, 3).unwrap();
    }

    cluster
        .sh("node1", "echo 127.0.1.1 node1 >/run/own-hosts; mount --bind /run/own-hosts /etc/hosts")
        .unwrap();
    fails(&cluster, &right.replace("node1=10.77.0.1", "node1"), "/etc/hosts");
    cluster.sh("node1", "umount /etc/hosts").unwrap();

    fails(
        &cluster,
        &right.replace("node2=10.77.0.2", "node2=10.77.0.22"),
        "node2 cannot be reached at 10.77.0.22",
    );
    fails(&cluster, &format!("{SETUP}{}", devices("wrong")), "wrong password");
    drop_packets(&cluster, "node1", "output", 623);
    fails(&cluster, &right, "IPMI over LAN");
    cluster.sh("node1", "nft delete table inet mistake; test ! -e /etc/corosync/authkey").unwrap();

    drop_packets(&cluster, "node2", "input", 5405);
    fails(&cluster, &right, "nft insert rule inet mistake c udp dport 5405 accept");
    cluster.sh("node1", "! systemctl is-enabled systole").unwrap();
    cluster.sh("node2", "nft delete table inet mistake").unwrap();

    // A slow start is no mistake, although it takes longer than a running daemon may need to join.
    let slow_start = "mkdir -p /run/systemd/system/systole.service.d
        printf '[Service]\\nExecStartPre=/bin/sleep 30\\n' >/run/systemd/system/systole.service.d/slow.conf
        systemctl daemon-reload";
    cluster.sh("node2", slow_start).unwrap();
    let (is_done, said) = run(&cluster, &right);
    assert!(is_done && said.contains("Cluster first is ready"), "{said}");

    // The check of the device and the start of its resource must not both try a new password.
    cluster.must("node1", "stonith update fence-node2 password=mistyped");
    cluster.wait_says("node1", "stonith readiness", "wrong password");
    cluster.settle();
    cluster.must("node1", &format!("stonith update fence-node2 password={BMC_PASSWORD}"));
    cluster.wait_says("node1", "stonith readiness", "Node node2 can be fenced");

    let bmc = cluster.bmc_address("node2").unwrap();
    for (address, cause) in [("10.77.0.3".to_owned(), "witness"), (bmc.to_string(), "fence device")]
    {
        fails(
            &cluster,
            &format!("systole resource create vip ocf:systole:vip ip={address}"),
            cause,
        );
    }
    cluster.must("node1", "resource create vip ocf:systole:vip ip=10.77.0.100");

    fails(&cluster, "systole cluster destroy --ssh", "--force");
    cluster.must("node1", "cluster destroy --ssh --force");
    for node in ["node1", "node2"] {
        cluster
            .sh(node, "! systemctl is-active systole && test ! -e /etc/corosync/corosync.conf")
            .unwrap();
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_pair_takes_six_answers_and_each_question_can_be_interrupted() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = hosts("answers", &directory);
    let [first, second] =
        ["node1", "node2"].map(|node| cluster.bmc_address(node).unwrap().to_string());
    let questions = [
        ("The witness's host", "10.77.0.3"),
        ("power off node2", &*second),
        ("username", BMC_USER),
        ("password", BMC_PASSWORD),
        ("power off node1", &*first),
        ("Run the drills now", "n"),
    ];

    // Types each answer once its question has appeared.
    let converse = |answers: &[(&str, &str)]| {
        let typing = answers.iter().map(|(question, answer)| {
            format!("until grep -q \"{question}\" /run/said; do sleep 0.2; done; sleep 0.5; printf '{answer}\\n';")
        });
        let command = SETUP.replace(" --witness 10.77.0.3", "");
        let typing = String::from_iter(typing);
        run(
            &cluster,
            &format!(": >/run/said; {{ {typing} sleep 1; }} | script -qfec '{command}' /run/said"),
        )
    };

    // Ctrl-C at each question in turn. The witness is known from the second run on, and node2's BMC from the sixth.
    let [witness, address, user, password, own_address, drills] = questions;
    let interrupted = |(question, _): (&'static str, &str)| (question, "\\003");
    for answers in [
        vec![interrupted(witness)],
        vec![witness, interrupted(address)],
        vec![address, interrupted(user)],
        vec![address, user, interrupted(password)],
        vec![address, user, password, interrupted(own_address)],
        vec![own_address, user, password, interrupted(drills)],
    ] {
        let (is_done, said) = converse(&answers);
        assert!(!is_done, "{said}");
    }
    let (is_done, said) = converse(&[drills]);
    assert!(is_done && said.contains("Cluster first is ready"), "{said}");

    cluster.must("node1", "cluster destroy --ssh");
    let (is_done, said) = converse(&questions);
    assert!(is_done && said.contains("Cluster first is ready"), "{said}");
}
