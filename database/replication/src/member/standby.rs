//! The standby role: obtains data, follows the primary, and repairs the data if following fails.
//!
//! Data is only rewound or replaced while the record's primary is running, and is not known to lack
//! acknowledged commits that the data has.

use std::time::Duration;

use super::{Action, Member, Next, Shared, View};
use crate::election::{self, Obstacle};
use crate::{
    Data, Files, Job, Position, Progress, Record, Rejoin, Repair, Report, Reports, Request,
};
use crate::{Role, Server};

/// How long a demotion waits for its checkpoint, during which clients are still served.
const CHECKPOINT_TIME: Duration = Duration::from_secs(20);
/// How long the creation of a database waits for all instances to report that they have no data.
const CENSUS_TIME: Duration = Duration::from_secs(10);
/// How long a standby may make no progress before its server is restarted, or its data is replaced.
const STALL_TIME: Duration = Duration::from_secs(5);
/// How long a standby's server may recover from its own log before it also gets the primary's.
const OWN_LOG_TIME: Duration = Duration::from_secs(10);
/// The same for a former primary, whose own log is more likely to have diverged.
const OWN_LOG_TIME_AFTER_LEADING: Duration = Duration::from_secs(60);
/// Data is copied after this many rewinds or starts that did not succeed because of the data.
const TRIES_MAX: u32 = 3;

#[derive(Default)]
pub(super) struct Standby {
    /// An operator requested a rebuild.
    is_condemned: bool,
    /// The repair for which the server was stopped, and the timeline of the primary at that time.
    needs: Option<(Repair, u32)>,
    /// Rewinds since the standby last streamed, including those that the data did not allow.
    rewinds: u32,
    /// How often the server has rejected the data since then.
    refused_starts: u32,
    pub(super) started_at: Duration,
    /// While not streaming: the standby's position, its upstream's timeline, and when they last changed.
    stalled: Option<((Position, u32), Duration)>,
    has_restarted: bool,
}

impl Standby {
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

    pub(super) fn repaired(&mut self, job: &Job) {
        let is_rewind = matches!(job, Job::Repair(Repair::Rewind, _));
        let (rewinds, is_condemned) = (self.rewinds + 1, self.is_condemned);
        *self = Standby::default();
        if is_rewind {
            (self.rewinds, self.is_condemned) = (rewinds, is_condemned);
        }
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
        let View { now, local, shared } = view;
        if local.server.role() == Some(Role::Primary) {
            return self.demote(view);
        }
        self.term = None;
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
        let primary = record.as_ref().and_then(|record| election::running_primary(record, reports));
        let is_initial = self.policy.initial_primary.as_ref() == Some(&self.name);
        if record.is_none() && is_initial && local.is_replaced {
            return self.create(view, reports);
        }

        if let Some(own) = self.stored(local)
            && record.as_ref().is_none_or(|known| own.supersedes(known))
            && primary.is_none()
            && !self.progress.is_kept
        {
            let serial = own.serial.max(record.as_ref().map_or(0, |known| known.serial)) + 1;
            return Next::Do(Action::Write(Record { serial, is_restored: true, ..own.clone() }));
        }
        let Some(record) = record else { return self.create(view, reports) };
        let source = primary.map(|report| Source { record, report });
        // The primary only stores a record that is durable.
        let is_confirmed = primary.is_some_and(|report| report.stored == record.serial);
        let files = local.files().filter(|files| files.system == record.system);

        if primary.is_some_and(|primary| self.has_unique_commits(local, record, primary)) {
            self.progress.is_kept = true;
        }
        if files.is_some()
            && self.has_other_history(local, Some(record))
            && !self.standby.is_condemned
        {
            return self.keep(view, record);
        }

        // Storing the record would hide a timeline that the data got from a promotion by hand.
        let is_trusted = files.is_some() && self.is_trusted(local, Some(record));
        if is_confirmed && is_trusted && local.stored.as_ref() != Some(record) {
            return Next::Do(Action::Store(record.clone()));
        }
        if let Some(source) = source
            && let Some(repair) = self.needed_repair(view, source)
        {
            return self.repair(view, source, repair);
        }
        let Some(files) = files else { return self.without_data(view, record) };
        match &local.server {
            _ if source.is_some() && self.lacks_timeline(local, record) => Next::Wait(
                "it is not streaming: the primary has not stored the replication record".to_owned(),
            ),
            Server::Down if now < self.starts.next => Next::Wait(format!(
                "the server does not start: {}; if its data is the cause, run '{}'",
                self.starts.reason,
                self.rebuild_command()
            )),
            Server::Down => Next::Do(Action::Start(Role::Standby)),
            _ if self.wants_restart => Next::Do(Action::Stop),
            _ if record.candidate.is_some() && local.upstream.is_some() => {
                Next::Do(Action::Follow(None))
            }
            _ => match source {
                Some(source) => self.follow(view, source, files),
                None => self.without_primary(record, reports, files),
            },
        }
    }

