//! Errors, with actionable messages for administrators.

use std::time::Duration;

use fence_agents_power::{Command, Refusal, Retry};

/// What the message ids in a BMC's error say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Busy,
    WrongState,
    Denied,
    PasswordChange,
    Licence,
    Other,
}

impl Condition {
    /// For a request that was forbidden.
    fn remedy(self) -> &'static str {
        match self {
            Condition::PasswordChange => {
                "the password must be changed first: log in to the BMC's web interface"
            }
            Condition::Licence => "the BMC lacks a licence for Redfish: activate one, or use IPMI",
            Condition::Denied => "give the user the role Operator",
            _ => {
                "give the user the role Operator, change an initial password, and check the BMC's licence"
            }
        }
    }
}

/// Why a request could not be sent or was not executed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("BMC {address} is unreachable: {reason}; check its address, power and network")]
    Unreachable { address: String, reason: String },
    #[error(
        "no response from BMC {address} to {request} within {:.1} s: check its power and network, and \
         reset it if it hangs",
        .waited.as_secs_f32()
    )]
    NoResponse { address: String, request: String, waited: Duration },
    #[error(
        "the certificate of BMC {address} is not trusted ({reason}): if the BMC shows the same fingerprint, run \
         'systole stonith update {device} {pin}'"
    )]
    Untrusted { address: String, reason: String, device: String, pin: String },
    #[error(
        "BMC {address} cannot prove that the certificate is its own ({reason}): give it an X.509 v3 certificate \
         with at least 2048 bits, or remove ssl_fingerprint and set ssl_insecure=1"
    )]
    Unverifiable { address: String, reason: String },
    #[error(
        "TLS connection to BMC {address} failed: {reason}; check ipport. The built-in agent needs TLS 1.3, \
         or TLS 1.2 with ECDHE and either AES-GCM or ChaCha20; it has no CBC ciphers and no RSA key \
         exchange. Enable such a cipher on the BMC, or use fence_systole_ipmi, or fence_redfish from \
         the fence-agents package"
    )]
    Tls { address: String, reason: String },
    #[error(
        "BMC {address} closed the connection without responding to {request}: check ipport, and reset the \
         BMC if the problem persists"
    )]
    Closed { address: String, request: String },
    /// `message` has the BMC's own words, after a colon.
    #[error("wrong password for user \"{user}\", or the user is locked or may not log in{message}")]
    WrongPassword { user: String, message: String },
    #[error("permission denied for user \"{user}\" on {request}{message}; {}", .condition.remedy())]
    Forbidden { user: String, request: String, message: String, condition: Condition },
    #[error(
        "user \"{user}\" has the role ReadOnly, and may not switch the power: give it the role Operator"
    )]
    ReadOnly { user: String },
    #[error("{path} was not found on the BMC: check ip, redfish_uri and systems_uri")]
    NotFound { path: String },
    #[error("the BMC refused {request} with HTTP status {status}{message}")]
    Refused {
        request: String,
        /// Whether the request was a power command.
        is_action: bool,
        status: u16,
        message: String,
        condition: Condition,
        retry_after: Duration,
    },
    #[error("the BMC's response to {request} is not valid: {reason}")]
    Invalid { request: String, reason: String },
    #[error(
        "BMC {address} refers to {to}, which is not followed to avoid disclosing the password: if that \
         address is the BMC, set ip and ipport to it"
    )]
    Elsewhere { address: String, to: String },
    #[error(
        "cannot determine which system of this BMC to fence: set systems_uri, or map the nodes to the \
         systems with pcmk_host_map. Available systems: {systems}"
    )]
    AmbiguousSystem { systems: String },
    #[error("the BMC manages no systems")]
    NoSystem,
    #[error("the BMC supports neither basic authentication nor sessions: enable one of them")]
    NoAuthentication,
    #[error("the request to the BMC was cancelled")]
    Cancelled,
}

impl Error {
    /// See [`fence_agents_power::Device::retry`].
    pub(crate) fn retry(&self, command: Option<Command>) -> Option<Retry> {
        let Error::Refused { status, condition, retry_after, .. } = self else { return None };
        let is_busy = match status {
            409 | 429 | 503 => true,
            // The command may have been executed.
            408 | 500 | 502 | 504 => command.is_none_or(Command::is_repeatable),
            400 if matches!(condition, Condition::Busy | Condition::WrongState) => true,
            // For a while after "power off", BMCs refuse "power on" with all kinds of messages.
            400 => command == Some(Command::On),
            _ => false,
        };
        is_busy.then_some(Retry::After(*retry_after))
    }

    /// What this error says about a power command.
    pub(crate) fn refusal(&self) -> Refusal {
        let Error::Refused { is_action: true, status, condition, .. } = self else {
            return Refusal::NotExecuted;
        };
        match (status, condition) {
            (_, Condition::Busy | Condition::Denied) => Refusal::NotExecuted,
            (400 | 409, _) | (_, Condition::WrongState) => Refusal::WrongState,
            (500 | 502 | 504, _) => Refusal::Unspecified,
            _ => Refusal::NotExecuted,
        }
    }
}
