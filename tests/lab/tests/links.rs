//! Several links between the nodes, with IPv4 and IPv6.

use std::path::Path;

use tests_lab::{ADD_SECOND_LINK, Bmc, Cluster, Lab, TIME_LIMIT};

const CONF: &str = "/etc/corosync/corosync.conf";

/// Runs a script on each host before the daemon reads its configuration.
fn start(name: &str, script: &str) -> Cluster {
    let boot = format!("set -e\nconf={CONF}\n{script}\nexec systole daemon");
    let lab = Lab::cluster(name, 3).command(["sh", "-c", &boot]).bmc(Bmc::None);
    Cluster::start_lab(lab.build().unwrap())
}

fn ring(cluster: &Cluster) -> serde_json::Value {
    cluster.json("node1", "membership").unwrap()["ring"].clone()
}

/// Drops incoming packets on these ports; each link has its own port.
fn cut(cluster: &Cluster, ports: &str) {
    let rules = format!(
        "nft -f - <<'END'\ntable inet cut {{\nchain input {{ type filter hook input priority 0;\n\
         udp dport {ports} drop\n}}\n}}\nEND"
    );
    cluster.nodes().iter().for_each(|node| drop(cluster.sh(node, &rules).unwrap()));
}

/// Drops those packets that arrive on [`ADD_SECOND_LINK`] and match `filter`, until [`Lab::lose_nothing`].
pub(crate) fn drop_on_second_link(cluster: &Cluster, node: &str, filter: &str) {
    let chain = format!(
        "chain input {{ type filter hook input priority 0;\nudp dport 5406 {filter} drop\n}}"
    );
    cluster.sh(node, &format!("nft -f - <<'END'\ntable inet lab {{\n{chain}\n}}\nEND")).unwrap();
}

/// Waits until health has one problem with this code for each of `texts`, in its cause or remedy, and no other.
#[track_caller]
pub(crate) fn wait_problems(cluster: &Cluster, node: &str, code: &str, texts: &[&str]) {
    cluster.wait(&format!("{node} reports {code} with {texts:?}"), || {
        let output = cluster.exec(node, &["systole", "health", "--json"], TIME_LIMIT).unwrap();
        let health: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        let problems =
            health["problems"].as_array().unwrap().iter().filter(|one| one["code"] == code);
        let found: Vec<String> = problems.map(ToString::to_string).collect();
        found.len() == texts.len()
            && texts.iter().all(|text| found.iter().any(|one| one.contains(text)))
    });
}

fn repair(cluster: &Cluster) {
    let delete = "nft delete table inet cut";
    cluster.nodes().iter().for_each(|node| drop(cluster.sh(node, delete).unwrap()));
}

#[test]
#[ignore = "needs root and packages"]
fn the_loss_of_one_of_two_links_interrupts_nothing_and_is_shown() {
    let second = r"sed -i 's/ring0_addr: 10.77.0.\(.*\)/&\n        ring1_addr: fd77::\1/' $conf";
    let cluster = start("links", second);
    let works = |link| cluster.link_works("node1", link);
    cluster.wait("both links work", || works(0) && works(1));
    let before = ring(&cluster);

    let alert =
        "#!/bin/sh\necho \"$CRM_alert_kind $CRM_alert_node $CRM_alert_desc\" >>/run/alerts\n";
    for node in cluster.nodes() {
        std::fs::write(cluster.disk(node, Path::new("/etc/corosync/alert.sh")).unwrap(), alert)
            .unwrap();
        cluster
            .sh(node, "chmod 755 /etc/corosync/alert.sh; install -m 666 /dev/null /run/alerts")
            .unwrap();
    }
    let xml = "<alerts><alert id='a' path='/etc/corosync/alert.sh'/></alerts>";
    cluster.sh("node1", &format!("cibadmin --create -o configuration -X \"{xml}\"")).unwrap();
    let told = |text: &str| {
        let log = cluster.sh("node1", "cat /run/alerts").unwrap();
        let all = &cluster.nodes()[1..];
        all.iter().all(|node| log.matches(&format!("link {node} {text}\n")).count() == 1)
    };

    cut(&cluster, "5405");
    // The links to the two nodes are declared down one after the other.
    let lost = "! Link 0 from this node to node2 (10.77.0.2), node3";
    cluster.wait("the loss of link 0 is shown", || cluster.must("node1", "status").contains(lost));
    assert!(works(1), "the other one works");
    cluster.wait("the loss is reported", || told("link 0 has failed"));
    cluster.must("node1", "property set stonith-timeout=61s");
    assert_eq!(ring(&cluster), before, "nobody was left out");
    let logs = cluster.whole_consoles();
    assert!(logs.contains("is down; link 1 carries all traffic"), "{logs}");

    repair(&cluster);
    cluster.wait("link 0 works again", || works(0));
    cluster.wait("its return is reported", || told("link 0 works"));
    // The other nodes withdraw their reports a little later.
    cluster.wait("the problem ends", || !cluster.must("node1", "status").contains("! Link 0"));
    assert_eq!(ring(&cluster), before);
}

