//! The one rule for which side of an even split should go on.
//!
//! Each plan states what is at stake: where every service could run, and where it does. Any member can then compare two
//! sides. The result is only a preference: quorum and fencing keep the sides apart, whatever they believe.
//!
//! Invariant: a side that the operator prefers yields only if it can run nothing, or lacks data.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A set of cluster nodes, by their positions in [`Stakes::nodes`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeSet(u64);

impl NodeSet {
    /// A cluster has far fewer members than a set holds. Any further node is in none.
    pub fn insert(&mut self, position: usize) {
        let bit = u32::try_from(position).ok().and_then(|shift| 1_u64.checked_shl(shift));
        self.0 |= bit.unwrap_or(0);
    }

    pub fn contains(self, position: usize) -> bool {
        let mut single = NodeSet::default();
        single.insert(position);
        self.meets(single)
    }

    #[must_use]
    pub fn and(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & other.0)
    }

    fn meets(self, other: NodeSet) -> bool {
        self.0 & other.0 != 0
    }
}

/// What a service means for a split.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stake {
    /// The id of its primitive, if it serves through a promoted instance. It may then need data that a side lacks.
    pub promotable: Option<String>,
    /// The nodes that may run it, or be promoted.
    pub hosts: NodeSet,
    /// The nodes that serve it once the plan is complete. None, if any instance will do.
    pub serving: NodeSet,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stakes {
    /// The cluster nodes, each with the sum of its resources' priorities.
    pub nodes: Vec<(String, i32)>,
    /// With the number of services that are alike.
    pub services: BTreeMap<Stake, u32>,
    /// `priority-fencing-delay` is set.
    pub has_priority_delay: bool,
}

/// Why one side of a split should yield to the other, the strongest reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YieldReason {
    /// It may run no service, as in standby.
    RunsNothing,
    /// It lacks the data of more promotable services.
    LacksData,
    LowerPriority,
    /// It could run fewer services.
    RunsLess,
    /// It serves less, so more would have to move to it.
    Idle,
}

impl YieldReason {
    /// Whether this reason counts even against a preference of the operator.
    pub fn overrules_operator(self) -> bool {
        matches!(self, YieldReason::RunsNothing | YieldReason::LacksData)
    }
}

impl Stakes {
    /// Whether `side` should ask the witness to prefer `rival`. If neither asks, the witness uses its tie-breaker.
    ///
    /// `has_tie_breaker` says that the operator has chosen that. For `has_data`, see [`Stakes::reason_to_yield`].
    pub fn should_yield_vote(
        &self,
        side: &[&str],
        rival: &[&str],
        has_tie_breaker: bool,
        has_data: impl Fn(&str, &[&str], &[&str]) -> bool,
    ) -> bool {
        // The witness prefers the larger side anyway.
        if side.len() != rival.len() {
            return false;
        }

        match self.reason_to_yield(side, rival, has_data) {
            None => false,
            Some(reason) if reason.overrules_operator() => true,
            Some(YieldReason::LowerPriority) if self.has_priority_delay => true,
            Some(_) => !has_tie_breaker,
        }
    }

    /// Why `side` should lose to `rival`; `None` if it is as good.
    ///
    /// `has_data` is asked whether some nodes have the data of a promotable service. Its last argument has those of them
    /// that may be promoted, and may be empty.
    pub fn reason_to_yield(
        &self,
        side: &[&str],
        rival: &[&str],
        has_data: impl Fn(&str, &[&str], &[&str]) -> bool,
    ) -> Option<YieldReason> {
        let own = self.scores(side, &has_data);
        let theirs = self.scores(rival, &has_data);

        for ((reason, own), (_, theirs)) in own.into_iter().zip(theirs) {
            match own.cmp(&theirs) {
                Ordering::Less => return Some(reason),
                Ordering::Greater => return None,
                Ordering::Equal => {}
            }
        }
        None
    }

    /// Scores a side by each criterion, the most important first. Each score is paired with the
    /// reason to yield that applies to the side with the lower score.
    fn scores(
        &self,
        names: &[&str],
        has_data: &impl Fn(&str, &[&str], &[&str]) -> bool,
    ) -> [(YieldReason, i64); 5] {
        let mut side = NodeSet::default();
        let mut priority = 0;
        for (position, (name, own_priority)) in self.nodes.iter().enumerate() {
            if names.contains(&name.as_str()) {
                side.insert(position);
                priority += i64::from(*own_priority);
            }
        }

        let mut with_data = 0;
        let mut runnable = 0;
        let mut served = 0;
        for (stake, count) in &self.services {
            let count = i64::from(*count);
            if stake.serving.meets(side) {
                served += count;
            }

            let hosts = self.names_in(stake.hosts.and(side));
            if stake.promotable.as_ref().is_none_or(|id| has_data(id, names, &hosts)) {
                with_data += count;
                if !hosts.is_empty() {
                    runnable += count;
                }
            }
        }

        [
            (YieldReason::RunsNothing, i64::from(runnable > 0)),
            (YieldReason::LacksData, with_data),
            (YieldReason::LowerPriority, priority),
            (YieldReason::RunsLess, runnable),
            (YieldReason::Idle, served),
        ]
    }

