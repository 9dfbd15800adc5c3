//! Assigns primitives to nodes.

use cib_model::{INFINITY, NoQuorumPolicy, Role};

use super::Assigned;
use crate::base::{ActionFlags, Assignment, NodeIx, Reason, RscFlags, RscIx, Variant, task};

impl Assigned {
    /// Assigns a resource to a node. Without a suitable node, it is stopped if `stop_if_fail`.
    pub(super) fn assign(
        &mut self,
        rsc: RscIx,
        prefer: Option<NodeIx>,
        stop_if_fail: bool,
    ) -> Option<NodeIx> {
        match self[rsc].variant {
            Variant::Primitive => self.assign_primitive(rsc, prefer, stop_if_fail),
            Variant::Group => self.assign_group(rsc, prefer, stop_if_fail),
            Variant::Clone => self.assign_clone(rsc, prefer, stop_if_fail),
            Variant::Bundle => self.assign_bundle(rsc, prefer, stop_if_fail),
        }
    }

    fn assign_primitive(
        &mut self,
        rsc: RscIx,
        prefer: Option<NodeIx>,
        stop_if_fail: bool,
    ) -> Option<NodeIx> {
        if let Some(parent) = self[rsc].parent.filter(|p| !self[*p].is(RscFlags::ASSIGNING)) {
            self.assign(parent, prefer, stop_if_fail);
        }
        if !self[rsc].is(RscFlags::UNASSIGNED) {
            return self[rsc].assigned_node();
        }
        if self[rsc].is(RscFlags::ASSIGNING) {
            return None;
        }
        self[rsc].set(RscFlags::ASSIGNING);
        let (this_with, with_this) = (self.this_with(rsc), self.with_this(rsc));
        for mandatory in [true, false] {
            let fits =
                |this: &Self, c: usize| (this.colocs[c].score.abs() >= INFINITY) == mandatory;
            for coloc in &this_with {
                if fits(self, *coloc) {
                    self.apply_this_with(*coloc, rsc);
                }
            }
            for coloc in &with_this {
                if fits(self, *coloc) {
                    self.add_dependent_scores(*coloc, rsc);
                }
            }
        }
        let freeze = !self.config.quorate && self.config.no_quorum == NoQuorumPolicy::Freeze;
        if self[rsc].next_role == Role::Stopped {
            self.resource_location(rsc, None, -INFINITY, Reason::TargetRole);
        } else if self[rsc].next_role > self[rsc].orig_role && freeze {
            let role = self[rsc].orig_role;
            self.set_next_role(rsc, role);
        }
        self.show_scores(rsc, "primitive");
        if self.config.fencing_enabled && !self.config.have_fencing {
            self[rsc].clear(RscFlags::MANAGED);
        }
        if !self[rsc].is(RscFlags::MANAGED) {
            let role = self[rsc].orig_role;
            self.set_next_role(rsc, role);
            let current = self.current_node(rsc);
            self.assign_to(rsc, current, true, stop_if_fail);
            // The resource stays there regardless of its scores, so colocated resources see the node's own
            // score.
            let score = current.map_or(0, |node| self[node].base.score);
            if let Some(assigned) = &mut self[rsc].assigned {
                assigned.score = score;
            }
        } else if self.config.stop_all {
            self.assign_to(rsc, None, true, stop_if_fail);
        } else {
            let present = self.keep_with_serving_instance(rsc);
            self.assign_best(rsc, prefer.or(present), stop_if_fail);
        }
        self[rsc].clear(RscFlags::ASSIGNING);
        if self[rsc].is(RscFlags::REMOTE_CONNECTION) {
            self.connection_assigned(rsc);
        }
        self[rsc].assigned_node()
    }

    fn apply_this_with(&mut self, coloc: usize, rsc: RscIx) {
        let c = &self.colocs[coloc];
        let (primary, score, role) = (c.primary, c.score, c.dependent_role);
        let may_fail = role >= Role::Promoted || (score < 0 && score > -INFINITY);
        let saved = may_fail.then(|| self[rsc].allowed.clone());
        if self[primary].is(RscFlags::UNASSIGNED) {
            self.assign(primary, None, true);
        }
        self.apply_coloc(rsc, primary, coloc, true);
        if let Some(row) = saved.filter(|_| !self.any_available(&self[rsc].allowed)) {
            self[rsc].allowed = row;
        }
    }

