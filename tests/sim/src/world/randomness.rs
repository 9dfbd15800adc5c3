//! The random source, which text scenarios disable.

use std::time::Duration;

use membership_base::Rng;

/// A source of random decisions. When disabled, durations are constant and no random events occur.
pub(super) struct Luck {
    rng: Rng,
    steady: bool,
}

impl Luck {
    pub(super) fn of(seed: u64) -> Luck {
        Luck { rng: Rng::new(seed), steady: false }
    }

    /// Disables randomness from now on.
    pub(super) fn hold(&mut self) {
        self.steady = true;
    }

    /// A number below `limit`.
    pub(super) fn below(&mut self, limit: u64) -> u64 {
        if self.steady { 0 } else { self.rng.below(limit) }
    }

    /// Whether something with this probability happens now.
    pub(super) fn chance(&mut self, per_mille: u64) -> bool {
        !self.steady && self.rng.chance(per_mille)
    }

    /// A duration between `low` and `high`.
    pub(super) fn between(&mut self, low: Duration, high: Duration) -> Duration {
        if self.steady { (low + high) / 2 } else { self.rng.between(low, high) }
    }
}
