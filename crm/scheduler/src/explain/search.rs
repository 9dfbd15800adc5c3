//! Finds changes that alter the answer, by applying each to a copy of the model and planning again.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::Arc;

use cib_model::{Role, Str};

use super::change::Change;
use super::fact::Origin;
use super::parts::{collective, configured, is_guest_connection};
use super::question::{Findings, Goal};
use super::subject::{Subject, runs_on};
use super::{Remedy, Step, names, planned, promotion};
use crate::base::{NodeIx, RscIx, Variant};
use crate::ordering::Ordered;
use crate::status::Topic;

/// Maximum number of changes that are tried alone.
const SINGLES_MAX: usize = 32;
/// How many of those may be of one kind, so that many offline nodes do not crowd out a constraint.
const OF_A_KIND_MAX: usize = 8;
/// How often the changes are extended by the obstacles that appear once the known ones are gone.
const ROUNDS_MAX: usize = 6;
/// Maximum number of plans made to drop needless changes.
const REDUCTIONS_MAX: usize = 48;
/// Maximum number of remedies reported.
const REMEDIES_MAX: usize = 4;

/// The search result.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Changes that alter the answer on their own.
    pub(super) single: BTreeSet<Change>,
    /// Descriptions of those changes, or of the smallest sufficient set if no single change suffices.
    pub(super) remedies: Vec<Remedy>,
}

pub(super) struct Search<'a> {
    pub(super) subject: &'a Subject<'a>,
    pub(super) goal: &'a Goal,
}

