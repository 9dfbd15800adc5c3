//! Keeps the log archive complete across changes of the primary.
//!
//! A server archives only the log that it wrote, and only while it is the primary. So a former primary's
//! [`Archiver`] finishes that work. In case it cannot, the members share a [`Ledger`] of what is archived: the
//! new primary supplies the rest from its own log, and reports what it does not have.
//!
//! Invariants:
//! - A pending file is discarded only when the ledger has it, or if it is a partial segment that the archive refuses.
//! - The archive gets a history file for every timeline number, also one that a failed promotion has left unused. A
//!   restore looks for no timeline beyond the first missing file.
//! - Files that a running server will archive are left to it: many commands fail forever on a duplicate.
//! - No server archives a segment of an earlier timeline that was not pending. Other members may have that segment too.

pub mod histories;
mod ledger;
mod placeholders;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Report, Role, Server, Shared, State, election};
pub use ledger::{Ledger, Segment, timeline_of};
use placeholders::Refusals;

/// How long a new primary waits for its predecessor, which knows best what is pending.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(10);
/// How long a member announces its turn before it runs the command.
const ANNOUNCE_TIME: Duration = Duration::from_millis(500);
/// A running member adopts a ledger within two of its steps. Others get it when its owner starts again.
const HAND_OVER_TIME: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_secs(3);
/// How long a failure or a gap lasts before it is reported.
const PROBLEM_AFTER: Duration = Duration::from_secs(5);
/// A backlog that makes no progress for this long is reported, even without a failure.
const STALLED_AFTER: Duration = Duration::from_secs(20);
/// The same for a placeholder, whose failures are examined first. That takes a takeover and three attempts.
const PLACEHOLDER_STALLED_AFTER: Duration = Duration::from_secs(60);
/// How long the command may make no progress. This grows with each failure, in case the archive is only slow.
const COMMAND_TIME: Duration = Duration::from_secs(30);
const COMMAND_TIME_MAX: Duration = Duration::from_secs(600);
/// The most consecutive timeline numbers that are filled in. The ledger could not remember many more.
const SKIPPED_MAX: usize = 16;

/// The part of a [`Report`] about the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    pub ledger: Ledger,
    /// The member runs the command, or is about to. Others wait, so that no two write the same file.
    pub has_turn: bool,
}

impl Progress {
    /// Whether the member `own`, which has stopped and `waited` since, may withdraw its report. Unless another member
    /// has its ledger, the next primary archives its last files again, which many commands refuse.
    pub fn may_be_withdrawn(&self, own: &str, reports: &crate::Reports, waited: Duration) -> bool {
        let mut others = reports.iter().filter(|(node, _)| *node != own).peekable();
        waited >= HAND_OVER_TIME
            || others.peek().is_none()
            || others.any(|(_, report)| report.archive.ledger.includes(&self.ledger))
    }
}

/// The state that survives a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    ledger: Ledger,
    /// The timeline that this node's server archives. A standby's marks say nothing about the archive.
    leads: Option<u32>,
}

/// In which roles the server archives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Off,
    AsPrimary,
    Always,
}

/// The server's archiver.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub mode: Mode,
    /// It uses a command, which the driver can run too, instead of a library.
    pub has_command: bool,
    /// Its last attempt failed.
    pub is_failing: bool,
}

/// The names of a node's log files.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// In the server's log directory.
    pub present: BTreeSet<String>,
    /// Marked there as pending.
    pub ready: BTreeSet<String>,
    /// Marked there as archived.
    pub done: BTreeSet<String>,
    /// Pending, and kept outside the data directory.
    pub saved: BTreeSet<String>,
}

/// The inputs of a step.
pub struct View<'a> {
    pub now: Duration,
    pub node: &'a str,
    pub own: &'a Report,
    pub server: &'a Server,
    pub shared: Option<&'a Shared>,
    /// `None` unless the server answers queries.
    pub settings: Option<Settings>,
    pub files: &'a Listing,
    /// The size of a segment; not zero.
    pub segment_bytes: u64,
    /// The operator has given up the missing segments.
    pub accepts_gap: bool,
}

