//! Faults of one node: the outage that clients saw, and whether Systole's own reports agreed with them.
//!
//! Every measurement has a new cluster, with all services on one node. A fault lasts until the node is fenced, or to the
//! end. A report that disagrees with the clients fails the run.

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
use kinds::Case;
use site::{Layout, Manager, Site};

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
    faults: Vec<Case>,
    /// Systole's clusters. Its peers always have three nodes
    #[arg(long, value_delimiter = ',', default_value = "three-nodes,pair-with-witness")]
    layouts: Vec<Layout>,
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
    let faults = if args.faults.is_empty() { Case::value_variants() } else { &args.faults };

    println!("| fault | stack | address | container | database | health | incident |");
    println!("|---|---|---|---|---|---|---|");
    let mut errors = 0;
    let mut disagreements = 0;
    for &fault in faults {
        for (manager, layout) in args.clusters_for(fault) {
            let stack = match layout {
                Layout::ThreeNodes => format!("{manager:?}"),
                Layout::PairWithWitness => format!("{manager:?}, pair"),
            };
            match measure(args, (manager, layout), fault) {
                Ok(row) => {
                    println!("| {} | {stack} | {} |", fault.name(), row.cells.join(" | "));
                    disagreements += usize::from(!row.agrees);
                }
                Err(error) => {
                    eprintln!("{}, {stack}: {error:#}", fault.name());
                    errors += 1;
                }
            }
        }
    }

    ensure!(errors == 0, "{errors} measurements failed");
    ensure!(disagreements == 0, "in {disagreements} rows, a report disagrees with the clients");
    Ok(())
}

impl Args {
    fn clusters_for(&self, fault: Case) -> Vec<(Manager, Layout)> {
        let mut clusters = Vec::new();
        for &manager in self.stacks.iter().filter(|manager| fault.applies_to(**manager)) {
            let layouts =
                if manager == Manager::Systole { &self.layouts[..] } else { &[Layout::ThreeNodes] };
            clusters.extend(layouts.iter().map(|layout| (manager, *layout)));
        }
        clusters
    }
}

struct Row {
    cells: Vec<String>,
    /// Health and the incidents agree with the clients.
    agrees: bool,
}

fn measure(args: &Args, (manager, layout): (Manager, Layout), fault: Case) -> anyhow::Result<Row> {
    let disks = Vec::from_iter(fault.disk(manager));
    let site = match manager {
        Manager::Systole => Site::systole(layout, &disks)?,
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
    let cell = |outage: &Option<Outage>| outage.as_ref().map(Outage::to_string).unwrap_or_default();
    let mut row = Row { cells: outages.iter().map(cell).collect(), agrees: true };
    if manager == Manager::Systole {
        let any = Outage::union(outages.iter().flatten());
        let of_incidents = reports::judge_incidents(&site, &any)?;
        for verdict in [reports::judge_health(began, &health, &any), of_incidents] {
            row.cells.push(verdict.to_string());
            row.agrees &= verdict.agrees;
        }
    }

    if args.verbose || !row.agrees {
        eprintln!("==== {}\n{}", fault.name(), site.logs());
    }
    clients.check_rows(&site, began)?;
    Ok(row)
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
