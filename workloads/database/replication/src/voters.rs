//! The primary's choice of voters, and the order in which the record and the server are updated.
//!
//! To add a voter or require fewer copies, the record is updated first. To remove a voter or require more
//! copies, the server is updated first, and the record only once all earlier commits have the new copies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Durability, Link, Policy, Quorum, Record, Reports, election};

/// Grace period for a voter with a running instance that is disconnected, or lags unless the durability is strict.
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
    /// Until this time, a replication process may still release commits under an earlier quorum.
    AwaitsTime(Duration),
    /// All commits under earlier quorums are before this offset.
    At(u64),
}

/// The state of a running primary.
pub(crate) struct Observed<'a> {
    pub(crate) flushed: u64,
    pub(crate) enforced: &'a Quorum,
    pub(crate) links: &'a BTreeMap<String, Link>,
    /// See [`Report::lagging`](crate::Report::lagging).
    pub(crate) lagging: &'a BTreeSet<String>,
    pub(crate) has_job: bool,
    /// The nodes in other sites than the primary's.
    pub(crate) distant: &'a BTreeSet<String>,
    pub(crate) abandoned: &'a BTreeSet<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Voters {
    unhealthy_since: BTreeMap<String, Duration>,
    barrier: Barrier,
    /// The quorum that the barrier applies to.
    enforced: Quorum,
    /// See [`Report::spares`](crate::Report::spares).
    pub(crate) spares: BTreeSet<String>,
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
            self.enforced = server.enforced.clone();
            self.barrier = Barrier::Unknown;
        }

        let wanted = self.wanted(now, policy, record, reports, server);
        let recorded = &record.quorum;
        let is_async = policy.durability == Durability::Async;

        // 1. Weaken the record, so that it holds for the commits under both quorums.
        let interim = interim_quorum(recorded, &wanted);
        if interim != *recorded || is_async != record.is_async {
            return Step::Write { quorum: interim, is_async };
        }

        // 2. Change the server.
        if !server.enforced.acts_like(&wanted) {
            self.barrier = Barrier::Unknown;
            return Step::Enforce(wanted);
        }
        if wanted == *recorded {
            return Step::Done;
        }

        // 3. Find the offset at which the commits under earlier quorums end.
        let Barrier::At(offset) = self.barrier else {
            return self.advance_barrier(now, recorded, server);
        };

        // 4. Strengthen the record, once those commits satisfy the new quorum too.
        let links = wanted.voters.iter().filter_map(|node| server.links.get(node));
        let copies = links.filter(|link| link.flushed >= offset).count();
        if copies < wanted.copies as usize {
            return Step::Wait;
        }
        Step::Write { quorum: wanted, is_async }
    }

    fn advance_barrier(&mut self, now: Duration, recorded: &Quorum, server: &Observed<'_>) -> Step {
        match self.barrier {
            // The server already waits for standbys, so its checkpointer is not involved.
            Barrier::Unknown if recorded.copies > 0 => {
                self.barrier = Barrier::AwaitsTime(now + RELOAD_TIME);
            }
            Barrier::Unknown if !server.has_job => {
                self.barrier = Barrier::AwaitsCheckpoint;
                return Step::Checkpoint;
            }
            Barrier::AwaitsTime(end) if now >= end => self.barrier = Barrier::At(server.flushed),
            _ => {}
        }
        Step::Wait
    }

    /// The quorum that suits the standbys' state. Any choice is safe, because of the order in [`Voters::step`].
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
                Durability::Degrade => link.has_caught_up && !server.lagging.contains(node),
                Durability::Strict => link.has_caught_up || recorded.contains(node),
            })
        };
        self.unhealthy_since.retain(|node, _| recorded.contains(node) && !is_healthy(node));

        // A lost host's connection stays open for a while, but its report disappears immediately.
        let mut voters = BTreeSet::new();
        let may_vote = |node: &&String| **node != record.primary && policy.members.may_vote(node);
        for node in reports.keys().filter(may_vote) {
            if policy.durability == Durability::Degrade && reports[node].is_leaving {
                continue;
            }
            if is_healthy(node) {
                voters.insert(node.clone());
            } else if recorded.contains(node) {
                let since = *self.unhealthy_since.entry(node.clone()).or_insert(now);
                if now < since + GRACE {
                    voters.insert(node.clone());
                }
            }
        }

        // An election would wait for a voter that is impaired, or that streams before its report says so. Such a
        // standby only votes while commits need it.
        let is_sound = |node: &String| {
            reports.get(node).is_some_and(|report| {
                let has_reported = election::vouches(record, reports, node)
                    && report.position >= Some(record.floor);
                !report.is_impaired && (recorded.contains(node) || has_reported)
            })
        };
        let usable = voters.iter().filter(|node| is_sound(node) && is_healthy(node)).count();
        if usable >= policy.copies as usize {
            voters.retain(is_sound);
        }

        self.spares.clear();
        if policy.durability != Durability::Async {
            self.spares = needless_neighbours(&voters, policy.copies, recorded, server.distant);
            voters.retain(|node| !self.spares.contains(node));
            self.spares.retain(is_healthy);
        }

        let before = record.attainable_copies(&record.primary, server.abandoned);
        let copies = policy.copies_with(voters.len(), before);
        if voters.len() < copies as usize {
            // Commits block until any of them returns.
            voters.extend(recorded.iter().cloned());
        }
        Quorum { voters, copies }
    }
}

