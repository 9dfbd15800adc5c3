//! Queries fence devices for the power state of a missing node, so that a node that is off is not waited for.
//!
//! Invariants:
//! - a reading only shortens a wait. The node is fenced all the same;
//! - before the token timeout, only a device is asked that verification has confirmed, and whose "off" is either
//!   certain, as an outlet's is, or followed by a power-off all the same;
//! - a query is started only if it should end before the fence begins, and is ended early only if that frees its
//!   session.

use std::time::Duration;

use membership_base::Instant;
use membership_base::mutant::{Mutant, mutant};

use crate::agent::{SBD, built_in_for_bmc};
use crate::device::Device;
use crate::{Effect, Fencer, RunFor, RunId};

/// Timeout of a query while a node is missing, unless the device sets its own. A later answer would shorten no wait.
pub(crate) const TIMEOUT_MS: u64 = 20_000;

/// The wait that an "off" reading would end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The node may still return.
    GracePeriod,
    /// The token timeout has expired, and the fence is delayed to let the node go first.
    RaceDelay,
}

impl Fencer {
    /// Queries the devices that would fence the node, if they can answer within `left`. The queries of a device
    /// stay within its `pcmk_action_limit`, but a fence does not wait for them.
    pub(crate) fn check_power(&mut self, now: Instant, target: &str, wait: Wait, left: Duration) {
        self.off.retain(|(node, _)| node != target);

        let refused = self.refused_devices(target);
        let miswired = self.config.miswired_devices(target);
        let mut devices: Vec<Device> = Vec::new();
        for device in self.config.ways(target, &self.agents, |_| true).concat() {
            let Some(takes) = self.trust.reading_takes(&device.id, target) else { continue };
            // Half as much again allows for a device that is slower than at its last check.
            let ends_in_time = takes + takes / 2 <= left;
            let is_wrong = refused.contains_key(&device.id) || miswired.contains(&*device.id);
            if ends_in_time && self.may_ask(device, wait) && !is_wrong {
                devices.push(device.clone());
            }
        }

        for device in devices {
            let purpose = RunFor::Power {
                target: target.to_owned(),
                device: device.id.clone(),
                asked_at: now,
            };
            let is_repeated = self.running.values().any(|known| matches!(known, RunFor::Power { target: node, device: id, .. } if node == target && *id == device.id));
            if is_repeated || self.queries_of(&device.id).len() >= device.action_limit() {
                continue;
            }

            let timeout_ms = device.timeout_ms("status").unwrap_or(TIMEOUT_MS);
            self.start_run(purpose, &device, "status", Some(target), timeout_ms);
        }
    }

    /// Whether this member may ask the device, and end the wait if it reads "off".
    fn may_ask(&self, device: &Device, wait: Wait) -> bool {
        self.ends_wait(device, wait) && !device.banned.contains(&self.local)
    }

    /// Whether a reading of "off" from this kind of device is believed.
    pub(crate) fn ends_wait(&self, device: &Device, wait: Wait) -> bool {
        let agent = self.agents.get(&device.agent);

        // For a storage device, "off" only means that the node has no access to the storage.
        let reports_power = !device.must_unfence(agent)
            && agent.is_none_or(|agent| agent.has("status"))
            && !SBD.contains(&device.agent.as_str());

        // A reading may have become wrong since the last check. A stock agent would then confirm the fence of a
        // running node, which it does under Pacemaker too, but only after the token timeout.
        let would_skip_command = wait == Wait::GracePeriod
            && device.kind().may_misread()
            && !device.has_built_in_bmc_agent(agent)
            && !mutant(Mutant::ReadingFences);

        reports_power && !would_skip_command
    }

    /// The name of the agent for a run. If a reading was believed because the agent is built in, the command must
    /// come from that agent too, even if a stock agent of the same name has been installed since.
    pub(crate) fn agent_to_run<'a>(&self, device: &'a Device, target: Option<&str>) -> &'a str {
        let was_believed =
            target.is_some_and(|node| self.off.contains(&(node.to_owned(), device.id.clone())));
        let is_built_in = device.has_built_in_bmc_agent(self.agents.get(&device.agent));

        match built_in_for_bmc(&device.agent) {
            Some(own_name) if was_believed && is_built_in => own_name,
            _ => &device.agent,
        }
    }

    /// A slow answer must not count for a later outage of the node.
    pub(crate) fn discard_power_checks(&mut self, nodes: &[String]) {
        self.off.retain(|(node, _)| !nodes.contains(node));
        self.commands.forget_queries(|node| nodes.contains(node));
        self.running.retain(
            |_, purpose| !matches!(purpose, RunFor::Power { target, .. } if nodes.contains(target)),
        );
        self.outdate_probes(|node| nodes.contains(node));
    }

    /// The probes of a race that has ended must not prolong the next one.
    pub(crate) fn outdate_probes(&mut self, has_returned: impl Fn(&String) -> bool) {
        for purpose in self.running.values_mut() {
            if let RunFor::Contact { target, is_outdated, .. } = purpose {
                *is_outdated |= has_returned(target);
            }
        }
    }

    pub(crate) fn queries_of(&self, device: &str) -> Vec<RunId> {
        let mut runs = Vec::new();
        for (run, purpose) in &self.running {
            if matches!(purpose, RunFor::Power { device: asked, .. } | RunFor::Contact { device: asked, .. } if asked == device)
            {
                runs.push(*run);
            }
        }
        runs
    }

    /// Frees a device for an attempt to fence, which may need its only session.
    pub(crate) fn end_power_checks_of(&mut self, device: &str) {
        for run in self.queries_of(device) {
            self.end_reading(run);
        }
    }

    /// Ends a run that only reads a state, unless its session would stay open until the BMC's idle timeout.
    pub(crate) fn end_reading(&mut self, run: RunId) {
        let device = self.running.get(&run).and_then(RunFor::read_device);
        let device = device.and_then(|id| self.config.devices.get(id));
        let keeps_session =
            device.is_some_and(|device| device.has_stock_bmc_agent(self.agents.get(&device.agent)));

        if !keeps_session || mutant(Mutant::KilledCheck) {
            self.effects.push_back(Effect::EndRun { run });
        }
    }

    /// Whether a query or any member's verification is using the device.
    pub(crate) fn is_being_read(&self, device: &str) -> bool {
        self.is_claimed(device) || !self.queries_of(device).is_empty()
    }

    /// Whether the device results show that a node is off. A node with several power supplies has a level
    /// with one device per supply.
    pub(crate) fn is_off(&self, target: &str) -> bool {
        let says_so = |device: &String| self.off.contains(&(target.to_owned(), device.clone()));
        match self.config.usable_levels(target, &self.agents) {
            Some((levels, _)) => levels.iter().any(|level| level.devices.iter().all(says_so)),
            None => self.config.devices.keys().any(says_so),
        }
    }

    pub(crate) fn power_checked(
        &mut self,
        now: Instant,
        target: String,
        device: String,
        off: bool,
    ) {
        let supply = (target.clone(), device);
        if !off {
            self.off.remove(&supply);
            return;
        }
        self.off.insert(supply);
        if !self.is_off(&target) {
            return;
        }

        let is_out_of_race = self.is_out_of_race(&target);
        for operation in self.owned.values_mut() {
            if operation.target() == target {
                operation.target_is_off(now, is_out_of_race);
            }
        }
        self.effects.push_back(Effect::PoweredOff { target });
    }
}
