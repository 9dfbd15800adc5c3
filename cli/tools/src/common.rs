//! Options that several tools share.

use std::time::Duration;

use admin_base::error::ToolError;
use admin_base::{exit, input};

use crate::args::ParsedArgs;

/// The XML from `--xml-file`, `--xml-text` or `--xml-pipe`, in this order.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn xml_argument(given: &ParsedArgs) -> Result<Option<String>, ToolError> {
    if let Some(path) = given.get("xml-file") {
        return input::read_text(path).map(Some);
    }
    if let Some(text) = given.get("xml-text") {
        return input::argument(text).map(Some);
    }
    if given.has("xml-pipe") {
        return input::read_text("-").map(Some);
    }
    Ok(None)
}

/// Exits this program when `--timeout` expires.
///
/// # Errors
/// If the timeout is not a valid duration.
pub(crate) fn set_time_limit(given: &ParsedArgs) -> Result<(), ToolError> {
    let Some(text) = given.get("timeout") else { return Ok(()) };
    let ms = u64::from(cib_model::parse_interval_ms(Some(text)));
    if ms == 0 {
        return Err(ToolError::new(
            exit::USAGE,
            format!("--timeout={text} is not a valid duration"),
        ));
    }
    let wait = move || {
        std::thread::sleep(Duration::from_millis(ms));
        complain!("no response within {ms} ms; the request may still complete");
        std::process::exit(exit::TIMEOUT);
    };
    std::thread::spawn(wait);
    Ok(())
}
