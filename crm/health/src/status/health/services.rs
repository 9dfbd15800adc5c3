//! Problems of resources.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::monitor_retries::{self, Tolerated};
use cib_model::reachability::{self, Unreachable};
use cib_model::{INFINITY, OpDef, Role, Time, base_name};
use common_text::{CommandLine, command};
use crm_scheduler::explain::{Obstacles, obstacles};
use crm_scheduler::overview::{NodeSort, NodeView};
use membership_base::mutant::{Mutant, mutant};

use super::{Code, Command, HEADLINES_MAX, Problem, Remedy, list};
use crate::failover::Survey;
use crate::forecast::{Effort, Placement, reason_against};
use crate::readiness::stranded;
use crate::services;
use crate::state::ClusterState;
use crate::status::{Instances, Note, Resource, ResourceState, Status};

pub(super) fn problems(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let mut found = conditions(status, &hindrances(cluster, status));
    if cluster.view.in_maintenance {
        found.retain(|problem| problem.code != Code::ResourceInMaintenance);
    }
    for problem in &mut found {
        if let Some(command) = way_to_resume(cluster, problem) {
            problem.set_remedy(Remedy::run("To resume, run", command));
        }
    }
    found.extend(running_twice(cluster));
    found.extend(stray_addresses(cluster, status));
    found.extend(unmonitored(cluster));
    found.extend(cut_off(cluster));
    found.extend(tolerated_failures(cluster));

    if cluster.checks.as_ref().is_some_and(|checks| !checks.is_empty()) {
        for service in stranded(cluster) {
            let remedy = Remedy::after_repair("After a repair, run", Command::Recheck);
            found.push(Problem::new(Code::NoFailover, service.warning(), remedy).of(&service.name));
        }
    }
    found
}

/// The command that ends the operator's setting from which a problem follows.
fn way_to_resume(cluster: &ClusterState, problem: &Problem) -> Option<Command> {
    let id = problem.subject.resource.as_deref()?;
    let parts = || crate::status::primitives(&cluster.view, cluster.instances_of(id));
    let owner_of = |name: &str, value: bool| {
        let top = crm_procedures::edit::resource(&cluster.cib, id)?;
        let pair = top.descendants().find(|pair| {
            pair.attr("name") == Some(name)
                && pair.attr("value").and_then(cib_model::parse_bool) == Some(value)
        })?;
        Some(pair.parent()?.parent()?.attr("id")?.to_owned())
    };

    match problem.code {
        Code::ResourceUnmanaged => {
            Some(Command::Manage { resource: owner_of("is-managed", false)? })
        }
        Code::ResourceInMaintenance => {
            let mut hosts =
                parts().into_iter().flat_map(|rsc| &rsc.nodes).map(|at| &cluster.view.nodes[*at]);
            Some(match hosts.find(|node| node.maintenance) {
                Some(node) if mutant(Mutant::WrongResumption) => {
                    Command::Unstandby { node: node.name.to_string() }
                }
                Some(node) => Command::EndNodeMaintenance { node: node.name.to_string() },
                None => {
                    Command::EndResourceMaintenance { resource: owner_of("maintenance", true)? }
                }
            })
        }
        Code::InstancesMissing if !cluster.view.in_maintenance => {
            let hosts = parts().into_iter().flat_map(|rsc| &rsc.nodes);
            let hosts: Vec<&str> = hosts.map(|at| &*cluster.view.nodes[*at].name).collect();
            let mut idle = unbanned_nodes(cluster, id);
            idle.retain(|node| cluster.is_present(node) && !hosts.contains(&&*node.name));

            let node = idle.into_iter().find(|node| node.maintenance && !node.standby)?;
            Some(Command::EndNodeMaintenance { node: node.name.to_string() })
        }
        Code::ServiceDown | Code::FenceDeviceStopped => {
            let mut online = unbanned_nodes(cluster, id);
            online.retain(|node| cluster.is_present(node));
            if online.iter().any(|node| !node.standby && !node.maintenance) {
                return None;
            }
            let first = online.into_iter().find(|node| !node.fail_standby)?;
            let node = first.name.to_string();
            Some(if first.maintenance {
                Command::EndNodeMaintenance { node }
            } else {
                Command::Unstandby { node }
            })
        }
        _ => None,
    }
}

/// The nodes from which no location constraint bans the top-level resource around `id`, or a part of it.
pub(super) fn unbanned_nodes<'a>(cluster: &'a ClusterState, id: &str) -> Vec<&'a NodeView> {
    let view = &cluster.view;
    let top_of = |ix: usize| services::lineage(view, ix).last();
    let top = view.resources.iter().position(|rsc| *rsc.def.id == *id).and_then(top_of);
    let bans = view.bans.iter().filter(|ban| ban.score <= -INFINITY && ban.role != Role::Promoted);
    let banned: Vec<usize> =
        bans.filter(|ban| top_of(ban.rsc) == top).map(|ban| ban.node).collect();

    let nodes = view.nodes.iter().enumerate();
    let allowed = nodes.filter(|(at, node)| node.sort != NodeSort::Guest && !banned.contains(at));
    allowed.map(|(_, node)| node).collect()
}