#[test]
#[ignore = "needs root and packages"]
fn eight_links_with_both_kinds_of_addresses_work_and_one_is_enough() {
    let more = r#"
number=$(hostname | tr -d a-z)
for link in 1 2 3 4 5 6 7; do
    case $link in
    [246]) net=10.78.$link. bits=24 device=eth0 nodad= ;;
    *) net=fd78:$link:: bits=64 device=eth1 nodad=nodad ;;
    esac
    ip address add $net$number/$bits dev $device $nodad
    sed -i "s/ring0_addr: 10.77.0.\(.*\)/&\n        ring${link}_addr: $net\1/" $conf
done"#;
    let cluster = start("eight", more);
    let works = |link| cluster.link_works("node1", link);
    cluster.wait("all links work", || (0..8).all(works));
    let before = ring(&cluster);
    let links = cluster.links("node1");
    let ipv6 = links.iter().filter(|(_, address, _)| address.contains(':')).count();
    assert_eq!((links.len(), ipv6), (16, 8), "{links:?}");

    cut(&cluster, "{ 5405-5407, 5409-5412 }");
    cluster.wait("only link 3 works", || (0..8).all(|link| works(link) == (link == 3)));
    cluster.must("node1", "property set stonith-timeout=61s");
    assert!(cluster.must("node3", "property list").contains("61s"));
    assert_eq!(ring(&cluster), before, "nobody was left out");
}

