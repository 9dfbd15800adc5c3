//! Errors, with actionable messages for administrators.

use std::time::Duration;

use fence_agents_power::{Command, Refusal};

use crate::rakp::Privilege;

/// The name of the command that switches the power.
pub(crate) const CHASSIS_CONTROL: &str = "Chassis Control";

/// Why the communication with a BMC failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The address is wrong, or the network reports that it is unreachable.
    #[error(
        "BMC {address} is unreachable: {reason}; check its address, and that IPMI over LAN is enabled"
    )]
    Unreachable {
        /// The BMC's address and port.
        address: String,
        /// The reason reported by the system.
        reason: String,
    },
    /// There was no response: the BMC is off or frozen, or the network is broken.
    #[error(
        "no response from the BMC within {:.1} s while {during}: check its power and network, and that IPMI \
         over LAN is enabled. Reset it if it hangs",
        .waited.as_secs_f32()
    )]
    NoAnswer {
        /// The operation in progress.
        during: &'static str,
        waited: Duration,
    },
    #[error("wrong password for user \"{user}\" (or wrong BMC key)")]
    WrongPassword { user: String },
    /// The BMC has no such user.
    #[error("user \"{user}\" does not exist on the BMC, or may not log in over the LAN")]
    UnknownUser { user: String },
    /// The user lacks the required privilege.
    #[error("insufficient privilege: user \"{user}\" may not {what}")]
    InsufficientPrivilege {
        user: String,
        /// The rejected operation.
        what: String,
    },
    /// There is no common cipher suite.
    #[error("the BMC accepts none of the cipher suites {tried}; enable one of them on the BMC")]
    NoCipherSuite {
        /// Numbers of the suites that were offered.
        tried: String,
    },
    /// The BMC's maximum number of sessions is reached.
    #[error("the BMC has no free session: close other sessions, or wait until they expire")]
    NoFreeSession,
    /// The BMC refused a step of the login.
    #[error("the BMC refused {during} with status {status:#04x}")]
    Refused {
        during: &'static str,
        /// RMCP+ status code, IPMI 2.0 table 13-15.
        status: u8,
    },
    /// The BMC returned an error for a command.
    #[error("the BMC refused {command}: {} (completion code {code:#04x})", completion_text(*.code))]
    Completion {
        command: &'static str,
        /// IPMI completion code.
        code: u8,
    },
    /// A signed response is invalid.
    #[error("the BMC's response to {command} is malformed")]
    Malformed { command: &'static str },
    /// The BMC ended the session.
    #[error("the session with the BMC is closed")]
    Closed,
    /// The agent is being terminated.
    #[error("the request to the BMC was cancelled")]
    Cancelled,
    /// IPMI 2.0 does not support the configuration.
    #[error("{0}")]
    Unusable(String),
}

impl Error {
    /// Whether logging in again might help.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::NoAnswer { .. } | Self::Closed)
    }

    /// Whether the same request may succeed a moment later, and can be repeated. `command` is `None` for a request
    /// that only reads.
    pub(crate) fn is_busy(&self, command: Option<Command>) -> bool {
        match self {
            Self::NoFreeSession | Self::Completion { code: 0xc0 | 0xc4 | 0xd2, .. } => true,
            // The command may have been executed.
            Self::Completion { code: 0xc3 | 0xce, .. } => {
                command.is_none_or(Command::is_repeatable)
            }
            // The host is still being switched.
            Self::Completion { code: 0xd5, .. } => command.is_some_and(Command::is_repeatable),
            _ => false,
        }
    }

    /// What this error says about a power command.
    pub(crate) fn refusal(&self) -> Refusal {
        let Self::Completion { command: CHASSIS_CONTROL, code } = self else {
            return Refusal::NotExecuted;
        };
        match code {
            // "Not supported in the present state", an invalid parameter, or a code of this command.
            0xd5 | 0xc9 | 0xcc | 0x80..=0xbe => Refusal::WrongState,
            // A timeout within the BMC, no response from it, a vendor's code, or "unspecified".
            0xc3 | 0xce | 0x01..=0x7e | 0xff => Refusal::Unspecified,
            _ => Refusal::NotExecuted,
        }
    }

    pub(crate) fn privilege(user: &str, wanted: Privilege) -> Self {
        Self::InsufficientPrivilege {
            user: user.to_owned(),
            what: format!("log in with the privilege level \"{}\"", wanted.name()),
        }
    }
}

/// Describes a completion code (IPMI 2.0, table 5-2).
fn completion_text(code: u8) -> &'static str {
    match code {
        0xc0 => "busy",
        0xc1 | 0xc2 => "invalid command",
        0xc3 => "timed out",
        0xc4 => "out of space",
        0xcc => "invalid data",
        0xce | 0xd0..=0xd2 => "not ready",
        0xd3 => "destination unavailable",
        0xd4 => "insufficient privilege",
        0xd5 => "not supported in the present state",
        0xff => "unspecified error",
        _ => "error",
    }
}
