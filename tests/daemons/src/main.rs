//! Runs the conformance cases for stand-alone daemons (`pacemaker-fenced --stand-alone` and others):
//! `tests-daemons --cases FILE --systole BINARY [--omit FILE] [--json FILE] [CASE…]`.
//!
//! The cases mostly wait, so many run concurrently. Each has its own mount and PID namespaces (`unshare(1)`,
//! as root) with a private `/run` and mock agents, and leaves no processes behind. A case that uses systemd
//! units gets a lab host with systemd as PID 1.

#![forbid(unsafe_code)]

mod cases;
mod host;
mod run;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;

use anyhow::{Context, bail};
use serde_json::json;

use cases::{Case, omitted, read};

/// The number of cases that run at the same time.
const JOBS: usize = 16;
/// The first argument of a process that runs inside a case's namespaces.
const INSIDE: &str = "--inside";

struct Options {
    cases: PathBuf,
    systole: PathBuf,
    omit: Option<PathBuf>,
    json: Option<PathBuf>,
    /// Only cases whose names contain one of these.
    only: Vec<String>,
}

impl Options {
    fn parse(mut words: impl Iterator<Item = String>) -> anyhow::Result<Options> {
        let (mut cases, mut systole, mut omit, mut json) = (None, None, None, None);
        let mut only = Vec::new();
        while let Some(word) = words.next() {
            let place = match word.as_str() {
                "--cases" => &mut cases,
                "--systole" => &mut systole,
                "--omit" => &mut omit,
                "--json" => &mut json,
                option if option.starts_with('-') => bail!("there is no option {option}"),
                _ => {
                    only.push(word);
                    continue;
                }
            };
            *place = Some(PathBuf::from(words.next().with_context(|| format!("{word} what?"))?));
        }
        let systole = systole.context("--systole is missing")?.canonicalize()?;
        let cases = cases.context("--cases is missing")?.canonicalize()?;
        Ok(Options { cases, systole, omit, json, only })
    }
}

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1).peekable();
    let result = match words.next_if(|word| word == INSIDE) {
        Some(_) => inside(&words.collect::<Vec<String>>()),
        None => Options::parse(words).and_then(|options| run_all(&options)),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("tests-daemons: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs one case inside its namespaces, with the arguments passed by [`run_one`].
fn inside(words: &[String]) -> anyhow::Result<bool> {
    let [cases, tools, name] = words else { bail!("these are not the words of a case") };
    let all = read(Path::new(cases))?;
    let case = all.iter().find(|case| case.name == *name).context("there is no such case")?;
    host::prepare(case.needs_systemd())?;
    let problems = run::run(case, Path::new(tools))?;
    problems.iter().for_each(|problem| println!("{problem}"));
    Ok(problems.is_empty())
}

fn run_all(options: &Options) -> anyhow::Result<bool> {
    if !nix::unistd::geteuid().is_root() {
        bail!("the cases need mounts of their own: run this as root");
    }
    let omitted = options.omit.as_deref().map(omitted).transpose()?.unwrap_or_default();
    let mut cases = read(&options.cases)?;
    cases.retain(|case| {
        let wanted = options.only.iter().any(|part| case.name.contains(part));
        (options.only.is_empty() || wanted) && !omitted.contains_key(&case.name)
    });
    // Longest cases first, to minimize the total time.
    cases.sort_by_key(|case| std::cmp::Reverse(case.expected_duration()));
    let tools = tempfile::tempdir()?;
    host::link_tools(&options.systole, tools.path())?;
    let (queue, results) = (Mutex::new(cases.iter()), Mutex::new(Vec::new()));
    let lock = "no thread panics while it has this lock";
    std::thread::scope(|scope| {
        for _ in 0..JOBS {
            scope.spawn(|| {
                loop {
                    let Some(case) = queue.lock().expect(lock).next() else { return };
                    let result = run_one(options, tools.path(), case);
                    let (passed, text) = result.unwrap_or_else(|e| (false, format!("{e:#}\n")));
                    if !passed {
                        print!("{}: failed\n{text}", case.name);
                    }
                    results.lock().expect(lock).push((case.name.clone(), passed));
                }
            });
        }
    });
    let mut results = results.into_inner().expect(lock);
    results.sort();
    if let Some(path) = &options.json {
        let cases = results.iter().map(|(name, passed)| json!({ "name": name, "passed": passed }));
        std::fs::write(path, json!(cases.collect::<Vec<_>>()).to_string())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    let passed = results.iter().filter(|(_, passed)| *passed).count();
    println!("{passed} passed, {} failed", results.len() - passed);
    Ok(passed == results.len())
}

/// Runs one case in new namespaces; returns whether it passed, and its output.
fn run_one(options: &Options, tools: &Path, case: &Case) -> anyhow::Result<(bool, String)> {
    let words: [OsString; 5] = [
        std::env::current_exe()?.into(),
        INSIDE.into(),
        options.cases.clone().into(),
        tools.into(),
        case.name.clone().into(),
    ];
    if case.needs_systemd() {
        return host::run_with_systemd(&words);
    }
    let namespaces = ["--mount", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let mut command = Command::new("unshare");
    command.args(namespaces).args(words);
    let done = command.stdin(Stdio::null()).output().context("cannot run unshare")?;
    let text = [done.stdout, done.stderr].concat();
    Ok((done.status.success(), String::from_utf8_lossy(&text).into_owned()))
}
