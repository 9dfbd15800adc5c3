//! Reads the logs of the containers and systemd units that run as resources on this host.
//!
//! Recovery removes a failed container together with its log, so the last lines are saved before the failure
//! is reported.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cib_model::container::{COMMAND, COMMAND_ID, COMPLETION, Engine, JOB, command_output};
use cib_model::{Time, base_name};
use common_text::{shortened, single_line};
use crm_api::LogLine;
use crm_executor::environment::{INHERITED, NATIVE_PROVIDER};
use crm_executor::{Operation, Outcome, code};
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::{bundles, process, stderr};

/// Timeout for saving the log of a failed service, which delays its recovery.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for reading logs on request.
const READ_TIMEOUT: Duration = Duration::from_secs(7);
const SAVED_LINES: u32 = 30;
const LINE_BYTES_MAX: usize = 1000;
/// Maximum time between the pieces of one line.
const PIECES_MS: u64 = 60_000;
/// Maximum number of services. Stopped ones are forgotten to make room.
const SERVICES_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Source {
    /// A container of the first of these runtimes that is installed.
    Container {
        runtimes: Vec<String>,
        name: String,
    },
    Unit(String),
    /// The file with the encoded output of a command in a container.
    Output(String),
}

#[derive(Clone)]
struct Service {
    source: Source,
    secrets: Vec<String>,
    is_stopped: bool,
    /// The end of the log at the last failure.
    saved: Vec<LogLine>,
}

/// The services on this host, by resource; clones refer to the same ones.
#[derive(Clone, Default)]
pub struct ServiceLogs(Arc<Mutex<BTreeMap<String, Service>>>);

impl ServiceLogs {
    fn services(&self) -> MutexGuard<'_, BTreeMap<String, Service>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a service that is about to start, so that its log can be read during a slow start.
    pub(crate) fn before(&self, operation: &Operation, secrets: &[String]) {
        if operation.action == "start" {
            self.register(operation, secrets);
        } else if operation.action == COMMAND {
            // A mask could only damage the encoding. Whoever may read this log may also run commands.
            self.register(operation, &[]);
        }
    }

    /// Notes the result of an operation, and saves the log if the service has failed.
    pub(crate) async fn after(&self, operation: &Operation, secrets: &[String], outcome: &Outcome) {
        let resource = &operation.resource;
        match (&*operation.action, outcome.code) {
            ("monitor", code::OK) => self.register(operation, secrets),
            ("stop", code::OK) | (COMMAND, _) => {
                self.services().entry(resource.clone()).and_modify(|known| known.is_stopped = true);
            }
            ("start" | "monitor" | "stop", status)
                if status != code::OK || has_run_job(operation) =>
            {
                let service = self.services().get(resource).filter(|s| !s.is_stopped).cloned();
                let Some(service) = service else { return };
                let saved = service.read(SAVED_LINES, SAVE_TIMEOUT).await.unwrap_or_default();
                self.services().entry(resource.clone()).and_modify(|known| known.saved = saved);
            }
            _ => {}
        }
    }

    fn register(&self, operation: &Operation, secrets: &[String]) {
        let Some(source) = Source::of(operation) else { return };
        let mut services = self.services();
        let saved = services.remove(&operation.resource).map(|old| old.saved).unwrap_or_default();
        if services.len() >= SERVICES_MAX {
            services.retain(|_, service| !service.is_stopped);
        }
        if services.len() < SERVICES_MAX {
            let service = Service { source, secrets: secrets.to_vec(), is_stopped: false, saved };
            services.insert(operation.resource.clone(), service);
        }
    }

    /// The end of a resource's log at its last failure.
    pub fn saved(&self, resource: &str) -> Vec<LogLine> {
        self.services().get(resource).map(|service| service.saved.clone()).unwrap_or_default()
    }

    /// The last lines of each of these resources, prefixed with its id, and the errors in reading them.
    pub async fn read(&self, resources: &[String], count: u32) -> (Vec<LogLine>, Vec<String>) {
        let is_wanted = |id: &str| resources.iter().any(|wanted| wanted == base_name(id));
        let wanted: Vec<(String, Service)> = (self.services().iter())
            .filter(|(id, _)| is_wanted(id))
            .map(|(id, service)| (id.clone(), service.clone()))
            .collect();
        let (mut lines, mut errors) = (Vec::new(), Vec::new());
        let began = tokio::time::Instant::now();
        for (id, service) in wanted {
            let found = match service.source {
                Source::Container { .. } if service.is_stopped => Ok(service.saved),
                _ => service.read(count, READ_TIMEOUT.saturating_sub(began.elapsed())).await,
            };
            let named = |line: LogLine| LogLine { text: format!("{id}: {}", line.text), ..line };
            match found {
                Ok(found) => lines.extend(found.into_iter().map(named)),
                Err(reason) => errors.push(format!("cannot read the log of {id}: {reason}")),
            }
        }
        (lines, errors)
    }

