//! Controls containers by running the engine's command-line program, `podman` or `docker`.
//!
//! Errors are classified by the program's error output. A health check that could be run returns a [`Verdict`]; a
//! [`Failure`] means that the engine itself could not be used.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Output, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use application_workload::engine::{Engine, Quirks};
use cib_model::not_ready::Lack;
use common_fs::shortage;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use resource_agents_agents::ocf::{ExitCode, Failure};
use resource_agents_agents::overload;

use super::runtime::{
    AnonymousVolumes, Inspection, Runtime, State, Verdict, could_be_id, is_ambiguous, is_another,
    is_not_found, is_restart_policy, lacks_manifest, lacks_space, lacks_storage, signal_number,
};

/// The most characters that a message quotes from a line of output.
const LINE_MAX: usize = 300;

/// The backoff between attempts while a concurrent pull has stored an image without its manifest. The pull needs only a
/// few more writes, so an image that is still incomplete after these pauses is damaged.
const PULL_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(400), Duration::from_millis(1500)];

/// The runtime's command, known to exist.
pub(super) struct Command {
    path: PathBuf,
    /// The timeout of each call that has none of its own.
    timeout: Option<Duration>,
}

/// Splits at blanks, like a shell: quotes keep words together, a backslash escapes the next
/// character. `None` if a quote is unterminated.
pub(super) fn split(text: &str) -> Option<Vec<String>> {
    common_text::words::split(text, common_text::words::Dialect::Parameter)
}

impl Command {
    /// Finds the command for the parameter `runtime`.
    pub(super) fn find(runtime: &str) -> Result<Self, Failure> {
        let Some(wanted) = Engine::programs(runtime) else {
            let reason = format!(
                "runtime={runtime} is not valid: use auto, podman, docker or an absolute path"
            );
            return Err(Failure::new(ExitCode::Configured, reason));
        };
        if runtime.starts_with('/') {
            let path = PathBuf::from(runtime);
            if !path.is_file() {
                return Err(not_installed(runtime));
            }
            return Ok(Self { path, timeout: None });
        }

        if let Some(path) = wanted.iter().find_map(|name| which::which(name).ok()) {
            return Ok(Self { path, timeout: None });
        }
        Err(not_installed(&wanted.join(" nor ")))
    }

    /// Sets the default timeout of calls.
    pub(super) fn within(self, timeout: Duration) -> Command {
        Command { timeout: Some(timeout), ..self }
    }

    pub(super) fn process(&self) -> Process {
        Process::new(&self.path)
    }

    /// The engine, judged by the program's name; `None` for another program with the same interface.
    pub(super) fn engine(&self) -> Option<Engine> {
        Engine::named(&self.name())
    }

    /// Whether the engine has a quirk. An unknown program is assumed to have none.
    pub(super) fn has_quirk(&self, quirk: fn(&Quirks) -> bool) -> bool {
        self.engine().map(Quirks::of).is_some_and(quirk)
    }

    pub(super) fn call(&self, arguments: &[&str]) -> Result<Output, Failure> {
        self.output(self.process().args(arguments))
    }

    /// Runs a call, and retries it if it has failed because of a concurrent pull. Podman offers no way to wait for that
    /// pull.
    pub(super) fn output(&self, process: &mut Process) -> Result<Output, Failure> {
        for pause in PULL_PAUSES {
            let output = self.run_once(process)?;
            if output.status.success() || !lacks_manifest(&error_line(&output)) {
                return Ok(output);
            }
            std::thread::sleep(pause);
        }
        self.run_once(process)
    }

    fn run_once(&self, process: &mut Process) -> Result<Output, Failure> {
        let Some(timeout) = self.timeout else {
            return common_fs::bounded::output(process).map_err(|error| self.cannot_run(&error));
        };

        let output =
            self.output_within(timeout, process, None, common_fs::bounded::wait_with_output)?;
        output.ok_or_else(|| {
            Failure::generic(format!("{} did not answer within {timeout:.1?}", self.name()))
        })
    }

    /// Runs a process, and reads its output with `collect`. Returns `None` if the process was killed at its timeout.
    ///
    /// Time in which the process or the process `server` is held up by an overloaded host does not count towards the
    /// timeout; see [`overload::receive`].
    fn output_within(
        &self,
        timeout: Duration,
        process: &mut Process,
        server: Option<i32>,
        collect: fn(Child) -> io::Result<Output>,
    ) -> Result<Option<Output>, Failure> {
        process.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = shortage::spawn(process).map_err(|error| self.cannot_run(&error))?;
        let pid = Pid::from_raw(child.id().cast_signed());

        let (sender, receiver) = mpsc::channel();
        shortage::thread(move || sender.send(collect(child)).is_ok());
        let Some(output) = overload::receive(&receiver, timeout, server) else {
            // The kill fails if the process has just exited.
            let _ = kill(pid, Signal::SIGKILL);
            return Ok(None);
        };
        output.map(Some).map_err(|error| self.cannot_run(&error))
    }

    fn cannot_run(&self, error: &io::Error) -> Failure {
        Failure::generic(format!("Cannot run {}: {error}", self.name()))
    }

