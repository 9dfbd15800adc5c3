//! Debounces planning, and decides whether a finished plan is still valid.
//!
//! Cluster events trigger a plan immediately. Configuration changes in quick succession share a plan, and so
//! do node attribute changes, with a shorter delay. A plan that is outdated when it completes is discarded,
//! but not indefinitely: a steady stream of changes would otherwise starve execution.

use std::time::Duration;

use membership_base::Instant;
use membership_base::mutant::{Mutant, mutant};

/// Debounce delay for configuration changes after a plan.
const CONFIGURATION_WAIT: Duration = Duration::from_millis(25);

/// Upper bound of that delay if planning is slow.
const CONFIGURATION_WAIT_MAX: Duration = Duration::from_millis(250);

/// Upper bound for node attribute changes. It is lower because they may determine where a resource can be
/// promoted, which users wait for.
const ATTRIBUTES_WAIT_MAX: Duration = Duration::from_millis(50);

/// Maximum time for which configuration changes alone may starve plan execution.
const STARVING: Duration = Duration::from_secs(1);

/// The trigger of a plan, least urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The configuration was changed.
    Configuration,
    /// A node attribute was changed, by an agent for instance.
    Attribute,
    /// A cluster event. Executing a plan that predates it may be unsafe.
    Event,
}

#[derive(Debug)]
pub(crate) struct PlanThrottle {
    /// The requested plan's first reason and most urgent cause.
    wanted: Option<(String, Cause)>,
    /// Start time of the plan in progress.
    planning: Option<Instant>,
    /// The cause of the last plan.
    cause: Cause,
    /// The last planning time.
    took: Duration,
    /// An event has made the plan outdated.
    outdated: bool,
    /// A change of the configuration has made the plan outdated.
    changed: bool,
    /// Start of the period in which configuration changes have outdated every plan.
    starving: Option<Instant>,
    /// End of the debounce delay for configuration changes, and for node attribute changes.
    configuration_until: Instant,
    attributes_until: Instant,
    /// Delay applied to all triggers.
    delay: Duration,
    /// Start of that delay for the requested plan.
    delayed_since: Option<Instant>,
    /// The deadline that a delayed plan is waiting for.
    timer: Option<Instant>,
}

impl PlanThrottle {
    pub(crate) fn new() -> PlanThrottle {
        PlanThrottle {
            wanted: None,
            planning: None,
            cause: Cause::Configuration,
            took: Duration::ZERO,
            outdated: false,
            changed: false,
            starving: None,
            configuration_until: Instant(0),
            attributes_until: Instant(0),
            delay: Duration::ZERO,
            delayed_since: None,
            timer: None,
        }
    }

