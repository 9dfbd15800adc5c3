//! The standby role: obtains data, follows the primary, and repairs the data if following fails.
//!
//! Data is only rewound or replaced while the record's primary is running, and is not known to lack
//! acknowledged commits that the data has. No timeout alone leads to a repair, and a delayed or paused standby is
//! only repaired on an operator's order.

use std::time::Duration;

use common_text::{CommandLine, command};

use super::{Action, Member, Next, Shared, View};
use crate::election::{self, Obstacle};
use crate::{Data, Files, Job, Local, Position, Record, Rejoin, Repair, Report, Reports, Request};
use crate::{Replay, Role, Server, State};

/// How long a demotion waits for its checkpoint, during which clients are still served.
const CHECKPOINT_TIME: Duration = Duration::from_secs(20);
/// How long the creation of a database waits for all instances to report that they have no data.
const CENSUS_TIME: Duration = Duration::from_secs(10);
/// How long a standby may make no progress before the member looks for the cause.
pub(super) const STALL_TIME: Duration = Duration::from_secs(5);
/// The refusals that show that log is unobtainable. Each follows a new search of the archive, which may fail briefly.
const REFUSALS_MIN: u32 = 3;
/// How long a standby's server may recover from its own log before it also gets the primary's.
const OWN_LOG_TIME: Duration = Duration::from_secs(10);
/// The same for a former primary, whose own log is more likely to have diverged.
const OWN_LOG_TIME_AFTER_LEADING: Duration = Duration::from_secs(60);
/// How long a standby streams from the primary after its preferred upstream has failed it.
const DETOUR_TIME: Duration = Duration::from_secs(60);
/// Data is copied after this many rewinds or starts that did not succeed because of the data.
const TRIES_MAX: u32 = 3;

/// The attempts to make this data follow a primary. They are forgotten once it streams, or has been copied.
#[derive(Clone, Default)]
pub(super) struct Standby {
    /// An operator requested a rebuild.
    is_condemned: bool,
    /// The repair for which the server was stopped, and the timeline of the primary at that time.
    needs: Option<(Repair, u32)>,
    /// Rewinds since the standby last streamed, including those that the data did not allow.
    rewinds: u32,
    /// How often the server has rejected the data since then.
    refused_starts: u32,
    /// When the server was last started.
    started_at: Duration,
    stall: Option<Stall>,
    /// The server has been restarted to end a stall, which is tried only once.
    has_restarted: bool,
    /// Until then, the preferred upstream is not used.
    detour_until: Duration,
}

/// A server that has an upstream, but does not stream.
#[derive(Clone)]
struct Stall {
    position: Position,
    upstream_timeline: u32,
    /// When either of them last changed.
    since: Duration,
    /// [`Symptoms::refusals`](crate::Symptoms::refusals) at that time.
    earlier_refusals: u32,
}

impl Standby {
    pub(super) fn is_condemned(&self) -> bool {
        self.is_condemned
    }

    pub(super) fn has_restarted(&self) -> bool {
        self.has_restarted
    }

    pub(super) fn started(&mut self, now: Duration) {
        self.started_at = now;
    }

    pub(super) fn rebuild(&mut self) {
        self.is_condemned = true;
    }

    pub(super) fn rewind_refused(&mut self) {
        self.rewinds = self.rewinds.saturating_add(1);
        // The server is started and stopped again first, in case its shutdown was not clean.
        self.needs = None;
    }

    pub(super) fn start_refused(&mut self) {
        self.refused_starts = self.refused_starts.saturating_add(1);
    }

    pub(super) fn may_retry_start(&self) -> bool {
        self.refused_starts < TRIES_MAX
    }

    pub(super) fn repaired(&mut self, job: &Job) {
        let before = std::mem::take(self);

        // A rewind has only succeeded once the server streams, and is not the copy that an operator ordered.
        if matches!(job, Job::Repair(Repair::Rewind, _)) {
            self.rewinds = before.rewinds + 1;
            self.is_condemned = before.is_condemned;
        }
    }

    pub(super) fn may_retry_rewind(&self) -> bool {
        self.rewinds < TRIES_MAX
    }

