//! `systole witness` as the witness of Systole, and of Debian's `corosync` with `corosync-qdevice`.

use std::net::Ipv4Addr;
use std::time::Instant;

use tests_lab::{CLIENT, Certificates, Cluster, Lab, LabBuilder, TIME_LIMIT, systole};

/// Each host has its own shared memory, where Corosync keeps files named by process id.
const BOOT: &str = "mount -t tmpfs none /dev/shm && mkdir -p /run/corosync-qdevice
corosync -f &
until corosync-quorumtool -s >/dev/null 2>&1; [ $? != 1 ]; do sleep 0.2; done
exec corosync-qdevice -f -d -S net_nss_qnetd_cn=witness";

fn conf(net: &str) -> String {
    let node =
        |id: u32| format!("  node {{\n    ring0_addr: 10.77.0.{id}\n    nodeid: {id}\n  }}\n");
    format!(
        "totem {{\n  version: 2\n  cluster_name: deb\n  transport: knet\n  crypto_cipher: none\n  \
         crypto_hash: none\n  token: 1000\n}}\nnodelist {{\n{}{}}}\n\
         quorum {{\n  provider: corosync_votequorum\n  device {{\n    model: net\n    votes: 1\n    \
         timeout: 3000\n    sync_timeout: 15000\n    net {{\n      host: 10.77.0.3\n      {net}\n    \
         }}\n  }}\n}}\nlogging {{\n  to_stderr: yes\n  to_syslog: no\n}}\n",
        node(1),
        node(2)
    )
}

fn quorate(lab: &Lab, node: &str) -> bool {
    lab.sh(node, "corosync-quorumtool -s || true")
        .is_ok_and(|text| text.contains("Quorate:          Yes"))
}

fn builder(name: &str, net: &str) -> LabBuilder {
    Lab::builder(name, 2)
        .command(["sh", "-c", BOOT])
        .persistent("/etc/corosync")
        .persistent("/var/lib/corosync")
        .content("/etc/corosync/corosync.conf", conf(net))
}

fn start_witness(lab: &Lab, tls: &str) {
    let program = systole().to_str().unwrap().to_owned();
    lab.spawn(CLIENT, &[program, "witness".into(), format!("--tls={tls}")]).unwrap();
}

/// The witness's status, as Corosync's tool reports it.
fn list(lab: &Lab) -> String {
    lab.sh(CLIENT, "corosync-qnetd-tool -l -v").unwrap_or_default()
}

/// The nodes are partitioned, and the node with the id `first` gets the vote. Then it loses power, and the
/// other node gets the vote.
fn split_and_lose(name: &str, net: &str, [first, second]: [u32; 2]) {
    let lab = builder(name, net).build().unwrap();
    start_witness(&lab, "off");
    lab.power_on_nodes().unwrap();
    let both = || quorate(&lab, "node1") && quorate(&lab, "node2");
    lab.wait_until(TIME_LIMIT, "both nodes have the vote", || {
        list(&lab).matches("Vote:\t\t\tACK").count() == 2
    });
    lab.wait_until(TIME_LIMIT, "both are quorate", both);

    let [winner, loser] = [first, second].map(|id| format!("node{id}"));
    lab.lose_one_way("node2", "node1").unwrap();
    lab.lose_one_way("node1", "node2").unwrap();
    lab.wait_until(TIME_LIMIT, "the second node has lost quorum", || !quorate(&lab, &loser));
    lab.wait_until(TIME_LIMIT, "the first one has it", || quorate(&lab, &winner));
    lab.lose_nothing("node1").unwrap();
    lab.lose_nothing("node2").unwrap();
    lab.wait_until(TIME_LIMIT, "both are quorate", both);

    lab.power_off(&winner).unwrap();
    lab.wait_until(TIME_LIMIT, "the second node alone has the vote", || {
        let list = list(&lab);
        list.contains("Vote:\t\t\tACK") && !list.contains(&format!("Node ID {first}:"))
    });
    lab.wait_until(TIME_LIMIT, "it is quorate alone", || quorate(&lab, &loser));
}

#[test]
#[ignore = "needs root and packages"]
fn clusters_of_corosync_use_the_witness() {
    split_and_lose("witness-server", "tls: off", [1, 2]);
}

#[test]
#[ignore = "needs root and packages"]
fn clusters_of_corosync_use_the_witness_with_lms_and_another_tie_breaker() {
    let net = "tls: off\n      algorithm: lms\n      tie_breaker: highest";
    split_and_lose("witness-last", net, [2, 1]);
}

#[test]
#[ignore = "needs root and packages"]
fn nodes_need_the_certificate_of_their_cluster() {
    let certificates = Certificates::make("deb", "witness").unwrap();
    let lab = builder("witness-tls", "tls: required").certificates(&certificates).unwrap();
    let lab = lab.build().unwrap();
    certificates.install(&lab).unwrap();
    start_witness(&lab, "required");
    lab.power_on_nodes().unwrap();
    lab.wait_until(TIME_LIMIT, "both nodes are connected with their certificate", || {
        list(&lab).matches("Yes (client certificate verified)").count() == 2
    });
    // The same certificate is not accepted for another cluster.
    lab.sh(
        "node2",
        "sed -i 's/cluster_name: deb/cluster_name: other/' /etc/corosync/corosync.conf",
    )
    .unwrap();
    lab.power_off("node2").unwrap();
    lab.power_on("node2").unwrap();
    let console = || std::fs::read(lab.directory("node2").unwrap().join("console.log")).unwrap();
    lab.wait_until(TIME_LIMIT, "node2 is refused", || {
        String::from_utf8_lossy(&console()).contains("error code")
    });
    assert!(!list(&lab).contains("Cluster \"other\""));
}

/// With the longest `timeout`, the vote of the node that has left would outlast this test.
#[test]
#[ignore = "needs root and packages"]
fn the_witness_does_not_wait_for_a_node_that_has_left() {
    let lab = Cluster::lab("witness-left", 2).witness_with("timeout: 150000", "tls: off");
    let lab = lab.build().unwrap();
    start_witness(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster
        .wait("both nodes have the vote", || list(&cluster).matches("Vote:\t\t\tACK").count() == 2);

    cluster.ok("node1", "cluster stop").unwrap();

    cluster.wait("node2 alone has the vote", || {
        let status = cluster.sh("node2", "corosync-quorumtool -s; true").unwrap();
        let status = Vec::from_iter(status.split_whitespace()).join(" ");
        status.contains("Nodes: 1") && status.contains("Total votes: 2")
    });
    assert!(quorate(&cluster, "node2"));
}

/// With the longest `timeout`, the witness would wait for the silent node for longer than this test does.
#[test]
#[ignore = "needs root and packages"]
fn the_witness_does_not_wait_for_a_node_that_is_off() {
    let vip = Ipv4Addr::new(10, 77, 0, 100);
    let lab = Cluster::lab("witness-off", 2).witness_with("timeout: 150000", "tls: off");
    let lab = lab.build().unwrap();
    start_witness(&lab, "off");
    let cluster = Cluster::start_lab(lab);
    cluster
        .wait("both nodes have the vote", || list(&cluster).matches("Vote:\t\t\tACK").count() == 2);
    cluster.make_fence_devices();
    cluster.make_vip("vip", vip, "");
    let watch = cluster.watch(vip);
    let old = cluster.wait_owner(&watch, None);

    let since = Instant::now();
    cluster.power_off(&old).unwrap();

    cluster.taken_over(&watch, &old, since);
}
