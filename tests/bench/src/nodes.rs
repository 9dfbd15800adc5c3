//! A large cluster on this machine: its start, its idle cost, its stability, its return after a total cut, and the
//! loss of a node.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{Bmc, Lab};

use crate::config;
use crate::footprint::{cpu_time, packets, wake_ups};
use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::steps::{Events, wall_ms};
use crate::testbed::Testbed;

/// Pacemaker runs eight processes per node. With more nodes than this on a small machine, the result would
/// mostly reflect CPU contention.
const BASELINE_NODES_MAX: usize = 16;

/// A small ring of Systole sends fewer heartbeats 30 s after its last change.
const CALMING_TIME: Duration = Duration::from_secs(35);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of nodes; above 16, Pacemaker runs only if --stacks names it
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(2..=89))]
    count: u16,
    /// Seconds for which the membership must stay stable
    #[arg(long, default_value_t = 60)]
    stay: u64,
    /// How often the idle cost is measured for that time in each run
    #[arg(long, default_value_t = 1)]
    stays: u32,
    /// Number of resources that are monitored every 10 s meanwhile; their agents' time does not count
    #[arg(long, default_value_t = 0)]
    monitors: usize,
    /// Also cut all nodes off from each other for these numbers of seconds, with fence devices
    #[arg(long, value_name = "SECONDS", value_delimiter = ',')]
    cut: Vec<u64>,
    /// Number of runs per measurement
    #[arg(long, default_value_t = 1)]
    runs: usize,
    #[command(flatten)]
    stacks: Stacks,
    /// Keep the daemons' logs of the last run in this directory
    #[arg(long, value_name = "DIRECTORY")]
    logs: Option<PathBuf>,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    if let Some(directory) = &args.logs {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
    }
    let stacks = args.stacks.selected_for(args.count.into(), BASELINE_NODES_MAX);
    let mut report = Report::default();
    for run in 1..=args.runs {
        for stack in &stacks {
            eprintln!("{}, run {run} of {}", stack.name(), args.runs);
            let bmc = if args.cut.is_empty() { Bmc::None } else { Bmc::Embedded };
            let lab = Lab::cluster("nodes", args.count.into()).bmc(bmc);
            let testbed = Testbed::boot(*stack, lab)?;
            let result = start(&testbed, &mut report).and_then(|()| {
                testbed.ignore_shared_load()?;
                start_monitors(&testbed, args.monitors)?;
                stay(&testbed, args.stay, args.stays, &mut report)?;
                cut_all(&testbed, &args.cut, &mut report)?;
                lose_node(&testbed, &testbed.wait_ready()?, &mut report)
            });
            let kept = args.logs.as_ref().map(|directory| keep_logs(&testbed, directory));
            result.and(kept.transpose())?;
        }
    }
    report.print(args.json);
    Ok(())
}

fn start(testbed: &Testbed, report: &mut Report) -> anyhow::Result<()> {
    let stack = testbed.stack;
    let began = Instant::now();
    testbed.start_daemons()?;
    report.add_time(stack, "all daemons are started", began.elapsed());
    let dc = testbed.wait_ready()?;
    report.add_time(stack, "all have joined the DC", began.elapsed());
    testbed.poll("the DC is idle", || testbed.is_idle(&dc))?;
    report.add_time(stack, "the DC is idle", began.elapsed());
    report.add_time(stack, "CPU time of all daemons until then", cpu_time(testbed)?);
    Ok(())
}

fn start_monitors(testbed: &Testbed, count: usize) -> anyhow::Result<()> {
    if count == 0 {
        return Ok(());
    }
    let no_fencing = ["crm_attribute", "--name", "stonith-enabled", "--update", "false"];
    testbed.run(&testbed.nodes()[0], &no_fencing)?;
    testbed.configure(&config::dummies(config::DUMMY_AGENT, count))
}

/// The event streams of all nodes; none with Pacemaker.
fn events(testbed: &Testbed) -> anyhow::Result<Vec<Events>> {
    let nodes = testbed.nodes().iter();
    nodes.filter_map(|node| Events::if_systole(testbed, node).transpose()).collect()
}

fn measure_idle_cost(testbed: &Testbed, time: Duration, report: &mut Report) -> anyhow::Result<()> {
    let began = Instant::now();
    let packets_before = packets(testbed)?;
    let wake_ups_before = wake_ups(testbed)?;
    let cpu_before = cpu_time(testbed)?;
    std::thread::sleep(time);

    let used = cpu_time(testbed)?.saturating_sub(cpu_before);
    let woken = wake_ups(testbed)?.saturating_sub(wake_ups_before);
    let sent = packets(testbed)?.saturating_sub(packets_before);
    let node_seconds = testbed.nodes().len() as f64 * began.elapsed().as_secs_f64();

    let stack = testbed.stack;
    report.add_time(stack, "CPU time per idle node and minute", used.div_f64(node_seconds / 60.0));
    report.add(stack, "wake-ups per idle node and second", "", woken as f64 / node_seconds);
    report.add(stack, "packets per idle node and second", "", sent as f64 / node_seconds);
    Ok(())
}

