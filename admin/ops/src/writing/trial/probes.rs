//! The first probes of an agent on a node, which a change or a new node will cause, tried beforehand.
//!
//! After a failed probe the resource counts as active, so the cluster stops it. An agent that cannot answer a probe
//! usually fails that stop too, and then the node is fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use admin_base::agents::Agent;
use admin_base::rules::{Finding, Review};
use admin_base::simulation::{Event, State};
use cib_model::{Model, ResourceKind, base_name, exit_status_text};
use cib_xml::{Doc, Node};
use crm_api::inquiry::{Call, Silence};
use crm_api::secret::MARK;
use crm_executor::{Operation, Outcome, Status, code};
use crm_graph::ActionKind;
use crm_health::services::lineage;
use crm_scheduler::overview::{Overview, overview};
use crm_scheduler::{PlanFlags, schedule_model};
use crm_service::Class;
use serde::{Deserialize, Serialize};

use crate::state::inquiry;
use crate::{Cluster, model_of};

/// Maximum number of resources that are tried for each agent, and in all. A fault of an agent or a host shows in the
/// first few, and a large import would otherwise probe everything twice.
const RESOURCES_PER_AGENT_MAX: usize = 32;
const RESOURCES_MAX: usize = 128;

/// The time for all probes on a joining host. The member waits 60 s for that host's reply.
const JOIN_TIME: Duration = Duration::from_secs(30);

/// A probe, with what its result would mean.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Probe {
    pub operation: Operation,
    /// Whether the resource is meant to be active on several nodes, in the same role.
    pub runs_everywhere: bool,
    /// Whether a failed stop would get the node fenced.
    pub may_fence: bool,
}

/// What the cluster would conclude from a probe.
#[derive(Debug, PartialEq, Eq)]
enum Conclusion {
    /// Also if the agent refuses its parameters or is missing: the executor then lets the stop succeed.
    Inactive,
    Active,
    /// With the agent's words.
    Failed(String),
}

impl Conclusion {
    fn of(outcome: &Outcome) -> Conclusion {
        match (outcome.status, outcome.code) {
            (Status::NotInstalled, _)
            | (
                Status::Done,
                code::NOT_RUNNING | code::ARGS | code::NOT_INSTALLED | code::NOT_CONFIGURED,
            ) => Conclusion::Inactive,
            (
                Status::Done,
                code::OK | code::PROMOTED | code::DEGRADED | code::DEGRADED_PROMOTED,
            ) => Conclusion::Active,
            (_, status) if outcome.reason.is_empty() => {
                Conclusion::Failed(format!("exit status {status} ({})", exit_status_text(status)))
            }
            _ => Conclusion::Failed(outcome.reason.trim_end_matches('.').to_owned()),
        }
    }
}

/// Whether a change may lift what keeps some resource from being probed on some node.
pub(super) fn may_discover_more(before: &Doc, after: &Doc) -> bool {
    let is_same = |section: &str| super::has_same(section, before, after);
    restricts_discovery(before)
        && !(is_same("constraints") && is_same("tags") && nesting(before).eq(nesting(after)))
}

/// Each resource with its parent and its template, through which constraints reach it.
fn nesting(cib: &Doc) -> impl Iterator<Item = [Option<&str>; 3]> {
    let all = cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    let resources =
        all.filter(|one| matches!(one.name(), "primitive" | "group" | "clone" | "master"));
    resources.map(|one| {
        [one.attr("id"), one.parent().and_then(|parent| parent.attr("id")), one.attr("template")]
    })
}

fn restricts_discovery(cib: &Doc) -> bool {
    let all = cib_model::section(cib.root(), "constraints").into_iter().flat_map(Node::children);
    all.filter_map(|one| one.attr("resource-discovery")).any(|value| value != "always")
}

/// The agent of each primitive, which may be that of its template.
fn agents(cib: &Doc) -> BTreeMap<&str, [Option<&str>; 3]> {
    let all = BTreeMap::from_iter(cib_model::identified_in_resources(cib.root()));
    let mut found = BTreeMap::new();
    for (id, primitive) in all.iter().filter(|(_, element)| element.name() == "primitive") {
        let template = primitive.attr("template").and_then(|template| all.get(template));
        let definition = template.unwrap_or(primitive);
        found.insert(*id, ["class", "provider", "type"].map(|name| definition.attr(name)));
    }
    found
}

/// The cluster probes a resource again once it has erased the history of its former agent.
fn without_history_of(cib: &Doc, ids: &BTreeSet<&str>) -> Doc {
    let mut cib = cib.clone();
    let is_erased = |entry: &Node<'_>| {
        entry.name() == "lrm_resource"
            && entry.attr("id").is_some_and(|id| ids.contains(base_name(id)))
    };
    let status = cib.root().child("status").into_iter().flat_map(Node::descendants);
    let erased: Vec<_> = status.filter(is_erased).map(Node::id).collect();
    for entry in erased {
        cib.detach(entry);
    }
    cib
}

