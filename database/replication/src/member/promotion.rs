//! Promotion of a standby to primary.
//!
//! 1. Record this node as the candidate. The standbys stop streaming and report their final positions.
//! 2. Find the most advanced member, and stream from it if this node is behind.
//! 3. Record the new timeline with its voters.
//! 4. Promote the server with commits blocked, then enforce the recorded quorum.

use std::time::Duration;

use super::primary::Term;
use super::{Action, Member, Next, Shared, View};
use crate::election::{self, Obstacle};
use crate::{Durability, Position, Progress, Quorum, Record, Report, Reports, Server, State};

/// How long a promotion waits for a required member that has no running instance.
const ABSENCE_TIME: Duration = Duration::from_secs(3);
/// How long a promotion that may lose commits waits for the positions of all standbys.
const STRAGGLER_TIME: Duration = Duration::from_secs(5);
/// How long the stream from the most advanced member may stall.
const STALL_TIME: Duration = Duration::from_secs(10);
/// How long after its own start a member waits for absent members, if the election rests on unconfirmed ones.
const BOOT_TIME: Duration = Duration::from_secs(10);
/// How long such an election waits for members whose servers are recovering.
const RECOVERY_TIME: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Promotion {
    began: Duration,
    /// An operator accepts the loss of commits.
    pub(super) is_forced: bool,
    /// The position while catching up, and when it last advanced.
    progress: Option<(Position, Duration)>,
    has_told_server: bool,
}

impl Promotion {
    pub(super) fn new(now: Duration, is_forced: bool) -> Promotion {
        Promotion { began: now, is_forced, ..Promotion::default() }
    }
}

impl Member {
    pub(super) fn promote(&mut self, view: View<'_>) -> Next {
        let wait = |what: &str| Next::Wait(format!("the promotion waits for {what}"));
        let local = view.local;
        if self.promotion.has_told_server {
            return self.finish_promotion(view);
        }
        let log = match &local.server {
            Server::Standby { log, .. } => log,
            Server::Starting(_) => return wait("the server to start"),
            _ => return self.fail("the server does not run as a standby".to_owned()),
        };
        let Some(Shared { record, reports }) = view.shared else { return wait("the cluster") };
        let Some(record) = record else {
            return self.fail("the database has no replication record yet".to_owned());
        };
        if self.progress.has_lost_log && !self.promotion.is_forced {
            return self.fail("this node has lost WAL that it once had".to_owned());
        }
        if election::positions(record, reports, |node, _| node == self.name).is_empty() {
            return self.fail("this node's data is not a replica of the database".to_owned());
        }
        if self.writing.is_some() {
            return wait("the replication record to be written");
        }
        if self.is_in_doubt || self.written.as_ref() != Some(record) {
            // Do not overwrite another member's newer record with this stale one.
            if let Err(obstacle @ Obstacle::Outdated(_)) = election::outlook(record, reports) {
                return self.await_members(view.now, record, reports, &obstacle);
            }
            let (serial, candidate) = (record.serial + 1, Some(self.name.clone()));
            return Next::Do(Action::Write(Record { serial, candidate, ..record.clone() }));
        }
        if record.candidate.is_some() && !self.lacks_timeline(local, record) {
            return self.elect(view, record, reports, log.position);
        }
        if local.stored.as_ref() != Some(record) {
            return Next::Do(Action::Store(record.clone()));
        }
        self.promotion.has_told_server = true;
        Next::Do(Action::Promote(record.timeline))
    }

    fn elect(&mut self, view: View<'_>, record: &Record, reports: &Reports, own: Position) -> Next {
        let View { now, local, .. } = view;
        let is_final = |report: &Report| report.final_for == Some(record.serial);
        // This member's own position only advances while it catches up.
        let counts = |node: &str, report: &Report| {
            is_final(report) || (node == self.name && self.promotion.progress.is_some())
        };
        let is_lossy = record.is_async || self.promotion.is_forced;
        let stragglers = election::positions(record, reports, |node, report| !counts(node, report));
        let awaits_all = is_lossy && now < self.promotion.began + STRAGGLER_TIME;
        let is_late = |(_, node): &(Position, &str)| awaits_all || *node == self.name;
        if let Some((_, node)) = stragglers.into_iter().find(is_late) {
            return match local.upstream {
                Some(_) => Next::Do(Action::Follow(None)),
                None => Next::Wait(format!("the promotion waits for the position of {node}")),
            };
        }
        let (best, node) = match election::winner(record, reports, counts) {
            _ if self.promotion.is_forced => {
                let ahead =
                    |node: &str, report: &Report| counts(node, report) && report.continues(own);
                let best = election::positions(record, reports, ahead).into_iter().max();
                best.unwrap_or((own, ""))
            }
            Ok(winner) => winner,
            Err(obstacle) => return self.await_members(now, record, reports, &obstacle),
        };
        if let Some(node) = self.awaited_witness(now, record, reports, counts)
            && local.upstream.is_none()
        {
            return Next::Wait(format!("the promotion waits for the position of {node}"));
        }
        if best > own {
            return self.catch_up(view, node, reports, own);
        }
        if local.upstream.is_some() {
            return Next::Do(Action::Follow(None));
        }
        if !reports.get(&self.name).is_some_and(is_final) {
            return Next::Wait("the promotion waits for the server to apply its log".to_owned());
        }
        Next::Do(Action::Write(self.next_timeline(now, record, reports, own)))
    }

