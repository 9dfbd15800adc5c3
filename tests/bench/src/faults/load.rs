//! The counterpart of the faults: hosts that are only busy must keep their services.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::{CLIENT, Database};

use super::clients::Clients;
use super::site::{Layout, Site};

const SPIN: &str = "while :; do :; done";
/// Keeps the disk of the database and the cluster's state busy with large writes.
const WRITE: &str = "while :; do dd if=/dev/zero of=/var/lib/postgresql/load bs=4M count=64 oflag=direct conv=fsync,notrunc; done";
const CHANGE: &str =
    "while sleep 10; do crm_attribute -t rsc_defaults -n description -v $(date +%s); done";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Duration of the load
    #[arg(long, default_value_t = 60)]
    minutes: u64,
    /// Busy loops on each node
    #[arg(long, default_value_t = 2)]
    loops: u32,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let site = Site::systole(Layout::ThreeNodes, &[])?;
    let pgbench = format!("pgbench -U postgres -h {} postgres", Database::ADDRESS);
    site.sh(CLIENT, &format!("{pgbench} --initialize --scale=2"))?;
    let clients = Clients::start(&site)?;

    let began = Instant::now();
    for node in site.nodes() {
        site.spawn(node, &["sh", "-c", WRITE])?;
        for _ in 0..args.loops {
            site.spawn(node, &["sh", "-c", SPIN])?;
        }
    }
    site.spawn(site.observer(), &["sh", "-c", CHANGE])?;
    let transactions = format!("while sleep 1; do {pgbench} --client=4 --time=60; done");
    site.spawn(CLIENT, &["sh", "-c", &transactions])?;

    for minute in 1..=args.minutes {
        std::thread::sleep((began + Duration::from_secs(60 * minute)) - Instant::now());
        let fenced = site.fenced(began);
        ensure!(fenced.is_empty(), "{fenced:?} fenced in minute {minute}\n{}", site.logs());

        let incidents: Vec<serde_json::Value> =
            serde_json::from_value(site.json(site.observer(), "incident list")?)?;
        let mut interrupted =
            incidents.iter().filter_map(|one| one["resources"].as_array()).flatten();
        let has_moved = interrupted.any(|one| one["to"].is_string() && one["to"] != one["from"]);
        ensure!(!has_moved, "a service failed over in minute {minute}\n{}", site.logs());

        let load = std::fs::read_to_string("/proc/loadavg")?;
        eprintln!("minute {minute}: {} incidents; load {}", incidents.len(), load.trim());
    }

    clients.check_rows(&site, began)?;
    println!("No fence and no failover in {} minutes.", args.minutes);
    for (name, outage) in ["address", "container", "database"].iter().zip(clients.outages(began)) {
        let gaps = outage.unwrap_or_default().gaps;
        let longest = gaps.iter().map(|gap| gap.end - gap.start).max().unwrap_or_default();
        println!("{name}: at most {longest:.1?} without a prompt answer");
    }
    print!("{}", site.ok(site.observer(), "incident list")?);
    Ok(())
}
