//! `process`: a program that runs in the foreground.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use cib_model::not_ready::{CHECK, Lack};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, setsid};

use crate::metadata::{Action, Kind, Metadata, Parameter};
use crate::ocf::{self, Context, ExitCode, Failure};
use crate::process_tree::{self, Process, ProcessTree};
use crate::statefile::StateFile;

/// A program that exits within this time after its start has failed to start.
const SETTLE: Duration = Duration::from_millis(50);
/// Grace period before the program is killed.
const STOP_TIMEOUT_S: u64 = 10;

pub(crate) const METADATA: Metadata = Metadata {
    name: "process",
    short: "Runs a program",
    long: "Runs a foreground program in its own session. Stop terminates all processes of that session, \
        the daemons that have inherited its variable SYSTOLE_PROCESS, and their descendants, and waits until they \
        have exited.",
    parameters: &[
        Parameter::new(
            "command",
            Kind::Text,
            None,
            "Program with arguments",
            "Absolute path of the program and its arguments, separated by spaces. They are not passed \
             through a shell, so quotes have no effect.",
        )
        .required(),
        Parameter::new(
            "state",
            Kind::Text,
            None,
            "State file",
            "Absolute path of the PID file. By default it is named after the resource, in a directory that \
             is cleared at reboot.",
        )
        .unique(),
        Parameter::new(
            "stop_timeout",
            Kind::Integer,
            Some("10"),
            "Grace period for stop, in seconds",
            "Seconds that the program has to exit after SIGTERM before it receives SIGKILL; capped at nine \
             tenths of the stop action's timeout.",
        )
        .reloadable(),
    ],
    actions: &[
        Action::new("start", 20),
        Action::new("stop", 30),
        Action::monitor(20, 10, None),
        Action::new("reload-agent", 20),
        Action::new("validate-all", 20),
        Action::new("meta-data", 5),
    ],
};

pub(crate) fn act(context: &Context, action: &str) -> Result<(), Failure> {
    if matches!(action, "monitor" | "stop") {
        return match (StateFile::possible(context, "process"), action) {
            (Some(state), "monitor") => monitor(context, &state),
            (Some(state), _) => stop(context, &state),
            (None, "monitor") => Err(Failure::answer(ExitCode::NotRunning)),
            (None, _) => Ok(()),
        };
    }
    let command = context.parameter("command").unwrap_or_default().to_owned();
    let mut words = command.split_whitespace();
    let Some(program) = words.next().filter(|p| Path::new(p).is_absolute()) else {
        return Err(Failure::new(
            ExitCode::Configured,
            format!("command=\"{command}\" does not begin with the absolute path of a program"),
        ));
    };
    let state = StateFile::of(context, "process")?;
    match action {
        "validate-all" | "start" | CHECK if !Path::new(program).exists() => Err(Failure::new(
            ExitCode::NotInstalled,
            format!("{program} does not exist on this node"),
        )
        .for_lack_of(Lack::Path)),
        "validate-all" | CHECK => Ok(()),
        "start" => start(context, &state, program, words),
        "reload-agent" => monitor(context, &state),
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

fn monitor(context: &Context, state: &StateFile) -> Result<(), Failure> {
    let Some(mut tree) = recorded(state)? else {
        return Err(Failure::answer(ExitCode::NotRunning));
    };
    if let Some(pid) = tree.living_leader() {
        ocf::name_process(pid);
        return Ok(());
    }
    let program = context.parameter("command").unwrap_or_default();
    let program = program.split_whitespace().next().unwrap_or("the program");
    match living(&mut tree)?.first() {
        Some(pid) => Err(Failure::generic(format!(
            "{program} has exited, but its process {pid} is still running"
        ))),
        None if context.is_probe() => Err(Failure::answer(ExitCode::NotRunning)),
        None => Err(Failure::new(ExitCode::NotRunning, format!("{program} has exited"))),
    }
}

fn recorded(state: &StateFile) -> Result<Option<ProcessTree>, Failure> {
    let tree =
        state.read()?.and_then(|text| ProcessTree::from_record(&text, &process_tree::boot_id()));
    Ok(tree.map(|tree| tree.marked(state.path())))
}

fn living(tree: &mut ProcessTree) -> Result<Vec<i32>, Failure> {
    let all = Process::all()
        .map_err(|error| Failure::generic(format!("Cannot list the processes: {error}")))?;
    Ok(tree.living(&all))
}

fn start<'a>(
    context: &Context,
    state: &StateFile,
    program: &str,
    arguments: impl Iterator<Item = &'a str>,
) -> Result<(), Failure> {
    if recorded(state)?.is_some_and(|tree| tree.living_leader().is_some()) {
        return Ok(());
    }
    // Stop any processes left from an earlier run first.
    stop(context, state)?;
    let mut command = Command::new(program);
    command.args(arguments).current_dir("/").env(process_tree::MARK, state.path());
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // SAFETY: between fork and exec only setsid is called, which is async-signal-safe.
    unsafe {
        command.pre_exec(|| {
            setsid()?;
            Ok(())
        });
    }
    let mut child = command
        .spawn()
        .map_err(|error| Failure::generic(format!("{program} cannot be started: {error}")))?;
    let pid = i32::try_from(child.id()).unwrap_or(0);
    let started = Process::read(pid).map_or(0, |process| process.started);
    if let Err(failure) = state.write(&format!("{pid} {started} {}", process_tree::boot_id())) {
        // Without the state file, a later stop could not find the process.
        end(context, ProcessTree::new(pid, started).marked(state.path()))?;
        return Err(failure);
    }
    sleep(SETTLE);
    match child.try_wait() {
        Ok(Some(status)) => {
            // The program may have forked into the background.
            stop(context, state)?;
            Err(Failure::generic(format!("{program} exited immediately after starting: {status}")))
        }
        _ => Ok(()),
    }
}

fn stop(context: &Context, state: &StateFile) -> Result<(), Failure> {
    if let Some(tree) = recorded(state)? {
        end(context, tree)?;
    }
    state.remove()
}

/// Returns once no process of the tree is left.
fn end(context: &Context, mut tree: ProcessTree) -> Result<(), Failure> {
    let grace_s = context.parsed_or_default::<u64>("stop_timeout").unwrap_or(STOP_TIMEOUT_S);
    let grace = Duration::from_secs(grace_s).min(context.timeout() / 10 * 9);
    let begun = Instant::now();
    let mut left = living(&mut tree)?;
    signal(&left, Signal::SIGTERM)?;
    // A stopped process does not act on SIGTERM.
    signal(&left, Signal::SIGCONT)?;
    let mut pause = Duration::from_millis(2);
    while let Some(pid) = left.first() {
        if begun.elapsed() >= grace {
            signal(&left, Signal::SIGKILL)?;
        }
        if begun.elapsed() >= context.timeout() {
            return Err(Failure::generic(format!("Process {pid} still exists after SIGKILL")));
        }
        sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(50));
        left = living(&mut tree)?;
        if left.is_empty() {
            // The list is not atomic: a process may have forked and exited while it was read.
            left = living(&mut tree)?;
        }
    }
    Ok(())
}

fn signal(pids: &[i32], signal: Signal) -> Result<(), Failure> {
    pids.iter().try_for_each(|pid| match kill(Pid::from_raw(*pid), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => {
            Err(Failure::generic(format!("Cannot send {signal} to process {pid}: {error}")))
        }
    })
}
