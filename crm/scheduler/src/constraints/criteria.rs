//! Scores from location constraints, node health, stickiness, failures and shutdown locks.

use cib_model::container::STAYS_ATTRIBUTE;
use cib_model::not_ready::{self, Lack};
use cib_model::{
    INFINITY, NoQuorumPolicy, Role, Str, add_scores, is_true, parse_score_with, scan_int,
    seconds_of_ms,
};
use smallvec::smallvec;

use super::Constrained;
use super::location::LocationCon;
use crate::base::{NodeIx, Probe, Reason, RscFlags, RscIx, Slot, Variant, task};
use crate::status::Count;

impl Constrained {
    /// Applies node health to the scores of all resources.
    pub(super) fn apply_node_health(&mut self) {
        let model = self.model.clone();
        let strategy: Str = match model.options.get("node-health-strategy") {
            None => return,
            Some(s) if s.eq_ignore_ascii_case("none") => return,
            Some(s) => s.into(),
        };
        let progressive = strategy.eq_ignore_ascii_case("progressive");
        let base = if progressive { model.options.score("node-health-base") } else { 0 };
        for node in self.node_order.clone() {
            let mut health = base;
            for (name, value) in self[node].attrs.iter() {
                if name.starts_with("#health")
                    && let Some(score) = parse_score_with(value, self.config.health)
                {
                    health = add_scores(score, health);
                }
            }
            if health == 0 {
                continue;
            }
            for rsc in self.top.clone() {
                if health < 0 && is_true(self[rsc].meta.get("allow-unhealthy-nodes")) {
                    continue;
                }
                self.add_location(LocationCon {
                    id: strategy.clone(),
                    rsc,
                    nodes: smallvec![(node, health)],
                    role: Role::Unknown,
                    probe: Probe::Always,
                });
            }
        }
    }

    /// Applies location constraints, failures, stickiness and shutdown locks to scores.
    pub(super) fn apply_node_criteria(&mut self) {
        if self.config.shutdown_lock {
            for rsc in self.top.clone() {
                self.shutdown_lock(rsc);
            }
        }
        for at in (0..self.locations.len()).rev() {
            let rsc = self.locations[at].rsc;
            self.apply_location(rsc, at, false);
        }
        for rsc in self.top.clone() {
            self.apply_stickiness(rsc);
        }
        let top = self.top.clone();
        for node in self.node_order.clone() {
            if self[node].has_failures {
                top.iter().for_each(|rsc| self.check_threshold(*rsc, node));
            }
            self.keep_exited_containers(node);
        }
        if !self.config.quorate && self.config.no_quorum == NoQuorumPolicy::Freeze {
            let model = self.model.clone();
            for state in model.node_states.iter().filter(|state| state.joined_without_quorum) {
                if let Some(node) = state.name.as_deref().and_then(|name| self.find_node(name)) {
                    top.iter().for_each(|rsc| self.ban_from_late_joiner(*rsc, node));
                }
            }
        }
        top.into_iter().for_each(|rsc| self.exclusive_discovery(rsc));
    }

    /// Applies a location constraint to a resource and its parts.
    fn apply_location(&mut self, rsc: RscIx, at: usize, zero: bool) {
        self.apply_location_plain(rsc, at, zero);
        match self[rsc].variant {
            Variant::Primitive => {}
            Variant::Group => {
                // The members of a colocated group follow the first one.
                let colocated = self[rsc].group_colocated;
                for (i, member) in self[rsc].children.clone().into_iter().enumerate() {
                    self.apply_location(member, at, zero || (colocated && i > 0));
                }
            }
            Variant::Clone => {
                for instance in self[rsc].children.clone() {
                    self.apply_location(instance, at, zero);
                }
            }
            Variant::Bundle => {
                for replica in self[rsc].bundle.replicas.clone() {
                    self.apply_location(replica.container, at, zero);
                    if let Some(ip) = replica.ip {
                        self.apply_location(ip, at, zero);
                    }
                }
                let inner = self.bundled_clone(rsc);
                let role = self.locations[at].role;
                if let Some(inner) =
                    inner.filter(|_| matches!(role, Role::Unpromoted | Role::Promoted))
                {
                    self.apply_location(inner, at, zero);
                    self.constraints_mut(inner).locations.push(at);
                }
            }
        }
    }

    pub(crate) fn apply_location_plain(&mut self, rsc: RscIx, at: usize, zero: bool) {
        let (con, status) = (&self.locations[at], &mut self.status);
        if con.role != Role::Unknown && con.role != status[rsc].next_role {
            return;
        }
        let why = Reason::Location(at);
        for (node, score) in con.nodes.iter().rev().copied() {
            let score = if zero { 0 } else { score };
            let base = status[node].base;
            let row = &mut status[rsc].allowed;
            match row.get_mut(node) {
                Some(slot) => slot.score = add_scores(slot.score, score),
                None => row.insert(node, Slot { score, ..base }),
            }
            if let Some(slot) = row.get_mut(node).filter(|s| s.probe < con.probe) {
                slot.probe = con.probe;
                if con.probe == Probe::Exclusive {
                    status[rsc].set(RscFlags::EXCLUSIVE_PROBES);
                }
            }
            status.note_score(rsc, node, score, &why);
        }
    }

