//! Failed operations. Those that explain an outage become part of it, and only the others are problems of their own.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::RestartLimit;
use cib_model::{base_name, exit, exit_status_text, not_ready, parse_op_key};
use common_text::command;
use crm_procedures::restarts;
use crm_readiness::Verdict;
use membership_base::mutant::{Mutant, mutant};

use super::{Code, Command, Problem, Remedy, list, sentence};
use crate::failover::{Candidate, Survey, recorded};
use crate::names::NAMES_MAX;
use crate::state::ClusterState;
use crate::status::{Note, Resource, ResourceState, Status};

/// What is known about failures beyond their records, by primitive and node.
#[derive(Default)]
pub(super) struct Waits<'a> {
    /// What a host lacks for a primitive that waits for it.
    lacks: BTreeMap<(&'a str, &'a str), &'a str>,
    /// The containers of applications whose failed starts are retried after a pause.
    retries: BTreeSet<(&'a str, &'a str)>,
    /// What the readiness checks have found on a node where a primitive has failed.
    defects: BTreeMap<(&'a str, &'a str), Defect>,
}

/// As `check` has named it before the start was tried.
#[derive(Clone)]
struct Defect {
    node: String,
    reason: String,
    remedy: String,
}

/// One fault of a primitive: the same operation has failed in the same way on these nodes.
struct Fault<'a> {
    action: &'a str,
    reason: &'a str,
    /// What the hosts lack, if the cluster is waiting for them.
    lack: Option<&'a str>,
    is_retried: bool,
    /// On the first of the nodes.
    defect: Option<Defect>,
    nodes: Vec<&'a str>,
    latest_s: Option<i64>,
    /// Whether it is a failed start of a resource without instances.
    is_plain_start: bool,
}

/// By the id of the primitive.
type Faults<'a> = BTreeMap<&'a str, Vec<Fault<'a>>>;

impl Fault<'_> {
    fn text(&self) -> String {
        let reason = self.reason.trim_end_matches('.');
        let text = format!("{} failed on {}: {reason}", self.action, list(&self.nodes));
        match &self.defect {
            Some(defect) if !reason.contains(&defect.reason) => {
                format!("{text} ({})", defect.reason)
            }
            _ => text,
        }
    }

    /// `check` holds a failed start against its node until the cause is declared repaired. For a database, that would
    /// also dismiss the report of lost data.
    fn cleanup(&self, id: &str) -> Command {
        let resource = id.to_owned();
        if self.is_plain_start {
            Command::CleanUpRepaired { resource }
        } else {
            Command::CleanUp { resource }
        }
    }

    fn remedy_for_defect(&self, id: &str) -> Option<Remedy> {
        let Defect { node, remedy, .. } = self.defect.as_ref()?;
        let lead = format!("On {node}, {remedy}, and run");
        Some(Remedy::after_repair(&lead, self.cleanup(id)))
    }

    /// The remedy if the cluster is waiting for the hosts.
    fn remedy_for_lack(&self) -> Option<Remedy> {
        let lack = self.lack?;
        let nodes = list(&self.nodes);
        Some(Remedy::repair(format!(
            "Provide the missing {lack} on {nodes}; the cluster keeps checking, and needs no cleanup"
        )))
    }

    /// The remedy if a container's restart policy has given up.
    fn remedy_for_restart_limit(&self, id: &str) -> Option<Remedy> {
        let application = RestartLimit::from_exit_reason(self.reason)?.application?;
        let restart = Command::of_workload(&["app", "restart", application], None);
        Some(see_logs(id).then(", repair the cause, and use", restart))
    }

    /// The remedy if the cluster tries again by itself.
    fn remedy_for_retry(&self, id: &str) -> Option<Remedy> {
        self.is_retried
            .then(|| see_logs(id).followed_by("; the cluster keeps trying, and needs no cleanup"))
    }
}

pub(super) fn see_logs(id: &str) -> Remedy {
    Remedy::see(command!("systole resource logs {}", id))
}

pub(super) fn waits(cluster: &ClusterState) -> Waits<'_> {
    let mut found = Waits::default();
    for node in cluster.view.nodes.iter().filter(|node| node.online) {
        for (name, lack) in &node.attrs {
            if let Some(id) = name.strip_prefix(not_ready::ATTRIBUTE) {
                found.lacks.insert((base_name(id), &node.name), lack);
            } else if let Some(id) = name.strip_prefix(restarts::ATTRIBUTE) {
                found.retries.insert((base_name(id), &node.name));
            }
        }
    }
    found.defects = defects(cluster);
    found
}

