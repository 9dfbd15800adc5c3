//! Tracks nodes whose storage access may have been revoked by fencing.
//!
//! Once `off` has been attempted on an unfencing device, the node must be unfenced again, even if the
//! operation failed or is still pending. The node itself is unaware of this and rejoins with its
//! `#node-unfenced` attribute set. Every member therefore records the lockout and reports it whenever the
//! node rejoins, until unfencing succeeds.

use crm_graph::FenceAction;

use crate::device::Device;
use crate::{Effect, Fencer, Record, State};

impl Fencer {
    /// Records that a member was asked to run an action on a device.
    pub(crate) fn note_attempt(&mut self, device: &str, action: FenceAction, target: &str) {
        let device = self.config.devices.get(device);
        if action.cuts_off() && device.is_some_and(|device| self.is_unfencing(device)) {
            self.locked_out.insert(target.to_owned());
        }
    }

    /// Records the end of an operation. Only the owner knows which devices were tried, so `was_tried` is
    /// assumed to cover all of them.
    pub(crate) fn note_end(&mut self, record: &Record, was_tried: bool) {
        let target = &record.target;
        if record.action == FenceAction::On {
            if record.state == State::Done {
                self.locked_out.remove(target);
            }
        } else if was_tried && self.can_lock_out(target) {
            self.locked_out.insert(target.clone());
            // The target may be a member, or a remote node.
            if record.state != State::Done {
                self.report_lockouts(std::slice::from_ref(target));
            }
        }
    }

    /// Reports which of these nodes must be unfenced again.
    pub(crate) fn report_lockouts(&mut self, nodes: &[String]) {
        let targets = nodes.iter().filter(|node| self.locked_out.contains(*node)).cloned();
        self.effects.extend(targets.map(|target| Effect::LockedOut { target }));
    }

    fn is_unfencing(&self, device: &Device) -> bool {
        device.must_unfence(self.agents.get(&device.agent))
    }

    /// Whether any device that fences the node is an unfencing device.
    fn can_lock_out(&self, target: &str) -> bool {
        let levels = self.config.usable_levels(target, &self.agents).map(|(usable, _)| usable);
        let is_used = |device: &Device| match &levels {
            Some(levels) => levels.iter().any(|level| level.devices.contains(&device.id)),
            None => device.covers(target, self.agents.get(&device.agent)) != Some(false),
        };
        self.config.devices.values().any(|device| self.is_unfencing(device) && is_used(device))
    }
}