    /// Forgets the failures, once the server streams.
    pub(super) fn recovered(&mut self) {
        *self = Standby { detour_until: self.detour_until, ..Standby::default() };
    }

    pub(super) fn track_stall(
        &mut self,
        view: View<'_>,
        position: Position,
        upstream_timeline: u32,
    ) {
        let Local { server, symptoms, upstream, .. } = view.local;
        let is_detached = matches!(
            server,
            Server::Standby { is_streaming: false, .. } | Server::Starting(Role::Standby)
        );
        // A server only connects once it has replayed what it has.
        let is_held_back =
            matches!(symptoms.replay, Replay::Delayed | Replay::Held) || symptoms.is_paused;
        if !is_detached || is_held_back || upstream.is_none() {
            self.stall = None;
            return;
        }

        let is_unchanged = self.stall.as_ref().is_some_and(|stall| {
            stall.position == position && stall.upstream_timeline == upstream_timeline
        });
        if !is_unchanged {
            let earlier_refusals = symptoms.refusals;
            self.stall =
                Some(Stall { position, upstream_timeline, since: view.now, earlier_refusals });
        }
    }

    /// Whether the server itself has shown that neither the archive nor its upstream has the log that it needs next.
    fn lacks_log(&self, view: View<'_>) -> bool {
        let Some(stall) = &self.stall else { return false };
        let refusals = view.local.symptoms.refusals.saturating_sub(stall.earlier_refusals);
        refusals >= REFUSALS_MIN && self.has_stalled_for(view.now, STALL_TIME)
    }

    pub(super) fn has_stalled_for(&self, now: Duration, duration: Duration) -> bool {
        self.stall.as_ref().is_some_and(|stall| now >= stall.since + duration)
    }
}

/// The running primary.
#[derive(Clone, Copy)]
struct Source<'a> {
    record: &'a Record,
    report: &'a Report,
}

impl Member {
    pub(super) fn be_standby(&mut self, view: View<'_>) -> Next {
        let View { local, shared, .. } = view;
        if local.server.role() == Some(Role::Primary) {
            return self.demote(view);
        }
        if self.office.is_demoting() {
            self.office.end_term();
            self.runs.demoted(view.now);
        }

        if let Some(next) = self.hand_back(view).or_else(|| self.restore(view)) {
            return next;
        }
        match &local.job {
            Some(Job::Initialize) => return Next::Wait("the database is being created".to_owned()),
            Some(Job::Repair(repair, node)) => {
                let verb = if *repair == Repair::Copy { "copied" } else { "rewound" };
                return Next::Stuck(format!(
                    "it is not streaming: its data is being {verb} from {node}"
                ));
            }
            Some(Job::Verify(_)) => return Next::Wait("its WAL is being verified".to_owned()),
            _ => {}
        }
        if matches!(local.server, Server::Stopping(_)) {
            return Next::Wait("the server is stopping".to_owned());
        }
        let Some(Shared { record, reports }) = shared else {
            return Next::Wait("the cluster daemon is not responding".to_owned());
        };

        // The stored record does not describe files that an operator has put there, so it is not restored.
        let is_initial = self.policy.initial_primary.as_ref() == Some(&self.name);
        if record.is_none() && is_initial && local.is_replaced && !self.policy.follows_outside {
            return self.create(view, reports);
        }

        if record.is_none() && self.has_resigned(local) {
            return Next::Do(Action::Forget);
        }

        // The cluster's record was lost or reverted. A running primary would rewrite it itself.
        let primary = record.as_ref().and_then(|record| election::running_primary(record, reports));
        if let Some(own) = self.stored(local)
            && record.as_ref().is_none_or(|known| own.supersedes(known))
            && primary.is_none()
            && !self.progress().is_kept
        {
            let serial = own.serial.max(record.as_ref().map_or(0, |known| known.serial)) + 1;
            return Next::Do(Action::Write(Record { serial, is_restored: true, ..own.clone() }));
        }

        match record {
            Some(record) => self.join(view, record, reports),
            None if self.policy.follows_outside => self.follow_outside(view, reports),
            None => self.create(view, reports),
        }
    }