#[test]
#[ignore = "needs root and packages"]
fn packets_of_both_ip_versions_are_marked_and_go_first() {
    let second = r"sed -i 's/ring0_addr: 10.77.0.\(.*\)/&\n        ring1_addr: fd77::\1/' $conf";
    let cluster = start("priority", second);
    let has_class = |class: &str| {
        let shows = |port: u16, field: &str| {
            let socket = cluster.sh("node1", &format!("ss -Huan --tos sport = :{port}")).unwrap();
            socket.contains(&format!("{field}:{class}")) && socket.contains("class_id:0x6")
        };
        shows(5405, "tos") && shows(5406, "tclass")
    };
    assert!(has_class("0xb8"));

    for node in cluster.nodes() {
        cluster.sh(node, &format!(r"sed -i 's/^totem {{/&\n    ip_dscp: af41/' {CONF}")).unwrap();
    }
    cluster.must("node1", "cluster reload");

    cluster.wait("the new value applies", || has_class("0x88"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_healthy_link_replaces_a_slow_lossy_one() {
    let second =
        r"sed -i 's/ring0_addr: 10.77.0.\(.*\)/&\n        ring1_addr: 10.77.1.10\1/' $conf";
    let cluster = start("lossy", second);
    let used = |node: &str, number| {
        let used = cluster.links(node).into_iter().filter(|(_, _, used)| *used);
        let used: Vec<u64> = used.map(|link| link.0).collect();
        used == [number; 2]
    };
    let all_use = |link| cluster.nodes().iter().all(|node| used(node, link));
    cluster.wait("the first link is used", || all_use(0));
    let before = ring(&cluster);

    // Less bandwidth than the heartbeats alone need, so that packets also queue up.
    for node in cluster.nodes() {
        cluster
            .sh(node, "tc qdisc add dev eth0 root tbf rate 400kbit burst 3k latency 60ms")
            .unwrap();
        cluster.lose_packets(node, 20).unwrap();
    }
    cluster.wait("the second link is used", || all_use(1));
    let shown = cluster.must("node1", "membership");
    assert!(shown.contains("% loss") && shown.contains(", backup"), "{shown}");
    cluster.must("node1", "property set stonith-timeout=61s");
    assert_eq!(ring(&cluster), before, "nobody was left out");

    for node in cluster.nodes() {
        cluster.sh(node, "tc qdisc delete dev eth0 root").unwrap();
        cluster.lose_nothing(node).unwrap();
    }
    cluster.wait("the first link is used again", || all_use(0));
}

#[test]
#[ignore = "needs root and packages"]
fn a_link_that_is_dead_in_one_direction_or_lossy_is_reported_on_every_node() {
    let cluster = start("one-way", ADD_SECOND_LINK);
    cluster.wait("both links work", || cluster.link_works("node1", 1));
    let before = ring(&cluster);

    drop_on_second_link(&cluster, "node3", "");
    let dead = "Link 1 from this node to node3 (10.77.1.103) and between node2 and node3 is down";
    wait_problems(&cluster, "node1", "link-down", &[dead]);
    assert!(cluster.sh("node1", "corosync-cfgtool -s; true").unwrap().contains("disconnected"));
    cluster.lose_nothing("node3").unwrap();
    wait_problems(&cluster, "node1", "link-down", &[]);

    drop_on_second_link(&cluster, "node3", "numgen random mod 100 < 40");
    wait_problems(&cluster, "node1", "link-lossy", &["Link 1 between node3 and node1, node2"]);
    cluster.lose_nothing("node3").unwrap();
    wait_problems(&cluster, "node1", "link-lossy", &[]);

    assert!(!cluster.whole_consoles().contains("check the MTU"));
    assert_eq!(ring(&cluster), before, "nobody was left out");
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_that_cannot_join_names_its_address() {
    let own_hosts = "printf '10.77.0.1 one\\n10.77.0.2 two\\n' >/run/hosts; mount --bind /run/hosts /etc/hosts
        sed -i 's/addr: 10.77.0.1/addr: one/; s/addr: 10.77.0.2/addr: two/' /etc/corosync/corosync.conf
        exec sleep infinity";
    let lab = Lab::cluster("addresses", 2).command(["sh", "-c", own_hosts]).bmc(Bmc::None);
    let cluster = Cluster::of(lab.build().unwrap());
    cluster.power_on_nodes().unwrap();
    let is_prepared = |node: &String| cluster.sh(node, &format!("grep 'addr: two' {CONF}")).is_ok();
    cluster.wait("the hosts have booted", || cluster.nodes().iter().all(is_prepared));

    let resolve_to = |address: &str| {
        cluster
            .sh("node2", &format!("printf '10.77.0.1 one\\n{address} two\\n' >/run/hosts"))
            .unwrap();
    };
    let restart = || {
        cluster.kill_daemon("node2");
        cluster.start_daemon("node2");
    };
    let names = |cause: &str| {
        wait_problems(&cluster, "node2", "link-down", &[cause]);
        wait_problems(&cluster, "node2", "no-quorum", &[cause]);
    };

    resolve_to("127.0.1.1");
    cluster.nodes().iter().for_each(|node| cluster.start_daemon(node));
    names("two resolves to the loopback address 127.0.1.1");

    resolve_to("10.77.0.9");
    names("two now resolves to 10.77.0.9, but the ring still uses 127.0.1.1");
    restart();
    names("no interface has its address 10.77.0.9");

    resolve_to("10.77.0.2");
    restart();
    cluster.wait_formed();
    wait_problems(&cluster, "node1", "link-down", &[]);
}
