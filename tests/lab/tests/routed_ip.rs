//! An address that moves between subnets with its route, which Debian's `bird` announces, as in the
//! manual.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{Bmc, CLIENT, Cluster, Lab, commands};

const PAGE: &str = include_str!("../../../manual/src/routed-ip.md");
const VIP: Ipv4Addr = Ipv4Addr::new(10, 3, 0, 100);
/// Each node with its address and the router's address in its subnet.
const NODES: [(&str, &str, &str); 2] =
    [("node1", "10.1.0.11", "10.1.0.1"), ("node2", "10.2.0.12", "10.2.0.1")];
const ROUTER: &str = "router";

/// All subnets are on one switch, so the router must not send ICMP redirects.
const ROUTING: &str = "set -e
    ip address add 10.1.0.1/24 dev eth0
    ip address add 10.2.0.1/24 dev eth0
    echo 1 >/proc/sys/net/ipv4/ip_forward
    echo 0 >/proc/sys/net/ipv4/conf/all/send_redirects
    echo 0 >/proc/sys/net/ipv4/conf/eth0/send_redirects";

/// Each node reaches all other hosts through the router, including the other node.
fn lab() -> Lab {
    let installed = |file: &str| fs::read_to_string(file).unwrap();
    let lab = Lab::cluster("subnets", 2).outsider(ROUTER).bmc(Bmc::IpmiSim).systemd();
    let lab = lab.unit("bird.service", &installed("/lib/systemd/system/bird.service"));
    let lab = lab.persistent("/etc/bird");
    let lab = lab.content("/etc/bird/envvars", installed("/etc/bird/envvars")).build().unwrap();

    let on_disk = |host: &str, file: &str| lab.disk(host, Path::new(file)).unwrap();
    let conf = "/etc/corosync/corosync.conf";
    // Without the file, the router runs no cluster daemon.
    fs::remove_file(on_disk(ROUTER, conf)).unwrap();
    for (node, address, router) in NODES {
        let text = fs::read_to_string(on_disk(node, conf)).unwrap();
        let text = NODES.iter().fold(text, |text, (name, address, _)| {
            text.replace(&lab.address(name).unwrap().to_string(), address)
        });
        fs::write(on_disk(node, conf), text).unwrap();
        let network = format!(
            "[Service]\nExecStartPre=/usr/bin/ip -4 address flush dev eth0\n\
             ExecStartPre=/usr/bin/ip address add {address}/24 dev eth0\n\
             ExecStartPre=/usr/bin/ip route add default via {router}\n"
        );
        let unit = "/etc/systemd/system/systole.service.d/network.conf";
        fs::write(on_disk(node, unit), network).unwrap();
    }
    lab
}

#[test]
#[ignore = "needs root and packages"]
fn clients_reach_an_address_that_has_moved_to_another_subnet() {
    let lab = lab();
    lab.power_on(ROUTER).unwrap();
    lab.sh(ROUTER, ROUTING).unwrap();
    let cluster = Cluster::start_lab(lab);
    cluster.make_fence_devices();
    // The lost node must not come back and take the address again.
    cluster.must("node1", "property set stonith-action=off");

    for (node, address, router) in NODES {
        let conf = commands(PAGE, 0).replace("10.1.0.11", address);
        cluster.follow(node, &conf.replace("neighbor 10.1.0.1 ", &format!("neighbor {router} ")));
    }
    let booted = || cluster.sh(ROUTER, "systemctl is-active default.target").is_ok();
    cluster.wait("the router is up", booted);
    cluster.follow(ROUTER, &commands(PAGE, 1));
    cluster.follow("node1", &commands(PAGE, 2));
    cluster.must("node1", "constraint location vip prefers node1");
    let route = || cluster.sh(ROUTER, &format!("ip route show {VIP}")).unwrap();
    cluster.wait("there is a route to node1", || route().contains(NODES[0].1));
    cluster.settle();

    let router = cluster.address(ROUTER).unwrap();
    cluster.sh(CLIENT, &format!("ip route add default via {router}")).unwrap();
    let _servers = NODES.map(|(node, ..)| cluster.serve(node, 80).unwrap());
    let client = cluster.tcp_probe(SocketAddr::from((VIP, 80)), Duration::from_millis(20)).unwrap();
    cluster.wait("the client reaches node1", || client.last().as_deref() == Some("node1"));

    // The address is unreachable without the daemon that announces it.
    assert_eq!(cluster.signal("node1", "/usr/sbin/bird", Signal::SIGKILL).unwrap(), 1);
    cluster.wait("the address has moved", || client.last().as_deref() == Some("node2"));
    cluster.wait("bird has been started again", || route().contains(NODES[0].1));
    cluster.wait("the address is back", || client.last().as_deref() == Some("node1"));
    cluster.settle();

    // Unless the router detects the failure, it prefers the route to the lost node for minutes.
    let since = Instant::now();
    cluster.power_off("node1").unwrap();
    cluster.wait("the client reaches node2", || client.first_other_after(since, "node1").is_some());
    let mut owners: Vec<String> = client.samples().into_iter().filter_map(|s| s.answer).collect();
    owners.dedup();
    assert_eq!(owners, ["node1", "node2", "node1", "node2"]);
}
