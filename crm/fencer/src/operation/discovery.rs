//! Finds the devices that can fence an operation's target.

use std::collections::VecDeque;
use std::time::Duration;

use cib_model::FenceAgent;
use crm_graph::FenceAction;
use membership_base::{Instant, Rng};

use super::{GRACE_MIN, Known, Operation, Phase, QUERY_TIMEOUT_MS, Step};
use crate::device::{Device, HostCheck};

/// Maximum time an operation waits for agent metadata.
const AGENTS_WAIT: Duration = Duration::from_secs(6);
/// Once a capable device is known, the time to wait for outstanding queries, which may find a device with a
/// higher priority.
const QUERY_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// A query whether a device can fence the target.
#[derive(Clone, Debug)]
pub(super) struct CapabilityQuery {
    device: String,
    /// Members that may still run the query.
    pub(super) executors: VecDeque<String>,
    timeout: Duration,
    /// The member running the query, and its deadline.
    pub(super) asking: Option<(String, Instant)>,
    /// Whether any member has run the query.
    asked: bool,
}

impl Operation {
    /// Whether the operation, otherwise ready to start, keeps waiting for missing agent metadata.
    pub(crate) fn waits_for_agents(&mut self, now: Instant) -> bool {
        let Phase::New { metadata_until } = &mut self.phase else { return false };
        *metadata_until.get_or_insert(now + AGENTS_WAIT) > now
    }

    /// Starts the operation by determining which devices can fence the target. A device in a topology level
    /// is not queried: only its own configuration can exclude the target.
    pub(crate) fn prepare(&mut self, known: Known<'_>, rng: &mut Rng) {
        debug_assert!(self.is_new(), "{:?}", self.phase);
        self.phase = Phase::Querying;
        self.config = known.config.clone();
        self.agents = known.agents.clone();
        self.is_off = known.is_off;
        self.is_out_of_race = known.is_out_of_race;
        self.refused = known.refused;

        let target = &self.order.target;
        let levels = known.config.usable_levels(target, known.agents).map(|(usable, _)| usable);
        for device in known.config.devices.values() {
            let agent = known.agents.get(&device.agent);

            // A topology excludes all other devices, except those that have to unfence the target.
            let is_in_level =
                levels.iter().flatten().any(|level| level.devices.contains(&device.id));
            let unfences = self.order.action == FenceAction::On && device.must_unfence(agent);
            if levels.is_some() && !is_in_level && !unfences {
                continue;
            }
            let mut delay = device.delay(target, rng);
            if known.ignores_random_delays && delay.max > delay.base {
                delay.drawn = delay.base;
                self.pending_logs.push(format!(
                    "pcmk_delay_max of {} does not apply to {target}, because fencing-race-margin keeps the two nodes apart",
                    device.id
                ));
            }
            self.delays.insert(device.id.clone(), delay);

            // A cached list counts only if it has the target, which may have been added since.
            let hosts = known.listed.get(&device.id);
            let is_listed = hosts.is_some_and(|hosts| device.listed_covers(hosts, target));
            let covers = device.covers(target, agent);
            if is_in_level || covers.unwrap_or(is_listed) {
                self.capable.insert(device.id.clone());
            } else if covers.is_none() {
                self.questions.push(self.question(device, agent));
            }
        }
    }

    fn question(&self, device: &Device, agent: Option<&FenceAgent>) -> CapabilityQuery {
        let action = if device.host_check(agent) == HostCheck::Status { "status" } else { "list" };
        let timeout_ms = device.timeout_ms(action).unwrap_or(QUERY_TIMEOUT_MS);
        CapabilityQuery {
            device: device.id.clone(),
            executors: self.executors_for(device, action, action),
            timeout: Duration::from_millis(timeout_ms) + GRACE_MIN,
            asking: None,
            asked: false,
        }
    }

    /// Handles the result of a device query.
    pub(crate) fn answered(&mut self, executor: &str, device: &str, covers: Result<bool, String>) {
        let asked = |q: &CapabilityQuery| {
            q.device == device && q.asking.as_ref().is_some_and(|(who, _)| who == executor)
        };
        let Some(at) = self.questions.iter().position(asked) else { return };
        match covers {
            Ok(covers) => {
                self.questions.remove(at);
                if covers {
                    self.capable.insert(device.to_owned());
                }
            }
            Err(error) => {
                self.questions[at].asking = None;
                self.record_error(format!("{device} on {executor}: {error}"));
            }
        }
    }

    /// Whether a device can be used without waiting for the other queries. Unfencing uses all devices that
    /// require it, so it needs all results.
    fn is_ready(&self) -> bool {
        self.order.action.cuts_off() && !self.capable.is_empty()
    }

    /// Returns the next query or a wait for results; `None` once enough are known. If a device is ready, each
    /// remaining device is queried by one member only, with a short timeout.
    pub(super) fn ask(&mut self, now: Instant) -> Option<Step> {
        let is_ready = self.is_ready();
        let mut index = 0;
        while let Some(question) = self.questions.get_mut(index) {
            let device = question.device.clone();
            if let Some((executor, _)) = question.asking.take_if(|(_, until)| *until <= now) {
                // The next iteration handles the same question again.
                self.record_error(format!("{device}: no response from node {executor}"));
            } else if question.asking.is_some() || (is_ready && question.asked) {
                index += 1;
            } else if let Some(executor) = question.executors.pop_front() {
                question.asked = true;
                question.asking = Some((executor.clone(), now + question.timeout));
                return Some(Step::Ask { device, executor });
            } else {
                // No member has got an answer, so the device is not used.
                self.questions.remove(index);
            }
        }

        if is_ready {
            let grace_end = *self.query_deadline.get_or_insert(now + QUERY_GRACE_PERIOD);
            if now >= grace_end {
                return None;
            }
        }
        if self.questions.iter().any(|question| question.asking.is_some()) {
            return Some(Step::Wait);
        }
        None
    }

    pub(super) fn queries_deadline(&self) -> Option<Instant> {
        let in_flight = self.questions.iter().filter_map(|question| question.asking.as_ref());
        let grace_end = if self.is_ready() { self.query_deadline } else { None };
        in_flight.map(|(_, deadline)| *deadline).chain(grace_end).min()
    }
}
