//! The decoding error.

/// Why bytes are not accepted as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct DecodeError {
    /// The line, from 1.
    pub line: usize,
    /// The problem and its remedy.
    pub reason: String,
}

impl DecodeError {
    /// An error located after the text `before`.
    pub(crate) fn after(before: &str, reason: String) -> DecodeError {
        DecodeError { line: before.matches('\n').count() + 1, reason }
    }
}