    /// Makes this instance a replica of the recorded database.
    fn join(&mut self, view: View<'_>, record: &Record, reports: &Reports) -> Next {
        let View { now, local, .. } = view;
        let primary = election::running_primary(record, reports);
        let source = primary.map(|report| Source { record, report });
        let files = local.files().filter(|files| files.system == record.system);

        // This comes first: a repair would destroy such commits, and storing the record the evidence of them.
        if primary.is_some_and(|primary| self.has_unique_commits(local, record, primary)) {
            self.evidence.keep();
        }
        if files.is_some()
            && self.has_other_history(local, Some(record))
            && !self.standby.is_condemned
        {
            return self.keep(view, record);
        }

        if let Some(source) = source {
            // The primary only stores a record that is durable.
            let is_durable = source.report.stored == record.serial;
            // Storing the record would hide a timeline that the data got from a promotion by hand.
            let is_trusted = files.is_some() && self.is_trusted(local, Some(record));
            if is_durable && is_trusted && local.stored.as_ref() != Some(record) {
                return Next::Do(Action::Store(record.clone()));
            }

            if let Some(repair) = self.needed_repair(view, source) {
                return self.repair(view, source, repair);
            }
        }

        let Some(files) = files else { return self.without_data(view, record, reports) };
        if source.is_some() && self.lacks_timeline(local, record) {
            return Next::Wait(
                "it is not streaming: the primary has not stored the replication record".to_owned(),
            );
        }

        if local.server == Server::Down {
            if self.expects_stop(now, record, reports) {
                return Next::Wait("it has just been demoted".to_owned());
            }
            if !self.retries.starts.is_due(now) {
                return Next::Wait(self.failed_start());
            }
            return Next::Do(Action::Start(Role::Standby));
        }
        if self.runs.wants_restart() {
            return self.stop_standby(view);
        }

        // An election needs this member's final position.
        if record.candidate.is_some() && local.upstream.is_some() {
            return Next::Do(Action::Follow(None));
        }
        if let Some(source) = source {
            return self.follow(view, source, files);
        }

        // A crashed primary waits for the answer of every standby that can still receive log. And a standby
        // that lags could follow a restored server onto its timeline.
        if let Some(node) = &local.upstream {
            let is_restoring = reports.get(node).is_some_and(|one| one.state == State::Restoring);
            if *node != record.primary || is_restoring {
                return Next::Do(Action::Follow(None));
            }
        }
        self.without_primary(record, reports, files)
    }

    /// Whether the demotion may be the first step of a stop. The successor's promotion waits for that stop, which a server
    /// that has been started meanwhile would delay. Any sign of a successor shows that the instance is to stay.
    pub(super) fn expects_stop(&self, now: Duration, record: &Record, reports: &Reports) -> bool {
        let has_successor = record.candidate.is_some()
            || record.primary != self.name
            || reports.values().any(|report| report.is_requested || report.is_promoted);
        // The other site needs the final position of a database that is about to follow it.
        let is_awaited = has_successor || self.policy.follows_outside;
        !is_awaited && self.runs.may_stay_down(now)
    }

    /// Why a standby's server does not start, and the remedy.
    fn failed_start(&self) -> String {
        let reason = self.retries.starts.reason();
        if self.retries.starts.is_port_taken() {
            return format!(
                "the server does not start, because another program has its port ({reason}); stop that program, \
                 and keep it from starting at boot"
            );
        }
        let rebuild = self.rebuild_command();
        format!("the server does not start: {reason}; if its data is the cause, run {rebuild}")
    }

    /// Runs the server without an upstream, so that an operator can read the commits that only it has.
    fn keep(&self, View { now, local, .. }: View<'_>, record: &Record) -> Next {
        match local.server {
            Server::Down if self.retries.starts.is_due(now) => {
                Next::Do(Action::Start(Role::Standby))
            }
            Server::Standby { .. } if self.runs.wants_restart() => Next::Do(Action::Stop),
            Server::Standby { .. } | Server::Starting(_) if local.upstream.is_some() => {
                Next::Do(Action::Follow(None))
            }
            _ => Next::Stuck(format!(
                "data loss: it has acknowledged commits that were lost on the other nodes, and that {} \
                 lacks. Its data is kept: export what you need from its read-only server, then discard \
                 it with {}",
                record.primary,
                self.rebuild_command()
            )),
        }
    }

