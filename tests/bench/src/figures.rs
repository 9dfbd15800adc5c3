//! Recovery times after faults, and memory usage.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{Bmc, Lab, NodeFault, Postgresql};

use crate::config::{self, VIP};
use crate::failover::{Failover, Outage};
use crate::footprint;
use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::steps::{Events, STEPS, wall_ms};
use crate::testbed::Testbed;

/// The number of resources in the larger cluster.
const DUMMIES: usize = 50;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Case {
    /// All nodes start after all were off
    ColdStart,
    /// The owner of the address is put in standby
    PlannedMove,
    /// The owner is switched off; its BMC keeps running
    HostOff,
    /// The owner is cut off from the other nodes
    Partition,
    /// The owner receives nothing from the other nodes
    HearsNobody,
    /// The other nodes receive nothing from the owner
    IsNotHeard,
    /// Memory of the daemons
    Memory,
}

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per fault
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Measure only these cases
    #[arg(long, value_delimiter = ',')]
    only: Vec<Case>,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
    /// Use OpenIPMI's ipmi_sim as BMCs instead of the embedded ones
    #[arg(long)]
    ipmi_sim: bool,
    /// Resource agent for the virtual IP address
    #[arg(long, default_value = "ocf:systole:vip")]
    agent: String,
    /// Lines for the `totem` section of corosync.conf, such as "detection: fast"
    #[arg(long, default_value = "")]
    totem: String,
    /// Measure PostgreSQL on Systole, too (needs openipmi, postgresql-15 and resource-agents)
    #[arg(long)]
    postgresql: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    for stack in args.stacks.selected() {
        measure(args, stack, &mut report)?;
    }
    for run in (1..=args.runs).filter(|_| args.postgresql) {
        eprintln!("PostgreSQL, run {run} of {}", args.runs);
        let took = Postgresql::start()?.cut_power_of_primary()?.took;
        report.add_time(Stack::Systole, "PostgreSQL, primary switched off: writes again", took);
    }
    report.print(args.json);
    Ok(())
}

fn measure(args: &Args, stack: Stack, report: &mut Report) -> anyhow::Result<()> {
    let bmc = if args.ipmi_sim { Bmc::IpmiSim } else { Bmc::Embedded };
    let lab = Lab::cluster_with("figures", 3, &format!("{}\n", args.totem));
    let testbed = Testbed::start(stack, lab.bmc(bmc))?;
    testbed.configure(&config::fenced_vip(&testbed, &args.agent, &testbed.nodes()[0])?)?;
    testbed.wait_idle()?;
    let mut bench = Bench { testbed, report };
    let is_selected = |case: Case| args.only.is_empty() || args.only.contains(&case);
    for run in 1..=args.runs {
        eprintln!("{}, run {run} of {}", stack.name(), args.runs);
        if is_selected(Case::ColdStart) {
            bench.cold_start()?;
        }
        if is_selected(Case::PlannedMove) {
            bench.planned_move()?;
        }
        for (case, name) in [
            (Case::HostOff, "host off"),
            (Case::Partition, "partition"),
            (Case::HearsNobody, "hears nobody"),
            (Case::IsNotHeard, "is not heard"),
        ] {
            if is_selected(case) {
                bench.fault(case, name)?;
            }
        }
    }
    if is_selected(Case::Memory) {
        bench.memory("idle")?;
        bench.add_dummies()?;
        bench.memory(&format!("{DUMMIES} resources"))?;
    }
    Ok(())
}

/// A cluster of three with a VIP and a fence device for each node.
struct Bench<'a> {
    testbed: Testbed,
    report: &'a mut Report,
}

impl Bench<'_> {
    fn cold_start(&mut self) -> anyhow::Result<()> {
        let testbed = &self.testbed;
        testbed.nodes().iter().try_for_each(|node| testbed.power_off(node))?;
        testbed.boot_nodes()?;
        let watch = testbed.watch(VIP);
        let began = Instant::now();
        testbed.start_daemons()?;
        testbed.wait_owner(&watch, None);
        let first = watch.tenures().first().context("an owner")?.first;
        ensure!(first > began, "the address answers without daemons");
        self.report.add_time(testbed.stack, "cold start: VIP answers", first - began);
        testbed.wait_idle()?;
        for node in testbed.nodes() {
            let off = testbed.switched_off(node, began);
            ensure!(off.is_none(), "{node} was fenced at a cold start");
        }
        Ok(())
    }

    fn planned_move(&mut self) -> anyhow::Result<()> {
        let testbed = &self.testbed;
        let failover = Failover::watch(testbed);
        let owner = &failover.owner;
        let standby = |value| {
            let command =
                ["crm_attribute", "-N", owner, "-l", "forever", "-n", "standby", "-v", value];
            testbed.run(owner, &command)
        };
        let since = Instant::now();
        standby("on")?;
        let outage = failover.moved(testbed, since)?;
        standby("off")?;
        self.add_outage("planned move", &outage);
        self.testbed.wait_idle()
    }

    /// Injects a fault on the owner of the address and waits for the failover.
    fn fault(&mut self, case: Case, name: &str) -> anyhow::Result<()> {
        let testbed = &self.testbed;
        let failover = Failover::watch(testbed);
        let owner = &failover.owner;
        let events = Events::if_systole(testbed, testbed.another(&[owner]))?;
        let fault = match case {
            Case::Partition => NodeFault::CutOffFromPeers,
            Case::HearsNobody => NodeFault::ReceivesNothingFromPeers,
            Case::IsNotHeard => NodeFault::SendsNothingToPeers,
            _ => NodeFault::HostOff,
        };

        let (since, since_ms) = (Instant::now(), wall_ms());
        fault.inject(testbed, owner)?;
        let outage = failover.fenced(testbed, since)?;
        testbed.rejoin(owner)?;
        let steps = events.map(|events| events.steps(since_ms, owner, "vip")).unwrap_or_default();
        for (step, ms) in STEPS.iter().zip(steps) {
            if let Some(ms) = ms {
                let name = format!("{name}:   {step}");
                self.report.add_time(testbed.stack, &name, Duration::from_millis(ms));
            }
        }
        self.add_outage(name, &outage);
        Ok(())
    }

    fn add_outage(&mut self, name: &str, outage: &Outage) {
        let stack = self.testbed.stack;
        self.report.add_time(stack, &format!("{name}: VIP answers elsewhere"), outage.recovery);
        self.report.add_time(stack, &format!("{name}: VIP unreachable"), outage.unreachable);
    }

    fn memory(&mut self, when: &str) -> anyhow::Result<()> {
        for node in self.testbed.nodes() {
            let memory = footprint::memory(&self.testbed, node)?;
            for (kind, kib) in [("PSS", memory.pss), ("RSS", memory.rss)] {
                let name = format!("memory of a node's daemons, {when}: {kind}");
                self.report.add(self.testbed.stack, &name, "KiB", kib);
            }
        }
        Ok(())
    }

    fn add_dummies(&self) -> anyhow::Result<()> {
        let testbed = &self.testbed;
        testbed.configure(&config::dummies("ocf:systole:dummy", DUMMIES))?;
        testbed.poll("all resources have started", || {
            let started = testbed.status(&testbed.nodes()[0]).started;
            started.keys().filter(|id| id.starts_with("dummy")).count() == DUMMIES
        })?;
        testbed.wait_idle()
    }
}
