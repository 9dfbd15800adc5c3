//! What follows from the nodes' reports on their servers: problems, risks, and doubts about a failover.

use std::collections::BTreeMap;

use cib_model::{ResourceKind, server_settings};
use common_text::command;
use crm_scheduler::overview::{NodeSort, Overview};
use crm_servers::report::{
    self, ANSWER_PREFIX, AnswerReport, Answering, FILES_PREFIX, FilesReport, NamedFault,
};
use crm_service::{Code, Problem, Remedy};
use serde::de::DeserializeOwned;

use super::addresses::Addresses;
use crate::services::{self, Service, is_up};
use crate::state::ClusterState;

/// The reports of the nodes that are up, by server and node.
fn reports<'a, T: DeserializeOwned>(
    view: &'a Overview,
    prefix: &str,
) -> BTreeMap<(&'a str, usize), T> {
    let mut found = BTreeMap::new();
    for (node, host) in view.nodes.iter().enumerate().filter(|(_, host)| is_up(host)) {
        for (name, value) in &host.attrs {
            found.extend(report::decode(prefix, name, value).map(|(id, own)| ((id, node), own)));
        }
    }
    found
}

pub(crate) fn answers(view: &Overview) -> BTreeMap<(&str, usize), AnswerReport> {
    reports(view, ANSWER_PREFIX)
}

/// Pairs reports with their services. That of a deleted one may be there for another moment.
fn with_services<'a, T>(
    view: &'a Overview,
    reports: BTreeMap<(&'a str, usize), T>,
) -> Vec<(Service<'a>, BTreeMap<usize, T>)> {
    let mut by_id: BTreeMap<&str, BTreeMap<usize, T>> = BTreeMap::new();
    for ((id, node), report) in reports {
        by_id.entry(id).or_default().insert(node, report);
    }
    if by_id.is_empty() {
        return Vec::new();
    }

    let all = services::distinct(view).into_iter();
    all.filter_map(|service| by_id.remove(service.name).map(|own| (service, own))).collect()
}

/// An instance that the cluster takes for running, but that does not serve.
struct Unserved<'a> {
    id: &'a str,
    node: usize,
    is_silent: bool,
    reason: String,
    /// Whether its clients use another instance at present.
    is_spare: bool,
    /// The addresses that could move to it.
    addresses: Vec<usize>,
}

fn unserved(view: &Overview) -> Vec<Unserved<'_>> {
    let is_bad =
        |own: &AnswerReport| matches!(own.state, Answering::Silent(_) | Answering::Errs(_));
    let mut bad = answers(view);
    bad.retain(|_, own| is_bad(own));

    let mut found = Vec::new();
    for (service, by_node) in with_services(view, bad) {
        let addresses = addresses_before(view, &service);
        let has_other = service.nodes.iter().any(|node| !by_node.contains_key(node));

        for (node, own) in by_node {
            let mut instances = service.placed.iter().map(|ix| &view.resources[*ix]);
            let Some(instance) = instances.find(|one| one.nodes.contains(&node)) else { continue };
            if !instance.managed || instance.failed || instance.pending.is_some() {
                continue;
            }

            let is_silent = matches!(own.state, Answering::Silent(_));
            let (Answering::Silent(reason) | Answering::Errs(reason)) = own.state else { continue };
            let has_clients = addresses.iter().any(|ix| view.resources[*ix].nodes.contains(&node));
            found.push(Unserved {
                id: service.name,
                node,
                is_silent,
                reason,
                is_spare: has_other && !has_clients,
                addresses: addresses.clone(),
            });
        }
    }
    found
}

/// The addresses that move between the instances of a clone.
pub(crate) fn addresses_before(view: &Overview, service: &Service<'_>) -> Vec<usize> {
    if view.resources[service.top].def.kind != ResourceKind::Clone {
        return Vec::new();
    }
    Addresses::new(view).of(service.top, None).into_iter().map(|(ix, _)| ix).collect()
}