fn defects(cluster: &ClusterState) -> BTreeMap<(&str, &str), Defect> {
    let view = &cluster.view;
    let mut found = BTreeMap::new();
    let Some(checks) = &cluster.checks else { return found };
    let mut verdicts = checks.values().flat_map(|node| node.verdicts.values());
    if view.failed.is_empty() || !verdicts.any(|verdict| matches!(verdict, Verdict::Failed(_))) {
        return found;
    }

    let survey = Survey::new(view, checks);
    let recorded = recorded(view);
    for (at, service) in
        survey.services.iter().enumerate().filter(|(_, service)| service.nodes.is_empty())
    {
        let id = &*view.resources[service.placed[0]].def.id;
        for node in survey.nodes() {
            // The failure itself makes a node not ready, which explains nothing.
            let Some(failure) = recorded.get(&(id, node)) else { continue };
            let state = survey.candidate(at, node);
            if state != *failure
                && let Candidate::NotReady { reason, remedy } = state
            {
                let name = &*view.nodes[node].name;
                found.insert((id, name), Defect { node: name.to_owned(), reason, remedy });
            }
        }
    }
    found
}

/// Adds the failed operations to the problems that they explain, or else as new ones.
pub(super) fn add(status: &Status, waits: &Waits<'_>, problems: &mut Vec<Problem>) {
    let mut faults = faults(status, waits);
    if faults.is_empty() {
        return;
    }

    let mut resources = BTreeMap::new();
    for top in &status.resources {
        resources.insert(top.id.as_str(), top);
        resources.extend(top.down().into_iter().map(|part| (part.id.as_str(), part)));
    }

    for problem in problems.iter_mut() {
        if let Some(resource) = problem.subject.resource.as_deref().and_then(|id| resources.get(id))
        {
            explain(problem, resource, &mut faults);
        }
    }

    // The failures of a resource that is no longer meant to run do not matter.
    for top in &status.resources {
        let can_move = top.instances.is_none() && !top.is_fence_device() && !top.is_connection();
        for leaf in
            top.leaves().into_iter().filter(|leaf| leaf.is_wanted() || !leaf.nodes.is_empty())
        {
            let id = base_name(&leaf.id);
            for fault in faults.remove(id).iter().flatten() {
                let is_elsewhere =
                    leaf.nodes.iter().any(|node| !fault.nodes.contains(&node.as_str()));
                problems.push(by_itself(id, fault, can_move && is_elsewhere));
            }
        }
    }
}

fn faults<'a>(status: &'a Status, waits: &Waits<'a>) -> Faults<'a> {
    // A start that is refused as "not configured" keeps the primitive off all nodes, whatever they retry.
    let fatal = status.failures.iter().filter(|failure| failure.code == exit::NOT_CONFIGURED);
    let given_up: BTreeSet<&str> =
        fatal.filter_map(|failure| Some(base_name(parse_op_key(&failure.operation)?.0))).collect();

    let plain = status.resources.iter().filter(|top| top.instances.is_none());
    let plain: BTreeSet<&str> =
        plain.flat_map(|top| top.leaves()).map(|leaf| leaf.id.as_str()).collect();

    let mut found = Faults::new();
    for failure in &status.failures {
        let Some((id, action, _)) = parse_op_key(&failure.operation) else { continue };
        let id = base_name(id);
        let node = failure.node.as_str();
        let lack = waits.lacks.get(&(id, node)).copied();
        let is_retried =
            action == "start" && waits.retries.contains(&(id, node)) && !given_up.contains(id);
        let reason = match failure.reason.as_str() {
            "" => exit_status_text(failure.code),
            reason => reason,
        };

        let own = found.entry(id).or_default();
        let is_same = |known: &&mut Fault<'_>| {
            (known.action, known.reason, known.lack, known.is_retried)
                == (action, reason, lack, is_retried)
        };
        match own.iter_mut().find(is_same) {
            Some(known) => {
                known.latest_s = known.latest_s.max(failure.at_s);
                known.nodes.push(node);
                known.nodes.sort_unstable();
                known.nodes.dedup();
            }
            None => own.push(Fault {
                action,
                reason,
                lack,
                is_retried,
                defect: waits.defects.get(&(id, node)).cloned(),
                nodes: vec![node],
                latest_s: failure.at_s,
                is_plain_start: action == "start" && plain.contains(id),
            }),
        }
    }
    found
}

