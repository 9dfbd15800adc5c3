//! Chooses the pause between steps, and saves the steps of a healthy database that nobody writes to.
//!
//! A step queries the server and the daemon, and reads many files. Once steps have found nothing new for a while, the
//! supervisor dozes: as often as it would step, it only looks at the signs of whatever a step could find. Any change of
//! those causes a step at once, so no fault is noticed later.

use std::path::PathBuf;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use database_replication::{Local, Report, Shared, State};

use super::schedule::UPKEEP_EVERY;
use super::{Event, Supervisor};
use crate::activity::Sample;
use crate::directory::CONTROL_FILE;
use crate::sessions::Sessions;
use crate::settings::AUTO_FILE;
use crate::stamps::Stamps;
use crate::{processes, room, wal};

/// The pause between steps while the member is not steady and something has changed within [`BUSY_TIME`].
const SHORT_PAUSE: Duration = Duration::from_millis(10);
/// The pause if the member is steady or nothing has changed, but not both.
const MEDIUM_PAUSE: Duration = Duration::from_millis(100);
/// The pause once the member is steady and nothing has changed for [`BUSY_TIME`].
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause of a primary, which bounds the age of what it remembers as acknowledged.
const PRIMARY_PAUSE: Duration = Duration::from_millis(200);
/// How long after a change the pauses stay shorter.
const BUSY_TIME: Duration = Duration::from_secs(2);
/// Longer than the other members take to publish the effects of a change, and than a census takes to follow it.
const CALM_TIME: Duration = Duration::from_secs(3);
/// A report counts as stale after 30 s, by another node's clock, and is repeated at this interval.
const STEP_EVERY: Duration = Duration::from_secs(5);

/// What is looked at. It follows from the last step.
#[derive(Default, PartialEq)]
struct Watched {
    /// The segment that gets the next WAL, and the files that show a loss of the data or a new slot.
    data_files: Vec<PathBuf>,
    /// The sources of the server's configuration.
    settings_files: Vec<PathBuf>,
    senders: Vec<i32>,
    /// When the server has last read its configuration.
    loaded_at: String,
}

/// The signs that are looked at as often as a step would run.
#[derive(Default, PartialEq)]
struct Pulse {
    data: Stamps,
    has_all_senders: bool,
    has_trouble: bool,
}

/// The signs that are looked at as often as the upkeep would run.
#[derive(Default, PartialEq)]
struct Surroundings {
    settings: Stamps,
    is_short_of_room: bool,
    is_outdated: bool,
    defects: usize,
}

/// The time since which no step has found anything new, with the signs at that time.
struct Calm {
    since: Instant,
    watched: Watched,
    pulse: Pulse,
    surroundings: Surroundings,
}

/// How fast the loop runs. Only steps begin a calm, and any event, error or changed sign ends it.
pub(super) struct Tempo {
    /// The time of the latest event, action, or change of the record or the report.
    changed_at: Instant,
    calm: Option<Calm>,
    sessions: Sessions,
}

impl Tempo {
    pub(super) fn new() -> Tempo {
        Tempo { changed_at: Instant::now(), calm: None, sessions: Sessions::default() }
    }

    /// While the supervisor dozes: since when nothing has changed. What was checked after that need not be checked again.
    pub(super) fn dozes_since(&self) -> Option<Instant> {
        let since = self.calm.as_ref()?.since;
        if since.elapsed() >= CALM_TIME { Some(since) } else { None }
    }

    /// The pause after a step without an action.
    pub(super) fn pause(&self, state: State, is_steady: bool) -> Duration {
        let is_quiet = self.changed_at.elapsed() >= BUSY_TIME;
        let pause = match (is_steady, is_quiet) {
            (true, true) => LONG_PAUSE,
            (true, false) | (false, true) => MEDIUM_PAUSE,
            (false, false) => SHORT_PAUSE,
        };
        if state == State::Primary { pause.min(PRIMARY_PAUSE) } else { pause }
    }

    /// Shortens the next pauses, because one change is usually followed by another.
    pub(super) fn note_change(&mut self) {
        self.changed_at = Instant::now();
    }

    pub(super) fn wake(&mut self) {
        self.calm = None;
    }
}

