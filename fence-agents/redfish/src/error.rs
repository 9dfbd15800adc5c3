//! Errors, with actionable messages for administrators.

use std::time::Duration;

use fence_agents_power::Command;

/// Why a request could not be sent or was not executed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("BMC {address} is unreachable: {reason}; check its address, power and network")]
    Unreachable { address: String, reason: String },
    #[error(
        "no answer from BMC {address} to {request} within {:.1} s: check its power and network, and reset it \
         if it hangs",
        .waited.as_secs_f32()
    )]
    NoAnswer { address: String, request: String, waited: Duration },
    #[error(
        "the certificate of BMC {address} is not trusted ({reason}): install one in the BMC that an authority \
         has signed which this system trusts, or set ssl_insecure=1"
    )]
    Untrusted { address: String, reason: String },
    #[error(
        "no TLS connection with BMC {address}: {reason}; check ipport. The built-in agent needs TLS 1.2 or later with \
         ECDHE key exchange: enable that in the BMC, or use fence_redfish of the package fence-agents"
    )]
    Tls { address: String, reason: String },
    #[error(
        "BMC {address} has closed the connection without an answer to {request}: check ipport, and reset the \
         BMC if that persists"
    )]
    Closed { address: String, request: String },
    #[error("wrong password for user \"{user}\", or the user may not log in")]
    WrongPassword { user: String },
    #[error("user \"{user}\" may not do {request}: give the user the role Operator")]
    Forbidden { user: String, request: String },
    #[error("the BMC has nothing at {path}: check ip, redfish_uri and systems_uri")]
    NotFound { path: String },
    #[error("the BMC refused {request} with HTTP status {status}{message}")]
    Refused {
        request: String,
        status: u16,
        message: String,
        /// Whether the message indicates a temporary condition.
        is_temporary: bool,
        retry_after: Duration,
    },
    #[error("the BMC's answer to {request} is not valid: {reason}")]
    Invalid { request: String, reason: String },
    #[error(
        "BMC {address} refers to {to}, which is not followed because it would get the password: if that is \
         the BMC, set ip and ipport to it"
    )]
    Elsewhere { address: String, to: String },
    #[error(
        "it is not clear which system behind this BMC to fence: name it with systems_uri, or map the nodes to \
         the systems with pcmk_host_map. They are {systems}"
    )]
    Unclear { systems: String },
    #[error("there is no system behind this BMC")]
    NoSystem,
    #[error("the BMC says that the power is \"{state}\", which is neither on nor off")]
    UnknownState { state: String },
    #[error("the BMC cannot do \"{wanted}\" with this system: it only allows {allowed}")]
    NotAllowed { wanted: &'static str, allowed: String },
}

impl Error {
    /// See [`fence_agents_power::Device::retry_after`].
    pub(crate) fn retry_after(&self, command: Option<Command>) -> Option<Duration> {
        let Error::Refused { status, is_temporary, retry_after, .. } = self else { return None };
        let is_busy = match status {
            409 | 429 | 503 => true,
            // The command may have been executed.
            408 | 500 | 502 | 504 => command.is_none_or(Command::is_repeatable),
            // For a while after "power off", BMCs refuse "power on" with all kinds of messages.
            400 => *is_temporary || command == Some(Command::On),
            _ => false,
        };
        is_busy.then_some(*retry_after)
    }
}
