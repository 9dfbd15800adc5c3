//! Checks and their verdicts.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::net::IpAddr;

use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Agent, Outcome, Status, code};
use fnv::FnvHasher;
use serde::{Deserialize, Serialize};

/// Maximum number of checks per node. Further checks are not run.
pub const CHECKS_MAX: usize = 20_000;

/// Maximum length of a verdict's reason, in bytes.
const REASON_MAX: usize = 300;
/// `OCF_ERR_PERM`.
const NO_PERMISSION: i32 = 4;

/// Something that a resource needs on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Requirement {
    /// A remote node meets this requirement. The member that is connected to the node asks it.
    Remote { node: String, requirement: Box<Requirement> },
    /// The agent, init script or systemd unit is installed.
    Agent(Agent),
    /// An executable file exists at this absolute path.
    Program(String),
    /// A file or device exists at this absolute path.
    Path(String),
    /// The network interface is up and has a carrier.
    Interface(String),
    /// The container runtime is installed and has the image.
    Image { runtime: String, image: String, may_pull: bool },
    /// The agent's `validate-all` succeeds.
    Valid { agent: Agent, resource: String, params: Vec<(String, String)> },
    /// This container runtime answers.
    Engine(String),
    /// This container runtime has room for its images and containers. A failure is only a warning.
    EngineStore(String),
    /// The host has what this systemd unit needs: its programs, accounts, files and required units. Files in the
    /// directories `provided` are expected to appear when other resources start.
    Unit { name: String, provided: Vec<String> },
    /// A server can listen on this address.
    Address(IpAddr),
    /// A server's own test of its configuration succeeds. The first of the programs that exists runs it.
    SyntaxTest { programs: Vec<String>, arguments: Vec<String> },
    /// Compose runs no container of these applications. This and the next one keep no resource off the node.
    NoCompose { runtime: String, applications: BTreeSet<String> },
    /// These networks have only the containers of bundles, and those with the names in `own`.
    NoOutsider { runtime: String, networks: BTreeSet<String>, own: BTreeSet<String> },
}

/// A test of one requirement. Resources with the same requirement share a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub requirement: Requirement,
    /// False if a resource that is not active on this node may provide what is missing.
    pub is_conclusive: bool,
    /// For an inconclusive check: each node and resource whose earlier start would otherwise excuse a failure.
    pub excused_by: Vec<(String, String)>,
}

/// A hash of a [`Check`], so that a result never applies to a changed definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CheckId(u64);

/// FNV-1a, because nodes and tools of different builds must compute the same hash.
pub struct Fingerprint(u64);

impl Default for Fingerprint {
    fn default() -> Fingerprint {
        Fingerprint::new()
    }
}

impl Fingerprint {
    pub fn new() -> Fingerprint {
        Fingerprint(FnvHasher::default().finish())
    }

    pub fn add(&mut self, fields: &[&str]) {
        let mut hasher = FnvHasher::with_key(self.0);
        for field in fields {
            hasher.write(field.as_bytes());
            hasher.write(&[0]);
        }
        self.0 = hasher.finish();
    }

    pub fn finish(self) -> u64 {
        self.0
    }
}

impl Check {
    pub fn conclusive(requirement: Requirement) -> Check {
        Check { requirement, is_conclusive: true, excused_by: Vec::new() }
    }

    pub fn id(&self) -> CheckId {
        let mut fingerprint = Fingerprint::new();
        let mut add = |fields: &[&str]| fingerprint.add(fields);
        let flag = |is_set: bool| if is_set { "1" } else { "0" };
        add(&[flag(self.is_conclusive)]);
        match &self.requirement {
            Requirement::Remote { node, requirement } => {
                let there = Check { requirement: Requirement::clone(requirement), ..self.clone() };
                add(&["remote", node, &there.id().0.to_string()]);
            }
            Requirement::Agent(agent) => add(&["agent", &agent.to_string()]),
            Requirement::Program(path) => add(&["program", path]),
            Requirement::Path(path) => add(&["path", path]),
            Requirement::Interface(name) => add(&["interface", name]),
            Requirement::Engine(runtime) => add(&["engine", runtime]),
            Requirement::EngineStore(runtime) => add(&["engine-store", runtime]),
            Requirement::Image { runtime, image, may_pull } => {
                add(&["image", runtime, image, flag(*may_pull)]);
            }
            Requirement::Valid { agent, resource, params } => {
                add(&["valid", &agent.to_string(), resource]);
                for (name, value) in params {
                    add(&[name, value]);
                }
            }
            Requirement::Unit { name, provided } => add(&["unit", name, &provided.join("\n")]),
            Requirement::Address(ip) => add(&["address", &ip.to_string()]),
            Requirement::SyntaxTest { programs, arguments } => {
                add(&["syntax-test", &programs.join("\n"), &arguments.join("\n")]);
            }
            Requirement::NoCompose { runtime, applications } => {
                add(&["no-compose", runtime]);
                for name in applications {
                    add(&[name]);
                }
            }
            Requirement::NoOutsider { runtime, networks, own } => {
                add(&["no-outsider", runtime]);
                for name in networks {
                    add(&["network", name]);
                }
                for name in own {
                    add(&[name]);
                }
            }
        }
        CheckId(fingerprint.finish())
    }
}

impl Requirement {
    /// These are cheap, and break by themselves, so they are checked more often.
    pub fn is_of_engine(&self) -> bool {
        matches!(
            self,
            Requirement::Engine(_) | Requirement::EngineStore(_) | Requirement::NoCompose { .. }
        )
    }

    /// The requirement itself, whether or not it concerns a remote node.
    pub fn on_host(&self) -> &Requirement {
        match self {
            Requirement::Remote { requirement, .. } => requirement,
            _ => self,
        }
    }

    /// The resource whose agent a check calls.
    pub fn resource(&self) -> Option<&str> {
        match self {
            Requirement::Valid { resource, .. } => Some(resource),
            Requirement::Remote { requirement, .. } => requirement.resource(),
            _ => None,
        }
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Passed,
    Failed(String),
    /// The check could not decide.
    Unknown(String),
}

impl Verdict {
    /// Interprets the result of `validate-all`.
    pub fn of_validation(agent: &Agent, outcome: &Outcome) -> Verdict {
        let reason = match outcome.reason.trim_end_matches('.') {
            "" => format!("validate-all of {agent} exited with status {}", outcome.code),
            reason => reason.to_owned(),
        };
        let is_native = agent.provider.as_deref() == Some(NATIVE_PROVIDER);
        match (outcome.status, outcome.code) {
            (Status::Done, code::OK) => Verdict::Passed,
            (Status::NotInstalled, _)
            | (
                Status::Done,
                code::ARGS | NO_PERMISSION | code::NOT_INSTALLED | code::NOT_CONFIGURED,
            ) => Verdict::Failed(reason),
            // Other agents also use this status for temporary errors.
            (Status::Done, code::ERROR) if is_native => Verdict::Failed(reason),
            _ => Verdict::Unknown(reason),
        }
    }

    /// Limits the reason to one short line.
    pub(crate) fn shortened(mut self) -> Verdict {
        if let Verdict::Failed(reason) | Verdict::Unknown(reason) = &mut self {
            *reason = short_reason(reason);
        }
        self
    }
}

/// A reason as one short line.
pub fn short_reason(reason: &str) -> String {
    common_text::shortened(&common_text::single_line(reason), REASON_MAX).into_owned()
}
