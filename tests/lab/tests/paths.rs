//! The nodes try each other's ports with real packets, and what they find has consequences.

use tests_lab::{Bmc, CLIENT, Cluster, Database, Lab};

/// It serves HTTP, and takes datagrams. Each is logged, so that a test sees what a probe does to a server.
const SERVER: &str = r#"import http.server, socket, threading
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.bind(("::", 5140))
def log():
    while True:
        open("/run/datagrams", "ab").write(udp.recv(9000))
threading.Thread(target=log).start()
class Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6
    server_bind = http.server.socketserver.TCPServer.server_bind
Server(("::", 8080), http.server.SimpleHTTPRequestHandler).serve_forever()
"#;

fn block(cluster: &Cluster, node: &str, rule: &str) {
    let script = format!(
        "nft add table inet site; nft add chain inet site in '{{ type filter hook input priority 0; }}'
        nft flush chain inet site in; nft add rule inet site in iifname != lo {rule}"
    );
    cluster.sh(node, &script).unwrap();
}

fn said(cluster: &Cluster, words: &str) -> String {
    cluster.sh("node1", &format!("systole {words} 2>&1; true")).unwrap()
}

/// Runs the command that a text advises for a node.
fn repair(cluster: &Cluster, node: &str, text: &str) {
    let (_, rest) = text.split_once(&format!("n {node}, run '")).unwrap();
    cluster.sh(node, rest.split('\'').next().unwrap()).unwrap();
}

/// The group `www` runs on node1.
fn start(name: &str, nodes: usize, ip: &str) -> Cluster {
    let lab =
        Lab::cluster(name, nodes).bmc(Bmc::None).persistent("/srv").content("/srv/www.py", SERVER);
    let cluster = Cluster::start_lab(lab.build().unwrap());

    let script = format!(
        "set -e; systole property set stonith-enabled=false
        systole resource create www-ip ocf:systole:vip ip={ip} --group www
        systole resource create www-server ocf:systole:process 'command=/usr/bin/python3 /srv/www.py' --group www
        systole constraint location www prefers node1=50"
    );
    cluster.sh("node1", &script).unwrap();
    cluster.wait("its ports are known", || {
        cluster
            .sh("node1", "crm_attribute -l reboot -n '#answer-www-server' -G | grep 5140")
            .is_ok()
    });
    cluster
}

#[test]
#[ignore = "needs root and packages"]
fn a_closed_port_of_the_standby_is_named_and_bars_a_move_until_it_is_repaired() {
    let cluster = start("paths-standby", 2, "10.77.0.100");
    assert!(!said(&cluster, "check").contains("closed"));

    // To its sender, each of these rejections looks like a port on which nothing listens.
    for rule in
        ["tcp dport 8080 reject with tcp reset", "tcp dport 8080 reject", "udp dport 5140 drop"]
    {
        block(&cluster, "node2", rule);
        let port = rule[..14].replace("tcp dport", "TCP port").replace("udp dport", "UDP port");
        for words in ["resource move www node2", "node standby node1"] {
            let refusal = cluster.must_fail("node1", words);
            assert!(
                refusal.contains(&format!("{port}, which www-server needs, is closed on node2")),
                "{refusal}"
            );
        }

        let health = said(&cluster, "health");
        assert!(health.starts_with("WARNING") && health.contains(&port), "{health}");
        assert!(said(&cluster, "readiness").contains("unknown"));

        repair(&cluster, "node2", &health);
        assert!(!said(&cluster, "check").contains("closed"));
    }

    cluster.must("node1", "resource move www node2 --wait=60");
    cluster.wait("a client is served", || {
        cluster.sh(CLIENT, "curl -sf --noproxy '*' -m 3 http://10.77.0.100:8080/").is_ok()
    });
    assert_eq!(cluster.sh("node1", "cat /run/datagrams").unwrap(), "");
}