    /// The checkpoint shortens the shutdown, during which clients cannot write.
    fn demote(&mut self, view: View<'_>) -> Next {
        let View { now, local, .. } = view;
        let is_serving = matches!(local.server, Server::Primary { .. });

        // Clients are already waiting, and no standby would receive what a shutdown writes.
        if is_serving && self.can_be_relieved(view) {
            self.relief.step_down(now);
            return Next::Do(Action::Kill);
        }

        if !is_serving || !self.office.is_demoting() {
            return self.stop_if_primary(local);
        }

        // A primary's only long job is a checkpoint, so one that is already running will do.
        if self.office.checkpoint_since().is_none() {
            self.office.begin_checkpoint(now);
            if local.job.is_none() {
                return Next::Do(Action::Begin(Job::Checkpoint));
            }
        }
        let may_wait =
            self.office.checkpoint_since().is_some_and(|since| now < since + CHECKPOINT_TIME);
        if local.job.is_some() && may_wait {
            return Next::Wait("the demotion waits for a checkpoint".to_owned());
        }
        self.stop_serving(view)
    }

    /// Writes the first record, for new or adopted data.
    fn create(&mut self, View { now, local, .. }: View<'_>, reports: &Reports) -> Next {
        if let Some(wait) = self.await_data(reports) {
            return wait;
        }

        let is_initial = self.policy.initial_primary.as_ref() == Some(&self.name);
        let is_forced =
            self.candidacy.bids(now, Request::AcceptDataLoss) && local.files().is_some();
        if !is_initial && !is_forced {
            if let Some(node) = &self.policy.initial_primary {
                return Next::Wait(format!("it waits for {node} to create the database"));
            }
            let text = "the database does not exist yet: set the parameter initial_primary to the node \
                        that creates it, or whose data is adopted";
            return Next::Stuck(text.to_owned());
        }

        // The database may exist, and only the cluster's record be lost.
        for (node, report) in reports {
            if *node != self.name && report.stored > 0 {
                return Next::Wait(format!(
                    "it waits for {node} to restore the replication record"
                ));
            }
        }
        if reports.len() < self.policy.instances && now < CENSUS_TIME {
            return Next::Wait("it waits for the other instances to start".to_owned());
        }

        if local.is_replaced {
            return Next::Do(Action::Adopt);
        }
        let files = match &local.data {
            Data::Present(files) => files,
            Data::Missing | Data::Unusable => return self.initialize(now, reports),
            Data::Foreign => return Next::Stuck(FOREIGN.to_owned()),
        };

        // Data is only recorded once a server has started with it.
        match local.server {
            Server::Standby { .. } if local.upstream.is_some() => Next::Do(Action::Follow(None)),
            Server::Standby { .. } if !local.symptoms.has_receiver => {
                let has_followed_outside = self.progress().has_followed_outside;
                self.evidence.forget_positions();

                // A timeline that another member has received from outside is not one that was begun by hand.
                let mut timeline = files.newest_timeline;
                if has_followed_outside {
                    let replicas =
                        reports.values().filter(|one| one.system.as_ref() == Some(&files.system));
                    timeline = replicas.map(|one| one.newest_timeline).fold(timeline, u32::max);
                }
                Next::Do(Action::Write(Record {
                    serial: 1,
                    system: files.system.clone(),
                    timeline,
                    primary: self.name.clone(),
                    // Any member may have received the most, so the first election waits for all.
                    is_async: has_followed_outside,
                    ..Record::default()
                }))
            }
            Server::Down if self.retries.starts.is_due(now) => {
                Next::Do(Action::Start(Role::Standby))
            }
            _ if self.retries.starts.failures() > 0 => {
                Next::Wait(format!("the server does not start: {}", self.retries.starts.reason()))
            }
            _ => Next::Wait("the server is starting".to_owned()),
        }
    }

