//! The fence agent, with the options, actions, output and exit codes of `fence_ipmilan`.
//!
//! Differences from `fence_ipmilan`:
//! - It always uses IPMI 2.0; `lanplus=0` and `auth` (IPMI 1.5) are ignored.
//! - The power-off is sent even if the BMC reports that the host is off.
//! - `stonith_status_sleep` defaults to 0.1 s. It and `power_wait` accept fractions.
//! - `method=cycle` succeeds only if the power was observed off, and otherwise powers off and on; the BMC
//!   accepting the command is not sufficient.
//! - Only cipher suites that sign each packet are supported: 2, 3 and 17.
//! - A reboot that leaves the host off is not reported as a reboot. It succeeds only when run by a cluster,
//!   for which the node is fenced.

mod description;
mod options;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fence_agents_power::{Command, Device, Limit, Logout, Power, Refusal, Retry};

use crate::chassis::ChassisControl;
use crate::client::{ClientConfig, Level, Timing};
use crate::connection::Connection;
use crate::error::Error;
use crate::rakp::Privilege;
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
            spares_logins: false,
        };
        Ok(RemoteBmc {
            host: options.ip,
            port: options.port,
            target: options.target,
            config,
            session: Arc::default(),
        })
    })
}

/// A BMC. Logs in when needed, and again if the session is lost.
struct RemoteBmc {
    host: String,
    port: u16,
    target: Option<u8>,
    config: ClientConfig,
    session: Arc<Session>,
}

/// The session, which another thread ends if the agent is terminated.
#[derive(Default)]
struct Session {
    /// Locked during each request, including its login.
    connection: Mutex<Option<Connection>>,
    is_cancelled: Arc<AtomicBool>,
}

impl Session {
    fn lock(&self) -> MutexGuard<'_, Option<Connection>> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn end(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        *self.lock() = None;
    }
}

impl RemoteBmc {
    fn log_in(&self, level: Level) -> Result<Connection, Error> {
        let is_cancelled = Arc::clone(&self.session.is_cancelled);
        Connection::open_cancellable(
            &self.host,
            self.port,
            self.config.clone(),
            level,
            is_cancelled,
        )
    }

    /// Reads the state before the privilege level is raised, so that "off" takes one round trip less. Returns `None`
    /// if there is a session already, or if the BMC refuses or ignores the request at that level.
    fn power_during_login(&self) -> Result<Option<Power>, Error> {
        let mut slot = self.session.lock();
        if slot.is_some() || self.target.is_some() {
            return Ok(None);
        }

        let mut connection = self.log_in(Level::Initial)?;
        let status = connection.chassis_status().ok();
        let power = status.map(|status| if status.power_on { Power::On } else { Power::Off });

        if power != Some(Power::Off) && connection.is_open() {
            connection.raise_privilege()?;
            *slot = Some(connection);
        }
        Ok(power)
    }

    /// Makes a request, after a login if there is no session.
    fn with<T>(&self, call: impl Fn(&mut Connection) -> Result<T, Error>) -> Result<T, Error> {
        let mut slot = self.session.lock();
        let mut connection = match slot.take() {
            Some(connection) => connection,
            None => self.log_in(Level::Requested)?,
        };

        connection.bridge_to(self.target);
        let result = call(&mut connection);
        if connection.is_open() {
            *slot = Some(connection);
        }
        result
    }
}

impl Drop for RemoteBmc {
    fn drop(&mut self) {
        self.session.end();
    }
}

impl Device for RemoteBmc {
    type Error = Error;

    fn power(&mut self) -> Result<Power, Error> {
        // A lost session is not hidden from the caller: it may mean that the BMC has restarted.
        let is_on = self.with(Connection::chassis_status)?.power_on;
        Ok(if is_on { Power::On } else { Power::Off })
    }

    fn status(&mut self) -> Result<Power, Error> {
        match self.power_during_login()? {
            Some(power) => Ok(power),
            None => self.power(),
        }
    }

    fn ensure_may_switch(&mut self) -> Result<(), Error> {
        // The login has shown that the BMC grants the requested level.
        match self.config.privilege {
            Privilege::Operator | Privilege::Administrator => Ok(()),
            Privilege::Callback | Privilege::User => Err(Error::InsufficientPrivilege {
                user: self.config.user.clone(),
                what: "switch the power with this privlvl: set privlvl=operator".to_owned(),
            }),
        }
    }

    fn command(&mut self, command: Command) -> Result<(), Error> {
        let control = match command {
            Command::Off => ChassisControl::PowerDown,
            Command::On => ChassisControl::PowerUp,
            Command::Cycle => ChassisControl::PowerCycle,
            Command::Diagnostic => ChassisControl::Diagnostic,
        };
        let had_session = self.session.lock().is_some();
        let send = || self.with(|connection| connection.chassis_control(control));
        match send() {
            // The BMC may have ended the session: log in and try again.
            Err(error) if had_session && error.is_transient() && command.is_repeatable() => send(),
            result => result,
        }
    }

    fn system_uuid(&mut self) -> Result<Option<String>, Error> {
        self.with(Connection::system_uuid)
    }

    fn retry(error: &Error, command: Option<Command>) -> Option<Retry> {
        match error {
            Error::NoFreeSession => Some(Retry::Promptly),
            _ => error.is_busy(command).then_some(Retry::After(Duration::ZERO)),
        }
    }

    fn spare_logins(&mut self) {
        self.config.spares_logins = true;
    }

    fn obstacle(error: &Error) -> Option<fence_agents_power::Obstacle> {
        let is_rejection = matches!(error, Error::WrongPassword { .. } | Error::UnknownUser { .. });
        is_rejection.then_some(fence_agents_power::Obstacle::RejectedLogin)
    }

    fn refusal(error: &Error) -> Refusal {
        error.refusal()
    }

    fn logout(&self) -> Logout {
        let session = Arc::clone(&self.session);
        Box::new(move || session.end())
    }
}
