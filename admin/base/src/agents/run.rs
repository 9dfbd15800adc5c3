//! Runs agents on this machine without the cluster: for their metadata, for validation, and for
//! `crm_resource --force-*`.

use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crm_executor::environment::{self, NATIVE_PROVIDER, OCF_ROOT, exit_reason};
use crm_executor::{Outcome, Status};

use super::synthetic::{init_script_metadata, unit_metadata};
use super::{Agent, INIT, is_plain};
use crate::child::{self, ChildOutput};
use crate::{devices, exit};

/// Timeout for metadata and validation.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
const METADATA_MAX: usize = 1 << 20;

/// The agent `ocf:pacemaker:remote` is built into the daemon, so this metadata is built in as well.
const REMOTE: &str = include_str!("remote.xml");

/// The built-in agents, each with its own metadata, since an installed agent may have the same name.
///
/// # Errors
/// If this program cannot be executed.
pub fn built_in() -> std::io::Result<Vec<(Agent, String)>> {
    let ocf_names = super::sorted_unique(super::native().collect());
    let ocf = ocf_names
        .iter()
        .map(String::as_str)
        .map(|name| ("ocf", name, vec!["agent", name, "meta-data"]));
    let is_ours = |name: &&str| name.starts_with("fence_systole_") || *name == "fence_watchdog";
    let fence = crm_fencer::BUILT_IN.into_iter().filter(is_ours);
    let fence = fence.map(|name| ("stonith", name, vec![name, "-o", "metadata"]));
    let described = ocf.chain(fence).map(|(class, name, words)| {
        let provider = (class == "ocf").then(|| NATIVE_PROVIDER.to_owned());
        let agent = Agent { class: class.to_owned(), provider, name: name.to_owned() };
        Ok((agent, ask(Command::new("/proc/self/exe").args(words))?))
    });
    described.collect()
}

fn ocf_command(provider: &str, name: &str, action: &str) -> Command {
    let path = environment::ocf_path(provider, name);
    let mut command = if path.exists() || provider != NATIVE_PROVIDER {
        Command::new(&path)
    } else {
        let mut command = Command::new(devices::program());
        command.args(["agent", name]);
        command
    };
    command.arg(action).env("OCF_ROOT", OCF_ROOT);
    command
}

/// The output of a command, limited in size and time.
fn ask(command: &mut Command) -> std::io::Result<String> {
    let ChildOutput { status, mut stdout, .. } = child::run(command, "", Some(QUERY_TIMEOUT))?;
    stdout.truncate(stdout.floor_char_boundary(METADATA_MAX));
    status
        .map(|_| stdout)
        .ok_or_else(|| std::io::Error::new(ErrorKind::TimedOut, "the agent timed out"))
}

/// Why an agent gave no metadata.
#[derive(Debug)]
pub struct NoMetadata {
    pub reason: String,
    /// It may still have some.
    pub has_timed_out: bool,
}

impl Agent {
    /// The metadata of any agent, including units and init scripts.
    ///
    /// # Errors
    /// As [`Agent::metadata`].
    pub fn any_metadata(&self) -> Result<String, String> {
        match Service::of(&self.class, &self.name) {
            Some(Service::Script(_)) => init_script_metadata(&self.name),
            Some(Service::Unit(unit)) => {
                let missing = || format!("systemd unit {unit} does not exist on this host");
                let file = self.unit_file().ok_or_else(missing)?;
                let text = common_fs::bounded::read(&file, common_fs::SETTINGS_MAX)
                    .map_err(|error| format!("{}: {error}", file.display()))?;
                Ok(unit_metadata(&self.name, &unit, &String::from_utf8_lossy(&text)))
            }
            None => self.metadata().map_err(|error| error.reason),
        }
    }