/// The probes that a change causes on these nodes: of new primitives, of those with another agent, and wherever
/// `resource-discovery` no longer prevents one.
fn caused_by_change(before: &Doc, after: &Doc, nodes: &BTreeSet<String>) -> Vec<(String, Probe)> {
    let old_agents = agents(before);
    let mut new_agents = agents(after);
    new_agents.retain(|id, agent| old_agents.get(id) != Some(agent));
    let renewed = BTreeSet::from_iter(new_agents.into_keys());
    let may_discover_more = may_discover_more(before, after);
    if renewed.is_empty() && !may_discover_more {
        return Vec::new();
    }

    let (model, _) = model_of(without_history_of(after, &renewed));
    let is_candidate =
        |id: &str| renewed.contains(id) || (may_discover_more && old_agents.contains_key(id));
    let mut probes = planned(model, |node, id| nodes.contains(node) && is_candidate(id));

    let is_renewed = |probe: &Probe| renewed.contains(base_name(&probe.operation.resource));
    if !probes.iter().all(|(_, probe)| is_renewed(probe)) {
        // The cluster is about to run these anyway.
        let due = planned(model_of(before.clone()).0, |_, _| true);
        let due =
            BTreeSet::from_iter(due.iter().map(|(node, probe)| (node, &probe.operation.resource)));
        probes.retain(|(node, probe)| {
            is_renewed(probe) || !due.contains(&(node, &probe.operation.resource))
        });
    }
    probes
}

/// The probes in the next plan that `is_wanted` selects by node and resource id. So the scheduler decides where a
/// resource is probed, and with which parameters.
fn planned(model: Arc<Model>, is_wanted: impl Fn(&str, &str) -> bool) -> Vec<(String, Probe)> {
    let now = model.now;
    let has_fencing = model.options.flag("fencing-enabled");
    let view = overview(Arc::clone(&model), now);
    let plan = schedule_model(model, now, PlanFlags::for_live_cluster(), 0);
    let indices: BTreeMap<&str, usize> =
        view.resources.iter().enumerate().map(|(ix, rsc)| (&*rsc.def.id, ix)).collect();

    let mut found = Vec::new();
    for action in plan.transition.synapses.iter().map(|synapse| &synapse.action) {
        let (ActionKind::Resource, Some(node)) = (action.kind, action.on_node.as_deref()) else {
            continue;
        };
        let Some(operation) = crm_controller::planned_operation(action, String::new()) else {
            continue;
        };
        let id = base_name(&operation.resource);
        let Some(ix) = indices.get(id).copied() else { continue };

        // Fence devices and connections have no agent that could be probed.
        let has_agent =
            operation.agent.class != "stonith" && !operation.agent.is_remote_connection();
        let is_probe = operation.action == "monitor" && operation.interval_ms == 0;
        if is_probe && has_agent && is_wanted(node, id) {
            let may_fence = has_fencing && view.resources[ix].managed;
            let probe = Probe { operation, runs_everywhere: is_plain_clone(&view, ix), may_fence };
            found.push((node.to_owned(), probe));
        }
    }
    found
}

fn is_plain_clone(view: &Overview, ix: usize) -> bool {
    let mut containers = lineage(view, ix).map(|ix| &view.resources[ix]);
    containers.any(|rsc| rsc.def.kind == ResourceKind::Clone && !rsc.promotable && !rsc.unique)
}

/// Drops the probes beyond the limits. Returns the number of resources that lose theirs.
fn limit(probes: &mut Vec<(String, Probe)>) -> usize {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut kept = BTreeSet::new();
    let mut dropped = BTreeSet::new();

    for (_, Probe { operation, .. }) in probes.iter() {
        let count = counts.entry(operation.agent.to_string()).or_default();
        if kept.contains(&operation.resource) {
            continue;
        }
        if *count < RESOURCES_PER_AGENT_MAX && kept.len() < RESOURCES_MAX {
            *count += 1;
            kept.insert(operation.resource.clone());
        } else {
            dropped.insert(operation.resource.clone());
        }
    }

    probes.retain(|(_, probe)| kept.contains(&probe.operation.resource));
    dropped.len()
}

