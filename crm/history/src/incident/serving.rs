//! Notices outages in which no operation fails: an address without a carrier, or a primary that cannot commit.
//!
//! They are recorded as results of the action [`SERVE`], which earlier releases can store and display too.

use std::collections::BTreeMap;

use super::{Failure, Operation};

/// The action of an [`Operation`] that fails when clients lose a running service, and succeeds when it is back.
pub const SERVE: &str = "serve";
/// The code of such a failure if some clients may still be served: `OCF_DEGRADED`.
pub const PARTLY_SERVED: i32 = 190;
/// Commits pause for less than this when a standby is stopped on purpose.
const PAUSE_MAX_MS: u64 = 1000;
/// Maximum number of services that are watched.
const WATCHED_MAX: usize = 10_000;

/// What the cluster has learned about a service on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// A primary accepts commits.
    Commits,
    /// A server is not a working primary, for this reason. That is an outage only if it was one before.
    NotPrimary(String),
    /// A primary's commits wait, for this reason.
    Waits(String),
    /// A primary refuses the agent's new connections or commits slowly, for this reason. It may still serve some clients.
    Impaired(String),
    /// Clients cannot reach an active address, for this reason.
    Unreachable(String),
    Reachable,
    /// The cluster or an operator has asked for a stop, a demotion or a restart.
    Withdrawn,
}

#[derive(Clone)]
enum State {
    Committing,
    Waiting {
        since_ms: u64,
        reason: String,
    },
    Down {
        is_primary: bool,
    },
    /// A primary serves some clients, or some of the time.
    Impaired,
    /// The primary's next outage is planned.
    Withdrawn,
}

/// A resource and a node.
type Place = (String, String);

#[derive(Default)]
pub(super) struct Watch(BTreeMap<Place, State>);

impl Watch {
    /// Returns the beginning or end of an outage, if the finding is one.
    pub(super) fn note(&mut self, at_ms: u64, place: Place, finding: Finding) -> Option<Operation> {
        let mut event = None;
        let next = match (self.0.remove(&place), finding) {
            (Some(State::Down { is_primary }), Finding::Commits | Finding::Reachable) => {
                event = Some(result(&place, is_primary));
                is_primary.then_some(State::Committing)
            }
            (Some(State::Impaired), Finding::Commits) => {
                event = Some(result(&place, true));
                Some(State::Committing)
            }
            // The start or promotion elsewhere ends the outage.
            (Some(State::Down { .. } | State::Impaired), Finding::Withdrawn) => None,
            (Some(State::Withdrawn), Finding::NotPrimary(_)) => None,
            (Some(_), Finding::Withdrawn) => Some(State::Withdrawn),
            (None | Some(State::Waiting { .. }), Finding::Commits) => Some(State::Committing),
            (Some(State::Committing), Finding::Waits(reason)) => {
                Some(State::Waiting { since_ms: at_ms, reason })
            }
            (Some(State::Committing | State::Waiting { .. }), Finding::NotPrimary(reason)) => {
                event = Some(outage(&place, true, reason));
                Some(State::Down { is_primary: true })
            }
            (
                Some(State::Committing | State::Waiting { .. } | State::Down { is_primary: true }),
                Finding::Impaired(reason),
            ) => {
                let failure = Some(Failure { code: PARTLY_SERVED, timed_out: false, reason });
                event = Some(Operation { failure, ..result(&place, true) });
                Some(State::Impaired)
            }
            (None, Finding::Unreachable(reason)) => {
                event = Some(outage(&place, false, reason));
                Some(State::Down { is_primary: false })
            }
            (unchanged, _) => unchanged,
        };

        if let Some(state) = next
            && self.0.len() < WATCHED_MAX
        {
            self.0.insert(place, state);
        }
        event
    }

    /// The waits that have become outages.
    pub(super) fn overdue(&mut self, at_ms: u64) -> Vec<Operation> {
        let mut events = Vec::new();
        for (place, state) in &mut self.0 {
            let State::Waiting { since_ms, reason } = state else { continue };
            let ran_ms = at_ms.saturating_sub(*since_ms);
            if ran_ms >= PAUSE_MAX_MS {
                events.push(Operation { ran_ms, ..outage(place, true, reason.clone()) });
                *state = State::Down { is_primary: true };
            }
        }
        events
    }

    pub(super) fn has_timer(&self) -> bool {
        self.0.values().any(|state| matches!(state, State::Waiting { .. }))
    }

    /// The loss of a node is recorded by itself, and its primary may return as a standby.
    pub(super) fn forget(&mut self, node: &str) {
        self.0.retain(|(_, host), _| host != node);
    }
}

fn result(place: &Place, is_primary: bool) -> Operation {
    let (resource, node) = place.clone();
    let action = SERVE.to_owned();
    Operation {
        node,
        resource,
        action,
        instance: is_primary,
        promoted: is_primary,
        ..Operation::default()
    }
}

fn outage(place: &Place, is_primary: bool, reason: String) -> Operation {
    let failure = Failure { code: 1, timed_out: false, reason };
    Operation { failure: Some(failure), ..result(place, is_primary) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The events for findings that are 600 ms apart.
    fn events(findings: &str) -> String {
        let mut watch = Watch::default();
        let mut events = Vec::new();
        for (at_ms, word) in (0..).step_by(600).zip(findings.split(' ')) {
            events.extend(watch.overdue(at_ms));
            let finding = match word {
                "commits" => Finding::Commits,
                "standby" => Finding::NotPrimary(String::new()),
                "waits" => Finding::Waits(String::new()),
                "unreachable" => Finding::Unreachable(String::new()),
                "reachable" => Finding::Reachable,
                "withdrawn" => Finding::Withdrawn,
                _ => panic!("{word}"),
            };
            events.extend(watch.note(at_ms, Place::default(), finding));
        }
        let words = events.iter().map(|op| if op.failure.is_some() { "down" } else { "up" });
        words.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_outage_has_one_beginning_and_one_end() {
        assert_eq!(events("commits standby standby waits commits commits"), "down up");
        assert_eq!(events("commits waits waits waits commits"), "down up");
        assert_eq!(events("reachable unreachable unreachable reachable"), "down up");
        assert_eq!(events("unreachable withdrawn reachable"), "down");
    }

    #[test]
    fn planned_work_is_no_outage() {
        assert_eq!(events("standby waits waits waits commits"), "");
        assert_eq!(events("commits waits commits"), "");
        assert_eq!(events("commits withdrawn commits waits waits waits standby commits"), "");
        assert_eq!(events("commits withdrawn standby commits standby"), "down");
    }
}
