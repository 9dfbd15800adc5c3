//! The standby role: obtains data, follows the primary, and repairs the data if following fails.
//!
//! Data is only rewound or replaced while the record's primary is running.

use std::time::Duration;

use super::{Action, Member, Next, Shared, View};
use crate::{Data, Files, Job, Position, Quorum, Record, Rejoin, Repair, Report, Reports, Request};
use crate::{Role, Server, election};

/// How long a demotion waits for its checkpoint, during which clients are still served.
const CHECKPOINT_TIME: Duration = Duration::from_secs(20);
/// How long the creation of a database waits for all instances to report that they have no data.
const CENSUS_TIME: Duration = Duration::from_secs(10);
/// How long a standby may make no progress before its server is restarted, or its data is replaced.
const STALL_TIME: Duration = Duration::from_secs(5);
/// Data is copied after this many unsuccessful rewinds or starts.
const TRIES_MAX: u32 = 3;

#[derive(Default)]
pub(super) struct Standby {
    /// An operator requested a rebuild.
    is_condemned: bool,
    /// The repair for which the server was stopped, and the timeline of the primary at that time.
    needs: Option<(Repair, u32)>,
    /// Rewinds since the standby last streamed.
    rewinds: u32,
    /// While not streaming: the standby's position, its upstream's timeline, and when they last changed.
    stalled: Option<((Position, u32), Duration)>,
    has_restarted: bool,
}

impl Standby {
    pub(super) fn rebuild(&mut self) {
        self.is_condemned = true;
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
            _ => {}
        }
        if matches!(local.server, Server::Stopping(_)) {
            return Next::Wait("the server is stopping".to_owned());
        }
        let Some(Shared { record, reports }) = shared else {
            return Next::Wait("the cluster daemon is not responding".to_owned());
        };
        let primary = record.as_ref().and_then(|record| election::running_primary(record, reports));
        let is_newer = |own: &&Record| {
            record
                .as_ref()
                .is_none_or(|known| known.system == own.system && known.serial < own.serial)
        };
        if let Some(own) = self.stored(local).filter(is_newer).filter(|_| primary.is_none()) {
            let serial = own.serial + 1;
            return Next::Do(Action::Write(Record { serial, is_restored: true, ..own.clone() }));
        }
        let Some(record) = record else { return self.create(view, reports) };
        let source = primary.map(|report| Source { record, report });
        // The primary only stores a record that is durable.
        let is_confirmed = primary.is_some_and(|report| report.stored == record.serial);
        let files = local.files().filter(|files| files.system == record.system);
        // Storing the record would hide a timeline that the data got from a promotion by hand.
        let is_trusted = files.is_some_and(|files| !files.is_tainted);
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
            Server::Down if now < self.starts.next => {
                Next::Wait(format!("the server does not start: {}", self.starts.reason))
            }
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
        if let Some((node, _)) = reports.iter().find(|(_, report)| report.stored > 0) {
            return Next::Wait(format!("it waits for {node} to restore the replication record"));
        }
        if reports.len() < self.policy.instances && now < CENSUS_TIME {
            return Next::Wait("it waits for the other instances to start".to_owned());
        }
        let other = reports.iter().find(|(_, report)| report.system.is_some());
        match (&local.data, &local.server, other) {
            (Data::Foreign, ..) => Next::Stuck(FOREIGN.to_owned()),
            (Data::Missing | Data::Unusable, _, Some((node, _))) => Next::Stuck(format!(
                "no database is created, because {node} has one: set initial_primary={node} to adopt it"
            )),
            (Data::Missing | Data::Unusable, ..) if now < self.jobs.next => {
                Next::Wait(format!("the database cannot be created: {}", self.jobs.reason))
            }
            (Data::Missing | Data::Unusable, ..) => Next::Do(Action::Begin(Job::Initialize)),
            (Data::Present(files), Server::Standby { .. }, _) => Next::Do(Action::Write(Record {
                serial: 1,
                system: files.system.clone(),
                timeline: files.newest_timeline,
                primary: self.name.clone(),
                candidate: None,
                floor: Position::default(),
                quorum: Quorum::default(),
                is_async: false,
                is_restored: false,
            })),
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
            Some((repair, _)) => repair,
            None if files.unfinished.is_some() => {
                let is_broken = self.starts.failures >= TRIES_MAX;
                (is_broken && files.unfinished == Some(Repair::Rewind)).then_some(Repair::Copy)?
            }
            None if files.is_tainted => Repair::Rewind,
            None if is_known && !report.continues(position) => Repair::Rewind,
            None if is_stalled && position.offset < report.oldest => Repair::Copy,
            None => return None,
        };
        let has_failed = self.standby.rewinds >= TRIES_MAX || self.jobs.failures >= TRIES_MAX;
        Some(if has_failed || self.policy.rejoin == Rejoin::Copy { Repair::Copy } else { repair })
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
            Server::Down if now < self.jobs.next => {
                Next::Wait(format!("its data cannot be repaired: {}", self.jobs.reason))
            }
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
        // A server that has not replayed its own log yet may turn out to have diverged.
        let is_ready = matches!(local.server, Server::Standby { is_settled: true, .. })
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
            _ => Next::Wait("it is not streaming: its server is starting".to_owned()),
        }
    }
}

const FOREIGN: &str =
    "the data directory is not empty and has no database: empty it, or change data_dir";
