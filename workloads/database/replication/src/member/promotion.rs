//! Promotion of a standby to primary.
//!
//! 1. Record this node as the candidate. The standbys stop streaming and report their final positions.
//! 2. Find the most advanced member, and stream from it if this node is behind.
//! 3. Record the new timeline with its voters.
//! 4. Promote the server with commits blocked, then enforce the recorded quorum.

use std::time::Duration;

use super::standby::Standby;
use super::{Action, Member, Next, Shared, View};
use crate::election::{self, Obstacle};
use crate::voters::Voters;
use crate::{Durability, Position, Quorum, Record, Report, Reports, Role, Server, State};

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

/// How far a promotion has got. Whether its election is recorded follows from the record itself.
#[derive(Clone, Copy)]
pub(super) struct Promotion {
    began: Duration,
    stage: Stage,
    /// Since when writes of the record have been refused for lack of quorum.
    without_quorum_since: Option<Duration>,
}

/// The stages only advance.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Electing,
    /// The member has been found to be behind. It has had this position since this time.
    CatchingUp {
        position: Position,
        since: Duration,
    },
    /// The server has been told to leave recovery, which cannot be undone.
    Finishing,
}

impl Promotion {
    pub(super) fn new(now: Duration) -> Promotion {
        Promotion { began: now, stage: Stage::Electing, without_quorum_since: None }
    }

    pub(super) fn lacks_quorum(&mut self, now: Duration) {
        self.without_quorum_since.get_or_insert(now);
    }

    pub(super) fn has_quorum(&mut self) {
        self.without_quorum_since = None;
    }

    fn has_lasted(&self, now: Duration, time: Duration) -> bool {
        now >= self.began + time
    }

    /// Whether the member catches up, and has been at `own` for this `time`.
    fn has_stalled(&self, now: Duration, own: Position, time: Duration) -> bool {
        matches!(self.stage, Stage::CatchingUp { position, since } if position == own && now >= since + time)
    }

    fn catch_up(&mut self, now: Duration, own: Position) {
        debug_assert!(self.stage != Stage::Finishing);
        if !matches!(self.stage, Stage::CatchingUp { position, .. } if position == own) {
            self.stage = Stage::CatchingUp { position: own, since: now };
        }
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
        let Some(mut promotion) = self.office.promotion() else { return wait_for("its order") };
        if promotion.without_quorum_since.is_some_and(|since| view.now >= since + QUORUM_TIME) {
            return Next::Fail("this partition has no quorum".to_owned());
        }
        if promotion.stage == Stage::Finishing {
            return self.finish_promotion(view);
        }

        let next = self.prepare_promotion(view, &mut promotion);
        if let Some(own) = self.office.promotion_mut() {
            *own = promotion;
        }
        next
    }

    /// Steps 1 to 3. They change nothing of the member but `promotion`.
    fn prepare_promotion(&self, view: View<'_>, promotion: &mut Promotion) -> Next {
        let local = view.local;
        let log = match &local.server {
            Server::Standby { log, .. } => log,
            Server::Starting(_) => return wait_for("the server to start"),
            // The cluster may promote the instance that it has just demoted.
            Server::Down if self.is_resting() && local.job.is_none() => {
                return Next::Do(Action::Start(Role::Standby));
            }
            _ => return Next::Fail("the server does not run as a standby".to_owned()),
        };
        let Some(Shared { record, reports }) = view.shared else { return wait_for("the cluster") };
        let Some(record) = record else {
            return Next::Fail("the database has no replication record yet".to_owned());
        };

        if local.staged.is_some() {
            return Next::Fail("a restore of this node's data has not ended".to_owned());
        }
        // A location constraint can make the scheduler promote a node without a score.
        if !self.policy.members.may_lead(&self.name) && !self.office.is_forced() {
            return Next::Fail("this node is delayed, or named in never_promote".to_owned());
        }
        if self.progress().has_lost_log && !self.office.is_forced() {
            return Next::Fail("this node has lost WAL that it once had".to_owned());
        }
        if election::positions(record, reports, |node, _| node == self.name).is_empty() {
            return Next::Fail("this node's data is not a replica of the database".to_owned());
        }
        if self.writes.is_running() {
            return wait_for("the replication record to be written");
        }

        // Step 1. The promotion starts over whenever the record may not be this member's last write.
        if self.writes.is_in_doubt() || self.office.written() != Some(record) {
            // Do not overwrite another member's newer record with this stale one.
            if let Err(obstacle @ Obstacle::Outdated(_)) = election::outlook(record, reports) {
                return await_members(view.now, promotion, record, reports, &obstacle);
            }
            return Next::Do(Action::Write(Record {
                serial: record.serial + 1,
                candidate: Some(self.name.clone()),
                ..record.clone()
            }));
        }

        // Steps 2 and 3. Catching up may stream the record's timeline, so that has to be stored first, below.
        if record.candidate.is_some() && !self.lacks_timeline(local, record) {
            let ballots = self.ballots(view.now, promotion, record, reports, log.position);
            return self.elect(view, promotion, record, &ballots, log.position);
        }

        // The local copy keeps the timeline's number in use, even if the cluster's record is lost.
        if local.stored.as_ref() != Some(record) {
            return Next::Do(Action::Store(record.clone()));
        }

        // Step 4.
        promotion.stage = Stage::Finishing;
        Next::Do(Action::Promote(record.timeline))
    }

