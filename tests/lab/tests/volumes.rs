//! Storage that fails over, in guests with the real DRBD and LVM. In each test a client writes throughout, and every
//! write that was acknowledged must survive.

mod application;
pub(crate) mod client;
mod comparison;
mod faults;
mod life_cycle;
mod recipes;
mod second_year;
mod shared_disk;
mod takeover;
mod total_loss;
mod upgrade;
mod watchdog;

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use tests_lab::{LabBuilder, ServerOptions, Servers};

use client::Client;

const MAKE_GROUP: &str = "vgcreate systole /dev/ubdb";

/// The disk that [`shared_disk_argument`] gives to all guests.
const SHARED_DISK: &str = "/dev/ubdd";

/// Drops the packets of the first volume, in the bridge between a host and its guest.
const CUT_LINK: &str = "nft 'table bridge replication { chain cut { type filter hook forward priority 0; \
    tcp dport 7788 drop; tcp sport 7788 drop; }; }'";
const REPAIR_LINK: &str = "nft delete table bridge replication";

/// Two nodes, each with an empty volume group.
fn start(lab: LabBuilder, options: &ServerOptions) -> Servers {
    let servers = Servers::start(lab, options).unwrap();
    for node in servers.nodes() {
        servers.run(node, MAKE_GROUP);
    }
    servers
}

/// Creates an empty disk in `directory`, and returns the kernel argument that attaches it as [`SHARED_DISK`].
fn shared_disk_argument(directory: &Path) -> String {
    let disk = directory.join("shared");
    File::create(&disk).unwrap().set_len(32 << 30).unwrap();
    format!("ubd3c={}", disk.display())
}

/// Waits until every volume has two current copies, and the cluster is idle.
#[track_caller]
fn wait_healthy(servers: &Servers) {
    servers.until("all volumes are healthy", || {
        let volumes = servers.query("node1", "volume list").unwrap_or_default();
        volumes.as_array().is_some_and(|all| all.iter().all(|volume| volume["state"] == "healthy"))
    });
    servers.run("node1", "crm_resource --wait --timeout 500s");
}

/// Whether `systole readiness` says that a resource can fail over.
fn is_ready(servers: &Servers, node: &str, resource: &str) -> anyhow::Result<bool> {
    let readiness = servers.try_run(node, "systole readiness || test $? = 190")?;
    let verdict = format!("{resource}: can fail over");
    Ok(readiness.lines().any(|line| line.trim_start().starts_with(&verdict)))
}

/// Makes DRBD copy the whole volume `data` to a node again, so slowly that it outlasts the test's next steps.
fn begin_slow_sync(servers: &Servers, target: &str) {
    servers.run(
        target,
        "drbdsetup disk-options $(drbdadm sh-minor data) --c-plan-ahead=0 --resync-rate=40K
        drbdadm invalidate data",
    );
}

/// Restores the configured speed.
const SYNC_AT_FULL_SPEED: &str = "drbdadm adjust data";

/// A script that succeeds on a node that has mounted `directory`.
fn is_mounted(directory: &str) -> String {
    format!("grep -q ' {directory} ' /proc/mounts")
}

/// The node that has mounted a directory. Waits until there is one.
#[track_caller]
fn home_of<'a>(servers: &'a Servers, directory: &str) -> &'a str {
    home_by(servers, &is_mounted(directory))
}

/// The node on which the script `is_home` succeeds. Waits until there is one.
#[track_caller]
fn home_by<'a>(servers: &'a Servers, is_home: &str) -> &'a str {
    let mut home = None;
    servers.until(&format!("this succeeds on a node: {is_home}"), || {
        let mut nodes = servers.nodes().iter().filter(|node| servers.is_on(node).unwrap());
        home = nodes.find(|node| servers.try_run(node, is_home).is_ok());
        home.is_some()
    });
    home.unwrap()
}

/// Moves everything away from the node that has mounted `directory`, and lets that node take part again.
fn switch_over(servers: &Servers, client: &Client, directory: &str) {
    switch_over_by(servers, client, &is_mounted(directory));
}

/// Like [`switch_over`], for the node on which the script `is_home` succeeds.
fn switch_over_by(servers: &Servers, client: &Client, is_home: &str) {
    let old = home_by(servers, is_home);
    let power_cuts = servers.power_cuts();

    servers.run(old, &format!("systole node standby {old} --wait=500"));
    client.wait_for_writes(servers);
    assert_ne!(home_by(servers, is_home), old);

    servers.run(old, &format!("systole node unstandby {old} --wait=500"));
    assert_eq!(servers.power_cuts(), power_cuts, "no node is fenced");
}

/// Cuts the power of the node that has mounted `directory`. It stays off until the other node serves the client.
/// Returns how long that took.
fn fail_over(servers: &Servers, client: &Client, directory: &str) -> Duration {
    fail_over_by(servers, client, &is_mounted(directory))
}

/// Like [`fail_over`], for the node on which the script `is_home` succeeds.
fn fail_over_by(servers: &Servers, client: &Client, is_home: &str) -> Duration {
    let old = home_by(servers, is_home);
    let survivor = servers.another(&[old]);

    servers.power_off(old).unwrap();
    let outage = client.wait_for_writes(servers);
    println!("the client writes again {outage:.0?} after the power cut");
    assert_eq!(home_by(servers, is_home), survivor);

    servers.power_on(old).unwrap();
    servers.wait_members();
    outage
}
