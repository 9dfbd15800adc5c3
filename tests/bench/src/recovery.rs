//! The figures of the README: the outage of a virtual IP address after the loss of its node, with realistic BMCs.
//!
//! Each measurement has a new cluster, configured as is usual for its stack (`site`). Most of the time is spent
//! waiting, so several clusters run at once. None of them starts while another is measured.

mod site;

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use clap::ValueEnum;
use tests_lab::{ArpWatch, Cluster, NodeFault};

use crate::batch::measure_together;
use crate::config::VIP;
use crate::report::Report;
use crate::stack::{Stack, Stacks};
use site::{Layout, Site};

/// The time between the faults of clusters that run at once, so that their recoveries seldom coincide.
const STAGGER: Duration = Duration::from_secs(2);
/// How long the address must answer after a node is off. A power-off that the other node sent takes effect meanwhile.
const STABLE: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per measurement
    #[arg(long, default_value_t = 1)]
    runs: usize,
    /// Measure only these faults
    #[arg(long, value_delimiter = ',')]
    only: Vec<Fault>,
    /// Measure only these clusters
    #[arg(long, value_delimiter = ',')]
    clusters: Vec<Layout>,
    /// Number of clusters that run at once
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Seconds after which an address counts as not recovered
    #[arg(long, default_value_t = 150)]
    wait: u64,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

/// What happens to the node with the address.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Fault {
    /// The host is switched off; its BMC keeps running
    HostOff,
    /// The host has power and a link, but runs nothing and answers nothing
    KernelHung,
    /// The node cannot reach the other nodes; the client and the BMCs can reach all
    NetworkSplit,
    /// The host and its BMC lose power
    NoPower,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Fault::HostOff => "host off",
            Fault::KernelHung => "kernel hung",
            Fault::NetworkSplit => "network split",
            Fault::NoPower => "host and BMC without power",
        }
    }

    fn of_node(self) -> NodeFault {
        match self {
            Fault::HostOff => NodeFault::HostOff,
            Fault::KernelHung => NodeFault::KernelHung,
            Fault::NetworkSplit => NodeFault::NetworkSplit,
            Fault::NoPower => NodeFault::NoPower,
        }
    }
}

#[derive(Clone, Copy)]
struct Case {
    stack: Stack,
    layout: Layout,
    fault: Fault,
}

impl Case {
    fn name(self) -> String {
        format!("{}, {}", self.layout.name(), self.fault.name())
    }
}

enum Outcome {
    /// The longest time in which the address did not answer.
    Outage(Duration),
    NotRecovered,
    AllOff,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let faults = if args.only.is_empty() { Fault::value_variants() } else { &args.only };
    let layouts = if args.clusters.is_empty() { Layout::value_variants() } else { &args.clusters };
    let stacks = args.stacks.selected();
    let mut cases = Vec::new();
    for &fault in faults {
        for &layout in layouts {
            cases.extend(stacks.iter().map(|&stack| Case { stack, layout, fault }));
        }
    }

    let mut report = Report::default();
    let mut failures = 0;
    for run in 1..=args.runs {
        for batch in cases.chunks(args.jobs.into()) {
            eprintln!("{}, run {run} of {}", batch[0].fault.name(), args.runs);
            let outcomes = measure_together(
                batch,
                |case| Site::start(case.stack, case.layout, case.fault),
                |index, case, site| {
                    std::thread::sleep(STAGGER * index);
                    measure(site, case.fault, Duration::from_secs(args.wait))
                },
            );
            for (case, outcome) in batch.iter().zip(outcomes) {
                let name = case.name();
                match outcome {
                    Ok(Outcome::Outage(time)) => report.add_time(case.stack, &name, time),
                    Ok(Outcome::NotRecovered) => {
                        let name = format!("{name}: not recovered within {} s", args.wait);
                        report.add(case.stack, &name, "", 1.0);
                    }
                    Ok(Outcome::AllOff) => {
                        let count = if case.layout == Layout::Three { "all" } else { "both" };
                        report.add(case.stack, &format!("{name}: {count} nodes off"), "", 1.0);
                    }
                    Err(error) => {
                        eprintln!("{}, {name}: {error:#}", case.stack.name());
                        failures += 1;
                    }
                }
            }
        }
    }

    report.print(args.json);
    ensure!(failures == 0, "{failures} measurements failed");
    Ok(())
}

fn measure(site: &Site, fault: Fault, wait: Duration) -> anyhow::Result<Outcome> {
    let cluster = &*site.testbed;
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    ensure!(owner == site.owner, "the address is on {owner}, not on {}", site.owner);

    let since = Instant::now();
    fault.of_node().inject(cluster, &owner)?;
    while since.elapsed() < wait {
        std::thread::sleep(POLL);
        let events = cluster.nodes().iter().filter_map(|node| cluster.switched_off(node, since));
        let off_times: Vec<Instant> = events.map(|event| event.at).collect();
        if off_times.len() == cluster.nodes().len() {
            return Ok(Outcome::AllOff);
        }

        let Some(last_off) = off_times.into_iter().max() else { continue };
        let tenure = watch.tenures().pop().context("the address has answered before")?;
        if tenure.last > last_off.max(tenure.first) + STABLE {
            return outage(cluster, &watch, &owner, since).map(Outcome::Outage);
        }
    }
    Ok(Outcome::NotRecovered)
}

/// The longest gap in the answers. Checks that the address moved only after its owner was off.
fn outage(
    cluster: &Cluster,
    watch: &ArpWatch,
    owner: &str,
    since: Instant,
) -> anyhow::Result<Duration> {
    match &watch.tenures()[..] {
        [only] => Ok(only.gap),
        [old, new] => {
            let events = cluster.power_log().events();
            let off = events.iter().find(|e| e.host == owner && !e.on && e.at >= since);
            ensure!(
                off.is_some_and(|off| off.at < new.first),
                "the address moved while {owner} ran"
            );
            Ok((new.first - old.last).max(old.gap).max(new.gap))
        }
        tenures => bail!("the address was on several nodes: {tenures:?}"),
    }
}
