//! Prepares hosts for the services of applications that may fail over to them: pulls the images, and creates the
//! networks. The readiness checks determine which services those are.
//!
//! Each host does one preparation at a time, and repeats it, because images get pruned.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::container::APPLICATION;
use cib_model::not_ready::CHECK;
use crm_executor::Operation;
use crm_readiness::{Check, CheckId, Requirement};
use membership_base::Instant;

/// Prefix of the resource names and tags of preparations, which no configured resource can have.
const PREFIX: &str = "#prepare-";
const TIMEOUT: Duration = Duration::from_secs(1800);
const REPEAT_AFTER: Duration = Duration::from_secs(300);
/// The pause after a failure doubles between these limits. Registries limit the rate of requests.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(600);

pub(crate) fn is_preparation(operation: &Operation) -> bool {
    operation.tag.starts_with(PREFIX)
}

struct Entry {
    /// A remote node, or `None` for this one.
    host: Option<String>,
    operation: Operation,
    due: Instant,
    /// The pause after the next failure.
    retry: Duration,
    is_prepared: bool,
}

/// The state machine. Drain [`Preparations::poll_effect`] after each call.
#[derive(Default)]
pub(crate) struct Preparations {
    entries: BTreeMap<CheckId, Entry>,
    /// For each busy host: its preparation, and when to give up on the result. A lost connection reports none.
    running: BTreeMap<Option<String>, (CheckId, Instant)>,
    effects: VecDeque<(Option<String>, Operation)>,
}

/// The host and the operation for a check, if it is about an application's service.
fn preparation(requirement: &Requirement) -> Option<(Option<String>, Operation)> {
    match requirement {
        Requirement::Remote { node, requirement } => {
            Some((Some(node.clone()), preparation(requirement)?.1))
        }
        Requirement::Valid { agent, resource, params }
            if params.iter().any(|(name, _)| name == APPLICATION) =>
        {
            if agent.name != "container"
                || agent.provider.as_deref() != Some(crm_executor::environment::NATIVE_PROVIDER)
            {
                return None;
            }

            let timeout_ms = TIMEOUT.as_secs() * 1000;
            let mut params = params.clone();
            params.push(("CRM_meta_timeout".to_owned(), timeout_ms.to_string()));
            params.push(("name".to_owned(), resource.clone()));
            let tag = format!("{PREFIX}{resource}");
            let operation = Operation {
                resource: tag.clone(),
                action: CHECK.to_owned(),
                interval_ms: 0,
                timeout_ms,
                start_delay_ms: 0,
                agent: agent.clone(),
                params,
                tag,
            };
            Some((None, operation))
        }
        _ => None,
    }
}

impl Preparations {
    /// Call with each new list of this node's readiness checks.
    pub(crate) fn set_checks(&mut self, now: Instant, checks: &[Check]) {
        let mut known = std::mem::take(&mut self.entries);
        for check in checks {
            let Some((host, operation)) = preparation(&check.requirement) else { continue };
            let new = Entry { host, operation, due: now, retry: RETRY_MIN, is_prepared: false };
            let id = Check { is_conclusive: true, ..check.clone() }.id();
            self.entries.entry(id).or_insert(known.remove(&id).unwrap_or(new));
        }
        self.handle_timeout(now);
    }

    /// Returns whether the host has just become ready for a service.
    pub(crate) fn ended(
        &mut self,
        now: Instant,
        host: Option<String>,
        has_succeeded: bool,
    ) -> bool {
        let entry = self.running.remove(&host).and_then(|(id, _)| self.entries.get_mut(&id));
        let mut is_new = false;

        if let Some(entry) = entry {
            is_new = has_succeeded && !entry.is_prepared;
            entry.is_prepared = has_succeeded;
            if has_succeeded {
                entry.due = now + REPEAT_AFTER;
                entry.retry = RETRY_MIN;
            } else {
                entry.due = now + entry.retry;
                entry.retry = (entry.retry * 2).min(RETRY_MAX);
            }
        }
        self.handle_timeout(now);
        is_new
    }

    /// Call when the connection to a remote node has ended.
    pub(crate) fn abandon(&mut self, now: Instant, node: &str) {
        self.ended(now, Some(node.to_owned()), false);
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.running.retain(|_, (_, until)| *until > now);
        for (id, entry) in &self.entries {
            if entry.due <= now && !self.running.contains_key(&entry.host) {
                self.running.insert(entry.host.clone(), (*id, now + TIMEOUT + RETRY_MAX));
                self.effects.push_back((entry.host.clone(), entry.operation.clone()));
            }
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let waiting = self.entries.values().filter(|entry| !self.running.contains_key(&entry.host));
        waiting.map(|entry| entry.due).chain(self.running.values().map(|(_, until)| *until)).min()
    }

    /// An operation to execute, with its remote node.
    pub(crate) fn poll_effect(&mut self) -> Option<(Option<String>, Operation)> {
        self.effects.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use crm_executor::Agent;

    use super::*;

    fn check(resource: &str, parameter: &str) -> Check {
        let agent = Agent {
            class: "ocf".to_owned(),
            provider: Some("systole".to_owned()),
            name: "container".to_owned(),
        };
        let params = vec![(parameter.to_owned(), "shop".to_owned())];
        Check::conclusive(Requirement::Valid { agent, resource: resource.to_owned(), params })
    }

    fn begun(machine: &mut Preparations) -> usize {
        std::iter::from_fn(|| machine.poll_effect()).count()
    }

    #[test]
    fn services_are_prepared_one_at_a_time_and_failures_are_retried_with_backoff() {
        let mut machine = Preparations::default();
        let start = Instant::default();
        let checks = [check("a", APPLICATION), check("b", APPLICATION), check("other", "image")];

        machine.set_checks(start, &checks);
        assert_eq!(begun(&mut machine), 1);
        assert!(machine.ended(start, None, true));
        assert_eq!(begun(&mut machine), 1);
        assert!(!machine.ended(start, None, false));

        machine.set_checks(start, &checks);
        assert_eq!(begun(&mut machine), 0);
        assert_eq!(machine.poll_timeout(), Some(start + RETRY_MIN));

        machine.handle_timeout(start + RETRY_MIN);
        assert_eq!(begun(&mut machine), 1);
        machine.ended(start + RETRY_MIN, None, false);
        assert_eq!(machine.poll_timeout(), Some(start + RETRY_MIN * 3));
    }
}