    /// Returns the standard output of a call, and fails unless its exit status is 0.
    pub(super) fn call_successfully(&self, arguments: &[&str]) -> Result<String, Failure> {
        let output = self.call(arguments)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let verb = arguments.first().copied().unwrap_or_default();
        Err(Failure::generic(format!("{} {verb} failed: {}", self.name(), error_line(&output))))
    }

    pub(super) fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or(Path::new("runtime").as_os_str());
        name.to_string_lossy().into_owned()
    }

    /// Creates a container that is never started, passes its name to `examine`, and removes it.
    pub(super) fn with_scratch_container(
        &self,
        container: &str,
        arguments: &[impl AsRef<str>],
        examine: impl FnOnce(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let name = format!("{container}-scratch");
        let mut create = vec!["create", "--name", &name];
        create.extend(arguments.iter().map(AsRef::as_ref));

        // An interrupted action may have left a container of this name behind.
        if self.call_successfully(&create).is_err() {
            self.remove(&name, AnonymousVolumes::Delete).ok();
            self.call_successfully(&create)?;
        }
        let result = examine(&name);
        result.and(self.remove(&name, AnonymousVolumes::Delete))
    }

    /// A part of a container's description, selected by a Go template.
    pub(super) fn inspect(&self, name: &str, format: &str) -> Result<String, Failure> {
        let text = self.call_successfully(&["container", "inspect", "--format", format, name])?;
        Ok(text.trim_end().to_owned())
    }

    /// The state of a container in Podman's list, which does not depend on the container's storage.
    fn listed_state(&self, name: &str) -> Result<State, Failure> {
        let filter = format!("name={name}");
        let text =
            self.call_successfully(&["ps", "--all", "--format", "json", "--filter", &filter])?;
        let containers: Vec<serde_json::Value> = serde_json::from_str(&text).map_err(|error| {
            Failure::generic(format!(
                "{} ps did not report the state of {name}: {error}",
                self.name()
            ))
        })?;

        // The filter also matches longer names.
        let Some(container) = containers.iter().find(|container| container["Names"][0] == name)
        else {
            return Ok(State::Absent);
        };
        let status = container["State"].as_str().unwrap_or("unknown");
        Ok(State::not_running(status, container["ExitCode"].as_i64().unwrap_or(0)))
    }

    /// Runs a check in the container, whose init process is `pid`.
    pub(super) fn execute(
        &self,
        name: &str,
        words: &[String],
        timeout: Duration,
        pid: Option<i32>,
    ) -> Result<Verdict, Failure> {
        let mark = format!("SYSTOLE_CHECK={name}-{}", std::process::id());
        let mut process = self.process();
        process.args(["exec", "--env", &mark, name]).args(words);

        let began = Instant::now();
        let verdict = self.call_within(timeout, process, pid)?;
        // The timeout kills only the engine's client. The check in the container keeps running, so find it by its mark.
        if verdict.is_err() && began.elapsed() >= timeout {
            kill_marked(&mark);
        }

        match verdict {
            Err(reason) if lacks_space(&reason) => {
                Err(Failure::generic(format!("{} exec {reason}", self.name()))
                    .for_lack_of(Lack::Engine))
            }
            verdict => Ok(verdict),
        }
    }

    /// Runs a process as a health check: a timeout or a non-zero exit status makes the verdict an error.
    pub(super) fn call_within(
        &self,
        timeout: Duration,
        mut process: Process,
        server: Option<i32>,
    ) -> Result<Verdict, Failure> {
        let Some(output) = self.output_within(timeout, &mut process, server, wait_with_tail)?
        else {
            return Ok(Err(format!("did not finish within {timeout:.1?}")));
        };
        if output.status.success() {
            return Ok(Ok(()));
        }
        let code = output.status.code().map_or("a signal".to_owned(), |code| code.to_string());
        Ok(Err(format!("exited with {code}: {}", last_lines(&output))))
    }
}

/// Keeps the end of what is written to it.
#[derive(Default)]
struct Tail(Vec<u8>);

impl Write for Tail {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        const KEPT_BYTES: usize = 4096;

        self.0.extend_from_slice(bytes);
        self.0.drain(..self.0.len().saturating_sub(KEPT_BYTES));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Collects a program's error output, and the end of its standard output: a check may print a download of any size.
fn wait_with_tail(mut child: Child) -> io::Result<Output> {
    let stdout = child.stdout.take();
    let reader = shortage::thread(move || -> io::Result<Tail> {
        let mut tail = Tail::default();
        if let Some(mut stdout) = stdout {
            io::copy(&mut stdout, &mut tail)?;
        }
        Ok(tail)
    });

    let output = common_fs::bounded::wait_with_output(child)?;
    let tail = reader.join().map_err(|_| io::Error::other("the reader panicked"))??;
    Ok(Output { stdout: tail.0, ..output })
}

/// The last line of each stream. Many checks, such as `pg_isready`, give their reason on standard output.
fn last_lines(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout);
    let Some(line) = text.lines().map(str::trim).rfind(|line| !line.is_empty()) else {
        return error_line(output);
    };

