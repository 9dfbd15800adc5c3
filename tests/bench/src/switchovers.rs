//! Switchovers behind PgBouncer, as seen by clients that never retry.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{Database, PgBouncer};

use crate::report::Report;

const STACK: &str = "Systole";
/// How many of the clients' errors are printed.
const ERRORS_SHOWN: usize = 20;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of switchovers
    #[arg(long, default_value_t = 100)]
    count: u32,
    /// Transactions per second
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let db = Database::without_database(Database::lab("bench-pooler", 3))?;
    crate::database::create(&db)?;
    let pooler = PgBouncer::start(&db, 6432)?;
    PgBouncer::register(&db, &[&pooler])?;

    let clients = pooler.start_clients(&db, args.rate)?;
    clients.wait_for_commits()?;
    let began = Instant::now();

    let mut report = Report::default();
    for number in 1..=args.count {
        let primary = redundant_primary(&db)?;
        let successor = node_after(&db, &primary)?;

        let since = Instant::now();
        db.run(&primary, &format!("systole database switchover pg --to {successor}"))?;
        clients.wait_for_commits().with_context(|| db.logs())?;

        let pause = clients.longest_wait(since);
        let errors = clients.errors().len();
        eprintln!("switchover {number} of {}: {pause:.2?}, {errors} errors so far", args.count);
        report.add_time(STACK, "pause (slowest transaction of a switchover)", pause);
    }

    let primary = redundant_primary(&db)?;
    clients.wait_for_commits()?;
    let rate = clients.commits() as f64 / began.elapsed().max(Duration::from_secs(1)).as_secs_f64();
    let errors = clients.errors();
    let lost = clients.lost(&db, &primary)?;

    report.add(STACK, "transactions per second", "", rate);
    report.add(STACK, "errors", "", errors.len() as f64);
    report.add(STACK, "lost rows", "", lost.len() as f64);
    report.print(args.json);

    let shown = &errors[..errors.len().min(ERRORS_SHOWN)];
    ensure!(errors.is_empty(), "the clients saw {} errors:\n{}", errors.len(), shown.join("\n"));
    ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
    Ok(())
}

fn redundant_primary(db: &Database) -> anyhow::Result<String> {
    let mut primary = None;
    Database::holds_soon(|| {
        primary = db.redundant_primary();
        primary.is_some()
    });
    primary.with_context(|| format!("not in time: redundancy\n{}", db.logs()))
}

/// Each node gets its turn, so that the switchovers also begin and end on the DC.
fn node_after<'a>(db: &'a Database, node: &str) -> anyhow::Result<&'a str> {
    let nodes = db.nodes();
    let index = nodes.iter().position(|name| name == node).context("an unknown primary")?;
    Ok(&nodes[(index + 1) % nodes.len()])
}
