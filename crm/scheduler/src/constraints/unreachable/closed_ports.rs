//! A recovery avoids a node on which a port of the service is closed.
//!
//! The nodes only stand in for the clients when they try a port. So such a report bans no node and moves nothing that
//! runs, and an operator's order outranks it.

use std::collections::BTreeMap;

use cib_model::reachability::CLOSED_PORT_PREFIX;
use cib_model::{INFINITY, Role};

use super::{Reports, Unit};
use crate::base::{NodeIx, Reason, RscIx};
use crate::constraints::Constrained;

/// An agent gives a promotion score this high only to claim the role, as for a switchover.
const CLAIM_MIN: i32 = INFINITY / 2;
/// For the nodes with open ports. It outweighs the usual preferences, but no move.
const OPEN_SCORE: i32 = INFINITY / 10;

impl Constrained {
    pub(super) fn avoid_closed_ports(&mut self) {
        let mut of_primitives: BTreeMap<RscIx, Reports> = BTreeMap::new();
        let mut of_promotables: BTreeMap<RscIx, Reports> = BTreeMap::new();

        // The instance of a clone still runs there, because a standby only connects to others.
        for (rsc, found) in self.reports_with(CLOSED_PORT_PREFIX) {
            match self.replicated(rsc) {
                None => of_primitives.entry(rsc).or_default().extend(found),
                Some(clone) if self.is_promotable(clone) => {
                    of_promotables.entry(clone).or_default().extend(found);
                }
                Some(clone) => {
                    for follower in self.primitives_beside(clone) {
                        of_primitives.entry(follower).or_default().extend(found.clone());
                    }
                }
            }
        }

        for (clone, mut found) in of_promotables {
            found.retain(|report| !self.is_promotion_ordered(clone, report.0));
            self.avoid_promotions(clone, &found);
        }
        while let Some(&first) = of_primitives.keys().next() {
            let unit = self.unit_of(first, Role::Unknown);
            let found = unit.members.iter().filter_map(|rsc| of_primitives.remove(rsc)).flatten();
            self.prefer_open_nodes(first, &unit, &found.collect());
        }
    }

    /// A node on which a part of the unit works gets the score too, so that this part stays.
    fn prefer_open_nodes(&mut self, rsc: RscIx, unit: &Unit, reports: &Reports) {
        let Some((closed, _, reason)) = reports.first() else { return };
        let text = format!("it avoids {}, because {reason}", self[*closed].name);

        for node in self.node_order.clone() {
            let is_open = reports.iter().all(|report| report.0 != node);
            let is_allowed = self[rsc].allowed.score(node).is_some_and(|score| score >= 0);
            if is_allowed && (is_open || self.has_part_on(unit, node)) {
                let why = Reason::Unreachable(text.as_str().into());
                self.resource_location(rsc, Some(node), OPEN_SCORE, why);
            }
        }
    }

    fn has_part_on(&self, unit: &Unit, node: NodeIx) -> bool {
        let is_promoted_there = |instance: &RscIx| {
            self.state(*instance, true) == Role::Promoted && self.works_on(*instance, node)
        };
        let promotables = unit.clones.iter().filter(|(_, is_promoted)| *is_promoted);
        let mut instances = promotables.flat_map(|(clone, _)| &self[*clone].children);

        unit.members.iter().any(|rsc| self.works_on(*rsc, node)) || instances.any(is_promoted_there)
    }

    /// The resources that must run with an instance of a clone, such as its address. A group is named by its first member.
    fn primitives_beside(&self, clone: RscIx) -> Vec<RscIx> {
        let mut found = Vec::new();
        for coloc in self.constraints_of(clone).with_this.iter().map(|at| &self.colocs[*at]) {
            if coloc.score >= INFINITY && self.replicated(coloc.dependent).is_none() {
                let first_member = self[coloc.dependent].children.first();
                found.push(first_member.copied().unwrap_or(coloc.dependent));
            }
        }
        found
    }

    /// Whether a move or a switchover asks for this node.
    fn is_promotion_ordered(&self, clone: RscIx, node: NodeIx) -> bool {
        let is_moved = |rsc: &RscIx| {
            let mut locations = self.constraints_of(*rsc).locations.iter();
            locations.any(|at| self.locations[*at].nodes.contains(&(node, INFINITY)))
        };
        let followers = self.unit_of(clone, Role::Promoted).members;
        self.best_score(clone, node) >= Some(CLAIM_MIN)
            || followers.iter().chain([&clone]).any(is_moved)
    }
}
