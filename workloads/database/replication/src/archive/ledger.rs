//! The log segments that need no archiving any more.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

const TIMELINES_MAX: usize = 32;
/// Per timeline. Forgetting a range only causes its segments to be archived again.
const RANGES_MAX: usize = 16;

/// One file of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    pub timeline: u32,
    /// The offset of its first byte, divided by the size of a segment. The log begins at 1, so 0 stands for
    /// the history file, without which a restore does not find the timeline.
    pub number: u64,
}

impl Segment {
    /// `None` for other files, such as backup labels. `bytes` is the size of a segment.
    pub fn parse(name: &str, bytes: u64) -> Option<Segment> {
        if name.get(8..) == Some(".history") {
            return Some(Segment { timeline: timeline_of(name)?, number: 0 });
        }
        if name.len() != 24 {
            return None;
        }
        let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
        let number = u64::from(part(8)?) * per_group(bytes) + u64::from(part(16)?);
        Some(Segment { timeline: part(0)?, number })
    }

    pub(super) fn is_history(self) -> bool {
        self.number == 0
    }

    /// The inverse of [`Segment::parse`].
    pub fn name(self, bytes: u64) -> String {
        if self.is_history() {
            return format!("{:08X}.history", self.timeline);
        }
        let group = per_group(bytes);
        format!("{:08X}{:08X}{:08X}", self.timeline, self.number / group, self.number % group)
    }
}

fn per_group(bytes: u64) -> u64 {
    (1 << 32) / bytes.clamp(1, 1 << 30)
}

/// The timeline of any file that is archived.
pub fn timeline_of(name: &str) -> Option<u32> {
    u32::from_str_radix(name.get(..8)?, 16).ok()
}

/// Sorted ranges of segment numbers, for each timeline whose primary was archiving. Ranges only grow, so
/// members can merge their ledgers in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger(BTreeMap<u32, Vec<Range<u64>>>);

impl Ledger {
    pub(super) fn add(&mut self, timeline: u32, numbers: Range<u64>) {
        let mut ranges = self.0.remove(&timeline).unwrap_or_default();
        ranges.push(numbers);
        ranges.sort_by_key(|range| range.start);

        let mut joined: Vec<Range<u64>> = Vec::new();
        for range in ranges {
            match joined.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                _ => joined.push(range),
            }
        }
        joined.truncate(RANGES_MAX);

        self.0.insert(timeline, joined);
        if self.0.len() > TIMELINES_MAX {
            self.0.pop_first();
        }
    }

    /// Ignores an unknown timeline, all of whose other segments would otherwise count as missing.
    pub(super) fn add_segment(&mut self, Segment { timeline, number }: Segment) {
        if self.0.contains_key(&timeline) {
            self.add(timeline, number..number.saturating_add(1));
        }
    }

    pub(super) fn merge(&mut self, other: &Ledger) {
        for (timeline, ranges) in &other.0 {
            for range in ranges {
                self.add(*timeline, range.clone());
            }
        }
    }

    pub(super) fn includes(&self, other: &Ledger) -> bool {
        let mut merged = self.clone();
        merged.merge(other);
        merged == *self
    }

    pub(super) fn forget_after(&mut self, latest: u32) {
        self.0.retain(|timeline, _| *timeline <= latest);
    }

    pub(super) fn has_timeline(&self, timeline: u32) -> bool {
        self.0.contains_key(&timeline)
    }

    /// Whether an entry of this timeline would be kept.
    pub(super) fn has_room_for(&self, timeline: u32) -> bool {
        self.0.len() < TIMELINES_MAX || self.0.keys().any(|known| *known <= timeline)
    }

    pub(super) fn contains(&self, segment: Segment) -> bool {
        let mut ranges = self.0.get(&segment.timeline).into_iter().flatten();
        ranges.any(|range| range.contains(&segment.number))
    }

    /// The numbers below `end` that are missing.
    pub(super) fn missing(&self, timeline: u32, end: u64) -> Vec<Range<u64>> {
        let Some(ranges) = self.0.get(&timeline) else { return Vec::new() };

        let starts = [0].into_iter().chain(ranges.iter().map(|range| range.end));
        let ends = ranges.iter().map(|range| range.start.min(end)).chain([end]);
        let between = starts.zip(ends).map(|(start, end)| start..end);
        between.filter(|range| !range.is_empty()).collect()
    }
}
