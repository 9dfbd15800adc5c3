//! Nodes that a fence may have locked out of their storage.
//!
//! Once `off` of an unfencing device has been tried, the node has to be unfenced again, even if the fence as a whole
//! failed or has not ended. The node itself does not know that: it returns with its `#node-unfenced` attribute. So
//! every member remembers it, and reports it whenever the node returns, until an unfencing succeeds.

use crate::device::Device;
use crate::{Effect, Fencer, Record, State};

impl Fencer {
    /// A member is told to use a device.
    pub(crate) fn note_attempt(&mut self, device: &str, action: &str, target: &str) {
        let device = self.config.devices.get(device);
        if action != "on" && device.is_some_and(|device| self.is_unfencing(device)) {
            self.locked_out.insert(target.to_owned());
        }
    }

    /// An operation has ended. Only its owner knows which devices were tried, so any may have been if `was_tried`.
    pub(crate) fn note_end(&mut self, record: &Record, was_tried: bool) {
        let target = &record.target;
        if record.action == "on" {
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

    /// Reports those of these nodes that have to be unfenced again.
    pub(crate) fn report_lockouts(&mut self, nodes: &[String]) {
        let targets = nodes.iter().filter(|node| self.locked_out.contains(*node)).cloned();
        self.effects.extend(targets.map(|target| Effect::LockedOut { target }));
    }

    fn is_unfencing(&self, device: &Device) -> bool {
        device.must_unfence(self.agents.get(&device.agent))
    }

    /// Whether an unfencing device is among those that fence the node.
    fn can_lock_out(&self, target: &str) -> bool {
        let levels = self.config.usable_levels(target, &self.agents).map(|(usable, _)| usable);
        let is_used = |device: &Device| match &levels {
            Some(levels) => levels.iter().any(|level| level.devices.contains(&device.id)),
            None => device.covers(target, self.agents.get(&device.agent)) != Some(false),
        };
        self.config.devices.values().any(|device| self.is_unfencing(device) && is_used(device))
    }
}
