//! Why an operation was refused.

use serde::{Deserialize, Serialize};

/// The kinds of refusal, each with the exit status that tools use for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ErrorKind {
    /// The element to read or change does not exist.
    NoSuchItem,
    /// The element to create exists already.
    Exists,
    /// The request is invalid: no input, an unknown section, or not XML.
    Invalid,
    /// The XPath expression is invalid or selects no elements.
    BadXPath,
    /// The result would violate its schema.
    SchemaInvalid,
    /// The configuration cannot be converted to the requested schema.
    UpgradeFailed,
    /// The request is based on an older state than the current CIB.
    OldData,
    /// A patchset does not apply.
    DiffFailed,
    /// The input does not match its digest.
    Digest,
    /// The user lacks the permission.
    Denied,
    /// The partition has no quorum.
    NoQuorum,
    /// The CIB needs a newer implementation.
    TooNew,
    /// Not allowed within a transaction.
    NotInTransaction,
    /// The root element of the CIB is damaged.
    Corrupt,
    /// Too many requests are queued.
    Busy,
    /// The cluster is not running on this node.
    NotConnected,
    /// The membership changed before all members had an internal write.
    Overtaken,
    TimedOut,
    /// The daemon rejected the request as too large. Never sent between nodes.
    #[serde(skip)]
    TooLarge,
}

impl ErrorKind {
    /// The exit status that tools use for this kind.
    pub fn exit_code(self) -> i32 {
        use cib_model::exit;
        match self {
            ErrorKind::NoSuchItem => exit::NOSUCH,
            ErrorKind::Exists => exit::EXISTS,
            ErrorKind::Invalid => exit::SOFTWARE,
            ErrorKind::BadXPath => exit::NOSUCH,
            ErrorKind::SchemaInvalid | ErrorKind::UpgradeFailed | ErrorKind::Corrupt => {
                exit::CONFIG
            }
            ErrorKind::OldData => exit::OLD,
            ErrorKind::DiffFailed => exit::ERROR,
            ErrorKind::Digest => exit::DIGEST,
            ErrorKind::Denied => exit::INSUFFICIENT_PRIVILEGES,
            ErrorKind::NoQuorum => exit::QUORUM,
            ErrorKind::TooNew => exit::PROTOCOL,
            ErrorKind::NotInTransaction => exit::UNIMPLEMENTED,
            ErrorKind::Busy => exit::BUSY,
            ErrorKind::NotConnected => exit::DISCONNECT,
            ErrorKind::TimedOut => exit::TIMEOUT,
            ErrorKind::Overtaken => exit::TEMPFAIL,
            ErrorKind::TooLarge => exit::DATAERR,
        }
    }

    /// The kind with this exit status.
    pub fn from_exit_code(code: i32) -> Option<ErrorKind> {
        const ALL: [ErrorKind; 17] = [
            ErrorKind::NoSuchItem,
            ErrorKind::Exists,
            ErrorKind::Invalid,
            ErrorKind::SchemaInvalid,
            ErrorKind::UpgradeFailed,
            ErrorKind::OldData,
            ErrorKind::DiffFailed,
            ErrorKind::Digest,
            ErrorKind::Denied,
            ErrorKind::NoQuorum,
            ErrorKind::TooNew,
            ErrorKind::NotInTransaction,
            ErrorKind::Corrupt,
            ErrorKind::Busy,
            ErrorKind::NotConnected,
            ErrorKind::TimedOut,
            ErrorKind::TooLarge,
        ];
        ALL.into_iter().find(|kind| kind.exit_code() == code)
    }

    /// The description that tools print.
    pub fn text(self) -> &'static str {
        match self {
            ErrorKind::NoSuchItem | ErrorKind::BadXPath => "No such device or address",
            ErrorKind::Exists => "File exists",
            ErrorKind::Invalid => "Invalid argument",
            ErrorKind::SchemaInvalid => "Update does not conform to the configured schema",
            ErrorKind::UpgradeFailed => "Schema transform failed",
            ErrorKind::OldData => "Update was older than existing configuration",
            ErrorKind::DiffFailed => "Application of update diff failed",
            ErrorKind::Digest => "Digest comparison failed",
            ErrorKind::Denied => "Permission denied",
            ErrorKind::NoQuorum => "Quorum required",
            ErrorKind::TooNew => "Protocol not supported",
            ErrorKind::NotInTransaction => "Operation not supported",
            ErrorKind::Corrupt => "Local copy of the CIB is corrupt",
            ErrorKind::Busy => "Resource temporarily unavailable",
            ErrorKind::NotConnected => "Transport endpoint is not connected",
            ErrorKind::Overtaken => "The membership changed during the request",
            ErrorKind::TimedOut => "Timer expired",
            ErrorKind::TooLarge => "Request too large",
        }
    }
}

/// A refused operation, which has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{}{detail}", kind.text(), if detail.is_empty() { "" } else { ": " })]
pub struct StoreError {
    pub kind: ErrorKind,
    /// Details; may be empty.
    pub detail: String,
    /// The failure report as XML (`<failed>…</failed>`), where Pacemaker provides one.
    pub output: Option<String>,
}

impl StoreError {
    /// A refusal with a reason.
    pub fn new(kind: ErrorKind, detail: impl Into<String>) -> StoreError {
        StoreError { kind, detail: detail.into(), output: None }
    }

    /// The exit status that tools use for this error.
    pub fn exit_code(&self) -> i32 {
        self.kind.exit_code()
    }
}

impl From<ErrorKind> for StoreError {
    fn from(kind: ErrorKind) -> StoreError {
        StoreError::new(kind, "")
    }
}
