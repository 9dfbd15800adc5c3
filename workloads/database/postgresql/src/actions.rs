//! The OCF actions, each a short-lived process that controls the supervisor.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use cib_model::not_ready::Lack;
use common_fs::shortage;

use super::config::{self, Config, Place};
use super::control::{self, Order, Status};
use super::directory::Marker;
use super::installation::Installation;
use super::password::Delivered;
use super::untrusted::as_user;
use super::{account, cluster, mounts, processes, progress};
use resource_agents_agents::ocf::{self, Context, ExitCode, Failure};
use resource_agents_agents::process_tree::{self, Process, ProcessTree};
use resource_agents_agents::statefile::StateFile;

const POLL: Duration = Duration::from_millis(5);
/// The end of a long change adds at most this to the outage.
const POLL_MAX: Duration = Duration::from_millis(100);
/// Reply timeout. The supervisor replies from a thread that never blocks.
const ANSWER_TIME: Duration = Duration::from_secs(20);
/// The same for an order to stop or demote, after which the supervisor is killed.
const END_ANSWER_TIME: Duration = Duration::from_secs(5);
/// How long killed processes may show no progress if their storage is already known to hang.
const HUNG_KILL_TIME: Duration = Duration::from_secs(1);

/// The supervisor's pid file.
fn state_file(context: &Context) -> StateFile {
    StateFile::named(context, &format!("postgresql-{}", config::id(context)))
}

/// Exists from when the instance is known to hang until it has stopped. It outlasts the supervisor.
fn hung_file(context: &Context) -> StateFile {
    StateFile::named(context, &format!("hung-postgresql-{}", config::id(context)))
}

fn supervisor(context: &Context) -> Result<Option<ProcessTree>, Failure> {
    Ok(state_file(context)
        .read()?
        .and_then(|text| ProcessTree::from_record(&text, &process_tree::boot_id())))
}

fn ask(context: &Context, order: &Order) -> Result<Status, Failure> {
    let time =
        if matches!(order, Order::Stop | Order::Demote) { END_ANSWER_TIME } else { ANSWER_TIME };
    control::ask(&control::path(context), order, time.min(context.timeout() / 2))
        .map_err(|error| Failure::generic(format!("The supervisor is not responding: {error}")))
}

/// Sends a command and returns the status once it has settled or `time` has passed.
fn settle(context: &Context, order: &Order, time: Duration) -> Result<Status, Failure> {
    // While replay goes on, a promotion has to return before its timeout, and a monitor need not wait at all.
    let replay_time = match order {
        Order::Promote => time / 4 * 3,
        Order::Status => Duration::ZERO,
        _ => time,
    };

    let began = Instant::now();
    let mut status = ask(context, order)?;
    loop {
        let limit = match status {
            Status::Starting | Status::Changing => time,
            Status::Replaying => replay_time,
            _ => Duration::ZERO,
        };
        if began.elapsed() >= limit {
            return Ok(status);
        }
        sleep(POLL.max(began.elapsed() / 100).min(POLL_MAX));
        status = ask(context, &Order::Status)?;
    }
}

fn installed(config: &Config) -> Result<Installation, Failure> {
    Installation::find(config).map_err(|error| Failure::new(ExitCode::NotInstalled, error))
}

pub(super) fn validate(context: &Context) -> Result<(), Failure> {
    let config = Config::of(context)?;
    let settings = database_replication::list::settings(&config.settings);
    settings.map_err(|error| Failure::new(ExitCode::Configured, format!("settings: {error}")))?;
    installed(&config).map(drop)
}

/// Needs no secret, because the cluster's repeated check gets none.
pub(super) fn check_host(context: &Context) -> Result<(), Failure> {
    if let Some(directory) = config::path(context, "bin_dir")?
        && !directory.exists()
    {
        let reason = format!(
            "PostgreSQL is not installed in {}: mount or install it, or change bin_dir",
            directory.display()
        );
        return Err(Failure::new(ExitCode::NotInstalled, reason).for_lack_of(Lack::Path));
    }

    let place = Place::of(context)?;
    match as_user(&place.user, || mounts::missing(&place)).map_err(Failure::generic)? {
        Some(reason) => Err(Failure::generic(reason).for_lack_of(Lack::Path)),
        None => Ok(()),
    }
}

