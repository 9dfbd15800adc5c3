//! Promotion of a standby to primary.
//!
//! 1. Record this node as the candidate. The standbys stop streaming and report their final positions.
//! 2. Find the most advanced member, and stream from it if this node is behind.
//! 3. Record the new timeline with its voters.
//! 4. Promote the server with commits blocked, then enforce the recorded quorum.

use std::time::Duration;

use super::primary::Term;
use super::standby::Standby;
use super::{Action, Attempts, Member, Next, Shared, View};
use crate::election::{self, Obstacle};
use crate::voters::Voters;
use crate::{Durability, Position, Progress, Quorum, Record, Report, Reports, Role, Server, State};

/// How long a promotion waits for a required member that has no running instance.
const ABSENCE_TIME: Duration = Duration::from_secs(3);
/// How long a promotion that may lose commits waits for the positions of all standbys.
const STRAGGLER_TIME: Duration = Duration::from_secs(5);
/// How long the stream from the most advanced member may stall.
const STALL_TIME: Duration = Duration::from_secs(10);
/// The same for a former primary, if the voters have all acknowledged commits.
const OPTIONAL_STALL_TIME: Duration = Duration::from_secs(3);
/// How long after its own start a member waits for absent members, if the election rests on unconfirmed ones.
const BOOT_TIME: Duration = Duration::from_secs(10);
/// How long such an election waits for members whose servers are recovering.
const RECOVERY_TIME: Duration = Duration::from_secs(30);
/// How long a promotion waits for quorum to return: the default token timeout of a few nodes. The cluster then wants
/// to stop this instance, and has to wait for the promotion to end.
const QUORUM_TIME: Duration = Duration::from_secs(4);

#[derive(Clone, Default)]
pub(super) struct Promotion {
    began: Duration,
    /// An operator accepts the loss of commits.
    pub(super) is_forced: bool,
    /// The position while catching up, and when it last advanced.
    catching_up: Option<(Position, Duration)>,
    has_told_server: bool,
    /// Since when writes of the record have been refused for lack of quorum.
    pub(super) without_quorum_since: Option<Duration>,
}

impl Promotion {
    pub(super) fn new(now: Duration, is_forced: bool) -> Promotion {
        Promotion { began: now, is_forced, ..Promotion::default() }
    }
}

fn wait_for(what: &str) -> Next {
    Next::Wait(format!("the promotion waits for {what}"))
}

/// A timeline above all that the record or a member knows. A stored record counts even without its data.
fn unused_timeline(record: &Record, reports: &Reports) -> u32 {
    let mut highest = record.timeline;
    for report in reports.values() {
        highest = highest.max(report.reserved_timeline);
        if report.has_data_of(record) {
            highest = highest.max(report.newest_timeline);
        }
    }
    highest.saturating_add(1)
}

impl Member {
    pub(super) fn promote(&mut self, view: View<'_>) -> Next {
        if self.promotion.without_quorum_since.is_some_and(|since| view.now >= since + QUORUM_TIME)
        {
            return self.fail("this partition has no quorum".to_owned());
        }
        if self.promotion.has_told_server {
            return self.finish_promotion(view);
        }

        let local = view.local;
        let log = match &local.server {
            Server::Standby { log, .. } => log,
            Server::Starting(_) => return wait_for("the server to start"),
            // The cluster may promote the instance that it has just demoted.
            Server::Down if self.is_resting() && local.job.is_none() => {
                return Next::Do(Action::Start(Role::Standby));
            }
            _ => return self.fail("the server does not run as a standby".to_owned()),
        };
        let Some(Shared { record, reports }) = view.shared else { return wait_for("the cluster") };
        let Some(record) = record else {
            return self.fail("the database has no replication record yet".to_owned());
        };

        if local.staged.is_some() {
            return self.fail("a restore of this node's data has not ended".to_owned());
        }
        // A location constraint can make the scheduler promote a node without a score.
        if !self.policy.members.may_lead(&self.name) && !self.promotion.is_forced {
            return self.fail("this node is delayed, or named in never_promote".to_owned());
        }
        if self.progress.has_lost_log && !self.promotion.is_forced {
            return self.fail("this node has lost WAL that it once had".to_owned());
        }
        if election::positions(record, reports, |node, _| node == self.name).is_empty() {
            return self.fail("this node's data is not a replica of the database".to_owned());
        }
        if self.writing.is_some() {
            return wait_for("the replication record to be written");
        }

        // Step 1. The promotion starts over whenever the record may not be this member's last write.
        if self.is_in_doubt || self.written.as_ref() != Some(record) {
            // Do not overwrite another member's newer record with this stale one.
            if let Err(obstacle @ Obstacle::Outdated(_)) = election::outlook(record, reports) {
                return self.await_members(view.now, record, reports, &obstacle);
            }
            return Next::Do(Action::Write(Record {
                serial: record.serial + 1,
                candidate: Some(self.name.clone()),
                ..record.clone()
            }));
        }

        // Steps 2 and 3. Catching up may stream the record's timeline, so that has to be stored first, below.
        if record.candidate.is_some() && !self.lacks_timeline(local, record) {
            let ballots = self.ballots(view.now, record, reports, log.position);
            return self.elect(view, record, &ballots, log.position);
        }

        // The local copy keeps the timeline's number in use, even if the cluster's record is lost.
        if local.stored.as_ref() != Some(record) {
            return Next::Do(Action::Store(record.clone()));
        }

        // Step 4.
        self.promotion.has_told_server = true;
        Next::Do(Action::Promote(record.timeline))
    }