    /// The answer to [`crm_api::LogSelection::usage`]. Containers whose runtime does not answer are left out.
    pub async fn usage(&self, resources: &[String]) -> Vec<LogLine> {
        let mut reads = JoinSet::new();
        for (id, service) in self.services().iter() {
            if service.is_stopped || !resources.iter().any(|wanted| wanted == base_name(id)) {
                continue;
            }
            let id = id.clone();
            let source = service.source.clone();
            reads.spawn(async move {
                let text = format!("{id} {}", source.usage().await?);
                Some(LogLine { at_ms: 0, level: LogLine::USAGE.to_owned(), text })
            });
        }
        reads.join_all().await.into_iter().flatten().collect()
    }
}

/// A job's container is removed soon after it has completed.
fn has_run_job(operation: &Operation) -> bool {
    operation.action == "start"
        && operation.params.iter().any(|(name, value)| name == COMPLETION && value == JOB)
}

fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).envs(INHERITED).current_dir("/");
    command
}

/// Runs the first of these commands that is installed.
async fn run_first(commands: Vec<Command>, timeout: Duration) -> Result<process::Ended, String> {
    for command in commands {
        // Unlike `run_within`, this does not wait for a process that cannot be killed.
        let run = tokio::spawn(process::run_within(timeout, command, Vec::new()));
        match tokio::time::timeout(timeout, run).await {
            Ok(Ok(Some(Err(error)))) if error.kind() == ErrorKind::NotFound => {}
            Ok(Ok(Some(ended))) => return ended.map_err(|error| error.to_string()),
            _ => return Err("the command timed out".to_owned()),
        }
    }
    Err("the command that reads it is not installed".to_owned())
}

impl Source {
    fn of(operation: &Operation) -> Option<Source> {
        let agent = &operation.agent;
        let param = |name: &str| {
            let found =
                operation.params.iter().find(|(key, value)| key == name && !value.is_empty());
            found.map(|(_, value)| value.as_str())
        };
        let is_native =
            agent.provider.as_deref() == Some(NATIVE_PROVIDER) && agent.name == "container";
        if is_native && operation.action == COMMAND {
            return command_output(param(COMMAND_ID)?).map(Source::Output);
        }

        let runtimes = match param("runtime").unwrap_or("auto") {
            _ if agent.class == "systemd" => return Some(Source::Unit(agent.name.clone())),
            _ if bundles::has_containers(agent) => vec![agent.name.clone()],
            _ if !is_native => return None,
            runtime => Engine::programs(runtime)?.into_iter().map(str::to_owned).collect(),
        };
        let name = param("name").unwrap_or(&operation.resource).replace(':', "-");
        (!name.starts_with('-')).then_some(Source::Container { runtimes, name })
    }

    /// See [`LogLine::USAGE`].
    async fn usage(&self) -> Option<String> {
        let Source::Container { runtimes, name } = self else { return None };
        let ask = async |arguments: &[&str]| {
            let commands = runtimes.iter().map(|runtime| command(runtime, arguments)).collect();
            let ended = run_first(commands, READ_TIMEOUT / 2).await.ok()?;
            ended.status.success().then(|| single_line(ended.stdout.trim()).into_owned())
        };

        if ask(&["container", "inspect", "--format", "{{.State.Running}}", name]).await? == "false"
        {
            return Some(LogLine::EXITED.to_owned());
        }
        ask(&["stats", "--no-stream", "--format", "{{.CPUPerc}} {{.MemUsage}}", name]).await
    }

    /// Alternative commands that print the last lines, each after a timestamp.
    fn commands(&self, count: u32) -> Vec<Command> {
        let count = count.to_string();
        match self {
            Source::Container { runtimes, name } => {
                let arguments = ["logs", "--timestamps", "--tail", &count, name];
                runtimes.iter().map(|runtime| command(runtime, &arguments)).collect()
            }
            Source::Output(path) => vec![command("tail", &["-n", &count, path])],
            Source::Unit(unit) => {
                let format = "--output=short-iso-precise";
                vec![command(
                    "journalctl",
                    &["-q", "--no-hostname", format, "-n", &count, "-u", unit],
                )]
            }
        }
    }
}

