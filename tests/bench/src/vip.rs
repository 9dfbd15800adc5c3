//! Compares the virtual IP address with keepalived's: client downtime after a fault.
//!
//! Three nodes have two networks. Clients are on the first, where the faults happen. Systole's ring uses both
//! and VRRP uses the first, as is usual for each. Every measurement has new hosts.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::{Bmc, CLIENT, Lab, NodeFault};

use crate::config::{self, VIP};
use crate::report::Report;
use crate::stack::Stack;
use crate::testbed::Testbed;

const KEEPALIVED: &str = "/usr/sbin/keepalived";
/// How long after the move the old node is checked for the address.
const AFTERWARDS: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per measurement
    #[arg(long, default_value_t = 5)]
    runs: u32,
    /// Seconds between keepalived's advertisements; 1 is its default
    #[arg(long, default_value_t = 1.0)]
    advert_int: f64,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

/// What happens to the node with the address, and its name in the report.
const FAULTS: [(NodeFault, &str); 3] = [
    (NodeFault::HostOff, "host off"),
    (NodeFault::CablePulled, "pulled cable"),
    (NodeFault::DroppedPackets, "dropped packets"),
];

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    ensure!(Path::new(KEEPALIVED).exists(), "{KEEPALIVED} is missing: install keepalived");
    let mut report = Report::default();
    for run in 0..args.runs {
        // The runs are spread over the period of the advertisements.
        let phase = args.advert_int * (f64::from(run) + 0.5) / f64::from(args.runs);
        let phase = Duration::try_from_secs_f64(phase)?;
        for fault @ (_, label) in FAULTS {
            eprintln!("{label}, run {} of {}", run + 1, args.runs);
            measure(Stack::Systole.name(), &with_systole()?, fault, phase, &mut report)?;
            measure("keepalived", &with_keepalived(args.advert_int)?, fault, phase, &mut report)?;
        }
    }
    report.print(args.json);
    Ok(())
}

fn hosts() -> anyhow::Result<Testbed> {
    Testbed::boot(Stack::Systole, Lab::cluster("vip", 3).bmc(Bmc::Embedded))
}

/// The client's host stands in for the gateway.
fn with_systole() -> anyhow::Result<Testbed> {
    let testbed = hosts()?;
    for node in testbed.nodes() {
        testbed.sh(node, tests_lab::ADD_SECOND_LINK)?;
    }
    testbed.start_daemons()?;
    testbed.wait_ready()?;
    let devices = config::ipmi_devices(&testbed, config::IPMI_AGENT)?;
    let parameters = format!("ip={VIP} check_gateway={}", testbed.address(CLIENT)?);
    let vip = config::primitive("vip", "ocf:systole:vip", &parameters, 10);
    testbed.configure(&format!("<resources>{devices}{vip}</resources>"))?;
    testbed.wait_idle()?;
    Ok(testbed)
}

fn with_keepalived(advert_int: f64) -> anyhow::Result<Testbed> {
    let testbed = hosts()?;
    for (node, priority) in testbed.nodes().iter().zip([150, 100, 50]) {
        let start = format!(
            "cat >/run/keepalived.conf <<END\nvrrp_instance vip {{\n version 3\n interface eth0\n \
             virtual_router_id 51\n priority {priority}\n advert_int {advert_int}\n \
             virtual_ipaddress {{\n  {VIP}/24\n }}\n}}\nEND\n\
             exec {KEEPALIVED} --dont-fork --log-console --vrrp --use-file /run/keepalived.conf \
             >>/proc/1/fd/1 2>&1"
        );
        testbed.spawn(node, &["sh", "-c", &start])?;
    }
    let is_master = |node: &String| has_address(&testbed, node);
    testbed.poll("the node with the highest priority is the only master", || {
        testbed.nodes().iter().map(is_master).eq([true, false, false])
    })?;
    Ok(testbed)
}

fn has_address(testbed: &Testbed, node: &str) -> bool {
    testbed.sh(node, &format!("ip -oneline address show to {VIP} | grep .")).is_ok()
}

fn measure(
    name: &'static str,
    testbed: &Testbed,
    (fault, label): (NodeFault, &str),
    phase: Duration,
    report: &mut Report,
) -> anyhow::Result<()> {
    let watch = testbed.watch(VIP);
    let owner = testbed.wait_owner(&watch, None);
    std::thread::sleep(AFTERWARDS + phase);
    let (old, since) = (testbed.mac(&owner)?, Instant::now());
    fault.inject(testbed, &owner)?;
    let moved = || watch.tenures().into_iter().find(|t| t.mac != old && t.first > since);
    testbed.poll("another node answers", || moved().is_some())?;
    if let Some(tenure) = moved() {
        let figure = format!("{label}: until another node answers");
        report.add_time(name, &figure, tenure.first - since);
    }
    if fault != NodeFault::HostOff {
        std::thread::sleep(AFTERWARDS);
        let holders = testbed.nodes().iter().filter(|node| has_address(testbed, node)).count();
        let figure = format!("{label}: nodes with the address afterwards");
        report.add(name, &figure, "", holders as f64);
    }
    Ok(())
}