    pub(crate) fn want(&mut self, reason: &str, cause: Cause) {
        let (_, most_urgent) = self.wanted.get_or_insert_with(|| (reason.to_owned(), cause));
        *most_urgent = cause.max(*most_urgent);
        if self.planning.is_some() {
            self.outdated |= cause == Cause::Event;
            self.changed |= cause != Cause::Event;
        }
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    /// Whether the last plan was triggered by a cluster event.
    pub(crate) fn is_for_event(&self) -> bool {
        self.cause == Cause::Event
    }

    /// The last planning time.
    pub(crate) fn took(&self) -> Duration {
        self.took
    }

    pub(crate) fn is_planning(&self) -> bool {
        self.planning.is_some()
    }

    /// The time at which a requested plan is due, unless something else blocks it.
    pub(crate) fn timer(&self) -> Option<Instant> {
        self.timer
    }

    /// Sets the delay between the first triggering event and its plan. Also applies to a plan that is already
    /// requested.
    pub(crate) fn set_delay(&mut self, delay: Duration) {
        self.delay = delay;
    }

    /// Called when something other than a delay blocks planning.
    pub(crate) fn hold(&mut self) {
        self.timer = None;
    }

    /// Called when nothing else blocks planning. Returns the reason if a plan is due now.
    pub(crate) fn begin(&mut self, now: Instant) -> Option<String> {
        self.timer = None;
        if self.planning.is_some() {
            return None;
        }
        let (_, cause) = self.wanted.as_ref()?;
        let delayed_since = *self.delayed_since.get_or_insert(now);
        let until = match cause {
            Cause::Configuration => self.configuration_until,
            Cause::Attribute => self.attributes_until,
            Cause::Event => Instant(0),
        };
        let at = until.max(delayed_since + self.delay);
        if now < at {
            self.timer = Some(at);
            return None;
        }
        self.delayed_since = None;
        self.planning = Some(now);
        (self.outdated, self.changed) = (false, false);
        let (reason, cause) = self.wanted.take()?;
        self.cause = cause;
        Some(reason)
    }

    /// Called when the plan is ready. Returns whether to execute it.
    pub(crate) fn end(&mut self, now: Instant) -> bool {
        let Some(since) = self.planning.take() else { return false };
        // Normally spend a tenth of the time on plans for changes, and never more than half.
        let took = now - since;
        self.took = took;
        self.configuration_until =
            now + CONFIGURATION_WAIT.max(took * 9).min(CONFIGURATION_WAIT_MAX.max(took));
        self.attributes_until = now + (took * 9).min(ATTRIBUTES_WAIT_MAX);
        let starves = |since| now - since >= STARVING;
        let counts = !self.outdated && (!self.changed || self.starving.is_some_and(starves));
        if !counts {
            // The next plan inherits this plan's cause.
            self.wanted.iter_mut().for_each(|(_, cause)| *cause = self.cause.max(*cause));
            self.starving.get_or_insert(now);
        } else if !self.changed {
            self.starving = None;
        }
        counts || mutant(Mutant::OutdatedPlan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    #[test]
    fn first_change_is_planned_immediately_and_later_ones_are_debounced() {
        let mut pace = PlanThrottle::new();
        pace.want("a", Cause::Configuration);
        assert_eq!(pace.begin(ms(0)).as_deref(), Some("a"));
        assert!(pace.end(ms(2)));
        for (n, reason) in ["b", "c", "d"].into_iter().enumerate() {
            pace.want(reason, Cause::Configuration);
            assert_eq!(pace.begin(ms(3 + n as u64)), None);
        }
        assert_eq!(pace.timer(), Some(ms(27)));
        pace.hold();
        assert_eq!((pace.timer(), pace.begin(ms(26))), (None, None));
        assert_eq!(pace.begin(ms(27)).as_deref(), Some("b"));
        assert_eq!(pace.timer(), None);
        assert!(pace.end(ms(127)));
        pace.want("e", Cause::Configuration);
        assert_eq!(pace.begin(ms(376)), None, "a plan takes 100 ms");
        assert_eq!(pace.begin(ms(377)).as_deref(), Some("e"));
        assert!(pace.end(ms(777)));
        pace.want("f", Cause::Configuration);
        assert_eq!(pace.begin(ms(1176)), None, "a plan takes 400 ms: as long again");
        assert_eq!(pace.begin(ms(1177)).as_deref(), Some("f"));
    }

    #[test]
    fn events_are_not_debounced_and_attributes_less_than_configuration() {
        for (cause, wait) in [(Cause::Event, 0), (Cause::Attribute, 9)] {
            let mut pace = PlanThrottle::new();
            pace.want("a", Cause::Configuration);
            assert!(pace.begin(ms(0)).is_some() && pace.end(ms(1)));
            pace.want("b", Cause::Configuration);
            pace.want("c", cause);
            if wait > 0 {
                assert_eq!((pace.begin(ms(wait)), pace.timer()), (None, Some(ms(1 + wait))));
            }
            assert_eq!(pace.begin(ms(1 + wait)).as_deref(), Some("b"));
            pace.want("d", Cause::Configuration);
            assert!(!pace.end(ms(2 + wait)), "a change made it old");
            assert_eq!(pace.begin(ms(2 + 2 * wait)).as_deref(), Some("d"), "it is as urgent");
        }
        let mut pace = PlanThrottle::new();
        pace.want("a", Cause::Event);
        assert!(pace.begin(ms(0)).is_some() && pace.end(ms(400)));
        pace.want("b", Cause::Attribute);
        assert_eq!((pace.begin(ms(449)), pace.timer()), (None, Some(ms(450))));
        assert!(pace.begin(ms(450)).is_some(), "however long plans take");
    }

    #[test]
    fn transition_delay_batches_events_into_one_plan() {
        let mut pace = PlanThrottle::new();
        pace.set_delay(Duration::from_secs(2));
        pace.want("a node is lost", Cause::Event);
        assert_eq!(pace.begin(ms(100)), None);
        pace.want("another as well", Cause::Event);
        assert_eq!((pace.begin(ms(1900)), pace.timer()), (None, Some(ms(2100))));
        assert!(pace.begin(ms(2100)).is_some());
        assert!(!pace.is_wanted());
    }

    #[test]
    fn changed_delay_applies_to_the_waiting_plan() {
        let mut pace = PlanThrottle::new();
        pace.set_delay(Duration::from_secs(3600));
        pace.want("a node is lost", Cause::Event);
        assert_eq!(pace.begin(ms(0)), None);
        pace.set_delay(Duration::from_secs(1));
        assert_eq!((pace.begin(ms(500)), pace.timer()), (None, Some(ms(1000))));
        pace.set_delay(Duration::ZERO);
        assert!(pace.begin(ms(600)).is_some());
    }

    /// Runs 10 ms plans with a change during each, until one is executed; returns that time.
    fn under_changes(pace: &mut PlanThrottle, from: u64, cause: Cause) -> Option<u64> {
        let mut now = from;
        while now < from + 5000 {
            pace.want("a change", Cause::Configuration);
            now += 100;
            assert!(pace.begin(ms(now)).is_some());
            pace.want("another", cause);
            now += 10;
            if pace.end(ms(now)) {
                return Some(now);
            }
        }
        None
    }

    #[test]
    fn configuration_changes_do_not_starve_execution() {
        let mut pace = PlanThrottle::new();
        let first = under_changes(&mut pace, 0, Cause::Configuration).expect("one is carried out");
        assert!((1000..1300).contains(&first), "{first}");
        assert!(pace.is_wanted(), "it did not go by the last change");
        let next = under_changes(&mut pace, first, Cause::Configuration);
        assert_eq!(next, Some(first + 110), "while they go on");
        assert_eq!(under_changes(&mut PlanThrottle::new(), 0, Cause::Event), None);
    }
}
