//! `systole stonith watchdog`: watchdogs as the fallback behind the fence devices.

use std::path::Path;
use std::time::Duration;

use admin_ops::fence::audit::{self, read_conf};
use admin_ops::fence::watchdog::{self, Survey};
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::state::inquiry;
use clap::Subcommand;
use crm_api::inquiry::HostQuestion;
use crm_api::watchdog::State;
use serde::Serialize;

use crate::print_json;
use crate::session::Session;

/// Selects each node's hardware watchdog, or else `softdog`.
pub(crate) const AUTO: &str = "auto";

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Check the watchdog of every node, arm them, and rely on them if the fence devices do not answer
    Enable {
        /// The device on all nodes, such as /dev/watchdog1
        #[arg(long, default_value = AUTO)]
        device: String,
    },
    /// Stop relying on watchdogs, and disarm those that `enable` has armed
    Disable,
    /// Show the watchdog of each node
    Status,
    /// Move a node's resources away, and let its watchdog expire; this restarts the host
    Drill {
        /// The node
        node: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        /// Timeout in seconds for the node to hand over its resources, and to rejoin
        #[arg(long, value_name = "SECONDS", default_value_t = admin_ops::fence::drill::DEFAULT_TIMEOUT.as_secs())]
        wait: u64,
    },
}

#[derive(Serialize)]
struct Status {
    /// Whether the cluster relies on armed watchdogs.
    enabled: bool,
    nodes: Vec<NodeStatus>,
}

#[derive(Default, Serialize)]
struct NodeStatus {
    name: String,
    state: &'static str,
    device: Option<String>,
    timeout_s: Option<u32>,
    fenced_after_ms: Option<u128>,
    reason: Option<String>,
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Enable { device } => {
            if let Some(lines) = enable(session, device)? {
                session.report(&lines);
            }
            Ok(())
        }
        Verb::Disable => {
            session.change_as(&watchdog::disable)?;
            warn_of_power_loss(session);
            Ok(())
        }
        Verb::Status => status(session),
        Verb::Drill { node, yes, wait } => {
            crate::fence_drill::of_watchdog(session, node, *yes, Duration::from_secs(*wait))
        }
    }
}

/// Why the watchdogs are not enabled without an order, with the command that gives it.
pub(crate) fn doubt(session: &mut Session) -> anyhow::Result<Option<String>> {
    let question = HostQuestion { wants_watchdog_doubt: true, ..HostQuestion::default() };
    let mut doubts = Vec::new();
    for (node, answer) in inquiry::hosts(session, question)?.answers {
        if let Some(reason) = answer.watchdog_doubt {
            doubts.push(format!("{node} could run resources after it counts as fenced: {reason}"));
        }
    }
    if doubts.is_empty() {
        return Ok(None);
    }

    Ok(Some(format!(
        "The watchdogs are not used:\n  {}\nFence through the hypervisor instead. If these machines are never paused or \
         suspended, run 'systole stonith watchdog enable', and drill each watchdog.",
        doubts.join("\n  ")
    )))
}

/// Returns a description of the result; `None` after a dry run.
pub(crate) fn enable(session: &mut Session, device: &str) -> anyhow::Result<Option<String>> {
    session.ensure_live()?;
    watchdog::check(session, &read_conf(Path::new(CONF))?, device)?;
    if session.is_dry_run() {
        session.change_as(&|cib| watchdog::enable(cib, device))?;
        return Ok(None);
    }

    // Arm first: otherwise all nodes would briefly be reported as lacking their watchdogs.
    let before = session.cib()?;
    session.change_quietly(watchdog::arm(&before, device)?)?;
    let armed = watchdog::wait_until_armed(session);
    let cib = session.cib()?;
    if armed.is_err() {
        session.change_quietly(watchdog::undo_arm(&cib, &watchdog::options(&before))?)?;
    }
    let survey = armed?;
    session.change_quietly(watchdog::enable(&cib, device)?)?;

    let options = watchdog::options(&session.cib()?);
    if !options.flag("fencing-enabled") {
        session.warn("no node is fenced, not even by its watchdog, while fencing-enabled is false");
    }
    let state = text(survey, options.watchdog_timeout());
    Ok(Some(format!(
        "{state}\nTo test that a node's watchdog really fires: systole stonith watchdog drill NODE"
    )))
}

fn status(session: &mut Session) -> anyhow::Result<()> {
    let survey = watchdog::survey(session, None)?;
    let at_least = watchdog::options(&session.cib()?).watchdog_timeout();
    if session.json {
        let nodes = survey.into_iter().map(|(name, state)| node_status(name, state, at_least));
        print_json(&Status { enabled: at_least.is_some(), nodes: nodes.collect() });
    } else {
        outln!("{}", text(survey, at_least));
    }
    Ok(())
}

/// `at_least` is `fencing-watchdog-timeout`.
fn node_status(name: String, state: State, at_least: Option<Duration>) -> NodeStatus {
    let node = NodeStatus { name, ..NodeStatus::default() };
    match state {
        State::Unknown => NodeStatus { state: "unknown", ..node },
        State::Off | State::Usable(_) => NodeStatus { state: "off", ..node },
        State::Unusable(reason) => NodeStatus { state: "unusable", reason: Some(reason), ..node },
        State::Armed { device, within_ms } => NodeStatus {
            state: "armed",
            device: Some(device.path),
            timeout_s: Some(device.timeout_s),
            fenced_after_ms: at_least.map(|time| time.as_millis().max(within_ms.into())),
            ..node
        },
    }
}

fn text(survey: Survey, at_least: Option<Duration>) -> String {
    let mut lines = vec![match at_least {
        Some(_) => "Watchdog fencing is enabled.".to_owned(),
        None => "Watchdog fencing is disabled; see 'systole stonith watchdog enable'.".to_owned(),
    }];
    let mut uses_softdog = false;
    for (name, state) in survey {
        let description = match state {
            State::Unknown => "unknown: the node is offline or does not answer".to_owned(),
            State::Off | State::Usable(_) => "no watchdog is armed".to_owned(),
            State::Unusable(reason) => format!("not relied on: {reason}"),
            State::Armed { device, within_ms } => {
                uses_softdog |= device.identity == "Software Watchdog";
                let mut text = format!(
                    "{} ({}) is armed with {} s",
                    device.path, device.identity, device.timeout_s
                );
                if let Some(at_least) = at_least {
                    let seconds = at_least.max(Duration::from_millis(within_ms)).as_secs_f64();
                    text += &format!("; the node counts as fenced {seconds:.1} s after its loss");
                }
                text
            }
        };
        lines.push(format!("  {name}: {description}"));
    }
    if uses_softdog {
        let advice = "Make sure that softdog is loaded at boot, for example in /etc/modules-load.d. A node that \
            starts without a watchdog is reported, and not relied on.";
        lines.push(advice.to_owned());
    }
    lines.join("\n")
}

/// The warning for nodes whose loss of power would not be recovered. It accompanies other results, so it is
/// left out if the facts cannot be read.
pub(crate) fn power_loss_warning(session: &mut Session) -> Option<String> {
    let conf = if session.is_live() { read_conf(Path::new(CONF)).ok() } else { None };
    Some(audit::power_loss(session, conf.as_ref()).ok()??.to_string())
}

/// Prints the [`power_loss_warning`] as part of a report, or beside its JSON.
pub(crate) fn warn_of_power_loss(session: &mut Session) {
    match power_loss_warning(session) {
        Some(text) if session.json => session.warn(&text),
        Some(text) => outln!("Warning: {text}."),
        None => {}
    }
}
