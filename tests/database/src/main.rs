//! Runs seeds of the database simulator.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use tests_database::model::{self, Bounds};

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
    /// Check all orders of events within these bounds, instead of running seeds
    #[arg(long, value_parser = bounds_parser(), conflicts_with_all = ["family", "from", "seeds", "trace"])]
    model: Option<Bounds>,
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

fn bounds_parser() -> impl TypedValueParser<Value = Bounds> {
    let names = PossibleValuesParser::new(Bounds::ALL.map(|bounds| bounds.name));
    names.try_map(|name| Bounds::ALL.into_iter().find(|one| one.name == name).ok_or("unknown name"))
}

fn check_model(bounds: Bounds) -> ExitCode {
    match model::check(bounds, &[]) {
        Ok(states) => {
            println!("{states} states, no violation");
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn main() -> ExitCode {
    let Arguments { family, from, seeds, trace, model } = Arguments::parse();
    if let Some(bounds) = model {
        return check_model(bounds);
    }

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