impl Supervisor {
    /// Call with each decision, before its report is remembered.
    pub(super) fn track_calm(
        &mut self,
        local: &Local,
        shared: Option<&Shared>,
        report: &Report,
        is_steady: bool,
    ) {
        let is_in_service = |one: &Report| {
            matches!(one.state, State::Primary | State::Streaming) && one.problem.is_none()
        };
        let is_calm = is_steady
            && *report == self.last_report
            && is_in_service(report)
            && shared.is_some_and(|shared| shared.reports.values().all(is_in_service))
            && local.job.is_none()
            && local.symptoms.waiting_commits.is_empty()
            && !local.symptoms.awaits_log
            && report.lag.values().all(|lag| *lag == 0)
            && report.details.archiving.as_ref().is_none_or(|archiving| archiving.pending == 0);
        let (true, Some(log)) = (is_calm, local.server.log()) else {
            self.tempo.wake();
            return;
        };

        let data = &self.config.place.data;
        let next_byte = log.position.offset.max(log.received);
        let segment_bytes = self.directory.segment_bytes();
        let segment = wal::segment_at(data, segment_bytes, log.position.timeline, next_byte);

        let mut settings_files = vec![data.join(AUTO_FILE), self.config.base_file()];
        settings_files.extend(self.logins.sources());
        settings_files.extend(self.latest_run.checked.files.iter().cloned());

        let consumers = self.latest_run.observer.consumers.iter().map(|(pid, _)| *pid);
        let watched = Watched {
            data_files: vec![segment, data.join(CONTROL_FILE), data.join("pg_replslot")],
            settings_files,
            senders: self.latest_run.observer.senders.values().copied().chain(consumers).collect(),
            loaded_at: self.latest_run.observer.loaded_at.clone(),
        };

        // The steps of the next seconds find whatever has happened between this step's queries and this look.
        let pulse = self.pulse(&watched);
        let surroundings = self.surroundings(&watched);
        let is_unchanged = self.tempo.calm.as_ref().is_some_and(|calm| {
            calm.watched == watched && calm.pulse == pulse && calm.surroundings == surroundings
        });
        if !is_unchanged {
            self.tempo.calm = Some(Calm { since: Instant::now(), watched, pulse, surroundings });
        }
    }

    fn pulse(&self, watched: &Watched) -> Pulse {
        Pulse {
            data: Stamps::of(&watched.data_files),
            has_all_senders: watched.senders.iter().all(|pid| processes::exists(*pid)),
            has_trouble: self.watchdog.has_findings(),
        }
    }

    fn surroundings(&self, watched: &Watched) -> Surroundings {
        let place = &self.config.place;
        Surroundings {
            settings: Stamps::of(&watched.settings_files),
            is_short_of_room: !room::problems(
                place,
                self.latest_run.checked.log_directory.as_slice(),
            )
            .is_empty(),
            is_outdated: self.server.postmaster().is_some_and(|server| server.is_outdated()),
            defects: self.latest_run.inspection.defects().len(),
        }
    }

    /// Waits until a step is due, and returns the event that has ended the wait, if any. `pause` is the time between
    /// two looks.
    pub(super) fn doze(&mut self, inbox: &Receiver<Event>, pause: Duration) -> Option<Event> {
        let began = Instant::now();
        let mut looked_around_at = began;
        let replay = self.latest_run.observer.startup_pid.map(|pid| (pid, Sample::of(pid)));

        loop {
            if let Ok(event) = inbox.recv_timeout(pause) {
                return Some(event);
            }

            let looks_around = looked_around_at.elapsed() >= UPKEEP_EVERY;
            if looks_around {
                looked_around_at = Instant::now();
                self.advance_probes(self.last_report.state);
            }
            if self.has_changed(looks_around) {
                self.tempo.wake();
                return None;
            }

            // Replay wakes up if it is paused, but also on a timer of its own, so one step is enough to tell.
            let has_replay_run =
                replay.as_ref().is_some_and(|(pid, sample)| Sample::of(*pid) != *sample);
            if has_replay_run || self.may_await_wal() || began.elapsed() >= STEP_EVERY {
                return None;
            }
        }
    }

    /// Whether a session may have begun to wait for a write of WAL. If it only reads, the step leaves the calm as it is.
    fn may_await_wal(&mut self) -> bool {
        let Some(postmaster) = self.server.postmaster() else { return false };
        self.last_report.state == State::Primary
            && self.tempo.sessions.have_begun_work(postmaster.pid)
    }

    fn has_changed(&self, looks_around: bool) -> bool {
        let Some(calm) = &self.tempo.calm else { return true };
        if self.pulse(&calm.watched) != calm.pulse {
            return true;
        }
        looks_around
            && (self.surroundings(&calm.watched) != calm.surroundings
                || self.self_test.problem().is_some()
                || self.poolers.problem().is_some())
    }
}
