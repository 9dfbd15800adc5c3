//! Follows facts from resource to resource, until they end at something that the user can change.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::Constraint;

use super::change::Change;
use super::fact::{Fact, Lead, Origin};
use super::parts::{configured, leaf, left_behind};
use super::subject::{promotable, promoted_on, runs_on};
use super::{blockers, nodes, places, primitives, promotion, waits};
use crate::base::{NodeIx, RscIx};
use crate::ordering::Ordered;

/// Limits the recursion along a chain of dependencies.
const DEPTH_MAX: usize = 200;
/// Limits the work for one explanation.
const LEADS_MAX: usize = 2000;

/// Whose facts are collected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Whose {
    /// Those of the explained resource. Its scores are listed by node, so only those that lead on are causes.
    Own,
    /// Those of a resource that it depends on, or that depends on it.
    Other,
}

/// Collects causes, each followed by its own causes.
pub(super) struct Causes<'a> {
    plan: &'a Ordered,
    found: Vec<Fact>,
    known: BTreeSet<Fact>,
    followed: BTreeSet<Lead>,
    /// For each primitive that has been examined, whether it has a blocker.
    is_blocked: BTreeMap<RscIx, bool>,
    depth: usize,
}

impl<'a> Causes<'a> {
    /// The `explained` resources are not followed again if a chain leads back to them.
    pub(super) fn new(plan: &'a Ordered, explained: &[RscIx]) -> Causes<'a> {
        let mut followed = BTreeSet::new();
        for &rsc in explained {
            followed.extend([Lead::Stopped(rsc), Lead::Unpromoted(rsc, None)]);
            for &node in plan.node_order.iter() {
                followed
                    .extend([Lead::Absent(rsc, node), Lead::Absent(leaf(plan, rsc, node), node)]);
            }
        }
        let (known, is_blocked) = (BTreeSet::new(), BTreeMap::new());
        Causes { plan, found: Vec::new(), known, followed, is_blocked, depth: 0 }
    }

    pub(super) fn into_facts(self) -> Vec<Fact> {
        self.found
    }

    pub(super) fn add(&mut self, facts: Vec<Fact>) {
        let leads: Vec<Lead> = facts.iter().filter_map(|fact| fact.lead).collect();
        for fact in facts {
            if self.known.insert(fact.clone()) {
                self.found.push(fact);
            }
        }
        leads.into_iter().for_each(|lead| self.follow(lead));
    }

    fn follow(&mut self, lead: Lead) {
        if self.followed.contains(&lead) {
            return;
        }
        if self.depth >= DEPTH_MAX || self.followed.len() >= LEADS_MAX {
            let text = "the chain of causes is longer; explain the last resource for the rest";
            return self.add(vec![Fact::new(Origin::Context, text)]);
        }
        self.followed.insert(lead);

        self.depth += 1;
        match lead {
            Lead::Stopped(rsc) => self.stopped(rsc),
            Lead::Absent(rsc, node) => {
                self.absent(&[(rsc, node)], Whose::Other);
                self.incomplete(rsc);
            }
            Lead::Unpromoted(rsc, node) => {
                self.unpromoted(rsc, node, Whose::Other);
                match node {
                    Some(node) => self.follow(Lead::Absent(rsc, node)),
                    None => self.follow(Lead::Stopped(rsc)),
                }
            }
            Lead::Preferences(rsc, node) => self.add(nodes::preferences(self.plan, rsc, node)),
            Lead::Impossible(action) => {
                let plan = self.plan;
                let parts = plan[action].rsc.map(|rsc| primitives(plan, rsc)).unwrap_or_default();
                for part in parts {
                    self.add(blockers::management(plan, part));
                    let own = plan.first_action(part, plan[action].task.uncompleted(), None);
                    self.add(own.map(|own| waits::on_absent_node(plan, own)).unwrap_or_default());
                }
                self.add(waits::of_action(plan, action));
            }
        }
        self.depth -= 1;
    }

    /// Adds the blockers of all parts of a resource. Returns whether there is any.
    pub(super) fn blockers(&mut self, rsc: RscIx) -> bool {
        let mut parts = primitives(self.plan, rsc);
        if parts.is_empty() {
            parts.push(rsc);
        }

        let mut is_any_blocked = false;
        for part in parts {
            if !self.is_blocked.contains_key(&part) {
                let facts = blockers::of(self.plan, part);
                self.is_blocked.insert(part, facts.iter().any(Fact::is_cause));
                self.add(facts);
            }
            is_any_blocked |= self.is_blocked[&part];
        }
        is_any_blocked
    }

    fn stopped(&mut self, rsc: RscIx) {
        let plan = self.plan;
        let is_single = plan.is_primitive(rsc) || plan.is_group(rsc);

        // A resource that is still active can be unable to start again.
        self.blockers(rsc);

        // Other nodes do not matter for a resource that has one.
        let mut nodes = places(plan, rsc);
        if nodes.is_empty() || !is_single {
            nodes.clone_from(&plan.node_order);
        }
        let questions: Vec<_> = nodes.into_iter().map(|node| (rsc, node)).collect();
        self.absent(&questions, Whose::Other);
        self.incomplete(rsc);
    }

    /// Adds why parts of a running resource do not run.
    pub(super) fn incomplete(&mut self, rsc: RscIx) {
        for part in left_behind(self.plan, rsc) {
            self.follow(Lead::Stopped(part));
        }
    }

    /// Adds why each resource does not run on its node, unless it does.
    pub(super) fn absent(&mut self, questions: &[(RscIx, NodeIx)], whose: Whose) {
        let plan = self.plan;
        let mut facts = Vec::new();
        for &(rsc, node) in questions {
            if runs_on(plan, rsc).contains(&node) {
                continue;
            }
            let leaf = leaf(plan, rsc, node);
            let is_blocked = self.blockers(leaf);
            // The scores of a disabled resource are beside the point.
            if nodes::is_disabled(plan, leaf) {
                continue;
            }

            let mut against = nodes::against(plan, rsc, node);
            if !is_blocked && !against.iter().any(Fact::is_cause) {
                against.push(Fact::unknown().on(node));
            }

            match whose {
                Whose::Own => {
                    let listed = nodes::facts(plan, rsc, node);
                    let leads_on =
                        |fact: &Fact| fact.lead.is_some_and(|to| !self.followed.contains(&to));
                    against.retain(|fact| leads_on(fact) || !listed.contains(fact));
                }
                // Among many nodes, those that the resource is not meant for are only noise.
                Whose::Other if questions.len() > 1 && against.iter().any(is_by_design) => continue,
                Whose::Other => against = self.of_other(leaf, node, against),
            }
            facts.extend(against);
        }
        self.add(facts);
    }

    /// Selects the facts that matter about another resource on a node, and names it in them.
    fn of_other(&self, rsc: RscIx, node: NodeIx, mut facts: Vec<Fact>) -> Vec<Fact> {
        let plan = self.plan;
        // The state of a node is the same for all resources.
        let state = nodes::state(plan, node);
        if !state.is_empty() {
            return state;
        }

        for fact in &mut facts {
            fact.owner = Some(configured(plan, rsc));
        }
        facts
    }

    /// Adds why the instances of a promotable clone are not promoted: all, or those on a node.
    pub(super) fn unpromoted(&mut self, rsc: RscIx, node: Option<NodeIx>, whose: Whose) {
        let plan = self.plan;
        let Some(clone) = promotable(plan, rsc) else { return };

        let mut facts = Vec::new();
        for instance in promotion::instances(plan, clone, node) {
            if !promoted_on(plan, instance).is_empty() {
                continue;
            }
            let is_blocked = self.blockers(instance);
            let against = promotion::against(plan, instance);
            if !is_blocked && !against.iter().any(Fact::is_cause) {
                facts.push(Fact { node: places(plan, instance).pop(), ..Fact::unknown() });
            }
            facts.extend(against);
        }

        // A ban on promotion may protect from stale data. Lifting it is proposed only as the last resort for the
        // clone itself.
        let is_last_resort = whose == Whose::Own && promoted_on(plan, clone).is_empty();
        for fact in &mut facts {
            if fact.is_against() && !is_last_resort {
                fact.change.take_if(|change| removes_location(plan, change));
            }
            if whose == Whose::Other {
                fact.owner = fact.node.map(|_| configured(plan, rsc));
            }
        }
        self.add(facts);
    }
}

fn is_by_design(fact: &Fact) -> bool {
    fact.origin == Origin::Design
}

fn removes_location(plan: &Ordered, change: &Change) -> bool {
    let Change::RemoveConstraint(id) = change else { return false };
    let mut constraints = plan.model.constraints.iter();
    constraints.any(|one| matches!(one, Constraint::Location(_)) && one.element_id() == id)
}
