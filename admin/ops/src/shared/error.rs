//! Typed errors. The verbs map their kind to an exit status, and the web server to an HTTP status.

use admin_base::exit;
use crm_api::exit::{BUSY, QUORUM};

/// The daemon's code for a write that is based on an old version.
const OLD_DATA: i32 = 103;

/// Why a query or change failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// An argument is invalid.
    Usage,
    /// The configuration would be invalid.
    Invalid,
    NotFound,
    Exists,
    /// The user lacks permission.
    Denied,
    /// The change is unsafe: it would violate a hold, for example.
    Refused,
    /// The configuration no longer has the version that the user has seen.
    Outdated,
    /// The daemon rejected a write that is based on an old version of the CIB.
    Conflict,
    /// Every attempt to write ended in a conflict.
    Contended,
    /// There is no daemon or no quorum, or the daemon is overloaded.
    Unavailable,
    Timeout,
    /// The daemon is from an incompatible release.
    Incompatible,
}

#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
struct Error {
    kind: ErrorKind,
    reason: String,
}

impl ErrorKind {
    /// An error of this kind, which it keeps when context is added.
    pub fn error(self, reason: impl Into<String>) -> anyhow::Error {
        Error { kind: self, reason: reason.into() }.into()
    }

    /// The kind of an error from this crate or from the daemon, if it has one.
    pub fn of(error: &anyhow::Error) -> Option<ErrorKind> {
        if let Some(own) = error.downcast_ref::<Error>() {
            return Some(own.kind);
        }
        Some(match error.downcast_ref::<crm_ipc::Error>()?.exit_code() {
            exit::USAGE => ErrorKind::Usage,
            exit::CONFIG => ErrorKind::Invalid,
            exit::NOSUCH => ErrorKind::NotFound,
            exit::EXISTS => ErrorKind::Exists,
            exit::INSUFFICIENT_PRIVILEGES => ErrorKind::Denied,
            exit::UNSAFE => ErrorKind::Refused,
            OLD_DATA => ErrorKind::Conflict,
            exit::DISCONNECT | QUORUM | BUSY => ErrorKind::Unavailable,
            exit::TIMEOUT => ErrorKind::Timeout,
            exit::PROTOCOL => ErrorKind::Incompatible,
            _ => return None,
        })
    }
}

/// The exit status for an error, if it has a specific one. The daemon's codes are passed on unchanged.
pub fn exit_status(error: &anyhow::Error) -> Option<i32> {
    let Some(own) = error.downcast_ref::<Error>() else {
        return error.downcast_ref().map(crm_ipc::Error::exit_code);
    };
    Some(match own.kind {
        ErrorKind::Usage => exit::USAGE,
        ErrorKind::Invalid => exit::CONFIG,
        ErrorKind::NotFound => exit::NOSUCH,
        ErrorKind::Exists => exit::EXISTS,
        ErrorKind::Denied => exit::INSUFFICIENT_PRIVILEGES,
        ErrorKind::Refused => exit::UNSAFE,
        ErrorKind::Outdated | ErrorKind::Conflict | ErrorKind::Contended => OLD_DATA,
        ErrorKind::Unavailable => exit::DISCONNECT,
        ErrorKind::Timeout => exit::TIMEOUT,
        ErrorKind::Incompatible => exit::PROTOCOL,
    })
}

/// Formats an error with its causes. Some errors already include their cause.
pub fn full_text(error: &anyhow::Error) -> String {
    let causes = error.chain().skip(1).map(ToString::to_string);
    causes.fold(error.to_string(), |text, cause| match text.contains(&cause) {
        true => text,
        false => format!("{text}: {cause}"),
    })
}