/// The voters in the primary's own site with which a commit could do without another site. A commit takes any `copies`
/// voters, so fewer than that many may be local. Recorded ones stay first.
fn needless_neighbours(
    voters: &BTreeSet<String>,
    copies: u32,
    recorded: &BTreeSet<String>,
    distant: &BTreeSet<String>,
) -> BTreeSet<String> {
    let (far, mut near): (Vec<&String>, Vec<&String>) =
        voters.iter().partition(|node| distant.contains(*node));
    if far.is_empty() {
        return BTreeSet::new();
    }

    near.sort_by_key(|node| !recorded.contains(*node));
    near.into_iter().skip((copies as usize).saturating_sub(far.len())).cloned().collect()
}

/// A quorum that every commit under either `recorded` or `wanted` satisfies.
fn interim_quorum(recorded: &Quorum, wanted: &Quorum) -> Quorum {
    // With zero required copies the voters guarantee nothing, so they can change immediately.
    if wanted.copies == 0 {
        return wanted.clone();
    }
    Quorum { voters: &recorded.voters | &wanted.voters, copies: recorded.copies.min(wanted.copies) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Members, Position, Rejoin, Report};

    fn strict_policy() -> Policy {
        Policy {
            id: "db".to_owned(),
            initial_primary: None,
            adopts: true,
            instances: 3,
            durability: Durability::Strict,
            copies: 1,
            max_lag: 0,
            rejoin: Rejoin::Rewind,
            restart_within: Duration::MAX,
            response_timeout: Duration::MAX,
            members: Members::default(),
            follows_outside: false,
            resigned_timeline: None,
            lowest_timeline: 0,
            has_poolers: false,
        }
    }

    /// The voters of the primary `a`, when `c` has just connected and reports this position.
    fn voters_with(recorded: &str, position: Option<Position>) -> String {
        let record = "format=1 serial=5 system=s timeline=3 primary=a floor=2:0/64 copies=1";
        let record: Record = format!("{record} voters={recorded}").parse().unwrap();

        let report = |position| Report { system: Some("s".into()), position, ..Report::default() };
        let mut reports = Reports::from([("c".to_owned(), report(position))]);
        for node in &record.quorum.voters {
            reports.insert(node.clone(), report(Some(Position { timeline: 3, offset: 200 })));
        }

        let link = Link { flushed: 200, has_caught_up: true };
        let nobody = BTreeSet::new();
        let server = Observed {
            flushed: 200,
            enforced: &record.quorum,
            links: &reports.keys().map(|node| (node.clone(), link)).collect(),
            lagging: &nobody,
            has_job: false,
            distant: &nobody,
            abandoned: &nobody,
        };

        let policy = strict_policy();
        let wanted = Voters::default().wanted(Duration::ZERO, &policy, &record, &reports, &server);
        wanted.voters.into_iter().collect()
    }

    #[test]
    fn a_standby_votes_once_an_election_could_count_it() {
        assert_eq!(voters_with("b", None), "b");
        assert_eq!(voters_with("b", Some(Position { timeline: 2, offset: 50 })), "b");
        assert_eq!(voters_with("b", Some(Position { timeline: 3, offset: 150 })), "bc");
    }

    #[test]
    fn blocked_commits_do_not_wait_for_a_report() {
        assert_eq!(voters_with("", None), "c");
    }
}
