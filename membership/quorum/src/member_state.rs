//! The quorum state that members exchange during view formation.

use std::collections::{BTreeMap, BTreeSet};

use membership_base::NodeId;

/// One member's quorum state.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberState {
    /// Whether the member must wait for all nodes when it is alone.
    pub(crate) waiting: bool,
    pub(crate) quorate: bool,
    /// The member has announced that it is leaving, so its votes are not counted.
    pub(crate) leaves: bool,
    pub(crate) expected: u32,
    /// The last quorate ring known to the member.
    pub(crate) ring: u64,
    /// The expected nodes: all former members except those that have since left cleanly.
    pub(crate) nodes: BTreeSet<NodeId>,
}

impl MemberState {
    /// Encodes the state for members that have the same `nodes` configured.
    pub(crate) fn encode<'a>(&self, nodes: impl Iterator<Item = &'a NodeId>) -> Vec<u8> {
        let flags =
            u8::from(self.waiting) | u8::from(self.quorate) << 1 | u8::from(self.leaves) << 2;
        // One bit per node, because attachments must be short.
        let mut bits: Vec<u8> = Vec::new();
        for (at, _) in nodes.enumerate().filter(|&(_, node)| self.nodes.contains(node)) {
            bits.resize(at / 8 + 1, 0);
            bits[at / 8] |= 1 << (at % 8);
        }
        [&[flags][..], &self.expected.to_le_bytes(), &self.ring.to_le_bytes(), &bits].concat()
    }

    pub(crate) fn decode<'a>(
        bytes: &[u8],
        nodes: impl Iterator<Item = &'a NodeId>,
    ) -> Option<MemberState> {
        let (flags, rest) = bytes.split_first()?;
        let (expected, rest) = rest.split_first_chunk::<4>()?;
        let (ring, bits) = rest.split_first_chunk::<8>()?;
        let has = |at: usize| bits.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 != 0);
        let nodes = nodes.enumerate().filter(|(at, _)| has(*at)).map(|(_, node)| *node);
        Some(MemberState {
            waiting: flags & 1 != 0,
            quorate: flags & 2 != 0,
            leaves: flags & 4 != 0,
            expected: u32::from_le_bytes(*expected),
            ring: u64::from_le_bytes(*ring),
            nodes: nodes.collect(),
        })
    }

    /// The members whose expected votes are authoritative.
    pub(crate) fn informed(
        told: &BTreeMap<NodeId, MemberState>,
        downscale: bool,
    ) -> Vec<&MemberState> {
        // A node that was absent does not know which nodes have left or rejoined since.
        let last = told.values().map(|known| known.ring).max();
        let recent = told.values().filter(|known| !downscale || Some(known.ring) == last);
        let recent: Vec<&MemberState> = recent.collect();
        // Members that were quorate know about lowered expected votes and operator decisions;
        // others do not.
        let quorate = recent.iter().any(|known| known.quorate);
        recent.into_iter().filter(|known| known.quorate || !quorate).collect()
    }

    /// Sets the expected nodes to `members` plus those that the informed members expect.
    pub(crate) fn learn(&mut self, informed: &[&MemberState], members: &[NodeId]) {
        self.ring = informed.iter().map(|known| known.ring).max().unwrap_or(self.ring);
        let nodes = informed.iter().flat_map(|known| &known.nodes).chain(members);
        self.nodes = nodes.copied().collect();
    }
}
