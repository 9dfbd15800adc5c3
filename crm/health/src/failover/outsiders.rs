//! The checks for containers that run outside the cluster, but have to do with its applications.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::{APPLICATION, NETWORKS};
use crm_readiness::{Check, Requirement, Verdict};
use crm_scheduler::overview::NodeSort;
use crm_service::{Code, Problem, Remedy};
use serde::Deserialize;

use super::{Survey, requirements};
use crate::state::ClusterState;

/// An item of the parameter [`NETWORKS`].
#[derive(Deserialize)]
struct Network {
    name: String,
}

impl<'a> Survey<'a> {
    /// A stopped application is left out, because its original containers still run while a takeover begins.
    pub(super) fn outsider_checks(&self, node: usize) -> Vec<Check> {
        let mut applications = BTreeSet::new();
        let mut networks = BTreeSet::new();
        let mut own = BTreeSet::new();

        for service in self.watched().map(|at| &self.services[at]) {
            let primitive = &self.view.resources[service.placed[0]];
            if !requirements::is_container(primitive) {
                continue;
            }
            let params = requirements::params(self.view, service.placed[0], node);
            match params.get(APPLICATION) {
                None => _ = own.insert(params.get("name").unwrap_or(&primitive.def.id).to_owned()),
                Some(_) if service.nodes.is_empty() => {}
                Some(application) => {
                    applications.insert(application.to_owned());
                    let listed = serde_json::from_str(params.get(NETWORKS).unwrap_or_default());
                    let listed: Vec<Network> = listed.unwrap_or_default();
                    networks.extend(listed.into_iter().map(|network| network.name));
                }
            }
        }
        if applications.is_empty() || self.view.nodes[node].sort != NodeSort::Cluster {
            return Vec::new();
        }

        let mut all = Vec::new();
        for runtime in self.engines_on(node) {
            if !networks.is_empty() {
                all.push(Requirement::NoOutsider {
                    runtime: runtime.clone(),
                    networks: networks.clone(),
                    own: own.clone(),
                });
            }
            all.push(Requirement::NoCompose { runtime, applications: applications.clone() });
        }
        all.into_iter().map(Check::conclusive).collect()
    }

    /// Each node with a finding of one of those checks.
    fn outsiders(&self, is_meant: fn(&Requirement) -> bool) -> Vec<(&'a str, Option<&'a str>)> {
        let mut found = Vec::new();
        for node in self.nodes() {
            let name = &*self.view.nodes[node].name;
            let Some(results) = self.results.get(name) else { continue };

            for check in self.outsider_checks(node) {
                if !is_meant(&check.requirement) {
                    continue;
                }
                match results.verdicts.get(&check.id()) {
                    Some(Verdict::Failed(reason)) => found.push((name, Some(reason.as_str()))),
                    Some(_) => found.push((name, None)),
                    None => {}
                }
            }
        }
        found
    }

    /// The nodes that run containers of an application outside the cluster, each with their names.
    pub(crate) fn rival_containers(&self) -> Vec<(&'a str, &'a str)> {
        let all = self.outsiders(|need| matches!(need, Requirement::NoCompose { .. }));
        all.into_iter().filter_map(|(node, found)| Some((node, found?))).collect()
    }

    /// The same for other containers in an application's network, such as a reverse proxy. They stay behind in a
    /// failover, unless each node has them.
    fn staying_behind(&self) -> Vec<(&'a str, &'a str)> {
        let mut by_node: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (node, found) in self.outsiders(|need| matches!(need, Requirement::NoOutsider { .. })) {
            by_node.entry(node).or_default().extend(found);
        }

        let is_everywhere = |found: &&str| by_node.values().all(|own| own.contains(found));
        let mut all = Vec::new();
        for (node, own) in &by_node {
            all.extend(
                own.iter().filter(|found| !is_everywhere(found)).map(|found| (*node, *found)),
            );
        }
        all
    }
}

/// What a failover would leave behind.
pub fn risks(cluster: &ClusterState) -> Vec<Problem> {
    let Some(results) = &cluster.checks else { return Vec::new() };
    let problem = |(node, containers): (&str, &str)| {
        let cause = format!(
            "Containers outside the cluster share a network with an application on {node}, and would stay behind in \
             a failover: {containers}"
        );
        Problem::new(Code::NoFailover, cause, Remedy::repair("Deploy their projects too")).on(node)
    };
    Survey::new(&cluster.view, results).staying_behind().into_iter().map(problem).collect()
}
