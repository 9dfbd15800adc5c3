//! What is known about one service: where clients reach it, whether it answers, its files, its target and its evidence.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use cib_model::server_settings;
use crm_health::forecast::{Forecast, targets};
use crm_health::readiness::{Effort, Report, Resource};
use crm_health::status::{Check, Status};
use crm_health::{ClusterState, servers};

use crate::configure::resource::find;

/// The facts about a resource and the resources in it.
#[derive(Debug, Default)]
pub struct Service {
    pub addresses: BTreeSet<IpAddr>,
    pub servers: Vec<Server>,
    pub targets: Vec<Target>,
    /// Whether each running part could fail over, with the evidence for each node.
    pub readiness: Vec<Resource>,
}

/// A part that clients can ask.
#[derive(Debug)]
pub struct Server {
    pub id: String,
    /// `None` unless it runs.
    pub answer: Option<Check>,
    /// Its meta-attribute `check`.
    pub check: Option<String>,
    pub files: Vec<String>,
}

/// A `recovery-target`.
#[derive(Debug)]
pub struct Target {
    /// The resource that has it.
    pub name: String,
    pub limit: Duration,
    /// The longest downtime after a single failure; [`Duration::MAX`] if it would stay down.
    pub forecast: Option<Duration>,
    /// Its longest interruption in the latest drill.
    pub measured: Option<Duration>,
}

impl Service {
    /// For a user who may read everything, `cluster` has to come from [`for_forecast`](crate::state::facts::for_forecast).
    pub fn of(cluster: &ClusterState, status: &Status, id: &str) -> Service {
        let Ok(element) = find(&cluster.cib, id) else { return Service::default() };
        let ids = BTreeSet::from_iter(element.descendants().filter_map(|part| part.attr("id")));

        let mut service = Service::default();
        let leaves = Vec::from_iter(status.resources.iter().flat_map(|top| top.leaves()));
        for leaf in leaves.iter().filter(|leaf| ids.contains(&*leaf.id)) {
            service
                .addresses
                .extend(leaf.address.as_ref().and_then(|ip| ip.parse::<IpAddr>().ok()));
        }

        let written = server_settings::written(cluster.cib.root());
        for server in servers::all(&cluster.cib, &cluster.view, None) {
            if ids.contains(&*server.id) {
                let mut instances = leaves.iter().filter(|leaf| leaf.id == server.id);
                let is_failing = instances.clone().any(|leaf| leaf.check == Some(Check::Failing));
                let check =
                    written.get(&*server.id).and_then(|own| server_settings::value_of(own.check));

                service.addresses.extend(server.addresses);
                service.servers.push(Server {
                    answer: if is_failing {
                        Some(Check::Failing)
                    } else {
                        instances.find_map(|leaf| leaf.check)
                    },
                    check: check.map(|text| cib_model::redaction::value("check", text)),
                    files: server.settings.files,
                    id: server.id,
                });
            }
        }

        if !cluster.is_restricted() {
            service.add_forecast(cluster, &ids);
        }
        service
    }

    fn add_forecast(&mut self, cluster: &ClusterState, ids: &BTreeSet<&str>) {
        let forecast = Forecast::new(cluster, Effort::QUICK);
        self.readiness = Report::by(&forecast).resources;
        self.readiness.retain(|resource| ids.contains(&*resource.id));

        let mut own = targets::all(&cluster.view);
        own.retain(|target| !target.services.is_disjoint(ids));
        let prospects = if own.is_empty() { Vec::new() } else { targets::prospects(&forecast) };
        for target in own {
            let its = prospects.iter().filter(|prospect| prospect.target.name == target.name);
            self.targets.push(Target {
                name: target.name.to_owned(),
                limit: target.limit,
                forecast: its.filter_map(targets::Prospect::downtime).max(),
                measured: target.measured(&cluster.cib),
            });
        }
    }
}
