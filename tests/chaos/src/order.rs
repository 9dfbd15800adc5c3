//! Invariants on the order of the agents' actions: constraints, notifications and unfencing.

use crate::faults::{FRONT, PROMOTED, ROLES};
use crate::ledger::{Entry, Evidence, Tenure, What, time};

impl Evidence {
    /// Invariant 9: `FRONT` starts only where a promotion has finished, and is stopped before the
    /// demotion begins.
    pub fn dependent_runs_within_promotion(&self) -> Vec<String> {
        let (tenures, _) = self.tenures(&[FRONT, PROMOTED]);
        let is_active = |resource: &str, entry: &Entry| {
            let covers = |tenure: &Tenure| (tenure.from_us..tenure.to_us()).contains(&entry.at_us);
            tenures.iter().any(|t| t.resource == resource && t.host == entry.host && covers(t))
        };
        self.violations(|entry| match &entry.what {
            What::Start { resource, .. } if resource == FRONT && !is_active(PROMOTED, entry) => {
                Some(format!(
                    "invariant 9: {FRONT} starts on {}, which is not promoted",
                    entry.host
                ))
            }
            What::Call { action, .. } if action == "demote" && is_active(FRONT, entry) => Some(
                format!("invariant 9: {} is demoted while {FRONT} is active there", entry.host),
            ),
            _ => None,
        })
    }

    /// Invariant 9: an instance is notified of its promotion, after its start or last demotion.
    pub fn promotions_are_announced(&self) -> Vec<String> {
        self.violations(|entry| {
            matches!(&entry.what, What::Start { resource, .. } if resource == PROMOTED)
                .then_some(())?;
            let is_announced = self.last_before(entry.at_us, |earlier| match &earlier.what {
                _ if earlier.host != entry.host => None,
                What::Call { action, .. } if action == "pre-promote" => Some(true),
                What::Start { resource, .. } if resource == ROLES => Some(false),
                What::Stop { resource, .. } if resource == PROMOTED => Some(false),
                _ => None,
            });
            (is_announced != Some(true))
                .then(|| format!("invariant 9: {} is promoted without a notification", entry.host))
        })
    }

    /// Invariant 9: no resource starts on a host that has never been unfenced, or that has booted since it
    /// was cut off from the storage. A host that is being fenced may still execute earlier requests.
    pub fn only_unfenced_hosts_start_resources(&self) -> Vec<String> {
        self.violations(|entry| {
            let What::Start { resource, .. } = &entry.what else { return None };
            let is_wrong = self.access(&entry.host, entry.at_us).is_none_or(|(since_us, on)| {
                !on && self.has_booted(&entry.host, since_us..entry.at_us)
            });
            is_wrong.then(|| {
                format!("invariant 9: {resource} starts on {}, which is not unfenced", entry.host)
            })
        })
    }

    /// Whether a host has access to the storage at the end.
    pub fn is_unfenced(&self, host: &str) -> bool {
        self.access(host, u64::MAX).is_some_and(|(_, on)| on)
    }

    /// Invariant 10: no process of an action is still running after the next call of its agent.
    pub fn no_action_outlives_its_call(&self) -> Vec<String> {
        self.violations(|entry| {
            let What::Late { resource, action } = &entry.what else { return None };
            Some(format!(
                "invariant 10: a child process finishes the {action} of {resource} on {} after \
                 the next call of the agent",
                entry.host
            ))
        })
    }

    /// The time and the new state of the last switch of a host's storage access.
    fn access(&self, host: &str, before_us: u64) -> Option<(u64, bool)> {
        self.last_before(before_us, |entry| match &entry.what {
            What::Fabric { target, on } if target == host => Some((entry.at_us, *on)),
            _ => None,
        })
    }

    fn last_before<T>(&self, at_us: u64, select: impl Fn(&Entry) -> Option<T>) -> Option<T> {
        let earlier = self.entries.iter().filter(|entry| entry.at_us < at_us);
        let selected = earlier.filter_map(|entry| Some((entry.at_us, select(entry)?)));
        selected.max_by_key(|(at_us, _)| *at_us).map(|(_, value)| value)
    }

    fn violations(&self, check: impl Fn(&Entry) -> Option<String>) -> Vec<String> {
        let dated = |entry: &Entry| Some(format!("{} {}", time(entry.at_us), check(entry)?));
        self.entries.iter().filter_map(dated).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::{Power, read};

    /// One line per second, on node1 unless it names another host.
    fn evidence(lines: &[&str]) -> Evidence {
        let line = |(second, line): (u64, &&str)| {
            let (host, line) = line.split_once(": ").unwrap_or(("node1", line));
            format!("{second}.000000 {host} boot {line}\n")
        };
        let ledger: String = (1..).zip(lines).map(line).collect();
        Evidence { entries: read(&ledger).unwrap(), ..Evidence::default() }
    }

    const PROMOTE: &str = "start roles.promoted v0";
    const DEMOTED: &str = "stop roles.promoted v0";

    #[test]
    fn the_dependent_runs_only_between_promotion_and_demotion() {
        let (start, stop, demote) = ("start front v0", "stop front v0", "call roles demote");
        for (lines, violations) in [
            (&[PROMOTE, start, stop, demote, DEMOTED][..], 0),
            (&[start, PROMOTE], 1),
            (&[PROMOTE, "node2: start front v0"], 1),
            (&[PROMOTE, DEMOTED, start], 1),
            (&[PROMOTE, start, demote, stop], 1),
        ] {
            let found = evidence(lines).dependent_runs_within_promotion();
            assert_eq!(found.len(), violations, "{lines:?}: {found:?}");
        }
    }

    #[test]
    fn each_promotion_needs_its_own_notification() {
        let (start, notify) = ("start roles v0", "call roles pre-promote");
        for (lines, violations) in [
            (&[start, notify, PROMOTE][..], 0),
            (&[notify, start, PROMOTE], 1),
            (&[start, "node2: call roles pre-promote", PROMOTE], 1),
            (&[start, notify, PROMOTE, DEMOTED, PROMOTE], 1),
        ] {
            let found = evidence(lines).promotions_are_announced();
            assert_eq!(found.len(), violations, "{lines:?}: {found:?}");
        }
    }

    #[test]
    fn a_fenced_host_is_unfenced_before_it_starts_a_resource() {
        let (on, off, start) = ("fabric node1 on", "fabric node1 off", "start alpha v0");
        for (lines, boots, violations) in [
            (&[on, start][..], false, 0),
            (&["fabric node2 on", start], false, 1),
            (&[on, off, start], false, 0),
            (&[on, off, start], true, 1),
            (&[on, off, on, start], true, 0),
        ] {
            let mut evidence = evidence(lines);
            let boot = Power { at_us: 2_500_000, host: "node1".into(), on: true, by_device: true };
            evidence.power.extend(boots.then_some(boot));
            let found = evidence.only_unfenced_hosts_start_resources();
            assert_eq!(found.len(), violations, "{lines:?}: {found:?}");
        }
        assert!(evidence(&[off, on]).is_unfenced("node1"));
        assert!(!evidence(&[on, off]).is_unfenced("node1"));
    }

    #[test]
    fn a_late_child_is_a_violation() {
        let found = evidence(&["late alpha start"]).no_action_outlives_its_call();
        assert!(matches!(&found[..], [text] if text.contains("start of alpha on node1")));
    }
}
