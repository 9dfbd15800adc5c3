//! `systole stonith sbd`: SBD for the whole cluster. The fence device is created only once all nodes watch the disks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin_ops::ErrorKind;
use admin_ops::configure::{property, resource};
use admin_ops::fence::audit::read_conf;
use admin_ops::fence::watchdog;
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::shared::edit;
use anyhow::{Context, bail, ensure};
use cib_store::Operation;
use cib_xml::Doc;
use clap::Subcommand;
use common_disks::{Condition, Sbd};
use common_text::command;
use fence_agents_sbd::{
    Contents, DISKS_MAX, Disk, Header, Mail, Message, Timeouts, on_each, same_node,
};
use membership_base::timers;
use serde::Serialize;

use crate::print_list;
use crate::sbd::{all, contents_to_replace};
use crate::session::Session;

const DEVICE: &str = "fence-sbd";
const AGENT: &str = "fence_systole_sbd";
/// A node gives up on its disks after 30 s.
const START_TIME: Duration = Duration::from_secs(45);
/// A node usually reads its slot every second.
const ANSWER_TIME: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Initialize the disks, make every node watch them, and create the fence device
    Enable {
        /// One to three small disks, by names that are the same on all nodes
        #[arg(required = true, value_delimiter = ',')]
        disks: Vec<PathBuf>,
        /// The watchdog on all nodes: auto, a path, or none. With none, a hung node runs on although it counts as fenced
        #[arg(long, default_value = "auto")]
        watchdog: String,
    },
    /// Delete that fence device, and stop watching the disks
    Disable,
    /// Show the disks that each node watches
    Status,
}

#[derive(Default, Serialize)]
struct NodeStatus {
    name: String,
    state: &'static str,
    disks: Vec<String>,
    unreadable: Vec<String>,
    reason: Option<String>,
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Enable { disks, watchdog } => {
            if let Some(text) = enable(session, disks, watchdog)? {
                session.report(&text);
            }
            Ok(())
        }
        Verb::Disable => session.change_as(&|cib| {
            ensure!(
                watchdog::options(cib).sbd().is_some() || has_own_device(cib),
                "'systole stonith sbd enable' is not in effect; to end SBD_DEVICE, remove it on each host"
            );
            let mut operations = vec![set_options(cib, "", "")?];
            if resource::find(cib, DEVICE).is_ok() {
                operations.push(resource::delete(cib, DEVICE)?);
            }
            Ok(edit::all(operations))
        }),
        Verb::Status => status(session),
    }
}

/// Returns a description of the result; `None` after a dry run.
pub(crate) fn enable(
    session: &mut Session,
    disks: &[PathBuf],
    watchdog: &str,
) -> anyhow::Result<Option<String>> {
    session.ensure_live()?;
    let list = checked_list(disks)?;
    let before = session.cib()?;
    let was_enabled = check_configuration(&before, &list, watchdog)?;
    let nodes = check_nodes(session, was_enabled)?;
    let new_disks = disks_to_initialize(disks, &nodes, session.force)?;

    let options = set_options(&before, &list, watchdog)?;
    if session.is_dry_run() {
        session.change(edit::all(vec![options, fence_device(&list, &default_timeouts()?)?]))?;
        return Ok(None);
    }

    let headers = initialize(disks, &new_disks, nodes.clone())?;
    session.change_quietly(options)?;
    if let Err(error) = await_nodes(session, &headers).and_then(|()| test_messages(disks, &nodes)) {
        if was_enabled {
            return Err(error);
        }
        let undo = set_options(&session.cib()?, "", "")?;
        session.change_quietly(undo)?;
        return Err(error.context("the disks are initialized, but SBD was not enabled"));
    }

    if watchdog == "none" {
        session.warn("without watchdogs, a node that hangs or has lost its disks runs on although it counts as fenced");
    }

    let timeouts = headers[0].timeouts;
    session.change_quietly(fence_device(&list, &timeouts)?)?;
    if cib_model::section(before.root(), "fencing-topology")
        .is_some_and(|levels| levels.children().next().is_some())
    {
        session.warn(&format!(
            "a node with fencing levels uses only their devices: add one with {}",
            command!("systole stonith level add NODE INDEX {}", DEVICE)
        ));
    }
    Ok(Some(format!(
        "All nodes watch {list}. A fence with the device {DEVICE} takes up to {} s.",
        timeouts.msgwait_s
    )))
}

