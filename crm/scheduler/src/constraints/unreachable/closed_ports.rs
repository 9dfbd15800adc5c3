//! A recovery avoids a node on which a port of the service is closed.
//!
//! The nodes only stand in for the clients when they try a port. So such a report moves nothing that runs, and an
//! operator's order outranks it.

use std::collections::BTreeMap;

use cib_model::reachability::CLOSED_PORT_PREFIX;
use cib_model::{INFINITY, Role};

use super::{Reports, Unit};
use crate::base::{NodeIx, RscIx};
use crate::constraints::Constrained;

/// An agent gives a promotion score this high only to claim the role, as for a switchover.
const CLAIM_MIN: i32 = INFINITY / 2;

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
            let unit = self.unit_of(clone, Role::Promoted);
            found.retain(|report| !self.is_ordered_to(&unit, report.0));
            self.avoid_promotions(clone, &found);
        }
        for (rsc, found) in &mut of_primitives {
            let unit = self.unit_of(*rsc, Role::Unknown);
            found.retain(|report| !self.is_ordered_to(&unit, report.0));
        }
        self.avoid_reported_nodes(of_primitives);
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
    fn is_ordered_to(&self, unit: &Unit, node: NodeIx) -> bool {
        let is_moved = |rsc: RscIx| {
            let mut locations = self.constraints_of(rsc).locations.iter();
            locations.any(|at| self.locations[*at].nodes.contains(&(node, INFINITY)))
        };
        let is_claimed = |clone: RscIx| self.best_score(clone, node) >= Some(CLAIM_MIN);

        let mut promoted = unit.clones.iter().filter(|(_, is_promoted)| *is_promoted);
        unit.members.iter().any(|rsc| is_moved(*rsc))
            || promoted.any(|(clone, _)| is_moved(*clone) || is_claimed(*clone))
    }
}
