//! Runs seeds of the database simulator.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser;

/// Simulate a replicated database with random faults
#[derive(Parser)]
struct Arguments {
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

fn main() -> ExitCode {
    let Arguments { from, seeds, trace } = Arguments::parse();
    let (mut failed, mut commits, mut promotions, mut repairs) = (0, 0, 0, 0);
    for seed in from..from.saturating_add(seeds) {
        match tests_database::run(seed, None, trace) {
            Ok(world) => {
                commits += world.commits();
                promotions += world.promotions;
                repairs += world.repairs.len();
            }
            Err(error) => {
                failed += 1;
                println!("--from {seed} --trace: {error}");
            }
        }
    }
    println!("{commits} commits, {promotions} promotions, {repairs} rewinds and copies");
    println!("{} passed, {failed} failed", seeds - failed);
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
