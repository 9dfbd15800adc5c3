//! What a member tells the cluster manager and the other members about itself.

use super::{Health, Member, Shared, recovery};
use crate::{
    Files, Job, Local, Position, Quorum, Record, Repair, Report, Role, Server, State, election,
};

impl Member {
    pub(super) fn health(&self, local: &Local) -> Health {
        if let Some(reason) = self.office.reason_to_replace() {
            return Health::Failed(reason.clone());
        }
        match self.office.wanted() {
            Role::Primary if self.office.is_leading() => Health::Is(Role::Primary),
            Role::Standby if local.server.role() != Some(Role::Primary) => {
                Health::Is(Role::Standby)
            }
            _ => Health::Changing,
        }
    }

    fn state(&self, local: &Local, record: Option<&Record>) -> State {
        let is_leading = self.office.has_term() && self.office.failure().is_none();
        let is_foreign = |files: &Files| record.is_some_and(|record| record.system != files.system);

        match (&local.job, &local.server) {
            (Some(Job::Initialize), _) => State::Initializing,
            (Some(Job::Repair(Repair::Copy, _)), _) => State::Copying,
            (Some(Job::Repair(Repair::Rewind, _)), _) => State::Rewinding,
            (Some(Job::Restore { .. }), _) => State::Restoring,
            _ if local.staged.is_some() => State::Restoring,
            (_, Server::Primary { .. }) if is_leading => State::Primary,
            (_, Server::Standby { is_streaming: true, .. }) => State::Streaming,
            (_, Server::Standby { .. }) => State::Detached,
            (_, Server::Down) if local.files().is_none_or(is_foreign) => State::Waiting,
            (_, Server::Down) if self.retries.starts.failures() > 1 => State::Waiting,
            _ => State::Starting,
        }
    }

    pub(super) fn report(&self, local: &Local, shared: Option<&Shared>) -> Report {
        let record = shared.and_then(|shared| shared.record.as_ref());
        let files = local.files();
        let mut report = Report {
            state: self.state(local, record),
            system: files.map(|files| files.system.clone()),
            awaits_data: self.awaits_data(local, record),
            newest_timeline: files.map_or(0, |files| files.newest_timeline),
            stored: self.stored_serial(local, record),
            has_lost_log: self.progress().has_lost_log,
            is_unconfirmed: !self.evidence.is_confirmed(),
            inquiry: self.inquiry(),
            instances: self.policy.instances,
            is_candidate: self.candidacy.score().is_some(),
            is_requested: self.candidacy.is_requested(),
            is_leaving: self.is_leaving(),
            read_score: self.read_score(),
            pace: self.replay_meter.pace,
            is_promoted: self.office.wanted() == Role::Primary,
            is_impaired: self.is_impaired(local),
            is_blocked: self.is_blocked() || self.relief.was_relieved(),
            wants_relief: self.wants_relief(),
            reaches: local.symptoms.reaches.clone(),
            profile: local.symptoms.profile.clone(),
            unready: self.readiness.shortfall().cloned(),
            restore: self.restore_outcome(local.staged.is_some() || !self.restore_is_idle(local)),
            hand_back: self.hand_back.outcome(),
            ..Report::default()
        };

        // Without a position, a member can neither win an election nor vouch for the winner.
        if self.hand_back.is_final() || local.staged.is_some() {
            return report;
        }
        let is_trusted = self.is_trusted(local, record) || self.office.is_forced();
        if is_trusted
            && report.state != State::Starting
            && let Some(log) = local.server.log()
        {
            report.position = Some(log.position);
            report.history = log.history.clone();
            report.oldest = log.oldest;
            report.needs = log.needs;
        }

        if let Some(shared) = shared
            && let Some(record) = record
        {
            // A server that still has an upstream could reconnect, and acknowledge more commits.
            let is_settled = matches!(local.server, Server::Standby { is_settled: true, .. });
            if record.candidate.is_some() && local.upstream.is_none() {
                if is_settled {
                    report.final_for = Some(record.serial);
                } else if is_trusted && let Some(end) = self.received_end(local, record) {
                    report.received_for = Some((record.serial, end));
                }
            }

            if let Some(stored) = &local.stored
                && stored.system == record.system
            {
                report.reserved_timeline = stored.timeline;
            }

            if is_trusted && election::running_primary(record, &shared.reports).is_none() {
                report.seen = self.progress().seen.clone();
                report.answer = recovery::answer(local, shared);
            }
        }

        if let Server::Primary { log, has_checkpoint, enforced, .. } = &local.server {
            if let Some(acknowledged) = self.progress().acknowledged
                && acknowledged.timeline == log.position.timeline
            {
                report.acknowledged = acknowledged.offset;
            }
            report.is_rewind_source = *has_checkpoint;
            report.commits = self.commit_waits.verdict();
            report.enforced_copies = (*enforced != Quorum::unknown()).then_some(enforced.copies);
            report.spares.clone_from(&self.voters.spares);
            report.lagging.clone_from(self.flow.lagging());
            for (node, link) in self.flow.links() {
                report.lag.insert(node.clone(), log.position.offset.saturating_sub(link.flushed));
            }
        }
        report
    }

    /// Where the replay of a disconnected standby will end, if that is known.
    fn received_end(&self, local: &Local, record: &Record) -> Option<Position> {
        let Server::Standby { log, .. } = &local.server else { return None };
        let end = Position { offset: log.received, ..log.position };

        // The server only counts what it has received since its start, and does not name the timeline.
        let has_streamed = self.evidence.has_streamed() && end > log.position;
        let is_on_timeline =
            end.timeline == record.timeline && local.files()?.newest_timeline == record.timeline;
        let is_known = has_streamed && is_on_timeline && end.is_record_end();
        if is_known && !local.symptoms.has_receiver { Some(end) } else { None }
    }

    /// The value of [`Report::stored`]. It exceeds the record's serial exactly if this member would restore its
    /// copy, because elections wait for that. Serials alone do not tell once the record has been reverted.
    fn stored_serial(&self, local: &Local, record: Option<&Record>) -> u64 {
        let Some(stored) = self.stored(local) else { return 0 };
        if self.has_other_history(local, record) {
            return 0;
        }

        match record {
            Some(record) if stored.supersedes(record) => stored.serial.max(record.serial + 1),
            Some(record) => stored.serial.min(record.serial),
            None => stored.serial,
        }
    }
}
