//! One disturbance on a new cluster of one stack. Both stacks get the same `corosync.conf`, CIB and agents.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, ensure};
use tests_lab::{ArpWatch, Lab, LabBuilder, corosync_conf};

use super::disturbance::{Disturbance, Kind, token_timeout};
use super::network::{self, name};
use super::verdict::Outcome;
use crate::config::{self, IPMI_AGENT, VIP};
use crate::faults::clients::Outage;
use crate::stack::Stack;
use crate::testbed::Testbed;

/// Without a delay, two nodes of Pacemaker power each other off. This is longer than a fence takes here.
const RACE_DELAY: &str = "pcmk_delay_base=10s";
const ARP_INTERVAL: Duration = Duration::from_millis(20);
const REAL_TIME_PRIORITY: i32 = 99;
/// Corosync would run ahead of the client, and of Systole's rings in the other clusters. This is their priority.
const YIELD_COROSYNC: &str = "chrt --all-tasks --rr --pid 50 $(pidof corosync)";
const POLL: Duration = Duration::from_secs(1);
/// Corosync measures its links and their MTU after its start.
const WARM_UP: Duration = Duration::from_secs(5);
/// The time after a disturbance at which a cluster counts as not recovered.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// The directory on each host in which the agent creates `started` and `stopped`. It survives a fence.
const RECORDS: &str = "/etc/pacemaker";
/// The agent of a resource that runs on every node, and records that it was stopped.
const RECORDER: &str = r#"#!/bin/sh
case $1 in
start) touch /run/recorder /etc/pacemaker/started ;;
stop) [ ! -e /run/recorder ] || touch /etc/pacemaker/stopped; rm -f /run/recorder ;;
monitor) [ -e /run/recorder ] || exit 7 ;;
meta-data) echo '<resource-agent name="recorder"><version>1.0</version><parameters/><actions/></resource-agent>' ;;
*) exit 3 ;;
esac"#;

pub(super) fn start(
    stack: Stack,
    disturbance: &Disturbance,
    has_watchdogs: bool,
) -> anyhow::Result<Testbed> {
    let start = if has_watchdogs { Testbed::with_watchdogs } else { Testbed::start };
    let testbed = start(stack, lab(disturbance))?;
    if has_watchdogs {
        testbed.enable_watchdogs()?;
    }
    configure(&testbed, &name(disturbance.owner))?;
    Ok(testbed)
}

pub(super) fn measure(
    testbed: &Testbed,
    disturbance: &Disturbance,
    logs: Option<&Path>,
) -> anyhow::Result<Outcome> {
    let owner = name(disturbance.owner);
    let watch = in_real_time(|| testbed.arp_watch(VIP, ARP_INTERVAL))??;
    ensure!(testbed.wait_owner(&watch, None) == owner, "the address is not on {owner}");
    std::thread::sleep(WARM_UP);
    let before = actions(testbed, Instant::now() - WARM_UP)?;
    ensure!(!before.has_acted(), "before the disturbance: {before}");

    let began = Instant::now();
    let wall_clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let (answers, has_recovered) = observe(testbed, &watch, disturbance, began)?;
    let outage = Outage::between(began, &answers);

    let mut outcome = actions(testbed, began)?;
    outcome.outage_s = outage.seconds();
    outcome.has_recovered = has_recovered && !outage.is_ongoing;

    if let Some(directory) = logs {
        let header = format!("{disturbance}\nbegan at {wall_clock:.3?}\n{outcome}\n");
        let file = directory.join(format!("{}-{}.log", disturbance.seed, testbed.stack.name()));
        std::fs::write(&file, header + &testbed.whole_consoles())
            .with_context(|| format!("cannot write {}", file.display()))?;
    }

    // Two owners at once would take turns to answer.
    let owners = testbed.owners(&watch);
    ensure!(owners.len() <= disturbance.nodes, "the address was on several nodes at once");
    if owners.len() > 1 && !outcome.is_down(&owner) {
        outcome.stopped.insert(owner);
    }
    Ok(outcome)
}

/// Runs `work`, and the threads that it starts, ahead of the daemons. A client that waits for a processor would
/// take that for an outage.
fn in_real_time<T>(work: impl FnOnce() -> T) -> anyhow::Result<T> {
    let schedule = |policy, sched_priority| {
        // SAFETY: the parameter outlives the call; 0 is the calling thread.
        let result =
            unsafe { libc::sched_setscheduler(0, policy, &libc::sched_param { sched_priority }) };
        nix::errno::Errno::result(result).context("cannot change the scheduling policy")
    };
    schedule(libc::SCHED_FIFO, REAL_TIME_PRIORITY)?;
    let result = work();
    schedule(libc::SCHED_OTHER, 0)?;
    Ok(result)
}

