//! The primary's choice of voters, and the order in which the record and the server are updated.
//!
//! To add a voter or require fewer copies, the record is updated first. To remove a voter or require more
//! copies, the server is updated first, and the record only once all earlier commits have the new copies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Durability, Link, Policy, Quorum, Record, Reports};

/// Grace period for a voter with a running instance that is disconnected, or lags under `async`.
const GRACE: Duration = Duration::from_secs(2);
/// Time allowed for the server's replication processes to reload a setting.
const RELOAD_TIME: Duration = Duration::from_millis(100);

/// The next step towards the desired quorum.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Write { quorum: Quorum, is_async: bool },
    Enforce(Quorum),
    Checkpoint,
    Wait,
    Done,
}

/// Separates the commits under an earlier quorum from those under the enforced one.
#[derive(Clone, Copy, Debug, Default)]
enum Barrier {
    #[default]
    Unknown,
    /// A server only begins to wait for standbys once its checkpointer has read the setting.
    AwaitsCheckpoint,
    AwaitsTime(Duration),
    /// All commits under earlier quorums are before this offset.
    At(u64),
}

/// The state of a running primary.
pub(crate) struct Observed<'a> {
    pub(crate) flushed: u64,
    pub(crate) enforced: &'a Quorum,
    pub(crate) links: &'a BTreeMap<String, Link>,
    pub(crate) has_job: bool,
}

#[derive(Default)]
pub(crate) struct Voters {
    unhealthy_since: BTreeMap<String, Duration>,
    barrier: Barrier,
    /// The quorum that the barrier applies to.
    enforced: Quorum,
}

impl Voters {
    pub(crate) fn checkpoint_ended(&mut self, succeeded: bool) {
        if matches!(self.barrier, Barrier::AwaitsCheckpoint) {
            self.barrier =
                if succeeded { Barrier::AwaitsTime(Duration::ZERO) } else { Barrier::Unknown };
        }
    }

    pub(crate) fn step(
        &mut self,
        now: Duration,
        policy: &Policy,
        record: &Record,
        reports: &Reports,
        server: &Observed<'_>,
    ) -> Step {
        if self.enforced != *server.enforced {
            (self.enforced, self.barrier) = (server.enforced.clone(), Barrier::Unknown);
        }
        let wanted = self.wanted(now, policy, record, reports, server);
        let (recorded, is_async) = (&record.quorum, policy.durability == Durability::Async);
        let weaker = Quorum {
            voters: &recorded.voters | &wanted.voters,
            copies: recorded.copies.min(wanted.copies),
        };
        // With zero required copies the voters guarantee nothing, so they can change immediately.
        let weaker = if wanted.copies == 0 { wanted.clone() } else { weaker };
        if weaker != *recorded || is_async != record.is_async {
            return Step::Write { quorum: weaker, is_async };
        }
        if !server.enforced.acts_like(&wanted) {
            self.barrier = Barrier::Unknown;
            return Step::Enforce(wanted);
        }
        if wanted == *recorded {
            return Step::Done;
        }
        match self.barrier {
            Barrier::Unknown if recorded.copies > 0 => {
                self.barrier = Barrier::AwaitsTime(now + RELOAD_TIME);
            }
            Barrier::Unknown if !server.has_job => {
                self.barrier = Barrier::AwaitsCheckpoint;
                return Step::Checkpoint;
            }
            Barrier::AwaitsTime(end) if now >= end => self.barrier = Barrier::At(server.flushed),
            Barrier::At(offset) => {
                let links = wanted.voters.iter().filter_map(|node| server.links.get(node));
                if links.filter(|link| link.flushed >= offset).count() >= wanted.copies as usize {
                    return Step::Write { quorum: wanted, is_async };
                }
            }
            _ => {}
        }
        Step::Wait
    }

    fn wanted(
        &mut self,
        now: Duration,
        policy: &Policy,
        record: &Record,
        reports: &Reports,
        server: &Observed<'_>,
    ) -> Quorum {
        let recorded = &record.quorum.voters;
        let is_healthy = |node: &String| {
            server.links.get(node).is_some_and(|link| match policy.durability {
                Durability::Async => server.flushed.saturating_sub(link.flushed) <= policy.max_lag,
                _ => link.has_caught_up || recorded.contains(node),
            })
        };
        self.unhealthy_since.retain(|node, _| recorded.contains(node) && !is_healthy(node));
        // A lost host's connection stays open for a while, but its report disappears immediately.
        let mut voters = BTreeSet::new();
        for node in reports.keys().filter(|node| **node != record.primary) {
            let mut is_tolerated = || {
                let since = *self.unhealthy_since.entry(node.clone()).or_insert(now);
                now < since + GRACE
            };
            if is_healthy(node) || (recorded.contains(node) && is_tolerated()) {
                voters.insert(node.clone());
            }
        }
        let copies = policy.copies_with(voters.len(), record.quorum.copies);
        if voters.len() < copies as usize {
            // Commits block until any of them returns.
            voters.extend(recorded.iter().cloned());
        }
        Quorum { voters, copies }
    }
}