    fn assign_best(&mut self, rsc: RscIx, prefer: Option<NodeIx>, stop_if_fail: bool) {
        let most_free = self.ban_insufficient_capacity(rsc);
        let prefer = prefer.or(most_free);
        if !self[rsc].is(RscFlags::UNASSIGNED) {
            return;
        }
        let current = self.current_node(rsc);
        let best = self.best_node(&self[rsc].allowed, current);
        let score = |this: &Self, n: NodeIx| this[rsc].allowed.score(n).unwrap_or(-INFINITY);
        let mut chosen = prefer.zip(best).and_then(|(prefer, best)| {
            self[rsc].allowed.get(prefer)?;
            let suits = score(self, prefer) >= score(self, best)
                && self.available_at(prefer, score(self, prefer));
            suits.then_some(prefer)
        });
        if chosen.is_none() {
            chosen = best;
            let unique = self.is_unique_clone(self[rsc].parent);
            if let Some(best) =
                best.filter(|b| !unique && score(self, *b) > 0 && self.available(*b))
            {
                // On a tie, the resource stays on its current node.
                let running = current.filter(|r| self.available_at(*r, self[*r].base.score));
                let equal = |n: &NodeIx| self[rsc].allowed.score(*n) == Some(score(self, best));
                chosen = running.filter(equal).or(chosen);
            }
        }
        self.assign_to(rsc, chosen, false, stop_if_fail);
    }

    fn connection_assigned(&mut self, rsc: RscIx) {
        let id = self[rsc].id.clone();
        let Some(node) = self.find_node(&id) else { return };
        let up = self[rsc].assigned.is_some() && self[rsc].next_role != Role::Stopped;
        self.connection_planned(node, up);
    }

    /// Assigns a resource and its parts to a node, or to none. Returns whether that is a change.
    pub(crate) fn assign_to(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        force: bool,
        stop_if_fail: bool,
    ) -> bool {
        if !self[rsc].children.is_empty() {
            let mut changed = false;
            for child in self[rsc].children.clone() {
                changed |= self.assign_to(child, node, force, stop_if_fail);
            }
            return changed;
        }
        let mut node = node;
        let score = node.and_then(|n| self[rsc].allowed.score(n));
        if let Some(n) = node.filter(|_| !force) {
            let score = score.unwrap_or(self[n].base.score);
            if score < 0 || (!self.available_at(n, score) && !self.is_guest(n)) {
                if stop_if_fail {
                    self.set_next_role(rsc, Role::Stopped);
                }
                node = None;
            }
        }
        let changed = match self[rsc].assigned_node() {
            Some(old) => Some(old) != node,
            None => node.is_some(),
        };
        self.unassign(rsc);
        self[rsc].clear(RscFlags::UNASSIGNED);
        match node {
            Some(n) => {
                let score = score.unwrap_or(self[n].base.score);
                self[rsc].assigned = Some(Assignment { node: n, score });
                // Attempts to connect pass from member to member, and must not push services around.
                if !self.leads_to_down_node(rsc) {
                    self.loads[n.at()].resources += 1;
                }
                self.use_capacity(n, rsc, -1);
                self.show_use(rsc, n);
            }
            None if stop_if_fail => {
                self.set_next_role(rsc, Role::Stopped);
                self.block_unassigned(rsc);
            }
            None => {}
        }
        changed
    }

    /// Makes all actions but stops unrunnable for a resource without a node.
    fn block_unassigned(&mut self, rsc: RscIx) {
        for at in 0..self[rsc].actions.len() {
            let action = self[rsc].actions[at];
            match self[action].task {
                task::STOP => self[action].clear(ActionFlags::OPTIONAL),
                task::START => self[action].clear(ActionFlags::RUNNABLE),
                // A demotion waits for the cancellation of the monitor, and the stop for the demotion.
                task::CANCEL if self.config.production_mode => {}
                _ => {
                    let a = &self[action];
                    if a.recurs() && a.meta.get("op_target_rc") != Some("7") {
                        self[action].clear(ActionFlags::RUNNABLE);
                    }
                }
            }
        }
    }

    pub(super) fn unassign(&mut self, rsc: RscIx) {
        self[rsc].set(RscFlags::UNASSIGNED);
        if self[rsc].children.is_empty() {
            if let Some(old) = self[rsc].assigned.take() {
                if !self.leads_to_down_node(rsc) {
                    self.loads[old.node.at()].resources -= 1;
                }
                self.use_capacity(old.node, rsc, 1);
            }
            return;
        }
        for child in self[rsc].children.clone() {
            self.unassign(child);
        }
    }
}
