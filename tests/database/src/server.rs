//! A model of PostgreSQL's data and server. Like the real one, it compares logs by timeline numbers and offsets only.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use database_replication::{History, Position, Quorum, Repair, Replay, Role};

/// A log record. Its offset is its index plus one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) timeline: u32,
    /// Unique in a run.
    pub(crate) id: u64,
}

/// A data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) system: String,
    pub(crate) log: Vec<Entry>,
    /// The ends of all timelines but the last.
    pub(crate) ends: Vec<Position>,
    /// Earlier entries have been recycled, and cannot be streamed.
    pub(crate) oldest: usize,
    pub(crate) newest_timeline: u32,
    pub(crate) is_tainted: bool,
    pub(crate) unfinished: Option<Repair>,
    /// After a rewind, the server needs the log from here on to become consistent.
    pub(crate) rewound_to: usize,
    /// It was not shut down in an orderly way.
    pub(crate) is_dirty: bool,
    /// A file is missing that every new session needs.
    pub(crate) lacks_catalog: bool,
}

impl Disk {
    pub(crate) fn append(&mut self, entry: Entry) {
        let end = self.end();
        if end.offset > 0 && end.timeline != entry.timeline {
            self.ends.push(end);
        }
        self.newest_timeline = self.newest_timeline.max(entry.timeline);
        self.log.push(entry);
    }

    /// Loses up to `entries` at the end of the last timeline.
    pub(crate) fn lose_tail(&mut self, entries: usize) {
        let first = self.ends.last().map_or(0, |end| end.offset as usize) + 1;
        self.log.truncate(self.log.len().saturating_sub(entries).max(first));
        self.oldest = self.oldest.min(self.log.len());
    }

    /// A new database with the first `length` entries of this one.
    pub(crate) fn prefix(&self, length: usize, system: String) -> Disk {
        let mut disk = Disk { system, ..Disk::default() };
        for entry in &self.log[..length] {
            disk.append(*entry);
        }
        disk
    }

    /// The number of entries up to the one with this id.
    pub(crate) fn length_until(&self, id: u64) -> usize {
        self.log.partition_point(|entry| entry.id <= id)
    }

    pub(crate) fn at(&self, length: usize) -> Position {
        let last = length.checked_sub(1).map(|index| self.log[index]);
        Position { timeline: last.map_or(1, |entry| entry.timeline), offset: length as u64 }
    }

    pub(crate) fn end(&self) -> Position {
        self.at(self.log.len())
    }

    pub(crate) fn history(&self, at: Position) -> History {
        History::new(self.ends.iter().copied().filter(|end| end.timeline < at.timeline).collect())
    }

    /// Whether a standby at this position has not diverged from this log.
    pub(crate) fn continues(&self, standby: Position) -> bool {
        let end = self.end();
        (standby.timeline == end.timeline && standby.offset <= end.offset)
            || self.history(end).contains(standby)
    }

    /// Whether a standby at this position can stream from here.
    pub(crate) fn serves(&self, standby: Position) -> bool {
        self.continues(standby) && standby.offset >= self.oldest as u64
    }

    /// A rewind finds nothing to do if both are on timelines with the same number.
    pub(crate) fn rewind_from(&mut self, source: &Disk) {
        if self.end().timeline != source.end().timeline {
            let common = self.log.iter().zip(&source.log).take_while(|(own, theirs)| own == theirs);
            *self = Disk { rewound_to: common.count(), ..source.clone() };
        }
        (self.unfinished, self.is_tainted) = (Some(Repair::Rewind), false);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting,
    Running,
    /// To this timeline.
    Promoting(u32),
    Stopping,
}

/// A running server.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub(crate) role: Role,
    pub(crate) phase: Phase,
    /// How many entries a standby has applied.
    pub(crate) applied: usize,
    /// The host that a standby is connected to.
    pub(crate) connected: Option<usize>,
    /// What each connected standby has confirmed, and whether it has caught up.
    pub(crate) links: BTreeMap<usize, (usize, bool)>,
    /// Commits wait for standbys. The checkpointer sets this some time after the quorum has changed.
    pub(crate) waits: bool,
    pub(crate) has_checkpoint: bool,
    /// The offsets of commits whose clients wait.
    pub(crate) waiting: Vec<usize>,
    /// Any other value than `Active` stops a standby's replay.
    pub(crate) replay: Replay,
    /// Replay waits for the delay of the next entry.
    pub(crate) holds_back: bool,
    /// The standbys whose senders keep their connections, but do nothing.
    pub(crate) stuck_senders: BTreeSet<usize>,
    pub(crate) is_log_stuck: bool,
    /// Since when it has answered no new connection.
    pub(crate) silent_since: Option<Duration>,
    pub(crate) refusals: u32,
    pub(crate) has_forked: bool,
}

impl Process {
    pub(crate) fn new(role: Role, quorum: &Quorum) -> Process {
        Process {
            role,
            phase: Phase::Starting,
            applied: 0,
            connected: None,
            links: BTreeMap::new(),
            waits: quorum.copies > 0,
            has_checkpoint: role == Role::Primary,
            waiting: Vec::new(),
            replay: Replay::Active,
            holds_back: false,
            stuck_senders: BTreeSet::new(),
            is_log_stuck: false,
            silent_since: None,
            refusals: 0,
            has_forked: false,
        }
    }
}
