//! What a failover drill is to do. A client draws this up with `crm/health/src/drill.rs`, and shows it to the user.

use std::collections::BTreeSet;
use std::net::IpAddr;

use cib_model::server_check::{Protocol, Request};
use serde::{Deserialize, Serialize};

use crate::guard::Expectation;
use crate::observation::Observation;

/// The record is rewritten with each action, and the report stays in the CIB.
pub const STEPS_MAX: usize = 100;
/// Each client is a process that makes ten requests a second.
pub const PROBES_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// All services that run on a single node, also those that no step is about.
    pub units: Vec<Unit>,
    pub probes: Vec<Probe>,
    pub events: Vec<Event>,
    /// The ids of the fence devices, if a step depends on them.
    pub devices: Vec<String>,
    /// What the user should know beforehand, as sentences.
    pub remarks: Vec<String>,
    /// What the drill leaves out, as sentences.
    #[serde(default)]
    pub untested: Vec<String>,
    /// The command that has ordered it, without the user's own test.
    #[serde(default)]
    pub scope: String,
    /// The nodes whose fence devices can leave them off, and switch them on later.
    #[serde(default)]
    pub switchable: BTreeSet<String>,
    /// The time limit for a recovery, and for the return of a node.
    pub timeout_s: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<Obstacle>,
}

/// A primitive or bundle that could not start on a node. So no step may start it there, or stop it there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacle {
    pub service: String,
    pub node: String,
    pub reason: String,
}

/// Resources that always share a node, and so move together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unit {
    /// The name that users know it by.
    pub name: String,
    /// Its top-level resources.
    pub resources: Vec<Placed>,
    /// The names by which the forecast knows its primitives and bundles.
    pub services: Vec<String>,
    /// Its node before the drill.
    pub home: String,
    /// The replicated service whose own switchover moves it. Otherwise constraints do.
    pub switches: Option<String>,
    /// How long its slowest server may take from its start to its first answer.
    #[serde(default)]
    pub warm_up_s: u64,
    /// The shortest `recovery-target` of its services.
    #[serde(default)]
    pub target_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub id: String,
    /// Only its promoted instance belongs to the unit.
    pub is_promoted: bool,
}

/// What one step causes. `service` is the name of a [`Unit`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Event {
    /// It is left out if the service is there already.
    Move {
        service: String,
        to: String,
    },
    /// `name` is that of the primitive or bundle, and `resource` its name in the executor.
    Kill {
        service: String,
        name: String,
        resource: String,
        node: String,
    },
    /// The node is drained and fenced. That proves its devices before a service depends on them.
    FenceTest {
        node: String,
    },
    WatchdogTest {
        node: String,
    },
    PowerOff {
        node: String,
    },
    CutOff {
        node: String,
    },
    /// A person pulls the node's power cords.
    PullCords {
        node: String,
    },
    /// A person pulls its network cables.
    PullCables {
        node: String,
    },
}

/// A way to use a service as its clients do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The name of a [`Unit`]; `None` for the user's own test, which runs in every step.
    pub service: Option<String>,
    pub method: Method,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    /// Some host has this address.
    Address(IpAddr),
    /// One of the `hosts` serves this port.
    Port {
        hosts: Vec<IpAddr>,
        port: u16,
        /// With `port`, all that a node of 0.6.0 reads or writes of the request.
        is_http: bool,
        #[serde(default)]
        request: Option<Request>,
        /// The service's monitor runs the user's own command, which shows what an open port cannot.
        #[serde(default)]
        has_command_check: bool,
    },
    Commits(Writer),
    /// A shell command. It may contain a password, so no title or report has it.
    Command(String),
}

/// The client of a replicated service, which is the action `watch` of its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writer {
    pub agent: String,
    pub parameters: Vec<(String, String)>,
    /// The addresses at which one server or another accepts writes.
    pub hosts: Vec<String>,
    /// The nodes that have the programs and the password.
    pub nodes: BTreeSet<String>,
    /// Where it writes, as a noun phrase.
    pub place: String,
}

impl Plan {
    pub fn unit(&self, name: &str) -> Option<&Unit> {
        self.units.iter().find(|unit| unit.name == name)
    }

    /// The services that a move or a kill interrupts besides its own, by the names that users know.
    pub fn bystanders(&self, event: &Event, expectation: &Expectation) -> Vec<String> {
        let (Event::Move { service, .. } | Event::Kill { service, .. }) = event else {
            return Vec::new();
        };

        let name_of = |id: &String| {
            self.units
                .iter()
                .find(|unit| unit.services.contains(id))
                .map_or(id, |unit| &unit.name)
                .clone()
        };
        let names = BTreeSet::from_iter(expectation.successors.keys().map(name_of));
        names.into_iter().filter(|name| name != service).collect()
    }

