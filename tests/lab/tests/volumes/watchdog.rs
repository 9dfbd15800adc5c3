//! A volume in a cluster with a witness, whose only fence devices are watchdogs.

use tests_lab::{CLIENT, ServerOptions, Servers};

use super::client::{Client, ledger_resource, write_to_any_node};
use super::{MAKE_GROUP, fail_over, home_of, wait_healthy};

const DIRECTORY: &str = "/srv/data";

#[test]
#[ignore = "needs root and packages"]
fn a_primary_that_is_split_off_acknowledges_no_write_that_is_lost() {
    // Without a tie-breaker, the primary would win the split.
    let net = "tls: off\ntie_breaker: lowest";
    let lab = Servers::lab("volume-witness", 2).witness_with("timeout: 10000", net);
    let options =
        ServerOptions { arguments: "watchdog=yes".to_owned(), ..ServerOptions::default() };
    let servers = &Servers::build(lab, &options).unwrap();
    servers.spawn(CLIENT, &["systole", "witness", "--tls=off"]).unwrap();
    servers.power_on_nodes().unwrap();
    servers.wait_members();

    for node in servers.nodes() {
        servers.run(node, MAKE_GROUP);
    }
    servers.run("node1", "systole stonith watchdog enable --device /dev/watchdog1");
    servers.run("node1", "systole volume create data --size 64M");
    let create = format!("systole resource create {} --volume data", ledger_resource(DIRECTORY));
    servers.run("node1", &create);

    let write = |number| write_to_any_node(servers, number);
    Client::during(write, |client| {
        client.wait_for_writes(servers);
        wait_healthy(servers);
        fail_over(servers, client, DIRECTORY);
        wait_healthy(servers);
        assert_eq!(home_of(servers, DIRECTORY), "node2");

        // The witness prefers node1. The client still reaches both.
        servers.split_off("node2").unwrap();
        servers
            .until("node1 takes over", || servers.try_run("node1", "mountpoint /srv/data").is_ok());
        client.wait_for_writes(servers);
        client.assert_nothing_lost(|| servers.run("node1", "cat /srv/data/ledger"));
    });
}
