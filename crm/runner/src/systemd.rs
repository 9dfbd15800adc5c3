//! systemd units as resources, through D-Bus.
//!
//! While the cluster manages a unit, systemd must neither restart it nor stop it before the cluster daemon
//! during a host shutdown. A drop-in in `/run` ensures that from the start of the resource to its stop. A
//! unit's exit is detected immediately from its state change.
//!
//! While systemd stops the daemon, that ordering would deadlock: the unit's jobs wait for the daemon, which
//! waits for them. The drop-in is therefore removed before the unit is stopped, as in Pacemaker. A job that
//! still waits for the daemon is run regardless of its ordering.
//!
//! Source: `org.freedesktop.systemd1(5)`, `systemd.unit(5)`, `sd_booted(3)`.

mod bus;
pub(crate) mod description;
pub(crate) mod guard;
mod jobs;
mod leftovers;
pub(crate) mod needs;
mod parts;
mod protocol;
mod reconnect;
pub(crate) mod reload;
mod service;
mod signals;
pub(crate) mod timeouts;
mod unit;
mod wanted;

use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use cib_model::unit_name;
use common_text::command;
use crm_executor::{Operation, Outcome, Status, code};
use crm_servers::job::{MAY_RESTART, RELOAD};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing::warn;

use parts::Role;
use protocol::Activity;
use reconnect::{is_interruption, lost, until_answered};
use unit::Unit;

/// This directory exists if and only if PID 1 is systemd.
const BOOTED: &str = "/run/systemd/system";
/// systemd's own socket, and that of the system bus.
const SOCKETS: [&str; 2] = ["/run/systemd/private", "/run/dbus/system_bus_socket"];
/// The drop-in of a managed unit.
const DROP_IN: &str = "50-systole.conf";
/// The drop-in left by Pacemaker, if it started the unit.
const PACEMAKER_DROP_IN: &str = "50-pacemaker.conf";
/// The units of the daemon. Those with Pacemaker's names follow them.
const DAEMON_UNITS: [&str; 2] = ["systole.service", "systole-remote.service"];
/// The name of the action for [`Operation::is_forced_stop`].
const FORCED_STOP: &str = "forced-stop";
/// The name of the action for a [`RELOAD`] with [`MAY_RESTART`].
const RELOAD_OR_RESTART: &str = "reload-or-restart";
/// The pause of a watch that has lost its connection.
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// Polling interval for a unit in a transitional state.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A service that fails within this time after its start job has failed to start.
const SETTLE: Duration = Duration::from_millis(100);

/// Executes `operation` on a unit. `kill` only cancels the wait: the unit's processes end with a forced stop.
pub(crate) async fn run(operation: &Operation, kill: oneshot::Receiver<()>) -> Outcome {
    let (action, unit) = (operation.action.as_str(), unit_name(&operation.agent.name));
    if unit.contains('/') {
        let reason = format!("'{unit}' is not a valid systemd unit name");
        return Outcome::broken(Status::Done, code::NOT_CONFIGURED, reason);
    }
    if !Path::new(BOOTED).exists() {
        return not_installed(
            action,
            format!("this node is not running systemd, so {unit} is not available"),
        );
    }

    let may_restart = operation.params.iter().any(|(name, _)| name == MAY_RESTART);
    let action = match action {
        _ if operation.is_forced_stop() => FORCED_STOP,
        RELOAD if may_restart => RELOAD_OR_RESTART,
        action => action,
    };

    // Give up just before the timeout, which would hide the reason.
    let timeout = Duration::from_millis(operation.timeout_ms);
    let limit = timeout.saturating_sub(POLL_INTERVAL);
    tokio::select! {
        result = until_answered(limit, || execute_action(action, &unit)) => result.unwrap_or_else(|error| {
            let reason = format!("cannot query systemd about {unit}: {error}");
            Outcome::broken(Status::Error, code::ERROR, reason)
        }),
        _ = kill => {
            Outcome::broken(Status::TimedOut, code::ERROR, format!("{unit} timed out"))
        }
    }
}

/// Whether systemd answers nothing at present, because it reads all units anew.
pub(crate) fn is_reloading() -> bool {
    bus::Bus::is_reloading()
}