    /// A clause for the event, such as `www moves to beta`.
    pub fn title(&self, event: &Event) -> String {
        match event {
            Event::Move { service, to } => match self.unit(service) {
                Some(unit) if unit.home == *to => format!("{service} returns to {to}"),
                Some(unit) if unit.switches.is_some() => format!("{service} switches to {to}"),
                _ => format!("{service} moves to {to}"),
            },
            Event::Kill { name, node, .. } => format!("{name} is killed on {node}"),
            Event::FenceTest { node } => format!("{node} is drained and fenced"),
            Event::WatchdogTest { node } => format!("the watchdog of {node} expires"),
            Event::PowerOff { node } => format!("{node} is powered off"),
            Event::CutOff { node } => format!("{node} is cut off"),
            Event::PullCords { node } => format!("you pull the power cords of {node}"),
            Event::PullCables { node } => format!("you pull the network cables of {node}"),
        }
    }
}

impl Unit {
    /// The node on which all of it runs.
    pub fn node<'a>(&self, seen: &'a Observation<'_>) -> Option<&'a str> {
        // A member of a group that has yet to start has no instance.
        if self.services.iter().any(|name| seen.instances_of(name).next().is_none()) {
            return None;
        }

        let mut nodes = BTreeSet::new();
        for Placed { id, is_promoted } in &self.resources {
            let own = seen.instances_of(id).filter(|one| one.is_promoted || !is_promoted);
            let own = Vec::from_iter(own);
            if own.is_empty() || own.iter().any(|one| !one.is_up) {
                return None;
            }
            nodes.extend(own.iter().map(|one| one.node.as_str()));
        }
        if nodes.len() == 1 { nodes.pop_first() } else { None }
    }

    /// Whether the cluster may stop all of it that runs.
    pub(super) fn is_managed(&self, seen: &Observation<'_>) -> bool {
        let mut own = seen.instances.iter().filter(|one| self.contains(&one.lineage));
        own.all(|one| one.is_managed || !one.is_up)
    }

    /// Whether it has a resource with this lineage.
    pub(super) fn contains(&self, lineage: &[String]) -> bool {
        self.resources.iter().any(|resource| lineage.contains(&resource.id))
    }
}

impl Event {
    /// The node on which something is to fail, or to which a service moves.
    pub fn node(&self) -> &str {
        match self {
            Event::Move { to: node, .. }
            | Event::Kill { node, .. }
            | Event::FenceTest { node }
            | Event::WatchdogTest { node }
            | Event::PowerOff { node }
            | Event::CutOff { node }
            | Event::PullCords { node }
            | Event::PullCables { node } => node,
        }
    }

    /// Whether a node goes down.
    pub fn takes_node_down(&self) -> bool {
        !matches!(self, Event::Move { .. } | Event::Kill { .. })
    }

    /// Whether a node fails while it has services.
    pub fn is_node_failure(&self) -> bool {
        self.takes_node_down()
            && !matches!(self, Event::FenceTest { .. } | Event::WatchdogTest { .. })
    }

    pub fn needs_person(&self) -> bool {
        matches!(self, Event::PullCords { .. } | Event::PullCables { .. })
    }
}

impl Method {
    pub fn port(hosts: Vec<IpAddr>, request: Request, has_command_check: bool) -> Method {
        let (port, is_http) = (request.port, request.protocol == Protocol::Http);
        Method::Port { hosts, port, is_http, request: Some(request), has_command_check }
    }

    /// A noun phrase, such as `HTTP requests to 192.0.2.1:80`.
    pub fn title(&self) -> String {
        match self {
            Method::Address(ip) => format!("connections to {ip}"),
            Method::Port { hosts, port, is_http, request, .. } => {
                let known = if *is_http { Protocol::Http } else { Protocol::Unknown };
                let what = request.as_ref().map_or(known, |request| request.protocol).requests();
                match hosts[..] {
                    [ip] => format!("{what} to {}", std::net::SocketAddr::new(ip, *port)),
                    _ => format!("{what} to port {port} of the nodes"),
                }
            }
            Method::Commits(writer) => format!("commits through {}", writer.hosts.join(", ")),
            Method::Command(_) => "your command".to_owned(),
        }
    }

    /// Takes over the protocol that a client has found out.
    pub(super) fn learn(&mut self, protocol: Protocol) {
        if let Method::Port { request: Some(request), .. } = self {
            request.protocol = protocol;
        }
    }

    /// Whether a node can run this client.
    pub(super) fn runs_on(&self, node: &str) -> bool {
        match self {
            Method::Commits(writer) => writer.nodes.contains(node),
            Method::Address(_) | Method::Port { .. } | Method::Command(_) => true,
        }
    }
}