impl Service {
    /// Reads fewer lines if the output exceeds the limit for child processes, which cuts off the newest ones.
    async fn read(&self, mut count: u32, timeout: Duration) -> Result<Vec<LogLine>, String> {
        let began = tokio::time::Instant::now();
        loop {
            let left = timeout.saturating_sub(began.elapsed());
            let ended = run_first(self.source.commands(count), left).await?;
            if count > 1 && ended.stdout.len().max(ended.stderr.len()) >= process::OUTPUT_MAX {
                count /= 2;
                continue;
            }
            let mut lines = parse(&ended.stdout, &ended.stderr, &self.secrets);
            if !ended.status.success() {
                return Err(lines.pop().map_or_else(|| ended.status.to_string(), |line| line.text));
            }
            lines.drain(..lines.len().saturating_sub(count as usize));
            return Ok(lines);
        }
    }
}

/// Merges both streams by their timestamps. A line without one continues the previous line.
fn parse(stdout: &str, stderr: &str, secrets: &[String]) -> Vec<LogLine> {
    let mut at_ms = 0;
    let line = |line: &str| {
        let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
        let stamp = timestamp_ms(first);
        at_ms = stamp.unwrap_or(at_ms);
        let text = stamp.map_or_else(|| line.to_owned(), |at_ms| joined(rest, first, at_ms));
        let text = stderr::masked(secrets, &text);
        let text = shortened(&single_line(&text), LINE_BYTES_MAX).into_owned();
        LogLine { at_ms, level: LogLine::OUTPUT.to_owned(), text }
    };
    let mut lines: Vec<LogLine> = stdout.lines().chain(stderr.lines()).map(line).collect();
    lines.sort_by_key(|line| line.at_ms);
    lines
}

/// Removes the further timestamps from a line that was written in pieces. They have the format of the first
/// one, and follow it closely; a timestamp that the service has written itself precedes it.
fn joined(mut rest: &str, first: &str, at_ms: u64) -> String {
    let is_stamp =
        |text: &str| text >= first && timestamp_ms(text).is_some_and(|ms| ms < at_ms + PIECES_MS);
    let mut line = String::new();
    while let Some((word, after)) = rest.split_once(' ') {
        match word.len().checked_sub(first.len()).and_then(|at| word.split_at_checked(at)) {
            Some((piece, stamp)) if is_stamp(stamp) => line.push_str(piece),
            _ => line.extend([word, " "]),
        }
        rest = after;
    }
    line + rest
}

/// Parses a time such as `2026-01-02T03:04:05.678901+01:00`.
fn timestamp_ms(text: &str) -> Option<u64> {
    let (whole, rest) = text.split_at_checked(19)?;
    let rest = rest.trim_start_matches('.');
    let (fraction, zone) = rest.split_at(rest.find(['Z', '+', '-'])?);
    let seconds =
        u64::try_from(Time::parse(&format!("{whole} {zone}").replace(" Z", "Z"), None)?.seconds)
            .ok()?;
    Some(seconds * 1000 + format!("{fraction:0<3}").get(..3)?.parse::<u64>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_was_written_in_pieces_is_joined_before_masking() {
        let stdout =
            "1970-01-01T00:00:02.1Z 1970-01-01T00:00:02.0Z key ses1970-01-01T00:00:02.2Z ame\n";
        assert_eq!(
            parse(stdout, "", &["sesame".to_owned()])[0].text,
            "1970-01-01T00:00:02.0Z key ***"
        );
    }

    #[test]
    fn streams_are_merged_by_time_without_secrets_or_control_characters() {
        let stdout = "1970-01-01T01:00:01.5+01:00 key sesame\n1970-01-01T00:00:03Z c\rd\n  more\n";
        let stderr = "1970-01-01T02:00:02.123456+0200 b\n";
        let lines = parse(stdout, stderr, &["open\nsesame".to_owned()]);
        let lines: Vec<_> = lines.iter().map(|line| (line.at_ms, &*line.text)).collect();
        assert_eq!(lines, [(1500, "key ***"), (2123, "b"), (3000, "c\\rd"), (3000, "  more")]);
    }
}