    /// The reports, changed so that the election waits for nothing that it does not depend on.
    fn ballots(&self, now: Duration, record: &Record, reports: &Reports, own: Position) -> Reports {
        let mut ballots = reports.clone();

        // Another standby can send its log before it has replayed it.
        for (node, ballot) in &mut ballots {
            if let Some((serial, end)) = ballot.received_for
                && *node != self.name
            {
                ballot.final_for = Some(serial);
                ballot.position = Some(end);
            }
        }
        if self.may_lose_commits(record) || record.primary == self.name {
            return ballots;
        }

        // If the voters can decide alone, what only the former primary has was never acknowledged.
        let is_voter = |node: &str, ballot: &Report| {
            let is_final = ballot.is_final_for(record) || node == self.name;
            is_final && !ballot.is_unconfirmed && node != record.primary
        };
        let is_fetch_stalled = self
            .promotion
            .catching_up
            .is_some_and(|(position, since)| position == own && now >= since + OPTIONAL_STALL_TIME);
        if election::winner(record, &ballots, is_voter).is_ok()
            && let Some(former) = ballots.get_mut(&record.primary)
            && (former.is_blocked || is_fetch_stalled)
        {
            former.final_for = None;
        }
        ballots
    }

    /// Whether this promotion is allowed to lose acknowledged commits.
    fn may_lose_commits(&self, record: &Record) -> bool {
        record.is_async || self.promotion.is_forced
    }

    /// Records a new timeline once the log up to `own` is known to have every acknowledged commit.
    fn elect(&mut self, view: View<'_>, record: &Record, reports: &Reports, own: Position) -> Next {
        let View { now, local, .. } = view;
        // This member's own position only advances while it catches up.
        let counts = |node: &str, report: &Report| {
            report.is_final_for(record)
                || (node == self.name && self.promotion.catching_up.is_some())
        };

        // The own position is always needed. Where no quorum protects the commits, any other may reduce the loss.
        let awaits_all =
            self.may_lose_commits(record) && now < self.promotion.began + STRAGGLER_TIME;
        let stragglers = election::positions(record, reports, |node, report| {
            let is_prompt = self.policy.members.delay(node).is_none();
            !counts(node, report) && ((awaits_all && is_prompt) || node == self.name)
        });
        if let Some((_, straggler)) = stragglers.first() {
            if local.upstream.is_some() {
                return Next::Do(Action::Follow(None));
            }
            return wait_for(&format!("the position of {straggler}"));
        }

        let most_advanced = if self.promotion.is_forced {
            // The operator has chosen this member's history, so only logs that continue it are of use.
            let is_usable =
                |node: &str, report: &Report| counts(node, report) && report.continues(own);
            election::positions(record, reports, is_usable).into_iter().max()
        } else {
            match election::winner(record, reports, counts) {
                Ok(winner) => Some(winner),
                Err(obstacle) => return self.await_members(now, record, reports, &obstacle),
            }
        };
        if local.upstream.is_none()
            && let Some(witness) = self.awaited_witness(now, record, reports, counts)
        {
            return wait_for(&format!("the position of {witness}"));
        }
        if let Some((position, node)) = most_advanced
            && position > own
            && !self.gives_up_fetch(now, record, own)
        {
            return self.catch_up(view, node, reports, own);
        }

        // `own` becomes the floor, so the log must not grow any more.
        if local.upstream.is_some() {
            return Next::Do(Action::Follow(None));
        }
        if !reports.get(&self.name).is_some_and(|report| report.is_final_for(record)) {
            return wait_for("the server to apply its log");
        }
        Next::Do(Action::Write(self.next_timeline(now, record, reports, own)))
    }

    /// Data from an outside primary lacks the role with which members log in, until a primary has created it. They
    /// have exchanged their log while they followed, and the operator has been told of any difference.
    fn gives_up_fetch(&self, now: Duration, record: &Record, own: Position) -> bool {
        let Some((position, since)) = self.promotion.catching_up else { return false };
        record.is_from_outside() && position == own && now >= since + OPTIONAL_STALL_TIME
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

        record.primary_and_voters().find(|node| {
            let Some(report) = reports.get(*node) else { return now < BOOT_TIME };
            if counts(node, report) || election::has_forgotten(record, report) {
                return false;
            }

            let will_report = report.state == State::Starting || report.position.is_some();
            will_report && !report.is_impaired && now < self.promotion.began + RECOVERY_TIME
        })
    }