/// A migrating or failed resource also counts as active on two nodes, only because it might be.
fn running_twice(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = Vec::new();
    for rsc in view.resources.iter().filter(|rsc| rsc.children.is_empty() && rsc.nodes.len() > 1) {
        let hosts =
            rsc.nodes.iter().map(|at| &view.nodes[*at]).filter(|node| cluster.is_present(node));
        let is_active =
            |node: &&str| crm_history::incident::is_settled_on(cluster.cib.root(), node, &rsc.id);
        let nodes: Vec<&str> = hosts.map(|node| &*node.name).filter(is_active).collect();
        if nodes.len() < 2 {
            continue;
        }

        let cause = format!("{} runs on {} at once", rsc.id, list(&nodes));
        let remedy = Remedy::repair(
            "Keep it from starting outside the cluster, as at boot, and check its data",
        );
        found.push(
            nodes
                .into_iter()
                .fold(Problem::new(Code::RunsTwice, cause, remedy).of(&rsc.id), Problem::on),
        );
    }
    found
}

/// Addresses that something other than the cluster has added to a node.
fn stray_addresses(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| cluster.is_present(node)) {
        for (name, place) in &node.attrs {
            let Some(id) = name.strip_prefix(reachability::STRAY_PREFIX) else { continue };
            let instances = Vec::from_iter(cluster.instances_of(id));
            let homes = instances.iter().flat_map(|rsc| &rsc.nodes);
            let homes = Vec::from_iter(homes.map(|at| &*view.nodes[*at].name));

            // The attribute lags behind a start that has adopted the address.
            if homes.contains(&&*node.name) || is_refused(status, id, &node.name) {
                continue;
            }

            let cause = format!("{} has the address of {id} ({place})", node.name);
            let remedy = Remedy::repair(format!(
                "Remove it from {}, and from whatever has added it, such as keepalived or a network profile",
                node.name
            ));
            let problem = if let ([home], [_]) = (&homes[..], &instances[..]) {
                let cause =
                    format!("{cause}, although {id} runs on {home}: clients may reach either");
                Problem::new(Code::RunsTwice, cause, remedy).on(home)
            } else {
                Problem::new(
                    Code::StrayAddress,
                    format!("{cause}, although {id} is stopped there"),
                    remedy,
                )
            };
            found.push(problem.of(id).on(&node.name));
        }
    }
    found
}

/// The agent refuses a node's own address, which must not be removed.
fn is_refused(status: &Status, id: &str, node: &str) -> bool {
    status.failures.iter().any(|failure| {
        let key = cib_model::parse_op_key(&failure.operation);
        failure.node == node
            && failure.code == cib_model::exit::NOT_CONFIGURED
            && key.is_some_and(|(failed, ..)| base_name(failed) == id)
    })
}

/// Why a resource cannot start.
pub(super) struct Hindrance {
    reason: String,
    /// `None` if the reason is one of many that `explain` knows.
    remedy: Option<Remedy>,
}

/// Why the first few services that are down cannot start. That takes a plan, so large clusters go without.
fn hindrances<'a>(cluster: &ClusterState, status: &'a Status) -> BTreeMap<&'a str, Hindrance> {
    let view = &cluster.view;
    let down = status.resources.iter().flat_map(Resource::down);
    let ids: Vec<&str> = down.map(|part| part.id.as_str()).take(HEADLINES_MAX).collect();
    let size = view.resources.len() * view.nodes.len();

    // With part of the CIB hidden, the plan would differ from the DC's.
    let mut found = BTreeMap::new();
    let Some(checks) = &cluster.checks else { return found };
    if ids.is_empty() || size > Effort::QUICK.0 {
        return found;
    }

    let survey = Survey::new(view, checks);
    let gone = view.nodes.iter().filter(|node| !services::is_up(node));
    let lost = BTreeSet::from_iter(gone.map(|node| node.name.to_string()));
    let placement = Placement { survey: &survey, lost: &lost, bans: &[] };

    for (id, obstacles) in obstacles(&cluster.model, cluster.model.now, ids) {
        found.extend(hindrance(&placement, id, &obstacles).map(|hindrance| (id, hindrance)));
    }
    found
}