/// Probes a unit that is not a resource yet. One whose state would say nothing about its service is "not configured".
pub(crate) async fn try_out(operation: &Operation, mut kill: oneshot::Receiver<()>) -> Outcome {
    let name = unit_name(&operation.agent.name);
    if Path::new(BOOTED).exists() {
        let flaw = async { parts::flaw(&Unit::load(&name).await?).await };
        tokio::select! {
            flaw = flaw => if let Ok(Some(reason)) = flaw {
                return Outcome::broken(Status::Done, code::NOT_CONFIGURED, reason);
            },
            _ = &mut kill => {
                return Outcome::broken(Status::TimedOut, code::ERROR, format!("{name} timed out"));
            }
        }
    }
    run(operation, kill).await
}

/// Kills all processes of a unit, or those of its workers.
pub(crate) async fn kill(agent: &str) -> zbus::Result<()> {
    let names = parts::watched(&Unit::load(&unit_name(agent)).await?).await?;
    let Some(first) = names.first() else { return Ok(()) };
    Unit::load(first).await?.kill().await
}

/// An init script works without systemd, and must not wait for one that has no socket, as in a chroot.
fn can_be_asked() -> bool {
    Path::new(BOOTED).exists() && SOCKETS.iter().any(|socket| Path::new(socket).exists())
}

/// Whether an init script has passed its work to a unit, which has not ended cleanly.
pub(crate) async fn does_work_of_script(script: &str) -> bool {
    let state = async { Unit::load(&unit_name(script)).await?.active_state().await };
    can_be_asked() && state.await.is_ok_and(|state| state != "inactive")
}

/// Starts the sockets of an init script's unit, which its guard has kept from starting at boot. Returns a failure.
pub(crate) async fn prepare_script(operation: &Operation) -> Option<Outcome> {
    if operation.action != "start" || !can_be_asked() {
        return None;
    }
    let unit = Unit::load(&unit_name(&operation.agent.name)).await.ok()?;
    parts::start_triggers(&unit).await.ok()?
}

/// Completes an action of an init script with the parts of its unit, of which the script knows nothing.
pub(crate) async fn complete_script(operation: &Operation, outcome: Outcome) -> Outcome {
    if outcome.status != Status::Done || outcome.code != code::OK || !can_be_asked() {
        return outcome;
    }

    let completion = async {
        let unit = Unit::load(&unit_name(&operation.agent.name)).await?;
        // The script may run its service without systemd.
        let has_unit = unit.activity().await? == Activity::Up;
        match operation.action.as_str() {
            "start" if has_unit => parts::after_start(&unit).await.map(Some),
            "monitor" if has_unit => parts::monitor(&unit, true).await.map(Some),
            "stop" => {
                let roles = [Role::Trigger, Role::Worker];
                parts::stop(&parts::of(&unit).await?, &roles).await
            }
            _ => Ok(None),
        }
    };
    // If systemd cannot be asked, the script's word counts.
    completion.await.ok().flatten().unwrap_or(outcome)
}

/// The reason why systemd would refuse to start a unit, if any.
pub(crate) async fn start_obstacle(agent: &str) -> zbus::Result<Option<String>> {
    if !Path::new(BOOTED).exists() {
        return Ok(Some("the node is not running systemd".to_owned()));
    }
    let unit = unit_name(agent);
    let state = Unit::load(&unit).await?.load_state().await?;
    Ok(match state.as_str() {
        "not-found" => Some(format!("systemd unit {unit} does not exist")),
        "masked" | "bad-setting" | "error" => Some(format!("systemd cannot load {unit} ({state})")),
        _ => None,
    })
}

/// A unit that does not exist cannot run, so it is stopped.
fn not_installed(action: &str, reason: String) -> Outcome {
    match action {
        "stop" => Outcome::done(code::OK),
        _ => Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, reason),
    }
}

/// A pointer to the unit's journal for error messages.
fn journal(unit: &str) -> String {
    format!("see {} on this node", command!("journalctl -u {}", unit))
}

fn failed(reason: String) -> Outcome {
    Outcome::broken(Status::Done, code::ERROR, reason)
}

async fn execute_action(action: &str, name: &str) -> zbus::Result<Outcome> {
    let unit = Unit::load(name).await?;
    match (action, unit.load_state().await?.as_str()) {
        // A unit keeps running if its file is deleted.
        ("stop" | "monitor", "not-found") if unit.activity().await? != Activity::Down => {}
        ("start" | "stop" | "monitor", "not-found") => {
            let reason = format!("systemd unit {name} does not exist on this node");
            return Ok(not_installed(action, reason));
        }
        ("start", "masked") => {
            return Ok(failed(format!("{name} is masked: unmask it with 'systemctl unmask'")));
        }
        ("start", load @ ("bad-setting" | "error")) => {
            let remedy = format!("see {} on this node", command!("systemctl status {}", name));
            return Ok(failed(format!("systemd cannot load {name} ({load}): {remedy}")));
        }
        _ => {}
    }

    match action {
        "start" => start(&unit).await,
        "stop" => stop(&unit).await,
        FORCED_STOP => parts::force_stop(&unit).await,
        "monitor" => monitor(&unit).await,
        RELOAD | RELOAD_OR_RESTART => reload::run(&unit, action == RELOAD_OR_RESTART).await,
        _ => Ok(Outcome::done(code::UNIMPLEMENTED)),
    }
}

