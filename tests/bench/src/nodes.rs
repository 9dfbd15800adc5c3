//! Many real daemons on this machine: how soon they are one cluster, and whether they stay one.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use crm_api::{Info, Request, Response};
use crm_ipc::Client;
use tests_lab::{Bmc, Cluster, Lab};

use crate::report::Report;
use crate::steps::{Events, run_dir_of, wall_ms};
use crate::tools::daemons_cpu;

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(120);
/// The interval for asking the daemons.
const LOOK: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// How many nodes
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(2..=89))]
    count: u16,
    /// How many seconds they have to stay together
    #[arg(long, default_value_t = 60)]
    stay: u64,
    /// Keep the daemons' logs in this folder
    #[arg(long, value_name = "FOLDER")]
    logs: Option<PathBuf>,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    if let Some(folder) = &args.logs {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot make {}", folder.display()))?;
    }
    let logs = args.logs.as_ref().map(std::fs::canonicalize).transpose()?;
    let many = Many::boot(args.count.into())?;
    let mut report = Report::default();
    let began = Instant::now();
    for node in many.cluster.nodes() {
        let log = logs.as_ref().map_or("/dev/null".into(), |folder| folder.join(node));
        let start = format!("exec systole daemon 2>'{}'", log.display());
        many.cluster.spawn(node, &["sh", "-c", &start])?;
    }
    let mut add = |step: &str, value: Duration| report.add(step, "s", value.as_secs_f64());
    add("all daemons are started", began.elapsed());
    let nodes = many.cluster.nodes().len();
    let members = |info: &Info| info.nodes.iter().filter(|(.., member)| *member).count();
    many.wait("all are members", |info| members(info) == nodes)?;
    add("all are members", began.elapsed());
    many.wait("all know the DC", |info| members(info) == nodes && info.dc.is_some())?;
    add("all have joined the DC", began.elapsed());
    many.wait("the DC is idle", |info| {
        info.dc.as_ref() != Some(&info.name) || info.state == "S_IDLE"
    })?;
    add("the DC has nothing left to do", began.elapsed());
    let before = daemons_cpu(&many.cluster)?;
    add("processor time of all daemons until then", before);

    let stay = Duration::from_secs(args.stay);
    let events: Vec<Events> = many
        .cluster
        .nodes()
        .iter()
        .map(|node| Events::of(&many.cluster, node))
        .collect::<Result<_, _>>()?;
    std::thread::sleep(stay);
    let alarms = events.iter().map(Events::alarms).max().unwrap_or_default();
    let used = daemons_cpu(&many.cluster)?.saturating_sub(before);
    add(
        "processor time of a daemon in a minute",
        used * 60 / (args.stay.max(1) as u32) / nodes as u32,
    );
    report.add(&format!("false alarms in {} s", args.stay), "", alarms as f64);

    let lost = many.cluster.nodes()[nodes / 2].clone();
    let (since, since_ms) = (Instant::now(), wall_ms());
    many.cluster.power_off(&lost)?;
    many.wait("the others continue without a lost node", |info| members(info) == nodes - 1)?;
    let answered = since.elapsed();
    let steps: Vec<_> = events.iter().map(|of| of.steps(since_ms, &lost, "")).collect();
    let noticed = steps.iter().filter_map(|[gathers, ..]| *gathers).min();
    let left_out = steps.iter().filter_map(|[_, membership, ..]| *membership).max();
    for (step, ms) in [("a lost node is noticed", noticed), ("all have left it out", left_out)] {
        let ms = ms.with_context(|| format!("no daemon has reported that {step}"))?;
        report.add(step, "s", Duration::from_millis(ms).as_secs_f64());
    }
    report.add("all have said so when asked", "s", answered.as_secs_f64());
    if args.json {
        println!("{:#}", report.json());
    } else {
        print!("{}", report.table());
    }
    Ok(())
}

/// Hosts that are up and run nothing yet, and the sockets that their daemons will have.
struct Many {
    cluster: Cluster,
    sockets: Vec<(String, PathBuf)>,
}

impl Many {
    fn boot(count: usize) -> anyhow::Result<Many> {
        let lab = Lab::cluster("nodes", count).command(["sleep", "infinity"]).bmc(Bmc::None);
        let cluster = Cluster::of(lab.build()?);
        cluster.power_on_nodes()?;
        let socket =
            |node: &String| Ok((node.clone(), run_dir_of(&cluster, node)?.join("systole.sock")));
        let sockets = cluster.nodes().iter().map(socket).collect::<anyhow::Result<_>>()?;
        Ok(Many { cluster, sockets })
    }

    /// Waits until each daemon that is up has said once that `condition` holds.
    fn wait(&self, what: &str, condition: impl Fn(&Info) -> bool) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut rest: Vec<&(String, PathBuf)> = self.sockets.iter().collect();
        rest.retain(|(node, _)| self.cluster.is_on(node).unwrap_or(false));
        while !rest.is_empty() {
            rest.retain(|(_, socket)| !ask(socket).is_ok_and(|info| condition(&info)));
            if began.elapsed() > PATIENCE {
                let names: Vec<&str> = rest.iter().map(|(node, _)| node.as_str()).collect();
                bail!("not within {PATIENCE:?}: {what}; missing are {}", names.join(", "));
            }
            std::thread::sleep(LOOK);
        }
        Ok(())
    }
}

fn ask(socket: &Path) -> anyhow::Result<Info> {
    match Client::connect_to(socket)?.ask(&Request::Info)? {
        Response::Info(info) => Ok(*info),
        _ => bail!("an unexpected answer"),
    }
}
