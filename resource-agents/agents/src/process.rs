//! `process`: a program that runs in the foreground.

use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use cib_model::not_ready::{CHECK, Lack};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::metadata::{Action, Kind, Metadata, Parameter};
use crate::ocf::{self, Context, ExitCode, Failure};
use crate::process_keeper::{Ending, record_of};
use crate::process_scope::{self, Launched, Scope};
use crate::process_tree::{self, Process, ProcessTree};
use crate::process_user::Account;
use crate::statefile::StateFile;

/// A program that exits within this time after its start has failed to start.
const SETTLE: Duration = Duration::from_millis(50);
/// Grace period before the program is killed.
const STOP_TIMEOUT_S: u64 = 10;

pub(crate) const METADATA: Metadata = Metadata {
    name: "process",
    short: "Runs a program",
    long: "Runs a foreground program in its own session. Stop terminates every process that it has \
        started, including daemons, and waits until they have exited. They are tracked with a control group, or, \
        where the host offers none, by a parent process that adopts them. If the program dies, the failure has its \
        exit status and its last output.",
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
            "user",
            Kind::Text,
            None,
            "User to run as",
            "The program gets this account's user id, groups and HOME. By default it runs as root.",
        ),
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
        Action::new("stop", 20),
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
        "validate-all" | CHECK => account(context).map(drop),
        "start" => start(context, &state, program, &Vec::from_iter(words)),
        "reload-agent" => monitor(context, &state),
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

/// `None` if the program runs as the agent's user.
fn account(context: &Context) -> Result<Option<Account>, Failure> {
    let Some(name) = context.parameter("user") else { return Ok(None) };
    match Account::named(name) {
        Ok(Some(account)) => Ok(Some(account)),
        Ok(None) => Err(Failure::new(
            ExitCode::NotInstalled,
            format!("the user {name} does not exist on this node"),
        )),
        Err(error) => Err(Failure::generic(format!("Cannot look up the user {name}: {error}"))),
    }
}

/// The processes of a program that has been started.
struct Program {
    tree: ProcessTree,
    /// `None` if release 0.2.0 has started the program.
    scope: Option<Scope>,
}

impl Program {
    /// The state file has the program's identity in its first line, and its scope in the second.
    fn recorded(state: &StateFile) -> Result<Option<Program>, Failure> {
        let text = state.read()?.unwrap_or_default();
        let (identity, scope) = text.split_once('\n').unwrap_or((&text, ""));
        let Some(tree) = ProcessTree::from_record(identity, &process_tree::boot_id()) else {
            return Ok(None);
        };
        let scope = Scope::from_record(scope, state.path());
        Ok(Some(Program { tree: tree.marked(state.path()), scope }))
    }

    fn living(&mut self) -> Result<Vec<i32>, Failure> {
        let failed = |error| Failure::generic(format!("Cannot list the processes: {error}"));
        let all = Process::all().map_err(failed)?;

        // The tree also has the descendants that have moved to another control group.
        let mut pids = self.tree.living(&all);
        if let Some(scope) = &self.scope {
            pids.extend(scope.members(&all).map_err(failed)?);
        }
        pids.sort_unstable();
        pids.dedup();
        Ok(pids)
    }

    /// Confirms a list without processes. That is not atomic: one may have forked and exited while it was read.
    fn has_ended(&mut self) -> Result<bool, Failure> {
        if !self.living()?.is_empty() {
            return Ok(false);
        }
        self.scope.as_ref().map_or(Ok(true), Scope::is_empty).map_err(|error| {
            Failure::generic(format!("Daemons of the program may be left: {error}"))
        })
    }
}

