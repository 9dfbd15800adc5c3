//! The systemd units of a node's daemon.

use std::path::Path;
use std::process::Command;

use admin_ops::shared::corosync_conf::CONF;
use anyhow::{Context, ensure};
use cib_model::at_boot::CHOICE_FILE;
use common_fs::durable::{self, Access};

/// The unit of a remote node's daemon.
pub const REMOTE_UNIT: &str = "systole-remote";
pub(crate) const WITNESS_UNIT: &str = "systole-witness";
/// The unit that runs the daemon.
const UNIT: &str = "systole.service";

/// Whether the host was booted with systemd, as in sd_booted(3).
pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether systemd is still stopping the daemon's unit.
pub fn is_unit_stopping() -> bool {
    let state = || Command::new("systemctl").args(["is-active", UNIT]).output();
    has_systemd() && state().is_ok_and(|state| state.stdout.starts_with(b"deactivating"))
}

/// Whether systemd starts the daemon at boot.
pub(crate) fn is_enabled() -> anyhow::Result<bool> {
    systemctl(&["is-enabled", UNIT], true)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Start,
    Enable,
    Disable,
}

/// Applies an action to the daemon's unit. `quiet` suppresses systemctl's list of symbolic links.
pub fn control(action: Action, quiet: bool) -> anyhow::Result<()> {
    ensure!(
        has_systemd(),
        "this host does not run systemd: start 'systole daemon' with its own service manager"
    );
    let verb = match action {
        Action::Start => "start",
        Action::Enable => "enable",
        Action::Disable => "disable",
    };
    if action == Action::Start {
        // After several failures in a row, systemd refuses even a start that would now succeed.
        let _ = Command::new("systemctl").args(["reset-failed", UNIT]).output();
    }
    ensure!(
        systemctl(&[verb, UNIT], quiet)?,
        "systemctl {verb} {UNIT} failed; see 'journalctl -u {UNIT}'"
    );
    // systemd also reports success if it has skipped the unit because of one of its conditions.
    ensure!(
        action != Action::Start || systemctl(&["is-active", UNIT], true)?,
        "systemd did not start {UNIT}: 'systemctl status {UNIT}' shows which condition was not met, such \
         as a missing {CONF} or the kernel parameter 'nocluster'"
    );
    record_choice(action).with_context(|| format!("cannot update {CHOICE_FILE}"))
}

/// Health reports a disabled unit, unless it was disabled with this command.
fn record_choice(action: Action) -> std::io::Result<()> {
    let file = Path::new(CHOICE_FILE);
    match action {
        // Without a configuration, there is no node to choose for.
        Action::Disable if Path::new(CONF).exists() => {
            let text = "'systole cluster disable' was run, so health accepts that the daemon does not start at boot.\n";
            durable::replace(file, text, Access::Mode(0o644))
        }
        Action::Enable if file.exists() => durable::remove(file),
        _ => Ok(()),
    }
}

/// Returns once the daemon has left. It is not started again at boot.
pub fn stop_for_good() -> anyhow::Result<()> {
    ensure!(
        systemctl(&["disable", "--now", UNIT], true)?,
        "{UNIT} could not be stopped; see 'journalctl -u {UNIT}'"
    );
    Ok(())
}

/// Starts the daemon of a remote node, now and at boot.
pub fn start_remote(quiet: bool) -> anyhow::Result<()> {
    let started = systemctl(&["enable", "--now", REMOTE_UNIT], quiet)?;
    ensure!(started, "{REMOTE_UNIT} failed to start; see 'journalctl -u {REMOTE_UNIT}'");
    Ok(())
}

/// Starts the witness, now and at boot.
pub(crate) fn start_witness() -> anyhow::Result<()> {
    let started = systemctl(&["enable", "--now", WITNESS_UNIT], true)?;
    ensure!(started, "{WITNESS_UNIT} failed to start; see 'journalctl -u {WITNESS_UNIT}'");
    Ok(())
}

fn systemctl(args: &[&str], quiet: bool) -> anyhow::Result<bool> {
    let status = Command::new("systemctl").args(args).args(quiet.then_some("--quiet")).status();
    Ok(status.context("cannot run systemctl")?.success())
}
