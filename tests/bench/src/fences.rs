//! Time from switching a host off until fencing is confirmed, for each kind of fence device. Without a device, the
//! time until the resources run elsewhere.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, CLIENT, Lab, Loss, SharedDisk, UNPACKED, Watchdogs};

use crate::config::{IPMI_AGENT, fence_device, ipmi_devices};
use crate::pacemaker::{DEBIAN_IPMI_AGENT, debian_ipmi_agent};
use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::testbed::Testbed;

const REDFISH_PORT: u16 = 8443;

/// Without a fence device, the surviving nodes wait this long.
const WATCHDOG_TIMEOUT: &str = "5s";

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    /// IPMI with the built-in agent
    Ipmi,
    /// IPMI with Debian's fence_ipmilan
    Ipmilan,
    /// Redfish with the built-in agent
    Redfish,
    /// fence_kdump, then IPMI (Systole only)
    Kdump,
    /// SBD with one disk (Systole only)
    Sbd,
    /// Watchdogs without a fence device (Systole only)
    Watchdog,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Ipmi => "IPMI, built-in agent",
            Kind::Ipmilan => "IPMI, Debian's fence_ipmilan",
            Kind::Redfish => "Redfish, built-in agent",
            Kind::Kdump => "fence_kdump, then IPMI",
            Kind::Sbd => "SBD, one disk with msgwait 6 s",
            Kind::Watchdog => "Watchdogs alone",
        }
    }

    /// With the other kinds, Pacemaker waits for a configured timeout, which is not worth measuring.
    fn has_baseline(self) -> bool {
        matches!(self, Kind::Ipmi | Kind::Ipmilan | Kind::Redfish)
    }
}

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per kind
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Measure only these kinds
    #[arg(long, value_delimiter = ',')]
    only: Vec<Kind>,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let all = <Kind as clap::ValueEnum>::value_variants();
    let kinds = if args.only.is_empty() { all } else { &args.only };
    let stacks = args.stacks.selected();
    let mut report = Report::default();
    for kind in kinds {
        for stack in &stacks {
            match (kind, stack) {
                (_, Stack::Pacemaker) if !kind.has_baseline() => {}
                (Kind::Watchdog, _) => measure_watchdogs(args.runs, &mut report)?,
                _ => measure_device(*kind, *stack, args.runs, &mut report)?,
            }
        }
    }
    report.print(args.json);
    Ok(())
}

fn measure_device(
    kind: Kind,
    stack: Stack,
    runs: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut lab = Lab::cluster("fences", 3)
        .bmc(Bmc::Embedded)
        .tool(DEBIAN_IPMI_AGENT, debian_ipmi_agent())
        .env("PYTHONPATH", format!("{UNPACKED}/fence-agents/usr/share/fence"));
    let mut disks = Vec::new();
    if kind == Kind::Sbd {
        disks.push(SharedDisk::new()?);
        lab = lab.watch_disks(&disks)?;
    }
    let testbed = Testbed::start(stack, lab)?;
    if kind == Kind::Redfish {
        testbed.start_redfish(REDFISH_PORT)?;
        let listens = format!("ss -ltn | grep -q :{REDFISH_PORT}");
        testbed.poll("the Redfish BMC listens", || testbed.sh(CLIENT, &listens).is_ok())?;
    }
    testbed.configure(&format!("<resources>{}</resources>", devices(kind, &testbed, &disks)?))?;
    testbed.wait_idle()?;
    for run in 1..=runs {
        eprintln!("{}, {}, run {run} of {runs}", stack.name(), kind.name());
        report.add_time(stack, kind.name(), switch_off(&testbed)?);
    }
    Ok(())
}

/// The fence devices of a kind, as XML.
fn devices(kind: Kind, lab: &Lab, disks: &[SharedDisk]) -> anyhow::Result<String> {
    Ok(match kind {
        Kind::Ipmi => ipmi_devices(lab, IPMI_AGENT)?,
        Kind::Ipmilan => ipmi_devices(lab, DEBIAN_IPMI_AGENT)?,
        Kind::Redfish => {
            let map: Vec<_> = lab.nodes().iter().map(|node| format!("{node}:{node}")).collect();
            let parameters = format!(
                "ip={} ipport={REDFISH_PORT} username={BMC_USER} password={BMC_PASSWORD} \
                 ssl_insecure=1 pcmk_host_map={}",
                lab.address(CLIENT)?,
                map.join(";")
            );
            fence_device("redfish", "fence_systole_redfish", &parameters)
        }
        Kind::Kdump => {
            // No crash kernel is loaded here, so the real monitor would fail.
            let parameters = format!(
                "timeout=60 pcmk_host_list={} pcmk_monitor_action=metadata",
                lab.nodes().join(",")
            );
            // Devices are tried in the order of their names.
            fence_device("dump", "fence_systole_kdump", &parameters)
                + &ipmi_devices(lab, IPMI_AGENT)?
        }
        Kind::Sbd => {
            let paths: Vec<_> = disks.iter().map(SharedDisk::path).collect();
            fence_device("disk", "fence_systole_sbd", &format!("devices={}", paths.join(";")))
        }
        Kind::Watchdog => String::new(),
    })
}

/// Switches off a node other than the DC; returns the time until the DC's fencing history shows success.
fn switch_off(testbed: &Testbed) -> anyhow::Result<Duration> {
    let dc = testbed.wait_ready()?;
    let victim = testbed.another(&[&dc]);
    // Without `--verbose`, only the last fence is listed.
    let successes = || {
        let history = testbed
            .run(&dc, &["stonith_admin", "--history", victim, "--verbose", "--output-as=xml"]);
        history.map(|xml| xml.matches("status=\"success\"").count())
    };
    let before = successes()?;
    let began = Instant::now();
    testbed.power_off(victim)?;
    testbed.poll("the fence is confirmed", || successes().is_ok_and(|count| count > before))?;
    let took = began.elapsed();
    testbed.rejoin(victim)?;
    ensure!(testbed.switched_off(&dc, began).is_none(), "{dc} was fenced as well");
    Ok(took)
}

fn measure_watchdogs(runs: usize, report: &mut Report) -> anyhow::Result<()> {
    let nodes = Watchdogs::start("watchdogs", WATCHDOG_TIMEOUT)?;
    for (fault, loss) in [("host off", Loss::Power), ("partition", Loss::Network)] {
        let kind = Kind::Watchdog.name();
        let name = format!("{kind} ({WATCHDOG_TIMEOUT}), {fault} to address elsewhere");
        for run in 1..=runs {
            eprintln!("{name}, run {run} of {runs}");
            report.add_time(Stack::Systole, &name, nodes.lose(loss)?.took);
        }
    }
    Ok(())
}