/// Moves the faults of a resource's primitives into its problem, if they are the cause of that.
fn explain(problem: &mut Problem, resource: &Resource, faults: &mut Faults<'_>) {
    let is_stopped = matches!(problem.code, Code::ServiceDown | Code::FenceDeviceStopped);
    let is_recovering =
        resource.has_note(Note::Lost) || resource.has_state(ResourceState::Starting);
    let missing_on = resource.instances.as_ref().map_or(&[][..], |instances| &instances.missing_on);
    let is_cause = |fault: &mut Fault<'_>| match problem.code {
        _ if is_stopped => !is_recovering && !resource.down().is_empty(),
        Code::ResourceBlocked => true,
        Code::NotPromoted => fault.action == "promote",
        // The status shows a host that is not ready at its top, unlike a missing instance.
        Code::InstancesMissing if fault.lack.is_none() => {
            fault.nodes.iter().all(|node| missing_on.iter().any(|own| own == node))
        }
        _ => false,
    };

    let mut causes = Vec::new();
    for leaf in resource.leaves() {
        if let Some(own) = faults.get_mut(base_name(&leaf.id)) {
            causes.extend(own.extract_if(.., &is_cause));
        }
    }
    if causes.is_empty() {
        return;
    }

    causes.sort_by_key(|fault| std::cmp::Reverse(fault.latest_s));
    let mut texts: Vec<String> = causes.iter().take(NAMES_MAX).map(Fault::text).collect();
    if causes.len() > NAMES_MAX {
        texts.push("'systole status' lists more failures".to_owned());
    }

    // The agent's error replaces the scheduler's reason, which is only its consequence.
    let id = &resource.id;
    let effect = match is_stopped {
        true => format!("{id} is not running"),
        false => problem.cause.trim_end_matches('.').to_owned(),
    };
    problem.cause = sentence(&format!("{effect}: {}", texts.join("; ")));

    if problem.code != Code::ResourceBlocked {
        let repair = || {
            let start = causes.iter().find(|fault| fault.is_plain_start);
            let plain = || Command::CleanUp { resource: id.clone() };
            let command = start.map_or_else(plain, |fault| fault.cleanup(id));
            Remedy::after_repair("Repair the cause, and run", command)
        };
        let revival = causes.iter().find_map(|fault| fault.remedy_for_restart_limit(id));
        let provision = causes.iter().find_map(Fault::remedy_for_lack);
        let investigation = causes.iter().find_map(|fault| fault.remedy_for_retry(id));
        let known_repair = causes.iter().find_map(|fault| fault.remedy_for_defect(id));
        problem.set_remedy(
            revival.or(provision).or(investigation).or(known_repair).unwrap_or_else(repair),
        );
    }
}

fn by_itself(id: &str, fault: &Fault<'_>, has_moved: bool) -> Problem {
    let (code, remedy) = match fault.remedy_for_lack() {
        Some(remedy) => (Code::HostNotReady, remedy),
        None => {
            let cleanup = || {
                let resource = if mutant(Mutant::WrongCleanup) { fault.nodes[0] } else { id };
                let command = fault.cleanup(resource);
                match fault.action {
                    _ if has_moved => Remedy::after_repair("Repair the cause, and run", command)
                        .followed_by(&format!("; {id} may then move back, which interrupts it")),
                    // The resource may return to that node at once, and would fail again.
                    "start" | "promote" => {
                        Remedy::after_repair("Repair the cause, and run", command)
                    }
                    _ => Remedy::run("To clear it, run", command),
                }
            };
            let remedy = fault.remedy_for_restart_limit(id).or_else(|| fault.remedy_for_retry(id));
            (Code::OperationFailed, remedy.unwrap_or_else(cleanup))
        }
    };
    let mut problem = Problem::new(code, format!("{id}: {}", fault.text()), remedy).of(id);
    problem.subject.nodes = fault.nodes.iter().map(|node| (*node).to_owned()).collect();
    problem
}
