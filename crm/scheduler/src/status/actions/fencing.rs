//! Marks nodes as unclean and creates their fencing actions.

use cib_model::{Str, eq_ci};
use crm_graph::{FenceAction, Ground, PlannedFence};

use crate::base::{ActionFlags, ActionIx, DigestMatch, NodeIx, NodeKind, RscFlags, RscIx, task};
use crate::status::Status;

impl Status {
    /// Marks a node for fencing, or the resource of a guest node for recovery.
    pub(crate) fn fence_node(&mut self, node: NodeIx, ground: Ground) {
        if let Some(launcher) = self.node_launcher(node) {
            if !self[launcher].is(RscFlags::FAILED) && self[launcher].is(RscFlags::MANAGED) {
                let text = format!(
                    "Guest node {} will be fenced (by recovering its guest resource {}): {ground}",
                    self[node].name, self[launcher].id
                );
                self.warn_of_state(text);
                self.node_mut(node).remote_reset = true;
                self[launcher].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
            }
            return;
        }
        let connection = self[node].remote.filter(|_| self.is_remote_kind(node));
        if let Some(dangling) = connection.filter(|r| self[*r].is(RscFlags::REMOVED_LAUNCHED)) {
            self[dangling].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
            return;
        }
        if self.is_remote_kind(node) {
            let unmanaged = connection.is_some_and(|r| !self[r].is(RscFlags::MANAGED));
            if !unmanaged && !self[node].remote_reset {
                self.node_mut(node).remote_reset = true;
                let what = if self.can_fence(node) { "will be fenced" } else { "is unclean" };
                let text = format!("Remote node {} {what}: {ground}", self[node].name);
                self.warn_of_state(text);
            }
            self.node_mut(node).unclean = true;
            self.fence_op(node, None, true, Some(ground));
        } else if !self[node].unclean {
            let what = if self.can_fence(node) { "will be fenced" } else { "is unclean" };
            let text = format!("Cluster node {} {what}: {ground}", self[node].name);
            self.warn_of_state(text);
            self.node_mut(node).unclean = true;
            self.fence_op(node, None, true, Some(ground));
        }
    }

    /// The fencing action of a node, created if there is none. It stays optional unless it is
    /// requested as mandatory and the node can be fenced.
    pub(crate) fn fence_op(
        &mut self,
        node: NodeIx,
        op: Option<FenceAction>,
        optional: bool,
        ground: Option<Ground>,
    ) -> ActionIx {
        let reason = ground.as_ref().map(Ground::to_string);
        let op = op.unwrap_or(self.config.fence_action);
        let fence = PlannedFence { action: op, ground, needs_next_plan: self[node].maintenance };
        self.stonith_action(node, fence, optional, reason.as_deref())
    }

    /// Like [`Status::fence_op`], for unfencing.
    pub(crate) fn unfence_op(
        &mut self,
        node: NodeIx,
        optional: bool,
        reason: Option<&str>,
    ) -> ActionIx {
        let fence = PlannedFence::new(FenceAction::On, None);
        self.stonith_action(node, fence, optional, reason)
    }

    fn stonith_action(
        &mut self,
        node: NodeIx,
        fence: PlannedFence,
        mut optional: bool,
        reason: Option<&str>,
    ) -> ActionIx {
        let op = fence.action;
        let key = format!("stonith-{}-{op}", self[node].name);
        let sym = self.names.intern(&key);
        let action = match self.singletons.get(&sym) {
            Some(found) => *found,
            None => {
                let action = self.cluster_action(&key, task::STONITH, Some(node), true);
                self[action].meta.set("stonith_action", op.name());
                if self.config.unfencing && self.add_device_digests(action, node) {
                    optional = false;
                }
                action
            }
        };

        let is_lost = fence.ground == Some(Ground::Lost);
        if self[action].fence.as_ref().is_none_or(|known| known.ground.is_none()) {
            self[action].fence = Some(Box::new(fence));
        }

        let delayed = is_lost || self[action].meta.has("priority-fencing-delay");
        if self.config.priority_fencing_ms > 0 && delayed {
            let delay = self.priority_delay(node).to_string();
            self[action].meta.set("priority-fencing-delay", &delay);

            // To keep the two fences apart, the DC must also know how long the other side waits.
            if self.config.production_mode && self.has_priority_online() {
                let delay = cib_model::seconds_of_ms(self.config.priority_fencing_ms).to_string();
                self[action].meta.set("rival-fencing-delay", &delay);
            }
        }
        let possible = self.can_fence(node) && (op.cuts_off() || self.may_unfence());
        if !optional && possible {
            self[action].clear(ActionFlags::OPTIONAL);
            self.set_reason(action, reason, false);
        } else if reason.is_some() && self[action].reason.is_none() {
            self[action].reason = reason.map(Str::from);
        }
        action
    }

    /// Records the digests of all unfencing devices in the action. Returns whether any has changed
    /// since the node was unfenced.
    fn add_device_digests(&mut self, action: ActionIx, node: NodeIx) -> bool {
        let mut devices = Vec::new();
        for rsc in self.top.clone() {
            self.unfencing_devices(rsc, &mut devices);
        }
        let (mut all, mut secure) = (String::new(), String::new());
        let mut changed = false;
        for device in devices.into_iter().rev() {
            let agent: Str = self[device].def.agent.clone().unwrap_or_else(|| "".into());
            let found = self.compare_fencing_digest(device, &agent, node);
            changed |= found.matches == DigestMatch::Mismatch;
            let id = &self[device].id;
            all.push_str(&format!("{id}:{agent}:{},", found.all));
            let digest = found.secure.as_deref().unwrap_or("");
            secure.push_str(&format!("{id}:{agent}:{digest},"));
        }
        self[action].meta.set("digests-all", &all);
        self[action].meta.set("digests-secure", &secure);
        changed
    }

    fn unfencing_devices(&self, rsc: RscIx, into: &mut Vec<RscIx>) {
        let r = &self[rsc];
        if !r.children.is_empty() {
            r.children.iter().for_each(|c| self.unfencing_devices(*c, into));
        } else if r.is(RscFlags::FENCE_DEVICE) {
            let provides = r.meta.get("provides").is_some_and(|v| eq_ci(v, "unfencing"));
            if r.is(RscFlags::NEEDS_UNFENCING) || provides {
                into.push(rsc);
            }
        }
    }

    /// Whether the lost nodes would apply `priority-fencing-delay` to a node of this partition.
    fn has_priority_online(&self) -> bool {
        let members = || self.nodes.iter().filter(|n| n.kind == NodeKind::Cluster);
        let top = members().map(|n| n.priority).max().unwrap_or(0);
        members().any(|n| n.priority < top) && members().any(|n| n.online && n.priority == top)
    }

    /// `priority-fencing-delay` in seconds, if it applies: in a split, the node with the highest
    /// total priority is fenced later, so that it is more likely to survive.
    fn priority_delay(&self, node: NodeIx) -> i64 {
        let n = &self[node];
        if n.kind != NodeKind::Cluster || n.online {
            return 0;
        }
        let members = || self.nodes.iter().filter(|n| n.kind == NodeKind::Cluster);
        let (count, online) = (members().count(), members().filter(|n| n.online).count());
        let top = members().map(|n| n.priority).max().unwrap_or(0);
        let lowest = members().map(|n| n.priority).min().unwrap_or(0);
        if online > count / 2 || lowest == top || n.priority < top {
            return 0;
        }
        cib_model::seconds_of_ms(self.config.priority_fencing_ms)
    }
}
