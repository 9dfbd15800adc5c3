//! The OCF actions, each a short-lived process that controls the supervisor.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::config::{self, Config, Place};
use super::control::{self, Order, Status};
use super::directory::Marker;
use super::installation::Installation;
use super::password::Delivered;
use super::untrusted::as_user;
use super::{cluster, processes};
use resource_agents_agents::ocf::{self, Context, ExitCode, Failure};
use resource_agents_agents::process_tree::{self, Process, ProcessTree};
use resource_agents_agents::statefile::StateFile;

const POLL: Duration = Duration::from_millis(5);
/// Reply timeout. The supervisor replies from a thread that never blocks.
const ANSWER_TIME: Duration = Duration::from_secs(20);

/// The supervisor's pid file.
fn state_file(context: &Context) -> StateFile {
    StateFile::named(context, &format!("postgresql-{}", config::id(context)))
}

fn supervisor(context: &Context) -> Result<Option<ProcessTree>, Failure> {
    Ok(state_file(context)
        .read()?
        .and_then(|text| ProcessTree::from_record(&text, &process_tree::boot_id())))
}

fn ask(context: &Context, order: &Order) -> Result<Status, Failure> {
    control::ask(&control::path(context), order, ANSWER_TIME.min(context.timeout() / 2))
        .map_err(|error| Failure::generic(format!("The supervisor is not responding: {error}")))
}

/// Sends a command and returns the status once it has settled or `time` has passed.
fn settle(context: &Context, order: &Order, time: Duration) -> Result<Status, Failure> {
    let (began, mut status) = (Instant::now(), ask(context, order)?);
    while matches!(status, Status::Starting | Status::Changing) && began.elapsed() < time {
        sleep(POLL.max(began.elapsed() / 100));
        status = ask(context, &Order::Status)?;
    }
    Ok(status)
}

fn installed(config: &Config) -> Result<(), Failure> {
    Installation::find(config)
        .map(drop)
        .map_err(|error| Failure::new(ExitCode::NotInstalled, error))
}

pub(super) fn validate(context: &Context) -> Result<(), Failure> {
    let config = Config::of(context)?;
    let settings = database_replication::list::settings(&config.settings);
    settings.map_err(|error| Failure::new(ExitCode::Configured, format!("settings: {error}")))?;
    installed(&config)
}

pub(super) fn start(context: &Context) -> Result<(), Failure> {
    let meta = |name: &str| context.variable(&format!("OCF_RESKEY_CRM_meta_{name}"));
    if meta("promoted_max").or(meta("master_max")) != Some("1") || context.node().is_none() {
        let reason = "The resource must be in a promotable clone with promoted-max=1: see 'systole database create'";
        return Err(Failure::new(ExitCode::Configured, reason));
    }
    installed(&Config::of(context)?)?;
    if supervisor(context)?.is_some_and(|tree| tree.living_leader().is_some()) {
        return monitor(context);
    }
    stop(context)?;
    let failed =
        |error: std::io::Error| Failure::generic(format!("Cannot start the supervisor: {error}"));
    let mut command = Command::new("/proc/self/exe");
    command.arg0("systole/postgresql").args(["supervise", config::id(context)]).current_dir("/");
    // The parameters include the password, so they go through a pipe.
    for name in context.environment().keys().filter(|name| name.starts_with("OCF_RESKEY_")) {
        command.env_remove(name);
    }
    command.env("HOME", Place::of(context)?.user.dir);
    // SAFETY: between fork and exec only setsid is called, which is async-signal-safe.
    unsafe { command.pre_exec(|| Ok(nix::unistd::setsid().map(drop)?)) };
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let pid = i32::try_from(child.id()).unwrap_or(0);
    let started = Process::read(pid).map_or(0, |process| process.started);
    // The supervisor does nothing until it has its parameters, so it cannot run before its pid is recorded.
    state_file(context).write(&format!("{pid} {started} {}", process_tree::boot_id()))?;
    let input =
        child.stdin.take().ok_or_else(|| Failure::generic("The supervisor has no input"))?;
    control::send(input, &Order::Configure(context.environment().clone())).map_err(failed)?;
    Delivered::of(context).record(context.environment());
    loop {
        match ask(context, &Order::Status) {
            Ok(Status::Failed { reason, .. }) => return Err(Failure::generic(reason)),
            Ok(Status::Starting) | Err(_) => sleep(POLL),
            Ok(_) => return Ok(()),
        }
        if child.try_wait().map_err(failed)?.is_some() {
            let mut text = String::new();
            let _ = child.stderr.take().map(|mut pipe| pipe.read_to_string(&mut text));
            return Err(Failure::generic(text.trim().trim_start_matches("ocf-exit-reason:")));
        }
    }
}