/// What is wrong now: servers that do not answer, and named files that cannot be kept in step.
pub(crate) fn problems(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = Vec::new();

    for Unserved { id, node, is_silent, reason, is_spare, .. } in unserved(view) {
        let node = &*view.nodes[node].name;
        let written = server_settings::written(cluster.cib.root());
        let has_check = written.get(id).is_some_and(|own| own.settings().check.is_some());

        let what = if is_silent { "does not answer" } else { "answers with errors" };
        let cause = format!("{id} runs on {node}, but {what}: it fails {reason}");
        let logs = command!("systole resource logs {}", id);
        let restart = command!("systole resource restart {}", id);
        let text = match (is_silent, has_check) {
            (true, false) => format!(
                "See {logs}, and run {restart}. With the meta-attribute check, the cluster does that itself"
            ),
            (false, false) => format!(
                "See {logs}. If that is the right answer for its first page, name a better one in the \
                 meta-attribute check"
            ),
            (_, true) => format!("See {logs}, and repair it, or correct its meta-attribute check"),
        };

        let is_outage = !is_spare && (is_silent || has_check);
        let code = if is_outage { Code::ServiceDown } else { Code::AgentProblem };
        found.push(Problem::new(code, cause, Remedy::repair(text).naming(&logs)).of(id).on(node));
    }

    for ((id, node), report) in answers(view) {
        if let Answering::NeverPassed(reason) = report.state {
            let node = &*view.nodes[node].name;
            let cause =
                format!("The new check of {id} has never passed on {node}: it fails {reason}");
            let remedy = Remedy::repair(
                "Correct the meta-attribute check, or repair the service. Its next start depends on that check",
            );
            found.push(Problem::new(Code::AgentProblem, cause, remedy).of(id).on(node));
        }
    }

    let differences = differences(view).into_iter();
    found.extend(differences.filter(|one| one.is_fault).map(|one| one.problem(view)));
    found
}

/// What only `check` reports, because it is normal for a while when somebody works on the nodes.
pub(crate) fn risks(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let differences = differences(view).into_iter();
    let mut found =
        Vec::from_iter(differences.filter(|one| !one.is_fault).map(|one| one.problem(view)));

    let files = reports::<FilesReport>(view, FILES_PREFIX).into_iter();
    for (id, paths) in
        BTreeMap::from_iter(files.filter_map(|((id, _), own)| Some((id, own.missing?))))
    {
        let cause = format!("{id} names {paths} in its files, which no node has");
        let remedy = Remedy::repair("Correct the meta-attribute files");
        found.push(Problem::new(Code::SettingDoubtful, cause, remedy).of(id));
    }

    for ((id, node), _) in answers(view).into_iter().filter(|(_, own)| own.is_replaced) {
        let node = &*view.nodes[node].name;
        let cause =
            format!("{id} still runs its former program on {node}, which an update has replaced");
        let remedy = Remedy::run(
            "When it may be interrupted, run",
            command!("systole resource restart {}", id).into(),
        );
        found.push(Problem::new(Code::HostProblem, cause, remedy).of(id).on(node));
    }

    let written = server_settings::written(cluster.cib.root());
    for rsc in view.resources.iter().filter(|rsc| written.contains_key(&*rsc.def.id)) {
        let hosts = rsc.nodes.iter().map(|node| &view.nodes[*node]);
        for host in hosts.filter(|host| host.sort != NodeSort::Cluster) {
            let (id, node) = (&*rsc.def.id, &*host.name);
            let cause =
                format!("The check and the files of {id} have no effect on the remote node {node}");
            let remedy =
                Remedy::repair("Keep it on cluster nodes, or remove those meta-attributes");
            found.push(Problem::new(Code::SettingDoubtful, cause, remedy).of(id).on(node));
        }
    }
    found
}

/// Files of a server that are not the same on all nodes.
struct Difference<'a> {
    id: &'a str,
    /// The node that has reported it.
    node: usize,
    /// The nodes on which a failover would find other files than the server has now.
    doubted: Vec<usize>,
    cause: String,
    remedy: Remedy,
    /// Whether the cluster has failed to keep named files in step.
    is_fault: bool,
    addresses: Vec<usize>,
}

impl Difference<'_> {
    fn problem(self, view: &Overview) -> Problem {
        let problem = Problem::new(Code::HostNotReady, self.cause, self.remedy);
        problem.of(self.id).on(&view.nodes[self.node].name)
    }
}