    /// The metadata that the agent prints; units and init scripts print none.
    ///
    /// # Errors
    /// If the agent cannot be executed, times out, or prints nothing.
    pub fn metadata(&self) -> Result<String, NoMetadata> {
        if self.to_string() == "ocf:pacemaker:remote" {
            return Ok(REMOTE.to_owned());
        }
        let failed = |why: &dyn std::fmt::Display| NoMetadata {
            reason: format!("{self} has no usable metadata: {why}"),
            has_timed_out: false,
        };
        let mut command = match (self.class.as_str(), self.provider.as_deref()) {
            ("ocf", Some(provider)) if is_plain(provider) && is_plain(&self.name) => {
                ocf_command(provider, &self.name, "meta-data")
            }
            ("stonith", _) => {
                let mut command = devices::command(&self.name)
                    .map_err(|error| NoMetadata { reason: error.text, has_timed_out: false })?;
                command.args(["-o", "metadata"]);
                command
            }
            _ => return Err(failed(&"this agent class does not provide metadata")),
        };
        let text = ask(&mut command).map_err(|error| NoMetadata {
            has_timed_out: error.kind() == ErrorKind::TimedOut,
            ..failed(&error)
        })?;
        match text.contains("<resource-agent") {
            true => Ok(text),
            false => Err(failed(&"the agent printed no metadata")),
        }
    }

    /// Validates parameters with a built-in agent, without host-specific checks. Other agents are skipped,
    /// because their validation varies and may be slow.
    ///
    /// # Errors
    /// The agent's error message.
    pub fn validate(&self, params: &[(String, String)]) -> Result<(), String> {
        if self.class == "stonith" {
            return devices::validate(&self.name, params, QUERY_TIMEOUT);
        }

        let is_native = self.provider.as_deref() == Some(NATIVE_PROVIDER)
            && super::native().any(|name| name == self.name);
        match is_native.then(|| self.native_objection(params)).flatten() {
            Some((exit::INVALID_PARAM | exit::NOT_CONFIGURED, reason)) => Err(reason),
            _ => Ok(()),
        }
    }

    /// The exit status and reason of a built-in agent's failed validation. Only the agents of databases
    /// and volumes need a process for that.
    fn native_objection(&self, params: &[(String, String)]) -> Option<(i32, String)> {
        let identity = environment::identity("test", NATIVE_PROVIDER, &self.name);
        let identity = identity.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let own = params.iter().map(|(name, value)| (format!("OCF_RESKEY_{name}"), value.clone()));

        let variables = own.chain(identity).collect();
        let container = application_container::AGENT;
        let in_process = if self.name == container.metadata.name {
            Some(container.validate(variables))
        } else {
            resource_agents_agents::validate(&self.name, variables)
        };
        if let Some(result) = in_process {
            let failure = result.err()?;
            return Some((failure.code.code(), failure.reason?.replace('\n', " ")));
        }
        let done = self.validate_all(params)?;
        Some((done.code()?, exit_reason(&done.stderr)?.to_owned()))
    }

    /// The missing local dependency that the agent reports for this resource, if any.
    pub fn lacks(&self, params: &[(String, String)]) -> Option<String> {
        let done =
            self.validate_all(params).filter(|done| done.code() == Some(exit::NOT_INSTALLED))?;
        Some(
            exit_reason(&done.stderr).unwrap_or("a required component is not installed").to_owned(),
        )
    }

    fn validate_all(&self, params: &[(String, String)]) -> Option<ChildOutput> {
        self.provider.as_ref().filter(|_| self.class == "ocf")?;
        let mut command = self.command("validate-all", "test", params)?;
        child::run(&mut command, "", Some(QUERY_TIMEOUT)).ok()
    }

    /// The command for an action on a resource; `None` if this kind of agent has no such action.
    pub fn command(
        &self,
        action: &str,
        resource: &str,
        params: &[(String, String)],
    ) -> Option<Command> {
        let provider = self.provider.as_deref().unwrap_or("heartbeat");
        let mut command = match Service::of(&self.class, &self.name) {
            _ if self.name.contains('/') || provider.contains('/') => return None,
            Some(service) if ["start", "stop", "monitor"].contains(&action) => {
                service.command(action)
            }
            None if self.class == "ocf" => ocf_command(provider, &self.name, action),
            _ => return None,
        };
        command.envs(environment::identity(resource, provider, &self.name));
        command.envs(params.iter().map(|(name, value)| (format!("OCF_RESKEY_{name}"), value)));
        Some(command)
    }