    /// Runs the server without an upstream, so that an operator can read the commits that only it has.
    fn keep(&self, View { now, local, .. }: View<'_>, record: &Record) -> Next {
        match local.server {
            Server::Down if now >= self.starts.next => Next::Do(Action::Start(Role::Standby)),
            Server::Standby { .. } if self.wants_restart => Next::Do(Action::Stop),
            Server::Standby { .. } | Server::Starting(_) if local.upstream.is_some() => {
                Next::Do(Action::Follow(None))
            }
            _ => Next::Stuck(format!(
                "data loss: it has acknowledged commits that were lost on the other nodes, and that {} \
                 lacks. Its data is kept: export what you need from its read-only server, then discard \
                 it with '{}'",
                record.primary,
                self.rebuild_command()
            )),
        }
    }

    /// The checkpoint shortens the shutdown, during which clients cannot write.
    fn demote(&mut self, View { now, local, .. }: View<'_>) -> Next {
        let is_serving = matches!(local.server, Server::Primary { .. });
        if let Some(term) = self.term.as_mut().filter(|_| is_serving) {
            if term.leaving_since.is_none() && local.job.is_none() {
                term.leaving_since = Some(now);
                return Next::Do(Action::Begin(Job::Checkpoint));
            }
            if local.job.is_some() && now < *term.leaving_since.get_or_insert(now) + CHECKPOINT_TIME
            {
                return Next::Wait("the demotion waits for a checkpoint".to_owned());
            }
        }
        self.stop_if_primary(local)
    }

    /// Writes the first record. Data is only created if no member has any.
    fn create(&mut self, View { now, local, .. }: View<'_>, reports: &Reports) -> Next {
        let is_forced = self.bids(now, Request::AcceptDataLoss);
        match &self.policy.initial_primary {
            Some(node) if *node == self.name => {}
            _ if is_forced && local.files().is_some() => {}
            Some(node) => return Next::Wait(format!("it waits for {node} to create the database")),
            None => {
                let text = "the database does not exist yet: set the parameter initial_primary to the node \
                            that creates it, or whose data is adopted";
                return Next::Stuck(text.to_owned());
            }
        }
        if let Some((node, _)) =
            reports.iter().find(|(node, report)| **node != self.name && report.stored > 0)
        {
            return Next::Wait(format!("it waits for {node} to restore the replication record"));
        }
        if reports.len() < self.policy.instances && now < CENSUS_TIME {
            return Next::Wait("it waits for the other instances to start".to_owned());
        }
        if local.is_replaced {
            return Next::Do(Action::Adopt);
        }

        let other = reports.iter().find(|(_, report)| report.system.is_some());
        match (&local.data, &local.server, other) {
            (Data::Foreign, ..) => Next::Stuck(FOREIGN.to_owned()),
            (Data::Missing | Data::Unusable, _, Some((node, _))) => Next::Stuck(format!(
                "no database is created, because {node} has one: set initial_primary={node} to adopt it"
            )),
            (Data::Missing | Data::Unusable, ..) if self.policy.adopts => Next::Stuck(
                "there is no complete database to adopt: restore one into its data directory"
                    .to_owned(),
            ),
            (Data::Missing | Data::Unusable, ..) if now < self.jobs.next => {
                Next::Wait(format!("the database cannot be created: {}", self.jobs.reason))
            }
            (Data::Missing | Data::Unusable, ..) => Next::Do(Action::Begin(Job::Initialize)),
            (Data::Present(files), Server::Standby { .. }, _) => {
                self.progress = Progress::default();
                Next::Do(Action::Write(Record {
                    serial: 1,
                    system: files.system.clone(),
                    timeline: files.newest_timeline,
                    primary: self.name.clone(),
                    ..Record::default()
                }))
            }
            (_, Server::Down, _) if now >= self.starts.next => {
                Next::Do(Action::Start(Role::Standby))
            }
            _ if self.starts.failures > 0 => {
                Next::Wait(format!("the server does not start: {}", self.starts.reason))
            }
            _ => Next::Wait("the server is starting".to_owned()),
        }
    }

