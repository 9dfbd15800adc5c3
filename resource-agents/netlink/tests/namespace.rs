//! Tests the crate against the running kernel, in private network namespaces.

use std::fs::File;
use std::io::Write;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::process::{Command, Stdio};

use nix::sched::{CloneFlags, setns, unshare};
use resource_agents_netlink::{
    AddressRemovals, LinkKind, Namespace, Netlink, NewAddress, NewRoute, VethPeer,
};

/// Runs `test` on a thread in a new namespace.
fn in_own_namespace(test: impl FnOnce() + Send + 'static) {
    let thread = std::thread::spawn(move || {
        unshare(CloneFlags::CLONE_NEWNET).expect("root can create a network namespace");
        test();
    });
    thread.join().expect("the test's assertions hold");
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("a valid address")
}

#[test]
#[ignore = "needs root"]
fn veth_bridge_addresses_routes() {
    in_own_namespace(|| {
        let home = File::open("/proc/thread-self/ns/net").unwrap();
        let mut here = Netlink::open().unwrap();
        // Create a second namespace. This thread returns immediately, but its socket stays there.
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let away = File::open("/proc/thread-self/ns/net").unwrap();
        let mut there = Netlink::open().unwrap();
        setns(&home, CloneFlags::CLONE_NEWNET).unwrap();

        here.add_bridge("sw0").unwrap();
        let bridge = here.link("sw0").unwrap().unwrap();
        assert_eq!(bridge.kind, LinkKind::Bridge);
        let mac = [2, 0, 0, 0, 0, 7];
        let peer =
            VethPeer { name: "eth0", namespace: Some(Namespace::Fd(away.as_fd())), mac: Some(mac) };
        here.add_veth("p1", peer).unwrap();
        let port = here.link_index("p1").unwrap();
        here.set_master(port, Some(bridge.index)).unwrap();
        here.set_up(port, true).unwrap();
        here.set_up(bridge.index, true).unwrap();
        assert_eq!(here.link("p1").unwrap().unwrap().master, Some(bridge.index));

        let eth0 = there.link("eth0").unwrap().unwrap();
        assert_eq!(eth0.mac, mac);
        assert_eq!(eth0.kind, LinkKind::Veth);
        assert!(eth0.arp && !eth0.up);
        there.set_up(eth0.index, true).unwrap();

        let mut v4 = NewAddress::new(eth0.index, ip("10.77.0.1"), 24);
        v4.label = Some("eth0:vip".into());
        v4.broadcast = Some("10.77.0.255".parse().unwrap());
        there.add_address(&v4).unwrap();
        assert_eq!(there.add_address(&v4).unwrap_err().errno(), Some(nix::libc::EEXIST));
        let mut v6 = NewAddress::new(eth0.index, ip("fd77::1"), 64);
        v6.nodad = true;
        v6.preferred_lft_s = Some(0);
        there.add_address(&v6).unwrap();
        let addresses = there.addresses().unwrap();
        let found = addresses.iter().find(|a| a.ip == v4.ip).unwrap();
        assert_eq!((found.prefix_len, found.label.as_deref()), (24, Some("eth0:vip")));
        assert_eq!(found.broadcast, v4.broadcast);
        let found = addresses.iter().find(|a| a.ip == v6.ip).unwrap();
        assert!(found.deprecated && !found.tentative);

        let default = NewRoute {
            destination: None,
            gateway: Some(ip("10.77.0.254")),
            link: Some(eth0.index),
            preferred_source: None,
        };
        there.add_route(&default).unwrap();
        let routes = there.routes().unwrap();
        assert!(routes.iter().any(|r| r.gateway == default.gateway && r.prefix_len == 0));
        assert!(routes.iter().any(|r| r.destination == Some(ip("10.77.0.0"))));
        there.delete_route(&default).unwrap();

        there.delete_address(eth0.index, v4.ip, 24).unwrap();
        let gone = there.delete_address(eth0.index, v4.ip, 24).unwrap_err();
        assert_eq!(gone.errno(), Some(nix::libc::EADDRNOTAVAIL));
        here.delete_link(port).unwrap();
        assert!(there.link("eth0").unwrap().is_none());
    });
}