impl Search<'_> {
    /// Tries the changes one by one; if none is sufficient, all at once, then drops those not needed.
    pub(super) fn run(&self, findings: &Findings) -> Found {
        let (before, id) = (self.subject.plan, &self.subject.name);
        let mut found = Found::default();
        if findings.causes.iter().any(|fact| fact.origin == Origin::Progress) {
            return found;
        }

        for change in self.singles(findings) {
            let changes = [change.clone()];
            let plan = self.plan_with(&changes);
            if !self.is_met(&plan) {
                continue;
            }
            if self.goal.needs_remedy() && found.remedies.len() < REMEDIES_MAX {
                found.remedies.push(remedy(before, &plan, id, &changes));
            }
            found.single.insert(change);
        }

        if found.single.is_empty()
            && self.goal.needs_remedy()
            && let Some(needed) = self.sufficient(findings).and_then(|all| self.reduced(all))
        {
            let plan = self.plan_with(&needed);
            if self.is_met(&plan) {
                found.remedies.push(remedy(before, &plan, id, &needed));
            }
        }
        found
    }

    fn plan_with(&self, changes: &[Change]) -> Ordered {
        let before = self.subject.plan;
        let mut model = (*before.model).clone();
        changes.iter().for_each(|change| change.apply(&mut model));
        planned(Arc::new(model), before.config.now)
    }

    fn is_met(&self, plan: &Ordered) -> bool {
        // Commands refuse a change that makes the configuration invalid.
        let errors = |plan: &Ordered| {
            plan.problems
                .iter()
                .filter(|one| one.error && one.topic == Topic::Configuration)
                .count()
        };
        if errors(plan) > errors(self.subject.plan) {
            return false;
        }

        Subject::find(plan, &self.subject.name).is_some_and(|subject| self.goal.is_met(&subject))
    }

    /// The changes to try alone, smallest first.
    fn singles(&self, findings: &Findings) -> Vec<Change> {
        let against = findings.against(self.goal.node());
        let changes = against.chain(findings.all()).filter_map(|fact| fact.change.clone());

        let mut chosen: Vec<Change> = Vec::new();
        for change in changes.chain(self.moves(self.subject)) {
            let of_a_kind = chosen.iter().filter(|one| discriminant(*one) == discriminant(&change));
            if of_a_kind.count() < OF_A_KIND_MAX && !chosen.contains(&change) {
                chosen.push(change);
            }
        }
        // Moves keep the order of their nodes in the output.
        let first_move = chosen.partition_point(|change| !matches!(change, Change::Prefer { .. }));
        chosen[..first_move].sort();
        chosen.truncate(SINGLES_MAX);
        chosen
    }

    /// The moves that might reach the goal.
    fn moves(&self, subject: &Subject<'_>) -> Vec<Change> {
        let plan = subject.plan;
        let part = subject.parts[0];
        // An instance cannot be moved by itself.
        let moved = if collective(plan, part).is_some() { plan.top_of(part, true) } else { part };
        // Nor can a guest's connection, which is not in the configuration.
        if is_guest_connection(plan, moved) {
            return Vec::new();
        }
        let prefer = |node: NodeIx, is_promoted: bool| Change::Prefer {
            rsc: configured(plan, moved),
            node: plan[node].name.clone(),
            is_promoted,
        };

        match *self.goal {
            Goal::On(node) => vec![prefer(node, false)],
            // A move would also promote an instance whose agent has not offered that, perhaps with stale data.
            Goal::PromotedOn(node) => {
                let instances = promotion::instances(plan, part, Some(node));
                let is_eligible = instances.iter().any(|one| promotion::is_eligible(plan, *one));
                // Commands take only a bundle with `promoted-max` for promotable.
                let has_role =
                    plan[moved].def.bundle.as_ref().is_none_or(|bundle| bundle.promoted_max > 0);
                (is_eligible && has_role).then(|| prefer(node, true)).into_iter().collect()
            }
            Goal::Somewhere if !plan.config.symmetric => {
                let nodes = plan.node_order.iter().rev().copied();
                let possible =
                    nodes.filter(|node| plan.available(*node) && !plan.is_bundle_node(*node));
                possible.map(|node| prefer(node, false)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Changes that reach the goal together. One obstacle can hide another, so each round also removes those of
    /// the previous round's plan. A move is the last resort.
    fn sufficient(&self, findings: &Findings) -> Option<Vec<Change>> {
        let obstacles = |findings: &Findings| -> Vec<Change> {
            findings.against(self.goal.node()).filter_map(|fact| fact.change.clone()).collect()
        };

        let mut changes = BTreeSet::from_iter(obstacles(findings));
        for _ in 0..ROUNDS_MAX {
            let list: Vec<Change> = changes.iter().cloned().collect();
            let plan = self.plan_with(&list);
            let subject = Subject::find(&plan, &self.subject.name)?;
            if self.goal.is_met(&subject) {
                return Some(list);
            }

            changes.extend(obstacles(&Findings::new(&subject, self.goal.node())));
            if changes.len() == list.len() {
                changes.extend(self.moves(&subject).into_iter().next());
            }
            if changes.len() == list.len() {
                break;
            }
        }
        None
    }

    /// Drops the changes that are not needed, the largest first. `None` if that takes too many plans.
    fn reduced(&self, mut needed: Vec<Change>) -> Option<Vec<Change>> {
        let mut plans = 0;
        loop {
            // Most of a long list is needless, so it is tried without several changes at once.
            let step = (needed.len() / OF_A_KIND_MAX).max(1);
            for start in (0..needed.len()).step_by(step).rev() {
                plans += 1;
                if plans > REDUCTIONS_MAX {
                    return None;
                }

                let mut fewer = needed.clone();
                fewer.drain(start..(start + step).min(needed.len()));
                if self.is_met(&self.plan_with(&fewer)) {
                    needed = fewer;
                }
            }
            if step == 1 {
                return Some(needed);
            }
        }
    }
}

fn remedy(before: &Ordered, after: &Ordered, id: &str, changes: &[Change]) -> Remedy {
    let step = |c: &Change| Step {
        text: c.text(),
        command: c.command().map(|line| line.bare()),
        change: c.clone(),
    };
    let there = Subject::find(after, id).map(|subject| (subject.runs_on(), subject.promoted()));
    let result = match there {
        Some((runs, promoted)) if !promoted.is_empty() => {
            format!("{id} runs on {}, promoted on {}", names(after, &runs), names(after, &promoted))
        }
        Some((runs, _)) => format!("{id} runs on {}", names(after, &runs)),
        None => format!("{id} no longer exists"),
    };
    let (old, new) = (placement(before), placement(after));
    let mut follows = Vec::new();
    for (other, place) in &new {
        let was = old.get(other).cloned().unwrap_or_default();
        let inside = after.find_rsc(other).is_some_and(|o| is_part(after, o, id));
        if was != *place && !inside {
            let text = |p: &(Option<Str>, Role)| match p {
                (None, _) => "stopped".to_owned(),
                (Some(node), Role::Promoted) => format!("promoted on {node}"),
                (Some(node), _) => node.to_string(),
            };
            follows.push(format!("{other}: {} -> {}", text(&was), text(place)));
        }
    }
    Remedy { steps: changes.iter().map(step).collect(), result, follows }
}

fn is_part(plan: &Ordered, rsc: RscIx, of: &str) -> bool {
    *plan[rsc].id == *of
        || *plan[rsc].def.id == *of
        || plan[rsc].parent.is_some_and(|p| is_part(plan, p, of))
}

type Placement = BTreeMap<Str, (Option<Str>, Role)>;

/// The planned node of each primitive.
fn placement(plan: &Ordered) -> Placement {
    let primitives = (0..plan.rscs.len() as u32).map(RscIx);
    let primitives = primitives.filter(|r| plan[*r].variant == Variant::Primitive);
    primitives
        .filter(|r| !plan[*r].is(crate::base::RscFlags::REMOVED))
        .map(|r| {
            let node = runs_on(plan, r).first().map(|n| plan[*n].name.clone());
            let role = if node.is_some() { plan[r].next_role } else { Role::Stopped };
            (plan[r].id.clone(), (node, role))
        })
        .collect()
}
