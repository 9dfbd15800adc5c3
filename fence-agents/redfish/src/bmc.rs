//! A BMC as a device that switches the power of one system.

use fence_agents_power::{Command, Device, Limits, Logout, Power, Refusal, Retry};
use serde_json::{Value, json};

use crate::account;
use crate::client::Client;
use crate::error::Error;
use crate::options::Options;
use crate::system::{choose, link, only_host, power, reset, uuid};

/// The system behind a BMC.
pub(crate) struct Bmc {
    client: Client,
    /// The Redfish service root.
    root: String,
    /// The system's URI, once it is known.
    system: Option<String>,
    plug: Option<String>,
    is_mapped: bool,
    /// The task of the latest command, and the state that it should reach.
    task: Option<(String, Power)>,
}

impl Bmc {
    /// Does not connect yet.
    pub(crate) fn new(options: Options, limits: Limits, password: &[u8]) -> Result<Bmc, String> {
        let client = Client::new(&options, limits, password)?;
        let Options { root, system, plug, is_mapped, .. } = options;
        Ok(Bmc { client, root, system, plug, is_mapped, task: None })
    }

    fn uri(&mut self) -> Result<String, Error> {
        if let Some(uri) = &self.system {
            return Ok(uri.clone());
        }
        let root = self.client.get(&self.root)?;
        let usual = || format!("{}/Systems", self.root.trim_end_matches('/'));
        let systems = link(&root, "Systems").map_or_else(usual, str::to_owned);
        let systems = self.client.get_collection(&systems)?;
        let uri = match choose(&systems, self.plug.as_deref(), self.is_mapped) {
            Err(unclear @ Error::AmbiguousSystem { .. }) if !self.is_mapped => {
                only_host(&systems, |uri| self.client.get(uri))?.ok_or(unclear)?
            }
            chosen => chosen?,
        };
        self.system = Some(uri.clone());
        Ok(uri)
    }

    fn read(&mut self) -> Result<(String, Value), Error> {
        let uri = self.uri()?;
        let system = self.client.get(&uri)?;
        Ok((uri, system))
    }
}

impl Device for Bmc {
    type Error = Error;

    fn power(&mut self) -> Result<Power, Error> {
        let power = power(&self.read()?.1);

        // Only the reading confirms a command. The task can just explain why it has had no effect.
        if let Some((task, goal)) = self.task.take()
            && power != goal
        {
            match self.client.failure_of_task(&task) {
                Some(message) => {
                    eprintln!("the BMC accepted the command, but its task has failed{message}")
                }
                None => self.task = Some((task, goal)),
            }
        }
        Ok(power)
    }

    fn check(&mut self) -> Result<Option<Power>, Error> {
        match self.power() {
            // A monitor applies to the whole device and names no node.
            Err(Error::AmbiguousSystem { .. }) if self.plug.is_none() => Ok(None),
            result => result.map(Some),
        }
    }

    fn ensure_may_switch(&mut self) -> Result<(), Error> {
        if account::is_read_only(&mut self.client, &self.root) {
            return Err(Error::ReadOnly { user: self.client.user().to_owned() });
        }
        Ok(())
    }

    fn command(&mut self, command: Command) -> Result<(), Error> {
        let (uri, system) = self.read()?;
        let (target, name) = reset(&uri, &system, command);
        self.task = None;
        let task =
            self.client.post(&target, &json!({"ResetType": name}), command.is_repeatable())?;

        let goal = match command {
            Command::Off => Some(Power::Off),
            Command::On => Some(Power::On),
            Command::Cycle | Command::Diagnostic => None,
        };
        self.task = task.zip(goal);
        Ok(())
    }

    fn system_uuid(&mut self) -> Result<Option<String>, Error> {
        Ok(uuid(&self.read()?.1))
    }

    fn retry(error: &Error, command: Option<Command>) -> Option<Retry> {
        error.retry(command)
    }

    fn spare_logins(&mut self) {
        self.client.spare_logins();
    }

    fn obstacle(error: &Error) -> Option<fence_agents_power::Obstacle> {
        match error {
            Error::WrongPassword { .. } => Some(fence_agents_power::Obstacle::RejectedLogin),
            Error::Untrusted { .. } => Some(fence_agents_power::Obstacle::UntrustedCertificate),
            _ => None,
        }
    }

    fn refusal(error: &Error) -> Refusal {
        error.refusal()
    }

    fn logout(&self) -> Logout {
        self.client.logout()
    }
}