    /// The reports, changed so that the election waits for nothing that it does not depend on.
    fn ballots(
        &self,
        now: Duration,
        promotion: &Promotion,
        record: &Record,
        reports: &Reports,
        own: Position,
    ) -> Reports {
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
        let is_fetch_stalled = promotion.has_stalled(now, own, OPTIONAL_STALL_TIME);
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
        record.is_async || self.office.is_forced()
    }

    /// Records a new timeline once the log up to `own` is known to have every acknowledged commit.
    fn elect(
        &self,
        view: View<'_>,
        promotion: &mut Promotion,
        record: &Record,
        reports: &Reports,
        own: Position,
    ) -> Next {
        let View { now, local, .. } = view;
        // This member's own position only advances while it catches up.
        let is_catching_up = matches!(promotion.stage, Stage::CatchingUp { .. });
        let counts = |node: &str, report: &Report| {
            report.is_final_for(record) || (node == self.name && is_catching_up)
        };

        // The own position is always needed. Where no quorum protects the commits, any other may reduce the loss.
        let awaits_all =
            self.may_lose_commits(record) && !promotion.has_lasted(now, STRAGGLER_TIME);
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

        let most_advanced = if self.office.is_forced() {
            // The operator has chosen this member's history, so only logs that continue it are of use.
            let is_usable =
                |node: &str, report: &Report| counts(node, report) && report.continues(own);
            election::positions(record, reports, is_usable).into_iter().max()
        } else {
            match election::winner(record, reports, counts) {
                Ok(winner) => Some(winner),
                Err(obstacle) => return await_members(now, promotion, record, reports, &obstacle),
            }
        };
        if local.upstream.is_none()
            && let Some(witness) = self.awaited_witness(now, promotion, record, reports, counts)
        {
            return wait_for(&format!("the position of {witness}"));
        }

        // Data from an outside primary lacks the role with which members log in, until a primary has created it. They
        // have exchanged their log while they followed, and the operator has been told of any difference.
        let gives_up_fetch =
            record.is_from_outside() && promotion.has_stalled(now, own, OPTIONAL_STALL_TIME);
        if let Some((position, node)) = most_advanced
            && position > own
            && !gives_up_fetch
        {
            return catch_up(view, promotion, node, reports, own);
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

    /// A member that is not needed for the election, but could show that a restarted one has lost log. An
    /// ordinary failover or switchover rests on members that have been running, and waits for nobody.
    fn awaited_witness<'a>(
        &self,
        now: Duration,
        promotion: &Promotion,
        record: &'a Record,
        reports: &Reports,
        counts: impl Fn(&str, &Report) -> bool,
    ) -> Option<&'a String> {
        let is_confirmed =
            |node: &str, report: &Report| counts(node, report) && !report.is_unconfirmed;
        if self.office.is_forced() || election::winner(record, reports, is_confirmed).is_ok() {
            return None;
        }

        record.primary_and_voters().find(|node| {
            let Some(report) = reports.get(*node) else { return now < BOOT_TIME };
            if counts(node, report) || election::has_forgotten(record, report) {
                return false;
            }

            let will_report = report.state == State::Starting || report.position.is_some();
            will_report && !report.is_impaired && !promotion.has_lasted(now, RECOVERY_TIME)
        })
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
            return Next::Fail(format!("the server exited: {}", self.retries.starts.reason()));
        }
        let Server::Primary { log, enforced, .. } = server else { return wait_for("the server") };
        let Some(written) = self.office.written() else { return wait_for("the server") };

        // The server picks a higher number if it finds that timeline's history in an archive.
        let timeline = log.position.timeline;
        if timeline != written.timeline {
            let visible = view.shared.and_then(|shared| shared.record.as_ref());
            if visible != Some(written) || timeline < written.timeline {
                return Next::Fail("the new timeline could not be recorded".to_owned());
            }
            let serial = written.serial + 1;
            return Next::Do(Action::Write(Record { serial, timeline, ..written.clone() }));
        }

        if !enforced.acts_like(&written.quorum) {
            return Next::Do(Action::Enforce(written.quorum.clone()));
        }

        self.evidence.lead(written, log);
        self.office.begin_term();
        self.retries.starts.reset();
        self.voters = Voters::default();
        self.standby = Standby::default();
        self.be_primary(view)
    }
}

/// Fails after a short timeout unless the missing positions are about to be reported.
fn await_members(
    now: Duration,
    promotion: &Promotion,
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
    if is_hopeless && promotion.has_lasted(now, ABSENCE_TIME) {
        return Next::Fail(obstacle.to_string());
    }
    Next::Wait(format!("the promotion waits: {obstacle}"))
}

fn catch_up(
    view: View<'_>,
    promotion: &mut Promotion,
    node: &str,
    reports: &Reports,
    own: Position,
) -> Next {
    if !reports.get(node).is_some_and(|report| report.continues(own)) {
        return Next::Fail(format!("this node has diverged from {node}, which has later commits"));
    }

    promotion.catch_up(view.now, own);
    if view.local.upstream.as_deref() != Some(node) {
        return Next::Do(Action::Follow(Some(node.to_owned())));
    }
    if promotion.has_stalled(view.now, own, STALL_TIME) {
        return Next::Fail(format!("the latest commits cannot be fetched from {node}"));
    }
    Next::Wait(format!("the promotion fetches the latest commits from {node}"))
}
