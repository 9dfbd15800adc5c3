//! The upgrade of a pair with a witness and a volume.

use std::path::Path;

use tests_lab::{CLIENT, ServerOptions, Servers};

use super::client::{Client, ledger_resource, write_to_any_node};
use super::{MAKE_GROUP, fail_over, wait_healthy};
use crate::releases::programs;

const DIRECTORY: &str = "/srv/data";
const INSTALLED: &str = "/usr/sbin/systole";

#[test]
#[ignore = "needs root and packages"]
fn a_pair_of_an_earlier_version_keeps_its_writes_and_fences_while_it_is_mixed() {
    let [earlier, current] = programs();
    let lab = Servers::lab_of("volume-upgrade", 2, Path::new(INSTALLED));
    let options = ServerOptions { program: Some(earlier.clone()), ..ServerOptions::default() };
    let servers =
        &Servers::build(lab.witness_with("timeout: 10000", "tls: off"), &options).unwrap();
    servers.spawn(CLIENT, &[earlier.to_str().unwrap(), "witness", "--tls=off"]).unwrap();
    servers.power_on_nodes().unwrap();
    servers.wait_members();

    for node in servers.nodes() {
        servers.add_fence_device(node);
        servers.run(node, MAKE_GROUP);
    }
    let create = format!(
        "systole property set stonith-action=off; systole resource op defaults timeout=120s
         systole volume create data --size 64M
         systole resource create {} --volume data",
        ledger_resource(DIRECTORY)
    );
    servers.run("node1", &create);

    let upgrade = |node: &str| {
        let power_cuts = servers.power_cuts();
        let script = format!(
            "ln -sfn {} {INSTALLED}; sync; systole cluster stop; flock /run/systole/systole.lock true
             setsid sh /var/lib/lab/daemon >/dev/console 2>&1 &",
            current.display()
        );
        servers.run(node, &script);
        servers.wait_members();
        wait_healthy(servers);
        assert_eq!(servers.power_cuts(), power_cuts, "the upgrade fences no node");
    };

    Client::during(
        |number| write_to_any_node(servers, number),
        |client| {
            client.wait_for_writes(servers);
            wait_healthy(servers);
            upgrade("node1");

            // Each version fences the other one.
            for _ in 0..2 {
                fail_over(servers, client, DIRECTORY);
                wait_healthy(servers);
            }

            upgrade("node2");
            client.wait_for_writes(servers);
            client.assert_nothing_lost(|| servers.run("node1", "cat /srv/data/ledger"));
        },
    );
}