    fn names_in(&self, set: NodeSet) -> Vec<&str> {
        let all = self.nodes.iter().enumerate();
        all.filter(|(position, _)| set.contains(*position)).map(|(_, (name, _))| &**name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NORTH: &[&str] = &["a", "b"];
    const SOUTH: &[&str] = &["c", "d"];

    /// Each service has its hosts and its serving nodes, as letters. One called `db` is promotable.
    fn stakes(services: &[(&str, &str, &str)], priorities: [i32; 4]) -> Stakes {
        let set = |letters: &str| {
            let mut set = NodeSet::default();
            letters.bytes().for_each(|letter| set.insert(usize::from(letter - b'a')));
            set
        };
        let stake = |(id, hosts, serving): &(&str, &str, &str)| {
            let promotable = (*id == "db").then(|| "db".to_owned());
            (Stake { promotable, hosts: set(hosts), serving: set(serving) }, 1)
        };
        let nodes = ["a", "b", "c", "d"].map(String::from).into_iter().zip(priorities).collect();
        Stakes { nodes, services: services.iter().map(stake).collect(), has_priority_delay: false }
    }

    /// Only `holder` has the data.
    fn verdicts(stakes: &Stakes, holder: &str) -> [Option<YieldReason>; 2] {
        let has_data = |_: &str, _: &[&str], hosts: &[&str]| hosts.contains(&holder);
        [
            stakes.reason_to_yield(NORTH, SOUTH, has_data),
            stakes.reason_to_yield(SOUTH, NORTH, has_data),
        ]
    }

    #[test]
    fn data_outweighs_other_services_and_their_priority() {
        let services = [("db", "abcd", "c"), ("web", "ab", "a"), ("mail", "abcd", "b")];
        assert_eq!(
            verdicts(&stakes(&services, [9, 9, 0, 0]), "c"),
            [Some(YieldReason::LacksData), None]
        );
    }

    #[test]
    fn of_sides_that_could_both_serve_priority_decides_and_then_who_serves() {
        let services = [("web", "abcd", "c"), ("mail", "abcd", "d"), ("dns", "abcd", "a")];
        assert_eq!(
            verdicts(&stakes(&services, [5, 0, 2, 2]), ""),
            [None, Some(YieldReason::LowerPriority)]
        );
        assert_eq!(verdicts(&stakes(&services, [0; 4]), ""), [Some(YieldReason::Idle), None]);
        assert_eq!(verdicts(&stakes(&services[1..], [0; 4]), ""), [None, None]);
    }

    /// Whether north and south yield, while all nodes have all data.
    fn yielding(stakes: &Stakes, has_tie_breaker: bool) -> [bool; 2] {
        [(NORTH, SOUTH), (SOUTH, NORTH)].map(|(side, rival)| {
            stakes.should_yield_vote(side, rival, has_tie_breaker, |_, _, _| true)
        })
    }

    #[test]
    fn a_pinned_job_decides_only_if_the_operator_has_no_preference() {
        for job in ["job", "db"] {
            let services = [("vip", "abcd", "a"), (job, "c", "c")];
            let plain = stakes(&services, [0; 4]);
            assert_eq!(yielding(&plain, false), [true, false], "{job}");
            assert_eq!(yielding(&plain, true), [false, false], "{job}");

            let mut important = stakes(&services, [100, 0, 0, 0]);
            assert_eq!(yielding(&important, false), [false, true], "{job}");
            assert_eq!(yielding(&important, true), [false, false], "{job}");

            important.has_priority_delay = true;
            assert_eq!(yielding(&important, true), [false, true], "{job}");
        }
    }

    #[test]
    fn standby_and_missing_data_overrule_the_operator() {
        let in_standby = stakes(&[("web", "cd", "c")], [0; 4]);
        assert_eq!(yielding(&in_standby, true), [true, false]);

        let mut outdated = stakes(&[("db", "abcd", "c"), ("vip", "abcd", "a")], [100, 0, 0, 0]);
        outdated.has_priority_delay = true;
        assert!(outdated.should_yield_vote(NORTH, SOUTH, true, |_, side, _| side == SOUTH));
    }

    #[test]
    fn a_side_in_standby_loses_to_any_other() {
        let services = [("web", "d", "d")];
        assert_eq!(
            verdicts(&stakes(&services, [0; 4]), ""),
            [Some(YieldReason::RunsNothing), None]
        );
    }
}
