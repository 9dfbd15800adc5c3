//! Interprets the facts for the procedures.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{ResourceKind, Role, base_name, parse_op_key, parse_score};
use crm_procedures::observation::{FailCount, FailedOperation, Instance, Observation};
use crm_procedures::redundancy::{Measure, Redundancy};
use crm_procedures::replicated::Replicated;
use crm_procedures::{Facts, Workloads};
use crm_readiness::Finding;
use crm_scheduler::overview::{NodeSort, NodeView, Overview, RscView};
use crm_scheduler::{PlanFlags, schedule_model};

use super::check::Checker;
use crate::failover::{promotion, records};
use crate::services;
use crate::state::ClusterState;

/// The id of each primitive, with its own and those of the resources that contain it.
type Lineages<'a> = BTreeMap<&'a str, Vec<String>>;

pub fn observe(workloads: Workloads, facts: &Facts) -> Observation<'_> {
    let cluster = Checker::new(workloads, facts.clone());
    let view = &cluster.view;
    let lineages = primitives(view).map(|(ix, rsc)| (&*rsc.def.id, lineage(view, ix))).collect();
    let name = |node: &NodeView| node.name.to_string();
    let is_in_flux = |node: &NodeView| node.unclean || node.pending || cluster.is_missing(node);

    Observation {
        facts,
        online: view.nodes.iter().filter(|node| cluster.is_online(node)).map(name).collect(),
        in_standby: view.nodes.iter().filter(|node| node.standby).map(name).collect(),
        is_in_flux: view.nodes.iter().filter(|node| node.sort != NodeSort::Guest).any(is_in_flux),
        instances: instances(&cluster),
        busy: busy(&cluster, &lineages),
        failures: failures(view, &lineages),
        fail_counts: fail_counts(view),
        replicated: replicated(&cluster),
        services: cluster.services.clone(),
        redundancy: redundancy(&cluster),
        guard: Box::new(cluster),
    }
}

fn replicated(cluster: &ClusterState) -> BTreeMap<String, Replicated> {
    let mut found = BTreeMap::new();
    for service in &cluster.services {
        let id = &service.id;
        let barred = promotion::barred_from_switchover(cluster, id);
        let unreachable = crate::paths::unreachable(&cluster.view, id);
        found.insert(id.clone(), Replicated { barred, unreachable, ..cluster.replicated(id) });
    }
    found
}

fn primitives(view: &Overview) -> impl Iterator<Item = (usize, &RscView)> {
    view.resources.iter().enumerate().filter(|(_, rsc)| rsc.def.kind == ResourceKind::Primitive)
}

fn lineage(view: &Overview, ix: usize) -> Vec<String> {
    services::lineage(view, ix).map(|ix| view.resources[ix].def.id.to_string()).collect()
}

fn instances(cluster: &ClusterState) -> Vec<Instance> {
    let view = &cluster.view;
    let answers = crate::servers::findings::answers(view);
    let mut instances = Vec::new();
    for (ix, rsc) in primitives(view) {
        let is_bundled =
            services::lineage(view, ix).any(|ix| !view.resources[ix].replicas.is_empty());
        let is_changing = matches!(rsc.pending.as_deref(), Some("start" | "stop"));
        let mut meta = rsc.meta.iter();
        let is_disabled = meta
            .any(|(name, value)| &**name == "target-role" && value.eq_ignore_ascii_case("stopped"));

        for at in &rsc.nodes {
            let node = &view.nodes[*at];
            let results = cluster.checks.iter();
            let own = results.flat_map(|results| records(view, results, &rsc.def.id, *at));
            let is_confirmed = own.max_by_key(|record| record.at_ms).is_some_and(|record| {
                !record.is_on_probation && record.finding != Finding::Started
            });

            let host = match node.host {
                Some(host) if is_bundled => &view.nodes[host],
                _ => node,
            };
            instances.push(Instance {
                lineage: lineage(view, ix),
                node: host.name.to_string(),
                is_up: !rsc.failed && !is_changing && cluster.is_present(node),
                is_promoted: rsc.role == Role::Promoted,
                is_managed: rsc.managed,
                is_disabled,
                monitor_interval: services::monitor_interval(rsc),
                is_confirmed,
                ports: answers
                    .get(&(&*rsc.def.id, *at))
                    .map(|report| report.ports.clone())
                    .unwrap_or_default(),
            });
        }
    }
    instances
}

