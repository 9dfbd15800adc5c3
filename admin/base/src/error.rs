//! The tools' error type.

use cib_store::StoreError;

use crate::exit;

/// The exit status of a tool that fails, and its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolError {
    /// One of the statuses in [`crate::exit`].
    pub exit: i32,
    /// The message; empty if the exit status is sufficient.
    pub text: String,
}

impl ToolError {
    pub fn new(exit: i32, text: impl Into<String>) -> ToolError {
        ToolError { exit, text: text.into() }
    }

    /// An error that is reported by its exit status alone.
    pub fn silent(exit: i32) -> ToolError {
        ToolError::new(exit, "")
    }

    /// The daemon's response is not one of those expected.
    pub fn unexpected_response() -> ToolError {
        ToolError::new(exit::ERROR, "unexpected response from the daemon")
    }
}

impl From<StoreError> for ToolError {
    fn from(error: StoreError) -> ToolError {
        ToolError::new(error.exit_code(), error.to_string())
    }
}