fn monitor(context: &Context, state: &StateFile) -> Result<(), Failure> {
    let Some(mut program) = Program::recorded(state)? else {
        return Err(Failure::answer(ExitCode::NotRunning));
    };
    if let Some(pid) = program.tree.living_leader() {
        ocf::name_process(pid);
        return Ok(());
    }

    let command = context.parameter("command").unwrap_or_default();
    let name = command.split_whitespace().next().unwrap_or("the program");
    let ending = Ending::read(state.path());
    if !context.is_probe() {
        ending.iter().for_each(Ending::print_output);
    }
    let how = ending.map(|ending| format!(" with {}", ending.status)).unwrap_or_default();

    let begun = Instant::now();
    loop {
        if let Some(pid) = program.living()?.first() {
            let reason = format!("{name} has exited, but its process {pid} is still running");
            return Err(Failure::generic(reason));
        }
        if program.has_ended()? {
            break;
        }
        // The scope becomes empty a moment after its last process has exited.
        if begun.elapsed() >= context.timeout() / 2 {
            return Err(Failure::generic(format!("{name} has exited, but has left processes")));
        }
        sleep(SETTLE);
    }

    if context.is_probe() {
        return Err(Failure::answer(ExitCode::NotRunning));
    }
    Err(Failure::new(ExitCode::NotRunning, format!("{name} has exited{how}")))
}

fn start(
    context: &Context,
    state: &StateFile,
    program: &str,
    arguments: &[&str],
) -> Result<(), Failure> {
    if Program::recorded(state)?.is_some_and(|earlier| earlier.tree.living_leader().is_some()) {
        return Ok(());
    }
    // Stop any processes left from an earlier run first.
    stop(context, state)?;

    let account = account(context)?;
    let command = || {
        let mut command = Command::new(program);
        if let Some(account) = &account {
            account.describe_to(&mut command);
        }
        command.args(arguments).current_dir("/").env(process_tree::MARK, state.path());
        command.stdin(Stdio::null());
        command
    };
    let Launched { pid, scope, mut ending } =
        process_scope::launch(command, account.as_ref(), state.path())
            .map_err(|error| Failure::generic(format!("{program} cannot be started: {error}")))?;

    let started = Process::read(pid).map_or(0, |process| process.started);
    let record = format!("{pid} {started} {}\n{}", process_tree::boot_id(), scope.to_record());
    if let Err(failure) = state.write(&record) {
        // Without the state file, a later stop could not find the process.
        let tree = ProcessTree::new(pid, started).marked(state.path());
        end(context, Program { tree, scope: Some(scope) })?;
        return Err(failure);
    }

    sleep(SETTLE);
    let Some(status) = ending() else { return Ok(()) };
    Ending::read(state.path()).iter().for_each(Ending::print_output);
    // The program may have forked into the background.
    stop(context, state)?;
    Err(Failure::generic(format!("{program} exited immediately after starting: {status}")))
}

fn stop(context: &Context, state: &StateFile) -> Result<(), Failure> {
    if let Some(program) = Program::recorded(state)? {
        end(context, program)?;
    }
    // The next start replaces a record that is left.
    let _ = std::fs::remove_file(record_of(state.path()));
    state.remove()
}

/// Returns once no process of the program is left.
fn end(context: &Context, mut program: Program) -> Result<(), Failure> {
    let grace_s = context.parsed_or_default::<u64>("stop_timeout").unwrap_or(STOP_TIMEOUT_S);
    let available =
        if context.is_forced_stop() { Duration::ZERO } else { context.timeout() / 10 * 9 };
    let grace = Duration::from_secs(grace_s).min(available);
    let begun = Instant::now();

    let mut left = program.living()?;
    signal(&left, Signal::SIGTERM)?;
    // A stopped process does not act on SIGTERM.
    signal(&left, Signal::SIGCONT)?;

    let mut pause = Duration::from_millis(2);
    while !left.is_empty() || !program.has_ended()? {
        if begun.elapsed() >= grace {
            signal(&left, Signal::SIGKILL)?;
        }
        if begun.elapsed() >= context.timeout() {
            let which = left.first().map_or("A process".to_owned(), |pid| format!("Process {pid}"));
            return Err(Failure::generic(format!("{which} still exists after SIGKILL")));
        }
        sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(50));
        left = program.living()?;
    }

    if let Some(scope) = &program.scope {
        scope.remove();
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
