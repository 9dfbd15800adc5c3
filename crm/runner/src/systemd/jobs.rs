//! Queues systemd's jobs, and waits for their end.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;
use tracing::info;
use zbus::OwnedObjectPath;

use super::bus::Bus;
use super::protocol::{MANAGER, MANAGER_PATH};
use super::reconnect::lost;
use super::unit::{Unit, property};
use super::{DAEMON_UNITS, POLL_INTERVAL};

const JOB: &str = "org.freedesktop.systemd1.Job";
/// Interval for checking whether a job has vanished, or is deadlocked with the daemon.
const JOB_CHECK: Duration = Duration::from_secs(1);

/// A queued job: id, unit, type, state, and the object paths of the job and the unit.
type Job = (u32, String, String, String, OwnedObjectPath, OwnedObjectPath);

async fn all(bus: &Bus) -> zbus::Result<Vec<Job>> {
    bus.call(MANAGER_PATH, MANAGER, "ListJobs", ()).await?.body().deserialize()
}

/// The jobs that this one waits for.
async fn before(bus: &Bus, id: u32) -> zbus::Result<Vec<Job>> {
    bus.call(MANAGER_PATH, MANAGER, "GetJobBefore", id).await?.body().deserialize()
}

/// The jobs that wait for this one.
async fn after(bus: &Bus, id: u32) -> zbus::Result<Vec<Job>> {
    bus.call(MANAGER_PATH, MANAGER, "GetJobAfter", id).await?.body().deserialize()
}

pub(super) async fn has_start_job(unit: &Unit) -> zbus::Result<bool> {
    let id = unit.id().await?;
    let starts = |kind: &str| matches!(kind, "start" | "restart" | "reload-or-start");
    Ok(all(&unit.bus).await?.iter().any(|(_, unit, kind, ..)| *unit == id && starts(kind)))
}

/// Queues a job for a `start`, `stop`, `reload` or `try-restart`, waits until systemd reports its end, and returns its result.
pub(super) async fn run(unit: &Unit, action: &str) -> zbus::Result<String> {
    let mut ends = unit.bus.signals.job_ends();
    let job = queue(unit, action, "replace").await?;

    let result = async {
        loop {
            match ends.recv().await {
                Ok(end) if end.job == job => return Ok(end.result),
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return Err(lost()),
            }
        }
    };
    tokio::select! {
        biased;
        result = result => result,
        () = unit.bus.signals.until_lost() => Err(lost()),
        // The result of a job that has vanished is unknown, so the operation is repeated.
        vanished = supervise(unit, action, &job) => vanished.and(Err(lost())),
    }
}

pub(super) async fn queue(
    unit: &Unit,
    action: &str,
    mode: &'static str,
) -> zbus::Result<OwnedObjectPath> {
    let method = match action {
        "start" => "StartUnit",
        "reload" => "ReloadUnit",
        "try-restart" => "TryRestartUnit",
        _ => "StopUnit",
    };
    let reply = unit.bus.call(MANAGER_PATH, MANAGER, method, (unit.name.clone(), mode)).await?;
    reply.body().deserialize()
}

/// Breaks a deadlock of the job with the daemon. Returns if the job is gone, although no signal has reported its end.
async fn supervise(unit: &Unit, action: &str, job: &OwnedObjectPath) -> zbus::Result<()> {
    let mut is_forced = false;
    loop {
        sleep(JOB_CHECK).await;

        // The list of all jobs is long when many units start, and a running job needs no help.
        let state = property(&unit.bus, job, JOB, "State").await.and_then(String::try_from);
        if state.is_ok_and(|state| state == "running") {
            continue;
        }

        let jobs = all(&unit.bus).await?;
        let Some((id, ..)) = jobs.iter().find(|(.., path, _)| path == job) else {
            // The signal may be on its way.
            sleep(POLL_INTERVAL).await;
            return Ok(());
        };

        // A query fails if a job has just ended.
        if !is_forced && waits_for_daemon(&unit.bus, &jobs, *id).await.unwrap_or(false) {
            info!(
                "the {action} of {} is ordered after the daemon's stop: running it now",
                unit.name
            );
            // This is merged into the queued job, which keeps its id.
            queue(unit, action, "ignore-dependencies").await?;
            is_forced = true;
        }
    }
}

/// Whether all jobs that the job `own` still waits for are, or wait for, the stop of the daemon. That happens
/// to a unit with its own `Before=systole.service`, and during a shutdown of the host to
/// sockets and mounts, which are ordered before `basic.target`.
async fn waits_for_daemon(bus: &Bus, jobs: &[Job], own: u32) -> zbus::Result<bool> {
    let stops_daemon =
        |(_, unit, kind, ..): &&Job| DAEMON_UNITS.contains(&unit.as_str()) && kind != "start";
    let mut blocked: BTreeSet<u32> = jobs.iter().filter(stops_daemon).map(|job| job.0).collect();
    let is_waiting = jobs.iter().any(|(id, _, _, state, ..)| *id == own && state == "waiting");
    if blocked.is_empty() || !is_waiting {
        return Ok(false);
    }

    let mut unvisited: Vec<u32> = blocked.iter().copied().collect();
    while let Some(id) = unvisited.pop() {
        for (waiting, ..) in after(bus, id).await? {
            if blocked.insert(waiting) {
                unvisited.push(waiting);
            }
        }
    }

    let awaited = before(bus, own).await?;
    Ok(!awaited.is_empty() && awaited.iter().all(|job| blocked.contains(&job.0)))
}