/// Has the nodes run the probes that a change causes, and adds what that shows to its review.
pub(super) fn try_new_resources(
    review: &mut Review,
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
    silent: &mut BTreeMap<String, Silence>,
) -> anyhow::Result<()> {
    if agents(before) == agents(after) && !may_discover_more(before, after) {
        return Ok(());
    }

    // A remote node that the change itself adds cannot be reached yet.
    let members = cluster.info()?.nodes;
    let mut nodes = BTreeSet::from_iter(members.iter().map(|(_, name, _)| name.clone()));
    nodes.extend(cib_model::remote_nodes(before.root()).map(|remote| remote.name));

    let mut probes = caused_by_change(before, after, &nodes);
    let untried = limit(&mut probes);
    if probes.is_empty() {
        return Ok(());
    }

    let call = |(node, probe): &(String, Probe)| Call {
        node: node.clone(),
        operation: probe.operation.clone(),
    };
    let Some(results) = inquiry::calls(cluster, &Vec::from_iter(probes.iter().map(call)))? else {
        return Ok(());
    };

    let mut conclusions = Vec::new();
    let mut unsuitable = BTreeSet::new();
    for ((node, probe), result) in probes.iter().zip(results) {
        match result {
            Ok(outcome) if is_unsuitable_unit(probe, &outcome) => {
                let id = base_name(&probe.operation.resource);
                if unsuitable.insert(id) {
                    let finding = Finding::new(Class::Impossible, outcome.reason);
                    review.refusals.push(finding.in_resource(id));
                }
            }
            Ok(outcome) => conclusions.push((node.as_str(), probe, Conclusion::of(&outcome))),
            Err(silence) => _ = silent.insert(node.clone(), silence),
        }
    }
    judge_new_resources(review, &conclusions);

    let absent = members.into_iter().filter(|(.., is_member)| !is_member);
    silent.extend(absent.map(|(_, name, _)| (name, Silence::Absent)));
    if untried > 0 {
        let what = format!(
            "{untried} of the new resources were not probed beforehand, because there are so many"
        );
        review.warnings.push(Finding::new(Class::Doubtful, what));
    }
    Ok(())
}

/// Whether a node has found that a unit's state would say nothing about its service.
fn is_unsuitable_unit(probe: &Probe, outcome: &Outcome) -> bool {
    probe.operation.agent.may_be_unit()
        && outcome.code == code::NOT_CONFIGURED
        && !outcome.reason.is_empty()
}

fn judge_new_resources(review: &mut Review, conclusions: &[(&str, &Probe, Conclusion)]) {
    let mut failures: BTreeMap<(&str, &str, bool), Vec<&str>> = BTreeMap::new();
    let mut active: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, probe, conclusion) in conclusions {
        let id = base_name(&probe.operation.resource);
        match conclusion {
            Conclusion::Failed(reason) => {
                // The same command may be about to store the secret.
                let is_refused = probe.may_fence && !has_secret(&probe.operation);
                failures.entry((id, reason, is_refused)).or_default().push(node);
            }
            Conclusion::Active if !probe.runs_everywhere => {
                active.entry(id).or_default().push(node)
            }
            Conclusion::Active | Conclusion::Inactive => {}
        }
    }

    for ((id, reason, is_refused), mut nodes) in failures {
        nodes.dedup();
        let what = format!("its probe fails on {}: {reason}", nodes.join(", "));
        if is_refused {
            let remedy = "the cluster would try to stop it there, and fence the node if that fails too, so repair \
                          the node or correct the parameters";
            review
                .refusals
                .push(Finding::new(Class::Impossible, what).with_repair(remedy).in_resource(id));
        } else {
            review.warnings.push(Finding::new(Class::Doubtful, what).in_resource(id));
        }
    }

    for (id, mut nodes) in active {
        nodes.dedup();
        if nodes.len() > 1 {
            let what = format!(
                "it already runs on {}, so the cluster may stop or restart it there",
                nodes.join(", ")
            );
            review.warnings.push(Finding::new(Class::Unsafe, what).in_resource(id));
        }
    }
}

fn has_secret(operation: &Operation) -> bool {
    operation.params.iter().any(|(_, value)| value == MARK)
}

/// The probes that the cluster will run on a host that joins as `node`. It lacks the secrets until then, so
/// resources that have one are left out.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn for_new_node(cluster: &mut Cluster, node: &str) -> anyhow::Result<Vec<Probe>> {
    let mut cib = cluster.cib()?;
    if agents(&cib).is_empty() {
        return Ok(Vec::new());
    }

    // A host that replaces a lost one has nothing to do with that one's history.
    let states = cib.root().child("status").into_iter().flat_map(Node::children);
    let former: Vec<_> =
        states.filter(|one| one.attr("uname") == Some(node)).map(Node::id).collect();
    for state in former {
        cib.detach(state);
    }

    let (model, now) = model_of(cib.clone());
    let view = overview(Arc::clone(&model), now);
    let mut state = State { doc: Arc::new(cib), add_nodes: true };
    let joined = state.inject(Event::NodeUp(node), (&model, &view), &mut |_| ());
    joined
        .map_err(|error| anyhow::anyhow!("cannot foresee the probes on {node}: {}", error.text))?;

    let (model, _) = model_of(Doc::clone(&state.doc));
    let mut probes = planned(model, |own, _| own == node);
    probes.retain(|(_, probe)| !has_secret(&probe.operation));
    limit(&mut probes);
    Ok(probes.into_iter().map(|(_, probe)| probe).collect())
}

