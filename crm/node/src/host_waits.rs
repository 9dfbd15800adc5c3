//! Waits for hosts that were not ready for a resource; see [`cib_model::not_ready`].
//!
//! The failure is recorded like any other, so the resource moves or stays stopped. It is cleared only after a check
//! of the host has passed: a blind retry would take a working service from another node, again and again.
//!
//! Invariants:
//! - nothing is cleared before the resource has been stopped on that node;
//! - a failure of another kind ends the wait, and stays.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::container::{Engine, bundle_of};
use cib_model::not_ready::{CHECK, Lack, PARAMETER};
use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Agent, Operation, Outcome, Status, code};
use membership_base::Instant;

/// Between these limits, the pause between checks is a quarter of the time waited so far.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Registries limit the rate of requests.
const PULL_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The first pause doubles, at most so often, whenever a start fails although the check had passed.
const RELAPSES_MAX: u32 = 10;
/// How long after a passed check a failure counts as a relapse.
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);
/// How the exit reason of `ocf:heartbeat:podman` and `docker` begins. They have no other signal.
const STOCK_PULL_FAILURE: &str = "failed to pull image";

/// A resource on this node, or on a remote node that it is connected to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) node: String,
    pub(crate) resource: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Set or delete the node attribute.
    Publish(Option<Lack>),
    /// Execute this, and pass its result to [`HostWaits::checked`].
    Check(Box<Operation>),
    CleanUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Stopping,
    Pausing {
        until: Instant,
    },
    Checking,
    /// Only kept to recognize a relapse.
    Cleared {
        until: Instant,
    },
}

struct Wait {
    lack: Lack,
    check: Operation,
    since: Instant,
    relapses: u32,
    phase: Phase,
}

#[derive(Default)]
pub(crate) struct HostWaits {
    waits: BTreeMap<Place, Wait>,
    effects: VecDeque<(Place, Effect)>,
}

/// Whether an operation is a check, which is not part of any transition.
pub(crate) fn is_check(operation: &Operation) -> bool {
    operation.action == CHECK && operation.tag == CHECK
}

impl HostWaits {
    /// Takes the result of an operation. Returns whether it is a failure that will be cleared.
    pub(crate) fn ended(
        &mut self,
        now: Instant,
        node: &str,
        operation: &Operation,
        outcome: &Outcome,
    ) -> bool {
        let place = Place { node: node.to_owned(), resource: operation.resource.clone() };
        if let Some(lack) = lack_of(operation, outcome) {
            self.begin(now, place, lack, operation);
            return true;
        }

        let Some(wait) = self.waits.get_mut(&place) else { return false };
        match (operation.action.as_str(), outcome.status, outcome.code) {
            ("stop", Status::Done, code::OK) => {
                if wait.phase == Phase::Stopping {
                    wait.phase = Phase::Pausing { until: now + PAUSE_MIN * (1 << wait.relapses) };
                }
            }
            // The condition has passed before the first check. The failure is still on record, so the checks go on.
            ("start" | "promote", Status::Done, code::OK)
                if matches!(wait.phase, Phase::Pausing { .. } | Phase::Checking) => {}
            // The recovery is still to come, or has already happened.
            ("monitor" | "notify", ..)
            | ("demote", Status::Done, code::OK)
            | (_, Status::Cancelled, _) => {}
            _ => self.end(&place),
        }
        false
    }

    fn begin(&mut self, now: Instant, place: Place, lack: Lack, failed: &Operation) {
        let relapses = match self.waits.get(&place) {
            Some(Wait { phase: Phase::Cleared { .. }, relapses, .. }) => {
                RELAPSES_MAX.min(relapses + 1)
            }
            Some(wait) => wait.relapses,
            None => 0,
        };
        let check = check_for(failed, lack);
        self.waits.insert(
            place.clone(),
            Wait { lack, check, since: now, relapses, phase: Phase::Stopping },
        );
        self.effects.push_back((place, Effect::Publish(Some(lack))));
    }