    /// Asks the agent whether a resource runs on this host, as the daemon would.
    pub fn probe(&self, resource: &str, params: &[(String, String)], timeout: Duration) -> Outcome {
        let missing =
            |reason: String| Outcome::broken(Status::NotInstalled, exit::NOT_INSTALLED, reason);
        let Some(mut command) = self.command("monitor", resource, params) else {
            return missing(format!("{self} cannot be probed"));
        };
        // The agent's children are killed with it after a timeout.
        command.process_group(0);

        match child::run(&mut command, "", Some(timeout)) {
            Err(error) => missing(format!("cannot run {self}: {error}")),
            Ok(done) => match done.code() {
                Some(status) => {
                    let reason = exit_reason(&done.stderr).unwrap_or_default();
                    Outcome::broken(Status::Done, self.ocf_code("monitor", status), reason)
                }
                None => {
                    let reason = format!("it did not end within {} s", timeout.as_secs());
                    Outcome::broken(Status::TimedOut, exit::ERROR, reason)
                }
            },
        }
    }

    /// The OCF code for an exit status of [`Agent::command`].
    pub fn ocf_code(&self, action: &str, status: i32) -> i32 {
        Service::of(&self.class, &self.name)
            .map_or(status, |service| service.status(action, status))
    }
}

/// A non-OCF service that is used as an agent.
enum Service {
    Script(PathBuf),
    Unit(String),
}

impl Service {
    fn of(class: &str, name: &str) -> Option<Service> {
        let script = Path::new(INIT).join(name);
        match class {
            "lsb" => Some(Service::Script(script)),
            "service" if script.exists() => Some(Service::Script(script)),
            "service" | "systemd" => Some(Service::Unit(cib_model::unit_name(name))),
            _ => None,
        }
    }

    fn command(&self, action: &str) -> Command {
        match self {
            Service::Script(path) => {
                let mut command = Command::new(path);
                command.arg(if action == "monitor" { "status" } else { action });
                command
            }
            Service::Unit(unit) => {
                let mut command = Command::new("systemctl");
                let verb = if action == "monitor" { "is-active" } else { action };
                command.args([verb, "--", unit]);
                command
            }
        }
    }

    /// Maps an exit status to OCF.
    fn status(&self, action: &str, code: i32) -> i32 {
        match (self, action, code) {
            // There is no such unit.
            (Service::Unit(_), "monitor", 4) | (Service::Unit(_), _, 5) => exit::NOT_INSTALLED,
            (Service::Unit(_), "start" | "stop", 1..) => exit::ERROR,
            // The other statuses of systemctl are those of an init script.
            _ => environment::code_of_init_script(action, code),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_exit_status_maps_to_ocf() {
        let status = |class: &str, action: &str, codes: [i32; 4]| {
            let service = Service::of(class, "web").unwrap();
            codes.map(|code| service.status(action, code))
        };
        assert_eq!(status("systemd", "monitor", [0, 3, 4, 1]), [0, 7, 5, 7]);
        assert_eq!(status("systemd", "start", [0, 1, 4, 5]), [0, 1, 1, 5]);
        assert_eq!(status("lsb", "monitor", [0, 1, 3, 4]), [0, 7, 7, 1]);
        assert_eq!(status("lsb", "stop", [0, 1, 3, 4]), [0, 1, 3, 4]);
    }

    #[test]
    fn missing_agent_or_empty_metadata_is_an_error() {
        assert!(ask(&mut Command::new("/no/such/agent")).is_err());
        let mut echo = Command::new("/bin/sh");
        echo.args(["-c", "echo hello"]);
        assert_eq!(ask(&mut echo).ok().as_deref(), Some("hello\n"));
    }
}
