//! Why no node runs a service. The forecast asks that before a failure, and the health after it, so that both name
//! the same cause and remedy.

use std::collections::BTreeSet;

use cib_model::INFINITY;
use crm_scheduler::explain::Obstacles;
use crm_scheduler::overview::{NodeSort, NodeView};
use crm_service::{Command, Remedy};

use super::outcome::{Cause, Need};
use crate::failover::{Ban, Candidate, Survey};
use crate::names::joined;
use crate::services::{is_up, lineage};

/// Maximum number of distinct reasons in a cause.
const REASONS_MAX: usize = 3;

/// The nodes that are left for the services. Those are given by their indices in the survey.
pub(crate) struct Placement<'s> {
    pub(crate) survey: &'s Survey<'s>,
    /// The nodes that have failed. Their loss is no news, and the remedy must work without them.
    pub(crate) lost: &'s BTreeSet<String>,
    /// What the scheduler was told beyond the CIB.
    pub(crate) bans: &'s [Ban],
}

impl Placement<'_> {
    /// Whether the service could run on no node that is left, even if it were the only one.
    pub(crate) fn is_ruled_out(&self, at: usize) -> bool {
        let states = self.survey.states(at);
        let is_possible = |(node, state): &(String, Candidate)| {
            !self.lost.contains(node) && state.objection().is_none()
        };
        !states.is_empty() && !states.iter().any(is_possible)
    }

    /// `obstacles` are the scheduler's reasons, which are needed unless the service [is ruled
    /// out](Placement::is_ruled_out).
    pub(crate) fn cause(&self, at: usize, obstacles: Option<&Obstacles>) -> Cause {
        let is_lost = |node: &str| self.lost.contains(node);
        let mut candidates = self.survey.states(at).to_vec();
        let reason = match obstacles {
            Some(obstacles) => {
                add_obstacles(&mut candidates, obstacles, self.bans);
                reason_against(obstacles, self.bans, is_lost)
            }
            None => {
                let left = candidates.iter().filter(|(node, _)| !is_lost(node));
                cannot_run(left.filter_map(|(node, state)| {
                    Some((node.clone(), state.objection()?.to_owned()))
                }))
            }
        };
        let fallback = if candidates.iter().all(|(node, _)| is_lost(node)) {
            "no other node is up"
        } else {
            "no node is allowed to run it"
        };

        let repair = candidates.iter().find_map(|(node, state)| match state {
            Candidate::NotReady { remedy, .. } => Some(format!("On {node}, {remedy}, and run")),
            _ => None,
        });
        let remedy = match &repair {
            Some(lead) => Remedy::after_repair(lead, Command::Recheck),
            None => self.remedy_for_restriction(at),
        };

        let cause = Cause::new(Need::Node, reason.unwrap_or_else(|| fallback.to_owned()), remedy);
        Cause {
            candidates,
            ..cause.defect_if(repair.is_some()).about(self.survey.services[at].name)
        }
    }

    /// Operators usually mean to undo a standby, a ban or a move, so those come first.
    fn remedy_for_restriction(&self, at: usize) -> Remedy {
        let view = self.survey.view;
        let service = &self.survey.services[at];
        let run = |lead: &str, words: &[&str]| Remedy::run(lead, Command::of_workload(words, None));
        let is_left =
            |node: usize| is_up(&view.nodes[node]) && !self.lost.contains(&*view.nodes[node].name);

        let is_temporary_ban = |location: &usize| {
            let location = &view.locations[*location];
            location.id.starts_with("cli-")
                && location.nodes.iter().any(|(node, score)| *score <= -INFINITY && is_left(*node))
        };
        let mut lineage = lineage(view, service.instances[0]).map(|ix| &view.resources[ix]);
        if let Some(rsc) = lineage.find(|rsc| rsc.locations.iter().any(is_temporary_ban)) {
            let remedy =
                run("To remove its bans and moves, run", &["resource", "clear", &rsc.def.id]);
            if service.nodes.is_empty() {
                return remedy;
            }
            return remedy.followed_by("; it may then move, which interrupts it");
        }

        let mut left =
            (0..view.nodes.len()).filter(|node| is_left(*node)).map(|node| &view.nodes[node]);
        match left.find(|node| node.standby && !node.fail_standby) {
            Some(node) => Remedy::run(
                "To end the standby, run",
                Command::Unstandby { node: node.name.to_string() },
            ),
            None => {
                let is_offline = |node: &&NodeView| {
                    !is_up(node)
                        && node.sort == NodeSort::Cluster
                        && !self.lost.contains(&*node.name)
                };
                let advice = match view.nodes.iter().find(is_offline) {
                    Some(node) => format!("Start {}, or allow another node", node.name),
                    None => "Allow another node".to_owned(),
                };
                run(
                    &format!("{advice} to run it. For its constraints, run"),
                    &["explain", service.name],
                )
            }
        }
    }
}

/// Adds the scheduler's reasons against the nodes that seemed possible.
fn add_obstacles(candidates: &mut [(String, Candidate)], obstacles: &Obstacles, bans: &[Ban]) {
    for (node, state) in candidates {
        if !matches!(state, Candidate::Ready | Candidate::Unknown(_)) {
            continue;
        }

        let own = obstacles.nodes.iter().find(|(name, _)| name == node).map(|(_, text)| text);
        let text = own.or(obstacles.causes.first());
        let reason = Ban::explain(bans, text.map_or("a resource that it needs cannot run", |t| t));
        *state = if obstacles.full.contains(node) {
            let remedy = "add capacity, or lower the resources' utilization".to_owned();
            Candidate::NotReady { reason, remedy }
        } else {
            Candidate::Excluded(reason)
        };
    }
}

/// The scheduler's reasons for leaving a resource stopped, as one clause. It omits the nodes that are `obvious`.
pub fn reason_against(
    obstacles: &Obstacles,
    bans: &[Ban],
    is_obvious: impl Fn(&str) -> bool,
) -> Option<String> {
    let Obstacles { causes, nodes, .. } = obstacles;
    if !causes.is_empty() {
        let causes =
            causes.iter().take(REASONS_MAX).map(|text| without_made_up_constraint(bans, text));
        return Some(Vec::from_iter(causes).join("; "));
    }

    let against = nodes.iter().filter(|(node, _)| !is_obvious(node));
    cannot_run(against.map(|(node, text)| (node.clone(), Ban::explain(bans, text))))
}

/// The constraint of a [`Ban`] exists only in the forecast's model, so a cause that names one is replaced.
fn without_made_up_constraint(bans: &[Ban], cause: &str) -> String {
    // The id of a later ban may begin with that of an earlier one.
    match bans.iter().rev().find(|ban| cause.contains(&ban.id)) {
        Some(Ban { resource, node, reason, .. }) => {
            format!("{resource} cannot run on {node}: {reason}")
        }
        None => cause.to_owned(),
    }
}

fn cannot_run(reasons: impl Iterator<Item = (String, String)>) -> Option<String> {
    let mut against: Vec<(String, Vec<String>)> = Vec::new();
    for (node, text) in reasons {
        match against.iter_mut().find(|(known, _)| *known == text) {
            Some((_, nodes)) => nodes.push(node),
            None => against.push((text, vec![node])),
        }
    }

    let clause =
        |(text, nodes): &(String, Vec<String>)| format!("on {}: {text}", joined(nodes, "and"));
    let clauses: Vec<String> = against.iter().take(REASONS_MAX).map(clause).collect();
    (!clauses.is_empty()).then(|| format!("it cannot run {}", clauses.join(", nor ")))
}
