//! Selects the instances of a promotable clone to promote.

use std::cmp::Ordering;

use cib_model::reachability::REPLAYING_PREFIX;
use cib_model::{INFINITY, NoQuorumPolicy, Role, add_scores, base_name, parse_score};

use super::Assigned;
use super::colocation::ScoreFlags;
use crate::base::{Assignment, Contribution, NodeIx, Reason, RscFlags, RscIx, merge_sort};
use crate::status::{Places, Where};

impl Assigned {
    fn promotion_applies(&self, rsc: RscIx, node: NodeIx) -> bool {
        let id = base_name(&self[rsc].id);
        let clone = self.outermost(rsc);
        let allowed = self[rsc].allowed.score(node).is_some_and(|s| s >= 0);
        if !self[rsc].is(RscFlags::UNIQUE) {
            let children = &self[clone].children;
            let active = children.iter().find_map(|c| self.find_in_clone(*c, id, Some(node)));
            if active == Some(rsc) {
                return allowed;
            }
            let known = || {
                children.iter().any(|c| {
                    self.find_in_clone(*c, id, None).is_some_and(|r| self[r].is_known_on(node))
                })
            };
            if active.is_none() && known() {
                return allowed;
            }
        }
        let r = &self[rsc];
        if r.active.is_empty() && r.probed.is_clear() {
            return allowed;
        }
        (r.is_known_on(node) || r.active.contains(&node)) && allowed
    }

    fn promotion_attr(&self, rsc: RscIx, node: NodeIx, name: &str) -> Option<&str> {
        let place =
            if self[rsc].is(RscFlags::UNASSIGNED) { Where::Current } else { Where::Assigned };
        let target = self[rsc].meta.get("container-attribute-target");
        self.node_attr(node, &format!("master-{name}"), target, place)
    }

    /// The promotion score of an instance on a node, `None` if there is none.
    fn promotion_score(&self, rsc: RscIx, node: NodeIx) -> Option<i32> {
        let children = &self[rsc].children;
        if !children.is_empty() {
            let scores: Vec<i32> =
                children.iter().filter_map(|c| self.promotion_score(*c, node)).collect();
            return (!scores.is_empty()).then(|| scores.iter().sum());
        }
        if !self.promotion_applies(rsc, node) {
            return None;
        }
        let r = &self[rsc];
        let name = r.history_id.as_ref().unwrap_or(&r.id);
        let mut value = self.promotion_attr(rsc, node, name);
        if value.is_none() && !r.is(RscFlags::UNIQUE) {
            let base = base_name(&r.id);
            if base != &*r.id {
                value = self.promotion_attr(rsc, node, base);
            }
        }
        value.map(|v| parse_score(v).unwrap_or(0))
    }

    /// Adds promotion scores to the scores of instances, so that they run where they can be
    /// promoted.
    pub(super) fn add_promotion_scores(&mut self, clone: RscIx) {
        if std::mem::replace(&mut self[clone].clone.promotion_added, true) {
            return;
        }
        for child in self[clone].children.clone() {
            let nodes: Vec<NodeIx> = self[child].allowed.nodes().collect();
            for node in nodes {
                if !self.available(node) {
                    continue;
                }
                let score = self.promotion_score(child, node).unwrap_or(0);
                if score > 0 {
                    self[child].allowed.add(node, score);
                }
                if score > self[child].priority {
                    self[child].priority = score;
                }
            }
        }
    }

    pub(super) fn set_instance_roles(&mut self, clone: RscIx) {
        self[clone].allowed.iter_mut().for_each(|(_, s)| s.count = 0);
        for instance in self[clone].children.clone() {
            self.set_instance_priority(instance, clone);
        }
        self.sort_promotable(clone);
        let mut promoted = 0;
        for instance in self[clone].children.clone() {
            self.set_instance_role(instance, &mut promoted);
        }
    }

    fn set_instance_priority(&mut self, instance: RscIx, clone: RscIx) {
        if self.state(instance, true) == Role::Started {
            self.started_is_unpromoted(instance);
        }
        let Some(chosen) = self.location(instance, Where::Assigned) else { return };
        let next_role = self.state(instance, false);
        match next_role {
            Role::Started | Role::Unknown => {
                let (score, why) = match self.promotion_score(instance, chosen) {
                    Some(score) => (score, Reason::AgentScore),
                    None => (-1, Reason::NoAgentScore),
                };
                self[instance].priority = score;
                self.note_priority(instance, chosen, score, why);
            }
            Role::Unpromoted | Role::Stopped => {
                self[instance].priority = -INFINITY;
                self.note_priority(instance, chosen, -INFINITY, Reason::TargetRole);
            }
            Role::Promoted => {}
        }
        for owner in [instance, clone] {
            for location in self.constraints_of(owner).locations.clone().into_iter().rev() {
                let con = &self.locations[location];
                if con.role != Role::Promoted {
                    continue;
                }
                if let Some(&(_, score)) = con.nodes.iter().find(|(n, _)| *n == chosen) {
                    self[instance].priority = add_scores(self[instance].priority, score);
                    self.note_priority(instance, chosen, score, Reason::Location(location));
                }
            }
        }
        for coloc in self.this_with(instance) {
            let primary = self.colocs[coloc].primary;
            let score = self.apply_coloc(instance, primary, coloc, true);
            self.note_priority(instance, chosen, score, Reason::Colocation(coloc));
        }
        let r = &mut self[instance];
        r.promotion_priority = if next_role == Role::Promoted { INFINITY } else { r.priority };
    }

