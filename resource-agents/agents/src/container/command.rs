//! Access to the runtime through its command.

use std::path::{Path, PathBuf};
use std::process::{Command as Process, Output, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use cib_model::not_ready::Lack;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::health::Verdict;
use super::host::missing_sources;
use super::{Config, Runtime, State, could_be_id, is_ambiguous, is_another, is_not_found};
use crate::ocf::{ExitCode, Failure};
use crate::overload::{self, Deadline};

/// The runtime's command, known to exist.
pub(super) struct Command {
    path: PathBuf,
}

/// Splits at blanks, like a shell: quotes keep words together, a backslash escapes the next
/// character. `None` if a quote is unterminated.
pub(super) fn split(text: &str) -> Option<Vec<String>> {
    common_text::words::split(text, common_text::words::Dialect::Parameter)
}

impl Command {
    /// Finds the command for the parameter `runtime`.
    pub(super) fn find(runtime: &str) -> Result<Self, Failure> {
        let wanted: &[&str] = match runtime {
            "auto" => &["podman", "docker"],
            "podman" | "docker" => &[runtime],
            path if path.starts_with('/') => {
                let path = PathBuf::from(path);
                return if path.is_file() {
                    Ok(Self { path })
                } else {
                    Err(missing(&path.display().to_string()))
                };
            }
            other => {
                let reason = format!(
                    "runtime={other} is not valid: use auto, podman, docker or an absolute path"
                );
                return Err(Failure::new(ExitCode::Configured, reason));
            }
        };
        let directories = std::env::var_os("PATH").unwrap_or_default();
        for name in wanted {
            let found = std::env::split_paths(&directories)
                .map(|directory| directory.join(name))
                .find(|path| path.is_file());
            if let Some(path) = found {
                return Ok(Self { path });
            }
        }
        Err(missing(&wanted.join(" nor ")))
    }

    fn call(&self, arguments: &[&str]) -> Result<Output, Failure> {
        common_fs::bounded::output(Process::new(&self.path).args(arguments))
            .map_err(|error| Failure::generic(format!("Cannot run {}: {error}", self.name())))
    }

    pub(super) fn call_successfully(&self, arguments: &[&str]) -> Result<String, Failure> {
        let output = self.call(arguments)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let verb = arguments.first().copied().unwrap_or_default();
        Err(Failure::generic(format!("{} {verb} failed: {}", self.name(), error_line(&output))))
    }

    fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or(Path::new("runtime").as_os_str());
        name.to_string_lossy().into_owned()
    }

    /// Pulls the image if it is missing, and if that is allowed.
    pub(super) fn ensure_image(&self, config: &Config, timeout: Duration) -> Result<(), Failure> {
        let image = &config.image;
        if self.call(&["image", "inspect", image])?.status.success() {
            return Ok(());
        }
        if !config.allow_pull {
            let reason =
                format!("Image {image} is not on this host; pull it, or set allow_pull=true");
            return Err(Failure::new(ExitCode::NotInstalled, reason));
        }

        let verdict = self.call_within(timeout, &["pull", image], None)?;
        verdict.map_err(|reason| Failure::generic(format!("{} pull {reason}", self.name())))
    }

    /// Creates and starts the container.
    pub(super) fn run(&self, config: &Config, deadline: &mut Deadline) -> Result<(), Failure> {
        self.ensure_image(config, deadline.left())
            .map_err(|failure| failure.for_lack_of(Lack::Image))?;

        let mut arguments = vec!["run", "--detach", "--name", &config.name];
        if let Some(network) = &config.network {
            arguments.extend(["--network", network]);
        }
        for port in &config.ports {
            arguments.extend(["--publish", port]);
        }
        arguments.extend(config.run_opts.iter().map(String::as_str));
        arguments.push(&config.image);
        arguments.extend(config.run_cmd.iter().map(String::as_str));
        let output = self.call(&arguments)?;
        if output.status.success() {
            return Ok(());
        }
        let error = error_line(&output);
        // After a crash, Podman's storage can have a container that its database lacks.
        if !(error.contains("container storage") && error.contains("already in use")) {
            let failure = Failure::generic(format!("{} run failed: {error}", self.name()));
            let errors = String::from_utf8_lossy(&output.stderr);
            if missing_sources(config).any(|source| errors.contains(source)) {
                return Err(failure.for_lack_of(Lack::Path));
            }
            return Err(failure);
        }
        eprintln!("removing leftover container {} from the container storage", config.name);
        self.call_successfully(&["rm", "--force", "--storage", &config.name])?;
        self.call_successfully(&arguments).map(|_| ())
    }

    /// The full id of a container.
    pub(super) fn id(&self, name: &str) -> Result<String, Failure> {
        let id = self.call_successfully(&["container", "inspect", "--format", "{{.Id}}", name])?;
        Ok(id.trim().to_owned())
    }

    /// Runs a check in the container, whose init process is `pid`.
    pub(super) fn execute(
        &self,
        name: &str,
        words: &[String],
        timeout: Duration,
        pid: Option<i32>,
    ) -> Result<Verdict, Failure> {
        let mut arguments = vec!["exec", name];
        arguments.extend(words.iter().map(String::as_str));
        self.call_within(timeout, &arguments, pid)
    }

    fn call_within(
        &self,
        timeout: Duration,
        arguments: &[&str],
        server: Option<i32>,
    ) -> Result<Verdict, Failure> {
        let broken = |error| Failure::generic(format!("Cannot run {}: {error}", self.name()));
        let mut process = Process::new(&self.path);
        process.args(arguments).stdin(Stdio::null()).stdout(Stdio::null());
        let child = process.stderr(Stdio::piped()).spawn().map_err(broken)?;
        let (pid, (sender, receiver)) = (Pid::from_raw(child.id().cast_signed()), mpsc::channel());
        std::thread::spawn(move || {
            sender.send(common_fs::bounded::wait_with_output(child)).is_ok()
        });
        let Some(output) = overload::receive(&receiver, timeout, server) else {
            // It may have just exited.
            let _ = kill(pid, Signal::SIGKILL);
            return Ok(Err(format!("did not finish within {timeout:.1?}")));
        };
        let output = output.map_err(broken)?;
        if output.status.success() {
            return Ok(Ok(()));
        }
        let code = output.status.code().map_or("a signal".to_owned(), |code| code.to_string());
        Ok(Err(format!("exited with {code}: {}", error_line(&output))))
    }
}

