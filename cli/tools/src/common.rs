//! Options, requests and errors that several tools share.

use std::time::Duration;

use admin_base::error::ToolError;
use admin_base::{exit, input};
use cib_store::StoreError;
use crm_api::{Info, Request, Response};

use crate::args::ParsedArgs;

pub(crate) fn usage(text: impl Into<String>) -> ToolError {
    ToolError::new(exit::USAGE, text)
}

/// An error without a more specific exit status.
pub(crate) fn failure(text: impl Into<String>) -> ToolError {
    ToolError::new(exit::ERROR, text)
}

/// Converts an error of the CIB to the wording of Pacemaker's tools: `CONTEXT: KIND`.
pub(crate) fn cib_error(context: &str) -> impl Fn(StoreError) -> ToolError + Copy {
    move |error| ToolError::new(error.exit_code(), format!("{context}: {}", error.kind.text()))
}

pub(crate) fn info() -> Result<Info, ToolError> {
    match admin_base::live::ask(&Request::Info)? {
        Response::Info(info) => Ok(*info),
        _ => Err(ToolError::unexpected_response()),
    }
}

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
        return Err(usage(format!("--timeout={text} is not a valid duration")));
    }
    let wait = move || {
        std::thread::sleep(Duration::from_millis(ms));
        errln!("no response within {ms} ms; the request may still complete");
        std::process::exit(exit::TIMEOUT);
    };
    std::thread::spawn(wait);
    Ok(())
}
