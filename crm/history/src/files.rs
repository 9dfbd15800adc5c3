//! The files of the history, which are numbered from the newest to the oldest.

use std::ops::RangeInclusive;

/// The files with all entries. The daemon appends to the first one.
pub const COMPLETE: RangeInclusive<u32> = 0..=8;
/// The files of the time before that, with only the [lasting](crate::Entry::is_lasting) entries.
pub const CONDENSED: RangeInclusive<u32> = 9..=16;

pub fn name(number: u32) -> String {
    match number {
        0 => "history.jsonl".to_owned(),
        number => format!("history.{number}.jsonl"),
    }
}

/// The names of all files that may exist.
pub fn newest_first() -> impl Iterator<Item = String> {
    COMPLETE.chain(CONDENSED).map(name)
}
