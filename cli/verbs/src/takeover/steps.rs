//! Observes the local node and executes the steps that `crm_procedures::takeover` decides.

use std::time::{Duration, Instant};

use admin_ops::shared::edit::refusal;
use anyhow::{Context, ensure};
use crm_api::exit;
use crm_procedures::takeover::record::Record;
use crm_procedures::takeover::{Action, Cluster, Observation, Step, next};

use super::cluster::{self, Live};
use super::packages::Packages;
use super::stack::Stack;
use super::{files, leftovers};
use crate::outcome::UNSAFE;

const POLL: Duration = Duration::from_millis(500);
/// How often an action is tried in a row. It may fail because another node has just done the same.
const ATTEMPTS: u32 = 3;

/// The switch of the local node.
pub(super) struct Switch {
    pub(super) target: Stack,
    pub(super) packages: Packages,
    pub(super) accepts_plan: bool,
    pub(super) timeout: Duration,
    pub(super) json: bool,
}

impl Switch {
    /// Does everything that can be done while the old stack still manages the resources.
    pub(super) fn prepare(&self) -> anyhow::Result<()> {
        files::keep_program()?;
        let old = self.target.other();
        if !old.manager_runs()? {
            return Ok(());
        }
        // Not even --force may stop a stack that cannot be replaced.
        let fetched = self.packages.simulate().and_then(|_| self.packages.download());
        fetched.context("the packages are not available")?;
        let cib = Live::query()?.cib;
        progress!(self.json, "Saved a backup in {}.", files::back_up(&cib.to_compact_xml())?);

        if self.target == Stack::Pacemaker {
            let count = cluster::write_timeouts(&cib).context("the timeouts cannot be written")?;
            if count > 0 {
                progress!(self.json, "Wrote {count} timeouts of services into the configuration.");
            }
        }

        let earlier = files::at_boot()?.filter(|_| cluster::is_ready(&cib));
        files::set_at_boot(earlier.or_else(|| Some(old.starts_at_boot())))
    }

    pub(super) fn ensure_resumable(&self) -> anyhow::Result<()> {
        let is_stopped = next(&self.observe(false)?.0, false) == Step::NotRunning;
        if is_stopped { Err(not_running()) } else { Ok(()) }
    }

    pub(super) fn finish(&self) -> anyhow::Result<()> {
        self.advance(Action::DeleteRecord)?;
        let mode = match cluster::in_maintenance(&Live::query()?.cib) {
            true => " It stays in maintenance mode, as before the switch.",
            false => "",
        };
        progress!(self.json, "The cluster runs {}.{mode}", self.target);
        progress!(self.json, "{}", self.target.advice_for_automation());
        Ok(())
    }

    /// Executes all steps up to and including `last`.
    pub(super) fn advance(&self, last: Action) -> anyhow::Result<()> {
        let (mut previous, mut attempts, mut waited) = (Step::Done, 0, Duration::ZERO);
        let mut has_probed_again = false;
        loop {
            let began = Instant::now();
            let (seen, live) = self.observe(has_probed_again)?;
            let step = next(&seen, self.accepts_plan);
            attempts = if step == previous { attempts + 1 } else { 1 };
            let text = match &step {
                Step::Done => return Ok(()),
                Step::Act(action) | Step::Wait(action, _) if *action > last => return Ok(()),
                Step::PlanNotEmpty(_) if last < Action::LeaveMaintenance => return Ok(()),
                Step::PlanNotEmpty(actions) => return Err(plan_not_empty(actions)),
                Step::NotRunning => return Err(not_running()),
                Step::Act(action) => self.describe(*action),
                Step::Wait(_, reason) => format!("Waiting for {reason}"),
            };
            if waited > self.timeout {
                let cause = live.err().map(|error| format!(" ({error:#})")).unwrap_or_default();
                let reason = format!("timed out: {text}{cause}. Run the command again to resume");
                return Err(refusal(exit::TIMEOUT, reason));
            }
            if attempts == 1 {
                progress!(self.json, "{text}.");
            } else {
                std::thread::sleep(POLL);
            }
            waited += began.elapsed();
            if let Step::Act(action) = step {
                // A dampened attribute takes a while to reach the CIB.
                let may_repeat = attempts <= ATTEMPTS || action == Action::RestoreAttributes;
                ensure!(
                    may_repeat,
                    "{text}: this had no effect; see the logs, and run the command again"
                );
                let done = self.act(action, seen.cluster.unwrap_or_default(), live);
                has_probed_again |= action == Action::ProbeAgain && done.is_ok();
                if attempts >= ATTEMPTS {
                    done.context(text)?;
                }
            }
            previous = step;
        }
    }