    /// Takes the result of a check. Unless the cluster `can_clean_up` now, the check is repeated.
    pub(crate) fn checked(
        &mut self,
        now: Instant,
        node: &str,
        check: &Operation,
        outcome: &Outcome,
        can_clean_up: bool,
    ) {
        let mut checking = self.waits.iter_mut().filter(|(_, wait)| wait.phase == Phase::Checking);
        let found = checking.find(|(place, wait)| place.node == node && wait.check == *check);
        let Some((place, wait)) = found else { return };

        // If a required parameter is secret, only a start can tell whether the host is ready.
        let may_start = outcome.status == Status::Done
            && matches!(outcome.code, code::OK | code::NOT_CONFIGURED);
        if may_start && can_clean_up {
            wait.phase = Phase::Cleared { until: now + RELAPSE_WITHIN };
            self.effects.push_back((place.clone(), Effect::CleanUp));
            self.effects.push_back((place.clone(), Effect::Publish(None)));
            return;
        }

        let pause_max = if wait.lack == Lack::Image { PULL_PAUSE_MAX } else { PAUSE_MAX };
        let pause = (now.since(wait.since) / 4).clamp(PAUSE_MIN, pause_max);
        wait.phase = Phase::Pausing { until: now + pause };
    }

    /// Stops waiting, and clears nothing.
    pub(crate) fn end(&mut self, place: &Place) {
        if self.is_waiting(place) {
            self.effects.push_back((place.clone(), Effect::Publish(None)));
        }
        self.waits.remove(place);
    }

    /// Leaves a remote node, with its attributes, to the next connection.
    pub(crate) fn abandon(&mut self, node: &str) {
        self.waits.retain(|place, _| place.node != node);
    }

    pub(crate) fn is_waiting(&self, place: &Place) -> bool {
        self.waits.get(place).is_some_and(|wait| !matches!(wait.phase, Phase::Cleared { .. }))
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.waits
            .retain(|_, wait| !matches!(wait.phase, Phase::Cleared { until } if until <= now));
        for (place, wait) in &mut self.waits {
            if matches!(wait.phase, Phase::Pausing { until } if until <= now) {
                wait.phase = Phase::Checking;
                self.effects
                    .push_back((place.clone(), Effect::Check(Box::new(wait.check.clone()))));
            }
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = |wait: &Wait| match wait.phase {
            Phase::Pausing { until } | Phase::Cleared { until } => Some(until),
            Phase::Stopping | Phase::Checking => None,
        };
        self.waits.values().filter_map(deadline).min()
    }

    pub(crate) fn poll_effect(&mut self) -> Option<(Place, Effect)> {
        self.effects.pop_front()
    }
}

fn lack_of(operation: &Operation, outcome: &Outcome) -> Option<Lack> {
    let is_counted = operation.action == "start" || operation.interval_ms > 0;
    if !is_counted || operation.has_own_failure_policy() {
        return None;
    }
    if is_stock_replica(operation) && outcome.reason.starts_with(STOCK_PULL_FAILURE) {
        return Some(Lack::Image);
    }
    outcome.lack()
}

/// Whether this is the container of a bundle, for which the cluster has chosen the stock agent.
fn is_stock_replica(operation: &Operation) -> bool {
    let Agent { provider, name, .. } = &operation.agent;
    provider.as_deref() == Some("heartbeat")
        && Engine::named(name).is_some()
        && bundle_of(&operation.resource).is_some()
}

/// A check runs under a name of its own, so that a slow pull delays no operation of the resource. It therefore has
/// no access to the resource's secrets.
fn check_for(failed: &Operation, lack: Lack) -> Operation {
    let mut agent = failed.agent.clone();
    let mut params = failed.params.clone();
    params.retain(|(_, value)| value != crm_api::secret::MARK);

    if is_stock_replica(failed) {
        params.retain(|(name, _)| matches!(name.as_str(), "image" | "allow_pull"));
        params.push(("runtime".to_owned(), agent.name));
        agent.provider = Some(NATIVE_PROVIDER.to_owned());
        agent.name = "container".to_owned();
    }
    params.push((PARAMETER.to_owned(), lack.name().to_owned()));

    Operation {
        resource: format!("{CHECK}.{}", failed.resource),
        action: CHECK.to_owned(),
        interval_ms: 0,
        timeout_ms: failed.timeout_ms,
        start_delay_ms: 0,
        agent,
        params,
        tag: CHECK.to_owned(),
    }
}

#[cfg(test)]
mod tests;
