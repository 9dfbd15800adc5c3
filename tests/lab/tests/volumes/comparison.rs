//! The failover of a volume, and of the same resources under Pacemaker in the same guests.

use std::time::Duration;

use tests_lab::{BMC_PASSWORD, ServerOptions, Servers, UNPACKED};

use super::client::{Client, ledger_resource, write_to_any_node};
use super::{fail_over, home_of, start};

const DIRECTORY: &str = "/srv/data";
/// One for each node, because the loss of the node that would win a fence race takes longer.
const POWER_CUTS: usize = 2;

/// Prints the times for the manual.
#[test]
#[ignore = "needs root and packages"]
fn systole_and_pacemaker_fail_over_the_same_resources() {
    let servers = &start(
        Servers::lab("comparison", 2).guest_kernel(tests_lab::Kernel::Debian12),
        &ServerOptions::default(),
    );
    servers.run("node1", "systole volume create data --size 64M");
    let create = format!("systole resource create {} --volume data", ledger_resource(DIRECTORY));
    servers.run("node1", &create);

    let write = |number| write_to_any_node(servers, number);
    Client::during(write, |client| {
        println!("Systole: {:.1?}", outages(servers, client));
        change_to_pacemaker(servers);
        println!("Pacemaker: {:.1?}", outages(servers, client));
    });
}

/// The time from the power cut of each node to the next acknowledged write.
fn outages<'a>(servers: &'a Servers, client: &Client) -> Vec<(&'a str, Duration)> {
    let outage = |_| {
        wait_ready(servers);
        client.wait_for_writes(servers);
        let outage = fail_over(servers, client, DIRECTORY);

        let home = home_of(servers, DIRECTORY);
        client.assert_nothing_lost(|| servers.run(home, "cat /srv/data/ledger"));
        (servers.another(&[home]), outage)
    };
    (0..POWER_CUTS).map(outage).collect()
}

/// Uses only the tools that both have.
fn wait_ready(servers: &Servers) {
    servers.until("both nodes can be promoted", || {
        let cib = servers.try_run("node1", "cibadmin --query").unwrap_or_default();
        let scores = cib.matches(r#"name="master-data-drbd" value="10000""#).count();
        scores == 2 && !cib.contains("drbd-fence-by-handler")
    });
    servers.run("node1", "crm_resource --wait --timeout 500s");
}

fn change_to_pacemaker(servers: &Servers) {
    wait_ready(servers);
    // Not every build of Pacemaker has secret parameters.
    let save = format!(
        "for part in resources constraints op_defaults; do cibadmin -Q -o $part >/root/$part.xml; done
        sed -i '/name=.password. /s,lrm://,{BMC_PASSWORD},; s,lrm://,TheSecretOfThisTest,' /root/resources.xml"
    );
    servers.run("node1", &save);
    servers.run("node1", "systole resource disable data-disk-clone --wait=500");

    let install = include_str!("../../guests/pacemaker.sh");
    for node in servers.nodes() {
        servers.run(node, "systole cluster stop --force");
        servers.run(node, &format!("set -- {UNPACKED}\n{install}"));
    }
    for node in servers.nodes() {
        servers.power_off(node).unwrap();
    }
    servers.power_on_nodes().unwrap();
    servers.wait_members();

    // Without the delay, the nodes could power each other off in a split.
    let restore = "crm_attribute -n stonith-action -v off; crm_attribute -n stop-all-resources -v true
        for part in op_defaults resources constraints; do cibadmin -M -c -o $part -x /root/$part.xml; done
        crm_resource -r fence-node1 -p pcmk_delay_base -v 15s
        crm_attribute -n stop-all-resources -D";
    servers.until("Pacemaker has a DC", || {
        servers.try_run("node1", "cibadmin -Q | grep dc-uuid").is_ok()
    });
    servers.until("Pacemaker has the resources", || servers.try_run("node1", restore).is_ok());
}
