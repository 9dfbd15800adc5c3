//! Conditions of a host that pass by themselves need no operator, and get no node fenced.

use std::time::Duration;

use tests_lab::{Bmc, Cluster, Lab, LabBuilder};

const FAR: &str = "far";
const VIP: &str = "10.90.0.100";
/// The clients' interface, which has a carrier while `plug` is up.
const ADD_INTERFACE: &str = "ip link add svc type veth peer name plug && ip address add 10.90.0.1/24 dev svc && \
    ip link set plug up && ip link set svc up";

fn start(lab: LabBuilder) -> Cluster {
    let cluster = Cluster::start_lab(lab.bmc(Bmc::None).build().unwrap());
    cluster.must("node1", "property set stonith-enabled=false");
    on_all(&cluster, ADD_INTERFACE);
    cluster
}

fn on_all(cluster: &Cluster, script: &str) {
    for node in cluster.nodes() {
        cluster.sh(node, script).unwrap();
    }
}

fn has_address(cluster: &Cluster, host: &str) -> bool {
    cluster.sh(host, &format!("ip -oneline address show to {VIP} | grep .")).is_ok()
}

fn failures(cluster: &Cluster) -> usize {
    cluster.json("node1", "status").unwrap()["failures"].as_array().unwrap().len()
}

#[test]
#[ignore = "needs root and packages"]
fn an_address_returns_after_a_network_restart_on_all_nodes() {
    let cluster = start(Lab::cluster("network-restart", 2));
    cluster.must(
        "node1",
        &format!("resource create vip ocf:systole:vip ip={VIP} op monitor interval=1h"),
    );
    cluster.settle();

    on_all(&cluster, "ip link set svc down");
    cluster.wait("it has failed on both nodes", || failures(&cluster) >= 2);
    cluster.settle();
    cluster.wait_says("node1", "status", "clears itself once the host is ready");
    cluster.wait_says("node1", "explain vip", "no cleanup is needed");

    cluster.sh("node2", "ip link set svc up").unwrap();
    cluster.wait("node2 has it", || has_address(&cluster, "node2"));
    cluster.sh("node1", "ip link set svc up").unwrap();
    cluster.wait("no failure is left", || failures(&cluster) == 0);
}

#[test]
#[ignore = "needs root and packages"]
fn ipaddr2_is_only_monitored_early_if_it_can_recover() {
    let cluster = start(Lab::cluster("stock-address", 1));
    cluster.must(
        "node1",
        &format!("resource create vip ocf:heartbeat:IPaddr2 ip={VIP} op monitor interval=1h"),
    );
    cluster.settle();

    on_all(&cluster, "ip link set svc down; sleep 2; ip link set svc up");
    cluster.settle();
    assert_eq!(failures(&cluster), 0);

    on_all(&cluster, &format!("ip address del {VIP}/24 dev svc"));
    cluster.wait("it is added again", || has_address(&cluster, "node1"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_cloned_address_follows_the_carrier() {
    let cluster = start(Lab::cluster("cloned-address", 2));
    cluster.must("node1", &format!("resource create vip ocf:systole:vip ip={VIP} --clone"));
    let holders = || ["node1", "node2"].map(|node| has_address(&cluster, node));
    cluster.wait("both have it", || holders() == [true, true]);

    cluster.sh("node1", "ip link set plug down").unwrap();
    cluster.wait("node1 gives it up", || holders() == [false, true]);
    cluster.sh("node1", "ip link set plug up").unwrap();
    cluster.wait("node1 has it again", || holders() == [true, true]);
    assert_eq!(failures(&cluster), 0);
}

#[test]
#[ignore = "needs root and packages"]
fn an_address_on_a_remote_node_waits_for_its_interface_and_follows_the_carrier() {
    let boot = format!("[ $(hostname) = {FAR} ] || exec systole daemon; exec systole remote");
    let lab = Lab::cluster("remote-address", 1).command(["sh", "-c", &boot]).outsider(FAR);
    let cluster = start(lab.secret("/etc/pacemaker/authkey", "the key of this test"));
    cluster.power_on(FAR).unwrap();
    let server = cluster.address(FAR).unwrap();
    cluster.must("node1", &format!("resource create {FAR} ocf:pacemaker:remote server={server}"));
    cluster.must(
        "node1",
        &format!("resource create vip ocf:systole:vip ip={VIP} op monitor interval=1h"),
    );
    cluster.must("node1", &format!("constraint location vip prefers {FAR}=INFINITY"));

    let holders = || ["node1", FAR].map(|node| has_address(&cluster, node));
    cluster.wait("it falls back", || failures(&cluster) == 1 && holders() == [true, false]);
    cluster.sh(FAR, ADD_INTERFACE).unwrap();
    cluster.wait("the remote node has it", || holders() == [false, true]);

    cluster.sh(FAR, "ip link set plug down").unwrap();
    cluster.wait("it leaves", || holders() == [true, false]);
    cluster.wait_says("node1", "status", "svc has no carrier");
    cluster.sh(FAR, "ip link set plug up").unwrap();
    cluster.wait("it returns", || holders() == [false, true]);
    assert_eq!(failures(&cluster), 0);
}

#[test]
#[ignore = "needs root and packages"]
fn a_container_waits_for_its_engine() {
    const ENGINE: &str = r#"install -m 755 /dev/stdin /run/engine <<'END'
#!/bin/sh
test -e /run/engine-down && exit 125
case $1 in
run) touch /run/web;;
image) echo null;;
container) test -e /run/$5 && echo true running 0 0 && exit; echo no such container $5 >&2; exit 125;;
esac
END"#;
    let cluster = start(Lab::cluster("engine", 1));
    on_all(&cluster, ENGINE);
    let agent = "ocf:systole:container image=web:1 runtime=/run/engine";
    cluster.must("node1", &format!("resource create web {agent} meta target-role=Stopped"));
    cluster.settle();

    on_all(&cluster, "touch /run/engine-down; crm_resource -r web --meta -d target-role");
    cluster.wait("the start fails", || failures(&cluster) == 1);
    cluster.settle();
    on_all(&cluster, "rm /run/engine-down");
    cluster.wait("it runs", || cluster.sh("node1", "test -e /run/web").is_ok());
    assert_eq!(failures(&cluster), 0);
}

