//! The same generated disturbances on Systole and on Pacemaker: what each stopped, fenced or reset, and the outage
//! that a client saw.
//!
//! A seed determines a disturbance (`disturbance`). Both stacks get it at the same time, each in a new cluster with
//! the same configuration (`trial`), and their results are compared (`verdict`).

mod disturbance;
mod network;
mod trial;
mod verdict;

use std::path::PathBuf;

use anyhow::{Context, ensure};

use crate::batch::measure_together;
use crate::pacemaker;
use crate::stack::Stack;
use disturbance::Disturbance;
use verdict::{Comparison, Verdict};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Number of disturbances
    #[arg(long, default_value_t = 60)]
    count: u64,
    /// Apply the disturbances of these seeds instead
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["from", "count"])]
    seeds: Vec<u64>,
    /// Number of disturbances that run at once, each on two clusters
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Keep the daemons' logs in this directory
    #[arg(long)]
    logs: Option<PathBuf>,
    /// Give both stacks watchdogs; leaves out the disturbances of two nodes, and of a second link
    #[arg(long)]
    watchdogs: bool,
    /// Only print the disturbances
    #[arg(long)]
    list: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut seeds = args.seeds.clone();
    if seeds.is_empty() {
        seeds.extend(args.from..args.from.saturating_add(args.count));
    }
    let mut disturbances: Vec<Disturbance> = seeds.into_iter().map(Disturbance::draw).collect();
    if args.watchdogs {
        disturbances.retain(|drawn| drawn.nodes > 2 && drawn.kind != disturbance::Kind::OneLink);
    }
    if args.list {
        for disturbance in &disturbances {
            println!("{}: {disturbance}", disturbance.seed);
        }
        return Ok(());
    }

    pacemaker::check_daemons()?;
    if let Some(directory) = &args.logs {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
    }
    let comparisons = compare_all(args, &disturbances);
    print!("\n{}", verdict::summary(&comparisons));

    let failures = disturbances.len() - comparisons.len();
    ensure!(failures == 0, "{failures} measurements failed");
    let needless = comparisons.iter().filter(|row| row.verdict() == Verdict::NeedlessAction);
    let seeds: Vec<String> = needless.map(|row| row.seed.to_string()).collect();
    ensure!(seeds.is_empty(), "Systole acted needlessly; repeat with --seeds {}", seeds.join(","));
    Ok(())
}

/// Prints the comparisons as they complete, and returns those that could be measured.
fn compare_all(args: &Args, disturbances: &[Disturbance]) -> Vec<Comparison> {
    // Consecutive seeds have the same size. This order gives each batch a similar number of nodes.
    let mut queue = Vec::from_iter(disturbances);
    queue.sort_by_key(|disturbance| disturbance.kind.name());

    println!("| seed | disturbance | Pacemaker | Systole | verdict |\n|---|---|---|---|---|");
    let mut comparisons = Vec::new();
    for batch in queue.chunks(args.jobs.into()) {
        for (disturbance, result) in batch.iter().zip(compare(args, batch)) {
            match result {
                Ok(row) => {
                    let Comparison { seed, pacemaker, systole, .. } = &row;
                    println!(
                        "| {seed} | {disturbance} | {pacemaker} | {systole} | {} |",
                        row.verdict()
                    );
                    comparisons.push(row);
                }
                Err(error) => eprintln!("seed {}: {error:#}", disturbance.seed),
            }
        }
    }
    comparisons
}

/// Runs both stacks at once, so that they share the machine's load.
fn compare(args: &Args, batch: &[&Disturbance]) -> Vec<anyhow::Result<Comparison>> {
    let mut cases = Vec::new();
    for disturbance in batch {
        cases.extend([Stack::Systole, Stack::Pacemaker].map(|stack| (stack, *disturbance)));
    }
    let outcomes = measure_together(
        &cases,
        |(stack, disturbance)| trial::start(*stack, disturbance, args.watchdogs),
        |_, (_, disturbance), testbed| trial::measure(testbed, disturbance, args.logs.as_deref()),
    );

    let mut outcomes = outcomes.into_iter();
    let pair = |disturbance: &&Disturbance| {
        let [systole, pacemaker] = [(); 2].map(|()| outcomes.next().expect("one for each case"));
        Ok(Comparison {
            seed: disturbance.seed,
            kind: disturbance.kind,
            systole: systole.context("Systole")?,
            pacemaker: pacemaker.context("Pacemaker")?,
        })
    };
    batch.iter().map(pair).collect()
}