    /// A member that is not needed for the election, but could show that a restarted one has lost log. An
    /// ordinary failover or switchover rests on members that have been running, and waits for nobody.
    fn awaited_witness<'a>(
        &self,
        now: Duration,
        record: &'a Record,
        reports: &Reports,
        counts: impl Fn(&str, &Report) -> bool,
    ) -> Option<&'a String> {
        let is_confirmed =
            |node: &str, report: &Report| counts(node, report) && !report.is_unconfirmed;
        if self.promotion.is_forced || election::winner(record, reports, is_confirmed).is_ok() {
            return None;
        }

        let is_awaited = |node: &&String| match reports.get(*node) {
            None => now < BOOT_TIME,
            Some(report) if counts(node, report) || election::has_forgotten(record, report) => {
                false
            }
            Some(report) => {
                let will_report = report.state == State::Starting || report.position.is_some();
                will_report && now < self.promotion.began + RECOVERY_TIME
            }
        };
        [&record.primary].into_iter().chain(&record.quorum.voters).find(is_awaited)
    }

    /// Fails after a short timeout unless the missing positions are about to be reported.
    fn await_members(
        &mut self,
        now: Duration,
        record: &Record,
        reports: &Reports,
        obstacle: &Obstacle,
    ) -> Next {
        let mut expected = reports.clone();
        for (node, report) in &mut expected {
            let is_replaying = report.position.is_some() && report.final_for != Some(record.serial);
            if report.state == State::Starting || is_replaying {
                let witnessed = election::witnessed(record, reports, node);
                report.position = report.position.max(witnessed).max(Some(record.floor));
            }
        }

        let is_hopeless = election::winner(record, &expected, |_, _| true).is_err();
        match is_hopeless && now >= self.promotion.began + ABSENCE_TIME {
            true => self.fail(obstacle.to_string()),
            false => Next::Wait(format!("the promotion waits: {obstacle}")),
        }
    }

    fn catch_up(&mut self, view: View<'_>, node: &str, reports: &Reports, own: Position) -> Next {
        if !reports.get(node).is_some_and(|report| report.continues(own)) {
            return self
                .fail(format!("this node has diverged from {node}, which has later commits"));
        }
        let unchanged = self.promotion.progress.filter(|(position, _)| *position == own);
        let (_, since) = *self.promotion.progress.insert(unchanged.unwrap_or((own, view.now)));
        if view.local.upstream.as_deref() != Some(node) {
            return Next::Do(Action::Follow(Some(node.to_owned())));
        }
        match view.now >= since + STALL_TIME {
            true => self.fail(format!("the latest commits cannot be fetched from {node}")),
            false => Next::Wait(format!("the promotion fetches the latest commits from {node}")),
        }
    }

    fn next_timeline(
        &self,
        now: Duration,
        record: &Record,
        reports: &Reports,
        floor: Position,
    ) -> Record {
        let own = reports.get(&self.name);
        let can_follow = |node: &str, report: &Report| {
            let fits = |at: Position| at <= floor && own.is_some_and(|own| own.continues(at));
            node != self.name && report.position.is_some_and(fits)
        };
        let voters = election::positions(record, reports, can_follow);
        let copies = self.policy.copies_with(voters.len(), record.quorum.copies);
        let same = reports.values().filter(|report| report.system.as_ref() == Some(&record.system));
        let newest = same.map(|report| report.newest_timeline).fold(record.timeline, u32::max);
        let reserved = reports.values().map(|report| report.reserved_timeline);
        let timeline = reserved.fold(newest, u32::max).saturating_add(1);

        let is_lossy = record.is_async || self.promotion.is_forced;
        let former = reports.get(&record.primary);
        let has_whole_log = former.is_some_and(|report| report.final_for == Some(record.serial))
            && election::vouches(record, reports, &record.primary)
            && floor.timeline == record.timeline;
        Record {
            serial: record.serial + 1,
            system: record.system.clone(),
            timeline,
            primary: self.name.clone(),
            candidate: None,
            floor,
            quorum: Quorum {
                voters: voters.into_iter().map(|(_, node)| node.to_owned()).collect(),
                copies,
            },
            is_async: self.policy.durability == Durability::Async,
            is_restored: false,
            is_sealed: has_whole_log && !is_lossy,
            waived: if is_lossy { timeline } else { record.waived },
            stamps: record.stamps_with(timeline, self.stamp(now)),
        }
    }

    fn finish_promotion(&mut self, view: View<'_>) -> Next {
        let (Server::Primary { log, enforced, .. }, Some(written)) =
            (&view.local.server, &self.written)
        else {
            return match view.local.server {
                Server::Down => self.fail(format!("the server exited: {}", self.starts.reason)),
                _ => Next::Wait("the promotion waits for the server".to_owned()),
            };
        };
        // The server picks a higher number if it finds that timeline's history in an archive.
        if log.position.timeline != written.timeline {
            let visible = view.shared.and_then(|shared| shared.record.as_ref());
            if visible != Some(written) || log.position.timeline < written.timeline {
                return self.fail("the new timeline could not be recorded".to_owned());
            }
            let (serial, timeline) = (written.serial + 1, log.position.timeline);
            return Next::Do(Action::Write(Record { serial, timeline, ..written.clone() }));
        }
        if !enforced.acts_like(&written.quorum) {
            return Next::Do(Action::Enforce(written.quorum.clone()));
        }
        self.progress = Progress {
            system: written.system.clone(),
            reached: if log.position.is_record_end() { log.position } else { written.floor },
            acknowledged: self.progress.acknowledged.filter(|at| log.history.contains(*at)),
            led: Some(written.timeline),
            ..Progress::default()
        };
        self.term = Some(Term::default());
        (self.starts, self.voters, self.standby) = Default::default();
        self.be_primary(view)
    }
}