/// Work on the files. The driver calls [`Archiver::task_ended`] afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Run the command with this timeout, and discard the file if it succeeds.
    Archive(String, Duration),
    /// Copy the file out of the data directory, where the server may recycle it.
    Save(String),
    /// Like `Save`, for the history file of a skipped timeline. Without the file, save a placeholder.
    SaveSkipped(String),
    /// Give a saved file to the server's archiver.
    HandOver(String),
    /// The file is no longer pending.
    Discard(String),
    /// Mark these files as archived. The server would archive a file without a mark before it recycles it.
    Withhold(Vec<String>),
}

/// A reason why the archive is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The server's archiver fails or hangs at this file.
    Server(String),
    /// Files of earlier timelines wait on this node.
    Backlog { first: String, error: Option<String> },
    /// No member is known to have archived these segments, and the primary does not have them.
    Gap { first: String, last: String },
}

/// The result of a step.
#[derive(Clone, Debug, Default)]
pub struct Decision {
    pub task: Option<Task>,
    pub problems: Vec<Problem>,
    /// The server must not recycle any log. A standby ignores the marks of pending files.
    pub keeps_log: bool,
    /// The offset from which the other members must retain the log, in case this one is lost.
    pub needs: Option<u64>,
    /// Complete the current segment, so that the server shows whether the archive accepts files.
    pub switches_segment: bool,
}

/// Measures how long the same file has been the first of a queue.
#[derive(Default)]
struct Head(Option<(String, Duration)>);

impl Head {
    fn age(&mut self, now: Duration, first: Option<&String>) -> Duration {
        if self.0.as_ref().map(|(name, _)| name) != first {
            self.0 = first.map(|name| (name.clone(), now));
        }
        self.0.as_ref().map_or(Duration::ZERO, |(_, since)| now.saturating_sub(*since))
    }
}

/// The archiving state machine of one member.
#[derive(Default)]
pub struct Archiver {
    memory: Memory,
    /// The files that were pending at the last step.
    pending: BTreeSet<String>,
    running: Option<Task>,
    turn_since: Option<Duration>,
    primary_since: Option<Duration>,
    /// The file at which the command last failed. Later ones go first, so that it cannot block them.
    failed_at: String,
    failures: u32,
    error: Option<String>,
    command_after: Duration,
    files_after: Duration,
    server_head: Head,
    backlog_head: Head,
    /// The file of a failure that the next step has yet to examine.
    unexamined: Option<String>,
    refusals: Refusals,
}

impl Archiver {
    pub fn new(memory: Memory) -> Archiver {
        Archiver { memory, ..Archiver::default() }
    }

