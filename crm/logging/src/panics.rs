//! Panic handling. A panic in the scheduler fails that plan. One in a background check, such as reading the
//! kernel's network events, loses that check. Any other panic aborts the daemon.
//!
//! The scheduler is a pure function, so a panic leaves no inconsistent state; and if it aborted the
//! daemon, the next DC would panic on the same input. Any other panic may have interrupted a change, so it is
//! treated as a crash.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};

use tracing::error;

use crate::Log;

thread_local! {
    static CONTAINED: Cell<bool> = const { Cell::new(false) };
    static LAST: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Makes every uncontained panic abort the process, on any thread.
///
/// Panics are reported only to the log: Rust's default message could block forever on standard error and keep
/// the process alive.
pub fn abort_unless_contained(log: Log) {
    std::panic::set_hook(Box::new(move |info| {
        for_log(info).lines().for_each(|line| error!("{line}"));
        if !CONTAINED.get() {
            log.finish();
            std::process::abort();
        }
        LAST.replace(describe_panic(info));
    }));
}

/// Runs `work` and catches its panics. `work` must not modify anything that outlives it.
///
/// # Errors
/// The panic's location and message.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    CONTAINED.set(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    CONTAINED.set(false);
    result.map_err(|payload| {
        let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
        // Includes the location if the hook is installed.
        Some(LAST.take()).filter(|last| !last.is_empty()).or(text).unwrap_or_default()
    })
}

fn describe_panic(info: &PanicHookInfo<'_>) -> String {
    let place = info.location().map(|l| format!(" at {}:{}", l.file(), l.line()));
    let reason = info.payload_as_str().unwrap_or("no reason given");
    format!("{reason}{}", place.unwrap_or_default())
}

/// Formats a panic with the thread name, and a backtrace if `RUST_BACKTRACE` is set.
fn for_log(info: &PanicHookInfo<'_>) -> String {
    let thread = std::thread::current();
    let text = format!("thread '{}' {info}", thread.name().unwrap_or("unnamed"));
    let stack = Backtrace::capture();
    match stack.status() {
        BacktraceStatus::Captured => format!("{text}\n{stack}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};
    use std::time::Duration;

    use super::*;

    /// Environment variable that marks the test's child process.
    const INSIDE: &str = "SYSTOLE_TEST_PANICS";

    #[test]
    fn a_contained_panic_is_told_and_every_other_one_ends_the_process() {
        if std::env::var_os(INSIDE).is_some() {
            abort_unless_contained(Log::start());
            // Use a single write, because the log also writes to stderr.
            let contained = format!("contained: {:?}", contain(|| panic!("a bug")));
            eprintln!("{contained}");
            let thread = std::thread::spawn(|| panic!("another bug"));
            let _ = thread.join();
            eprintln!("still here");
            return;
        }
        let name = "panics::tests::a_contained_panic_is_told_and_every_other_one_ends_the_process";
        let mut inside = Command::new(std::env::current_exe().unwrap());
        inside.args(["--exact", name, "--nocapture"]).env(INSIDE, "1");
        let output = inside.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.signal(), Some(6), "{stderr}");
        assert!(
            stderr.contains("contained: Err(\"a bug at crm/logging/src/panics.rs:"),
            "{stderr}"
        );
        assert!(!stderr.contains("still here"), "{stderr}");
        // The log was flushed before the abort.
        assert!(stderr.contains("panicked at") && stderr.contains("another bug"), "{stderr}");
    }

    #[test]
    fn a_standard_error_that_nobody_reads_neither_stops_who_logs_nor_keeps_a_panic_from_ending() {
        if std::env::var_os(INSIDE).is_some() {
            abort_unless_contained(Log::start());
            // More than fits into a pipe.
            (0..5000).for_each(|number| error!("line {number} of a log that is not read"));
            panic!("a bug");
        }
        let name = "panics::tests::a_standard_error_that_nobody_reads_neither_stops_who_logs_nor_\
                    keeps_a_panic_from_ending";
        let mut inside = Command::new(std::env::current_exe().unwrap());
        inside.args(["--exact", name, "--nocapture"]).env(INSIDE, "1");
        let mut inside = inside.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let ended = (0..600).find_map(|_| {
            std::thread::sleep(Duration::from_millis(100));
            inside.try_wait().unwrap()
        });
        let _ = inside.kill();
        assert_eq!(ended.expect("it has ended").signal(), Some(6));
    }
}
