//! A service. `read` fills in what the file says, and the steps of `plan` add their decisions.

use std::collections::BTreeSet;

use resource_agents_agents::container_spec::{Network, Payload, Volume};

use super::extension::OfService;
use super::health::Check;
use super::mount::{Mount, Use};
use super::placement::Placement;
use crate::document::yaml::Line;

#[derive(Default)]
pub(crate) struct Service {
    pub(crate) name: String,
    /// The id of its bundle.
    pub(crate) id: String,
    pub(crate) line: Line,
    /// It belongs to another application.
    pub(crate) is_foreign: bool,
    pub(crate) image: String,
    /// The image is built from local files.
    pub(crate) is_built: bool,
    pub(crate) pull: Pull,
    pub(crate) command: Vec<String>,
    pub(crate) replicas: u32,
    /// Set by `on_demand`.
    pub(crate) is_on_demand: bool,
    /// Arguments for `podman run`.
    pub(crate) options: Vec<String>,
    /// Replaces the networks.
    pub(crate) network_mode: Option<String>,
    pub(crate) networks: Vec<Network>,
    /// The services whose namespaces it joins, each after its option.
    pub(crate) joins: Vec<(&'static str, String)>,
    pub(crate) container_name: Option<String>,
    /// Each as `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
    pub(crate) ports: Vec<String>,
    pub(crate) exposed: Vec<String>,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) mounts_engine_socket: bool,
    pub(crate) payload: Payload,
    /// The contents of its secrets, and the passwords in its commands.
    pub(crate) secrets: Vec<String>,
    pub(crate) needs: Vec<Need>,
    pub(crate) prerequisites: Vec<Prerequisite>,
    pub(crate) placement: Placement,
    pub(crate) health: Option<Check>,
    pub(crate) ending: Ending,
    /// How often it is restarted after an exit with an error; `None` if there is no limit.
    pub(crate) restart_limit: Option<u32>,
    pub(crate) grace_period_s: Option<u64>,
    pub(crate) extension: OfService,
    /// Set by `storage`: the mounts as the runtime gets them, and what the agent prepares for them.
    pub(crate) binds: Vec<cib_model::container::Mount>,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) uses: Vec<Use>,
    /// Set by `storage`: the resources that hold its data, and whether it has data on one node.
    pub(crate) storage: BTreeSet<String>,
    pub(crate) is_pinned: bool,
    /// Those of its paths on one node that the file does not place there.
    pub(crate) stranded: Vec<String>,
    /// Set by `together`: the services on whose node it should run, and whether all its replicas do so.
    pub(crate) stays_with: BTreeSet<String>,
    pub(crate) is_gathered: bool,
    /// Set by `storage_ties`: pairs of storage resources, of which the first follows the second.
    pub(crate) storage_ties: Vec<(String, String)>,
    /// Set by `ports`: the services whose nodes it must leave to them.
    pub(crate) avoids: BTreeSet<String>,
    /// Warnings about differences from Compose.
    pub(crate) notes: Vec<String>,
}

impl Service {
    pub(crate) fn is_single(&self) -> bool {
        self.replicas == 1
    }

    pub(crate) fn is_on_host(&self) -> bool {
        self.network_mode.as_deref() == Some("host")
    }

    /// Whether several of its replicas can run on one node.
    pub(crate) fn can_share_node(&self) -> bool {
        self.ports.is_empty() && !self.is_on_host()
    }
}

/// When the registry is asked for the image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pull {
    /// If the name has changed.
    #[default]
    Missing,
    Always,
    Never,
}

/// What it means if the container exits with status 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ending {
    #[default]
    Failure,
    /// The file has no restart policy, so it is a task that is repeated until it succeeds.
    Unknown,
    Completion,
    /// It runs to its completion during a deployment.
    Job,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Need {
    pub(crate) service: String,
    pub(crate) condition: Condition,
    pub(crate) is_required: bool,
    /// The dependent restarts with it.
    pub(crate) restarts: bool,
    /// Another name under which the dependent knows it.
    pub(crate) alias: Option<String>,
}

impl Need {
    /// Whether the dependent cannot start while the service is down.
    pub(crate) fn blocks_start(&self) -> bool {
        self.condition == Condition::Healthy && self.is_required
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Condition {
    #[default]
    Started,
    Healthy,
    Completed,
}

/// A resource without which a service does not start.
pub(crate) struct Prerequisite {
    pub(crate) id: String,
    /// The service needs the promotion of an instance, and not only its start.
    pub(crate) is_promoted: bool,
}

/// What a published port begins with if it is bound to this address.
pub(crate) fn port_prefix(address: std::net::IpAddr) -> String {
    if address.is_ipv6() { format!("[{address}]:") } else { format!("{address}:") }
}
