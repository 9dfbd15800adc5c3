//! What the node has derived from the CIB's configuration, and when it must derive it again.
//!
//! Building the model of a large configuration is slow, so the settings of monitors are read on
//! first use and then cached. Rules can also change their results without any change of the
//! configuration, because they may depend on the time or on node attributes.
//!
//! Invariants:
//! - All cached settings are dropped together, whenever the configuration changes or is reapplied.
//! - Only reapplying the whole configuration postpones the next evaluation of time-dependent rules.
//!   Otherwise, frequent small changes could postpone it forever.

use std::time::Duration;

use cib_model::monitor_retries::Retries;
use membership_base::Instant;

use super::timeouts::Timeouts;

/// Re-evaluation interval for time-dependent rules.
const RULES_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ConfigCache {
    was_applied: bool,
    monitor_timeouts: Option<Timeouts>,
    monitor_retries: Option<Retries>,
    /// See [`cib_model::Fencing::has_rules`].
    devices_have_rules: bool,
    /// `None` if no rule depends on the time.
    reapply_at: Option<Instant>,
}

impl ConfigCache {
    /// Call each time the whole configuration is applied.
    pub(super) fn reset(&mut self, devices_have_rules: bool) {
        *self = ConfigCache { was_applied: true, devices_have_rules, ..ConfigCache::default() };
    }

    /// Call after each change of the configuration.
    pub(super) fn invalidate(&mut self) {
        self.monitor_timeouts = None;
        self.monitor_retries = None;
    }

    /// Whether this daemon has applied the configuration at least once.
    pub(super) fn was_applied(&self) -> bool {
        self.was_applied
    }

    /// Whether a change of node attributes can change the fence devices.
    pub(super) fn devices_have_rules(&self) -> bool {
        self.devices_have_rules
    }

    /// Starts or stops the timer for time-dependent rules. A running timer keeps its deadline.
    pub(super) fn set_depends_on_time(&mut self, now: Instant, depends_on_time: bool) {
        if !depends_on_time {
            self.reapply_at = None;
        } else if self.reapply_at.is_none() {
            self.reapply_at = Some(now + RULES_EVERY);
        }
    }

    /// When the configuration must be reapplied, because the result of a rule may have changed.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.reapply_at
    }

    /// The timeouts of monitors. Calls `read` unless they are cached.
    pub(super) fn monitor_timeouts(&mut self, read: impl FnOnce() -> Timeouts) -> &Timeouts {
        self.monitor_timeouts.get_or_insert_with(read)
    }

    /// The retries of monitors. Calls `read` unless they are cached.
    pub(super) fn monitor_retries(&mut self, read: impl FnOnce() -> Retries) -> &Retries {
        self.monitor_retries.get_or_insert_with(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads_retries(cache: &mut ConfigCache) -> bool {
        let mut has_read = false;
        cache.monitor_retries(|| {
            has_read = true;
            Retries::default()
        });
        has_read
    }

    #[test]
    fn settings_are_cached_until_the_configuration_changes() {
        let mut cache = ConfigCache::default();
        assert!(reads_retries(&mut cache));
        assert!(!reads_retries(&mut cache));

        cache.invalidate();
        assert!(reads_retries(&mut cache));

        cache.reset(false);
        assert!(reads_retries(&mut cache));
    }

    #[test]
    fn small_changes_do_not_postpone_rule_evaluation() {
        let start = Instant(0);
        let later = start + RULES_EVERY / 2;
        let mut cache = ConfigCache::default();
        cache.set_depends_on_time(start, true);

        cache.invalidate();
        cache.set_depends_on_time(later, true);
        assert_eq!(cache.deadline(), Some(start + RULES_EVERY));

        cache.reset(false);
        cache.set_depends_on_time(later, true);
        assert_eq!(cache.deadline(), Some(later + RULES_EVERY));

        cache.set_depends_on_time(later, false);
        assert_eq!(cache.deadline(), None);
    }
}
