//! The speed of the tools and of CIB changes.
//!
//! The tools of both stacks run on a CIB in a file and on one of three simulated hosts. Systole
//! acknowledges a change of the configuration once a majority of the nodes has it on disk.

mod changes;
mod commands;
mod times;

use std::sync::Arc;
use std::time::Instant;

use anyhow::ensure;
use cib_model::{Model, Time};
use cib_xml::Doc;
use serde_json::json;
use tests_lab::{Bmc, Lab};

use crate::footprint::cpu_time;
use crate::policy::shape::{Shape, State};
use crate::stack::{Stack, Stacks};
use crate::steps::client_of;
use crate::testbed::Testbed;
use changes::{KINDS, change, fill};
use times::{Times, ms};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per tool
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Number of changes per measurement
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(100..))]
    changes: u32,
    /// Sizes of the CIBs that are changed, in kB
    #[arg(long, default_values_t = [10, 1000], value_delimiter = ',')]
    sizes: Vec<usize>,
    /// The number of changes in flight; with one, the client waits for each
    #[arg(long, default_values_t = [1, 20], value_delimiter = ',',
          value_parser = clap::value_parser!(u16).range(1..))]
    under_way: Vec<u16>,
    /// Only make the kind of change whose name contains this
    #[arg(long, default_value = "")]
    only: String,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON instead of tables
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let stacks = args.stacks.selected();
    ensure!(stacks.contains(&Stack::Systole), "this benchmark always measures Systole");
    let with_baseline = stacks.contains(&Stack::Pacemaker);
    let runs = usize::from(args.runs);
    let start = |stack| Testbed::start(stack, Lab::cluster("tools", 3).bmc(Bmc::None));
    let reading = read_large()?;
    let files = commands::on_files(runs, with_baseline)?;
    let baseline = match with_baseline {
        true => commands::on_cluster(&start(Stack::Pacemaker)?, runs)?,
        false => Vec::new(),
    };
    let cluster = start(Stack::Systole)?;
    let node = cluster.nodes()[0].clone();
    let mut live = commands::on_cluster(&cluster, runs)?;
    for (ours, baseline) in live.iter_mut().zip(baseline) {
        ours.other = Some(baseline.quantile(50));
    }
    let mut changes = Vec::new();
    for size in args.sizes.iter().map(|kb| kb * 1000) {
        for kind in KINDS.into_iter().filter(|(name, _)| name.contains(&args.only)) {
            for window in args.under_way.iter().map(|n| usize::from(*n)) {
                let client = &mut client_of(&cluster, &node)?;
                fill(client, size)?;
                let before = cpu_time(&cluster)?;
                let mut times = change(client, kind, size, window, args.changes)?;
                times.cpu = cpu_time(&cluster)?.saturating_sub(before);
                changes.push(times);
            }
        }
    }
    if args.json {
        let list = |times: &[Times]| times.iter().map(Times::json).collect::<Vec<_>>();
        let [bytes, parse, validate, index] = reading;
        println!(
            "{:#}",
            json!({
                "reading": {
                    "bytes": bytes, "parse_ms": parse, "validate_ms": validate, "index_ms": index,
                },
                "files": list(&files), "tools": list(&live), "changes": list(&changes),
            })
        );
        return Ok(());
    }
    let [bytes, parse, validate, index] = reading;
    println!(
        "a CIB of {:.1} MB: parsed in {parse:.1} ms, validated in {validate:.1} ms, indexed in \
         {index:.1} ms, together {:.1} ms\n",
        bytes / 1e6,
        parse + validate + index
    );
    print_tools("tools with a CIB in a file", &files);
    print_tools("tools on a running node", &live);
    let width = changes.iter().map(|times| times.name.len()).max().unwrap_or_default();
    println!(
        "{:width$}  {:>9}  {:>9}  {:>9}  {:>15}",
        "changes", "a second", "median ms", "p99 ms", "daemons' cpu ms"
    );
    for times in &changes {
        let (median, p99) = (ms(times.quantile(50)), ms(times.quantile(99)));
        println!(
            "{:width$}  {:9.0}  {median:9.2}  {p99:9.2}  {:15.2}",
            times.name,
            times.per_second(),
            ms(times.cpu_each())
        );
    }
    Ok(())
}

fn print_tools(title: &str, tools: &[Times]) {
    let width = tools.iter().map(|times| times.name.len()).max().unwrap_or_default();
    let width = width.max(title.len());
    println!("{title:width$}  {:>9}  {:>9}  {:>19}", "median ms", "p99 ms", "Pacemaker median ms");
    for times in tools {
        let (median, p99) = (times.quantile(50), times.quantile(99));
        let other = times.other.map_or("-".to_owned(), |other| format!("{:.2}", ms(other)));
        println!("{:width$}  {:9.2}  {:9.2}  {other:>19}", times.name, ms(median), ms(p99));
    }
    println!();
}

/// The size in bytes of a CIB of about 8 MB, and the milliseconds for each phase of loading it.
fn read_large() -> anyhow::Result<[f64; 4]> {
    let shape = Shape {
        nodes: 16,
        resources: 740,
        state: State::NodeLost,
        spread: None,
        independent: false,
    };
    let mut bytes = Vec::new();
    shape.write(&mut bytes)?;
    let text = String::from_utf8(bytes)?;
    let mut best = [f64::MAX; 3];
    for _ in 0..5 {
        let begin = Instant::now();
        let doc = Doc::parse(&text)?;
        let parsed = Instant::now();
        let problems = cib_schema::validate(&doc);
        let validated = Instant::now();
        let doc = Arc::new(doc);
        let model = Model::from_doc(&doc, Time::from_epoch(1_700_000_000));
        let indexed = Instant::now();
        ensure!(problems.is_empty() && !model.resources.is_empty(), "the CIB made is not valid");
        let steps = [parsed - begin, validated - parsed, indexed - validated];
        for (best, step) in best.iter_mut().zip(steps) {
            *best = best.min(ms(step));
        }
    }
    let [parse, validate, index] = best;
    Ok([text.len() as f64, parse, validate, index])
}
