//! Positions in a log that forks at each promotion.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The end of a log record. Positions compare by timeline first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The timeline on which the record was written.
    pub timeline: u32,
    /// Bytes since the beginning of the log.
    pub offset: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:X}/{:X}", self.timeline, self.offset >> 32, self.offset & 0xffff_ffff)
    }
}

impl Position {
    /// Whether a flush position is certain to be the end of a record. A server flushes and sends a part of a
    /// record only in whole pages, and recovery discards that part without losing anything.
    pub fn is_record_end(self) -> bool {
        const PAGE_BYTES: u64 = 8192;
        !self.offset.is_multiple_of(PAGE_BYTES)
    }

    /// Parses an offset such as `1/3000060`.
    pub fn parse_offset(text: &str) -> Option<u64> {
        let half = |digits: &str| u32::from_str_radix(digits, 16).ok().map(u64::from);
        let (high, low) = text.trim().split_once('/')?;
        Some(half(high)? << 32 | half(low)?)
    }
}

impl FromStr for Position {
    type Err = ();

    fn from_str(text: &str) -> Result<Position, ()> {
        let (timeline, offset) = text.split_once(':').ok_or(())?;
        let timeline = timeline.parse().map_err(drop)?;
        Ok(Position { timeline, offset: Position::parse_offset(offset).ok_or(())? })
    }
}

/// The end positions of a timeline's ancestors, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History(Vec<Position>);

impl History {
    /// Maximum number of ancestors. A position on an older timeline counts as diverged.
    const LENGTH_MAX: usize = 32;

    /// Keeps only the most recent ancestors.
    ///
    /// A recovery that stops before the beginning of its target timeline records an end that is earlier than
    /// those before it. The earlier ancestors then end there too.
    pub fn new(mut ends: Vec<Position>) -> History {
        let mut limit = u64::MAX;
        for end in ends.iter_mut().rev() {
            limit = limit.min(end.offset);
            end.offset = limit;
        }

        ends.drain(..ends.len().saturating_sub(History::LENGTH_MAX));
        History(ends)
    }

    /// Reads a history file.
    pub fn parse(text: &str) -> History {
        let end = |line: &str| {
            let mut words = line.split_whitespace();
            let timeline = words.next()?.parse().ok()?;
            Some(Position { timeline, offset: Position::parse_offset(words.next()?)? })
        };
        History::new(text.lines().filter_map(end).collect())
    }

    /// The end of each ancestor, oldest first.
    pub fn ancestors(&self) -> &[Position] {
        &self.0
    }

    /// Whether a position is on an ancestor, and not beyond its end.
    pub fn contains(&self, position: Position) -> bool {
        self.0.iter().any(|end| end.timeline == position.timeline && position.offset <= end.offset)
    }

    /// Where an ancestor ends.
    pub fn end_of(&self, timeline: u32) -> Option<Position> {
        self.0.iter().copied().find(|end| end.timeline == timeline)
    }

    /// Where the timeline with this history begins.
    pub fn fork(&self) -> Option<Position> {
        self.0.last().copied()
    }

    /// Whether a timeline is too old for this history to tell if it is an ancestor.
    pub(crate) fn has_dropped(&self, timeline: u32) -> bool {
        self.0.len() == History::LENGTH_MAX && self.0.iter().all(|end| timeline < end.timeline)
    }

    /// The position of `offset` in the log whose latest timeline has this history.
    pub fn locate(&self, latest: u32, offset: u64) -> Position {
        let ancestor = self.0.iter().find(|end| offset <= end.offset);
        Position { timeline: ancestor.map_or(latest, |end| end.timeline), offset }
    }

    /// The offset up to which logs with this history and with `other` are guaranteed to be identical,
    /// provided that they end on different timelines.
    pub fn common_offset(&self, other: &History) -> u64 {
        let mut ends = self.0.iter().rev().chain(other.0.iter().rev());
        let in_both = |end: &&Position| self.contains(**end) && other.contains(**end);
        let shared = ends.by_ref().filter(in_both).map(|end| end.offset).max();
        shared.unwrap_or(0)
    }

    /// This history with `end` appended.
    #[must_use]
    pub fn then(&self, end: Position) -> History {
        History::new(self.0.iter().copied().chain([end]).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(timeline: u32, offset: u64) -> Position {
        Position { timeline, offset }
    }

    #[test]
    fn text_round_trips() {
        assert_eq!(at(3, 0x1_0300_0060).to_string(), "3:1/3000060");
        assert_eq!("3:1/3000060".parse(), Ok(at(3, 0x1_0300_0060)));
        assert_eq!("3:1".parse::<Position>(), Err(()));
    }

    #[test]
    fn a_fork_belongs_to_the_parent() {
        let history = History::new(vec![at(1, 100), at(3, 200)]);
        assert_eq!(history.locate(4, 200), at(3, 200));
        assert_eq!(history.locate(4, 201), at(4, 201));
        assert!(history.contains(at(1, 100)) && !history.contains(at(1, 101)));
        assert!(!history.contains(at(2, 50)), "an abandoned timeline");
    }

    #[test]
    fn a_recovery_to_an_earlier_point_shortens_the_ancestors() {
        let history = History::new(vec![at(1, 50), at(3, 700), at(4, 500), at(5, 600)]);
        assert_eq!(history.locate(6, 500), at(3, 500));
        assert_eq!(history.locate(6, 600), at(5, 600));
        assert_eq!(history.locate(6, 650), at(6, 650));
        assert!(!history.contains(at(3, 501)));
    }

    #[test]
    fn logs_are_common_up_to_the_earlier_fork() {
        let new = History::new(vec![at(1, 100), at(2, 150)]);
        assert_eq!(new.common_offset(&History::new(vec![at(1, 100), at(2, 170)])), 150);
        assert_eq!(new.common_offset(&History::new(vec![at(1, 90)])), 90);
    }
}