/// Observes the idle cluster `count` times for `seconds`.
fn stay(testbed: &Testbed, seconds: u64, count: u32, report: &mut Report) -> anyhow::Result<()> {
    let stack = testbed.stack;
    let ring = || {
        let text = testbed.run(&testbed.nodes()[0], &["corosync-quorumtool", "-s"])?;
        let line = text.lines().find(|line| line.starts_with("Ring ID"));
        line.map(str::to_owned).context("corosync-quorumtool shows no ring ID")
    };
    testbed.wait_idle()?;
    let events = events(testbed)?;
    let ring_before = ring()?;
    std::thread::sleep(CALMING_TIME);
    for _ in 0..count {
        measure_idle_cost(testbed, Duration::from_secs(seconds), report)?;
    }
    let seconds = seconds * u64::from(count);

    let changed = u8::from(ring()? != ring_before);
    report.add(stack, &format!("ring changed in {seconds} s (1: yes)"), "", changed.into());
    if let Some(alarms) = events.iter().map(Events::alarms).max() {
        report.add(stack, &format!("false alarms in {seconds} s"), "", alarms as f64);
    }
    Ok(())
}

/// Isolates every node for each of these numbers of seconds, as the reboot of a switch does.
fn cut_all(testbed: &Testbed, lengths: &[u64], report: &mut Report) -> anyhow::Result<()> {
    if lengths.is_empty() {
        return Ok(());
    }
    let devices = config::ipmi_devices(testbed, config::IPMI_AGENT)?;
    testbed.configure(&format!("<resources>{devices}</resources>"))?;

    let alone: Vec<[&str; 1]> = testbed.nodes().iter().map(|node| [node.as_str()]).collect();
    let groups: Vec<&[&str]> = alone.iter().map(|group| group.as_slice()).collect();
    for seconds in lengths {
        testbed.wait_idle()?;
        let began = Instant::now();
        testbed.partition(&groups)?;
        std::thread::sleep(Duration::from_secs(*seconds));
        testbed.heal()?;

        let returned = Instant::now();
        let is_fenced = || !testbed.fenced(began).is_empty();
        testbed.poll("all nodes are online, or one is fenced", || {
            is_fenced() || testbed.ready_dc().is_some()
        })?;
        let took = returned.elapsed();
        if !is_fenced() {
            testbed.wait_idle()?;
        }

        let fenced = testbed.fenced(began);
        ensure!(fenced.is_empty(), "{fenced:?} fenced after a cut of {seconds} s");
        let name = format!("all are online after a cut of {seconds} s, without a fence");
        report.add_time(testbed.stack, &name, took);
    }
    Ok(())
}

/// Switches off a node other than the DC.
fn lose_node(testbed: &Testbed, dc: &str, report: &mut Report) -> anyhow::Result<()> {
    let stack = testbed.stack;
    let lost = testbed.another(&[dc]);
    let events = events(testbed)?;
    let (began, began_ms) = (Instant::now(), wall_ms());
    testbed.power_off(lost)?;
    testbed.poll("the others continue without a lost node", || {
        let members = testbed.run(dc, &["crm_node", "--partition"]).unwrap_or_default();
        members.split_whitespace().count() == testbed.nodes().len() - 1
    })?;
    report.add_time(stack, "host off until the DC has the new membership", began.elapsed());
    if events.is_empty() {
        return Ok(());
    }
    let steps = || events.iter().map(|of| of.steps(began_ms, lost, ""));
    testbed.poll("all nodes report the new membership", || {
        steps().filter(|[_, membership, ..]| membership.is_some()).count() == events.len() - 1
    })?;
    let noticed = steps().filter_map(|[suspected, ..]| suspected).min();
    let left_out = steps().filter_map(|[_, membership, ..]| membership).max();
    for (step, ms) in [("a lost node is noticed", noticed), ("all have left it out", left_out)] {
        let ms = ms.with_context(|| format!("no daemon has reported that {step}"))?;
        report.add_time(stack, step, Duration::from_millis(ms));
    }
    Ok(())
}

fn keep_logs(testbed: &Testbed, directory: &Path) -> anyhow::Result<()> {
    for node in testbed.nodes() {
        let (log, name) = match testbed.stack {
            Stack::Systole => (testbed.directory(node)?.join("console.log"), node.clone()),
            Stack::Pacemaker => (
                testbed.disk(node, Path::new("/var/log/pacemaker/pacemaker.log"))?,
                format!("{node}.pacemaker"),
            ),
        };
        std::fs::copy(&log, directory.join(name))
            .with_context(|| format!("cannot copy {}", log.display()))?;
    }
    Ok(())
}
