//! Many remote nodes: the time until they run resources, and the recovery time after losing the connection
//! host of a third of them.

mod power_loss;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use tests_lab::{Bmc, CLIENT, Lab};

use crate::report::Report;
use crate::stack::{Stack, Stacks};
use crate::status::Status;
use crate::testbed::Testbed;
use crate::{config, footprint};

/// Remote node `rN` listens on this port plus N.
const PORT_BASE: u32 = 10_000;
/// Pacemaker takes minutes for more remote nodes than this on a small machine.
const BASELINE_REMOTES_MAX: usize = 50;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of remote nodes, each with two resources; above 50, Pacemaker runs only if --stacks names it
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=500))]
    count: u32,
    /// Instead of losing a member, switch this many remote nodes off for good
    #[arg(long, value_name = "COUNT")]
    off: Option<u32>,
    /// Number of runs per measurement
    #[arg(long, default_value_t = 1)]
    runs: usize,
    #[command(flatten)]
    stacks: Stacks,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let stacks = args.stacks.selected_for(args.count as usize, BASELINE_REMOTES_MAX);
    let mut report = Report::default();
    for run in 1..=args.runs {
        for stack in &stacks {
            eprintln!("{}, run {run} of {}", stack.name(), args.runs);
            match args.off {
                Some(off) => power_loss::measure(*stack, args.count, off, &mut report)?,
                None => measure(*stack, args.count, &mut report)?,
            }
        }
    }
    report.print(args.json);
    Ok(())
}

/// Three members, the remote daemons, and their key.
fn start(stack: Stack, count: u32) -> anyhow::Result<(Testbed, tempfile::NamedTempFile)> {
    let key = tempfile::NamedTempFile::new()?;
    std::fs::write(&key, "the key of this measurement")?;
    // Pacemaker's controller does not run as root.
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644))?;
    let lab = Lab::cluster("remotes", 3).bmc(Bmc::Embedded);
    let testbed = Testbed::start(stack, lab.env("PCMK_authkey_location", key.path()))?;
    let devices = config::ipmi_devices(&testbed, config::IPMI_AGENT)?;
    testbed.configure(&format!("<resources>{devices}</resources>"))?;
    start_remote_daemons(&testbed, count)?;
    testbed.wait_idle()?;
    Ok((testbed, key))
}

fn measure(stack: Stack, count: u32, report: &mut Report) -> anyhow::Result<()> {
    let (testbed, _key) = start(stack, count)?;
    let dc = testbed.wait_ready()?;

    let sections = configuration(count, testbed.address(CLIENT)?);
    let began = Instant::now();
    testbed.configure(&sections)?;
    let name = "all resources run on remote nodes";
    testbed.poll(name, || is_complete(&testbed.status(&dc), count))?;
    report.add_time(stack, name, began.elapsed());
    testbed.wait_idle()?;
    let memory = footprint::memory(&testbed, CLIENT)?;
    let kib = memory.private / memory.processes as f64;
    report.add(stack, "private memory of a remote daemon", "KiB", kib);

    let before = starts(&testbed, &dc)?;
    let lost = testbed.another(&[&dc]);
    let began = Instant::now();
    testbed.power_off(lost)?;
    let name = "cluster node off until all are connected again";
    testbed.poll(name, || {
        let status = testbed.status(&dc);
        status.offline.contains(lost) && is_complete(&status, count) && testbed.is_idle(&dc)
    })?;
    report.add_time(stack, name, began.elapsed());
    let after = starts(&testbed, &dc)?;
    let restarted = after.iter().filter(|(key, at)| before.get(*key) != Some(at)).count();
    report.add(stack, "resources that were restarted", "", restarted as f64);
    Ok(())
}

/// Starts all remote daemons on the client's host, each with a `/run` of its own.
fn start_remote_daemons(testbed: &Testbed, count: u32) -> anyhow::Result<()> {
    let daemon = match testbed.stack {
        Stack::Systole => "exec systole remote",
        // Without this file, libqb uses abstract sockets, of which a host has only one set.
        Stack::Pacemaker => {
            "mkdir -p /run/etc/libqb; touch /run/etc/libqb/force-filesystem-sockets
            mount -t overlay overlay -o lowerdir=/run/etc:/etc /etc
            PCMK_logfile=/run/pacemaker.log exec pacemaker-remoted"
        }
    };
    for number in 1..=count {
        let script = format!(
            "set -e; mount -t tmpfs run /run; mkdir /run/resource-agents\n{daemon} --port {}",
            PORT_BASE + number
        );
        testbed.spawn(CLIENT, &["unshare", "-m", "sh", "-c", &script])?;
    }
    let listening = format!("[ $(ss -ltn | grep -c ':10[0-9][0-9][0-9]') -ge {count} ]");
    testbed.poll("all remote daemons listen", || testbed.sh(CLIENT, &listening).is_ok())
}

/// The connections, and two resources for each, which are probed on their own node only.
fn configuration(count: u32, address: Ipv4Addr) -> String {
    let (mut resources, mut constraints) = (String::new(), String::new());
    for number in 1..=count {
        let remote = format!("r{number}");
        let parameters = format!("server={address} port={}", PORT_BASE + number);
        resources += &config::primitive(&remote, "ocf:pacemaker:remote", &parameters, 10);
        for id in resources_of(number) {
            resources += &config::primitive(&id, config::DUMMY_AGENT, "", 30);
            let _ = write!(
                constraints,
                "<rsc_location id='{id}-location' rsc='{id}' node='{remote}' score='1000' \
                 resource-discovery='exclusive'/>"
            );
        }
    }
    format!("<resources>{resources}</resources><constraints>{constraints}</constraints>")
}

fn resources_of(number: u32) -> [String; 2] {
    [format!("a{number}"), format!("b{number}")]
}

/// Whether each remote node is connected to a node that is online, and runs its resources.
fn is_complete(status: &Status, count: u32) -> bool {
    (1..=count).all(|number| {
        let remote = format!("r{number}");
        status.online.contains(&remote)
            && status.started.get(&remote).is_some_and(|host| status.online.contains(host))
            && resources_of(number).iter().all(|id| status.started.get(id) == Some(&remote))
    })
}

/// The start time of each resource on the remote nodes.
fn starts(testbed: &Testbed, node: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let text = testbed.run(node, &["cibadmin", "--query", "--scope", "status"])?;
    let doc = cib_xml::Doc::parse(&text)?;
    let attribute = |op: cib_xml::Node<'_>, name| op.attr(name).map(str::to_owned);
    let operations = doc.root().descendants().filter(|element| element.name() == "lrm_rsc_op");
    let starts = operations.filter_map(|op| {
        let key = attribute(op, "operation_key")?;
        let is_ours = key.ends_with("_start_0") && key.starts_with(['a', 'b']);
        is_ours.then(|| Some((key, attribute(op, "last-rc-change")?)))?
    });
    Ok(starts.collect())
}