fn checked_list(disks: &[PathBuf]) -> anyhow::Result<String> {
    ensure!(disks.len() <= DISKS_MAX, "SBD uses at most {DISKS_MAX} disks");
    let mut resolved = Vec::new();
    let mut names = Vec::new();
    for disk in disks {
        let name = disk.display().to_string();
        ensure!(
            disk.is_absolute() && !name.contains(';'),
            "{name} is not a path such as /dev/disk/by-id/NAME"
        );

        let path = disk.canonicalize().with_context(|| format!("cannot find the disk {name}"))?;
        ensure!(!resolved.contains(&path), "{name} is given twice");
        resolved.push(path);
        names.push(name);
    }
    Ok(names.join(","))
}

fn has_own_device(cib: &Doc) -> bool {
    resource::find(cib, DEVICE).is_ok_and(|device| device.attr("type") == Some(AGENT))
}

/// Returns whether the command is being repeated.
fn check_configuration(cib: &Doc, list: &str, device: &str) -> anyhow::Result<bool> {
    property::check(&[format!("fencing-sbd-watchdog={device}")])?;
    let options = watchdog::options(cib);
    ensure!(
        options.watchdog_device().is_none() && options.watchdog_timeout().is_none(),
        "SBD needs the watchdogs for itself: run 'systole stonith watchdog disable' first"
    );

    let Some((disks, current)) = options.sbd() else {
        ensure!(
            resource::find(cib, DEVICE).is_err() || has_own_device(cib),
            "{DEVICE} exists already: delete it first"
        );
        return Ok(false);
    };
    let current = current.unwrap_or("none");
    ensure!(
        disks == list && current == device,
        "SBD is enabled on {disks} with --watchdog {current}: run 'systole stonith sbd disable' before you change that"
    );
    Ok(true)
}