/// What the forecast has said about the same state, if it is that no node is left for the resource.
fn hindrance(placement: &Placement<'_>, id: &str, obstacles: &Obstacles) -> Option<Hindrance> {
    let view = placement.survey.view;
    let is_part = |service: &services::Service<'_>| {
        services::lineage(view, service.instances[0]).any(|ix| *view.resources[ix].def.id == *id)
    };
    // The first member of a group is the first to start.
    let service = placement.survey.services.iter().position(is_part);

    // Without a node for it, its dependencies are beside the point.
    let cause = match (service, obstacles.causes.first()) {
        (Some(at), _) if placement.is_ruled_out(at) => placement.cause(at, None),
        (_, Some(cause)) => return Some(Hindrance { reason: cause.clone(), remedy: None }),
        _ if obstacles.nodes.len() < view.nodes.len() => return None,
        (Some(at), None) => placement.cause(at, Some(obstacles)),
        (None, None) => {
            let reason = reason_against(obstacles, &[], |node| placement.lost.contains(node))?;
            return Some(Hindrance { reason, remedy: None });
        }
    };
    Some(Hindrance { reason: cause.reason.to_string(), remedy: Some(Remedy::clone(&cause.remedy)) })
}

/// The problems that follow from the states of the resources.
pub(super) fn conditions(status: &Status, hindrances: &BTreeMap<&str, Hindrance>) -> Vec<Problem> {
    let mut found = Vec::new();
    for top in &status.resources {
        found.extend(unattended(top));

        // A connection that is down shows as a problem of its node, and a blocked resource has one already.
        if !top.is_wanted() || top.is_connection() || top.has_note(Note::Blocked) {
            continue;
        }

        let down = top.down();
        for part in &down {
            found.push(not_running(part, hindrances.get(&*part.id)));
        }
        if down.is_empty() {
            found.extend(incomplete(top));
        }
    }
    found
}

fn explain(id: &str) -> CommandLine {
    command!("systole explain {}", id)
}

fn not_running(part: &Resource, hindrance: Option<&Hindrance>) -> Problem {
    let id = &part.id;
    let cause = if part.has_note(Note::Lost) {
        format!("{id} is not known to be running: its node is lost")
    } else if part.has_state(ResourceState::Starting) {
        format!("{id} is not running yet: it is starting")
    } else if let Some(Hindrance { reason, .. }) = hindrance {
        format!("{id} is not running: {reason}")
    } else {
        format!("{id} is not running")
    };

    let code = if part.is_fence_device() { Code::FenceDeviceStopped } else { Code::ServiceDown };
    let is_recovering = part.has_note(Note::Lost) || part.is_transitioning();
    let remedy = match hindrance.and_then(|hindrance| hindrance.remedy.clone()) {
        _ if is_recovering => Remedy::watch(explain(id)),
        Some(remedy) => remedy,
        None => Remedy::see(explain(id)),
    };
    Problem::new(code, cause, remedy).of(id)
}

/// Whether a clone or bundle should have a promoted instance, and has none.
pub(super) fn lacks_promoted(top: &Resource) -> bool {
    let is_pending =
        top.has_state(ResourceState::Promoting) && !top.has_state(ResourceState::Promoted);
    is_pending || top.instances.as_ref().is_some_and(|instances| instances.lacks_promoted)
}

/// After a restart of its daemon, the promoted instance is known again only from its probe.
pub(super) fn may_find_promoted(top: &Resource) -> bool {
    lacks_promoted(top) && top.has_state(ResourceState::Checking)
}

/// What a resource lacks, although it is not known to be down.
fn incomplete(top: &Resource) -> Vec<Problem> {
    let id = &top.id;
    let problem = |code, cause: String| Problem::new(code, cause, Remedy::see(explain(id))).of(id);
    let mut found = Vec::new();

    let unchecked = || {
        let cause = format!("{id} has yet to be probed");
        Problem::new(Code::ResourceUnchecked, cause, Remedy::watch(explain(id))).of(id)
    };

    if may_find_promoted(top) {
        return vec![unchecked()];
    }
    if lacks_promoted(top) {
        found.push(problem(
            Code::NotPromoted,
            format!("{id} is running, but no instance of it is promoted"),
        ));
    }
    match &top.instances {
        Some(Instances { running: running @ 1.., expected, .. }) if running < expected => {
            let cause = format!("{id} has only {running} of its {expected} instances");
            found.push(problem(Code::InstancesMissing, cause));
        }
        Some(Instances { running: 1.., .. }) => {}
        _ if top.has_state(ResourceState::Checking) => found.push(unchecked()),
        _ => {}
    }
    found
}

