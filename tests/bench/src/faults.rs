//! Faults of one node: the outage that clients saw, and whether Systole's own reports agreed with them.
//!
//! Every measurement has a new cluster of three nodes, with all services on one of them. A fault lasts until the
//! node is fenced, or to the end.

mod clients;
pub(crate) mod differential;
pub(crate) mod endurance;
mod kinds;
pub(crate) mod load;
mod reports;
mod site;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::ValueEnum;

use clients::{Clients, Outage};
use kinds::Fault;
use site::{Manager, Site};

/// How long a fault is watched if no client notices it.
const WATCH_MIN: Duration = Duration::from_secs(25);
/// A measurement ends when all services have answered for this time since their last outage.
const QUIET: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The programs to measure
    #[arg(long, value_delimiter = ',', default_value = "systole,pacemaker,patroni")]
    stacks: Vec<Manager>,
    /// The faults to apply [default: all]
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// Seconds after which an outage is reported as not over
    #[arg(long, default_value_t = 60)]
    limit: u64,
    /// Path of `patroni`
    #[arg(long, default_value = "/usr/bin/patroni")]
    patroni: PathBuf,
    /// Path of `etcd`, for Patroni
    #[arg(long, default_value = "/usr/bin/etcd")]
    etcd: PathBuf,
    /// Print the logs after each measurement
    #[arg(long)]
    verbose: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    ensure!(
        !args.stacks.contains(&Manager::Patroni) || args.patroni.exists(),
        "{} is missing: give --patroni, or choose other --stacks",
        args.patroni.display()
    );
    let faults = if args.faults.is_empty() { Fault::value_variants() } else { &args.faults };

    println!("| fault | stack | address | container | database | health | incident |");
    println!("|---|---|---|---|---|---|---|");
    let mut errors = 0;
    for &fault in faults {
        for &manager in args.stacks.iter().filter(|manager| fault.applies_to(**manager)) {
            match measure(args, manager, fault) {
                Ok(cells) => println!("| {} | {manager:?} | {} |", fault.name(), cells.join(" | ")),
                Err(error) => {
                    eprintln!("{}, {manager:?}: {error:#}", fault.name());
                    errors += 1;
                }
            }
        }
    }
    ensure!(errors == 0, "{errors} measurements failed");
    Ok(())
}

fn measure(args: &Args, manager: Manager, fault: Fault) -> anyhow::Result<Vec<String>> {
    let disks = Vec::from_iter(fault.disk(manager));
    let site = match manager {
        Manager::Systole => Site::systole(&disks)?,
        Manager::Pacemaker => Site::pacemaker(&disks)?,
        Manager::Patroni => Site::patroni(&disks, &args.patroni, &args.etcd)?,
    };
    if manager == Manager::Systole {
        reports::wait_for_no_problem(&site)?;
    }
    let clients = Clients::start(&site)?;

    let began = Instant::now();
    let health = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| watch(args, &site, &clients, began));
        fault.cause(&site)?;
        watcher.join().expect("the watcher does not panic")
    })?;

    let outages = clients.outages(began);
    let mut cells: Vec<String> = outages
        .iter()
        .map(|outage| outage.as_ref().map(Outage::to_string).unwrap_or_default())
        .collect();
    if manager == Manager::Systole {
        let any = Outage::union(outages.iter().flatten());
        cells.push(reports::judge_health(began, &health, &any));
        cells.push(reports::judge_incidents(&site, &any)?);
    }
    if args.verbose {
        eprintln!("==== {}\n{}", fault.name(), site.logs());
    }
    clients.check_rows(&site, began)?;
    Ok(cells)
}

/// Polls the health until the measurement ends.
fn watch(
    args: &Args,
    site: &Site,
    clients: &Clients,
    began: Instant,
) -> anyhow::Result<Vec<reports::Sample>> {
    let mut health = Vec::new();
    while began.elapsed().as_secs() < args.limit && !is_over(began, clients) {
        std::thread::sleep(POLL);
        if site.manager == Manager::Systole {
            health.push(reports::health(site)?);
        }
    }
    Ok(health)
}

fn is_over(began: Instant, clients: &Clients) -> bool {
    let any = Outage::union(clients.outages(began).iter().flatten());
    began.elapsed() >= WATCH_MIN && any.gaps.last().is_none_or(|gap| gap.end.elapsed() >= QUIET)
}