    fn needed_repair(
        &mut self,
        View { now, local, .. }: View<'_>,
        source: Source<'_>,
    ) -> Option<Repair> {
        let Source { record, report } = source;
        let files = match &local.data {
            _ if self.standby.is_condemned => return Some(Repair::Copy),
            Data::Missing | Data::Unusable => return Some(Repair::Copy),
            Data::Present(files) if files.system == record.system => files,
            _ => return None,
        };
        let position = local.server.log().map_or(files.reached, |log| log.position);
        let is_stalled = match local.server {
            Server::Standby { is_streaming: false, .. } if local.upstream.is_some() => {
                let state = (position, record.timeline);
                let unchanged = self.standby.stalled.filter(|(known, _)| *known == state);
                now >= self.standby.stalled.insert(unchanged.unwrap_or((state, now))).1 + STALL_TIME
            }
            _ => self.standby.stalled.take().is_some_and(|_| false),
        };
        let is_known = local.server != Server::Starting(Role::Standby);
        let repair = match self.standby.needs.filter(|(_, timeline)| *timeline == record.timeline) {
            // A rewind compares timelines by number, and this data may have used a recorded one.
            _ if files.is_tainted && files.newest_timeline <= record.timeline => Repair::Copy,
            _ if self.progress.is_inconsistent() => Repair::Copy,
            // Another copy would be rejected like the one that was just made.
            _ if self.standby.refused_starts >= TRIES_MAX
                && files.unfinished != Some(Repair::Copy) =>
            {
                Repair::Copy
            }
            Some((repair, _)) => repair,
            None if files.unfinished.is_some() => return None,
            None if files.is_tainted => Repair::Rewind,
            None if is_known && !report.continues(position) => Repair::Rewind,
            None if is_stalled && position.offset < report.oldest => Repair::Copy,
            None => return None,
        };

        // A rewind would overwrite files that someone else has put there. A copy moves them aside.
        let may_rewind = self.standby.rewinds < TRIES_MAX
            && self.policy.rejoin != Rejoin::Copy
            && !local.is_replaced;
        Some(if may_rewind { repair } else { Repair::Copy })
    }

    fn repair(
        &mut self,
        View { now, local, .. }: View<'_>,
        source: Source<'_>,
        repair: Repair,
    ) -> Next {
        let Source { record, report } = source;
        let has_data = local.files().is_some();
        if self.policy.rejoin == Rejoin::Manual && has_data && !self.standby.is_condemned {
            return Next::Stuck(format!(
                "its data cannot follow the primary, and rejoin is 'manual': run '{}'",
                self.rebuild_command()
            ));
        }
        let is_rewind = repair == Repair::Rewind;
        match local.server {
            // A rewind needs a clean shutdown, so crashed data has to be recovered first.
            Server::Down
                if is_rewind && self.standby.needs.is_none() && self.starts.failures == 0 =>
            {
                Next::Do(Action::Start(Role::Standby))
            }
            Server::Starting(_) | Server::Standby { is_settled: false, .. }
                if is_rewind && local.upstream.is_none() =>
            {
                Next::Wait("it is not streaming: it recovers before a rewind".to_owned())
            }
            _ if is_rewind && !report.is_rewind_source => Next::Wait(
                "it is not streaming: a rewind waits for the primary's checkpoint".to_owned(),
            ),
            Server::Down if now < self.jobs.next => Next::Wait(format!(
                "its data cannot be repaired: {}; this is retried, and '{}' makes a new copy",
                self.jobs.reason,
                self.rebuild_command()
            )),
            Server::Down => Next::Do(Action::Begin(Job::Repair(repair, record.primary.clone()))),
            _ => {
                self.standby.needs = Some((repair, record.timeline));
                Next::Do(Action::Stop)
            }
        }
    }