    /// Creates an empty database, unless a member has data or is meant to have some.
    fn initialize(&self, now: Duration, reports: &Reports) -> Next {
        if let Some((node, _)) = reports.iter().find(|(_, report)| report.system.is_some()) {
            return Next::Stuck(format!(
                "no database is created, because {node} has one: set initial_primary={node} to adopt it"
            ));
        }
        if self.policy.adopts {
            let text =
                "there is no complete database to adopt: restore one into its data directory";
            return Next::Stuck(text.to_owned());
        }

        if !self.retries.jobs.is_due(now) {
            return Next::Wait(format!(
                "the database cannot be created: {}",
                self.retries.jobs.reason()
            ));
        }
        Next::Do(Action::Begin(Job::Initialize))
    }

    /// Every reason to rewind or replace the data. The caller has ruled out that the data must be kept.
    fn needed_repair(&mut self, view: View<'_>, source: Source<'_>) -> Option<Repair> {
        let local = view.local;
        let Source { record, report: primary } = source;
        if self.standby.is_condemned {
            return Some(Repair::Copy);
        }

        let files = match &local.data {
            Data::Missing | Data::Unusable => return Some(Repair::Copy),
            Data::Present(files) if files.system == record.system => files,
            Data::Present(files) if record.replaces.contains(&files.system) => {
                return Some(Repair::Copy);
            }
            // Other files are only replaced on an operator's order.
            Data::Present(_) | Data::Foreign => return None,
        };
        let position = local.server.log().map_or(files.reached, |log| log.position);
        self.standby.track_stall(view, position, record.timeline);

        // A rewind compares timelines by number, and this data may have used a recorded one.
        let is_ambiguous = files.is_tainted && files.newest_timeline <= record.timeline;
        // If a copy was just made, another one would be rejected too.
        let is_rejected =
            self.standby.refused_starts >= TRIES_MAX && files.unfinished != Some(Repair::Copy);
        if is_ambiguous || is_rejected || self.progress().is_inconsistent() {
            return Some(Repair::Copy);
        }

        // A rewind would overwrite files that someone else has put there. A copy moves them aside.
        let may_rewind = self.standby.may_retry_rewind()
            && self.policy.rejoin != Rejoin::Copy
            && !local.is_replaced;

        // The server was stopped for this repair, so it no longer shows the position that called for it.
        if let Some((repair, timeline)) = self.standby.needs
            && timeline == record.timeline
        {
            return Some(if may_rewind { repair } else { Repair::Copy });
        }

        // The result of a repair has no position before it is consistent. A new copy would lack the same log.
        let lacks_log =
            self.standby.lacks_log(view) && local.upstream.as_ref() == Some(&record.primary);
        match files.unfinished {
            Some(Repair::Rewind) if lacks_log => return Some(Repair::Copy),
            Some(_) => return None,
            None => {}
        }

        let is_position_known = local.server != Server::Starting(Role::Standby);
        let has_diverged = is_position_known && !primary.continues(position);
        if files.is_tainted || has_diverged {
            return Some(if may_rewind { Repair::Rewind } else { Repair::Copy });
        }

        // The primary has recycled the log that this server needs next.
        if lacks_log && position.offset < primary.oldest {
            return Some(Repair::Copy);
        }
        None
    }

    fn repair(&mut self, view: View<'_>, source: Source<'_>, repair: Repair) -> Next {
        let View { now, local, .. } = view;
        let Source { record, report: primary } = source;
        // The data of a database that a restore has replaced is moved aside, on that restore's order.
        let is_replica = local.files().is_some_and(|files| files.system == record.system);
        if let Some(reason) = self.reason_to_spare(local, is_replica) {
            return self.spare(view, reason);
        }

        let is_down = local.server == Server::Down;
        if repair == Repair::Rewind {
            // A rewind needs a clean shutdown, so crashed data has to be recovered first.
            if is_down && self.standby.needs.is_none() && self.retries.starts.failures() == 0 {
                return Next::Do(Action::Start(Role::Standby));
            }
            let is_recovering = matches!(
                local.server,
                Server::Starting(_) | Server::Standby { is_settled: false, .. }
            );
            if is_recovering && local.upstream.is_none() {
                return Next::Wait("it is not streaming: it recovers before a rewind".to_owned());
            }

            if !primary.is_rewind_source {
                return Next::Wait(
                    "it is not streaming: a rewind waits for the primary's checkpoint".to_owned(),
                );
            }
        }

        if !is_down {
            self.standby.needs = Some((repair, record.timeline));
            return self.stop_standby(view);
        }
        if !self.retries.jobs.is_due(now) {
            return Next::Wait(format!(
                "it could not get its data from {}: {}; this is retried, and if its own data is the cause, \
                 {} makes a new copy",
                record.primary,
                self.retries.jobs.reason(),
                self.rebuild_command()
            ));
        }
        Next::Do(Action::Begin(Job::Repair(repair, record.primary.clone())))
    }

