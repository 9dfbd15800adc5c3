//! The segments and timeline histories in `pg_wal`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use common_fs::durable::{self, Access};
use database_replication::{History, Position};

/// A history file for a timeline that is skipped. A server promotes onto the first number that has no file, and does not
/// follow a timeline without a parent.
const SKIPPED: &str = "# Systole has skipped this timeline.\n";

/// The segment that has, or will have, the byte at `offset`.
pub(super) fn segment_at(data: &Path, segment_bytes: u64, timeline: u32, offset: u64) -> PathBuf {
    let segment_bytes = segment_bytes.clamp(1, 1 << 30);
    data.join("pg_wal").join(segment_name(segment_bytes, timeline, offset / segment_bytes))
}

fn segment_name(segment_bytes: u64, timeline: u32, number: u64) -> String {
    let per_group = (1 << 32) / segment_bytes;
    format!("{timeline:08X}{:08X}{:08X}", number / per_group, number % per_group)
}

/// A listing of the directory.
pub(super) struct Wal {
    directory: PathBuf,
    segment_bytes: u64,
    /// Segment numbers and timelines.
    segments: BTreeSet<(u64, u32)>,
    histories: BTreeSet<u32>,
}

impl Wal {
    pub(super) fn list(data: &Path, segment_bytes: u64) -> anyhow::Result<Wal> {
        let directory = data.join("pg_wal");
        let entries = fs::read_dir(&directory);
        let entries = entries.with_context(|| format!("cannot list {}", directory.display()))?;

        let mut wal = Wal {
            directory,
            segment_bytes: segment_bytes.clamp(1, 1 << 30),
            segments: BTreeSet::new(),
            histories: BTreeSet::new(),
        };
        for name in entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()) {
            let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
            match (part(0), part(8), part(16)) {
                (Some(timeline), Some(high), Some(low)) if name.len() == 24 => {
                    let number = u64::from(high) * wal.per_group() + u64::from(low);
                    wal.segments.insert((number, timeline));
                }
                (Some(timeline), ..) if &name[8..] == ".history" => {
                    wal.histories.insert(timeline);
                }
                _ => {}
            }
        }
        Ok(wal)
    }

    fn per_group(&self) -> u64 {
        (1 << 32) / self.segment_bytes
    }

    fn segment_file(&self, (number, timeline): (u64, u32)) -> PathBuf {
        self.directory.join(segment_name(self.segment_bytes, timeline, number))
    }

    fn history_file(&self, timeline: u32) -> PathBuf {
        self.directory.join(format!("{timeline:08X}.history"))
    }

    pub(super) fn history(&self, timeline: u32) -> History {
        History::parse(&fs::read_to_string(self.history_file(timeline)).unwrap_or_default())
    }

    /// A valid history file for a skipped timeline: that of one which forked with its successor, and has no WAL.
    pub(super) fn history_of_unused(&self, timeline: u32) -> anyhow::Result<String> {
        let newest = fs::read_to_string(self.history_file(self.newest_timeline()))?;
        let is_earlier =
            |line: &&str| History::parse(line).fork().is_some_and(|end| end.timeline < timeline);
        Ok(Vec::from_iter(newest.lines().filter(is_earlier)).join("\n") + "\n")
    }

    /// The highest timeline with a real history.
    pub(super) fn newest_timeline(&self) -> u32 {
        let is_real = |timeline: &u32| self.history(*timeline) != History::default();
        self.histories.iter().rev().copied().find(is_real).unwrap_or(1)
    }

    /// The newest timeline and its history, if a server at this position cannot follow it.
    pub(super) fn fork_before(&self, position: Position) -> Option<(u32, History)> {
        if self.histories.last().is_none_or(|newest| *newest <= position.timeline) {
            return None;
        }
        let newest = self.newest_timeline();
        let history = self.history(newest);
        (newest > position.timeline && !history.contains(position)).then_some((newest, history))
    }

    /// The timelines that have a segment with the byte at `offset`, the latest first.
    pub(super) fn timelines_at(&self, offset: u64) -> impl Iterator<Item = u32> {
        let number = offset / self.segment_bytes;
        self.segments.range((number, 0)..=(number, u32::MAX)).rev().map(|(_, timeline)| *timeline)
    }

    /// The position of a server whose WAL ends at `offset`. History files alone are not enough, because a
    /// diverged standby also fetches the history of a timeline it cannot follow.
    pub(super) fn locate(&self, offset: u64, checkpoint_timeline: u32) -> (Position, History) {
        let latest = self.timelines_at(offset.saturating_sub(1)).next();
        let latest = latest.unwrap_or_default().max(checkpoint_timeline);
        let position = self.history(latest).locate(latest, offset);
        (position, self.history(position.timeline))
    }

    /// The number of the first segment after the last gap before `end`. A file that was deleted by hand leaves one.
    fn first_unbroken_segment(&self, end: u64) -> u64 {
        let mut first = end / self.segment_bytes;
        while first > 0 && self.timelines_at((first - 1) * self.segment_bytes).next().is_some() {
            first -= 1;
        }
        first
    }

    /// The oldest offset from which a server with this history can stream up to `end` without a gap.
    ///
    /// It sends the end of a timeline from the first segment of the next one. If that timeline has also ended
    /// in this segment, a server with `archive_mode` has renamed the file to `.partial` at its promotion.
    pub(super) fn oldest_offset(&self, history: &History, end: u64) -> u64 {
        let mut oldest = self.first_unbroken_segment(end) * self.segment_bytes;

        let ends = history.ancestors();
        for (fork, next) in ends.iter().zip(ends.iter().skip(1)) {
            let has_file = self.timelines_at(fork.offset).any(|timeline| timeline == next.timeline);
            if !has_file && !fork.offset.is_multiple_of(self.segment_bytes) {
                oldest = oldest.max(fork.offset);
            }
        }
        oldest
    }

    /// The WAL segments from an offset to the end of the log, and all history files.
    ///
    /// Every promotion copies the current segment. The copies of timelines that ended before `from` are left out.
    pub(super) fn files(&self, from: u64, to: Position) -> Vec<PathBuf> {
        let history = self.history(to.timeline);
        let last_ended = history.ancestors().iter().rev().find(|end| end.offset < from);
        let last_ended = last_ended.map_or(0, |end| end.timeline);

        let numbers = from / self.segment_bytes..=to.offset / self.segment_bytes;
        let is_needed =
            |(number, timeline): &&(u64, u32)| numbers.contains(number) && *timeline > last_ended;
        let segments = self.segments.iter().filter(is_needed);
        let segments = segments.map(|segment| self.segment_file(*segment));
        segments.chain(self.histories.iter().map(|timeline| self.history_file(*timeline))).collect()
    }

    /// Fills up segments that a damaged file system has cut short. A standby streams into such a file as it is, and then
    /// fails for ever to read its last page.
    pub(super) fn restore_lengths(&self) -> anyhow::Result<()> {
        for path in self.segments.iter().map(|segment| self.segment_file(*segment)) {
            if fs::metadata(&path).is_ok_and(|file| file.len() < self.segment_bytes) {
                let file = File::options().write(true).open(&path);
                file.and_then(|file| file.set_len(self.segment_bytes))
                    .with_context(|| format!("cannot extend {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Makes the next promotion from `current` begin `timeline`.
    pub(super) fn skip_to(&self, current: u32, timeline: u32) -> anyhow::Result<()> {
        let missing = (current + 1..timeline).filter(|skipped| !self.histories.contains(skipped));
        for skipped in missing {
            let file = self.history_file(skipped);
            durable::replace(&file, SKIPPED, Access::PRIVATE)
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }

    /// Completes the first segment of the newest timeline up to the point where that timeline begins.
    ///
    /// A standby receives this segment from its beginning, although it has that part in its parent's segment.
    /// From then on it reads only the new file. If its primary is lost meanwhile, it can neither be promoted nor
    /// start again, because the records that it has already replayed seem to be gone.
    pub(super) fn complete_first_segment(&self) -> anyhow::Result<()> {
        let timeline = self.newest_timeline();
        let history = self.history(timeline);
        let Some(fork) = history.ancestors().last() else { return Ok(()) };

        let number = fork.offset / self.segment_bytes;
        let mut timelines = self.timelines_at(fork.offset);
        if timelines.next() != Some(timeline) || timelines.next() != Some(fork.timeline) {
            return Ok(());
        }

        let file = self.segment_file((number, timeline));
        let parent = self.segment_file((number, fork.timeline));
        fill_beginning(&file, &parent, fork.offset % self.segment_bytes)
            .with_context(|| format!("cannot complete {}", file.display()))
    }

    /// Removes the segments of timelines after `timeline`. `pg_rewind` keeps those that it has read, and
    /// [`Wal::locate`] would take them for the end of the log.
    pub(super) fn remove_segments_after(&self, timeline: u32) -> std::io::Result<()> {
        let abandoned = self.segments.iter().filter(|(_, own)| *own > timeline);
        for segment in abandoned {
            durable::remove(&self.segment_file(*segment))?;
        }
        Ok(())
    }

    /// Undoes [`Wal::skip_to`] if no promotion has followed. A server would take the last file as its target, and fail.
    pub(super) fn forget_skips(&self) -> anyhow::Result<()> {
        for timeline in self.histories.range(self.newest_timeline() + 1..) {
            common_fs::durable::remove(&self.history_file(*timeline))?;
        }
        Ok(())
    }
}

/// Makes the first `length` bytes of a segment equal to its parent's, if a part of them is equal and the rest
/// was never written. So it replaces only zeros, and with what a WAL receiver would write there.
fn fill_beginning(segment: &Path, parent: &Path, length: u64) -> std::io::Result<()> {
    const BLOCK: u64 = 1 << 20;

    let segment = File::options().read(true).write(true).open(segment)?;
    let parent = File::open(parent)?;
    if segment.metadata()?.len() < length || parent.metadata()?.len() < length {
        return Ok(());
    }
    let block = |file: &File, start: u64| -> std::io::Result<Vec<u8>> {
        let mut bytes = vec![0; BLOCK.min(length - start) as usize];
        file.read_exact_at(&mut bytes, start)?;
        Ok(bytes)
    };

    // Backwards, so that a complete segment takes one read.
    let mut unwritten = Vec::new();
    for start in (0..length.div_ceil(BLOCK)).rev().map(|number| number * BLOCK) {
        let own = block(&segment, start)?;
        let theirs = block(&parent, start)?;
        let written = own.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if own[..written] != theirs[..written] {
            return Ok(());
        }
        if own != theirs {
            unwritten.push(start);
        }
        if written > 0 {
            break;
        }
    }

    // Forwards and durably, so that an interruption leaves no hole.
    for start in unwritten.into_iter().rev() {
        segment.write_all_at(&block(&parent, start)?, start)?;
        segment.sync_data()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 16 << 20;

    fn data(segments: &[&str]) -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        let wal = data.path().join("pg_wal");
        fs::create_dir(&wal).unwrap();
        fs::write(wal.join("00000002.history"), "1\t1/3000100\tno recovery target\n").unwrap();
        for name in segments {
            fs::write(wal.join(name), "").unwrap();
        }
        data
    }

    #[test]
    fn a_history_without_a_segment_does_not_change_the_timeline() {
        let locate = |segments: &[&str], offset: u64| {
            let data = data(segments);
            Wal::list(data.path(), SEGMENT).unwrap().locate(offset, 1).0.to_string()
        };
        let old = "000000010000000100000003";
        let new = "000000020000000100000003";
        assert_eq!(locate(&[old], 0x1_0300_0200), "1:1/3000200");
        assert_eq!(locate(&[old, new], 0x1_0300_0200), "2:1/3000200");
        assert_eq!(locate(&[old, new], 0x1_0300_0100), "1:1/3000100");
    }

    #[test]
    fn a_timeline_with_only_a_partial_segment_hides_the_wal_before_it() {
        let ends = ["1:1/3000100", "2:1/3000200"].map(|end| end.parse().unwrap());
        let history = History::new(ends.to_vec());
        let oldest = |middle: &str| {
            let data = data(&["000000010000000100000003", middle, "000000030000000100000003"]);
            Wal::list(data.path(), SEGMENT).unwrap().oldest_offset(&history, 0x1_0300_0300)
        };

        assert_eq!(oldest("000000020000000100000003"), 0x1_0300_0000);
        assert_eq!(oldest("000000020000000100000003.partial"), 0x1_0300_0100);
    }

    #[test]
    fn a_missing_segment_hides_the_wal_before_it() {
        let oldest = |numbers: &[u8], end: u64| {
            let names = Vec::from_iter(numbers.iter().map(|n| format!("0000000100000001{n:08X}")));
            let data = data(&Vec::from_iter(names.iter().map(String::as_str)));
            Wal::list(data.path(), SEGMENT).unwrap().oldest_offset(&History::default(), end)
        };

        assert_eq!(oldest(&[3, 4, 5, 6], 0x1_0600_0100), 0x1_0300_0000);
        assert_eq!(oldest(&[3, 5, 6], 0x1_0600_0100), 0x1_0500_0000);
        // Neither the segment that is about to be written nor a recycled one counts.
        assert_eq!(oldest(&[3, 4, 5, 8], 0x1_0600_0000), 0x1_0300_0000);
    }

    #[test]
    fn only_the_unwritten_beginning_of_a_new_timeline_is_filled() {
        const FORK: usize = 0x100;
        let segment =
            |byte: u8, written: usize| [vec![byte; written], vec![0; 0x200 - written]].concat();
        let completed = |parent: Vec<u8>, own: Vec<u8>| {
            let data = data(&[]);
            let file =
                |timeline| data.path().join(format!("pg_wal/0000000{timeline}0000000100000003"));
            fs::write(file(1), parent).unwrap();
            fs::write(file(2), own).unwrap();
            Wal::list(data.path(), SEGMENT).unwrap().complete_first_segment().unwrap();
            fs::read(file(2)).unwrap()
        };

        for received in [0, 1, FORK - 1, FORK] {
            assert_eq!(completed(segment(7, 0x180), segment(7, received)), segment(7, FORK));
        }
        assert_eq!(completed(segment(7, 0x180), segment(7, 0x110)), segment(7, 0x110));
        assert_eq!(completed(segment(7, 0x10), segment(7, 0x110)), segment(7, 0x110));
        assert_eq!(completed(segment(9, 0x180), segment(7, 0x10)), segment(7, 0x10));
    }

    #[test]
    fn timelines_that_ended_before_the_divergence_are_not_saved() {
        let old = "000000010000000100000003";
        let new = "000000020000000100000003";
        let data = data(&[old, new]);
        let saved = |from: u64| -> Vec<String> {
            let wal = Wal::list(data.path(), SEGMENT).unwrap();
            let files = wal.files(from, "2:1/3000300".parse().unwrap());
            files.iter().map(|file| file.file_name().unwrap().display().to_string()).collect()
        };

        assert_eq!(saved(0x1_0300_0200), [new, "00000002.history"]);
        assert_eq!(saved(0x1_0300_0100), [old, new, "00000002.history"]);
        assert_eq!(saved(0), [old, new, "00000002.history"]);
    }

    #[test]
    fn abandoned_segments_are_removed() {
        let data = data(&["000000010000000100000003", "000000020000000100000003"]);
        let list = || Wal::list(data.path(), SEGMENT).unwrap();
        list().remove_segments_after(1).unwrap();
        assert_eq!(list().locate(0x1_0300_0200, 1).0.to_string(), "1:1/3000200");
    }

    #[test]
    fn skipped_timelines_are_forgotten_without_a_promotion() {
        let data = data(&[]);
        let list = || Wal::list(data.path(), SEGMENT).unwrap();
        list().skip_to(2, 5).unwrap();
        assert_eq!((list().histories.len(), list().newest_timeline()), (3, 2));
        list().forget_skips().unwrap();
        assert_eq!(Vec::from_iter(list().histories), [2]);
    }
}
