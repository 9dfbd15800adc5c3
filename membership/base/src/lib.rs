//! Types shared by every state machine: time as data, seeded randomness, node ids, views,
//! deliveries.
//!
//! Protocols and policies in this project have no clock, socket, file or source of randomness of
//! their own. They are given an [`Instant`] with each input, and an [`Rng`] when they are created:
//! by the daemon from the real machine, by the simulator from a seed.

#![forbid(unsafe_code)]

pub mod mutant;
mod versions;

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use versions::{PROTOCOL, Versions};

/// A point on a monotonic clock, in nanoseconds from an origin that the driver chose.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Instant(pub u64);

impl Instant {
    /// The time from `earlier` to `self`, zero if `earlier` is later.
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Milliseconds from the clock's origin, rounded down.
    pub fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, rhs: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;
    fn sub(self, rhs: Instant) -> Duration {
        self.since(rhs)
    }
}

/// A cluster node's id, `nodeid` in `corosync.conf`; never 0 for a real node.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct NodeId(pub u32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies one start of a node's daemon. It grows with every start of the same node, even if the
/// clock is set back; incarnations of different nodes are unrelated.
///
/// The transport assigns it once per start and everything else receives it from there, so that all
/// parts of a daemon agree on it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// Neither the clock nor any number of restarts reaches a higher one.
    pub const MAX: Incarnation = Incarnation(1 << 62);

    /// The incarnation of a start at this time (since the epoch), following the last one that the
    /// node has stored: always larger, even if the clock was set back. Time is part of it only so
    /// that a node that has lost its state does not reuse an earlier number.
    pub fn next(self, clock: Duration) -> Incarnation {
        let micros = u64::try_from(clock.as_micros()).unwrap_or(u64::MAX).min(Self::MAX.0);
        Incarnation(micros.max(self.0.saturating_add(1)))
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// When a message may be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// As soon as its place in the order is settled.
    Agreed,
    /// Once every member is known to have received it, so that no single loss can undo it.
    Safe,
}

/// The membership as the layers above the ring see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The ring's sequence number: it grows with every new membership on every member.
    pub id: u64,
    /// The members, ascending; always contains the local node.
    pub members: Vec<NodeId>,
    /// Whether this partition may act (see the `membership-quorum` crate).
    pub quorate: bool,
    /// Whether no other set of configured nodes can have quorum without a member of this partition,
    /// now or later, by the configured votes alone. False for a partition that is quorate by other
    /// rules: one of two nodes, by an operator's decision, after other nodes were given up, or with
    /// members that only vote.
    #[serde(default)]
    pub exclusive: bool,
    /// Whether no other partition is quorate while this one is: because it is exclusive, or because
    /// it has the votes of nodes that only vote, or of a quorum device that are given up in time.
    #[serde(default)]
    pub sole: bool,
    /// Whether the votes of hosts without a daemon count here, and the absent nodes are a majority. These may
    /// have gone on without this partition, or do so later: it can run resources, but must not acknowledge
    /// changes. Only on top of Corosync.
    #[serde(default)]
    pub outnumbered: bool,
    /// The transitional members: those that moved to this view together with the local node from
    /// the previous one, ascending, including the local node. They have delivered the same messages
    /// up to here. Any other member has joined, restarted or rejoined from another view, even if it
    /// was a member of the previous view, so its state has to be compared.
    #[serde(default)]
    pub transitional_members: Vec<NodeId>,
    /// Nodes with which a ring was agreed since the previous view without being installed here.
    /// Each of them may have installed it, and so may have shared a view with the local node.
    #[serde(default)]
    pub met: Vec<NodeId>,
    /// The newest version of the [protocol between nodes](PROTOCOL) that all members can use; the
    /// same on all of them.
    #[serde(default)]
    pub version: u8,
}

/// A message delivered by the ring: all members of a view receive the same ones in the same order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    /// The sender, possibly the local node.
    pub sender: NodeId,
    /// The payload.
    pub bytes: Vec<u8>,
}

/// A small seeded generator (SplitMix64): the same seed gives the same numbers on every machine.
/// Not suitable for secrets.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// A generator that starts from `seed`.
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    /// The next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number from 0 to `limit - 1`; 0 if `limit` is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        if limit == 0 { 0 } else { self.next_u64() % limit }
    }

    /// True with a probability of `per_mille` in a thousand.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        self.below(1000) < per_mille
    }

    /// A duration between `low` and `high`, both included.
    pub fn between(&mut self, low: Duration, high: Duration) -> Duration {
        let span = u64::try_from(high.saturating_sub(low).as_nanos()).unwrap_or(u64::MAX - 1);
        low + Duration::from_nanos(self.below(span + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incarnation_is_larger_than_the_one_before_whatever_the_clock_does() {
        let before = Incarnation::default().next(Duration::from_secs(2_000_000_000));
        for clock in [0, 1, 1_000_000_000, 1_999_999_999, 2_000_000_000, 2_000_000_001, u64::MAX] {
            let next = before.next(Duration::from_secs(clock));
            assert!(next > before && next <= Incarnation::MAX, "{next} at {clock}");
        }
    }
}