    /// Fails after a short timeout unless the missing positions are about to be reported.
    fn await_members(
        &mut self,
        now: Duration,
        record: &Record,
        reports: &Reports,
        obstacle: &Obstacle,
    ) -> Next {
        // Assume that every recovering server finds all of its log. This decides only whether to wait.
        let mut expected = reports.clone();
        for (node, report) in &mut expected {
            let is_replaying = report.position.is_some() && !report.is_final_for(record);
            if report.state == State::Starting || is_replaying {
                let seen = election::seen_by_others(record, reports, node);
                report.position = report.position.max(seen).max(Some(record.floor));
            }
        }

        let is_hopeless = election::winner(record, &expected, |_, _| true).is_err();
        if is_hopeless && now >= self.promotion.began + ABSENCE_TIME {
            return self.fail(obstacle.to_string());
        }
        Next::Wait(format!("the promotion waits: {obstacle}"))
    }

    fn catch_up(&mut self, view: View<'_>, node: &str, reports: &Reports, own: Position) -> Next {
        if !reports.get(node).is_some_and(|report| report.continues(own)) {
            return self
                .fail(format!("this node has diverged from {node}, which has later commits"));
        }

        let advanced_at = match self.promotion.catching_up {
            Some((position, since)) if position == own => since,
            _ => view.now,
        };
        self.promotion.catching_up = Some((own, advanced_at));

        if view.local.upstream.as_deref() != Some(node) {
            return Next::Do(Action::Follow(Some(node.to_owned())));
        }
        if view.now >= advanced_at + STALL_TIME {
            return self.fail(format!("the latest commits cannot be fetched from {node}"));
        }
        Next::Wait(format!("the promotion fetches the latest commits from {node}"))
    }

    /// The record of a timeline that forks at `floor`, with this member as its primary.
    fn next_timeline(
        &self,
        now: Duration,
        record: &Record,
        reports: &Reports,
        floor: Position,
    ) -> Record {
        let timeline = unused_timeline(record, reports).max(self.policy.lowest_timeline);
        let may_lose_commits = self.may_lose_commits(record);

        // The first voters are the standbys that need no repair.
        let own = reports.get(&self.name);
        let mut quorum = Quorum::default();
        for (position, node) in election::positions(record, reports, |node, _| node != self.name) {
            let can_follow = position <= floor && own.is_some_and(|own| own.continues(position));
            if can_follow && self.policy.members.may_vote(node) {
                quorum.voters.insert(node.to_owned());
            }
        }
        let before = record.attainable_copies(&self.name, &self.abandoned);
        quorum.copies = self.policy.copies_with(quorum.voters.len(), before);

        // Only the former primary can tell where its timeline ends.
        let former_primary = reports.get(&record.primary);
        let has_whole_log = former_primary.is_some_and(|report| report.is_final_for(record))
            && election::vouches(record, reports, &record.primary)
            && floor.timeline == record.timeline;

        Record {
            serial: record.serial + 1,
            system: record.system.clone(),
            timeline,
            primary: self.name.clone(),
            candidate: None,
            floor,
            quorum,
            is_async: self.policy.durability == Durability::Async,
            is_restored: false,
            is_sealed: has_whole_log && !may_lose_commits,
            waived: if may_lose_commits { timeline } else { record.waived },
            stamps: record.stamps_with(timeline, self.stamp(now)),
            replaces: record.replaces.clone(),
            primary_serial: 0,
        }
    }

    /// The server still has [`Quorum::closed`], so it acknowledges nothing before the record describes it.
    fn finish_promotion(&mut self, view: View<'_>) -> Next {
        let server = &view.local.server;
        if *server == Server::Down {
            return self.fail(format!("the server exited: {}", self.starts.reason));
        }
        let Server::Primary { log, enforced, .. } = server else { return wait_for("the server") };
        let Some(written) = &self.written else { return wait_for("the server") };

        // The server picks a higher number if it finds that timeline's history in an archive.
        let timeline = log.position.timeline;
        if timeline != written.timeline {
            let visible = view.shared.and_then(|shared| shared.record.as_ref());
            if visible != Some(written) || timeline < written.timeline {
                return self.fail("the new timeline could not be recorded".to_owned());
            }
            let serial = written.serial + 1;
            return Next::Do(Action::Write(Record { serial, timeline, ..written.clone() }));
        }

        if !enforced.acts_like(&written.quorum) {
            return Next::Do(Action::Enforce(written.quorum.clone()));
        }

        // This log is now the reference, so what the member knew of a longer one no longer applies.
        self.progress = Progress {
            system: written.system.clone(),
            reached: if log.position.is_record_end() { log.position } else { written.floor },
            acknowledged: self.progress.acknowledged.filter(|at| log.history.contains(*at)),
            led: Some(written.timeline),
            ..Progress::default()
        };
        self.term = Some(Term::default());
        self.starts = Attempts::default();
        self.voters = Voters::default();
        self.standby = Standby::default();
        self.be_primary(view)
    }
}