pub(super) fn start(context: &Context) -> Result<(), Failure> {
    let meta = |name: &str| context.variable(&format!("OCF_RESKEY_CRM_meta_{name}"));
    if meta("promoted_max").or(meta("master_max")) != Some("1") || context.node().is_none() {
        let reason = "The resource must be in a promotable clone with promoted-max=1: see 'systole database create'";
        return Err(Failure::new(ExitCode::Configured, reason));
    }
    let config = Config::of(context)?;
    account::remember(context, &config.place.user);
    check_host(context)?;
    let installation = installed(&config)?;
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
    command.env("HOME", &config.place.user.dir);
    // SAFETY: between fork and exec only setsid is called, which is async-signal-safe.
    unsafe { command.pre_exec(|| Ok(nix::unistd::setsid().map(drop)?)) };
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = shortage::spawn(&mut command).map_err(failed)?;
    let pid = i32::try_from(child.id()).unwrap_or(0);
    // The postmaster inherits this. A container may forbid it, as it would for the distribution's unit.
    let _ =
        common_fs::volatile::write(format!("/proc/{pid}/oom_score_adj"), installation.oom_score());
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

/// Where a server of this resource may run. `None` if none can, which is usually known without a look at its user
/// or its storage: either may be slow to answer.
fn place_to_search(context: &Context) -> Result<Option<Place>, Failure> {
    if processes::of_any_server().is_empty() {
        return Ok(None);
    }
    match Place::of(context) {
        Ok(place) => Ok(Some(place)),
        Err(failure) if failure.code == ExitCode::Generic => Err(failure),
        // No server was started with invalid parameters.
        Err(_) => Ok(None),
    }
}

/// Whether a server runs that belongs to this resource. A server not yet adopted does not.
fn has_server(context: &Context) -> Result<bool, Failure> {
    let Some(place) = place_to_search(context)? else { return Ok(false) };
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
        Status::Primary | Status::Replaying => Err(Failure::answer(ExitCode::Promoted)),
        Status::Changing => {
            Err(Failure::new(ExitCode::FailedPromoted, "A role change has not finished"))
        }
        Status::Failed { reason, is_primary: true, .. } => {
            Err(Failure::new(ExitCode::FailedPromoted, reason))
        }
        Status::Failed { reason, .. } => Err(Failure::generic(reason)),
    }
}

pub(super) fn promote(context: &Context) -> Result<(), Failure> {
    deliver_password(context)?;
    match settle(context, &Order::Promote, context.timeout())? {
        Status::Primary => Ok(()),
        // After a timeout the cluster would restart the server, which would have to repeat its replay. So the supervisor
        // completes the promotion by itself, and a monitor reports if that fails. The address waits for it.
        Status::Replaying => Ok(()),
        Status::Failed { reason, .. } => Err(Failure::generic(format!("Not promoted: {reason}"))),
        _ => Err(Failure::generic("The promotion has not finished")),
    }
}

pub(super) fn demote(context: &Context) -> Result<(), Failure> {
    match settle(context, &Order::Demote, context.timeout() / 4 * 3) {
        Ok(Status::Standby) => Ok(()),
        // No primary may remain. The next monitor reports the stop, unless the cluster stops the instance
        // anyway.
        other => {
            end(context, Duration::ZERO, matches!(other, Ok(Status::Failed { is_hung: true, .. })))
        }
    }
}

pub(super) fn reload(context: &Context) -> Result<(), Failure> {
    Config::of(context)?;
    ask(context, &Order::Configure(context.environment().clone()))?;
    Delivered::of(context).record(context.environment());
    Ok(())
}

pub(super) fn stop(context: &Context) -> Result<(), Failure> {
    end(context, context.timeout() / 3 * 2, false)
}

