//! Questions that a node puts to the other members, and their answers.
//!
//! An *inquiry* is one [`Question`] with a deadline. Each node that it concerns gives an [`Answer`], or is
//! [silent](Silence). Silence means that the facts are unknown, never that there is nothing to report.
//!
//! Questions and answers travel as JSON, so a new question needs no new message. A node that cannot read one
//! says so.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Operation, Outcome};
use crm_readiness::paths::{Need, Tried};
use crm_service::Remedy;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{LogSelection, NodeLog, watchdog};

/// The action with which a built-in agent examines its host for a service that does not exist yet.
pub const SURVEY: &str = "survey";

/// The time that a node has for all of its [`Call`]s. It covers one call with Pacemaker's default timeout of 20 s.
pub const CALLS_TIME: Duration = Duration::from_secs(22);

/// Maximum number of calls in one question.
pub const CALLS_MAX: usize = 4096;

/// What each node is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// The state of its watchdog. A node without an armed one tests the device `test`, if that is given.
    Watchdog { test: Option<String> },
    /// Its daemon's messages in a time range, in milliseconds since the epoch.
    Log { span: (u64, u64) },
    /// The logs of some resources, also on its remote nodes.
    ResourceLog(LogSelection),
    /// What else on the host has to do with some resources.
    Host(HostQuestion),
    /// The results of agent calls that change nothing.
    Calls(Vec<Call>),
    /// Which services could not start there, by their own tests of their configuration. That includes those that run.
    Obstacles,
    /// Whether the other nodes reach its ports now: those of the configuration, and these of the named nodes.
    Paths(Vec<(String, Need)>),
}

/// One node's answer to the [`Question`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Watchdog(watchdog::State),
    /// The logs of remote nodes have their names. The member's own log has an empty name.
    Logs(Vec<NodeLog>),
    Host(HostAnswer),
    /// By the position of the call in the question. A call that did not end in time is missing.
    Calls(BTreeMap<usize, Outcome>),
    /// The reason, by the name of the primitive or bundle.
    Obstacles(BTreeMap<String, String>),
    Paths(Tried),
}

/// Why a node has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Silence {
    /// It is not a member.
    Absent,
    /// It runs a release that does not know the question, or another member does.
    EarlierRelease,
    /// The deadline has passed.
    Late,
}

impl fmt::Display for Silence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Silence::Absent => "it is offline",
            Silence::EarlierRelease => "not all nodes run this release",
            Silence::Late => "it did not answer in time",
        })
    }
}

impl Question {
    /// How long the asking node waits. It is less than the 30 s for which a tool waits.
    pub fn deadline(&self) -> Duration {
        match self {
            // The daemon has its messages in memory.
            Question::Log { .. } => Duration::from_secs(3),
            // Changes and `check` wait for these files, which are read in milliseconds unless a disk hangs.
            Question::Host(_) => Duration::from_secs(6),
            // Other programs read these logs, and a watchdog's driver may have to be loaded.
            Question::ResourceLog(_) | Question::Watchdog { .. } => Duration::from_secs(10),
            // A trial in progress has to end first, and a closed port takes a look at the firewall.
            Question::Paths(_) => Duration::from_secs(15),
            Question::Calls(_) | Question::Obstacles => CALLS_TIME + Duration::from_secs(3),
        }
    }
}

/// A call of an agent on one node, outside the scheduler and the executor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// A cluster node, or a remote node.
    pub node: String,
    pub operation: Operation,
}

impl Call {
    pub fn is_probe(&self) -> bool {
        self.operation.action == "monitor" && self.operation.interval_ms == 0
    }

    pub fn is_survey(&self) -> bool {
        let agent = &self.operation.agent;
        let is_built_in =
            agent.class == "ocf" && agent.provider.as_deref() == Some(NATIVE_PROVIDER);
        is_built_in && self.operation.action == SURVEY
    }
}

/// How a resource appears on a host that has it without the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Footprint {
    /// A systemd unit or an init script.
    Service(String),
    Mount {
        directory: String,
        device: Option<String>,
    },
    /// `reused_by` is the engine, if the agent keeps an existing container instead of creating a new one.
    Container {
        name: String,
        reused_by: Option<String>,
    },
    /// A command line.
    Process(String),
    /// The file with the definition of a libvirt domain.
    Domain(String),
}

/// A way in which a host starts something at boot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Starter {
    /// A clause that names the mechanism.
    pub how: String,
    pub remedy: Remedy,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostQuestion {
    /// Does the host start these at boot?
    pub footprints: Vec<Footprint>,
    /// May these become virtual addresses? Each has its configured interface, if any.
    pub claimed: Vec<(IpAddr, Option<String>)>,
    /// Can a server listen on these addresses?
    pub published: Vec<IpAddr>,
    /// On which ports does it listen?
    pub wants_listeners: bool,
    /// May the watchdog that `auto` selects be relied on without an order?
    pub wants_watchdog_doubt: bool,
}

impl HostQuestion {
    pub fn is_empty(&self) -> bool {
        *self == HostQuestion::default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostAnswer {
    pub starters: Vec<(Footprint, Starter)>,
    /// The claimed addresses that the host has or needs, each with the reason.
    pub taken: Vec<(IpAddr, String)>,
    /// The published addresses that the host lacks.
    pub lacking: Vec<IpAddr>,
    pub listeners: Vec<Listener>,
    /// Why that watchdog may not fire in time.
    pub watchdog_doubt: Option<String>,
}

/// A listening socket, and what is known about its first process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listener {
    pub address: SocketAddr,
    /// The name of the program.
    pub program: String,
    /// Its systemd service.
    pub unit: Option<String>,
    /// The resource whose OCF agent has started it.
    pub resource: Option<String>,
    #[serde(default)]
    pub pid: Option<i32>,
    #[serde(default)]
    pub is_udp: bool,
    /// The file of the program has been replaced or deleted since its start.
    #[serde(default)]
    pub is_replaced: bool,
}

/// The default of `ip_local_port_range`. A port from there on was mostly chosen by the kernel, and changes with each start.
pub const EPHEMERAL_PORTS_FROM: u16 = 32768;

impl Listener {
    /// A TCP socket of which nothing more is known.
    pub fn on(address: SocketAddr) -> Listener {
        Listener {
            address,
            program: String::new(),
            unit: None,
            resource: None,
            pid: None,
            is_udp: false,
            is_replaced: false,
        }
    }
}

/// A [`Question`] or an [`Answer`] as it is sent.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoded(String);

impl Encoded {
    pub fn of(value: &impl Serialize) -> Encoded {
        Encoded(serde_json::to_string(value).expect("all keys are strings or numbers"))
    }

    /// `None` if a later release has written something that this one does not know.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(&self.0).ok()
    }
}

/// Omits the text, which may contain passwords.
impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encoded({} bytes)", self.0.len())
    }
}