    fn observe(
        &self,
        has_probed_again: bool,
    ) -> anyhow::Result<(Observation, anyhow::Result<Live>)> {
        let old = self.target.other();
        let (old_runs, new_runs) = (old.manager_runs()?, self.target.manager_runs()?);
        let running = (old_runs || new_runs).then_some(()).context("no daemon is running");
        let live = running.and_then(|()| Live::query());
        let stack = if old_runs { old } else { self.target };
        let seen = Observation {
            old_manager_runs: old_runs,
            old_membership_runs: old.membership_runs()?,
            new_is_installed: !old_runs && self.packages.are_installed(),
            new_is_started: new_runs && files::at_boot()?.is_none(),
            disk_is_ready: cluster::disk_is_ready(),
            has_probed_again,
            cluster: live.as_ref().ok().map(|live| live.observe(stack)).transpose()?,
        };
        Ok((seen, live))
    }

    fn act(&self, action: Action, seen: Cluster, live: anyhow::Result<Live>) -> anyhow::Result<()> {
        let old = self.target.other();
        let new_record = Record { was_in_maintenance: seen.in_maintenance, ..Record::default() };
        let record = seen.record.unwrap_or(new_record);
        match action {
            Action::CreateRecord => cluster::change_record("--create", &record),
            Action::EnterMaintenance => cluster::set_maintenance(true),
            Action::SaveAttributes => {
                let (nodes, tickets) = live.map(|live| (Some(live.nodes()), live.tickets()))?;
                cluster::change_record("--modify", &Record { nodes, tickets, ..record })
            }
            Action::StopManager => old.stop_manager(),
            Action::StopMembership => old.stop_membership(),
            Action::Install => {
                self.move_leftovers();
                old.disable()?;
                // Debian's packages start Pacemaker at once.
                if self.target == Stack::Pacemaker {
                    files::hand_to_pacemaker()?;
                }
                self.packages.install()
            }
            Action::Start => {
                // An earlier attempt may have replaced the packages without this.
                self.move_leftovers();
                self.target.start(files::at_boot()?, files::has_witness())?;
                files::set_at_boot(None)
            }
            Action::RestoreTickets => cluster::restore_tickets(&seen.missing_tickets),
            Action::RestoreAttributes => {
                seen.missing_attributes.iter().try_for_each(cluster::restore)
            }
            Action::ProbeAgain => {
                seen.failed.iter().try_for_each(cluster::probe_again)?;
                // Pacemaker answers before it has removed the failure from the CIB.
                std::thread::sleep(POLL);
                Ok(())
            }
            Action::LeaveMaintenance => cluster::set_maintenance(false),
            Action::DiscardRecord | Action::DeleteRecord => {
                cluster::change_record("--delete", &record)
            }
        }
    }

    /// No cluster manager runs at this point, and the new one may well start anyway, so a failure is not fatal.
    fn move_leftovers(&self) {
        if let Err(error) = leftovers::move_out() {
            crate::warn(self.json, &crate::text_of(&error));
        }
    }

    fn describe(&self, action: Action) -> String {
        match action {
            Action::DiscardRecord => "Discarding an abandoned switch".to_owned(),
            Action::CreateRecord => "Recording the switch in the CIB".to_owned(),
            Action::EnterMaintenance => "Entering maintenance mode".to_owned(),
            Action::SaveAttributes => "Saving the node attributes and tickets".to_owned(),
            Action::StopManager => format!("Stopping {}", self.target.other()),
            Action::StopMembership => "Stopping Corosync".to_owned(),
            Action::Install => format!("Installing {}", self.target),
            Action::Start => format!("Starting {}", self.target),
            Action::RestoreTickets => "Restoring the tickets".to_owned(),
            Action::RestoreAttributes => "Restoring the node attributes".to_owned(),
            Action::ProbeAgain => "Probing the failed resources again".to_owned(),
            Action::LeaveMaintenance => "Leaving maintenance mode".to_owned(),
            Action::DeleteRecord => "Removing the record of the switch".to_owned(),
        }
    }
}

fn not_running() -> anyhow::Error {
    refusal(
        exit::DISCONNECT,
        "the cluster is not running on this node; start it, and run the command again",
    )
}

fn plan_not_empty(actions: &[String]) -> anyhow::Error {
    let reason = format!(
        "all nodes have switched, but the cluster stays in maintenance mode, because it would then run:\n  {}\n\
         See 'crm_mon -1rf' and fix the cause. Then run '{} takeover' with the same options, or add \
         --accept-plan",
        actions.join("\n  "),
        files::PROGRAM
    );
    refusal(UNSAFE, reason)
}