    let line: String = line.chars().filter(|c| !c.is_control()).take(LINE_MAX).collect();
    if output.stderr.trim_ascii().is_empty() {
        return line;
    }
    format!("{}; {line}", error_line(output))
}

fn not_installed(what: &str) -> Failure {
    Failure::new(ExitCode::NotInstalled, format!("{what} is not installed"))
}

/// Kills the processes that have this `NAME=VALUE` in their environment.
pub(super) fn kill_marked(mark: &str) {
    let Some((name, value)) = mark.split_once('=') else { return };

    for process in common_fs::processes::Process::all().unwrap_or_default() {
        if process.variable(name).is_some_and(|found| found == value.as_bytes()) {
            // The kill fails if the process has just exited.
            let _ = kill(Pid::from_raw(process.pid), Signal::SIGKILL);
        }
    }
}

/// The last line of the command's error output, apart from a pointer to its help, truncated. A warning, which may
/// concern another container, is returned only if there is nothing else.
pub(super) fn error_line(output: &Output) -> String {
    let is_message = |line: &&str| {
        !line.trim().is_empty()
            && !["See '", "Run '", "Usage:"].iter().any(|start| line.starts_with(start))
    };
    let text = String::from_utf8_lossy(&output.stderr);
    let messages: Vec<&str> = text.lines().filter(is_message).collect();

    let last_error = messages.iter().rfind(|line| !is_warning(line));
    let line = last_error.or(messages.last()).copied().unwrap_or("no message");
    line.chars().take(LINE_MAX).collect()
}

/// Whether a line is a warning, in Docker's format or in Podman's formats with and without a terminal.
fn is_warning(line: &str) -> bool {
    line.starts_with("WARNING:")
        || line.starts_with("WARN[")
        || (line.starts_with("time=") && line.contains(" level=warning "))
}

impl Runtime for Command {
    fn inspection(&self, name: &str) -> Result<Inspection, Failure> {
        const STATE: &str =
            "{{.State.Running}} {{.State.Status}} {{.State.ExitCode}} {{.State.Pid}}";
        const SETTINGS: &str = "{{.Config.StopSignal}},{{.HostConfig.RestartPolicy.Name}}";

        // The engine also accepts a prefix of an id as a name, so the result may be about another container.
        // With `.Id`, Docker would evaluate the whole template on its raw JSON, which lacks unset fields.
        let identity = if could_be_id(name) { " {{.ID}} {{.Name}}" } else { "" };
        let format = format!("{STATE}{identity};{SETTINGS}");

        let output = self.call(&["container", "inspect", "--format", &format, name])?;
        if !output.status.success() {
            let error = error_line(&output);
            if is_not_found(&error, name) || is_ambiguous(&error, name) {
                return Ok(State::Absent.into());
            }
            if lacks_storage(&error) {
                return Ok(self.listed_state(name)?.into());
            }
            return Err(Failure::generic(format!("{} inspect failed: {error}", self.name())));
        }

        let text = String::from_utf8_lossy(&output.stdout);
        // The output is `RUNNING STATUS EXIT_CODE PID [ID NAME];STOP_SIGNAL,RESTART_POLICY`.
        let (state, settings) = text.trim_end().split_once(';').unwrap_or((&text, ""));
        let state = match state.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, _, id, found] if is_another(name, id, found) => {
                return Ok(State::Absent.into());
            }
            ["true", status, _, pid, ..] => State::running(status, pid.parse().ok()),
            ["false", status, code, _, ..] => State::not_running(status, code.parse().unwrap_or(0)),
            _ => {
                return Err(Failure::generic(format!(
                    "{} inspect did not report the state of {name}: {}",
                    self.name(),
                    error_line(&output)
                )));
            }
        };

        let (signal, policy) = settings.split_once(',').unwrap_or_default();
        Ok(Inspection {
            state,
            stop_signal: signal_number(signal),
            restarts: is_restart_policy(policy),
        })
    }

    fn stop(&self, name: &str, grace_period: Duration) -> Result<(), Failure> {
        let seconds = grace_period.as_secs().to_string();
        // The long option is `--time` in Podman, and `--timeout` since Docker 28.
        self.call_successfully(&["stop", "-t", &seconds, name]).map(|_| ())
    }

    fn kill(&self, name: &str) -> Result<(), Failure> {
        self.call_successfully(&["kill", name]).map(|_| ())
    }

    fn remove(&self, name: &str, volumes: AnonymousVolumes) -> Result<(), Failure> {
        let arguments: &[&str] = match volumes {
            AnonymousVolumes::Keep => &["rm", "--force", name],
            AnonymousVolumes::Delete => &["rm", "--force", "--volumes", name],
        };
        self.call_successfully(arguments).map(|_| ())
    }

    fn resume(&self, name: &str) -> Result<(), Failure> {
        self.call_successfully(&["start", name]).map(|_| ())
    }

    fn unpause(&self, name: &str) -> Result<(), Failure> {
        self.call_successfully(&["unpause", name]).map(|_| ())
    }
}

#[cfg(test)]
mod tests;
