//! A host is switched off in a cluster of two nodes. `recovery` measures an address without a witness.
//!
//! Each stack has its own witness, on the client's host. All timeouts have their defaults.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{Bmc, CLIENT, Cluster, Database, Lab, LabBuilder, Writers};

use crate::failover::Failover;
use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::testbed::Testbed;
use crate::{config, database};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per measurement
    #[arg(long, default_value_t = 3)]
    runs: usize,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Arbiter {
    TwoNode,
    Witness,
}

impl Arbiter {
    fn name(self) -> &'static str {
        match self {
            Arbiter::TwoNode => "no witness",
            Arbiter::Witness => "witness",
        }
    }

    fn configure(self, lab: LabBuilder) -> LabBuilder {
        match self {
            Arbiter::TwoNode => lab,
            Arbiter::Witness => with_witness(lab),
        }
    }
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let stacks = args.stacks.selected();
    let mut report = Report::default();
    for run in 1..=args.runs {
        for &stack in &stacks {
            eprintln!("{}, run {run} of {}", stack.name(), args.runs);
            report.add_time(stack, "witness: until the VIP answers", address_outage(stack)?);
        }
        for arbiter in [Arbiter::TwoNode, Arbiter::Witness] {
            eprintln!("{}, run {run} of {}", arbiter.name(), args.runs);
            if stacks.contains(&Stack::Systole) {
                let name = format!("{}: PostgreSQL without writes", arbiter.name());
                report.add_time(Stack::Systole, &name, database_outage(arbiter)?);
            }
        }
    }
    report.print(args.json);
    Ok(())
}

pub(crate) fn with_witness(lab: LabBuilder) -> LabBuilder {
    lab.witness_with("votes: 1", "tls: off")
}

/// Starts the witness, and returns once both nodes have its vote.
pub(crate) fn start_witness(cluster: &Cluster, stack: Stack) -> anyhow::Result<()> {
    let witness = match stack {
        Stack::Systole => "exec systole witness --tls=off",
        Stack::Pacemaker => "mkdir -p /run/corosync-qnetd; exec corosync-qnetd -f -s off",
    };
    cluster.spawn(CLIENT, &["sh", "-c", witness])?;
    if stack == Stack::Pacemaker {
        for node in cluster.nodes() {
            let client = "mkdir -p /run/corosync-qdevice; exec corosync-qdevice -f";
            cluster.spawn(node, &["sh", "-c", client])?;
        }
    }

    let has_vote = |node: &String| {
        cluster
            .sh(node, "corosync-quorumtool -s")
            .is_ok_and(|text| text.matches("A,V,").count() == 2)
    };
    ensure!(
        Database::holds_soon(|| cluster.nodes().iter().all(has_vote)),
        "the witness does not vote"
    );
    Ok(())
}

/// The node with the address is not the DC, as in the benchmark with three nodes.
fn address_outage(stack: Stack) -> anyhow::Result<Duration> {
    let lab = Arbiter::Witness.configure(Lab::cluster("two-nodes", 2).bmc(Bmc::Embedded));
    let testbed = Testbed::start(stack, lab)?;
    start_witness(&testbed, stack)?;

    let dc = testbed.wait_ready()?;
    let owner = testbed.another(&[&dc]);
    testbed.configure(&config::fenced_vip(&testbed, "ocf:heartbeat:IPaddr2", owner)?)?;
    let failover = Failover::watch(&testbed);
    testbed.wait_idle()?;

    let began = Instant::now();
    testbed.power_off(&failover.owner)?;
    Ok(failover.fenced(&testbed, began)?.recovery)
}

fn database_outage(arbiter: Arbiter) -> anyhow::Result<Duration> {
    let mut db = Database::without_database(arbiter.configure(Database::lab("two-nodes-db", 2)))?;
    if arbiter == Arbiter::Witness {
        start_witness(&db, Stack::Systole)?;
    }
    database::create(&db)?;
    db.sql("node1", Writers::TABLE)?;
    db.start_writers(1, database::PAUSE)?;
    let primary = db.wait_redundant();
    db.settle();

    let began = Instant::now();
    db.power_off(&primary)?;
    db.wait_for_writes();
    let outage = db.writers().longest_gap(began);

    let lost = db.lost(db.another(&[&primary])).context("the rows cannot be read")?;
    ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
    Ok(outage)
}
