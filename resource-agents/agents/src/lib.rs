//! The native OCF agents: vip, process, dummy, stateful. The public modules are shared with the agents `container`,
//! `postgresql` and `volume`, which are in the directories of their workloads.
//!
//! Each call of an agent is a separate process with the interface of the OCF Resource Agent API
//! 1.1: the action is the first argument, parameters are `OCF_RESKEY_*` variables, the result is
//! the exit code and a line `ocf-exit-reason:...` on standard error. All agents are in one
//! executable; the name by which it is started (`.../resource.d/systole/vip`) selects the agent.
//!
//! [`Watcher`] is the part of `vip` that runs in the daemon, on every node.
//!
//! Invariants:
//! - every action is idempotent: starting a running resource and stopping a stopped one succeed;
//! - `monitor` reports "running" and "not running" only after checking;
//! - `stop` succeeds only after checking that the resource is gone;
//! - `monitor` and `stop` accept invalid parameters: a resource that cannot have been started with
//!   them is not running (if a stop failed because of a typo, the node would be fenced);
//! - a parameter is never executed by a shell unless its description says so.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

pub mod ask;
pub mod client;
pub mod container_spec;
mod copy_links;
mod dummy;
pub mod http;
pub mod metadata;
pub mod ocf;
pub mod overload;
mod process;
mod process_keeper;
mod process_scope;
pub mod process_tree;
mod process_user;
pub mod statefile;
mod stateful;
mod vip;

pub use copy_links::ensure_self_contained;
pub use ocf::ExitCode;
pub use vip::frame::transport_checksum;
pub use vip::own::{adopt_address, needed_address, node_address};
pub use vip::watch::{Fault, Findings, Watcher};

use std::collections::BTreeMap;
use std::path::Path;

use cib_model::not_ready::CHECK;
use metadata::Metadata;
use ocf::{Context, Failure};

/// The provider of the agents: `ocf:systole:NAME`.
pub const PROVIDER: &str = "systole";

/// The agents of the provider, which are installed as `resource.d/systole/NAME`.
const NAMES: [&str; 7] =
    ["vip", "container", "dummy", "postgresql", "process", "stateful", "volume"];

/// One agent.
pub struct Agent {
    pub metadata: &'static Metadata,
    /// Actions that only Systole itself calls, and that the metadata does not list.
    pub internal: &'static [&'static str],
    /// Executes an action.
    pub act: fn(&Context, &str) -> Result<(), Failure>,
}

/// The agents in this crate.
const AGENTS: &[Agent] = &[
    Agent { metadata: &vip::METADATA, internal: &[CHECK], act: vip::act },
    Agent { metadata: &client::METADATA, internal: client::ACTIONS, act: client::act },
    Agent { metadata: &dummy::METADATA, internal: &[], act: dummy::act },
    Agent { metadata: &process::METADATA, internal: &[CHECK], act: process::act },
    Agent { metadata: &stateful::METADATA, internal: &[], act: stateful::act },
];

/// Names of all agents of the provider.
pub fn names() -> impl Iterator<Item = &'static str> {
    NAMES.into_iter()
}

/// The agent to run if the executable was started as `path`. Only paths in the provider's directory count, so
/// an unrelated program called `dummy` does not match.
pub fn name_from_path(path: &Path) -> Option<&'static str> {
    if path.parent()?.file_name()? != PROVIDER {
        return None;
    }
    let called = path.file_name()?;
    names().find(|name| called == *name)
}

/// Runs the agent `name` with `args` (the action first) in this process's environment. The agent is one of this crate,
/// or one of `others`. Returns the OCF exit code.
pub fn run(name: &str, args: &[String], others: &[Agent]) -> i32 {
    let Some(agent) = AGENTS.iter().chain(others).find(|agent| agent.metadata.name == name) else {
        eprintln!("ocf-exit-reason:Unknown agent {name}");
        return ExitCode::NotInstalled.code();
    };

    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    agent.run(args.first().map_or("", String::as_str), environment).code()
}

/// Validates parameters without starting a process, which makes it cheap enough for all resources of a CIB.
/// `environment` has the variables that a call of the agent would get. Returns `None` if the agent is not in this
/// crate.
pub fn validate(name: &str, environment: BTreeMap<String, String>) -> Option<Result<(), Failure>> {
    let agent = AGENTS.iter().find(|agent| agent.metadata.name == name)?;
    Some(agent.validate(environment))
}

impl Agent {
    /// As [`validate`], for this agent.
    ///
    /// # Errors
    /// If the parameters are not valid.
    pub fn validate(&self, environment: BTreeMap<String, String>) -> Result<(), Failure> {
        const ACTION: &str = "validate-all";
        (self.act)(&Context::new(environment, ACTION, self.metadata), ACTION)
    }

    /// Runs one action, and prints its exit reason.
    pub fn run(&self, action: &str, environment: BTreeMap<String, String>) -> ExitCode {
        match action {
            "meta-data" | "metadata" => {
                print(&self.metadata.to_xml());
                return ExitCode::Success;
            }
            "usage" | "help" | "--help" | "-h" => {
                print(&format!("{}\n", self.metadata.usage()));
                return ExitCode::Success;
            }
            _ => {}
        }
        if !self.metadata.supports(action) && !self.internal.contains(&action) {
            eprintln!("{}", self.metadata.usage());
            return ExitCode::Unimplemented;
        }

        let context = Context::new(environment, action, self.metadata);
        match (self.act)(&context, action) {
            Ok(()) => ExitCode::Success,
            // The readiness check runs periodically, and would fill the log with the same reason.
            Err(failure) if action == CHECK => failure.code,
            Err(failure) => {
                if let Some(lack) = failure.lack {
                    print(&lack.line());
                }
                if let Some(reason) = &failure.reason {
                    eprintln!("ocf-exit-reason:{}", reason.replace('\n', " "));
                }
                failure.code
            }
        }
    }
}

/// Prints `text`, ignoring a closed pipe.
pub fn print(text: &str) {
    use std::io::Write;
    let _ = std::io::stdout().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests;