#[test]
#[ignore = "needs root and packages"]
fn operations_of_a_unit_outlast_restarts_of_systemd_and_dbus() {
    const GATED: &str = "[Service]\nExecStart=/bin/sleep infinity\n\
        ExecStartPre=/bin/sh -c 'echo >>/run/starts; until rm /run/go; do sleep 0.1; done'\n\
        ExecStop=/bin/sh -c 'until rm /run/go; do sleep 0.1; done'\n";
    let cluster = start(Lab::cluster("bus-restart", 1).systemd().unit("web.service", GATED));
    let wait_state = |state: &str| {
        let is_in_state = format!("[ $(systemctl is-active web) = {state} ]");
        cluster.wait(state, || cluster.sh("node1", &is_in_state).is_ok());
    };
    let operations = "op monitor interval=100ms op start timeout=90s op stop timeout=90s";
    cluster.must("node1", &format!("resource create web systemd:web {operations}"));

    wait_state("activating");
    on_all(&cluster, "systemctl restart dbus; touch /run/go; systemctl daemon-reexec");
    cluster.settle();
    on_all(&cluster, "for i in $(seq 10); do systemctl daemon-reexec; sleep 0.2; done");

    // The job ends while there is no bus to report that.
    on_all(&cluster, "crm_resource -r web --meta -p target-role -v Stopped");
    wait_state("deactivating");
    on_all(
        &cluster,
        "systemctl stop --job-mode=ignore-dependencies dbus.socket dbus; touch /run/go",
    );
    wait_state("inactive");
    on_all(&cluster, "systemctl start dbus");

    cluster.settle();
    assert_eq!(failures(&cluster), 0);
    assert_eq!(cluster.sh("node1", "wc -l </run/starts").unwrap(), "1\n");
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_joins_over_one_link_and_uses_the_others_once_it_can() {
    // No host has the addresses of links 1 and 2, and the names of link 3 do not resolve.
    let boot = r"set -e
        sed -i 's/ring0_addr: 10.77.0.\(.*\)/&\nring1_addr: 10.91.0.\1\nring2_addr: fd91::\1\nring3_addr: late\1/' \
            /etc/corosync/corosync.conf
        cp /etc/hosts /run/late-hosts; mount --bind /run/late-hosts /etc/hosts
        echo 'hosts: files' >/run/nsswitch; mount --bind /run/nsswitch /etc/nsswitch.conf
        exec systole daemon";
    let cluster = start(Lab::cluster("late-links", 2).command(["sh", "-c", boot]));
    let works = |link| cluster.nodes().iter().all(|node| cluster.link_works(node, link));
    assert!(!works(1) && !works(2));

    let add = r"n=$(hostname | tr -d a-z)
        ip address add 10.91.0.$n/24 dev eth0 && ip address add 10.92.0.$n/24 dev eth0 &&
        ip address add fd91::$n/64 dev eth0 && printf '10.92.0.1 late1\n10.92.0.2 late2\n' >>/run/late-hosts";
    on_all(&cluster, add);
    cluster.wait("all links work", || (0..=3).all(works));
}

#[test]
#[ignore = "needs root and packages"]
fn systemd_keeps_a_daemon_that_waits_for_disk_space() {
    let lab = Lab::cluster("disk-space", 3).bmc(Bmc::None).systemd().build().unwrap();
    let directory = lab.disk("node3", "/var/lib/pacemaker".as_ref()).unwrap();
    let disk = crate::mistakes::SmallDisk::new(directory);
    let cluster = Cluster::start_lab(lab);

    disk.fill();
    cluster.must("node1", &format!("node attribute node1 long={}", "x".repeat(100_000)));
    let is_waiting = || {
        let status = cluster.sh("node3", "systemctl show -p StatusText systole");
        status.is_ok_and(|text| text.contains("free space"))
    };
    // A running daemon stays in the cluster.
    cluster.wait("the disk is reported", || {
        let health = cluster.sh("node3", "systole health || true").unwrap();
        health.contains("state-disk-failing")
    });
    assert!(!is_waiting());

    cluster.sh("node3", "systemctl restart systole").unwrap();
    cluster.wait("the next daemon waits", is_waiting);
    cluster.sh("node3", "systemctl restart systole").unwrap();
    cluster.stays(Duration::from_secs(3), "it keeps waiting", is_waiting);

    disk.free();
    cluster.wait_formed();
    assert!(!is_waiting());
}
