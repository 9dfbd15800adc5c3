//! Executes the steps of a rolling reboot on the node whose turn it is.
//!
//! The daemon starts this as a process of its own, which outlives it: a package upgrade may restart the daemon.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow};
use crm_api::Request;
use crm_attributes::Update;
use crm_procedures::reboot::{Observation, Phase, Reboot, Step, record};
use crm_procedures::{Facts, registry};

use super::{SUCCEEDED, command_place, discard_command, read};
use crate::Cluster;
use crate::shared::error::full_text;
use crate::state::facts;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::transaction::Transaction;

const POLL: Duration = Duration::from_secs(1);
/// The worker exits after this many consecutive errors. A running daemon starts another one.
const ERRORS_MAX: u32 = 600;

/// The local host.
pub trait Host {
    /// Fails with the reason if the daemon would not start after a reboot.
    fn ensure_rejoins(&self) -> anyhow::Result<()>;
    /// Runs the user's command.
    fn run(&self, command: &str, timeout: Duration) -> anyhow::Result<()>;
    /// Begins an orderly reboot.
    fn reboot(&self) -> anyhow::Result<()>;
}

struct Worker<'a> {
    host: &'a dyn Host,
    boot_id: &'a str,
    state_dir: &'a Path,
    /// The result of the last action, and the attempt to which it belongs.
    outcome: Option<(Attempt, Result<(), String>)>,
}

/// A phase of one reboot, with its deadline, which changes when the phase is retried.
type Attempt = (u64, Phase, u64);

fn attempt(reboot: &Reboot) -> Attempt {
    (reboot.id, reboot.phase.clone(), reboot.deadline_s)
}

/// Works until this node's turn is over. Returns at once if another worker is running.
///
/// # Errors
/// If the daemon stays unreachable or keeps refusing the changes.
pub fn run(host: &dyn Host, boot_id: &str, state_dir: &Path) -> anyhow::Result<()> {
    let path = crm_ipc::run_dir().join("reboot.lock");
    let lock = common_fs::volatile::create(&path)
        .with_context(|| format!("cannot create {}", path.display()))?;
    if lock.try_lock().is_err() {
        return Ok(());
    }
    let (mut worker, mut errors) = (Worker { host, boot_id, state_dir, outcome: None }, 0);
    loop {
        match worker.advance() {
            Ok(false) => return Ok(()),
            Ok(true) => errors = 0,
            Err(error) if errors == ERRORS_MAX => return Err(error),
            Err(_) => errors += 1,
        }
        std::thread::sleep(POLL);
    }
}

impl Worker<'_> {
    /// Executes one step, unless the turn is over.
    fn advance(&mut self) -> anyhow::Result<bool> {
        let cluster = &mut Cluster::over(crm_ipc::Client::connect()?);
        let facts = facts::read(cluster)?;
        let name = &cluster.info()?.name;
        let is_due = |reboot: &Reboot| reboot.node == *name && reboot.failure.is_none();
        let Some(reboot) = read(&facts.cib)?.filter(is_due) else { return Ok(false) };

        let seen = self.observe(&facts, &reboot);
        match reboot.step(&seen) {
            Step::Wait => {}
            Step::Save { next, standby } => {
                let is_checked = standby == Some(true) && !reboot.is_forced;
                let policy =
                    if is_checked { DisruptionPolicy::NOW } else { DisruptionPolicy::Forced };
                Transaction::new(policy).commit(cluster, (*facts.cib).clone(), &mut |_, cib| {
                    Ok(reboot.save(cib, (*next).clone(), standby))
                })?;
            }
            Step::UndoDrain(next) => {
                cluster.write(reboot.undo_drain(&facts.cib, *next, &seen))?;
                for cleanup in seen.way_back.cleanups {
                    cluster.ask(cleanup)?;
                }
            }
            Step::RunCommand(next) => {
                cluster.write(record::replace(&reboot, (*next).clone()))?;
                let result = self.run_command(&next).context("the command failed");
                self.outcome = Some((attempt(&next), result.map_err(|error| full_text(&error))));
            }
            Step::RebootHost => {
                self.outcome =
                    Some((attempt(&reboot), self.host.reboot().map_err(|error| full_text(&error))));
            }
            Step::Finish => {
                let mark = Update {
                    private: true,
                    ..Update::set(name, SUCCEEDED, &reboot.id.to_string())
                };
                cluster.ask(Request::UpdateAttributes(vec![mark]))?;
                discard_command(cluster, &reboot);
                cluster.write(record::complete(&reboot))?;
            }
        }
        Ok(true)
    }

    fn run_command(&self, reboot: &Reboot) -> anyhow::Result<()> {
        let line = admin_base::secrets::read_in(self.state_dir, &command_place(reboot.id)?)
            .map_err(|error| anyhow!(error.text))?;
        let command: String = serde_json::from_str(line.expose())?;
        self.host.run(&command, Duration::from_secs(reboot.timeout_s))
    }

    fn observe(&self, facts: &Facts, reboot: &Reboot) -> Observation {
        let outcome = match (&reboot.phase, &self.outcome) {
            (Phase::Checking, _) => {
                Some(self.host.ensure_rejoins().map_err(|error| full_text(&error)))
            }
            (_, Some((of, result))) if *of == attempt(reboot) => Some(result.clone()),
            _ => None,
        };

        // Another procedure may have begun while this one was stopped by a failure.
        let conflict = registry::conflict(
            workloads_list::ALL,
            &facts.cib,
            facts.now,
            &reboot.claims(),
            Some(registry::REBOOT),
        );
        let seen =
            reboot.observe(&crm_health::guard::observe(workloads_list::ALL, facts), conflict);
        Observation { boot_id: self.boot_id.to_owned(), outcome, ..seen }
    }
}
