//! Types shared by all state machines: time, seeded randomness, node ids, views and deliveries.
//!
//! Protocols and policies in this project never access a clock, socket, file or random source. They receive
//! an [`Instant`] with each input and an [`Rng`] at construction. The daemon supplies real ones; the
//! simulator derives them from a seed.

#![forbid(unsafe_code)]

pub mod mutant;
pub mod timers;
mod versions;

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use versions::{Feature, PROTOCOL, Versions};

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

/// Identifies one start of a node's daemon. Increases with every start of that node, even if the clock is set
/// back. Incarnations of different nodes are unrelated.
///
/// The transport assigns it once per start and passes it to all other components, so they agree on it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// Upper bound, unreachable by the clock or by any number of restarts.
    pub const MAX: Incarnation = Incarnation(1 << 62);

    /// The next incarnation after the stored one, for a start at `clock` (since the epoch). Always larger,
    /// even if the clock was set back. The time is only used so that a node that lost its state does not
    /// reuse a number.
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

/// Delivery guarantee of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// Delivered as soon as its position in the total order is fixed.
    Agreed,
    /// Delivered once every member is known to have received it, so no single failure can lose it.
    Safe,
}

/// The membership as the layers above the ring see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Ring sequence number; increases with every new membership on every member.
    pub id: u64,
    /// The members, ascending; always contains the local node.
    pub members: Vec<NodeId>,
    /// Whether this partition may act (see the `membership-quorum` crate).
    pub quorate: bool,
    /// Whether this partition intersects every possible quorum, now or later, by the configured votes alone.
    /// False if it is quorate by another rule: `two_node`, an operator override, lowered expected votes after
    /// node losses, or vote-only members.
    #[serde(default)]
    pub exclusive: bool,
    /// Whether this is the only quorate partition: it is either exclusive, or holds the votes of vote-only
    /// nodes or of a quorum device whose votes expire in time.
    #[serde(default)]
    pub sole: bool,
    /// Whether this partition counts votes from hosts without a daemon while the absent nodes form a
    /// majority. That majority may have proceeded on its own, or may later, so this partition can run
    /// resources but must not acknowledge changes. Only applies on top of Corosync.
    #[serde(default)]
    pub outnumbered: bool,
    /// The transitional members: those that moved to this view together with the local node from
    /// the previous one, ascending, including the local node. They have delivered the same messages
    /// up to here. Any other member has joined, restarted or rejoined from another view, even if it
    /// was a member of the previous view, so its state has to be compared.
    #[serde(default)]
    pub transitional_members: Vec<NodeId>,
    /// Nodes with which a ring was committed since the previous view but not installed locally. Any of them
    /// may have installed it, and so may have shared a view with the local node.
    #[serde(default)]
    pub met: Vec<NodeId>,
    /// The highest [cluster protocol](PROTOCOL) version that all members support; identical on all members.
    #[serde(default)]
    pub version: u8,
}

impl View {
    /// Whether all members have the feature. If not, they all use its fallback.
    pub fn supports(&self, feature: Feature) -> bool {
        self.version >= feature.since
    }
}

/// A message delivered by the ring: all members of a view receive the same ones in the same order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    /// The sender, possibly the local node.
    pub sender: NodeId,
    pub bytes: Vec<u8>,
}

/// A small seeded generator (SplitMix64): the same seed gives the same numbers on every machine.
/// Not suitable for secrets.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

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
    fn incarnation_increases_regardless_of_clock() {
        let before = Incarnation::default().next(Duration::from_secs(2_000_000_000));
        for clock in [0, 1, 1_000_000_000, 1_999_999_999, 2_000_000_000, 2_000_000_001, u64::MAX] {
            let next = before.next(Duration::from_secs(clock));
            assert!(next > before && next <= Incarnation::MAX, "{next} at {clock}");
        }
    }
}
