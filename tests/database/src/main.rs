//! Runs seeds of the database simulator.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::{Parser, ValueEnum};

/// Simulate a replicated database with random faults
#[derive(Parser)]
struct Arguments {
    /// The kind of run
    #[arg(long, value_enum, default_value_t = Family::Faults)]
    family: Family,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// The number of seeds
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// Print what happens
    #[arg(long)]
    trace: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Family {
    /// Overlapping faults, stalls, and nodes that lose data
    Faults,
    /// Special standbys and a pooler
    Special,
    /// Restores from a backup
    Restores,
}

fn main() -> ExitCode {
    let Arguments { family, from, seeds, trace } = Arguments::parse();
    let (mut failed, mut commits, mut promotions, mut repairs) = (0, 0, 0, 0);
    let (mut pauses, mut restored, mut undone) = (0, 0, 0);
    for seed in from..from.saturating_add(seeds) {
        let result = match family {
            Family::Faults => tests_database::run(seed, None, trace),
            Family::Special => tests_database::run_special(seed, trace),
            Family::Restores => tests_database::run_restores(seed, trace),
        };
        match result {
            Ok(world) => {
                commits += world.commits();
                promotions += world.promotions;
                repairs += world.repairs.len();
                pauses += world.pauses();
                restored += world.restore_counts().0;
                undone += world.restore_counts().1;
            }
            Err(error) => {
                failed += 1;
                println!("--from {seed} --trace: {error}");
            }
        }
    }
    println!("{commits} commits, {promotions} promotions, {repairs} rewinds and copies");
    println!("{pauses} pauses of the pooler, {restored} completed and {undone} failed restores");
    println!("{} passed, {failed} failed", seeds - failed);
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