#[test]
#[ignore = "needs root"]
fn reports_address_loss_on_removal_and_link_down() {
    in_own_namespace(|| {
        let mut netlink = Netlink::open().unwrap();
        netlink.add_bridge("sw0").unwrap();
        let link = netlink.link_index("sw0").unwrap();
        let [first, second, third] = ["10.77.0.1", "10.77.0.2", "10.77.0.3"].map(ip);
        netlink.set_up(link, true).unwrap();
        netlink.add_address(&NewAddress::new(link, first, 32)).unwrap();
        netlink.add_address(&NewAddress::new(link, second, 32)).unwrap();
        let mut losses = AddressRemovals::open().unwrap();
        // The kernel gives the interface an IPv6 address, and takes it away.
        let mut next = || {
            loop {
                let mut lost = losses.wait().unwrap();
                lost.retain(IpAddr::is_ipv4);
                if !lost.is_empty() {
                    return lost;
                }
            }
        };

        netlink.delete_address(link, first, 32).unwrap();
        assert_eq!(next(), [first]);
        netlink.set_up(link, false).unwrap();
        assert_eq!(next(), [second]);
        // Further changes to an interface that is down are not reported again.
        netlink.rename_link(link, "sw1").unwrap();
        netlink.add_address(&NewAddress::new(link, third, 32)).unwrap();
        netlink.delete_address(link, third, 32).unwrap();
        assert_eq!(next(), [third]);
        netlink.set_up(link, true).unwrap();
        netlink.set_up(link, false).unwrap();
        assert_eq!(next(), [second]);
        netlink.delete_link(link).unwrap();
        assert_eq!(next(), [second]);
    });
}

#[test]
#[ignore = "needs root"]
fn error_names_missing_link() {
    in_own_namespace(|| {
        let mut netlink = Netlink::open().unwrap();
        assert!(netlink.link("nope0").unwrap().is_none());
        let error = netlink.link_index("nope0").unwrap_err();
        assert_eq!(error.to_string(), "no network interface named nope0");
    });
}

/// Runs commands of `ip` in the calling thread's namespace.
fn configure(commands: &str) {
    let mut ip =
        Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn().expect("ip runs");
    ip.stdin.take().expect("ip runs").write_all(commands.as_bytes()).expect("ip runs");
    assert!(ip.wait().expect("ip runs").success(), "{commands}");
}

#[test]
#[ignore = "needs root"]
fn a_huge_interface_hides_no_other() {
    in_own_namespace(|| {
        let mut commands = "link add first type bridge\nlink add second type bridge\n".to_owned();
        for number in 0..400 {
            commands += &format!("link property add dev first altname {number:x>120}\n");
        }
        configure(&commands);

        let links = Netlink::open().unwrap().links().unwrap();
        let names: Vec<&str> = links.iter().map(|link| link.name.as_str()).collect();
        assert!(names.ends_with(&["first", "second"]), "{names:?}");
    });
}

#[test]
#[ignore = "needs root"]
fn gateways_are_found_in_every_table_and_next_hop() {
    in_own_namespace(|| {
        configure(
            "link add lan up type veth peer name switch
             link set switch up
             address add 10.77.0.1/24 dev lan
             route add default nexthop via 10.77.0.253 nexthop via 10.77.0.254
             route add default via 10.77.0.252 table 1000
             route add 10.9.0.0/16 via inet6 fe80::1 dev lan
             route add blackhole 10.8.0.0/16\n",
        );
        let mut netlink = Netlink::open().unwrap();
        let lan = netlink.link_index("lan").unwrap();

        let routes = netlink.routes_where(|route| route.gateway.is_some()).unwrap();
        assert!(routes.iter().all(|route| route.link == Some(lan)), "{routes:?}");
        let mut found: Vec<_> =
            routes.iter().map(|route| (route.table, route.gateway.unwrap())).collect();
        found.sort();
        let expected =
            [(254, "10.77.0.253"), (254, "10.77.0.254"), (254, "fe80::1"), (1000, "10.77.0.252")];
        assert_eq!(found, expected.map(|(table, gateway)| (table, ip(gateway))));

        assert!(netlink.routes().unwrap().iter().all(|route| route.table == 254));
    });
}

#[test]
#[ignore = "needs root"]
fn an_uplink_is_dead_until_spanning_tree_lets_it_forward() {
    in_own_namespace(|| {
        configure(
            "link add br0 up type bridge stp_state 1
             link add eth0 up master br0 type veth peer name switch
             link property add dev br0 altname lan
             link set switch up\n",
        );
        let mut netlink = Netlink::open().unwrap();
        let mut dead_uplink = || {
            let links = netlink.links().unwrap();
            let bridge = links.iter().find(|link| link.is_named("lan")).unwrap();
            bridge.dead_uplink(&links).map(|uplink| uplink.name.clone())
        };
        assert_eq!(dead_uplink().as_deref(), Some("eth0"));

        configure(
            "link set br0 type bridge stp_state 0\nlink set eth0 type bridge_slave state 3\n",
        );
        assert_eq!(dead_uplink(), None);
    });
}