async fn start(unit: &Unit) -> zbus::Result<Outcome> {
    let name = unit.name.as_str();
    if let Err(error) = write_drop_in(name, &settings(name, Phase::Starting)) {
        return Ok(failed(error.to_string()));
    }

    guard::permit_required_followers(unit).await?;
    if let Some(failure) = parts::start_triggers(unit).await? {
        return Ok(failure);
    }

    let result = jobs::run(unit, "start").await?;
    if !is_success(&result) {
        let cause = unit.result().await.map(|word| format!(", {word}")).unwrap_or_default();
        return Ok(failed(format!(
            "{name} did not start (job {result}{cause}); {}",
            journal(name)
        )));
    }
    if let Err(error) = take_over(unit).await? {
        return Ok(failed(error.to_string()));
    }

    // The job of a `Type=simple` service completes once the process is forked. If only the monitor caught an
    // immediate failure, the service would be restarted on the same node.
    sleep(SETTLE).await;
    if let Some(cause) = unit.result().await
        && cause != "success"
    {
        let remedy = journal(name);
        return Ok(failed(format!("{name} failed immediately after starting ({cause}); {remedy}")));
    }
    parts::after_start(unit).await
}

async fn stop(unit: &Unit) -> zbus::Result<Outcome> {
    let name = unit.name.as_str();
    if let Err(error) = release_unit(unit).await {
        if is_interruption(&error) {
            return Err(error);
        }
        warn!("systemd may still apply the cluster's drop-in to {name}: {error}");
    }

    let before = unit.activity().await?;
    let parts = parts::of(unit).await?;
    if let Some(failure) = parts::stop(&parts, &[Role::Trigger]).await? {
        return Ok(failure);
    }

    let result = jobs::run(unit, "stop").await?;
    if !is_success(&result) {
        return Ok(failed(format!("{name} did not stop (job {result}); {}", journal(name))));
    }
    let outcome = leftovers::after_stop(unit, before).await?;

    if let Some(failure) = parts::stop(&parts, &[Role::Worker, Role::Follower, Role::Job]).await? {
        return Ok(failure);
    }
    Ok(guard::stop_required_followers(unit).await?.unwrap_or(outcome))
}

fn is_success(job_result: &str) -> bool {
    matches!(job_result, "done" | "skipped")
}

async fn monitor(unit: &Unit) -> zbus::Result<Outcome> {
    let outcome = parts::monitor(unit, runs_once_settled(unit).await?).await?;
    if outcome.code != code::OK {
        return Ok(outcome);
    }

    // The daemon that queued the start died before the start completed.
    let is_interrupted = std::fs::read_to_string(drop_in(&unit.name))
        .is_ok_and(|text| text == settings(&unit.name, Phase::Starting));
    if is_interrupted && let Err(error) = take_over(unit).await? {
        warn!("{error}");
    }
    Ok(Outcome::done(code::OK))
}

