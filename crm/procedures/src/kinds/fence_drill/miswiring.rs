//! What a fence drill does if another node goes down instead of its own: it switches that one on again, and takes the
//! devices out of use. Until then, the fencer keeps the recovery from using the victim's devices.

use cib_store::Operation;
use crm_api::Request;
use crm_fencer::{Configuration, Device, MISWIRED_ATTRIBUTE, REFUSED_ATTRIBUTE, State};

use super::{DrillResult, FenceDrill, Phase};
use crate::edit::{self, NOTHING};
use crate::observation::Observation;
use crate::step::{Action, Age, Cause, Failure, Step};

/// Two nodes that are lost within this time are taken to have one cause. Corosync needs its token timeout to notice.
const TOGETHER_MS: u64 = 10_000;

impl FenceDrill {
    /// Another node that has gone down during the fence, while the node itself has not.
    pub(in crate::kinds) fn wrong_victim(&self, seen: &Observation<'_>) -> Option<&String> {
        if !matches!(self.phase, Phase::Fencing | Phase::Rejoining) || self.watchdog.is_some() {
            return None;
        }
        if self.victim.is_some() {
            return self.victim.as_ref();
        }

        let is_unconfirmed = self.phase == Phase::Fencing
            && self.fences(seen).last().is_some_and(|fence| fence.state != State::Done);
        if is_unconfirmed && !seen.facts.is_absent(&self.node) {
            return self.bystanders.iter().find(|other| seen.facts.is_absent(other));
        }

        // A node that outlives a confirmed fence leaves by itself. The rest may then lack quorum, so that only the history
        // shows which node went first.
        self.lost_together(seen).find(|(_, was_first)| *was_first).map(|(other, _)| other)
    }

    /// Fails if a bystander has followed the node. That may be chance, so the devices stay in use.
    pub(super) fn ensure_lost_alone(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        match self.lost_together(seen).next() {
            Some((other, _)) if self.watchdog.is_none() => Err(Cause::Failed.because(format!(
                "{other} went down when {} was fenced: check which hosts {} controls",
                self.node,
                self.used_devices(seen).join(" or ")
            ))),
            _ => Ok(()),
        }
    }

    /// The bystanders that went missing at about the time of the node, each with whether it went before the node.
    fn lost_together<'a>(
        &'a self,
        seen: &Observation<'_>,
    ) -> impl Iterator<Item = (&'a String, bool)> {
        let new = |node: &str| {
            let mut absences = seen.facts.absences.iter();
            absences.find(|one| one.node == node && one.since_ms > self.earlier_outage_ms)
        };
        let own_ms = new(&self.node).map(|own| own.since_ms);

        self.bystanders.iter().filter_map(move |other| {
            let (own_ms, absence) = (own_ms?, new(other)?);
            let is_together =
                !absence.announced && absence.since_ms.abs_diff(own_ms) <= TOGETHER_MS;
            is_together.then_some((other, absence.since_ms < own_ms))
        })
    }

    /// Has the node's devices switch the victim on, waits for its return, and then fails.
    pub(super) fn restore_victim(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        victim: String,
    ) -> Result<Step, Failure> {
        if self.victim.is_none() {
            return Ok(self.power_on(seen, victim).into());
        }

        let failure = Cause::Failed.because(self.miswiring(seen));
        let is_over =
            seen.online.contains(&victim) || self.was_fenced_by_power(seen, &victim).is_some();
        if is_over || age.elapsed.as_secs() >= self.timeout_s {
            return Err(failure);
        }
        Ok(Step::Wait { limit_s: self.timeout_s, failure })
    }

    /// An agent that has switched its own host off has not lived to switch it on again. The node leaves standby at once,
    /// because it may have to take the victim's services.
    fn power_on(&mut self, seen: &Observation<'_>, victim: String) -> Action {
        let node = &self.node;
        let devices = self.used_devices(seen).join(" ");
        let mark = edit::set_in_node(&seen.facts.cib, node, REFUSED_ATTRIBUTE, &devices);
        let request = Request::Fence {
            target: node.clone(),
            action: "on".to_owned(),
            timeout_ms: 60_000,
            delay_ms: None,
            tag: None,
        };

        let note = format!("{victim} has gone down instead of {node}. Switching it on again");
        self.victim = Some(victim);
        Action::new(note).edit(edit::all([mark, self.standby(seen, false)])).request(request)
    }

    /// The reason for the failure, once there is a victim.
    pub(super) fn miswiring(&self, seen: &Observation<'_>) -> String {
        format!(
            "{} went down instead of {}: check which host {} controls",
            self.victim.as_deref().unwrap_or_default(),
            self.node,
            self.used_devices(seen).join(" or ")
        )
    }

    /// Takes devices out of use, or back into it.
    pub(super) fn wiring_record(&self, seen: &Observation<'_>, result: &DrillResult) -> Operation {
        let mark = |node: &str, devices: Vec<String>| {
            edit::set_in_node(&seen.facts.cib, node, MISWIRED_ATTRIBUTE, &devices.join(" "))
        };

        match (&self.victim, result) {
            // The victim's own device has read it as off, and so is the right one.
            (Some(victim), _) if self.was_fenced_by_power(seen, victim) == Some(true) => {
                mark(&self.node, self.used_devices(seen))
            }
            (Some(victim), _) => edit::all([
                mark(&self.node, self.used_devices(seen)),
                mark(victim, power_devices(seen, victim)),
            ]),
            (None, DrillResult::Failed(_)) => NOTHING,
            (None, _) => mark(&self.node, Vec::new()),
        }
    }

    /// Whether it was one of the victim's power devices that has fenced it since the drill's own fence; `None` if nothing
    /// has.
    fn was_fenced_by_power(&self, seen: &Observation<'_>, victim: &str) -> Option<bool> {
        let own = self.fences(seen).last()?;
        let mut later = seen.facts.fences.iter().skip_while(|fence| fence.id != own.id);
        let fence = later.find(|fence| {
            fence.target == victim && fence.state == State::Done && fence.action.cuts_off()
        })?;
        Some(fence.device.as_ref().is_some_and(|id| power_devices(seen, victim).contains(id)))
    }

    /// A fence whose agent ran on the victim has no record of its device, so it may have been any for the node.
    fn used_devices(&self, seen: &Observation<'_>) -> Vec<String> {
        let mut devices = power_devices(seen, &self.node);
        if let Some(used) = self.fences(seen).last().and_then(|fence| fence.device.as_ref()) {
            devices.retain(|device| device == used);
        }
        devices
    }
}

fn power_devices(seen: &Observation<'_>, node: &str) -> Vec<String> {
    let config = Configuration::from(cib_model::fencing(seen.facts.cib.root(), seen.facts.now));
    let may_be_used =
        |device: &Device| device.may_switch_power() && device.covers(node, None) != Some(false);
    config.devices.into_values().filter(may_be_used).map(|device| device.id).collect()
}
