//! An address whose node loses the clients' network, while the cluster continues on a second link.

use std::io::{ErrorKind, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use tests_lab::{ADD_SECOND_LINK, Bmc, CLIENT, Cluster, Lab};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// Longer than a fault takes to be confirmed.
const A_WHILE: Duration = Duration::from_secs(2);

fn start(name: &str) -> Cluster {
    let boot = format!("{ADD_SECOND_LINK}; exec systole daemon");
    let lab = Lab::cluster(name, 3).command(["sh", "-c", &boot]).bmc(Bmc::None);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.wait("the second link works", || {
        cluster.nodes().iter().all(|node| cluster.link_works(node, 1))
    });
    cluster.must("node1", "property set stonith-enabled=false");
    cluster
}

fn holders(cluster: &Cluster, ip: impl Into<IpAddr>) -> Vec<&str> {
    let look = format!("ip -oneline address show to {} | grep .", ip.into());
    let nodes = cluster.nodes().iter().map(String::as_str);
    nodes.filter(|node| cluster.sh(node, &look).is_ok()).collect()
}

/// Creates `vip`, which prefers node1 and then node2. No monitor is due during a test.
fn create(cluster: &Cluster, parameters: &str) {
    let agent = format!("ocf:systole:vip ip={VIP} {parameters}");
    cluster.must("node1", &format!("resource create vip {agent} op monitor interval=1h"));
    cluster.must("node1", "constraint location vip prefers node1=INFINITY node2=100");
    wait_on(cluster, "node1");
}

#[track_caller]
fn wait_on(cluster: &Cluster, node: &str) {
    cluster.wait(&format!("vip is on {node}"), || holders(cluster, VIP) == [node]);
    cluster.settle();
}

#[track_caller]
fn assert_nothing_failed(cluster: &Cluster) {
    assert_eq!(cluster.json("node1", "status").unwrap()["failures"], serde_json::json!([]));
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_follows_the_carrier_without_a_failure() {
    let cluster = start("vip-carrier");
    create(&cluster, "");
    cluster.set_cable("node1", false).unwrap();
    wait_on(&cluster, "node2");
    cluster.wait_says("node3", "status", "Clients cannot reach vip on node1: eth0 has no carrier");
    cluster.wait_says("node3", "explain vip", "eth0 has no carrier");

    // No node is better than the current one, not even the preferred one.
    cluster.set_cable("node3", false).unwrap();
    cluster.wait_says("node3", "status", "Clients cannot reach vip on node3");
    cluster.set_cable("node2", false).unwrap();
    cluster.wait_says("node3", "status", "Clients cannot reach vip on node2");
    cluster.stays(A_WHILE, "vip stays", || holders(&cluster, VIP) == ["node2"]);

    cluster.set_cable("node3", true).unwrap();
    wait_on(&cluster, "node3");
    cluster.heal().unwrap();
    wait_on(&cluster, "node1");

    // A network manager removes the addresses of an interface without carrier.
    assert_nothing_failed(&cluster);
    cluster.set_cable("node1", false).unwrap();
    cluster.sh("node1", "ip -4 address flush dev eth0").unwrap();
    wait_on(&cluster, "node2");
    cluster.set_cable("node1", true).unwrap();
    cluster.wait_says("node3", "status", "eth0 has no address in that network");
    cluster.sh("node1", "ip address add 10.77.0.1/24 dev eth0").unwrap();
    wait_on(&cluster, "node1");
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_leaves_a_bridge_whose_guest_hides_a_dead_uplink() {
    let cluster = start("vip-uplink");
    let bridge = "ip link add br0 up type bridge
        ip link add veth-guest up master br0 type veth peer name inside
        ip link set inside up
        ip address add 10.77.0.1/24 dev br0
        ip link set eth0 master br0
        ip address flush dev eth0";
    cluster.follow("node1", bridge);
    create(&cluster, "");

    cluster.set_cable("node1", false).unwrap();
    wait_on(&cluster, "node2");
    cluster.wait_says("node3", "status", "on node1: eth0, the uplink of br0, has no carrier");

    cluster.heal().unwrap();
    wait_on(&cluster, "node1");
    assert_nothing_failed(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_leaves_a_node_that_alone_cannot_reach_the_gateway() {
    let cluster = start("vip-gateway");
    let gateway = cluster.address(CLIENT).unwrap();
    for node in cluster.nodes() {
        cluster.sh(node, &format!("ip route replace default via {gateway}")).unwrap();
    }
    create(&cluster, "check_gateway=true");
    cluster.partition(&[&["node1"]]).unwrap();
    wait_on(&cluster, "node2");
    cluster.heal().unwrap();
    wait_on(&cluster, "node1");

    cluster.set_cable(CLIENT, false).unwrap();
    for node in cluster.nodes() {
        let text = format!("on {node}: the gateway {gateway} is not responding");
        cluster.wait_says("node1", "status", &text);
    }
    cluster.stays(A_WHILE, "vip stays", || holders(&cluster, VIP) == ["node1"]);
    assert_nothing_failed(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn announcements_are_repeated_later_and_after_a_change_of_members() {
    let cluster = start("vip-announce");
    let mac = cluster.mac("node1").unwrap().map(|byte| format!("{byte:02x}")).join(":");
    let corrects_the_client = || {
        let wrong = format!("ip neigh replace {VIP} lladdr 02:00:00:00:00:99 nud stale dev eth0");
        cluster.sh(CLIENT, &wrong).unwrap();
        || cluster.sh(CLIENT, &format!("ip neigh show {VIP}")).unwrap().contains(&mac)
    };
    let is_corrected = corrects_the_client();
    create(&cluster, "arp_count=1 arp_repeat_delay=10000");
    cluster.wait("the start is announced", is_corrected);
    cluster.wait("it is repeated", corrects_the_client());

    let is_corrected = corrects_the_client();
    cluster.power_off("node3").unwrap();
    cluster.wait("the change of members is announced", is_corrected);
}

#[test]
#[ignore = "needs root and packages"]
fn waiting_clients_are_reset_after_a_move() {
    const VIP6: Ipv6Addr = Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, 0x100);
    let cluster = start("vip-tickle");
    create(&cluster, "tickle=true");
    cluster.must("node1", &format!("resource create six ocf:systole:vip ip={VIP6} tickle=true"));
    cluster.must("node1", "constraint colocation six vip");
    cluster.wait("both are on node1", || holders(&cluster, VIP6) == ["node1"]);
    let listen = || TcpListener::bind((Ipv6Addr::UNSPECIFIED, 5432)).unwrap();
    let _listener = cluster.network("node1").unwrap().run(listen).unwrap();
    let clients = [("vip", IpAddr::from(VIP)), ("six", VIP6.into())].map(|(id, ip)| {
        let connect = || TcpStream::connect((ip, 5432)).unwrap();
        let stream = cluster.network(CLIENT).unwrap().run(connect).unwrap();
        let client = stream.local_addr().unwrap().to_string();
        let query = format!("attrd_updater --query --name '#connections-{id}' --node node1");
        cluster.wait("node2 knows the connection", || {
            cluster.sh("node2", &query).is_ok_and(|text| text.contains(&client))
        });
        stream
    });
    assert!(!cluster.sh("node2", "cibadmin --query").unwrap().contains("#connections"));

    cluster.set_cable("node1", false).unwrap();
    cluster.power_off("node1").unwrap();
    let since = Instant::now();
    for mut stream in clients {
        stream.set_read_timeout(Some(tests_lab::TIME_LIMIT)).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        println!("reset after {:?}", since.elapsed());
    }
}

#[test]
#[ignore = "needs root and packages"]
fn addresses_of_nodes_and_of_other_resources_are_refused() {
    let cluster = start("vip-own");
    create(&cluster, "");
    for (words, expected) in [
        ("ocf:systole:vip ip=10.77.0.2", "address of node node2 (ring0_addr"),
        ("ocf:heartbeat:IPaddr2 ip=10.77.1.103", "address of node node3 (ring1_addr"),
        ("ocf:systole:vip ip=fd77::1", "this node's own address on eth0"),
        ("ocf:systole:vip ip=10.77.0.100", "already the address of resource vip"),
    ] {
        let text = cluster.must_fail("node1", &format!("resource create oops {words}"));
        assert!(text.contains(expected), "{text}");
    }
    let change = "crm_resource --resource vip --set-parameter ip --parameter-value 10.77.0.2";
    assert!(cluster.sh("node1", change).is_err());

    // If forced, the resource runs nowhere, and deleting it does not affect the node.
    cluster.must("node1", "resource create oops ocf:systole:vip ip=10.77.0.2 --force");
    cluster.wait_says("node1", "status", "address of node node2");
    let verify = cluster.sh("node1", "! systole verify").unwrap();
    assert!(verify.contains("error: resource oops: 10.77.0.2 is the address"), "{verify}");
    cluster.settle();
    assert_eq!(holders(&cluster, Ipv4Addr::new(10, 77, 0, 2)), ["node2"]);
    cluster.must("node1", "resource delete oops");
    cluster.settle();
    assert_eq!(holders(&cluster, Ipv4Addr::new(10, 77, 0, 2)), ["node2"]);
}
