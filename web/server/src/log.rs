//! The server's log, on standard error.

use std::io::{self, Write};

use cib_model::redaction;

/// Redacts what it writes. The subscriber writes each line at once.
struct Redacting<W>(W);

impl<W: Write> Write for Redacting<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(redaction::output(&[], &String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

pub(crate) fn start() {
    let log = tracing_subscriber::fmt().with_writer(|| Redacting(io::stderr())).with_target(false);
    // The journal adds its own timestamps.
    match std::env::var_os("JOURNAL_STREAM") {
        Some(_) => log.without_time().init(),
        None => log.init(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_a_url_is_not_logged() {
        let mut log = Redacting(Vec::new());
        log.write_all(b"cannot reach https://ann:Sesame@collector\n").unwrap();
        assert_eq!(log.0, b"cannot reach https://ann:***@collector\n");
    }
}
