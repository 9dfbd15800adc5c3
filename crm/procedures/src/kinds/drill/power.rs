//! Keeps a node off until its successor has served, so that a standby which depends on that node is found out.
//!
//! Not every fence device can do that. The others restart the node, and the report says so.

use crm_api::Request;
use crm_fencer::State;
use serde::{Deserialize, Serialize};

use super::ending::{EFFECT_S, patiently};
use super::{Drill, Switch};
use crate::kinds::fence_drill;
use crate::observation::Observation;
use crate::step::{Action, Age, Step};

/// A request is lost with its DC.
const TRIES_MAX: u8 = 5;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LeftOff {
    node: String,
    /// How often its device has been told to switch it on.
    tries: u8,
}

impl<S: Switch> Drill<S> {
    pub(super) fn power_off(&mut self, node: &str) -> Action {
        if !self.plan.switchable.contains(node) {
            return Action::new(format!("Powering {node} off and on"))
                .request(fence_drill::fence_request(node, "reboot"));
        }
        self.left_off = Some(LeftOff { node: node.to_owned(), tries: 0 });
        Action::new(format!("Powering {node} off")).request(fence_drill::fence_request(node, "off"))
    }

    /// The next step towards a node that is on again; `None` if no node was left off. It never fails.
    pub(super) fn power_on(&mut self, seen: &Observation<'_>, age: Age) -> Option<Step> {
        let LeftOff { node, tries } = self.left_off.clone()?;
        let earlier = self.course.as_ref().map_or(&[][..], |course| &course.earlier_fences);
        let own = seen
            .facts
            .fences
            .iter()
            .filter(|fence| fence.target == node && !earlier.contains(&fence.id));
        let own = Vec::from_iter(own);

        // A power-on must not overtake the power-off.
        let is_pending = own.iter().any(|fence| fence.state == State::Pending);
        if is_pending && let Some(wait) = patiently(age, self.plan.timeout_s) {
            return Some(wait);
        }

        let is_on = tries > 0
            && own
                .last()
                .is_some_and(|fence| !fence.action.cuts_off() && fence.state == State::Done);
        let is_unsure = if tries == 0 { own.is_empty() } else { !is_on };
        if is_unsure && let Some(wait) = patiently(age, EFFECT_S) {
            return Some(wait);
        }

        let is_member = seen.online.contains(&node);
        if is_on || (is_member && is_unsure) {
            self.left_off = None;
            return Some(Action::new(format!("{node} has power")).into());
        }
        if tries == TRIES_MAX {
            self.left_off = None;
            self.report
                .remarks
                .push(format!("{node} could not be switched on again. Do that yourself."));
            return Some(Action::new(format!("{node} could not be switched on")).into());
        }

        let request = Request::Fence {
            target: node.clone(),
            action: "on".to_owned(),
            timeout_ms: 60_000,
            delay_ms: None,
            tag: None,
        };
        let note = format!("Switching {node} on");
        self.left_off = Some(LeftOff { node, tries: tries + 1 });
        Some(Action::new(note).request(request).into())
    }
}