    fn note_priority(&mut self, instance: RscIx, node: NodeIx, score: i32, why: Reason) {
        if self.config.keep_origins && score != 0 {
            self[instance].promotion_origins.push(Contribution { node, score, why });
        }
    }

    fn started_is_unpromoted(&mut self, rsc: RscIx) {
        if self[rsc].orig_role == Role::Started {
            self[rsc].orig_role = Role::Unpromoted;
        }
        for child in self[rsc].children.clone() {
            self.started_is_unpromoted(child);
        }
    }

    fn sort_promotable(&mut self, clone: RscIx) {
        if std::mem::replace(&mut self[clone].clone.promotion_constrained, true) {
            return;
        }
        self[clone].set(RscFlags::UPDATING_NODES);
        let mut children = self[clone].children.clone();
        for child in &children {
            let priority = self[*child].promotion_priority;
            if priority >= 0
                && let Some(node) = self.location(*child, Where::Assigned)
            {
                self[clone].allowed.add(node, priority);
            }
        }
        for coloc in self.with_this(clone) {
            let c = &self.colocs[coloc];
            if c.primary_role != Role::Promoted || !self.has_influence(coloc, None) {
                continue;
            }
            let (dependent, factor) = (c.dependent, c.score as f32 / INFINITY as f32);
            let flags = ScoreFlags::ACTIVE | ScoreFlags::NONNEGATIVE;
            self.add_scores_into(dependent, clone, coloc, factor, flags);
        }
        self.require_promotion_tickets(clone);
        for child in &children {
            let place = self.location(*child, Where::Assigned);
            let score = place.and_then(|n| self[clone].allowed.score(n));
            let r = &mut self[*child];
            if !r.is(RscFlags::MANAGED) && r.next_role == Role::Promoted {
                r.promotion_priority = INFINITY;
            } else if place.is_none() {
                r.promotion_priority = -INFINITY;
            } else if r.promotion_priority >= 0 {
                r.promotion_priority = score.unwrap_or(-INFINITY);
            }
        }
        merge_sort(&mut children, &mut |a, b| self.compare_promotable(a, b) as i32);
        self[clone].children = children;
        self[clone].clear(RscFlags::UPDATING_NODES);
    }

    /// `Less` if `a` is promoted in preference to `b`.
    fn compare_promotable(&mut self, a: RscIx, b: RscIx) -> Ordering {
        let comes_last = |instance: RscIx| {
            let node = self.location(instance, Where::Assigned);
            node.is_some_and(|node| self.reason_to_promote_last(instance, node).is_some())
        };
        let by_node = comes_last(a).cmp(&comes_last(b));
        if by_node.is_ne() {
            return by_node;
        }

        let by_score = self[b].promotion_priority.cmp(&self[a].promotion_priority);
        if by_score.is_ne() {
            return by_score;
        }

        // With equal scores, the promoted instance keeps its role.
        let by_current_role = self.state(b, true).cmp(&self.state(a, true));
        if by_current_role.is_ne() {
            return by_current_role;
        }

        self.compare_instances(a, b)
    }

    fn require_promotion_tickets(&mut self, clone: RscIx) {
        for ticket in self.constraints_of(clone).tickets.clone() {
            let t = &self.tickets[ticket.ticket];
            if ticket.role == Role::Promoted && (!t.granted || t.standby) {
                let (ticket, constraint) = (ticket.ticket, ticket.constraint);
                let why = Reason::PromotionTicket { ticket, constraint };
                self.resource_location(clone, None, -INFINITY, why);
            }
        }
    }

    /// The node of an instance, if it can be promoted there.
    fn promotion_node(&self, rsc: RscIx) -> Option<NodeIx> {
        let r = &self[rsc];
        for child in &r.children {
            self.promotion_node(*child)?;
        }
        let node = self.location(rsc, Where::Assigned)?;
        let managed = r.is(RscFlags::MANAGED);
        if !managed {
            if self.state(rsc, true) != Role::Promoted {
                return None;
            }
        } else if r.priority < 0 || !self.available(node) {
            return None;
        } else if let Some(guest) = self.node_launcher(node) {
            self.location(guest, Where::Assigned)?;
        }
        let clone = self.outermost(rsc);
        let slot = self[clone].allowed.get(node)?;
        if !slot.has_fewer_than(self[clone].clone.promoted_node_max) && managed {
            return None;
        }
        Some(node)
    }