/// Stops all of the instance's processes, allowing `grace` for a clean shutdown.
fn end(context: &Context, grace: Duration, mut is_hung: bool) -> Result<(), Failure> {
    let deadline = Instant::now() + grace;
    let mut tree = supervisor(context)?;
    let has_run = tree.is_some();
    is_hung |= has_run && hung_file(context).read()?.is_some();

    if let Some(tree) = &mut tree
        && !is_hung
        && !grace.is_zero()
    {
        // The supervisor exits after the server, but its jobs do not. The tree remembers them.
        tree.living(&Process::all().map_err(Failure::generic)?);
        is_hung = matches!(
            shut_down(context, tree, deadline),
            Some(Status::Failed { is_hung: true, .. })
        );
    }

    // A failure gets the node fenced, so storage that may only be slow gets the time that it always has.
    let seconds: u32 = context.parsed_or_default("response_timeout").unwrap_or_default();
    let response_time = Duration::from_secs(seconds.into()).max(END_ANSWER_TIME);
    let stall_time = if is_hung { HUNG_KILL_TIME } else { response_time };
    if let Err(error) = end_processes(context, tree, deadline, stall_time) {
        hung_file(context).write("hung")?;
        return Err(Failure::generic(format!("Not stopped: {error}")));
    }

    if has_run {
        // Without a daemon the attributes are gone anyway.
        let _ = cluster::withdraw(config::id(context));
        let _ = std::fs::remove_file(control::path(context));
        Delivered::of(context).remove();
    }
    hung_file(context).remove()?;
    state_file(context).remove()
}

/// Waits for a clean shutdown, unless the instance fails: that would only delay the failover. Returns the last status.
fn shut_down(context: &Context, tree: &ProcessTree, deadline: Instant) -> Option<Status> {
    let began = Instant::now();
    let mut status = ask(context, &Order::Stop).ok()?;
    while !matches!(status, Status::Failed { .. }) && Instant::now() < deadline {
        sleep(POLL.max(began.elapsed() / 100));
        if tree.living_leader().is_none_or(progress::is_all_that_remains) {
            break;
        }

        // The socket of a supervisor that exits at this moment stays open while one of its threads hangs on a disk.
        status = control::ask(&control::path(context), &Order::Status, END_ANSWER_TIME).ok()?;
    }
    Some(status)
}

/// Kills the supervisor's `tree`, and then ends a server that has outlived its supervisor.
fn end_processes(
    context: &Context,
    tree: Option<ProcessTree>,
    deadline: Instant,
    stall_time: Duration,
) -> anyhow::Result<()> {
    let has_run = tree.is_some();
    if let Some(mut tree) = tree {
        let living = || {
            let mut pids = tree.living(&Process::all()?);
            pids.retain(|pid| !progress::is_all_that_remains(*pid));
            Ok(pids)
        };
        processes::kill_all(living, stall_time)?;
    }

    let place = place_to_search(context)
        .map_err(|failure| anyhow::anyhow!(failure.reason.unwrap_or_default()))?;
    let Some(place) = place else { return Ok(()) };
    if !owns_server(&place, has_run, stall_time)? {
        return Ok(());
    }
    let grace = deadline.saturating_duration_since(Instant::now());
    as_user(&place.user, || processes::end_server(&place.data, grace, stall_time))?
}

/// Reads on a thread, because a network file system can hang although its users can be killed.
fn owns_server(place: &Place, has_run: bool, timeout: Duration) -> anyhow::Result<bool> {
    let (sender, answer) = std::sync::mpsc::sync_channel(1);
    let own = place.clone();
    shortage::try_thread(None, move || {
        let is_own = || {
            // A damaged marker must not hide the processes of an instance that was running.
            let is_intact = Marker::read(&own).is_ok_and(|marker| !marker.was_damaged);
            Marker::is_managed(&own) || (has_run && !is_intact)
        };
        let _ = sender.send(as_user(&own.user, is_own));
    })?;

    match answer.recv_timeout(timeout) {
        Ok(is_own) => Ok(is_own?),
        Err(_) => anyhow::bail!("the storage of {} completes no read", place.data.display()),
    }
}
