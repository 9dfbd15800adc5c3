//! Notices that this member has lost log, or that the primary lacks commits which this member has.
//!
//! Invariants:
//! - The remembered positions describe the present data. They are forgotten when that is replaced.
//! - A member is confirmed only by a primary's log: its own as the primary, or one that it has caught up with.

use std::collections::BTreeMap;

use super::{Action, Member, Shared};
use crate::{
    Link, Local, Log, Position, Progress, Quorum, Record, Report, Reports, Role, Server, election,
};

/// What a member knows about the length of its own log.
#[derive(Clone)]
pub(super) struct Evidence {
    progress: Progress,
    /// The opposite of [`Report::is_unconfirmed`].
    is_confirmed: bool,
    /// The primary's position when this run of the server began to stream.
    goal: Option<Position>,
}

impl Evidence {
    pub(super) fn new(progress: Progress) -> Evidence {
        Evidence { progress, is_confirmed: false, goal: None }
    }

    pub(super) fn progress(&self) -> &Progress {
        &self.progress
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Whether the member is confirmed, and its server has streamed since its start.
    pub(super) fn has_streamed(&self) -> bool {
        self.is_confirmed && self.goal.is_some()
    }

    pub(super) fn server_started(&mut self) {
        self.goal = None;
    }

    /// Crash recovery may find less log than the server had.
    pub(super) fn server_crashed(&mut self) {
        self.is_confirmed = false;
    }

    /// The data was created, copied or rewound.
    pub(super) fn data_replaced(&mut self) {
        self.forget();
        self.is_confirmed = false;
    }

    /// An operator has given up the history that the positions describe.
    pub(super) fn forget(&mut self) {
        self.progress = Progress::default();
    }

    /// A first record begins a new history, but its election depends on where the data came from.
    pub(super) fn forget_positions(&mut self) {
        let has_followed_outside = self.progress.has_followed_outside;
        self.progress = Progress { has_followed_outside, ..Progress::default() };
    }

    pub(super) fn follows_outside(&mut self) {
        self.progress.has_followed_outside = true;
    }

    /// See [`Progress::is_kept`].
    pub(super) fn keep(&mut self) {
        self.progress.is_kept = true;
    }

    /// A new primary's log is the reference, so what the member knew of a longer one no longer applies.
    pub(super) fn lead(&mut self, written: &Record, log: &Log) {
        debug_assert_eq!(log.position.timeline, written.timeline);
        self.progress = Progress {
            system: written.system.clone(),
            reached: if log.position.is_record_end() { log.position } else { written.floor },
            acknowledged: self.progress.acknowledged.filter(|at| log.history.contains(*at)),
            led: Some(written.timeline),
            ..Progress::default()
        };
    }
}

impl Member {
    /// Updates [`Progress`] from an observation.
    pub(super) fn track_evidence(&mut self, local: &Local, shared: Option<&Shared>) {
        let visible = shared.and_then(|shared| shared.record.as_ref());
        let Some(record) = visible.or(self.stored(local)) else { return };
        let Some(files) = local.files().filter(|files| files.system == record.system) else {
            return;
        };
        if self.evidence.progress.system != files.system {
            self.evidence.progress =
                Progress { system: files.system.clone(), ..Progress::default() };
        }
        if !self.is_trusted(local, Some(record)) {
            return;
        }
        if self.has_forgotten_own_write(local, record) {
            self.evidence.progress.has_lost_log = true;
        }

        let no_reports = Reports::new();
        let reports = shared.map_or(&no_reports, |shared| &shared.reports);
        self.track_peers(record, reports);

        match &local.server {
            Server::Primary { log, enforced, links, .. } if self.office.has_term() => {
                self.track_primary(log.position, enforced, links);
            }
            Server::Standby { log, is_settled, is_streaming } => {
                // Only a server that has replayed all of its own log shows where that log ends.
                if *is_settled && local.upstream.is_none() {
                    self.check_own_log(log.position, record, reports);
                }
                let is_fed = local.upstream.as_deref().is_some_and(|node| {
                    node == record.primary || self.policy.members.upstream(&self.name) == Some(node)
                });
                if *is_streaming
                    && is_fed
                    && let Some(primary) = election::running_primary(record, reports)
                {
                    self.track_standby(log.position, record, primary);
                }
                self.evidence.progress.reached = self.evidence.progress.reached.max(log.position);
            }
            _ => {}
        }
    }

    /// Marks a record that this member writes as its primary. The serial is noted first, so that a crash
    /// between the write and [`Action::Store`] does not look like a revert.
    pub(super) fn signed(&self, action: Action, local: &Local) -> Action {
        let Action::Write(record) = action else { return action };
        let is_leading = self.office.wanted() == Role::Primary && record.primary == self.name;
        if !is_leading || record.candidate.is_some() {
            return Action::Write(record);
        }

        if local.noted_serial != record.serial {
            return Action::NoteSerial(record.serial);
        }
        Action::Write(Record { primary_serial: record.serial, ..record })
    }

    /// Whether this member's state is older than a record that it wrote, so that its volume was reverted.
    /// Missing state says nothing about the data.
    fn has_forgotten_own_write(&self, local: &Local, record: &Record) -> bool {
        let Some(stored) = self.stored(local) else { return false };
        record.primary == self.name && stored.serial.max(local.noted_serial) < record.primary_serial
    }

