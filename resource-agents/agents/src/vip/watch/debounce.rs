//! Debounces link observations into a stable fault state. Pure.

use std::time::Duration;

/// How long a fault lasts before it is confirmed. If a switch fails, all nodes report the fault within
/// this time, and the address stays where it is.
const CONFIRM: Duration = Duration::from_millis(500);
/// How long a link has to work before it is trusted again. This doubles with each relapse.
const HOLD_MIN: Duration = Duration::from_secs(1);
const HOLD_MAX: Duration = Duration::from_secs(32);
/// A fault within this time after the last one has cleared is a relapse.
const RELAPSE: Duration = Duration::from_secs(10);

/// Why clients could not reach an address on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// If confirmed, the address should move away. Otherwise the fault is new or just ended: the address may
    /// stay but should not move here.
    pub is_confirmed: bool,
    /// For example "eth0 has no carrier".
    pub reason: String,
}

#[derive(Clone, Debug)]
struct Episode {
    reason: String,
    is_failing: bool,
    /// When `is_failing` last changed.
    since: Duration,
    /// Downtime accumulated before `since`, so that a flapping link is also confirmed.
    lost: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Debouncer {
    episode: Option<Episode>,
    hold: Duration,
    cleared: Option<Duration>,
    now: Duration,
}

impl Debouncer {
    /// Records the current problem, if any.
    pub(super) fn observe(&mut self, now: Duration, problem: Option<String>) {
        self.now = now;
        match (&mut self.episode, problem) {
            (None, None) => {}
            (None, Some(reason)) => {
                let is_relapse = self.cleared.is_some_and(|at| now < at + RELAPSE);
                self.hold = if is_relapse { (self.hold * 2).min(HOLD_MAX) } else { HOLD_MIN };
                let lost = Duration::ZERO;
                self.episode = Some(Episode { reason, is_failing: true, since: now, lost });
            }
            (Some(episode), Some(reason)) => {
                if !episode.is_failing {
                    (episode.is_failing, episode.since) = (true, now);
                }
                episode.reason = reason;
            }
            (Some(episode), None) if episode.is_failing => {
                episode.lost += now - episode.since;
                (episode.is_failing, episode.since) = (false, now);
            }
            (Some(episode), None) if now >= episode.since + self.hold => {
                (self.episode, self.cleared) = (None, Some(now));
            }
            (Some(_), None) => {}
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.episode.as_ref().is_some_and(|episode| episode.is_failing)
    }

    pub(super) fn fault(&self) -> Option<Fault> {
        let Episode { reason, is_failing, since, lost } = self.episode.clone()?;
        Some(Fault { is_confirmed: is_failing && lost + (self.now - since) >= CONFIRM, reason })
    }

    /// When the state changes next if the observations stay the same.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let episode = self.episode.as_ref()?;
        let wait =
            if episode.is_failing { CONFIRM.saturating_sub(episode.lost) } else { self.hold };
        Some(episode.since + wait).filter(|at| *at > self.now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state changes, in milliseconds, for a link that fails in these periods.
    fn verdicts(outages: &[(u64, u64)]) -> Vec<(u64, Option<bool>)> {
        let (mut debouncer, mut changes, mut last) = (Debouncer::default(), Vec::new(), None);
        for ms in 0..30_000 {
            let now = Duration::from_millis(ms);
            let is_edge = outages.iter().any(|(from, to)| ms == *from || ms == *to);
            if is_edge || debouncer.deadline() == Some(now) {
                let fails = outages.iter().any(|(from, to)| (*from..*to).contains(&ms));
                debouncer.observe(now, fails.then(String::new));
            }
            let verdict = debouncer.fault().map(|fault| fault.is_confirmed);
            if std::mem::replace(&mut last, verdict) != verdict {
                changes.push((ms, verdict));
            }
        }
        changes
    }

    #[test]
    fn a_lasting_fault_is_confirmed_and_clears_after_the_link_has_returned() {
        let expected = [(0, Some(false)), (500, Some(true)), (3000, Some(false)), (4000, None)];
        assert_eq!(verdicts(&[(0, 3000)]), expected);
    }

    #[test]
    fn a_glitch_is_not_confirmed_but_a_flapping_link_is() {
        assert_eq!(verdicts(&[(0, 300)]), [(0, Some(false)), (1300, None)]);
        assert_eq!(verdicts(&[(0, 300), (600, 900)])[1], (800, Some(true)));
    }

    #[test]
    fn relapses_double_the_time_until_a_link_is_trusted() {
        let changes = verdicts(&[(0, 100), (2000, 2100), (5000, 5100), (25_000, 25_100)]);
        let cleared: Vec<u64> = changes.iter().filter(|c| c.1.is_none()).map(|c| c.0).collect();
        assert_eq!(cleared, [1100, 4100, 9100, 26_100]);
    }
}
