//! Start, resource starts and memory of three nodes.
//!
//! Each run uses new hosts, and the stacks alternate. All timeouts have their defaults.

use std::time::{Duration, Instant};

use tests_lab::{Bmc, Lab};

use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::testbed::Testbed;
use crate::{config, footprint};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per measurement
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Number of resources to start at once
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    resources: u16,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let stacks = args.stacks.selected();
    let mut report = Report::default();
    for run in 1..=args.runs {
        for stack in &stacks {
            eprintln!("{}, run {run} of {}", stack.name(), args.runs);
            measure(*stack, args.resources.into(), &mut report)?;
        }
    }
    report.print(args.json);
    Ok(())
}

fn measure(stack: Stack, resources: usize, report: &mut Report) -> anyhow::Result<()> {
    let testbed = Testbed::boot(stack, Lab::cluster("headline", 3).bmc(Bmc::Embedded))?;
    let began = Instant::now();
    testbed.start_daemons()?;
    let dc = testbed.wait_ready()?;
    report.add_time(stack, "daemons started until cluster ready", began.elapsed());
    testbed.ignore_shared_load()?;

    let owner = testbed.another(&[&dc]);
    testbed.configure(&config::fenced_vip(&testbed, "ocf:heartbeat:IPaddr2", owner)?)?;
    testbed.wait_owner(&testbed.watch(config::VIP), None);
    testbed.wait_idle()?;
    add_memory(&testbed, "memory per node (PSS), VIP and fence devices", report)?;

    let began = Instant::now();
    testbed.configure(&config::dummies(config::DUMMY_AGENT, resources))?;
    testbed.poll("all resources have started", || started_dummies(&testbed) == resources)?;
    report.add_time(stack, &format!("{resources} resources started"), began.elapsed());
    testbed.wait_idle()?;
    add_memory(&testbed, &format!("memory per node (PSS), {resources} more resources"), report)?;

    report.add_time(
        stack,
        "their probes and starts from a shell",
        agents_alone(&testbed, resources)?,
    );

    // The nodes share the pages of programs and libraries, which a node on its own machine pays for alone.
    for node in testbed.nodes().iter().filter(|node| **node != dc) {
        testbed.power_off(node)?;
    }
    let kib = footprint::memory(&testbed, &dc)?.pss;
    report.add(stack, "memory of the DC (PSS), once the other nodes are off", "MiB", kib / 1024.0);
    Ok(())
}

/// The lower limit for any cluster manager on this machine: each node probes every resource, and starts its share.
fn agents_alone(testbed: &Testbed, resources: usize) -> anyhow::Result<Duration> {
    let nodes = testbed.nodes();
    let script = |first: usize| {
        format!(
            "export OCF_ROOT=/usr/lib/ocf OCF_RA_VERSION_MAJOR=1
            call() {{ OCF_RESOURCE_INSTANCE=alone$2 $OCF_ROOT/resource.d/heartbeat/Dummy $1; }}
            for n in $(seq {resources}); do call monitor $n; test $? = 7 || exit; done
            for n in $(seq {first} {step} {resources}); do call start $n || exit; done",
            step = nodes.len()
        )
    };

    let began = Instant::now();
    std::thread::scope(|scope| {
        let mut shells = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            let script = script(index + 1);
            shells.push(scope.spawn(move || testbed.sh(node, &script)));
        }
        for shell in shells {
            shell.join().expect("a command does not panic")?;
        }
        Ok(began.elapsed())
    })
}

/// Counts the agent's state files, which puts no load on the daemons.
fn started_dummies(testbed: &Testbed) -> usize {
    let roots = testbed.nodes().iter().filter_map(|node| testbed.root(node).ok());
    let directories = roots.filter_map(|root| root.join("run/resource-agents").read_dir().ok());
    let files = directories.flatten().flatten();
    files.filter(|file| file.file_name().to_string_lossy().starts_with("Dummy-")).count()
}

/// Adds the mean over the nodes, so that the DC's share is included.
fn add_memory(testbed: &Testbed, name: &str, report: &mut Report) -> anyhow::Result<()> {
    let pss = testbed.nodes().iter().map(|node| Ok(footprint::memory(testbed, node)?.pss));
    let kib = pss.sum::<anyhow::Result<f64>>()? / testbed.nodes().len() as f64;
    report.add(testbed.stack, name, "MiB", kib / 1024.0);
    Ok(())
}
