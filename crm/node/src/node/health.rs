//! The DC's periodic checks of the health, for alert agents. They need the scheduler, so the driver runs them.

use std::time::Duration;

use crm_alerts::Findings;
use crm_procedures::Facts;
use membership_base::Instant;

use super::Node;

/// A problem is reported when it is found twice, so one that an ordinary recovery ends is not reported.
const INTERVAL: Duration = Duration::from_secs(45);
/// The least pause after a check, as a multiple of its duration. The checks thus get 2 % of one processor.
const REST: u32 = 49;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HealthChecks {
    Due(Instant),
    /// There is at most one check at a time.
    RunningSince(Instant),
}

impl Default for HealthChecks {
    fn default() -> HealthChecks {
        HealthChecks::Due(Instant::default() + INTERVAL)
    }
}

impl HealthChecks {
    fn end(&mut self, now: Instant) {
        if let HealthChecks::RunningSince(began) = *self {
            *self = HealthChecks::Due(now + INTERVAL.max(now.since(began) * REST));
        }
    }
}

impl Node {
    /// The facts for a check, if one is due. The driver adds the membership, and must answer with
    /// [`Input::HealthChecked`](crate::Input).
    pub fn begin_health_check(&mut self, now: Instant) -> Option<Facts> {
        if !matches!(self.health_checks, HealthChecks::Due(at) if at <= now) {
            return None;
        }
        self.health_checks = HealthChecks::Due(now + INTERVAL);

        // The known problems outlast an election, which this node may win again.
        let dc = self.controller.dc()?;
        if dc != self.setup.local || !self.alerts.reports_problems() {
            // Otherwise a recurrence of an already reported problem would be missed.
            self.alerts.clear_problems();
            return None;
        }

        self.health_checks = HealthChecks::RunningSince(now);
        Some(self.facts_for_health(now))
    }

    pub(super) fn health_checked(&mut self, now: Instant, findings: Option<Findings>) {
        self.health_checks.end(now);
        if let Some(findings) = findings {
            self.alerts.found(self.wall_ms(now), findings);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_check_postpones_the_next_one() {
        let pause = |took_s: u64| {
            let ended = Instant::default() + Duration::from_secs(took_s);
            let mut checks = HealthChecks::RunningSince(Instant::default());
            checks.end(ended);
            let HealthChecks::Due(at) = checks else { panic!("{checks:?}") };
            at.since(ended).as_secs()
        };
        assert_eq!([0, 2].map(pause), [45, 98]);
    }
}
