//! Prints to readers that may close the pipe, as `head` does.
//!
//! That does not interrupt a command: further output is discarded, and the command runs to its end.
//! Commands that print indefinitely check [`stdout_is_closed`].
//!
//! Values and the output of agents may contain control characters, so these are escaped here.

use std::borrow::Cow;
use std::fmt::Arguments;
use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use common_text::escaped;

static STDOUT_CLOSED: AtomicBool = AtomicBool::new(false);
static FAILED: AtomicBool = AtomicBool::new(false);

/// Writes to standard output, without buffering.
pub fn print(text: Arguments<'_>) {
    print_with_controls(&escaped(&text.to_string()));
}

/// Writes XML or a single value, which programs must receive unchanged.
pub fn print_data(text: &str) {
    print_with_controls(&for_stdout(text));
}

/// Prepares data for standard output: escaped only on a terminal.
pub fn for_stdout(text: &str) -> Cow<'_, str> {
    if std::io::stdout().is_terminal() { escaped(text) } else { Cow::Borrowed(text) }
}

/// Writes the program's own control sequences.
pub fn print_with_controls(text: &str) {
    if stdout_is_closed() {
        return;
    }
    let mut out = std::io::stdout().lock();
    let Err(error) = out.write_all(text.as_bytes()).and_then(|()| out.flush()) else { return };
    STDOUT_CLOSED.store(true, Ordering::Relaxed);
    if error.kind() != ErrorKind::BrokenPipe {
        FAILED.store(true, Ordering::Relaxed);
        eprint(format_args!("systole: cannot write the output: {error}\n"));
    }
}

/// Writes to standard error in a single write, because other programs may write there concurrently. Errors
/// are ignored, as they cannot be reported.
pub fn eprint(text: Arguments<'_>) {
    let _ = std::io::stderr().lock().write_all(escaped(&text.to_string()).as_bytes());
}

/// Whether standard output has been closed.
pub fn stdout_is_closed() -> bool {
    STDOUT_CLOSED.load(Ordering::Relaxed)
}

/// The exit status of a command that has succeeded: not 0 if its results could not be written,
/// unless the reader has closed the pipe.
pub fn exit_status(status: i32) -> i32 {
    match FAILED.load(Ordering::Relaxed) && status == 0 {
        true => crm_api::exit::ERROR,
        false => status,
    }
}