fn missing(what: &str) -> Failure {
    Failure::new(ExitCode::NotInstalled, format!("{what} is not installed"))
}

/// The last line of the command's error output, truncated.
fn error_line(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr);
    let line = text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("no message");
    line.chars().take(300).collect()
}

impl Runtime for Command {
    fn state(&self, name: &str) -> Result<State, Failure> {
        const FORMAT: &str =
            "{{.State.Running}} {{.State.Status}} {{.State.ExitCode}} {{.State.Pid}}";
        let identity = if could_be_id(name) { " {{.Id}} {{.Name}}" } else { "" };
        let format = format!("{FORMAT}{identity}");
        let output = self.call(&["container", "inspect", "--format", &format, name])?;
        if !output.status.success() {
            let error = error_line(&output);
            if is_not_found(&error, name) || is_ambiguous(&error, name) {
                return Ok(State::Absent);
            }
            let reason = format!("{} inspect failed: {error}", self.name());
            return Err(Failure::generic(reason));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, _, id, found] if is_another(name, id, found) => Ok(State::Absent),
            ["true", _, _, pid, ..] => Ok(State::Running { pid: pid.parse().ok() }),
            ["false", status, code, _, ..] => {
                Ok(State::not_running(status, code.parse().unwrap_or(0)))
            }
            _ => Err(Failure::generic(format!(
                "{} inspect did not report the state of {name}: {}",
                self.name(),
                error_line(&output)
            ))),
        }
    }

    fn stop(&self, name: &str, grace_period: Duration) -> Result<(), Failure> {
        let seconds = grace_period.as_secs().to_string();
        self.call_successfully(&["stop", "--time", &seconds, name]).map(|_| ())
    }

    fn kill(&self, name: &str) -> Result<(), Failure> {
        self.call_successfully(&["kill", name]).map(|_| ())
    }

    fn remove(&self, name: &str) -> Result<(), Failure> {
        self.call_successfully(&["rm", "--force", name]).map(|_| ())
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
