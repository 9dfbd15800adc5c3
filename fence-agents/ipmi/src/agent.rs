//! The fence agent, with the options, actions, output and exit codes of `fence_ipmilan`.
//!
//! Differences from `fence_ipmilan`:
//! - It always uses IPMI 2.0; `lanplus=0` and `auth` (IPMI 1.5) are ignored.
//! - `power_wait` defaults to 0 and `stonith_status_sleep` to 0.1 s, because the power state is polled until
//!   it matches. Both accept fractions.
//! - `method=cycle` succeeds only if the power was observed off; the BMC accepting the command is not
//!   sufficient.
//! - Bridging (`target`) is rejected, because ignoring it would fence the wrong machine.
//! - A reboot that leaves the host off is not reported as a reboot. It succeeds only when run by a cluster,
//!   for which the node is fenced.

mod description;
mod options;

use std::time::Duration;

use fence_agents_power::{Command, Device, Limit, Power};

use crate::chassis::ChassisControl;
use crate::client::{ClientConfig, Timing};
use crate::connection::Connection;
use crate::error::Error;
use crate::secret::Secret;
use description::AGENT;
use options::Options;

/// The names of the agent.
pub const NAMES: &[&str] = &["fence_ipmilan", "fence_systole_ipmi"];

/// Response timeout when run by a cluster. A dead BMC should not delay the next fencing level.
const SILENCE_UNDER_CLUSTER: Duration = Duration::from_secs(5);
/// Response timeout when timeouts are disabled. Over UDP, silence is the only sign of a dead BMC or a lost
/// session, so `ipmitool` also gives up regardless of `fence_ipmilan`'s timeouts.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Runs the agent as `name` with the command line `args` (without the name); with no arguments,
/// options are read from standard input. Returns the exit code: 0 success, 1 failure, and for
/// the action status 0 on, 2 off.
pub fn run(name: &str, args: &[String]) -> i32 {
    fence_agents_power::run(name, args, &AGENT, |given, limits, password| {
        let options = Options::read(given)?;
        let time = |limit: Limit| limit.time(Some(SILENCE_UNDER_CLUSTER)).unwrap_or(SILENCE_MAX);
        let timing = Timing {
            login_timeout: time(limits.login),
            command_timeout: time(limits.request),
            ..Timing::default()
        };
        let config = ClientConfig {
            user: options.username,
            password: Secret::new(&password[..]),
            bmc_key: options.bmc_key,
            suites: options.suites,
            privilege: options.privilege,
            timing,
        };
        Ok(RemoteBmc { host: options.ip, port: options.port, config, connection: None })
    })
}

/// A BMC. Logs in when needed, and again if the session is lost.
struct RemoteBmc {
    host: String,
    port: u16,
    config: ClientConfig,
    connection: Option<Connection>,
}

impl RemoteBmc {
    fn with<T>(
        &mut self,
        repeatable: bool,
        call: impl Fn(&mut Connection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if let Some(connection) = &mut self.connection {
            match call(connection) {
                // The BMC may have ended the session: log in and try again.
                Err(error) if error.is_transient() && repeatable => self.connection = None,
                other => return other,
            }
        }
        let mut connection = Connection::open(&self.host, self.port, self.config.clone())?;
        let result = call(&mut connection);
        self.connection = Some(connection);
        result
    }
}

impl Device for RemoteBmc {
    type Error = Error;

    fn power(&mut self) -> Result<Power, Error> {
        let is_on = self.with(true, Connection::chassis_status)?.power_on;
        Ok(if is_on { Power::On } else { Power::Off })
    }

    fn command(&mut self, command: Command) -> Result<(), Error> {
        let control = match command {
            Command::Off => ChassisControl::PowerDown,
            Command::On => ChassisControl::PowerUp,
            Command::Cycle => ChassisControl::PowerCycle,
            Command::Diagnostic => ChassisControl::Diagnostic,
        };
        self.with(command.is_repeatable(), |connection| connection.chassis_control(control))
    }

    fn system_uuid(&mut self) -> Result<Option<String>, Error> {
        self.with(true, Connection::system_uuid)
    }

    fn retry_after(error: &Error, command: Option<Command>) -> Option<Duration> {
        error.is_busy(command).then_some(Duration::ZERO)
    }
}