fn lab(disturbance: &Disturbance) -> LabBuilder {
    let lab = Lab::cluster("differential", disturbance.nodes);
    if disturbance.kind != Kind::OneLink {
        return lab;
    }

    let names: Vec<String> = (1..=disturbance.nodes).map(name).collect();
    let mut conf = corosync_conf(&names, "");
    for node in 1..=disturbance.nodes {
        let first = format!("ring0_addr: 10.77.0.{node}\n");
        conf = conf.replace(&first, &format!("{first}        ring1_addr: 10.77.1.10{node}\n"));
    }
    lab.content("/etc/corosync/corosync.conf", conf)
}

/// Adds a fence device and a recorder for each node, and the address on `owner`.
fn configure(testbed: &Testbed, owner: &str) -> anyhow::Result<()> {
    let nodes = testbed.nodes();
    let install = format!(
        "install /dev/stdin /usr/lib/ocf/resource.d/systole/recorder <<'END'\n{RECORDER}\nEND"
    );
    let mut resources = String::new();
    for node in nodes {
        testbed.sh(node, &install)?;
        if testbed.stack == Stack::Pacemaker {
            testbed.sh(node, YIELD_COROSYNC)?;
        }
        let delay = if nodes.len() == 2 && *node == nodes[0] { RACE_DELAY } else { "" };
        resources += &config::ipmi_device(testbed, IPMI_AGENT, node, delay)?;
    }
    let recorder = config::primitive("recorder", "ocf:systole:recorder", "", 10);
    resources += &format!("<clone id='recorders'>{recorder}</clone>");
    testbed.configure(&config::vip_with(&resources, "ocf:heartbeat:IPaddr2", owner))?;

    let records = |node: &String| {
        testbed.disk(node, Path::new(RECORDS)).is_ok_and(|records| records.join("started").exists())
    };
    testbed.poll("the recorders have started", || nodes.iter().all(records))?;
    testbed.wait_idle()
}

/// Applies the disturbance, and waits for its consequences. Returns the times of the address's answers, and whether
/// the cluster has recovered.
fn observe(
    testbed: &Testbed,
    watch: &ArpWatch,
    disturbance: &Disturbance,
    began: Instant,
) -> anyhow::Result<(Vec<Instant>, bool)> {
    std::thread::scope(|scope| {
        let disturber = scope.spawn(|| {
            network::disturb(testbed, &disturbance.phases)?;
            // Corosync reports a loss after `token` and `consensus`, which are 2.2 token timeouts.
            std::thread::sleep(3 * token_timeout(disturbance.nodes));
            anyhow::Ok(wait_recovered(testbed, began))
        });

        let mut answers = Vec::new();
        in_real_time(|| {
            while !disturber.is_finished() {
                answers.extend(watch.tenures().last().map(|tenure| tenure.last));
                std::thread::sleep(ARP_INTERVAL);
            }
        })?;
        let has_recovered = disturber.join().expect("the disturber does not panic")?;
        Ok((answers, has_recovered))
    })
}

fn wait_recovered(testbed: &Testbed, began: Instant) -> bool {
    let deadline = Instant::now() + RECOVERY_MAX;
    while Instant::now() < deadline {
        if has_recovered(testbed, began) {
            return true;
        }
        std::thread::sleep(POLL);
    }
    false
}

/// Whether the nodes that still run the stack form an idle cluster with the address. A fenced node stays out.
fn has_recovered(testbed: &Testbed, began: Instant) -> bool {
    let Ok(outcome) = actions(testbed, began) else { return false };
    let (down, up): (Vec<&String>, Vec<&String>) =
        testbed.nodes().iter().partition(|node| outcome.is_down(node));
    let Some(survivor) = up.first() else { return false };

    let status = testbed.status(survivor);
    up.iter().all(|node| status.online.contains(*node))
        && down.iter().all(|node| status.offline.contains(*node))
        && status.started.contains_key("vip")
        && status.dc.is_some_and(|dc| testbed.is_idle(&dc))
}

/// What the stack has done to its nodes. A node that has reset itself has no daemons, as has one whose daemons
/// gave up.
fn actions(testbed: &Testbed, since: Instant) -> anyhow::Result<Outcome> {
    let fenced = testbed.fenced(since);
    let mut stopped = BTreeSet::new();
    let mut reset = BTreeSet::new();
    for node in testbed.nodes() {
        if testbed.disk(node, Path::new(RECORDS))?.join("stopped").exists() {
            stopped.insert(node.clone());
        }
        if !fenced.contains(node) && testbed.has_ended(node) {
            reset.insert(node.clone());
        }
    }
    Ok(Outcome { stopped, fenced, reset, outage_s: 0.0, has_recovered: true })
}
