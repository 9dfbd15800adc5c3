//! Keeps resources off nodes where clients could not reach them, unless no better node can run them.
//! That includes a node whose port is closed, and one that may be about to lose its power.

mod closed_ports;
mod recalled_fences;

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{INFINITY, Role, Str, parse_score};

use super::{Coloc, Constrained};
use crate::base::{NodeIx, Reason, RscFlags, RscIx};
use cib_model::reachability::{NO_INTERFACE_PREFIX, PREFIX, Unreachable};

/// Node reports about a resource: the node, whether the report is confirmed, and the reason.
type Reports = Vec<(NodeIx, bool, Str)>;

/// Resources that can only move together.
#[derive(Default)]
struct Unit {
    /// Primitives and groups.
    members: BTreeSet<RscIx>,
    /// Clones required on the same node, and whether in the promoted role.
    clones: BTreeSet<(RscIx, bool)>,
}

impl Constrained {
    pub(super) fn avoid_unreachable_nodes(&mut self) {
        let mut reports = self.reports_with(PREFIX);
        self.report_recalled_fences(&mut reports);

        // Clones come first, because they limit where the resources that need them can go.
        let mut of_clones: BTreeMap<RscIx, Reports> = BTreeMap::new();
        for (rsc, found) in reports.extract_if(.., |rsc, _| self.replicated(*rsc).is_some()) {
            of_clones.entry(self.top_of(rsc, true)).or_default().extend(found);
        }
        for (clone, mut found) in of_clones {
            found.dedup();
            self.withdraw_instances(clone, &found);
        }
        self.avoid_reported_nodes(reports);
        self.avoid_promotions_after_recalls();
        self.avoid_closed_ports();
    }

    /// `reports` are about primitives that are not cloned.
    fn avoid_reported_nodes(&mut self, mut reports: BTreeMap<RscIx, Reports>) {
        while let Some(&first) = reports.keys().next() {
            let unit = self.unit_of(first, Role::Unknown);
            let found: Reports =
                unit.members.iter().filter_map(|rsc| reports.remove(rsc)).flatten().collect();
            let is_reported = |node| found.iter().any(|report| report.0 == node);
            let is_confirmed = |node| found.iter().any(|report| report.0 == node && report.1);
            let mut nodes = self.node_order.iter();
            let has_better = nodes.any(|node| !is_reported(*node) && self.suits(&unit, *node));
            let home = self[first].active.first().copied().filter(|node| self.suits(&unit, *node));
            if !has_better && home.is_none() {
                // A node that clients cannot reach now is still better than none.
                continue;
            }
            // If the resource has also failed, a restart there would fail again.
            let has_failed = unit.members.iter().any(|rsc| self[*rsc].is(RscFlags::FAILED));
            let stays = home.filter(|node| !has_better || !(has_failed || is_confirmed(*node)));
            let banned: Vec<RscIx> = (unit.members.iter().copied())
                .filter(|rsc| self[*rsc].parent.is_none_or(|group| !unit.members.contains(&group)))
                .collect();
            for (node, _, text) in found.iter().filter(|report| Some(report.0) != stays) {
                for rsc in &banned {
                    let why = Reason::Unreachable(text.clone());
                    self.resource_location(*rsc, Some(*node), -INFINITY, why);
                }
            }
        }
    }

    /// Lets the instances on the reported nodes come last in a promotion, if another node suits that role. Against a
    /// report that is not confirmed, that node also needs as good a promotion score.
    fn avoid_promotions(&mut self, clone: RscIx, reports: &Reports) {
        let unit = self.unit_of(clone, Role::Promoted);
        let mut others = self.node_order.to_vec();
        others.retain(|node| {
            reports.iter().all(|report| report.0 != *node) && self.suits(&unit, *node)
        });
        let Some(best) = others.iter().map(|node| self.best_score(clone, *node)).max() else {
            return;
        };

        for (node, is_confirmed, text) in reports {
            if *is_confirmed || best >= self.best_score(clone, *node) {
                self.avoided_promotions.insert((clone, *node), text.clone());
            }
        }
    }

