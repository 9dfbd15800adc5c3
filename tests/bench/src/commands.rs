//! The processor time of everyday commands on a live cluster, by the size of its configuration.
//!
//! A figure is that of the client, and of the daemons of all nodes until they are quiet again, less their idle cost.

mod rows;
mod shape;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::time::{clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;
use tests_lab::{Bmc, Lab};

use self::rows::{ROWS, Row};
use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::testbed::Testbed;

/// Pacemaker needs minutes for each change of a larger configuration.
const BASELINE_MAX: usize = 300;
const WEB_SERVER: &str = "systole-web";

const IDLE_WINDOW: Duration = Duration::from_secs(3);
/// The daemons are quiet once they use at most `QUIET_MAX` of processor time in such a window.
const QUIET_WINDOW: Duration = Duration::from_millis(300);
const QUIET_MAX: Duration = Duration::from_millis(15);
const BUSY_MAX: Duration = Duration::from_secs(600);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The numbers of resources
    #[arg(long, value_delimiter = ',', default_value = "10,300,3000")]
    resources: Vec<usize>,
    /// Number of runs per measurement; the median is reported
    #[arg(long, default_value_t = 5)]
    runs: u32,
    /// Only the commands whose name contains this
    #[arg(long, default_value = "")]
    only: String,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    for &resources in &args.resources {
        for stack in args.stacks.selected_for(resources, BASELINE_MAX) {
            eprintln!("{}, {resources} resources", stack.name());
            let mut meter = Meter::start(stack, resources)?;

            for row in ROWS.iter().filter(|row| row.name.contains(&args.only)) {
                let Some(line) = row.line(stack) else { continue };
                let name = format!("{}, {resources} resources", row.name);
                for _ in 0..args.runs {
                    let cost = meter.measure(row, line).context(name.clone())?;
                    report.add(stack, &name, "ms", cost.as_secs_f64() * 1e3);
                }
            }
        }
    }
    report.print(args.json);
    Ok(())
}

struct Meter {
    testbed: Testbed,
    /// Where the commands run. It is not the DC.
    node: String,
    daemons: Vec<Pid>,
    /// The share of a processor that the idle daemons use together.
    idle_share: f64,
    /// Counts the commands, so that each change is one.
    number: u32,
}

impl Meter {
    fn start(stack: Stack, resources: usize) -> anyhow::Result<Meter> {
        let lab = Lab::cluster("commands", 3).bmc(Bmc::None);
        let lab = lab.tool(WEB_SERVER, tests_lab::systole().with_file_name(WEB_SERVER));
        let testbed = Testbed::start(stack, lab)?;
        let dc = testbed.wait_ready()?;
        let node = testbed.another(&[&dc]).to_owned();
        testbed.run(&node, &["crm_attribute", "--name", "stonith-enabled", "--update", "false"])?;
        testbed.configure(&shape::sections(resources))?;

        let mut daemons = Vec::new();
        for host in testbed.nodes() {
            daemons.extend(testbed.daemons(host)?.into_iter().map(Pid::from_raw));
        }
        if stack == Stack::Systole {
            daemons.push(serve_web(&testbed, &node)?);
        }

        let mut meter = Meter { testbed, node, daemons, idle_share: 0.0, number: 0 };
        meter.wait_quiet()?;
        meter.testbed.wait_idle()?;
        meter.wait_quiet()?;

        let before = meter.daemons_time();
        sleep(IDLE_WINDOW);
        meter.idle_share =
            meter.daemons_time().saturating_sub(before).div_duration_f64(IDLE_WINDOW);
        Ok(meter)
    }

    /// A forked child that was taken for a daemon has ended, and counts nothing.
    fn daemons_time(&self) -> Duration {
        let time_of = |pid: &Pid| clock_getcpuclockid(*pid).and_then(clock_gettime).ok();
        self.daemons.iter().filter_map(time_of).map(Duration::from).sum()
    }

    fn wait_quiet(&self) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            let before = self.daemons_time();
            sleep(QUIET_WINDOW);
            if self.daemons_time().saturating_sub(before) <= QUIET_MAX {
                return Ok(());
            }
            ensure!(began.elapsed() < BUSY_MAX, "the daemons are still busy after {BUSY_MAX:?}");
        }
    }

    /// The cost of one command. The shell counts only milliseconds, so a query is repeated.
    fn measure(&mut self, row: &Row, line: &str) -> anyhow::Result<Duration> {
        let count = if row.is_change { 1 } else { 5 };
        self.number += 1;
        let script = format!(
            "N={}; TIMEFORMAT='%3U %3S'
            {{ time for _ in $(seq {count}); do {line} >/dev/null 2>&3; (({})) || exit 1; done; }} 3>&2 2>&1",
            self.number, row.success
        );

        let began = Instant::now();
        let before = self.daemons_time();
        let times = self.testbed.run(&self.node, &["bash", "-c", &script])?;
        self.wait_quiet()?;
        let daemons = self.daemons_time().saturating_sub(before);
        let idle = began.elapsed().mul_f64(self.idle_share);

        let client: Result<f64, _> = times.split_whitespace().map(str::parse::<f64>).sum();
        let client = Duration::from_secs_f64(client.with_context(|| format!("bash said {times}"))?);
        Ok((client + daemons.saturating_sub(idle)) / count)
    }
}

fn serve_web(testbed: &Testbed, node: &str) -> anyhow::Result<Pid> {
    testbed.install_web(node);
    testbed.serve_web_on(node, "--tls off --listen 127.0.0.1:7630 --open-metrics");
    testbed.poll("the web server answers", || testbed.sh(node, rows::SCRAPE).is_ok())?;

    let mut processes = testbed.processes(node)?.into_iter();
    let server = processes.find(|(_, command)| command.contains(WEB_SERVER));
    server.map(|(pid, _)| Pid::from_raw(pid)).context("the web server has ended")
}
