//! The parts of the OCF Resource Agent API 1.1 shared by all agents: exit codes, exit reasons, parameters and
//! meta-attributes.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Write;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use cib_model::exit;
use cib_model::not_ready::{self, Lack};

use crate::metadata::Metadata;

/// Exit codes of the OCF Resource Agent API 1.1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub enum ExitCode {
    /// The action succeeded; for monitor: running (and, if promotable, unpromoted).
    Success = exit::OK,
    /// Generic failure; retrying may help.
    Generic = exit::ERROR,
    /// A parameter's value is wrong on this host.
    Arguments = exit::INVALID_PARAM,
    /// The action is not supported.
    Unimplemented = exit::UNIMPLEMENTED,
    /// Insufficient permissions.
    Permission = exit::INSUFFICIENT_PRIVILEGES,
    /// Required software is not installed on this host.
    NotInstalled = exit::NOT_INSTALLED,
    /// The configuration is wrong on every host.
    Configured = exit::NOT_CONFIGURED,
    /// Cleanly stopped.
    NotRunning = exit::NOT_RUNNING,
    /// Running in the promoted role.
    Promoted = exit::PROMOTED,
    /// Failed in the promoted role.
    FailedPromoted = exit::FAILED_PROMOTED,
}

impl ExitCode {
    /// The number to exit with.
    pub fn code(self) -> i32 {
        self as i32
    }
}

/// The result of an action that did not succeed.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: ExitCode,
    pub reason: Option<String>,
    /// Set if the cause is a condition of the host that may pass.
    pub lack: Option<Lack>,
}

impl Failure {
    pub fn new(code: ExitCode, reason: impl Display) -> Self {
        Self { code, reason: Some(reason.to_string()), lack: None }
    }

    /// A generic failure; retrying may help.
    pub fn generic(reason: impl Display) -> Self {
        Self::new(ExitCode::Generic, reason)
    }

    /// A result that is not an error and needs no reason, such as "not running".
    pub fn answer(code: ExitCode) -> Self {
        Self { code, reason: None, lack: None }
    }

    /// Attributes the failure to the host. The agent must implement [`not_ready::CHECK`].
    #[must_use]
    pub fn for_lack_of(self, lack: Lack) -> Self {
        Self { lack: Some(lack), ..self }
    }
}

/// Reports the resource's main process. The daemon watches it and triggers a monitor as soon as it exits.
pub fn name_process(pid: i32) {
    // Ignore a closed pipe.
    let _ = writeln!(std::io::stdout(), "pid={pid}");
}

/// The environment of an action. Parameters have the defaults given in the metadata.
pub struct Context {
    environment: BTreeMap<String, String>,
    metadata: &'static Metadata,
    action: String,
}

impl Context {
    pub fn new(
        environment: BTreeMap<String, String>,
        action: &str,
        metadata: &'static Metadata,
    ) -> Self {
        Self { environment, metadata, action: action.to_owned() }
    }

    /// An environment variable; an empty one counts as not set.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.environment.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A parameter's value, or its default from the metadata.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        debug_assert!(self.metadata.parameter(name).is_some(), "undeclared parameter {name}");
        self.variable(&format!("OCF_RESKEY_{name}")).or_else(|| {
            self.metadata.parameter(name).and_then(|p| p.default).filter(|text| !text.is_empty())
        })
    }

    /// A parameter that must be set.
    pub fn required(&self, name: &str) -> Result<&str, Failure> {
        self.parameter(name).ok_or_else(|| {
            Failure::new(ExitCode::Configured, format!("Required parameter {name} is not set"))
        })
    }

    /// A parsed parameter. An invalid value is a configuration error whose message names the expected `kind`.
    pub fn parsed<T: FromStr>(&self, name: &str, kind: &str) -> Result<Option<T>, Failure> {
        let Some(text) = self.parameter(name) else { return Ok(None) };
        text.trim()
            .parse()
            .map(Some)
            .map_err(|_| Failure::new(ExitCode::Configured, format!("{name}={text} is not {kind}")))
    }

    /// Like `parsed`, but falls back to the default, because `monitor` and `stop` accept invalid parameters.
    pub fn parsed_or_default<T: FromStr>(&self, name: &str) -> Option<T> {
        let given = self.parameter(name).and_then(|text| text.trim().parse().ok());
        let default = || self.metadata.parameter(name)?.default?.parse().ok();
        given.or_else(default)
    }

    /// A boolean parameter, in any of the usual spellings.
    pub fn flag(&self, name: &str) -> Result<bool, Failure> {
        let text = self.parameter(name).unwrap_or("false");
        cib_model::parse_bool(text.trim()).ok_or_else(|| {
            Failure::new(
                ExitCode::Configured,
                format!("{name}={text} is not valid: use true or false"),
            )
        })
    }

    /// Name of the resource, with the clone number if it has one.
    pub fn instance(&self) -> &str {
        self.variable("OCF_RESOURCE_INSTANCE").unwrap_or("undefined")
    }

    /// Whether this is a probe. The host may then lack everything that the resource needs.
    pub fn is_probe(&self) -> bool {
        self.action == "monitor"
            && self.variable("OCF_RESKEY_CRM_meta_interval").is_none_or(|text| text == "0")
    }

    /// The name of this node in the cluster, if the cluster has passed it.
    pub fn node(&self) -> Option<&str> {
        self.variable("OCF_RESKEY_CRM_meta_on_node")
    }

    /// See [`not_ready::PARAMETER`].
    pub fn earlier_lack(&self) -> Option<Lack> {
        Lack::parse(self.variable(&format!("OCF_RESKEY_{}", not_ready::PARAMETER))?)
    }

    /// The action's timeout.
    pub fn timeout(&self) -> Duration {
        let text = self.variable("OCF_RESKEY_CRM_meta_timeout");
        let milliseconds = text.and_then(|text| text.parse().ok()).unwrap_or(20_000);
        Duration::from_millis(milliseconds)
    }

    /// Whether an earlier stop has timed out, so that this one is to kill at once.
    pub fn is_forced_stop(&self) -> bool {
        self.variable(&format!("OCF_RESKEY_{}", cib_model::container::FORCED_STOP)).is_some()
    }

    /// How thorough `validate-all` and `monitor` should be (`OCF_CHECK_LEVEL`).
    pub fn check_level(&self) -> u32 {
        self.variable("OCF_CHECK_LEVEL").and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// The directory for state that must not survive a reboot.
    pub fn state_dir(&self) -> PathBuf {
        PathBuf::from(self.variable("HA_RSCTMP").unwrap_or("/run/resource-agents"))
    }

    /// The whole environment, sorted by name.
    pub fn environment(&self) -> &BTreeMap<String, String> {
        &self.environment
    }
}
