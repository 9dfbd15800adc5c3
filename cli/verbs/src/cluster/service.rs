//! `systole cluster start`, `enable` and `disable`.

use std::process::Command;
use std::time::{Duration, Instant};

use admin_bootstrap::files::local_node_name;
use admin_bootstrap::service::{self, Action};
use admin_ops::state::status;
use admin_ops::state::status::health::Code;
use anyhow::{Context, ensure};
use clap::Args;

use crate::session::Session;
use crate::{note, print_done};

/// A running daemon looks at its unit every two seconds. The rest is for a busy host.
const NOTICE_TIME: Duration = Duration::from_secs(10);
/// Short, because the operator is waiting for the command.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args)]
pub(crate) struct Service {
    #[arg(long, hide = true)]
    all: bool,
}

/// Rejects `--all`, which other tools support.
fn refuse_all(all: bool) -> anyhow::Result<()> {
    ensure!(!all, "Systole does not log in to other nodes; run this command on each node");
    Ok(())
}

pub(super) fn run(action: Action, args: &Service, json: bool) -> anyhow::Result<()> {
    refuse_all(args.all)?;
    service::control(action, json)?;
    if action != Action::Start
        && let Ok(mut session) = Session::connect(json)
    {
        wait_until_choice_is_noticed(&mut session);
    }

    let (keyword, text) = outcome(action);
    print_done(json, keyword, &[&local_node_name()], text);
    Ok(())
}

/// The outcome of an action, as a keyword and as a sentence.
fn outcome(action: Action) -> (&'static str, &'static str) {
    match action {
        Action::Start => ("started", "Started the daemon on this node."),
        Action::Enable => ("enabled", "The daemon will start when this node boots."),
        Action::Disable => ("disabled", "The daemon will not start when this node boots."),
    }
}

/// Runs the preflight checks, and starts and enables the daemon if they pass.
pub(super) fn check_and_start(json: bool) -> anyhow::Result<()> {
    check_host(json)?;
    apply(Action::Enable, json)?;
    apply(Action::Start, json)
}

pub(super) fn apply(action: Action, json: bool) -> anyhow::Result<()> {
    service::control(action, json)?;
    progress!(json, "{}", outcome(action).1);
    Ok(())
}

/// Waits until the local daemon knows that its unit was enabled or disabled. Until then, health would ask for the
/// command that has just been run.
pub(super) fn wait_until_choice_is_noticed(session: &mut Session) {
    let node = local_node_name();
    let until = Instant::now() + NOTICE_TIME;

    while Instant::now() < until {
        let Ok(status) = status::of(session) else { return };
        let is_reported = status.health.problems.iter().any(|problem| {
            problem.code == Code::NotStartedAtBoot && problem.subject.nodes.contains(&node)
        });
        if !is_reported {
            return;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub(super) fn check_host(json: bool) -> anyhow::Result<()> {
    // `doctor` needs daemon code, which only the binary links.
    let doctor = Command::new("/proc/self/exe").arg("doctor").output();
    let doctor = doctor.context("cannot check this machine")?;
    if !doctor.status.success() {
        note(json, String::from_utf8_lossy(&doctor.stdout).trim_end());
    }
    ensure!(
        doctor.status.code() != Some(crm_api::exit::ERROR),
        "this machine is not ready to be a node: see above. Once 'systole doctor' finds no errors, run \
         'systole cluster enable' and 'systole cluster start'"
    );
    Ok(())
}
