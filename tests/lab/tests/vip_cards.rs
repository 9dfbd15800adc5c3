//! The address agent on network cards that are the ports of a bond, a bridge or a VRF. Only guests have such cards.

use std::net::Ipv4Addr;

use tests_lab::{Bmc, CLIENT, Guests, Servers};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

fn start(name: &str) -> Guests {
    let lab = Servers::lab(name, 2).bmc(Bmc::None);
    let guests = Guests::build(lab, include_str!("../guests/cards.sh"), "").unwrap();
    guests.cluster.power_on_nodes().unwrap();
    guests.wait_complete();
    run(&guests, "node1", "systole property set stonith-enabled=false");
    guests
}

#[track_caller]
fn run(guests: &Guests, node: &str, script: &str) -> String {
    guests.ask_within(node, script, Servers::TIME_LIMIT).unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_moves_between_a_bond_and_a_bridge() {
    let guests = start("vip-cards");
    let cluster = &guests.cluster;
    for (node, master) in [("node1", "bond_slave"), ("node2", "bridge_slave")] {
        let card = run(&guests, node, "ip -details link show eth0");
        assert!(card.contains(master) && !card.contains("veth"), "{card}");
    }

    let watch = cluster.watch(VIP);
    let create = format!("systole resource create vip ocf:systole:vip ip={VIP}");
    run(&guests, "node1", &format!("{create} op monitor interval=2s --wait"));
    let first = cluster.wait_owner(&watch, None);
    let second = cluster.another(&[&first]);

    run(&guests, "node1", &format!("systole resource move vip {second} --wait"));
    assert_eq!(cluster.wait_owner(&watch, Some(&first)), second);

    run(&guests, "node1", "systole resource disable vip --wait");
    for node in cluster.nodes() {
        assert_eq!(run(&guests, node, &format!("ip address show to {VIP}")), "");
    }
    let status = run(&guests, "node1", "systole status --json");
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["failures"], serde_json::json!([]));
}

#[test]
#[ignore = "needs root and packages"]
fn the_gateway_of_a_vrf_is_checked() {
    const GATEWAY: &str = "10.77.1.103";
    let guests = start("vip-vrf");
    for (node, address) in [("node1", "10.77.1.151"), ("node2", "10.77.1.152")] {
        let set_up = format!(
            "set -e
            ip link add clients up type vrf table 10
            ip link set eth1 master clients up
            ip address add {address}/24 dev eth1
            ip route add default via {GATEWAY} vrf clients"
        );
        run(&guests, node, &set_up);
    }
    let create = "systole resource create vip ocf:systole:vip ip=10.77.1.200 check_gateway=true";
    run(&guests, "node1", &format!("{create} --wait"));
    guests.cluster.sh(CLIENT, "ping -c 1 -W 10 10.77.1.200").unwrap();

    let status = || run(&guests, "node1", "systole status");
    guests.cluster.sh(CLIENT, "sysctl -w net.ipv4.icmp_echo_ignore_all=1").unwrap();
    let silent = format!("the gateway {GATEWAY} is not responding on eth1");
    guests.cluster.wait("the silent gateway is reported", || status().contains(&silent));

    guests.cluster.sh(CLIENT, "sysctl -w net.ipv4.icmp_echo_ignore_all=0").unwrap();
    guests.cluster.wait("no node has a fault", || !status().contains("Clients cannot reach"));
}
