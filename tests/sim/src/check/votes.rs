//! Reference model of which partitions may be quorate, independent of the quorum crate.

use std::collections::{BTreeMap, BTreeSet};

use membership_base::{NodeId, View};
use membership_quorum::{Rules, TieBreaker};

use super::Checker;

/// Tracks the nodes that have left cleanly.
#[derive(Default)]
pub(super) struct Farewells {
    /// Each host's knowledge of departures.
    known: BTreeMap<NodeId, Known>,
    /// The same for each host's previous daemon.
    before_restart: BTreeMap<NodeId, Known>,
    /// Hosts whose daemon has announced its departure and may still be a member.
    leaving: BTreeSet<NodeId>,
}

struct Known {
    /// The last quorate view that the host knows of.
    view: u64,
    /// Nodes that had left and not returned by that view, or have left since.
    left: BTreeSet<NodeId>,
}

impl Farewells {
    /// Resets a host's knowledge when its daemon restarts.
    pub(super) fn forget(&mut self, host: NodeId) {
        self.before_restart.extend(self.known.remove_entry(&host));
        self.leaving.remove(&host);
    }

    /// Merges the knowledge of those members of a view that know the latest quorate view.
    fn known_in(&self, view: &View) -> Known {
        let known = view.members.iter().filter_map(|member| self.known.get(member));
        let known: Vec<&Known> = known.filter(|known| known.view <= view.id).collect();
        let last = known.iter().map(|known| known.view).max().unwrap_or(0);
        let valid = known.iter().filter(|known| known.view == last);
        Known { view: last, left: valid.flat_map(|known| &known.left).copied().collect() }
    }
}

/// Sums the votes of the nodes that satisfy `counts`.
fn votes_of(rules: &Rules, counts: impl Fn(&NodeId) -> bool) -> u32 {
    rules.votes.iter().filter(|&(node, _)| counts(node)).map(|(_, votes)| votes).sum()
}

/// Whether these members have more than half of the votes that are expected without the nodes that have
/// `left`, or half of them and the tie breaker.
fn is_majority(rules: &Rules, members: &[NodeId], left: &BTreeSet<NodeId>) -> bool {
    let votes = 2 * votes_of(rules, |node| members.contains(node));
    let expected = votes_of(rules, |node| !left.contains(node)).max(rules.expected_votes);
    let holder = match &rules.tie_breaker {
        None => None,
        Some(TieBreaker::Lowest) => rules.votes.keys().next(),
        Some(TieBreaker::Highest) => rules.votes.keys().next_back(),
        Some(TieBreaker::List(list)) => list.first(),
    };
    let breaks_tie = holder.is_some_and(|holder| members.contains(holder));
    votes > expected || (votes == expected && (breaks_tie || rules.two_node))
}

impl Checker {
    pub(super) fn invariant_quorate_views_hold_a_majority(&mut self, view: &View) {
        let Some(rules) = self.rules.as_ref().filter(|_| view.quorate) else { return };
        let members = &view.members;
        if let Some(device) = &rules.device {
            let votes = 2 * votes_of(rules, |node| members.contains(node));
            let may = votes + 2 * device.votes > votes_of(rules, |_| true) + device.votes;
            return self.require(may, || {
                format!("invariant 3: {members:?} are quorate without a majority of all votes")
            });
        }
        // With `last_man_standing` a minority may be quorate; its uniqueness is checked separately.
        if rules.last_man_standing.is_some() {
            return;
        }
        let left = self.farewells.known_in(view).left;
        // Members that are leaving or have just returned count in both the present and the expected votes, or
        // in neither.
        let rest: Vec<NodeId> = members.iter().filter(|m| !left.contains(*m)).copied().collect();
        let gone: BTreeSet<NodeId> =
            left.iter().filter(|node| !members.contains(node)).copied().collect();
        let may = is_majority(rules, &rest, &left) || is_majority(rules, members, &gone);
        self.require(may, || {
            format!("invariant 3: {members:?} are quorate without a majority of the votes")
        });
    }

    /// The last node continues after a restart of its daemon, with the quorum that it had.
    pub fn resumes(&mut self, host: NodeId) {
        let known = self.farewells.before_restart.remove_entry(&host);
        self.farewells.known.extend(known);
    }

    /// A host's daemon announces its departure.
    pub fn leaves(&mut self, host: NodeId) {
        self.farewells.leaving.insert(host);
    }

    /// A host is notified that a node is leaving cleanly.
    pub fn farewell(&mut self, host: NodeId, node: NodeId) {
        if let Some(known) = self.farewells.known.get_mut(&host) {
            known.left.insert(node);
        }
    }

    /// A host has joined the ring of this view. All members are expected from now on, unless they are
    /// leaving.
    pub fn joined(&mut self, host: NodeId, view: &View) {
        let Known { view: last, mut left } = self.farewells.known_in(view);
        let leaving = &self.farewells.leaving;
        left.retain(|node| !view.members.contains(node));
        left.extend(view.members.iter().filter(|node| leaving.contains(*node)));
        let last = if view.quorate { view.id } else { last };
        self.farewells.known.insert(host, Known { view: last, left });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Drives the checker through a sequence of quorate views.
    struct Run(Checker, u64);

    impl Run {
        /// Forms a cluster of five nodes with a minimum of two expected votes.
        fn begin() -> Run {
            let rules = Rules {
                enabled: true,
                me: NodeId(1),
                votes: (1..=5).map(|n| (NodeId(n), 1)).collect(),
                votes_only: [].into(),
                expected_votes: 2,
                two_node: false,
                wait_for_all: true,
                tie_breaker: None,
                last_man_standing: None,
                allow_downscale: true,
                device: None,
            };
            let mut run = Run(Checker::new(rules), 0);
            assert!(run.may_be_quorate(&[1, 2, 3, 4, 5]));
            run
        }

        fn may_be_quorate(&mut self, members: &[u32]) -> bool {
            self.1 += 1;
            let members: Vec<NodeId> = members.iter().copied().map(NodeId).collect();
            let view = View { id: self.1, members, quorate: true, ..View::default() };
            self.0.votes(&view);
            for host in &view.members {
                self.0.joined(*host, &view);
            }
            self.0.violation.is_none()
        }

        fn leaves(&mut self, node: u32, told: &[u32]) {
            told.iter().for_each(|host| self.0.farewell(NodeId(*host), NodeId(node)));
        }
    }

    #[test]
    fn expected_votes_include_lost_nodes_but_not_departed_ones() {
        assert!(!Run::begin().may_be_quorate(&[1, 2]), "nodes 3 to 5 are lost");

        let mut run = Run::begin();
        run.leaves(5, &[1, 2, 3, 4]);
        run.leaves(4, &[1, 2, 3]);
        assert!(run.may_be_quorate(&[1, 2, 3]));
        run.leaves(3, &[1, 2]);
        assert!(run.may_be_quorate(&[1, 2]));
        run.leaves(2, &[1]);
        assert!(!run.may_be_quorate(&[1]), "two votes are always expected");
    }

    #[test]
    fn a_rejoined_node_is_expected_by_members_that_saw_it_rejoin() {
        let mut run = Run::begin();
        run.leaves(5, &[1, 2, 3, 4]);
        run.leaves(4, &[1, 2, 3]);
        assert!(run.may_be_quorate(&[1, 2, 3, 5]));
        assert!(!run.may_be_quorate(&[1, 2]), "two of four");
    }
}