    /// Why an instance that is assigned to `node` is promoted only if no other can be. One that has the role keeps it.
    pub(crate) fn reason_to_promote_last(&self, instance: RscIx, node: NodeIx) -> Option<&Str> {
        if self.avoided_promotions.is_empty() || self.state(instance, true) == Role::Promoted {
            return None;
        }
        let container = self.node_launcher(node);
        let host = container.and_then(|container| self[container].assigned_node());
        self.avoided_promotions.get(&(self.top_of(instance, true), host.unwrap_or(node)))
    }

    /// An address whose start has failed takes the promoted role to the next node, which costs a promotion each time.
    /// So it loses that influence if no node that could be promoted has an interface for it.
    pub(super) fn disregard_misfit_addresses(&mut self) {
        for at in 0..self.colocs.len() {
            let Coloc { dependent, primary, primary_role, .. } = self.colocs[at];
            if primary_role != Role::Promoted || !self.is_primitive(dependent) {
                continue;
            }

            let report = format!("{NO_INTERFACE_PREFIX}{}", self[dependent].def.id);
            let mut candidates = self.node_order.to_vec();
            candidates.retain(|node| self[*node].online && self.scores(primary, *node));
            if !candidates.is_empty()
                && candidates.iter().all(|node| self.attr(*node, &report).is_some())
            {
                self.colocs[at].influence = false;
            }
        }
    }

    /// Bans a clone from the reported nodes, if it and each resource that is tied to it have a better one.
    fn withdraw_instances(&mut self, clone: RscIx, reports: &Reports) {
        let alone = Unit { clones: [(clone, self.is_promotable(clone))].into(), ..Unit::default() };
        let mut better = self.node_order.to_vec();
        better.retain(|node| {
            reports.iter().all(|report| report.0 != *node) && self.suits(&alone, *node)
        });

        let constraints = self.constraints_of(clone);
        let is_mandatory = |coloc: &&Coloc| coloc.score >= INFINITY && &*coloc.attr == "#uname";
        for coloc in constraints.this_with.iter().map(|at| &self.colocs[*at]).filter(is_mandatory) {
            let primary = self.unit_of(coloc.primary, coloc.primary_role);
            better.retain(|node| self.suits(&primary, *node));
        }
        if better.is_empty() {
            return;
        }
        for coloc in constraints.with_this.iter().map(|at| &self.colocs[*at]).filter(is_mandatory) {
            let dependent = self.unit_of(coloc.dependent, coloc.dependent_role);
            if coloc.influence && !better.iter().any(|node| self.suits(&dependent, *node)) {
                return;
            }
        }

        for (node, is_confirmed, text) in reports {
            if *is_confirmed || !self.works_on(clone, *node) {
                self.resource_location(
                    clone,
                    Some(*node),
                    -INFINITY,
                    Reason::Unreachable(text.clone()),
                );
            }
        }
    }

    /// Whether a part of the resource is active on the node, and has not failed.
    fn works_on(&self, rsc: RscIx, node: NodeIx) -> bool {
        let resource = &self[rsc];
        if self.is_primitive(rsc) {
            return resource.active.contains(&node) && !resource.is(RscFlags::FAILED);
        }
        resource.children.iter().any(|child| self.works_on(*child, node))
    }

    /// The reports in the node attributes with this prefix. Those about a cloned resource are listed for its first
    /// instance.
    fn reports_with(&self, prefix: &str) -> BTreeMap<RscIx, Reports> {
        let mut by_id: BTreeMap<&str, Reports> = BTreeMap::new();
        for node in self.node_order.iter().copied().filter(|node| self[*node].online) {
            for (name, value) in self[node].attrs.iter() {
                let Some(id) = name.strip_prefix(prefix) else { continue };
                let Unreachable { is_confirmed, reason } = Unreachable::parse(value);
                let text = format!("clients could not reach {id} there: {reason}");
                by_id.entry(id).or_default().push((node, is_confirmed, text.as_str().into()));
            }
        }
        if by_id.is_empty() {
            return BTreeMap::new();
        }
        let primitives = self.reportable_primitives();
        primitives.filter_map(|rsc| Some((rsc, by_id.remove(&*self[rsc].def.id)?))).collect()
    }