/// The result of running probes on a joining host.
#[derive(Debug, Default)]
pub struct HostTrial {
    /// Why the host must not join as it is.
    pub objections: Vec<String>,
    pub warnings: Vec<String>,
}

/// Runs the probes of [`for_new_node`] on this host.
pub fn try_on_this_host(probes: &[Probe]) -> HostTrial {
    let deadline = Instant::now() + JOIN_TIME;
    let mut trial = HostTrial::default();

    for Probe { operation, runs_everywhere, may_fence } in probes {
        let id = &operation.resource;
        let timeout = Duration::from_millis(operation.timeout_ms);
        let time_left = deadline.saturating_duration_since(Instant::now());
        let agent = Agent {
            class: operation.agent.class.clone(),
            provider: operation.agent.provider.clone(),
            name: operation.agent.name.clone(),
        };

        let outcome = match agent.probe(id, &operation.params, timeout.min(time_left)) {
            outcome if outcome.status == Status::TimedOut && time_left < timeout => {
                trial.warnings.push(format!(
                    "there was no time to probe {id} and the resources after it on this host"
                ));
                break;
            }
            outcome => outcome,
        };
        match Conclusion::of(&outcome) {
            Conclusion::Active if !runs_everywhere => trial.objections.push(format!(
                "{id} ({agent}) is running on this host, so the cluster would stop or restart the copy that serves: \
                 stop it here, and keep it from starting at boot"
            )),
            Conclusion::Failed(reason) if *may_fence => trial.objections.push(format!(
                "the probe of {id} ({agent}) fails on this host, which could get it fenced: {reason}"
            )),
            Conclusion::Failed(reason) => trial.warnings.push(format!("the probe of {id} fails on this host: {reason}")),
            Conclusion::Active | Conclusion::Inactive => {}
        }
    }
    trial
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(resource: &str, agent: &str, may_fence: bool) -> Probe {
        let operation = Operation {
            resource: resource.to_owned(),
            action: "monitor".to_owned(),
            interval_ms: 0,
            timeout_ms: 20_000,
            start_delay_ms: 0,
            agent: crm_executor::Agent {
                class: "lsb".to_owned(),
                provider: None,
                name: agent.to_owned(),
            },
            params: Vec::new(),
            tag: String::new(),
        };
        Probe { operation, runs_everywhere: false, may_fence }
    }

    fn review_of(may_fence: bool, outcomes: [Outcome; 2]) -> Review {
        let probe = probe("web", "web", may_fence);
        let [first, second] = outcomes.each_ref().map(Conclusion::of);
        let mut review = Review::default();
        judge_new_resources(&mut review, &[("alpha", &probe, first), ("beta", &probe, second)]);
        review
    }

    #[test]
    fn only_a_probe_that_could_lead_to_a_fence_is_refused() {
        let stopped = || Outcome::done(code::NOT_RUNNING);
        let broken = || Outcome::broken(Status::Done, code::ERROR, "cannot list the interfaces");

        let refusal = review_of(true, [stopped(), broken()]).refusal("").unwrap();
        assert!(refusal.contains("fails on beta: cannot list the interfaces"), "{refusal}");

        let without_fencing = review_of(false, [stopped(), broken()]);
        assert_eq!((without_fencing.refusals.len(), without_fencing.warnings.len()), (0, 1));

        for harmless in [code::NOT_INSTALLED, code::NOT_CONFIGURED, code::OK] {
            let review = review_of(true, [stopped(), Outcome::done(harmless)]);
            assert!(review.refusals.is_empty() && review.warnings.is_empty(), "{harmless}");
        }
    }

    #[test]
    fn a_resource_that_runs_twice_already_is_announced() {
        let review = review_of(true, [Outcome::done(code::OK), Outcome::done(code::OK)]);
        assert!(review.warning_texts()[0].contains("already runs on alpha, beta"));
    }

    #[test]
    fn many_resources_of_one_agent_leave_room_for_another_agent() {
        let many = (0..500).map(|number| probe(&format!("r{number}"), "common", true));
        let all = many.chain([probe("last", "rare", true)]);
        let mut probes = Vec::from_iter(all.map(|probe| ("alpha".to_owned(), probe)));

        assert_eq!(limit(&mut probes), 500 - RESOURCES_PER_AGENT_MAX);
        assert_eq!(probes.last().unwrap().1.operation.resource, "last");
    }
}