    fn set_instance_role(&mut self, instance: RscIx, promoted: &mut i32) {
        let clone = self.outermost(instance);
        self.show_promotion(instance);
        let room = *promoted < self[clone].clone.promoted_max || !self[clone].is(RscFlags::MANAGED);
        let chosen = if self[instance].promotion_priority >= 0 && room {
            self.promotion_node(instance)
        } else {
            None
        };
        let is_frozen = !self.config.quorate && self.config.no_quorum == NoQuorumPolicy::Freeze;
        let frozen = self[instance].orig_role < Role::Promoted
            && (is_frozen || self.config.is_quorum_ending);
        let Some(node) = chosen.filter(|_| !frozen) else {
            self.next_unpromoted(instance);
            return;
        };
        if let Some(slot) = self[clone].allowed.get_mut(node) {
            slot.count = slot.count.saturating_add(1);
        }
        self.next_promoted(instance);
        *promoted += 1;
    }

    fn next_unpromoted(&mut self, rsc: RscIx) {
        let mut nodes = Places::new();
        self.locations_of(rsc, Where::Assigned, &mut nodes);
        let role = if nodes.is_empty() { Role::Stopped } else { Role::Unpromoted };
        self.set_next_role(rsc, role);
        for child in self[rsc].children.clone() {
            self.next_unpromoted(child);
        }
    }

    fn next_promoted(&mut self, rsc: RscIx) {
        if self[rsc].next_role == Role::Unknown {
            self.set_next_role(rsc, Role::Promoted);
        }
        for child in self[rsc].children.clone() {
            self.next_promoted(child);
        }
    }

    /// Applies a colocation with instances in a certain role to the scores of the dependent.
    pub(super) fn depends_on_promotable(&mut self, dependent: RscIx, clone: RscIx, coloc: usize) {
        let c = self.colocs[coloc].clone();
        let mut affected: Vec<Assignment> = Vec::new();
        for instance in self[clone].children.clone() {
            let Some(node) = self.location(instance, Where::Assigned) else { continue };
            if self.state(instance, false) != c.primary_role {
                continue;
            }
            if c.score < INFINITY {
                self.prefer_matching(dependent, clone, node, coloc);
            }
            if c.primary_role == Role::Promoted && self.is_still_replaying(instance, node) {
                continue;
            }
            affected.push(Assignment { node, score: self.assigned_score(instance) });
        }
        let both = c.dependent_role == Role::Promoted && c.primary_role == Role::Promoted;
        if c.score >= INFINITY && !both {
            affected.reverse();
            self.intersect(dependent, &affected, coloc, true);
        }
    }

    /// Whether the agent reports that it has yet to complete a promotion. An address would lead clients to stale data.
    pub(crate) fn is_still_replaying(&self, instance: RscIx, node: NodeIx) -> bool {
        self.attr(node, &format!("{REPLAYING_PREFIX}{}", self[instance].def.id)).is_some()
    }

    fn assigned_score(&self, rsc: RscIx) -> i32 {
        if let Some(a) = self[rsc].assigned {
            return a.score;
        }
        self[rsc].children.iter().map(|c| self.assigned_score(*c)).next().unwrap_or(0)
    }

    fn prefer_matching(&mut self, dependent: RscIx, clone: RscIx, node: NodeIx, coloc: usize) {
        let (attr, score) = (self.colocs[coloc].attr.clone(), self.colocs[coloc].score);
        let value = self.coloc_attr(node, &attr, Some(clone)).map(str::to_owned);
        let why = Reason::Colocation(coloc);

        let nodes: Vec<NodeIx> = self[dependent].allowed.nodes().collect();
        for n in nodes {
            let own = self.coloc_attr(n, &attr, Some(dependent));
            let same = match (own, value.as_deref()) {
                (Some(a), Some(b)) => a.eq_ignore_ascii_case(b),
                (None, None) => true,
                _ => false,
            };
            if same {
                self[dependent].allowed.add(n, score);
                self.note_score(dependent, n, score, &why);
            }
        }
    }

    /// Applies a colocation with promoted instances to the promotion priority of the dependent.
    pub(super) fn promotable_dependent(
        &mut self,
        dependent: RscIx,
        clone: RscIx,
        coloc: usize,
    ) -> i32 {
        let c = self.colocs[coloc].clone();
        let found =
            self.compatible_instance(dependent, clone, c.primary_role, false, Some(&c.attr));
        if found.is_some() {
            self[dependent].priority = add_scores(self[dependent].priority, c.score);
            return c.score;
        }
        if c.score >= INFINITY {
            self[dependent].priority = -INFINITY;
            return -INFINITY;
        }
        0
    }
}