    /// Why only an operator may have this data rewound or replaced.
    pub(super) fn reason_to_spare(&self, local: &Local, is_replica: bool) -> Option<&'static str> {
        if self.standby.is_condemned || local.files().is_none() {
            None
        } else if self.policy.rejoin == Rejoin::Manual {
            Some("rejoin is 'manual'")
        } else if is_replica && self.policy.members.delay(&self.name).is_some() {
            Some("is kept because the standby is delayed")
        } else if is_replica && local.symptoms.is_paused {
            Some("is kept because its replay is paused")
        } else {
            None
        }
    }

    /// Keeps data that needs a repair readable, unless its server has rejected it.
    pub(super) fn spare(&self, View { now, local, .. }: View<'_>, reason: &str) -> Next {
        let may_start = self.retries.starts.is_due(now) && self.standby.may_retry_start();
        if local.server == Server::Down && may_start && self.policy.rejoin != Rejoin::Manual {
            return Next::Do(Action::Start(Role::Standby));
        }
        Next::Stuck(format!(
            "its data cannot follow the primary, and {reason}: run {}",
            self.rebuild_command()
        ))
    }

    pub(super) fn rebuild_command(&self) -> CommandLine {
        command!("systole database rebuild {} --node {}", self.policy.id, self.name)
    }

    fn without_data(&self, view: View<'_>, record: &Record, reports: &Reports) -> Next {
        if view.local.server != Server::Down {
            return Next::Do(Action::Stop);
        }

        if let Some(error) = &view.local.symptoms.read_error {
            return Next::Stuck(format!("{error}; check its disk and file system"));
        }

        // The record's primary has the data, unless it is here to say otherwise.
        if reports.contains_key(&record.primary)
            && let Some(wait) = self.await_data(reports)
        {
            return wait;
        }

        match view.local.data {
            Data::Missing | Data::Unusable if record.primary == self.name => Next::Stuck(
                "its data is missing, and there is no other primary to copy it from".to_owned(),
            ),
            Data::Missing | Data::Unusable => {
                Next::Wait("it waits for a primary to copy from".to_owned())
            }
            Data::Present(ref files) if record.replaces.contains(&files.system) => {
                Next::Wait(format!("it waits to copy the restored data from {}", record.primary))
            }
            _ => Next::Stuck(format!(
                "its data directory does not belong to this database; {} moves it aside and makes a copy",
                self.rebuild_command()
            )),
        }
    }

    fn without_primary(&self, record: &Record, reports: &Reports, files: &Files) -> Next {
        if files.is_tainted {
            let text =
                "it or its upstream was promoted or started by hand, and it waits for a primary";
            return Next::Stuck(text.to_owned());
        }

        let id = &self.policy.id;
        let is_recovering =
            |node: &&String| reports.get(*node).is_some_and(|one| one.state == State::Starting);
        let outlook = election::outlook(record, reports);
        if let Err(Obstacle::NeedsAny(nodes)) = &outlook
            && let Some(node) = nodes.iter().find(is_recovering)
        {
            return Next::Wait(format!(
                "there is no primary until the server on {node} has started: after a crash, its server log shows \
                 the progress of the recovery"
            ));
        }

        let is_abandoned = |node: &String| self.abandoned.contains(node);
        match outlook {
            Err(Obstacle::NeedsAny(nodes) | Obstacle::NeedsAll(nodes))
                if nodes.iter().all(is_abandoned) && !self.has_promotable_survivor(reports) =>
            {
                Next::Stuck(format!(
                    "only abandoned nodes had the latest commits, and never_promote or delay names every survivor: \
                     to promote this one anyway, run {}",
                    command!(
                        "systole database promote {} --node {} --accept-data-loss",
                        id,
                        self.name
                    )
                ))
            }
            Err(obstacle @ Obstacle::Lost(_)) => Next::Wait(format!(
                "it cannot be promoted: {obstacle}; see {}",
                command!("systole database promote {} --node {}", id, self.name)
            )),
            Ok(_) => Next::Wait("it is not streaming: there is no primary".to_owned()),
            Err(obstacle) => Next::Wait(format!(
                "it cannot be promoted: {obstacle}; bring that node back, or see {}",
                command!("systole database promote {} --node {}", id, self.name)
            )),
        }
    }

    /// The preferred upstream if it can feed this standby, otherwise the primary.
    fn choose_upstream(&mut self, view: View<'_>, record: &Record) -> String {
        let primary = record.primary.clone();
        let Some(preferred) = self.policy.members.upstream(&self.name) else { return primary };

        let is_following = view.local.upstream.as_deref() == Some(preferred);
        if is_following
            && preferred != primary
            && self.standby.has_stalled_for(view.now, STALL_TIME / 2)
        {
            self.standby.detour_until = view.now + DETOUR_TIME;
            self.standby.stall = None;
        }

        let own_offset = view.local.server.log().map_or(0, |log| log.position.offset);
        let can_feed = |report: &Report| {
            report.state == State::Streaming
                && report.has_data_of(record)
                && report.position.is_some_and(|position| position.timeline == record.timeline)
                && report.oldest <= own_offset
                && !report.is_impaired
        };
        let report = view.shared.and_then(|shared| shared.reports.get(preferred));
        // A commit may still wait for a former voter.
        let is_free =
            view.now >= self.standby.detour_until && !record.quorum.voters.contains(&self.name);
        if is_free && report.is_some_and(can_feed) { preferred.to_owned() } else { primary }
    }

    fn follow(&mut self, view: View<'_>, source: Source<'_>, files: &Files) -> Next {
        let View { now, local, .. } = view;
        let node = &self.choose_upstream(view, source.record);

        // A server whose log is damaged before its point of consistency never opens by itself.
        let own_log_time =
            if self.progress().led.is_some() { OWN_LOG_TIME_AFTER_LEADING } else { OWN_LOG_TIME };
        let is_overdue = matches!(local.server, Server::Starting(_))
            && now >= self.standby.started_at + own_log_time;
        let needs_log =
            is_overdue && source.report.continues(files.reached.max(self.progress().reached));

        // A server that has not replayed its own log yet may turn out to have diverged.
        let is_ready = matches!(local.server, Server::Standby { is_settled: true, .. })
            || needs_log
            || files.unfinished.is_some()
            || local.upstream.is_some();
        if is_ready && local.upstream.as_ref() != Some(node) {
            return Next::Do(Action::Follow(Some(node.clone())));
        }

        match local.server {
            Server::Standby { is_streaming: true, .. } => {
                self.standby.recovered();
                self.reset_backoff();
                Next::Steady
            }
            Server::Standby { .. } if local.symptoms.replay == Replay::Delayed => Next::Steady,
            Server::Standby { .. }
                if local.symptoms.replay == Replay::Held && !local.symptoms.is_paused =>
            {
                Next::Wait(format!(
                    "it is not streaming from {node} until the query that holds up its replay has ended"
                ))
            }
            Server::Standby { .. } => {
                let is_stalled = self.standby.has_stalled_for(now, 2 * STALL_TIME);
                // A server that was following an abandoned timeline only discovers the new one at startup.
                if is_stalled && !self.standby.has_restarted && !self.offers_relief(view) {
                    self.standby.has_restarted = true;
                    return Next::Do(Action::Stop);
                }
                Next::Wait(format!("it is not streaming from {node}: see its server log"))
            }
            _ if is_overdue => Next::Wait(format!(
                "it is not streaming: its server is starting; if its log shows no progress, run {}",
                self.rebuild_command()
            )),
            _ => Next::Wait("it is not streaming: its server is starting".to_owned()),
        }
    }
}

const FOREIGN: &str =
    "the data directory is not empty and has no database: empty it, or change data_dir";
