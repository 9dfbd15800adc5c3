//! Moves of an address: planned, and after its node has lost power, hangs or is isolated, as seen
//! by a client.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests_lab::{ArpWatch, Cluster};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// Waits until the fenced node has rejoined; the address must stay where it is.
fn comes_back(cluster: &Cluster, watch: &ArpWatch, owner: &str) {
    cluster.wait_formed();
    let stays = || cluster.owners(watch).last().map(String::as_str) == Some(owner);
    cluster.stays(Duration::from_millis(1500), "the address stays where it is", stays);
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_is_on_one_node_at_a_time_whatever_happens() {
    let cluster = &Cluster::start("vip", 3);
    let began = Instant::now();
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let mut owners = vec![cluster.wait_owner(&watch, None)];
    println!("answers {:?} after the start", began.elapsed());

    // A planned move: no node is fenced.
    let since = Instant::now();
    let old = owners[0].clone();
    cluster.must(&old, &format!("node standby {old}"));
    let new = cluster.wait_owner(&watch, Some(&old));
    let tenures = watch.tenures();
    let gap = tenures[1].first - tenures[0].last;
    println!("standby: {old} to {new}, nobody for {gap:?}");
    cluster.must(&old, &format!("node unstandby {old}"));
    owners.push(new);
    comes_back(cluster, &watch, &owners[1]);
    assert!(cluster.fenced(since).is_empty());

    // A loss of power.
    let old = owners[1].clone();
    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    owners.push(cluster.taken_over(&watch, &old, since));
    comes_back(cluster, &watch, &owners[2]);

    // A hang: the kernel still responds for the address until the power is cut.
    let old = owners[2].clone();
    let since = Instant::now();
    cluster.freeze(&old).unwrap();
    owners.push(cluster.taken_over(&watch, &old, since));
    assert_eq!(cluster.fenced(since), [old.clone()].into());
    comes_back(cluster, &watch, &owners[3]);

    // Isolated from the other nodes, but not from the client.
    let old = owners[3].clone();
    let since = Instant::now();
    cluster.isolate(&old);
    owners.push(cluster.taken_over(&watch, &old, since));
    assert_eq!(cluster.fenced(since), [old.clone()].into());
    comes_back(cluster, &watch, &owners[4]);

    // Two owners at the same time would appear as many alternating tenures.
    assert_eq!(cluster.owners(&watch), owners);
}

#[test]
#[ignore = "needs root and packages"]
fn a_lost_address_is_recovered_long_before_its_monitor_is_due() {
    const SIDE: Ipv4Addr = Ipv4Addr::new(10, 78, 0, 100);
    let cluster = Cluster::start("vip-lost", 2);
    cluster.make_fence_devices();
    for node in cluster.nodes() {
        let add = "ip link add side type veth peer name far && ip link set far up && \
                   ip link set side up";
        cluster.sh(node, add).unwrap();
    }
    for (id, ip, nic) in [("vip", VIP, "eth0"), ("side", SIDE, "side")] {
        let create = format!(
            "resource create {id} ocf:systole:vip ip={ip} nic={nic} cidr_netmask=24 \
             op monitor interval=1h"
        );
        cluster.must("node1", &create);
    }
    let home = |ip: Ipv4Addr| {
        let look = format!("ip -oneline address show to {ip} | grep .");
        cluster.nodes().iter().find(|node| cluster.sh(node, &look).is_ok()).cloned()
    };
    cluster.wait("both addresses are there", || home(VIP).is_some() && home(SIDE).is_some());
    cluster.settle();

    // A network manager removes the address. Nothing fails, so nothing that depends on it restarts.
    let node = home(VIP).unwrap();
    let remove = format!("ip address del {VIP}/24 dev eth0");
    let failures = || cluster.json(&node, "status").unwrap()["failures"].to_string();
    cluster.sh(&node, &remove).unwrap();
    cluster.wait("it is added again", || home(VIP).is_some());
    cluster.settle();
    assert_eq!(failures(), "[]");

    // The operator may move an unmanaged address by hand.
    cluster.must(&node, "resource unmanage vip");
    let is_known = "ls /run/resource-agents/vip-*.unmanaged";
    cluster.wait("the agent can know", || cluster.sh(&node, is_known).is_ok());
    cluster.sh(&node, &remove).unwrap();
    cluster.wait_says(&node, "status", "vip is not running");
    assert_eq!(home(VIP), None);

    // The address's interface goes down, so it cannot be restarted there.
    let node = home(SIDE).unwrap();
    cluster.sh(&node, "ip link set side down").unwrap();
    cluster.wait("it moves", || home(SIDE).is_some_and(|new| new != node));
}

#[test]
#[ignore = "needs root and packages"]
fn a_second_copy_is_reported_and_a_renamed_interface_leaves_none() {
    const SIDE: Ipv4Addr = Ipv4Addr::new(10, 78, 0, 100);
    let cluster = Cluster::start("vip-stray", 2);
    cluster.make_fence_devices();
    for (number, node) in (1..).zip(cluster.nodes()) {
        let add = format!(
            "ip link add side type veth peer name far && ip link set far up && ip link set side up && \
             ip address add 10.78.0.{number}/24 dev side"
        );
        cluster.sh(node, &add).unwrap();
    }
    let create =
        format!("resource create side ocf:systole:vip ip={SIDE} nic=side op monitor interval=1s");
    cluster.must("node1", &create);
    let holders = || {
        let look = format!("ip -oneline address show to {SIDE} | grep .");
        Vec::from_iter(
            cluster.nodes().iter().filter(|node| cluster.sh(node, &look).is_ok()).cloned(),
        )
    };
    cluster.wait("the address starts", || holders().len() == 1);
    cluster.settle();
    let home = holders().remove(0);
    let other = cluster.another(&[&home]);

    let report = format!("{other} has the address of side ({SIDE} on side)");
    cluster.sh(other, &format!("ip address add {SIDE}/24 dev side")).unwrap();
    cluster.wait_says(&home, "status", &report);
    cluster.sh(other, &format!("ip address del {SIDE}/24 dev side")).unwrap();
    cluster.wait("the report ends", || !cluster.must(&home, "status").contains(&report));

    // Kernels before 6.2 rename only an interface that is down.
    cluster
        .sh(&home, "ip link set side down && ip link set side name lan && ip link set lan up")
        .unwrap();
    cluster.must(&home, &format!("node standby {home}"));
    cluster.wait("only the other node has the address", || holders() == [other]);
}