    /// The driver stores this after each step, before it starts the server or a job.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    pub fn progress(&self) -> Progress {
        Progress { ledger: self.memory.ledger.clone(), has_turn: self.turn_since.is_some() }
    }

    /// Replaces a step while the data is missing or being repaired. Marks that vanish then prove nothing.
    pub fn data_is_absent(&mut self) {
        self.pending.clear();
        self.memory.leads = None;
        if self.running.is_none() {
            self.turn_since = None;
        }
    }

    pub fn task_ended(&mut self, now: Duration, result: Result<(), String>) {
        let task = self.running.take();
        let Err(error) = result else { return };

        self.error = Some(error);
        if let Some(Task::Archive(name, _)) = task {
            self.unexamined = Some(name.clone());
            self.failed_at = name;
            self.failures = self.failures.saturating_add(1);
            self.command_after = now + RETRY_AFTER;
            self.turn_since = None;
        } else {
            self.files_after = now + RETRY_AFTER;
        }
    }

    pub fn step(&mut self, view: &View<'_>) -> Decision {
        self.update_ledger(view);
        if view.is_primary() {
            self.primary_since.get_or_insert(view.now);
        } else {
            self.primary_since = None;
        }
        let stalled = self.server_head.age(view.now, view.files.ready.first());

        // Without the settings, nothing can be archived, and all pending files are retained.
        let Some(settings) = view.settings else {
            if self.running.is_none() {
                // The archiver of a former primary goes on while its server stops.
                let is_finishing = view.is_stopping() && self.memory.leads.is_some();
                self.turn_since = is_finishing.then_some(view.now);
            }
            return Decision {
                keeps_log: !view.files.ready.is_empty(),
                needs: view.first_ready_offset(),
                ..Decision::default()
            };
        };

        // The backlog has the pending files that no running server will archive.
        let mut decision = Decision::default();
        let mut backlog = view.files.saved.clone();
        match (settings.mode, view.server.role()) {
            (Mode::Off, _) => {}
            (Mode::AsPrimary, Some(Role::Standby)) => {
                backlog.extend(view.files.ready.iter().cloned());
                decision.keeps_log = !view.files.ready.is_empty();
            }
            _ => {
                decision.needs = view.first_ready_offset();
                if is_overdue(stalled, settings.is_failing)
                    && let Some(first) = view.files.ready.first()
                {
                    decision.problems.push(Problem::Server(first.clone()));
                }
            }
        }

        if view.is_primary() {
            // In the other modes, the primaries do not fill one archive in turn.
            if view.accepts_gap || settings.mode != Mode::AsPrimary {
                for (timeline, numbers) in self.gaps(view) {
                    self.memory.ledger.add(timeline, numbers);
                }
            }
            backlog.extend(self.inherited(view));
            decision.problems.extend(self.gap_problem(view));
        }
        decision.problems.extend(self.backlog_problem(view, &backlog));
        decision.switches_segment = self.examine_failure(view);

        if self.running.is_none() {
            self.running = self.next_task(view, settings, &backlog);
            decision.task = self.running.clone();
        }
        decision
    }

    /// Counts the last failure if it was at a placeholder. Returns [`Decision::switches_segment`].
    fn examine_failure(&mut self, view: &View<'_>) -> bool {
        let placeholders = self.placeholders(view);
        self.refusals.retain(&placeholders);

        let Some(name) = self.unexamined.take() else { return false };
        let Some(timeline) = self.memory.leads else { return false };
        placeholders.contains(&name) && self.refusals.note(&name, view.next_to_archive(timeline))
    }

    /// The names of the history files that this member has to supply, as the primary.
    fn placeholders(&self, view: &View<'_>) -> Vec<String> {
        if !view.is_primary() {
            return Vec::new();
        }
        let skipped = self.skipped_histories(view);
        skipped.iter().map(|history| history.name(view.segment_bytes)).collect()
    }

    /// An entry allows every member to discard the file, so each needs evidence that it was archived.
    fn update_ledger(&mut self, view: &View<'_>) {
        self.merge_ledgers(view);
        self.note_server_progress(view);
        self.note_finished_files(view);
    }

    fn merge_ledgers(&mut self, view: &View<'_>) {
        let Some(Shared { record, reports }) = view.shared else { return };
        let ledger = &mut self.memory.ledger;
        for report in reports.values().filter(|report| report.system == view.own.system) {
            ledger.merge(&report.archive.ledger);
        }

        // The cluster's record was lost or reverted, and will be restored. A forgotten timeline shows no gaps.
        if view.own.stored > record.as_ref().map_or(0, |record| record.serial) {
            return;
        }

        // A restored backup that is adopted may use the same timeline numbers again.
        ledger.forget_after(record.as_ref().map_or(0, |record| record.timeline));
    }

    /// Enters the files that this node's server has archived as the primary.
    fn note_server_progress(&mut self, view: &View<'_>) {
        let Memory { ledger, leads } = &mut self.memory;
        if view.is_primary()
            && let Some(settings) = view.settings
        {
            *leads = match settings.mode {
                Mode::AsPrimary => view.own.position.map(|position| position.timeline),
                Mode::Off | Mode::Always => None,
            };
        }

        if let Some(timeline) = *leads
            && let Some(next) = view.next_to_archive(timeline)
        {
            let history = Segment { timeline, number: 0 }.name(view.segment_bytes);
            let is_history_pending = view.files.ready.contains(&history);
            let first = if is_history_pending { 1 } else { 0 };
            ledger.add(timeline, first..next);
        }

        // This comes last, so that the marks are read once more after the primary has stopped.
        if view.server.role() != Some(Role::Primary) && !view.is_stopping() {
            *leads = None;
        }
    }

    /// A file stops being pending when the server or a task has archived it, or the operator deletes it.
    fn note_finished_files(&mut self, view: &View<'_>) {
        let pending = &view.files.ready | &view.files.saved;
        let skipped = self.skipped_histories(view);
        for segment in self.pending.difference(&pending).filter_map(|name| view.segment(name)) {
            if skipped.contains(&segment) {
                self.memory.ledger.add(segment.timeline, 0..1);
            }
            self.memory.ledger.add_segment(segment);
        }

        // Data without a position may have been promoted by hand, onto a number that the cluster also uses.
        if view.own.position.is_some() {
            self.pending = pending;
        }
    }

    /// The missing segments of earlier timelines. The segment with a fork is archived by the later timeline.
    fn gaps(&self, view: &View<'_>) -> Vec<(u32, Range<u64>)> {
        let mut gaps = Vec::new();
        for end in view.own.history.ancestors() {
            let fork_segment = end.offset / view.segment_bytes;
            for numbers in self.memory.ledger.missing(end.timeline, fork_segment) {
                gaps.push((end.timeline, numbers));
            }
        }
        gaps
    }

    /// The history files that are not known to be archived, of the numbers between the running primary's timelines.
    fn skipped_histories(&self, view: &View<'_>) -> Vec<Segment> {
        let Some(primary) = view.running_primary() else { return Vec::new() };
        let ends = primary.history.ancestors().iter().copied().chain(primary.position);
        let timelines: Vec<u32> = ends.map(|end| end.timeline).collect();

        // No restore passes between two timelines that were not archived. Another site may have archived the first.
        let ledger = &self.memory.ledger;
        let is_archived =
            |pair: &&[u32]| pair.iter().any(|timeline| ledger.has_timeline(*timeline));
        let mut skipped = Vec::new();
        for pair in timelines.windows(2).filter(is_archived) {
            let numbers = (pair[0].saturating_add(1)..pair[1]).take(SKIPPED_MAX);
            skipped.extend(numbers.map(|timeline| Segment { timeline, number: 0 }));
        }
        skipped
            .retain(|history| ledger.has_room_for(history.timeline) && !ledger.contains(*history));
        skipped
    }

    /// The missing segments that this primary received as a standby.
    fn inherited(&self, view: &View<'_>) -> Vec<String> {
        let gaps = self.gaps(view);
        let is_missing = |segment: Segment| {
            gaps.iter().any(|(timeline, numbers)| {
                *timeline == segment.timeline && numbers.contains(&segment.number)
            })
        };
        let unmarked = view.files.present.difference(&view.files.ready);
        unmarked.filter(|name| view.segment(name).is_some_and(is_missing)).cloned().collect()
    }

    fn gap_problem(&self, view: &View<'_>) -> Option<Problem> {
        if view.now < self.primary_since? + PROBLEM_AFTER {
            return None;
        }

        let is_absent =
            |name: &String| !view.files.present.contains(name) && !view.files.saved.contains(name);
        let segments = self.gaps(view).into_iter().flat_map(|(timeline, numbers)| {
            numbers.map(move |number| Segment { timeline, number })
        });
        let mut absent = segments.map(|segment| segment.name(view.segment_bytes)).filter(is_absent);
        let first = absent.next()?;
        let last = absent.next_back().unwrap_or_else(|| first.clone());
        Some(Problem::Gap { first, last })
    }

    fn backlog_problem(&mut self, view: &View<'_>, backlog: &BTreeSet<String>) -> Option<Problem> {
        let stalled = self.backlog_head.age(view.now, backlog.first());
        let Some(first) = backlog.first() else {
            self.error = None;
            self.failures = 0;
            return None;
        };

        let is_examined =
            self.placeholders(view).contains(first) && stalled < PLACEHOLDER_STALLED_AFTER;
        if is_examined || !is_overdue(stalled, self.error.is_some()) {
            return None;
        }
        Some(Problem::Backlog { first: first.clone(), error: self.error.clone() })
    }

    fn next_task(
        &mut self,
        view: &View<'_>,
        settings: Settings,
        backlog: &BTreeSet<String>,
    ) -> Option<Task> {
        // The member gives up its turn, unless it claims it again below.
        let turn_since = self.turn_since.take();

        // Without a primary this node may be promoted, and an election must not see the archive change.
        let current_timeline = view.current_timeline()?;
        if settings.mode == Mode::Off || view.own.position.is_none() {
            return None;
        }

        let may_change_files = view.now >= self.files_after;
        if may_change_files && let Some(task) = self.file_task(view, settings, backlog) {
            return Some(task);
        }
        if self.primary_since.is_some_and(|since| view.now < since + TAKE_OVER_AFTER) {
            return None;
        }

        let name = self.next_file(backlog, settings.mode, current_timeline)?.clone();
        // An inherited file that could not be saved has no mark whose removal would enter it in the ledger.
        if !self.pending.contains(&name) {
            self.failed_at.clear();
            return None;
        }

        // Only the server can use an archive library.
        if !settings.has_command {
            let server_archives = view.is_primary() || settings.mode == Mode::Always;
            // Its next failure has to be at this file, if that is to count as a refusal.
            let is_premature = settings.is_failing && self.placeholders(view).contains(&name);
            if server_archives && may_change_files && !is_premature {
                return Some(Task::HandOver(name));
            }
            return None;
        }

        if view.now < self.command_after || view.must_yield(turn_since.is_some()) {
            return None;
        }
        let announced_at = turn_since.unwrap_or(view.now);
        self.turn_since = Some(announced_at);
        if view.now < announced_at + ANNOUNCE_TIME {
            return None;
        }

        let timeout = COMMAND_TIME.saturating_mul(self.failures.saturating_add(1));
        Some(Task::Archive(name, timeout.min(COMMAND_TIME_MAX)))
    }

    /// The next file after the last failure, wrapping around. In a shared archive, the current timeline is
    /// left to its primary's server.
    fn next_file<'a>(
        &self,
        backlog: &'a BTreeSet<String>,
        mode: Mode,
        current_timeline: u32,
    ) -> Option<&'a String> {
        let mut due = backlog.iter().filter(|name| {
            mode == Mode::Always
                || timeline_of(name).is_some_and(|timeline| timeline < current_timeline)
        });
        let after_failure = due.clone().find(|name| **name > self.failed_at);
        after_failure.or_else(|| due.next())
    }

    fn file_task(
        &mut self,
        view: &View<'_>,
        settings: Settings,
        backlog: &BTreeSet<String>,
    ) -> Option<Task> {
        // With `Always`, each node may have an archive of its own.
        let is_archived = |name: &&String| {
            settings.mode == Mode::AsPrimary
                && view.segment(name).is_some_and(|segment| self.memory.ledger.contains(segment))
        };
        if let Some(name) = backlog.iter().find(is_archived) {
            return Some(Task::Discard(name.clone()));
        }
        if let Some(name) = self.refused_partial(view, settings, backlog) {
            return Some(Task::Discard(name.clone()));
        }

        if settings.mode == Mode::AsPrimary {
            if let Some(task) = self.placeholder_task(view, settings) {
                return Some(task);
            }
            let unmarked = view.unmarked_of_earlier_timelines();
            if !unmarked.is_empty() {
                return Some(Task::Withhold(unmarked));
            }
        }

        // A standby archives in place while that works, but must not retain all new log for long.
        if view.is_primary() || self.failures > 0 || !settings.has_command {
            return backlog.difference(&view.files.saved).next().cloned().map(Task::Save);
        }
        None
    }

    /// Each promotion offers the segment in which it has left its timeline as `.partial`. Two promotions from one
    /// segment offer different files under one name, and the server would retry the second for ever. No recovery
    /// reads such a file: the first segment of the new timeline has the same log.
    fn refused_partial<'a>(
        &self,
        view: &'a View<'_>,
        settings: Settings,
        backlog: &'a BTreeSet<String>,
    ) -> Option<&'a String> {
        // The server archives in order, so an earlier file that fails says nothing about this one.
        let of_server = view.files.ready.first().filter(|_| settings.is_failing);
        let of_command = backlog.get(&self.failed_at);
        of_server.into_iter().chain(of_command).find(|name| name.ends_with(".partial"))
    }

    fn placeholder_task(&mut self, view: &View<'_>, settings: Settings) -> Option<Task> {
        for name in self.placeholders(view) {
            if !self.pending.contains(&name) {
                return Some(Task::SaveSkipped(name));
            }
            if self.refusals.is_archived(&name) {
                return Some(Task::Discard(name));
            }

            // The server would retry it for ever, and archive nothing else.
            if settings.is_failing && view.files.ready.contains(&name) {
                self.unexamined = Some(name.clone());
                return Some(Task::Save(name));
            }
        }
        None
    }
}

