//! Decides which part of its log a member saves before a repair discards it.

use crate::{History, Position, Repair, Report};

/// What is known of the log of a server that is down.
#[derive(Clone, Copy, Debug)]
pub struct LogEnd {
    /// The position when the server last answered.
    pub observed: Option<Position>,
    /// See [`Files::reached`](crate::Files::reached).
    pub reached: Position,
}

impl LogEnd {
    /// Each is a lower bound: a shutdown writes more log, and a crash leaves the files behind.
    pub fn position(self) -> Position {
        self.observed.unwrap_or_default().max(self.reached)
    }
}

/// The offset from which a log may have records that the `source` of a repair lacks. `history` is that of `end`.
pub fn start(end: Position, history: &History, source: &Report) -> Option<u64> {
    if source.continues(end) {
        return None;
    }
    let theirs = source.history.then(source.position.unwrap_or_default());
    Some(history.then(end).common_offset(&theirs))
}

/// Whether a repair fails if that log cannot be saved. A copy is the last resort for damaged data, and has to go on.
pub fn must_be_saved(repair: Repair) -> bool {
    repair == Repair::Rewind
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(timeline: u32, offset: u64) -> Position {
        Position { timeline, offset }
    }

    #[test]
    fn the_log_is_saved_from_the_earlier_fork() {
        let history = History::new(vec![at(1, 100)]);
        let source = Report { position: Some(at(3, 500)), history, ..Report::default() };

        assert_eq!(start(at(1, 100), &History::default(), &source), None);
        assert_eq!(start(at(1, 101), &History::default(), &source), Some(100));
        assert_eq!(start(at(2, 300), &History::new(vec![at(1, 80)]), &source), Some(80));
        assert_eq!(start(at(2, 300), &History::new(vec![at(1, 120)]), &source), Some(100));
    }
}
