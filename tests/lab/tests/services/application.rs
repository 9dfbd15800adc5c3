//! The manual's recipe for an application that uses a database.

use tests_lab::{Database, commands, section};

use super::{RECOVERY_TIME, Site, lab};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-applications.md");

/// The server has no such item, but counts the value in its answer.
pub(super) const ZABBIX_REQUEST: &str =
    "zabbix_sender -z $ADDRESS -s shop -k visits -o 1 | grep 'total: 1'";

/// Runs the commands under a heading. The hosts have the packages already.
fn follow(site: &Site, node: &str, heading: &str) {
    let all = commands(section(PAGE, heading), 0);
    let script = Vec::from_iter(all.lines().filter(|line| !line.starts_with("apt "))).join("\n");
    let output = site.exec(node, &["sh", "-ec", &script], RECOVERY_TIME).unwrap();
    assert!(output.success(), "{script}\n{output:?}\n{}", site.consoles());
}

fn is_primary(site: &Site, node: &str) -> bool {
    let query = "cd /; runuser -u postgres -- psql -Atc 'select pg_is_in_recovery()'";
    site.sh(node, query).is_ok_and(|answer| answer.trim() == "f")
}

fn wait_redundant(site: &Site) {
    site.wait_says("node1", "database status pg", "lose no acknowledged");
    site.settle();
}

#[test]
#[ignore = "needs root and packages"]
fn zabbix_stops_before_its_database_and_its_node_survives_the_primary() {
    let lab = lab("zabbix-db")
        .persistent("/var/lib/postgresql")
        .persistent("/etc/zabbix/zabbix_server.conf.d");
    let site = &Site::start(lab, "zabbix-server", "chown postgres: /var/lib/postgresql");
    let address = Database::ADDRESS;
    site.must("node1", &format!("database create pg postgresql --address {address} --wait=100"));

    for node in site.nodes() {
        follow(site, node, "Prepare each node");
    }
    follow(site, "node1", "Create the tables");
    follow(site, "node1", "Add the application");
    site.must("node1", "resource move monitoring node1");
    site.keep_requesting(ZABBIX_REQUEST);
    site.wait_served(None, |node| node == "node1");
    wait_redundant(site);

    // Zabbix has stopped by itself, and has never missed its database.
    let former = site.property("node1", "InvocationID");
    site.sh("node1", ": >/var/log/zabbix-server/zabbix_server.log").unwrap();
    follow(site, "node1", "When the primary changes");
    site.wait_served(None, |node| node == "node1" && site.property(node, "InvocationID") != former);
    assert!(is_primary(site, "node2"));
    let log = site.sh("node1", "cat /var/log/zabbix-server/zabbix_server.log").unwrap();
    assert!(log.contains("Zabbix Server stopped") && !log.contains("database is down"), "{log}");
    wait_redundant(site);
    site.assert_no_failures("node1");

    // Now it runs beside the standby, and cannot stop once the primary is gone.
    let former = site.property("node1", "InvocationID");
    site.power_off("node2").unwrap();
    site.wait_served(Some("node2"), |node| {
        node == "node1" && site.property(node, "InvocationID") != former
    });
    assert!(is_primary(site, "node1"));
    assert!(site.fencing_of("node1", "node1").is_empty());
}
