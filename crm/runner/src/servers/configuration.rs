//! Runs a server's own test of its configuration.

use std::collections::BTreeMap;
use std::path::Path;

use cib_model::known_servers::{self, Test};
use crm_api::reload::{Failure, FailureKind};
use crm_readiness::{CHECK_TIMEOUT, Verdict};
use crm_servers::Server;
use tokio::process::Command;
use tokio::sync::oneshot;

use crate::process::{self, kill_on};
use crate::programs;
use crate::systemd::description;

/// A test with the variables that its server gets.
pub(crate) struct Tester {
    program: String,
    arguments: Vec<String>,
    environment: BTreeMap<String, String>,
}

impl Tester {
    /// `None` if none of the programs exists.
    pub(crate) fn new(programs: &[String], arguments: &[String]) -> Option<Tester> {
        let program = programs.iter().find(|path| programs::is_executable(Path::new(path)))?;
        let (program, arguments) = (program.clone(), arguments.to_vec());
        Some(Tester { program, arguments, environment: BTreeMap::new() })
    }

    fn of(test: &Test, is_running: bool) -> Option<Tester> {
        Tester::new(&test.programs, &test.arguments).filter(|_| is_running || !test.needs_start)
    }

    /// `None` if the unit has no test that can run now.
    ///
    /// A test as root would leave files that another user's server cannot write, and run what that user has configured.
    pub(crate) async fn of_unit(agent: &str) -> zbus::Result<Option<Tester>> {
        let Some(unit) = description::of(agent).await? else { return Ok(None) };
        let server = known_servers::started_by(&unit.command).or(known_servers::named(&unit.name));

        let test = server.and_then(|server| server.test_of_command(&unit.command));
        let tester = test.and_then(|test| Tester::of(&test, unit.is_active));
        let tester = tester.filter(|_| unit.runs_plainly);
        Ok(tester.map(|tester| Tester { environment: unit.environment, ..tester }))
    }

    /// The program and its first argument, such as `haproxy -c`.
    fn title(&self) -> String {
        let name = self.program.rsplit('/').next().unwrap_or_default();
        let options = self.arguments.iter().take_while(|word| !matches!(&***word, "-f" | "-q"));
        let options = options.filter(|word| !word.contains('/')).take(2).map(String::as_str);
        Vec::from_iter([name].into_iter().chain(options)).join(" ")
    }

    pub(crate) async fn run(&self, kill: oneshot::Receiver<()>) -> Verdict {
        match self.complaint(kill).await {
            Ok(None) => Verdict::Passed,
            Ok(Some(said)) => {
                Verdict::Failed(format!("{} rejects its configuration: {said}", self.program))
            }
            Err(reason) => Verdict::Unknown(reason),
        }
    }

    /// What the program says against the configuration. An error is the reason for which it has not decided.
    async fn complaint(&self, kill: oneshot::Receiver<()>) -> Result<Option<String>, String> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).envs(&self.environment).current_dir("/");

        match process::run(command, Vec::new(), kill).await {
            Ok(ended) if ended.status.success() => Ok(None),
            Ok(ended) if ended.status.code().is_some() => {
                let said =
                    if ended.stderr.trim().is_empty() { &ended.stdout } else { &ended.stderr };
                Ok(Some(last_lines(said)))
            }
            Ok(_) => Err(format!("{} did not finish", self.program)),
            Err(error) => Err(format!("cannot run {}: {error}", self.program)),
        }
    }
}

/// Returns the title of the test that has passed; `None` if there is none that could decide on this node.
pub(super) async fn test_server(
    server: &Server,
    is_running: bool,
) -> Result<Option<String>, Failure> {
    let tester = match &server.test {
        Some(test) => Tester::of(test, is_running),
        None if server.agent.may_be_unit() => {
            Tester::of_unit(&server.agent.name).await.map_err(|error| {
                FailureKind::Other.because(format!("cannot query systemd: {error}"))
            })?
        }
        None => None,
    };
    let Some(tester) = tester else { return Ok(None) };

    let timeout = tokio::time::sleep(CHECK_TIMEOUT);
    let (complaint, _) = kill_on(timeout, |kill| tester.complaint(kill)).await;
    match complaint.map_err(|reason| FailureKind::Other.because(reason))? {
        None => Ok(Some(tester.title())),
        Some(said) if !is_running && known_servers::lacks_address(&said) => {
            Ok(Some(tester.title()))
        }
        // A part of its files arrives only with a failover.
        Some(_) if !is_running && !server.mounts.is_empty() => Ok(None),
        Some(said) => {
            let reason = format!("'{}' rejects the configuration", tester.title());
            Err(Failure { detail: Some(said), ..FailureKind::Rejected.because(reason) })
        }
    }
}

/// A server may list its whole configuration before the error.
fn last_lines(text: &str) -> String {
    const LINES_MAX: usize = 3;

    let lines = Vec::from_iter(text.lines().filter(|line| !line.trim().is_empty()));
    lines[lines.len().saturating_sub(LINES_MAX)..].join(" ")
}