fn differences(view: &Overview) -> Vec<Difference<'_>> {
    let position = |name: &str| view.nodes.iter().position(|node| *node.name == *name);
    let mut found = Vec::new();

    for (service, by_node) in with_services(view, reports::<FilesReport>(view, FILES_PREFIX)) {
        let id = service.name;
        let addresses = addresses_before(view, &service);
        // The server may run on either side of a difference.
        let mut add = |node: usize, other: Option<&str>, (cause, remedy), is_fault| {
            let doubted = match other {
                Some(other) => [node].into_iter().chain(position(other)).collect(),
                None => (0..view.nodes.len()).collect(),
            };
            let addresses = addresses.clone();
            found.push(Difference { id, node, doubted, cause, remedy, is_fault, addresses });
        };

        for (node, own) in &by_node {
            let here = &*view.nodes[*node].name;
            // A difference that both nodes report is one problem.
            let is_told = |other: &str, is_same: &dyn Fn(&FilesReport) -> bool| {
                position(other)
                    .filter(|at| at < node)
                    .and_then(|at| by_node.get(&at))
                    .is_some_and(is_same)
            };

            for (other, paths) in &own.lacks {
                let is_mutual = |report: &FilesReport| report.lacks.get(here) == Some(paths);
                if is_told(other, &is_mutual) {
                    continue;
                }
                let theirs = position(other).and_then(|at| by_node.get(&at));
                let (verb, them) = (paths.verb("has", "have"), paths.verb("it", "them"));
                let cause = match theirs.is_some_and(is_mutual) {
                    true => {
                        format!("{id}: {paths} {verb} changed differently on {here} and {other}")
                    }
                    false => format!("{id}: {paths} {verb} changed on {other}, but not on {here}"),
                };
                add(*node, Some(other), (cause, remedy_for_drift(id, them)), false);
            }

            let Some(fault) = &own.named else { continue };
            let other = match fault {
                NamedFault::Conflict { with: other, .. }
                | NamedFault::Unrelated { to: other, .. } => {
                    let kind = |fault: &NamedFault| std::mem::discriminant(fault);
                    if is_told(other, &|report| {
                        report.named.as_ref().map(kind) == Some(kind(fault))
                    }) {
                        continue;
                    }
                    Some(other.as_str())
                }
                NamedFault::Behind { of, .. } => Some(of.as_str()),
                _ => None,
            };
            let active = service
                .nodes
                .get(node)
                .or(service.nodes.first())
                .map_or(here, |at| &*view.nodes[*at].name);
            let is_fault = !matches!(fault, NamedFault::Edited(_));
            add(*node, other, describe(id, here, active, fault), is_fault);
        }
    }
    found
}

fn remedy_for_drift(id: &str, them: &str) -> Remedy {
    let accept = command!("systole resource cleanup {} --repaired", id);
    let text = format!(
        "Copy {them}, or name {them} in the meta-attribute files to have that done. If the nodes are meant to \
         differ, run {accept}"
    );
    Remedy::repair(text).naming(&accept)
}

/// The cause and the remedy of a fault on the node `here`.
fn describe(id: &str, here: &str, active: &str, fault: &NamedFault) -> (String, Remedy) {
    let reload = command!("systole resource reload {}", id);
    let choose = || {
        let line = command!("systole resource reload {} --from {}", id, active);
        let text = format!(
            "Merge the files on one node, and name that node in {line}. The files that it replaces are saved"
        );
        Remedy::repair(text).naming(&line)
    };

    match fault {
        NamedFault::Unreadable(reason) => (
            format!("The files of {id} on {here} are not kept in step: {reason}"),
            Remedy::repair("Repair that, or change the meta-attribute files"),
        ),
        NamedFault::Edited(paths) => (
            format!(
                "{id}: {paths} {} changed on {here} since the last reload",
                paths.verb("has", "have")
            ),
            if here == active {
                Remedy::run("To test, copy and apply the change, run", reload.into())
            } else {
                let [discard, apply] = [active, here]
                    .map(|node| command!("systole resource reload {} --from {}", id, node));
                let text = format!(
                    "To get the files of {active} back, run {discard}. If the change is meant for all nodes, run {apply}"
                );
                Remedy::repair(text).naming(&discard)
            },
        ),
        NamedFault::Conflict { paths, with } => {
            (format!("{id}: {here} has edits of {paths}, and {with} has other ones"), choose())
        }
        NamedFault::Unrelated { paths, to } => (
            format!("{id}: {paths} {} between {here} and {to}", paths.verb("differs", "differ")),
            choose(),
        ),
        NamedFault::NotCopied { paths, reason } => (
            format!(
                "{id}: the change of {paths} on {here} has not reached the other nodes, because {reason}"
            ),
            Remedy::after_repair(
                &format!("The daemon's log on {here} has the details. Repair that, and run"),
                reload.into(),
            ),
        ),
        NamedFault::Behind { of, reason } => (
            format!("{id}: {here} lacks the newer files of {of}, because {reason}"),
            Remedy::after_repair(
                "Repair that, and run",
                command!("systole resource reload {} --from {}", id, of).into(),
            ),
        ),
    }
}

/// Each primitive and node on which a recovery would not serve as the service does now, with the reason.
pub(crate) fn doubts(view: &Overview) -> Vec<((&str, usize), String)> {
    let id_of = |ix: &usize| &*view.resources[*ix].def.id;
    let mut found = Vec::new();

    for Difference { id, doubted, cause, addresses, .. } in differences(view) {
        let reason = cause.strip_prefix(&format!("{id}: ")).unwrap_or(&cause);
        for id in [id].into_iter().chain(addresses.iter().map(id_of)) {
            found.extend(doubted.iter().map(|node| ((id, *node), reason.to_owned())));
        }
    }
    for Unserved { id, node, addresses, .. } in unserved(view) {
        let reason = format!("{id} does not serve there");
        found.extend(addresses.iter().map(|ix| ((id_of(ix), node), reason.clone())));
    }
    found
}