#[test]
#[ignore = "needs root and packages"]
fn a_failover_avoids_a_closed_port() {
    let cluster = start("paths-failover", 3, "10.77.0.100");
    cluster.must("node1", "constraint location www prefers node2=20");
    block(&cluster, "node2", "tcp dport 8080 drop");
    assert!(said(&cluster, "check").contains("is closed on node2"));

    cluster.power_off("node1").unwrap();
    cluster.wait("a client is served", || {
        cluster.sh(CLIENT, "curl -sf --noproxy '*' -m 3 http://10.77.0.100:8080/").is_ok()
    });
    assert!(cluster.must("node2", "explain www-server").contains("TCP port 8080 is closed"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_fails_over_to_the_standby_whose_port_is_open() {
    let db = Database::start(Database::lab("paths-election", 3), "").unwrap();
    assert_eq!(db.wait_redundant(), "node1");
    db.must("node1", "constraint location pg-address prefers node2=50");
    block(&db, "node2", "tcp dport 5432 drop");
    let forecast = said(&db, "check");
    for text in ["node2 may alone have the latest commits", "is closed on node2"] {
        assert!(forecast.contains(text), "{forecast}");
    }

    db.power_off("node1").unwrap();
    db.until("node3 is promoted", || {
        db.sql("node3", "select pg_is_in_recovery()").is_ok_and(|is| is == "f")
    });
    db.wait_for_writes();
    assert_eq!(db.lost("node3").unwrap(), [0; 0]);
}

#[test]
#[ignore = "needs root and packages"]
fn the_clients_network_is_tried_and_a_port_that_is_closed_everywhere_is_only_a_doubt() {
    let cluster = start("paths-clients", 2, "fd77::100");

    // The ring's network is not that of the clients.
    block(&cluster, "node2", "meta nfproto ipv4 tcp dport 8080 drop");
    assert!(!said(&cluster, "check").contains("closed"));
    block(&cluster, "node2", "meta nfproto ipv6 tcp dport 8080 drop");
    assert!(said(&cluster, "check").contains("from node1 to fd77::2"));

    // A port that no node lets in is not meant for clients, unless there is no other.
    block(&cluster, "node1", "meta nfproto ipv6 tcp dport 8080 drop");
    assert!(!said(&cluster, "check").contains("closed"));
    for node in cluster.nodes() {
        block(&cluster, node, "meta l4proto { tcp, udp } th dport { 8080, 5140 } drop");
    }
    assert!(said(&cluster, "check").contains("it is not known whether a client gets in"));
    assert!(said(&cluster, "health").starts_with("OK"));

    block(&cluster, "node1", "tcp dport 5405 drop");
    assert!(
        said(&cluster, "check")
            .contains("TCP port 5405, which a joining node needs, is closed on node1")
    );
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_is_neither_created_nor_switched_over_behind_a_closed_port_or_a_small_mtu() {
    let db = Database::start(Database::lab("paths-database", 2), "").unwrap();
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]).to_owned();
    let switchover = format!("database switchover pg --to {standby}");

    block(&db, &standby, "tcp dport { 5432, 5433 } drop");
    let refusal = db.must_fail(&primary, "database create other postgresql --address 10.77.0.101");
    assert!(
        refusal.contains(&format!("TCP port 5433, which other needs, is closed on {standby}")),
        "{refusal}"
    );

    let refusal = db.must_fail(&primary, &switchover);
    assert!(refusal.contains("TCP port 5432, which pg needs"), "{refusal}");
    assert!(said(&db, "readiness").contains("would not be recovered: TCP port 5432"));
    repair(&db, &standby, &refusal);

    // The lab's switch keeps its 1500 bytes.
    for node in db.nodes() {
        db.must_sh(node, "ip link set eth0 mtu 9000");
    }
    let refusal = db.must_fail(&primary, &switchover);
    assert!(refusal.contains("packets of 9000 bytes") && refusal.contains("mtu 1500"), "{refusal}");

    for node in db.nodes() {
        db.must_sh(node, "ip link set eth0 mtu 1500");
    }
    db.wait_redundant();
    db.must(&primary, &switchover);
}