/// Waits until the unit is up, or down with no start queued. The operation's timeout limits the wait.
async fn runs_once_settled(unit: &Unit) -> zbus::Result<bool> {
    loop {
        let activity = unit.activity().await?;
        if activity == Activity::Up {
            return Ok(true);
        }
        // A start job outlives the daemon that queued it, and the unit is inactive for as long as the
        // job waits for others. The job may have ended since the state was read.
        if activity == Activity::Down
            && !jobs::has_start_job(unit).await?
            && unit.activity().await? == Activity::Down
        {
            return Ok(false);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn drop_in(unit: &str) -> PathBuf {
    [BOOTED, &format!("{unit}.d"), DROP_IN].iter().collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    Started,
}

/// The content of the drop-in. A starting unit is not ordered before the daemon: systemd would not
/// restart a crashed daemon until the start has ended, and the node would be fenced meanwhile.
fn settings(unit: &str, phase: Phase) -> String {
    let mut text = "[Unit]\n".to_owned();
    if phase == Phase::Started {
        text.push_str(&format!("Before={}\n", DAEMON_UNITS.join(" ")));
    }
    if unit.ends_with(".service") {
        text.push_str("\n[Service]\nRestart=no\n");
    }
    text
}

fn write_drop_in(unit: &str, text: &str) -> io::Result<()> {
    let path = drop_in(unit);
    std::fs::create_dir_all(path.with_file_name(""))
        .and_then(|()| {
            common_fs::overflow::replace(&path, &path.with_extension("new"), text.as_bytes(), 0o644)
        })
        .map_err(|error| io::Error::other(format!("cannot write {}: {error}", path.display())))
}

/// Puts a started unit under the cluster's control.
async fn take_over(unit: &Unit) -> zbus::Result<io::Result<()>> {
    let written = write_drop_in(&unit.name, &settings(&unit.name, Phase::Started));
    if written.is_ok() {
        unit.bus.reload().await?;
    }
    Ok(written)
}

/// Releases a unit from the cluster's control.
async fn release_unit(unit: &Unit) -> zbus::Result<()> {
    // systemd applies a deleted drop-in until it is reloaded, and also those of the unit's aliases.
    let loaded = unit.drop_in_paths().await?.into_iter().map(PathBuf::from);
    let mut paths: Vec<PathBuf> = loaded.filter(|path| is_cluster_drop_in(path)).collect();
    let own = drop_in(&unit.name);
    let unloaded = [own.with_file_name(PACEMAKER_DROP_IN), own];
    paths.extend(unloaded.into_iter().filter(|path| path.exists()));
    for path in &paths {
        // The unit has to be stopped even if the file stays. The directory may have other drop-ins.
        let _ = common_fs::overflow::remove(path);
        let _ = std::fs::remove_dir(path.with_file_name(""));
    }
    if !paths.is_empty() {
        unit.bus.reload().await?;
    }
    Ok(())
}

fn is_cluster_drop_in(path: &Path) -> bool {
    path.starts_with(BOOTED) && [DROP_IN, PACEMAKER_DROP_IN].iter().any(|name| path.ends_with(name))
}

/// Waits until the unit is no longer active. The wait outlasts restarts of systemd and D-Bus.
///
/// # Errors
/// If systemd refuses a query. Detection then falls back to the recurring monitors.
pub(crate) async fn wait_until_dead(agent: &str) -> zbus::Result<()> {
    let name = unit_name(agent);
    loop {
        match watch_with_workers(&name).await {
            Err(error) if is_interruption(&error) => sleep(WATCH_PAUSE).await,
            result => return result,
        }
    }
}

async fn watch_with_workers(name: &str) -> zbus::Result<()> {
    let names = parts::watched(&Unit::load(name).await?).await?;
    let mut watches =
        Vec::from_iter(names.iter().map(|name| Box::pin(watch_on_one_connection(name))));

    poll_fn(|context| {
        let mut polled = watches.iter_mut().map(|watch| watch.as_mut().poll(context));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

async fn watch_on_one_connection(name: &str) -> zbus::Result<()> {
    let unit = Unit::load(name).await?;
    let signals = &unit.bus.signals;

    // The state is read after the watch has begun, so that no change is missed.
    let mut changes = signals.watch_unit(unit.path.as_str());
    while unit.activity().await? == Activity::Up {
        tokio::select! {
            changed = changes.changed() => changed.map_err(|_| lost())?,
            () = signals.until_lost() => return Err(lost()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drop_in_of_a_unit_is_where_systemd_looks_for_it() {
        assert_eq!(
            drop_in("nginx.service"),
            Path::new("/run/systemd/system/nginx.service.d/50-systole.conf")
        );
    }

    #[test]
    fn only_the_drop_ins_of_a_cluster_are_removed() {
        for (path, expected) in [
            ("/run/systemd/system/web.service.d/50-systole.conf", true),
            ("/run/systemd/system/alias.service.d/50-pacemaker.conf", true),
            ("/run/systemd/system/web.service.d/override.conf", false),
            ("/etc/systemd/system/web.service.d/50-pacemaker.conf", false),
        ] {
            assert_eq!(is_cluster_drop_in(Path::new(path)), expected, "{path}");
        }
    }

    #[test]
    fn missing_unit_counts_as_stopped() {
        assert_eq!(not_installed("stop", "gone".into()).code, code::OK);
        assert_eq!(not_installed("monitor", "gone".into()).status, Status::NotInstalled);
    }
}
