//! The agreement of two nodes on which of them loses a split.
//!
//! The DC proposes what the [stakes](crm_graph::Stakes) suggest, and both nodes acknowledge that. A split can come between any two of these
//! messages. So a node yields as soon as it hears of it, and relies on anything only once the other has acknowledged it.
//!
//! Invariant: while one node has [`Turn::First`], the other has [`Turn::Last`].

use crm_graph::{Turn, Yielding};
use membership_base::{NodeId, View};

/// The node that yields, if any.
pub(crate) type Proposal = Option<(NodeId, Yielding)>;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Precedence {
    /// `None` unless this node was last together with one other node.
    turn: Option<Turn>,
    latest: Proposal,
    /// The number of proposals in this view.
    count: u32,
}

impl Precedence {
    /// The agreement outlasts the view if this node is left alone.
    pub(crate) fn enter(&mut self, view: &View, nodes: usize) {
        self.count = 0;
        if view.members.len() == 1 {
            return;
        }

        if nodes != 2 {
            *self = Precedence::default();
        } else if self.turn != Some(Turn::Last) {
            // The other daemon may have restarted, and forgotten its promise.
            self.turn = Some(Turn::Usual);
        }
    }

    pub(crate) fn is_negotiable(&self, view: &View) -> bool {
        self.turn.is_some() && view.members.len() == 2
    }

    /// Returns the number with which to acknowledge the proposal.
    pub(crate) fn proposed(&mut self, local: NodeId, proposal: Proposal) -> u32 {
        if proposal == Some((local, Yielding::Unable)) {
            self.turn = Some(Turn::Last);
        } else if self.turn == Some(Turn::First) {
            self.turn = Some(Turn::Usual);
        }
        self.latest = proposal;
        self.count = self.count.wrapping_add(1);
        self.count
    }

    /// The other node has acknowledged a proposal.
    pub(crate) fn acknowledged(&mut self, local: NodeId, number: u32) {
        if number != self.count {
            return;
        }
        self.turn = Some(match self.latest {
            Some((node, Yielding::Unable)) if node == local => Turn::Last,
            Some((_, Yielding::Unable)) => Turn::First,
            None => Turn::Usual,
        });
    }

    /// For a daemon that was restarted during a race, and has forgotten its turn.
    pub(crate) fn go_last(&mut self) {
        self.turn = Some(Turn::Last);
    }

    pub(crate) fn turn(&self) -> Option<Turn> {
        self.turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

    #[derive(Clone, Copy)]
    enum Sent {
        Proposal(Proposal),
        Acknowledgement(usize, u32),
    }

    /// Tries every order of deliveries and further proposals. A split may follow any of them.
    fn explore(nodes: [(Precedence, usize); 2], ring: &[Sent], proposals: u32) {
        let turns = nodes.map(|(node, _)| node.turn.unwrap());
        assert!(!turns.contains(&Turn::First) || turns.contains(&Turn::Last), "{turns:?}");
        if nodes.iter().all(|(_, delivered)| *delivered == ring.len()) {
            assert_eq!(turns.contains(&Turn::First), nodes[0].0.latest.is_some());
            assert_eq!(turns == [Turn::Usual; 2], nodes[0].0.latest.is_none());
        }

        for index in 0..2 {
            let mut nodes = nodes;
            let mut ring = ring.to_vec();
            let (node, delivered) = &mut nodes[index];
            match ring.get(*delivered).copied() {
                None => continue,
                Some(Sent::Proposal(proposal)) => {
                    ring.push(Sent::Acknowledgement(index, node.proposed(NODES[index], proposal)))
                }
                Some(Sent::Acknowledgement(by, number)) if by != index => {
                    node.acknowledged(NODES[index], number)
                }
                Some(Sent::Acknowledgement(..)) => {}
            }
            *delivered += 1;
            explore(nodes, &ring, proposals);
        }

        if proposals > 0 {
            for node in [None, Some(NODES[0]), Some(NODES[1])] {
                let proposal = Sent::Proposal(node.map(|node| (node, Yielding::Unable)));
                explore(nodes, &[ring, &[proposal]].concat(), proposals - 1);
            }
        }
    }

    #[test]
    fn a_node_goes_first_only_while_the_other_goes_last() {
        let start = Precedence { turn: Some(Turn::Usual), ..Precedence::default() };
        explore([(start, 0); 2], &[], 2);
    }
}