fn is_overdue(stalled: Duration, has_failed: bool) -> bool {
    stalled >= if has_failed { PROBLEM_AFTER } else { STALLED_AFTER }
}

impl View<'_> {
    fn is_primary(&self) -> bool {
        self.own.state == State::Primary
    }

    fn segment(&self, name: &str) -> Option<Segment> {
        Segment::parse(name, self.segment_bytes)
    }

    fn first_ready_offset(&self) -> Option<u64> {
        let mut ready = self.files.ready.iter().filter_map(|name| self.segment(name));
        let first = ready.find(|segment| !segment.is_history())?;
        Some(first.number.saturating_mul(self.segment_bytes))
    }

    /// Such segments were written without an archive, or copied by a rewind. If the ledger lacks one, it is inherited.
    fn unmarked_of_earlier_timelines(&self) -> Vec<String> {
        let Some(position) = self.own.position else { return Vec::new() };
        let Listing { present, ready, done, .. } = self.files;

        let is_earlier =
            |segment: Segment| !segment.is_history() && segment.timeline < position.timeline;
        let unmarked = present.difference(done).filter(|name| !ready.contains(*name));
        unmarked.filter(|name| self.segment(name).is_some_and(is_earlier)).cloned().collect()
    }

    fn running_primary(&self) -> Option<&Report> {
        let Shared { record, reports } = self.shared?;
        election::running_primary(record.as_ref()?, reports)
    }

    fn current_timeline(&self) -> Option<u32> {
        Some(self.running_primary()?.position?.timeline)
    }

    /// The server archives in order. A power cut can lose marks, so a file without one is not archived.
    fn next_to_archive(&self, timeline: u32) -> Option<u64> {
        let numbers = |names: &BTreeSet<String>| -> Vec<u64> {
            let segments = names.iter().filter_map(|name| self.segment(name));
            segments
                .filter(|segment| segment.timeline == timeline && !segment.is_history())
                .map(|segment| segment.number)
                .collect()
        };
        let first_ready = numbers(&self.files.ready).first().copied();
        let after_done = numbers(&self.files.done).last().map(|number| number.saturating_add(1));
        let marked = first_ready.into_iter().chain(after_done).min();
        marked.or_else(|| numbers(&self.files.present).first().copied())
    }

    fn is_stopping(&self) -> bool {
        matches!(self.server, Server::Stopping(_))
    }

    /// Of two members that announce their turn at once, the first by name keeps it.
    fn must_yield(&self, has_turn: bool) -> bool {
        let mut reports = self.shared.into_iter().flat_map(|shared| &shared.reports);
        reports.any(|(node, report)| {
            report.archive.has_turn && node != self.node && (!has_turn || node.as_str() < self.node)
        })
    }
}