/// Whether a server runs that belongs to this resource. A server not yet adopted does not.
fn has_server(context: &Context) -> Result<bool, Failure> {
    let Ok(place) = Place::of(context) else { return Ok(false) };
    let look = || Marker::is_managed(&place) && !processes::of_server(&place.data).is_empty();
    as_user(&place.user, look).map_err(Failure::generic)
}

/// Passes a changed secret on to the supervisor.
fn deliver_password(context: &Context) -> Result<(), Failure> {
    let delivered = Delivered::of(context);
    if let Some(environment) = delivered.with_new_password(context) {
        ask(context, &Order::Configure(environment.clone()))?;
        delivered.record(&environment);
    }
    Ok(())
}

pub(super) fn monitor(context: &Context) -> Result<(), Failure> {
    let Some(pid) = supervisor(context)?.and_then(|tree| tree.living_leader()) else {
        if has_server(context)? {
            return Err(Failure::generic("The server runs without its supervisor"));
        }
        return Err(Failure::answer(ExitCode::NotRunning));
    };
    deliver_password(context)?;
    ocf::name_process(pid);
    // The daemon may have been restarted during a promotion.
    match settle(context, &Order::Status, context.timeout() / 2)? {
        Status::Standby | Status::Starting => Ok(()),
        Status::Primary => Err(Failure::answer(ExitCode::Promoted)),
        Status::Changing => {
            Err(Failure::new(ExitCode::FailedPromoted, "A role change has not finished"))
        }
        Status::Failed { reason, is_primary: true } => {
            Err(Failure::new(ExitCode::FailedPromoted, reason))
        }
        Status::Failed { reason, .. } => Err(Failure::generic(reason)),
    }
}

pub(super) fn promote(context: &Context) -> Result<(), Failure> {
    deliver_password(context)?;
    match settle(context, &Order::Promote, context.timeout())? {
        Status::Primary => Ok(()),
        Status::Failed { reason, .. } => Err(Failure::generic(format!("Not promoted: {reason}"))),
        _ => Err(Failure::generic("The promotion has not finished")),
    }
}

pub(super) fn demote(context: &Context) -> Result<(), Failure> {
    match settle(context, &Order::Demote, context.timeout() / 4 * 3) {
        Ok(Status::Standby) => Ok(()),
        // No primary may remain. The next monitor reports the stop, unless the cluster stops the instance
        // anyway.
        _ => end(context, Duration::ZERO),
    }
}

pub(super) fn reload(context: &Context) -> Result<(), Failure> {
    Config::of(context)?;
    ask(context, &Order::Configure(context.environment().clone()))?;
    Delivered::of(context).record(context.environment());
    Ok(())
}

pub(super) fn stop(context: &Context) -> Result<(), Failure> {
    end(context, context.timeout() / 3 * 2)
}

/// Stops all of the instance's processes, allowing `grace` for a clean shutdown.
fn end(context: &Context, grace: Duration) -> Result<(), Failure> {
    let began = Instant::now();
    let tree = supervisor(context)?;
    let has_run = tree.is_some();
    if let Some(mut tree) = tree {
        let is_orderly =
            !grace.is_zero() && ask(context, &Order::Stop).is_ok_and(|status| !is_broken(&status));
        let mut list = || Process::all().map(|all| tree.living(&all)).map_err(Failure::generic);
        // The supervisor exits after the server, but its jobs do not.
        let is_running =
            || supervisor(context).ok().flatten().is_some_and(|own| own.living_leader().is_some());
        list()?;
        while is_orderly && began.elapsed() < grace && is_running() {
            sleep(POLL.max(began.elapsed() / 100));
        }
        while let left @ [pid, ..] = &list()?[..] {
            if began.elapsed() >= context.timeout() {
                return Err(Failure::generic(format!("Process {pid} still exists after SIGKILL")));
            }
            left.iter().for_each(|pid| processes::signal(*pid, Signal::SIGKILL));
            sleep(POLL);
        }
    }
    if let Ok(place) = Place::of(context) {
        let end_server = || {
            // A damaged marker must not hide the processes of an instance that was running.
            let is_intact = Marker::read(&place).is_ok_and(|marker| !marker.was_damaged);
            let is_own = Marker::is_managed(&place) || (has_run && !is_intact);
            if !is_own {
                return Ok(());
            }
            processes::end_server(
                &place.data,
                grace.saturating_sub(began.elapsed()),
                context.timeout(),
            )
        };
        as_user(&place.user, end_server).map_err(Failure::generic)?.map_err(Failure::generic)?;
    }
    if has_run {
        // Without a daemon the attributes are gone anyway.
        let _ = cluster::withdraw(config::id(context));
        let _ = std::fs::remove_file(control::path(context));
        Delivered::of(context).remove();
    }
    state_file(context).remove()
}

/// Whether to skip a clean shutdown, which would only delay the failover if the storage hangs.
fn is_broken(status: &Status) -> bool {
    matches!(status, Status::Failed { .. })
}