    fn apply_stickiness(&mut self, rsc: RscIx) {
        if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.apply_stickiness(child);
            }
            return;
        }
        let r = &self[rsc];
        let [node] = r.active[..] else { return };
        if !r.is(RscFlags::MANAGED) || r.stickiness < 1 {
            return;
        }
        if self.config.symmetric || r.allowed.get(node).is_some() {
            let stickiness = r.stickiness;
            self.resource_location(rsc, Some(node), stickiness, Reason::Stickiness);
        }
    }

    /// The partition with quorum may consider this node safely down. It would then recover a resource
    /// that has moved there without fencing the node.
    fn ban_from_late_joiner(&mut self, rsc: RscIx, node: NodeIx) {
        for child in self[rsc].children.clone() {
            self.ban_from_late_joiner(child, node);
        }
        let r = &self[rsc];
        if r.children.is_empty() && !r.active.is_empty() && !r.active.contains(&node) {
            self.resource_location(rsc, Some(node), -INFINITY, Reason::JoinedWithoutQuorum);
        }
    }

    /// See [`STAYS_ATTRIBUTE`]. While its failed start bans a container from its node, it runs nowhere.
    fn keep_exited_containers(&mut self, home: NodeIx) {
        /// Outweighs any usual stickiness, but not the colocations of an application.
        const PREFERENCE: i32 = 10_000;

        let node = &self[home];
        if !node.online || node.unclean || node.standby || node.shutdown || node.maintenance {
            return;
        }
        let ids = node.attrs.iter().filter_map(|(name, _)| name.strip_prefix(STAYS_ATTRIBUTE));
        let containers: Vec<RscIx> = ids.filter_map(|id| self.find_rsc(id)).collect();

        for container in containers {
            let has_moved = self[container].active.iter().any(|node| *node != home);
            let lacks_engine = self
                .attr(home, &format!("{}{}", not_ready::ATTRIBUTE, self[container].id))
                == Some(Lack::Engine.name());
            if has_moved || lacks_engine {
                continue;
            }
            let (failures, _) = self.failcount(home, container, Count::EFFECTIVE, None);
            if failures < INFINITY {
                self.resource_location(container, Some(home), PREFERENCE, Reason::AwaitsRestart);
                continue;
            }
            for other in self.node_order.clone().into_iter().filter(|node| *node != home) {
                self.resource_location(container, Some(other), -INFINITY, Reason::AwaitsRestart);
            }
        }
    }

    fn check_threshold(&mut self, rsc: RscIx, node: NodeIx) {
        if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.check_threshold(child, node);
            }
            return;
        }
        let clearing = task::CLEAR_FAILCOUNT;
        if self.actions_exact(rsc, clearing, 0, node).is_empty()
            && let Some(failed) = self.threshold_reached(rsc, node)
        {
            self.resource_location(failed, Some(node), -INFINITY, Reason::MigrationThreshold);
        }
    }

    /// The resource to ban from a node because it failed there too often.
    pub(crate) fn threshold_reached(&mut self, rsc: RscIx, node: NodeIx) -> Option<RscIx> {
        let limit = self[rsc].ban_after_failures;
        if limit == 0 || self[rsc].is(RscFlags::IGNORE_FAILURE) {
            return None;
        }
        let count = Count { effective: true, launched: true };
        let (failures, _) = self.failcount(node, rsc, count, None);
        if failures <= 0 || failures < limit {
            return None;
        }
        let banned = self.banned_with(rsc);
        let text = format!(
            "{} cannot run on {} due to reaching migration threshold (clean up resource to allow \
             again)",
            self[banned].id, self[node].name
        );
        self.warn_of_state(text);
        Some(banned)
    }

    /// Bans a resource that is probed only on some nodes from all others.
    fn exclusive_discovery(&mut self, rsc: RscIx) {
        let top = self.outermost(rsc);
        if !self[rsc].is(RscFlags::EXCLUSIVE_PROBES) && !self[top].is(RscFlags::EXCLUSIVE_PROBES) {
            return;
        }
        for at in 0..self[rsc].children.len() {
            self.exclusive_discovery(self[rsc].children[at]);
        }
        for (_, slot) in self[rsc].allowed.iter_mut() {
            if slot.probe != Probe::Exclusive {
                slot.score = -INFINITY;
            }
        }
    }

    /// Locks a resource to a node that was shut down cleanly, until it returns or the lock expires.
    fn shutdown_lock(&mut self, rsc: RscIx) {
        match self[rsc].variant {
            Variant::Primitive => {}
            Variant::Group => {
                for member in self[rsc].children.clone() {
                    self.shutdown_lock(member);
                }
                return;
            }
            _ => return,
        }
        if self[rsc].any(RscFlags::FENCE_DEVICE | RscFlags::REMOTE_CONNECTION) {
            return;
        }
        if let Some(node) = self[rsc].lock_node {
            if !self[rsc].active.is_empty() {
                self.clear_history(rsc, node);
                self[rsc].lock_node = None;
                self[rsc].lock_time = 0;
            }
        } else if let [node] = self[rsc].active[..]
            && self[node].shutdown
            && !self[node].unclean
        {
            let asked = self.attr(node, "shutdown").and_then(scan_int).unwrap_or(0);
            let time = if asked == 0 { self.now() } else { asked };
            self[rsc].lock_node = Some(node);
            self[rsc].lock_time = time;
        }
        let Some(lock) = self[rsc].lock_node else { return };
        if self.config.shutdown_lock_ms > 0 {
            let ends = self[rsc].lock_time + seconds_of_ms(self.config.shutdown_lock_ms) + 1;
            self.recheck_at(ends);
        }
        for node in self.node_order.clone() {
            if node != lock {
                self.resource_location(rsc, Some(node), -INFINITY, Reason::ShutdownLock);
            }
        }
    }
}
