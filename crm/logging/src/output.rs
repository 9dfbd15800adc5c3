//! A log output with its own queue and thread. Logging never blocks on a pipe, a disk or the system log, and
//! a hung output does not affect the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::UNIX_EPOCH;

use nix::syslog::{Facility, Severity};
use tracing::warn;

/// Maximum number of queued lines, excluding the one being written.
const WAITING_MAX: usize = 8192;

/// A field of the journal.
pub(crate) type JournalField = (&'static str, String);

/// The wall clock in milliseconds since the epoch.
pub(crate) fn wall_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// One message.
pub(crate) struct Line {
    /// Milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// Time, level, message and a newline.
    pub(crate) text: String,
    /// Offset of the message in `text`.
    pub(crate) start: usize,
    /// For the system log.
    pub(crate) severity: Severity,
    pub(crate) facility: Facility,
    /// Structured fields for the journal.
    pub(crate) fields: Vec<JournalField>,
}

impl Line {
    /// The message without time and level.
    pub(crate) fn message(&self) -> &str {
        self.text.get(self.start..).unwrap_or_default().trim_end()
    }

    /// A placeholder for dropped lines.
    pub(crate) fn missing(count: u64) -> Line {
        let lines = if count == 1 { "line is" } else { "lines are" };
        let text = format!(
            "{count} {lines} missing here: the log was overloaded or temporarily unwritable\n"
        );
        let (severity, facility) = (Severity::LOG_WARNING, Facility::LOG_DAEMON);
        Line { at_ms: wall_ms(), text, start: 0, severity, facility, fields: Vec::new() }
    }
}

/// The sending end of an output. Dropping it ends the thread.
pub(crate) struct Output {
    queue: SyncSender<Entry>,
    counts: Arc<Counts>,
}

struct Entry {
    /// The number of lines that were dropped just before this one.
    dropped: u64,
    line: Arc<Line>,
}

#[derive(Default)]
struct Counts {
    /// Lines that are in the queue or being written.
    waiting: AtomicUsize,
    /// Lines that were dropped since the last one that fitted.
    dropped: AtomicU64,
}

impl Output {
    /// Starts a thread that calls `write` for each line. `write` returns whether it succeeded; failed lines
    /// count as dropped.
    pub(crate) fn start(write: impl FnMut(&Line) -> bool + Send + 'static) -> Output {
        let (queue, entries) = sync_channel(WAITING_MAX + 1);
        let counts = Arc::new(Counts::default());
        let of_thread = Arc::clone(&counts);
        let thread = std::thread::Builder::new().name("systole-log".to_owned());
        if let Err(error) = thread.spawn(move || write_lines(&entries, &of_thread, write)) {
            warn!("some log output will be missing: cannot start a thread: {error}");
        }
        Output { queue, counts }
    }

    /// Queues the line, or drops it if the queue is full.
    pub(crate) fn push(&self, line: &Arc<Line>) {
        let dropped = self.counts.dropped.swap(0, Ordering::Relaxed);
        // Never send to a full queue: the sender would spin while the thread dequeues, and the high-priority
        // ring thread could starve it (priority inversion).
        let fits = self.counts.waiting.fetch_add(1, Ordering::Relaxed) <= WAITING_MAX;
        if !fits || self.queue.try_send(Entry { dropped, line: Arc::clone(line) }).is_err() {
            self.counts.waiting.fetch_sub(1, Ordering::Relaxed);
            self.counts.dropped.fetch_add(dropped + 1, Ordering::Relaxed);
        }
    }

    /// Whether there are unwritten lines.
    pub(crate) fn is_busy(&self) -> bool {
        self.counts.waiting.load(Ordering::Relaxed) > 0
    }
}

fn write_lines(entries: &Receiver<Entry>, counts: &Counts, mut write: impl FnMut(&Line) -> bool) {
    let mut missing = 0;
    while let Ok(Entry { dropped, line }) = entries.recv() {
        missing += dropped;
        if missing > 0 && write(&Line::missing(missing)) {
            missing = 0;
        }
        if missing > 0 || !write(&line) {
            missing += 1;
        }
        // Report drops at the end of a burst, because the next line may be far off.
        if counts.waiting.load(Ordering::Relaxed) == 1 {
            missing += counts.dropped.swap(0, Ordering::Relaxed);
            if missing > 0 && write(&Line::missing(missing)) {
                missing = 0;
            }
        }
        counts.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    fn line(text: &str) -> Arc<Line> {
        Arc::new(Line { text: format!("{text}\n"), ..Line::missing(0) })
    }

    #[test]
    fn hung_output_does_not_block_and_reports_dropped_lines() {
        let (unblock, blocked) = mpsc::channel::<()>();
        let (started, start) = mpsc::channel();
        let (written, lines) = mpsc::channel();
        let output = Output::start(move |line| {
            let _ = started.send(());
            // Blocks until the other end is dropped.
            let _ = blocked.recv();
            written.send(line.message().to_owned()).is_ok()
        });
        output.push(&line("x"));
        start.recv().unwrap();
        (0..WAITING_MAX + 10).for_each(|_| output.push(&line("x")));
        assert!(output.is_busy());
        drop(unblock);
        let next = || lines.recv_timeout(Duration::from_secs(60)).unwrap();
        (0..=WAITING_MAX).for_each(|_| assert_eq!(next(), "x"));
        let missing = next();
        assert!(missing.starts_with("10 lines are missing"), "{missing}");
        output.push(&line("y"));
        assert_eq!(next(), "y");
    }

    #[test]
    fn lines_that_could_not_be_written_are_counted() {
        let (written, lines) = mpsc::channel();
        let mut attempts = 0;
        let output = Output::start(move |line| {
            attempts += 1;
            attempts > 3 && written.send(line.message().to_owned()).is_ok()
        });
        ["a", "b", "c", "d"].iter().for_each(|text| output.push(&line(text)));
        drop(output);
        let lines: Vec<String> = lines.iter().collect();
        assert!(lines[0].contains("missing here"), "{lines:?}");
        assert_eq!(lines.last().unwrap(), "d");
    }
}