    fn track_peers(&mut self, record: &Record, reports: &Reports) {
        let seen = &mut self.evidence.progress.seen;
        seen.retain(|_, position| position.timeline >= record.timeline);

        for (position, node) in election::positions(record, reports, |node, _| node != self.name) {
            if position.timeline == record.timeline && position.is_record_end() {
                let known = seen.entry(node.to_owned()).or_default();
                *known = position.max(*known);
            }
        }
    }

    fn track_primary(
        &mut self,
        flushed: Position,
        quorum: &Quorum,
        links: &BTreeMap<String, Link>,
    ) {
        if flushed < self.evidence.progress.reached {
            self.evidence.progress.has_lost_log = true;
            return;
        }
        self.evidence.is_confirmed = true;
        if flushed.is_record_end() {
            self.evidence.progress.reached = flushed;
        }

        // Asynchronous commits may be lost, so they are no reason to keep data later.
        let Some(written) = self.office.written() else { return };
        if written.is_async {
            return;
        }

        let voters = quorum.voters.iter().filter_map(|node| links.get(node));
        let mut copies: Vec<u64> =
            voters.filter(|link| link.has_caught_up).map(|link| link.flushed).collect();
        copies.push(flushed.offset);
        copies.sort_unstable();

        // The primary's own copy is in addition to those of the quorum.
        if let Some(&offset) = copies.iter().rev().nth(quorum.copies as usize)
            && offset > written.floor.offset
        {
            self.acknowledge(Position { offset, ..flushed });
        }
    }

    fn track_standby(&mut self, own: Position, record: &Record, primary: &Report) {
        self.evidence.progress.led = None;
        if own.timeline != record.timeline {
            return;
        }

        // The goal is fixed, because replay may always be somewhat behind a busy primary.
        let goal = *self.evidence.goal.get_or_insert(primary.position.unwrap_or(own));
        if own >= goal && own >= self.evidence.progress.reached {
            self.evidence.is_confirmed = true;
            self.evidence.progress.has_lost_log = false;
        }
        if primary.acknowledged > record.floor.offset {
            self.acknowledge(Position { offset: own.offset.min(primary.acknowledged), ..own });
        }
    }

    fn acknowledge(&mut self, position: Position) {
        if position.is_record_end() {
            self.evidence.progress.acknowledged =
                self.evidence.progress.acknowledged.max(Some(position));
        }
    }

    /// Compares the `end` of a fully replayed log with all that is known about its earlier length.
    fn check_own_log(&mut self, end: Position, record: &Record, reports: &Reports) {
        let has_led = record.primary == self.name && !record.is_from_outside();
        if has_led && end.timeline == record.timeline {
            self.evidence.progress.led = Some(end.timeline);
        }

        let mut earlier = vec![self.evidence.progress.reached];
        earlier.extend(election::seen_by_others(record, reports, &self.name));

        // This member wrote all of that timeline, so it once had the log up to its successor's fork.
        if let Some(timeline) = self.evidence.progress.led
            && let Some(primary) = election::running_primary(record, reports)
        {
            earlier.extend(primary.history.end_of(timeline));
        }

        if earlier.iter().any(|position| end < *position) {
            self.evidence.progress.has_lost_log = true;
        }
    }

    /// Whether this member's positions can be compared with those of the others.
    pub(super) fn is_trusted(&self, local: &Local, record: Option<&Record>) -> bool {
        local.files().is_some_and(|files| !files.is_tainted)
            && !self.evidence.progress.is_inconsistent()
            && !self.has_other_history(local, record)
    }

    /// Whether the cluster has gone on without commits or a promotion that this member knows.
    pub(super) fn has_other_history(&self, local: &Local, record: Option<&Record>) -> bool {
        if self.evidence.progress.is_kept {
            return true;
        }
        let Some(record) = record else { return false };
        self.stored(local).is_some_and(|stored| stored.contradicts(record))
    }

    /// Whether the running `primary` lacks acknowledged commits of this member, and nobody has accepted that.
    pub(super) fn has_unique_commits(
        &self,
        local: &Local,
        record: &Record,
        primary: &Report,
    ) -> bool {
        let Some(files) = local.files().filter(|files| files.system == record.system) else {
            return false;
        };

        // The primary was elected without knowing of a timeline that this member has stored.
        if let Some(stored) = self.stored(local)
            && (stored.contradicts(record) || stored.timeline > record.timeline)
        {
            return true;
        }

        // The primary's log forks before an acknowledged commit, and no later promotion was allowed to lose it.
        if let Some(acknowledged) = self.evidence.progress.acknowledged
            && acknowledged.timeline >= record.waived
            && !primary.continues(acknowledged)
            && !primary.history.has_dropped(acknowledged.timeline)
        {
            return true;
        }

        // A standby learns late what was acknowledged. But if it has more than its primary admitted to, the
        // election rested on a primary that had lost log.
        let end = local.server.log().map_or(files.reached, |log| log.position);
        record.is_sealed
            && !files.is_tainted
            && end.timeline == record.floor.timeline
            && end > record.floor
    }
}
