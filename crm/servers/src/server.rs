//! What the configuration says about one server.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use cib_model::known_servers::Test;
use cib_model::server_settings::Settings;
use crm_executor::Agent;

/// A primitive that is an ordinary server, or has [`Settings`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub id: String,
    pub agent: Agent,
    pub settings: Settings,
    /// Whether it gets a check and a comparison without any setting. An address, a mount or a workload does not.
    pub is_ordinary: bool,
    /// The virtual addresses at which its clients reach it.
    pub addresses: Vec<IpAddr>,
    /// The names that its services and processes may have.
    pub names: Vec<String>,
    /// Its command line, or else the values of its parameters, which may name its files.
    pub words: Vec<String>,
    /// The test of its configuration. That of a unit is only known on its host.
    pub test: Option<Test>,
    /// The directories that the cluster mounts. Their files move by themselves.
    pub mounts: Vec<String>,
    /// The cluster nodes that the constraints allow for it.
    pub nodes: BTreeSet<String>,
    /// Whether the cluster may act on it on this node.
    pub is_managed: bool,
    /// The timeouts that its operations have in the configuration.
    pub start_timeout: Option<Duration>,
    pub monitor_timeout: Option<Duration>,
}

impl Server {
    pub fn has_named_files(&self) -> bool {
        !self.settings.files.is_empty()
    }
}
