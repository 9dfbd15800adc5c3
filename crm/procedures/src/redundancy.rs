//! Compares a cluster's redundancy at two points in time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The quantity that is counted for a node, service or database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Measure {
    /// 1 for a node that is online.
    Online,
    Running,
    Promoted,
    /// Instances with a promotion score: replicating agents set it once they have caught up.
    Promotable,
    /// Standbys of a database that are streaming and could take over.
    Standbys,
}

/// Counts by name. Deleted and disabled resources are absent, and are not compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redundancy(BTreeMap<Measure, BTreeMap<String, usize>>);

impl Redundancy {
    pub fn add(&mut self, measure: Measure, name: &str, count: usize) {
        *self.0.entry(measure).or_default().entry(name.to_owned()).or_default() += count;
    }

    /// Describes the first count that is lower in `now`.
    pub(crate) fn missing_in(&self, now: &Redundancy) -> Option<String> {
        self.first_loss(now, |_, _, _| true)
    }

    /// Describes the first node, or service unless `only_nodes`, that is down in `now`.
    pub fn outage_in(&self, now: &Redundancy, only_nodes: bool) -> Option<String> {
        self.first_loss(now, |measure, _, left| match measure {
            Measure::Online => true,
            Measure::Running | Measure::Promoted => left == 0 && !only_nodes,
            Measure::Promotable | Measure::Standbys => false,
        })
    }

    /// Describes the first of the selected services that is down in `now`.
    pub(crate) fn service_down_in(
        &self,
        now: &Redundancy,
        is_selected: impl Fn(&str) -> bool,
    ) -> Option<String> {
        self.first_loss(now, |measure, name, left| {
            matches!(measure, Measure::Running | Measure::Promoted)
                && left == 0
                && is_selected(name)
        })
    }

    /// The number of a service's running instances.
    pub(crate) fn running(&self, name: &str) -> usize {
        self.0.get(&Measure::Running).and_then(|counts| counts.get(name)).copied().unwrap_or(0)
    }

    fn first_loss(
        &self,
        now: &Redundancy,
        matters: impl Fn(Measure, &str, usize) -> bool,
    ) -> Option<String> {
        let mut all =
            self.0.iter().flat_map(|(measure, counts)| counts.iter().map(move |c| (*measure, c)));
        all.find_map(|(measure, (name, before))| {
            let left = *now.0.get(&measure)?.get(name)?;
            (left < *before && matters(measure, name, left)).then(|| match measure {
                Measure::Online => format!("{name} is not online"),
                Measure::Running if left == 0 => format!("{name} is not running"),
                Measure::Running => format!("{name} has {left} of {before} instances"),
                Measure::Promoted => format!("{name} has {left} of {before} promoted instances"),
                Measure::Promotable => {
                    format!("{name} has {left} of {before} promotable instances")
                }
                Measure::Standbys => {
                    format!("{name} has {left} of {before} standbys that could take over")
                }
            })
        })
    }
}
