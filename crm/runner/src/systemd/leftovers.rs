//! What is left of a unit whose stop has failed or timed out, and the forced stop that kills it.
//!
//! systemd reports a stop as done even if it has given up on it. With `SendSIGKILL=no` or `KillMode=process`, the
//! unit's processes are then still running. With `KillMode=none`, it does not even wait for them.

use std::path::Path;
use std::time::Duration;

use crm_executor::{Outcome, Status, code};
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use super::protocol::{Activity, MANAGER, MANAGER_PATH};
use super::reconnect::is_interruption;
use super::service::Service;
use super::unit::Unit;
use super::{POLL_INTERVAL, failed, jobs, journal};

/// After a kill, systemd runs the unit's `ExecStopPost`. That gets this long before it is killed too.
const KILL_INTERVAL: Duration = Duration::from_secs(5);

/// A unit whose stop has only waited for other units has had no stop signal yet. It gets this long after one.
const LATE_GRACE: Duration = Duration::from_secs(8);

/// A process of a unit: its control group, id and command line.
type Process = (String, u32, String);

async fn processes(unit: &Unit) -> zbus::Result<Vec<Process>> {
    match unit.bus.call(MANAGER_PATH, MANAGER, "GetUnitProcesses", unit.name.clone()).await {
        Ok(reply) => reply.body().deserialize(),
        // systemd unloads a unit only if it is inactive and its control group is empty.
        Err(zbus::Error::MethodError(name, ..)) if name.ends_with(".NoSuchUnit") => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Waits for the processes of a unit with `KillMode=none`. The operation's timeout limits the wait.
///
/// What `KillMode=process` leaves is no longer the service, but for example a session of sshd.
async fn wait_for_abandoned(unit: &Unit) -> zbus::Result<()> {
    if processes(unit).await?.is_empty() {
        return Ok(());
    }

    let service = Service::read(unit).await?.unwrap_or_default();
    while service.abandons_processes && !processes(unit).await?.is_empty() {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The outcome of a stop whose job is done. `before` is the unit's state before that job.
pub(super) async fn after_stop(unit: &Unit, before: Activity) -> zbus::Result<Outcome> {
    let name = &unit.name;
    let result = unit.result().await;
    if result.as_deref() != Some("timeout") {
        wait_for_abandoned(unit).await?;

        // A oneshot unit that is up has no process that could fail, other than its stop commands.
        let has_failed = before == Activity::Up && result.is_some_and(|word| word != "success");
        if has_failed
            && let Some(service) = Service::read(unit).await?
            && service.is_oneshot
            && let Some(obstacle) = service.unfinished_work()
        {
            return Ok(failed(format!(
                "{name} may still be active: {obstacle}; {}",
                journal(name)
            )));
        }
        return Ok(Outcome::done(code::OK));
    }

    let was_down = before == Activity::Down;
    let service = Service::read(unit).await?.unwrap_or_default();
    let is_unfinished = !was_down && service.unfinished_work().is_some();
    if is_unfinished || !processes(unit).await?.is_empty() {
        let reason = format!("{name} did not stop within its own timeout");
        return Ok(Outcome::broken(Status::TimedOut, code::ERROR, reason));
    }

    if was_down {
        return Ok(Outcome::done(code::OK));
    }
    let reason = format!("{name} did not stop within its own timeout, so systemd has killed it");
    warn!("{reason}; {}", journal(name));
    Ok(Outcome::broken(Status::Done, code::OK, reason))
}

/// Kills a unit, and returns once it is down and has no process. The operation's timeout limits the wait.
pub(super) async fn force_stop(unit: &Unit) -> zbus::Result<Outcome> {
    let name = &unit.name;
    warn!("{name} has not stopped in time: killing its processes; {}", journal(name));

    // systemd restarts no unit that has a stop job. The job may be waiting for those of other units.
    let was_waiting = unit.activity().await? == Activity::Up;
    jobs::queue(unit, "stop", "ignore-dependencies").await?;

    // A main process can leave the control group, as through `su`. Its children are then unknown.
    let group = Service::read(unit).await?.map(|service| service.control_group);
    let is_outside = |(own, ..): &Process| {
        group.as_ref().is_some_and(|group| !Path::new(own).starts_with(group))
    };
    let has_escaped = processes(unit).await?.iter().any(is_outside);

    let mut kill_at = Instant::now() + if was_waiting { LATE_GRACE } else { Duration::ZERO };
    while unit.activity().await? != Activity::Down || !processes(unit).await?.is_empty() {
        if Instant::now() >= kill_at {
            kill_at += KILL_INTERVAL;
            match unit.kill().await {
                Err(error) if is_interruption(&error) => return Err(error),
                // The last process may just have ended, and some types of units have none.
                Err(error) => debug!("systemd has killed nothing of {name}: {error}"),
                Ok(()) => {}
            }
        }
        sleep(POLL_INTERVAL).await;
    }

    let service = Service::read(unit).await?.unwrap_or_default();
    let obstacle = match service.unfinished_work() {
        None if has_escaped => "it has run processes outside its control group",
        None => return Ok(Outcome::done(code::OK)),
        Some(obstacle) => obstacle,
    };
    Ok(failed(format!("{name} may still be active: {obstacle}")))
}
