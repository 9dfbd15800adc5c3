//! Adds the driver's facts and problems to the member's report.

use common_text::command;
use database_replication::stakes::{ITEMS_MAX, Listed, Stakes};
use database_replication::{Details, Report, State};

use super::Supervisor;
use crate::census::Findings;
use crate::room;

/// Stands among the settings that need a restart.
const NEW_PROGRAM: &str = "new binaries";

impl Supervisor {
    pub(super) fn complete(&self, report: &mut Report) {
        let refusal = if self.server.is_stopping() { None } else { self.watchdog.refusal() };

        report.slots.clone_from(&self.slots.report);
        report.details = self.details(report.state);
        report.details.refuses_connections = refusal.is_some();
        if report.awaits_data
            && let Some(moved) = crate::layout::Layout::moved_data(&self.config.place)
        {
            // The member's own text would offer an empty database.
            report.problem = Some(moved.describe());
            report.details.moved_data = Some(moved);
        }
        report.problem = self.problem(report.problem.take(), refusal);
    }

    fn details(&self, state: State) -> Details {
        let postmaster = self.server.postmaster();
        let mut details = Details {
            host: self.config.address.clone().unwrap_or_else(|| self.cluster.address.clone()),
            port: self.config.port,
            default_durability: self
                .config
                .has_default_durability
                .then_some(self.config.policy.durability),
            version: self.installation.version,
            progress: if state == State::Copying { self.workshop.progress() } else { None },
            settings: self.config.settings.clone(),
            hba_digest: Some(cib_xml::digest::md5_hex(self.config.hba.as_bytes())),
            settings_error: self.acceptance.refusal(),
            reloads: self.reloads.count(),
            reload_error: self.reloads.error().cloned(),
            overridden: self.latest_run.checked.overridden.clone(),
            pending_restart: self.pending_restart(),
            started_ms: postmaster.map_or(0, |server| server.started_ms),
            upstream: self.server.upstream().map(str::to_owned),
            replay_lag: self.latest_run.observer.replay_lag.clone(),
            upstream_lag: if state == State::Streaming {
                self.latest_run.observer.upstream_lag
            } else {
                None
            },
            is_replay_paused: self.latest_run.observer.is_replay_paused,
            is_storage_stalled: self.watchdog.storage_stall().is_some(),
            has_kept_commits: self.member.progress().is_kept,
            kept_data: self.kept_data.paths(),
            is_hands_off: self.cluster.is_hands_off,
            slot_errors: self.slots.errors.clone(),
            consumers: self.latest_run.observer.consumers.len(),
            subscribers_at: self.latest_run.observer.subscribers_at,
            outside_standbys: self.latest_run.observer.outside_senders.len(),
            resigned_timeline: self.config.policy.resigned_timeline,
            ends_in_shutdown: self.stream.outside().ends_in_shutdown,
            is_outside_running: self.stream.outside().is_running,
            certificate: self.latest_run.checked.certificate.clone(),
            stakes: self.stakes(state),
            ..Details::default()
        };
        if state == State::Primary || self.cluster.record.is_none() {
            details.access_rules.clone_from(&self.latest_run.checked.access_rules);
        }

        // Tools treat the settings as applied, so the server must have had time to process them.
        if postmaster.is_some() && !self.schedule.are_settings_applied() {
            details.settings.clone_from(&self.last_report.details.settings);
            let earlier = self.last_report.details.hba_digest.clone();
            details.hba_digest = Some(earlier.unwrap_or_default());
        }
        details
    }

    fn stakes(&self, state: State) -> Stakes {
        let findings = if state == State::Primary {
            self.latest_run.census.findings.clone()
        } else {
            Findings::default()
        };
        let exemptions =
            self.latest_run.checked.exemptions.iter().cloned().chain(findings.exemptions);
        Stakes {
            as_of: findings.as_of,
            asked_ms: findings.asked_ms,
            slots: self.slots.of_consumers.clone(),
            exemptions: Listed::first(ITEMS_MAX, exemptions),
            unlogged: findings.unlogged,
        }
    }

    fn pending_restart(&self) -> Vec<String> {
        let mut pending = self.latest_run.checked.pending_restart.clone();
        if let Some(postmaster) = self.server.postmaster() {
            // No restart lowers the limits of a standby that replays an outside or a much earlier primary's WAL.
            let follows_outside = self.config.outside.is_some() && self.cluster.record.is_none();
            if follows_outside || !self.delay().is_zero() {
                pending.retain(|name| !postmaster.raised.contains(name));
            } else {
                pending.extend(postmaster.raised.iter().cloned());
            }
            if postmaster.is_outdated() {
                pending.push(NEW_PROGRAM.to_owned());
            }
        }

        pending.sort();
        pending.dedup();
        pending
    }

    fn problem(&self, of_member: Option<String>, refusal: Option<String>) -> Option<String> {
        let mut problems =
            room::problems(&self.config.place, self.latest_run.checked.log_directory.as_slice());

        let is_troubled = of_member.is_some();
        problems.extend(of_member);
        let refuses_everyone = refusal.is_some();
        problems.extend(refusal.map(|reason| format!("it refuses new connections: {reason}")));
        if is_troubled {
            problems.extend(self.notes.recent_error());
        }

        if let Some(reason) = self.acceptance.refusal() {
            problems.push(format!("its settings are not applied: {reason}"));
        }
        if let Some(reason) = self.reloads.unusable_files() {
            problems.push(format!(
                "its server would not start with its present files: {reason}; repair them, and run {}",
                command!("systole database reload {}", self.config.policy.id)
            ));
        }
        let is_resigning = self.config.policy.resigned_timeline.is_some();
        if self.config.outside.is_some() && self.cluster.record.is_some() && !is_resigning {
            problems
                .push("the parameter follow has no effect after a promotion: remove it".to_owned());
        }
        problems.extend(self.latest_run.checked.problem.clone());
        problems.extend(self.latest_run.checked.vacuum_problems.iter().cloned());
        if !refuses_everyone {
            problems.extend(self.self_test.problem());
        }
        problems.extend(self.slots.problems());
        problems.extend(self.poolers.problem());
        problems.extend(self.notes.recent_notice());

        if problems.is_empty() { None } else { Some(problems.join("; ")) }
    }
}
