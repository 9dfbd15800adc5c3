//! Runs one case on its host.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regex::Regex;

use crate::cases::{Case, Pattern, Step};

const LOG: &str = "/run/daemon.log";
/// The log line that signals that a daemon is ready.
const READY: &str = "successfully started";
/// Timeout for the daemon's startup.
const READY_WITHIN: Duration = Duration::from_secs(20);
/// Delay between the start of a step and its `kill` command.
const KILL_AFTER: Duration = Duration::from_secs(2);
/// Timeout for the daemon's exit.
const END_WITHIN: Duration = Duration::from_secs(10);

/// The daemon of each suite, with its arguments.
fn daemon(suite: &str) -> anyhow::Result<&'static [&'static str]> {
    Ok(match suite {
        "cts-attrd" => &["pacemaker-attrd", "-s", "-l", LOG],
        "cts-exec" => &["pacemaker-execd", "-V", "-l", LOG],
        "cts-fencing" => &["pacemaker-fenced", "--stand-alone", "-V", "--logfile", LOG],
        _ => bail!("no daemon is known for the suite {suite}"),
    })
}

/// Runs a case and returns the failed expectations.
pub(crate) fn run(case: &Case, tools: &Path) -> anyhow::Result<Vec<String>> {
    let mut daemon = start(daemon(&case.suite)?, tools)?;
    let mut problems = Vec::new();
    std::thread::scope(|scope| {
        for step in &case.steps {
            if step.no_wait {
                scope.spawn(|| shell(&step.command, tools).output());
                continue;
            }
            problems = check(step, tools);
            // Later steps would only time out.
            if !problems.is_empty() {
                break;
            }
        }
    });
    if let Some(status) = daemon.try_wait()? {
        problems.push(format!("the daemon has ended by itself: {status}"));
    } else {
        end(&mut daemon)?;
    }
    let log = std::fs::read_to_string(LOG).unwrap_or_default();
    let flaws = case.log.iter().filter_map(|pattern| missed(pattern, &log).transpose());
    let flaws = flaws.collect::<anyhow::Result<Vec<String>>>()?;
    problems.extend(flaws);
    if !problems.is_empty() {
        problems.push(format!("the daemon's log:\n{log}"));
    }
    Ok(problems)
}

fn start(words: &[&str], tools: &Path) -> anyhow::Result<Child> {
    let mut command = Command::new(tools.join(words[0]));
    command.args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut daemon = command.spawn().with_context(|| format!("cannot start {}", words[0]))?;
    let begun = Instant::now();
    while !std::fs::read_to_string(LOG).unwrap_or_default().contains(READY) {
        if let Some(status) = daemon.try_wait()? {
            bail!("{} does not start: {status}", words[0]);
        }
        if begun.elapsed() > READY_WITHIN {
            bail!("{} has not started within {} s", words[0], READY_WITHIN.as_secs());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(daemon)
}

fn end(daemon: &mut Child) -> anyhow::Result<()> {
    let pid = Pid::from_raw(i32::try_from(daemon.id())?);
    kill(pid, Signal::SIGTERM)?;
    let begun = Instant::now();
    while daemon.try_wait()?.is_none() {
        if begun.elapsed() > END_WITHIN {
            bail!("the daemon does not end");
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// A shell command with the tools and agents on its search path.
fn shell(text: &str, tools: &Path) -> Command {
    let node = nix::unistd::gethostname().unwrap_or_default();
    let text = text
        .replace("@NODE@", &node.to_string_lossy())
        .replace("@RSC_TMP_DIR@", "/run/resource-agents")
        .replace("@LOCAL_STATE_DIR@", "/var");
    let mut command = Command::new("/bin/sh");
    let path = format!("{}:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", tools.display());
    command.args(["-c", &text]).env("PATH", path).stdin(Stdio::null());
    command
}

/// Runs a step and returns the failed expectations.
fn check(step: &Step, tools: &Path) -> Vec<String> {
    let done = std::thread::scope(|scope| {
        if let Some(text) = &step.kill {
            scope.spawn(|| {
                std::thread::sleep(KILL_AFTER);
                // The step's own result shows whether the kill command worked.
                let _ = shell(text, tools).output();
            });
        }
        shell(&step.command, tools).envs(&step.env).output()
    });
    let flaws = match done {
        Ok(done) => flaws(step, &done, tools),
        Err(error) => vec![format!("it cannot be run: {error}")],
    };
    flaws.into_iter().map(|flaw| format!("$ {}\n  {flaw}", step.command)).collect()
}

fn flaws(step: &Step, done: &Output, tools: &Path) -> Vec<String> {
    let output = [&done.stdout[..], &done.stderr[..]].concat();
    let text = String::from_utf8_lossy(&output);
    let mut flaws = Vec::new();
    let status = done.status.code();
    if status != Some(step.status) {
        flaws.push(format!("it ended with {status:?} instead of {}: {text}", step.status));
    }
    for (pattern, wanted) in [(&step.stdout_match, true), (&step.stdout_no_match, false)] {
        let Some(pattern) = pattern else { continue };
        match Regex::new(pattern) {
            Ok(regex) if regex.is_match(&text) == wanted => {}
            Ok(_) if wanted => flaws.push(format!("its output does not match '{pattern}': {text}")),
            Ok(_) => flaws.push(format!("its output matches '{pattern}': {text}")),
            Err(error) => flaws.push(error.to_string()),
        }
    }
    if let Some(kind) = &step.valid_xml
        && let Err(error) = validate(kind, &output, tools)
    {
        flaws.push(format!("its output is not valid ({kind}): {error:#}\n{text}"));
    }
    flaws
}

/// Validates a tool's output with `xmllint`.
fn validate(kind: &str, output: &[u8], tools: &Path) -> anyhow::Result<()> {
    let mut command = Command::new("xmllint");
    command.arg("--noout");
    match kind {
        "api-result" => {
            command.arg("--relaxng").arg(tools.join("schemas/api/api-result.rng"));
        }
        "well-formed" => {}
        _ => bail!("there is no such kind of XML"),
    }
    command.arg("-").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot run xmllint")?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(output)?;
    }
    let done = child.wait_with_output()?;
    if !done.status.success() {
        bail!("{}", String::from_utf8_lossy(&done.stderr).trim());
    }
    Ok(())
}

/// Describes the mismatch between the pattern and the log, if any.
fn missed(pattern: &Pattern, log: &str) -> anyhow::Result<Option<String>> {
    let (text, found) = match (&pattern.text, &pattern.regex) {
        (Some(text), _) => (text, log.lines().any(|line| line.contains(text))),
        (None, Some(text)) => {
            let regex = Regex::new(text)?;
            (text, log.lines().any(|line| regex.is_match(line)))
        }
        (None, None) => bail!("a pattern of the log says nothing"),
    };
    Ok(match (found, pattern.absent) {
        (true, true) => Some(format!("the log has a line with '{text}'")),
        (false, false) => Some(format!("the log has no line with '{text}'")),
        _ => None,
    })
}