/// A resource that the cluster would not recover.
fn unattended(top: &Resource) -> Option<Problem> {
    let id = &top.id;
    let problem = if top.has_note(Note::Blocked) {
        let cause = format!("{id} is blocked: the cluster can neither stop nor recover it");
        let remedy = Remedy::after_repair(
            "Stop it by hand, and run",
            Command::CleanUp { resource: id.clone() },
        );
        Problem::new(Code::ResourceBlocked, cause, remedy)
    } else if !top.is_wanted() {
        return None;
    } else if top.has_note(Note::Maintenance) {
        let cause = format!(
            "{} is in maintenance, so it is not monitored",
            part_with(top, &Note::Maintenance)
        );
        Problem::new(
            Code::ResourceInMaintenance,
            cause,
            Remedy::repair("End the maintenance of the resource or its node"),
        )
    } else if top.has_note(Note::Unmanaged) {
        let cause = format!(
            "{} is not managed, so it would not be recovered",
            part_with(top, &Note::Unmanaged)
        );
        Problem::new(Code::ResourceUnmanaged, cause, Remedy::see(explain(id)))
    } else {
        return None;
    };
    Some(problem.of(id))
}

/// Names a resource, or those members of a group that have a note which the others lack.
fn part_with(top: &Resource, note: &Note) -> String {
    let (noted, others): (Vec<_>, Vec<_>) =
        top.leaves().into_iter().partition(|member| member.notes.contains(note));
    if others.is_empty() || top.instances.is_some() {
        return top.id.clone();
    }

    let ids = Vec::from_iter(noted.iter().map(|member| member.id.as_str()));
    format!("Part of {} ({})", top.id, ids.join(", "))
}

/// Running services whose failure nothing would notice.
fn unmonitored(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = BTreeMap::new();
    for (_, ix) in services::all(view) {
        let rsc = &view.resources[ix];

        // Maintenance is a problem of its own, and a lost connection is noticed without a monitor.
        let is_exempt = rsc.disabled || rsc.maintenance || rsc.def.is_remote_connection();
        if is_exempt || view.in_maintenance || cluster.host(rsc).is_none() {
            continue;
        }
        let is_promoted = rsc.role == Role::Promoted;
        if rsc.def.ops.iter().any(|op| monitors(op, is_promoted)) {
            continue;
        }

        let id = &*rsc.def.id;
        let which = if is_promoted { " in the promoted role" } else { "" };
        let is_disabled = rsc.def.ops.iter().any(|op| &*op.name == "monitor" && op.disabled());
        let (code, state, lead) = match is_disabled {
            true => (Code::MonitorDisabled, "only a disabled", "If that is not intended, run"),
            false => (Code::ResourceUnmonitored, "no", "Run"),
        };

        let cause = format!("{id} has {state} monitor{which}, so its failure would not be noticed");
        let remedy = Remedy::run(
            lead,
            Command::Monitor { resource: id.to_owned(), is_promoted, is_disabled },
        );
        found.entry(id).or_insert_with(|| Problem::new(code, cause, remedy).of(id));
    }
    found.into_values().collect()
}

/// Whether an operation watches an active instance. One without a role does not apply to a promoted instance.
fn monitors(op: &OpDef, is_promoted: bool) -> bool {
    let has_role = match op.role.as_deref().map(Role::parse) {
        None | Some(Some(Role::Started | Role::Unpromoted)) => !is_promoted,
        Some(Some(Role::Promoted)) => is_promoted,
        Some(_) => false,
    };
    has_role && op.interval_ms > 0 && op.enabled != Some(false)
}

/// Addresses that are active, as a last resort, on a node where clients cannot reach them.
fn cut_off(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        for (name, value) in &node.attrs {
            let Some(id) = name.strip_prefix(reachability::PREFIX) else { continue };
            let is_here = node.running.iter().any(|ix| *view.resources[*ix].id == *id);
            if is_here && Unreachable::parse(value).is_confirmed {
                let cause = format!("{id} is cut off from its clients");
                let remedy = Remedy::repair(format!("Repair the network of {}", node.name));
                found.push(Problem::new(Code::ServiceDown, cause, remedy).of(id));
            }
        }
    }
    found
}

/// The monitor failures that `monitor-retries` has kept from causing a recovery.
fn tolerated_failures(cluster: &ClusterState) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in cluster.view.nodes.iter().filter(|node| node.online) {
        for (name, value) in &node.attrs {
            let Some(id) = name.strip_prefix(monitor_retries::ATTRIBUTE) else { continue };
            let Some(Tolerated { count, at_s, reason }) = Tolerated::decode(value) else {
                continue;
            };

            let id = base_name(id);
            let failures = if count == 1 { "failure was" } else { "failures were" };
            let cause = format!(
                "{id}: {count} monitor {failures} tolerated on {}, the latest at {}: {reason}",
                node.name,
                Time::from_epoch(at_s).text()
            );
            let remedy =
                Remedy::run("To clear this, run", Command::CleanUp { resource: id.to_owned() });
            found.push(Problem::new(Code::FailureTolerated, cause, remedy).of(id).on(&node.name));
        }
    }
    found
}