    fn reportable_primitives(&self) -> impl Iterator<Item = RscIx> {
        let all = (0..self.rscs.len()).map(|at| RscIx(at as u32));
        all.filter(|rsc| {
            self.is_primitive(*rsc) && !self.is_bundled(*rsc) && !self[*rsc].is(RscFlags::REMOVED)
        })
    }

    /// The clone or bundle that a resource is, or is part of.
    fn replicated(&self, rsc: RscIx) -> Option<RscIx> {
        let top = self.top_of(rsc, true);
        (!self.is_primitive(top) && !self.is_group(top)).then_some(top)
    }

    /// Follows groups and mandatory colocations. A clone only ties resources to each other by its
    /// promoted role.
    fn unit_of(&self, first: RscIx, role: Role) -> Unit {
        let mut unit = Unit::default();
        let mut next = vec![(first, role)];
        while let Some((rsc, role)) = next.pop() {
            let clone = self.replicated(rsc).map(|clone| (clone, role == Role::Promoted));
            let is_new = match clone {
                Some(clone) => unit.clones.insert(clone) && clone.1,
                None => unit.members.insert(rsc),
            };
            if !is_new {
                continue;
            }
            let ties = |coloc: &Coloc, own: Role| {
                let applies = clone.is_none() || own == Role::Promoted;
                applies && coloc.score >= INFINITY && &*coloc.attr == "#uname"
            };
            let constraints = self.constraints_of(rsc);
            let primaries = constraints.this_with.iter().map(|at| &self.colocs[*at]);
            let primaries = primaries.filter(|c| ties(c, c.dependent_role));
            next.extend(primaries.map(|c| (c.primary, c.primary_role)));
            let dependents = constraints.with_this.iter().map(|at| &self.colocs[*at]);
            let dependents = dependents.filter(|c| c.influence && ties(c, c.primary_role));
            next.extend(dependents.map(|c| (c.dependent, c.dependent_role)));
            let group = self[rsc].parent.unwrap_or(rsc);
            if clone.is_none() && self.is_group(group) && self[group].group_colocated {
                let all = self[group].children.iter().chain([&group]);
                next.extend(all.map(|member| (*member, Role::Unknown)));
            }
        }
        unit
    }

    /// Whether a node can run every resource of a unit, ignoring those that cannot run anywhere.
    fn suits(&self, unit: &Unit, node: NodeIx) -> bool {
        let allows = |rsc: RscIx| {
            let resource = &self[rsc];
            if !resource.is(RscFlags::MANAGED) && !resource.active.is_empty() {
                return resource.active.contains(&node);
            }
            resource.allowed.get(node).is_some_and(|slot| slot.score >= 0)
                || self.is_disabled(rsc)
                || !self.any_available(&resource.allowed)
        };
        let mut clones = unit.clones.iter();
        self.available(node)
            && unit.members.iter().all(|rsc| allows(*rsc))
            && clones.all(|(rsc, promoted)| allows(*rsc) && (!promoted || self.scores(*rsc, node)))
    }

    /// Whether the agent of a clone has given the node a promotion score.
    fn scores(&self, rsc: RscIx, node: NodeIx) -> bool {
        self.best_score(rsc, node) >= Some(0)
    }

    fn best_score(&self, rsc: RscIx, node: NodeIx) -> Option<i32> {
        let own = self.attr(node, &format!("master-{}", self[rsc].def.id)).and_then(parse_score);
        let of_children = self[rsc].children.iter().map(|child| self.best_score(*child, node));
        of_children.fold(own, Option::max)
    }
}