/// Returns their names.
fn check_nodes(session: &mut Session, was_enabled: bool) -> anyhow::Result<Vec<String>> {
    // The nodes need a moment to follow a `disable`, or to forget the reasons of a failed `enable`.
    let until = Instant::now() + Duration::from_secs(5);
    loop {
        let mut names = Vec::new();
        let mut are_off = true;
        for (node, announced) in watchdog::shared_disks(session)? {
            are_off &= announced.with_context(|| format!("{node} is offline: start it first"))?.sbd
                == Sbd::Off;
            names.push(node);
        }
        if are_off || was_enabled || Instant::now() >= until {
            return Ok(names);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// An SBD disk with no slots but ours is used as it is.
fn disks_to_initialize(
    disks: &[PathBuf],
    nodes: &[String],
    force: bool,
) -> anyhow::Result<Vec<PathBuf>> {
    let mut new = Vec::new();
    for (disk, contents) in disks.iter().zip(contents_to_replace(disks, force)?) {
        if let Contents::Slots(owners) = contents {
            let is_foreign = |owner: &&String| !nodes.iter().any(|node| same_node(node, owner));
            let Some(owner) = owners.iter().find(is_foreign) else { continue };
            if !force {
                let reason = format!(
                    "nothing was changed: {} has a slot for {owner}. If no other cluster uses it, use --force to overwrite it",
                    disk.display()
                );
                return Err(ErrorKind::Refused.error(reason));
            }
        }
        new.push(disk.clone());
    }
    Ok(new)
}

/// With these, a node outlasts the loss of its disks and its network for the token timeout.
fn default_timeouts() -> anyhow::Result<Timeouts> {
    let grace_period = read_conf(Path::new(CONF))?.totem.grace_period;
    let watchdog_s = u32::try_from(timers::watchdog_timeout(grace_period).as_secs())?
        .max(Timeouts::default().watchdog_s);
    Ok(Timeouts { watchdog_s, msgwait_s: 2 * watchdog_s, ..Timeouts::default() })
}

/// Returns the headers of all disks.
fn initialize(
    disks: &[PathBuf],
    new: &[PathBuf],
    nodes: Vec<String>,
) -> anyhow::Result<Vec<Header>> {
    let headers =
        |disks: &[PathBuf]| all(disks, on_each(disks, |path| Ok(*Disk::open(path)?.header())));
    let kept = headers(&Vec::from_iter(disks.iter().filter(|disk| !new.contains(disk)).cloned()))?;
    let timeouts = kept.first().map_or_else(default_timeouts, |header| Ok(header.timeouts))?;
    ensure!(
        kept.iter().all(|header| header.timeouts == timeouts),
        "the disks have different timeouts: run 'systole sbd create' on all of them"
    );

    all(new, on_each(new, move |path| Disk::create(path, timeouts)?.assign(&nodes)))?;
    headers(disks)
}

fn await_nodes(session: &mut Session, headers: &[Header]) -> anyhow::Result<()> {
    let until = Instant::now() + START_TIME;
    loop {
        let mut problems = Vec::new();
        let mut is_final = false;
        for (node, announced) in watchdog::shared_disks(session)? {
            match announced.unwrap_or_default().sbd {
                Sbd::Off => {
                    problems.push(format!("{node} has not begun to watch the disks; see its log"))
                }
                Sbd::Unusable(reason) => {
                    problems.push(format!("{node}: {reason}"));
                    is_final = true;
                }
                Sbd::Watching { disks, .. } => {
                    let is_seen = |header: &Header| {
                        disks.iter().any(|disk| {
                            disk.id == header.id() && disk.condition == Condition::Sound
                        })
                    };
                    if disks.len() != headers.len() || !headers.iter().all(is_seen) {
                        problems.push(format!("{node} does not see the same disks: use names from /dev/disk/by-id, and check SBD_DEVICE there"));
                    }
                }
            }
        }

        if problems.is_empty() {
            return Ok(());
        }
        if is_final || Instant::now() >= until {
            bail!("{}", problems.join("\n  "));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// A copy of a disk has the same header. Only a node that reads and writes this very disk clears a message on it.
fn test_messages(disks: &[PathBuf], nodes: &[String]) -> anyhow::Result<()> {
    let recipients = nodes.to_vec();
    all(
        disks,
        on_each(disks, move |path| {
            let mut disk = Disk::open(path)?;
            for (slot, owner, mail) in disk.slots()? {
                // Another message may be a fence.
                if mail.message == Message::Clear
                    && recipients.iter().any(|node| same_node(node, &owner))
                {
                    disk.put(
                        slot,
                        &Mail {
                            message: Message::Test,
                            from: "systole".to_owned(),
                            ..Mail::default()
                        },
                    )?;
                }
            }
            Ok(())
        }),
    )?;

    let until = Instant::now() + ANSWER_TIME;
    loop {
        let slots = all(disks, on_each(disks, |path| Disk::open(path)?.slots()))?;
        let has_answered = |node: &&String| {
            slots.iter().all(|of_disk| {
                of_disk
                    .iter()
                    .any(|(_, owner, mail)| same_node(node, owner) && mail.message != Message::Test)
            })
        };
        let Some(silent) = nodes.iter().find(|node| !has_answered(node)) else { return Ok(()) };
        ensure!(
            Instant::now() < until,
            "{silent} has not answered a test message: give it the shared disk itself, not a copy or snapshot"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn set_options(cib: &Doc, disks: &str, watchdog: &str) -> anyhow::Result<Operation> {
    property::set(
        cib,
        &[format!("fencing-sbd-disks={disks}"), format!("fencing-sbd-watchdog={watchdog}")],
    )
}

fn fence_device(list: &str, timeouts: &Timeouts) -> anyhow::Result<Operation> {
    // Writing the message may take 10 s.
    let timeout_s = timeouts.msgwait_s.saturating_add(20);
    let words = vec![
        format!("devices={list}"),
        format!("pcmk_reboot_timeout={timeout_s}s"),
        format!("pcmk_off_timeout={timeout_s}s"),
        "pcmk_action_limit=-1".to_owned(),
    ];
    Ok(edit::merge("resources", &super::device(DEVICE, AGENT, words)?))
}

fn status(session: &mut Session) -> anyhow::Result<()> {
    let mut nodes = Vec::new();
    for (name, announced) in watchdog::shared_disks(session)? {
        let node = NodeStatus { name, ..NodeStatus::default() };
        nodes.push(match announced.map(|announced| announced.sbd) {
            None => NodeStatus { state: "offline", ..node },
            Some(Sbd::Off) => NodeStatus { state: "off", ..node },
            Some(Sbd::Unusable(reason)) => {
                NodeStatus { state: "unusable", reason: Some(reason), ..node }
            }
            Some(Sbd::Watching { disks, .. }) => NodeStatus {
                state: "watching",
                unreadable: disks
                    .iter()
                    .filter(|disk| disk.condition != Condition::Sound)
                    .map(|disk| disk.name.clone())
                    .collect(),
                disks: disks.into_iter().map(|disk| disk.name).collect(),
                ..node
            },
        });
    }

    print_list(session.json, &nodes, |node| {
        let mut line = format!("{}: {} {}", node.name, node.state, node.disks.join(", "));
        if !node.unreadable.is_empty() {
            line += &format!("; cannot read {}", node.unreadable.join(", "));
        }
        line.extend(node.reason.as_ref().map(|reason| format!("({reason})")));
        line.trim_end().to_owned()
    });
    Ok(())
}