fn busy(cluster: &ClusterState, lineages: &Lineages<'_>) -> BTreeSet<String> {
    let plan =
        schedule_model(cluster.model.clone(), cluster.facts.now, PlanFlags::for_live_cluster(), 0);
    let actions = plan.transition.synapses.iter().map(|synapse| &synapse.action);
    let planned = actions.filter_map(|action| Some(base_name(&action.resource.as_ref()?.id)));
    let in_flight = primitives(&cluster.view).filter(|(_, rsc)| rsc.pending.is_some());

    let ids = planned.chain(in_flight.map(|(_, rsc)| &*rsc.def.id));
    let ids = ids.filter(|id| !cluster.view.reconnects_in_background(id));
    ids.filter_map(|id| lineages.get(id)).flatten().cloned().collect()
}

fn failures(view: &Overview, lineages: &Lineages<'_>) -> Vec<FailedOperation> {
    let mut failures = Vec::new();
    for failure in &view.failed {
        let key = failure.op.key().unwrap_or_default();
        let Some((resource, action, _)) = parse_op_key(key) else { continue };
        let node = &view.nodes[failure.node].name;
        let reason = failure.op.exit_reason().filter(|reason| !reason.is_empty());
        failures.push(FailedOperation {
            id: format!("{key} {node} {}", failure.op.call_id),
            lineage: lineages.get(base_name(resource)).cloned().unwrap_or_default(),
            resource: resource.to_owned(),
            action: action.to_owned(),
            node: node.to_string(),
            is_fatal: action == "start" && failure.op.rc == Some(cib_model::exit::NOT_CONFIGURED),
            description: format!(
                "the {action} of {resource} on {node} failed: {}",
                reason.unwrap_or("no reason given")
            ),
        });
    }
    failures
}

fn fail_counts(view: &Overview) -> Vec<FailCount> {
    let mut found = Vec::new();
    for history in &view.history {
        for entry in history.resources.iter().filter(|entry| entry.fail_count > 0) {
            found.push(FailCount {
                resource: entry.id.to_string(),
                node: view.nodes[history.node].name.to_string(),
                lineage: lineage(view, entry.rsc),
            });
        }
    }
    found
}

fn redundancy(cluster: &ClusterState) -> Redundancy {
    let view = &cluster.view;
    let mut counts = Redundancy::default();
    for node in view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster) {
        counts.add(Measure::Online, &node.name, cluster.is_online(node).into());
    }

    for (name, ix) in services::all(view) {
        let rsc = &view.resources[ix];
        if rsc.disabled {
            continue;
        }
        let host = cluster.host(rsc);
        counts.add(Measure::Running, name, host.is_some().into());
        if !services::lineage(view, ix).any(|ix| view.resources[ix].promotable) {
            continue;
        }
        counts.add(Measure::Promoted, name, (host.is_some() && rsc.role == Role::Promoted).into());

        // Replicated services report their standbys more precisely than by a promotion score.
        if let Some(service) = cluster.service(name) {
            let is_ready =
                host.is_some_and(|node| service.has(&node.name, |member| member.has_caught_up));
            counts.add(Measure::Standbys, name, is_ready.into());
        } else {
            counts.add(
                Measure::Promotable,
                name,
                host.is_some_and(|node| has_score(rsc, node)).into(),
            );
        }
    }
    counts
}

fn has_score(rsc: &RscView, node: &NodeView) -> bool {
    node.attrs.iter().any(|(name, value)| {
        let is_own =
            name.strip_prefix("master-").is_some_and(|id| *id == *rsc.def.id || *id == *rsc.id);
        is_own && parse_score(value) > Some(0)
    })
}