    fn rebuild_command(&self) -> String {
        format!("systole database rebuild {} --node {}", self.policy.id, self.name)
    }

    fn without_data(&self, view: View<'_>, record: &Record) -> Next {
        match view.local.data {
            _ if view.local.server != Server::Down => Next::Do(Action::Stop),
            Data::Missing | Data::Unusable if record.primary == self.name => Next::Stuck(
                "its data is missing, and there is no other primary to copy it from".to_owned(),
            ),
            Data::Missing | Data::Unusable => {
                Next::Wait("it waits for a primary to copy from".to_owned())
            }
            _ => Next::Stuck(format!(
                "its data directory does not belong to this database; '{}' moves it aside and makes a copy",
                self.rebuild_command()
            )),
        }
    }

    fn without_primary(&self, record: &Record, reports: &Reports, files: &Files) -> Next {
        let id = &self.policy.id;
        match election::outlook(record, reports) {
            _ if files.is_tainted => Next::Stuck(
                "it or its upstream was promoted or started by hand, and it waits for a primary"
                    .to_owned(),
            ),
            Err(obstacle @ Obstacle::Lost(_)) => Next::Wait(format!(
                "it cannot be promoted: {obstacle}; see 'systole database promote {id} --node {}'",
                self.name
            )),
            Ok(_) => Next::Wait("it is not streaming: there is no primary".to_owned()),
            Err(obstacle) => Next::Wait(format!(
                "it cannot be promoted: {obstacle}; bring that node back, or see 'systole database promote \
                 {id} --node {}'",
                self.name
            )),
        }
    }

    fn follow(
        &mut self,
        View { now, local, .. }: View<'_>,
        source: Source<'_>,
        files: &Files,
    ) -> Next {
        let node = &source.record.primary;

        // A server whose log is damaged before its point of consistency never opens by itself.
        let own_log_time =
            if self.progress.led.is_some() { OWN_LOG_TIME_AFTER_LEADING } else { OWN_LOG_TIME };
        let is_overdue = matches!(local.server, Server::Starting(_))
            && now >= self.standby.started_at + own_log_time;
        let needs_log =
            is_overdue && source.report.continues(files.reached.max(self.progress.reached));

        // A server that has not replayed its own log yet may turn out to have diverged.
        let is_ready = matches!(local.server, Server::Standby { is_settled: true, .. })
            || needs_log
            || files.unfinished.is_some()
            || local.upstream.is_some();
        match local.server {
            _ if is_ready && local.upstream.as_ref() != Some(node) => {
                Next::Do(Action::Follow(Some(node.clone())))
            }
            Server::Standby { is_streaming: true, .. } => {
                self.standby = Standby::default();
                (self.starts, self.jobs) = Default::default();
                Next::Steady
            }
            Server::Standby { .. } => {
                let is_stalled =
                    self.standby.stalled.is_some_and(|(_, at)| now >= at + 2 * STALL_TIME);
                // A server that was following an abandoned timeline only discovers the new one at startup.
                if is_stalled && !std::mem::replace(&mut self.standby.has_restarted, true) {
                    return Next::Do(Action::Stop);
                }
                Next::Wait(format!("it is not streaming from {node}: see its server log"))
            }
            _ if is_overdue => Next::Wait(format!(
                "it is not streaming: its server is starting; if its log shows no progress, run '{}'",
                self.rebuild_command()
            )),
            _ => Next::Wait("it is not streaming: its server is starting".to_owned()),
        }
    }
}

const FOREIGN: &str =
    "the data directory is not empty and has no database: empty it, or change data_dir";
