//! Tells the rule for splits, `crm_graph::Stakes`, whether a side has the data of a promotable service.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;
use crm_service::Survival;

use crate::replicated::{Replicated, Reports};
use crate::{Workloads, edit};

/// The id prefix of the constraints with which DRBD's fence handler keeps an outdated copy from being promoted.
pub const DRBD_FENCE_PREFIX: &str = "drbd-fence-by-handler";

/// What is known about the copies of replicated data. The members and the forecast both judge by this.
pub struct DataLocations<'a> {
    pub workloads: Workloads,
    pub cib: &'a Doc,
    /// By the id of a service.
    pub reports: &'a BTreeMap<String, Reports>,
}

impl DataLocations<'_> {
    /// Whether the nodes of `side` have the data to continue the service `id` by themselves.
    ///
    /// `hosts` are those of them that may be promoted, and one of those needs the data. If there is none, the data may be
    /// on any node of the side: a ban by the operator does not make data missing.
    pub fn has_data(&self, id: &str, side: &[&str], hosts: &[&str]) -> bool {
        if hosts.is_empty() && self.has_drbd_fence(id) {
            return false;
        }

        // Of a promotable service that belongs to no workload, nothing else is known that speaks against a side.
        let services = self.workloads.services(self.cib);
        let Some((_, workload)) = services.into_iter().find(|(known, _)| *known == id) else {
            return true;
        };

        let reports = self.reports.get(id).cloned().unwrap_or_default();
        let running: BTreeSet<String> = reports.keys().cloned().collect();
        let service = Replicated { id: id.to_owned(), running, reports, ..Replicated::default() };
        let survivors =
            side.iter().copied().filter(|node| service.running.contains(*node)).collect();

        match workload.foresee(self.cib, &service, &survivors) {
            Survival::Continues | Survival::WaitsForRecord | Survival::WaitsForFence => true,
            Survival::Elects { .. } => {
                let summary = workload.summarize(self.cib, &service, 0);
                let candidates = if hosts.is_empty() { side } else { hosts };
                candidates.iter().any(|node| summary.has(node, |member| member.has_all_commits))
            }
            Survival::NoWinner { .. } => false,
        }
    }

    fn has_drbd_fence(&self, id: &str) -> bool {
        let Some(constraints) = cib_model::section(self.cib.root(), "constraints") else {
            return false;
        };

        let clone = edit::outermost(self.cib, id);
        constraints.children_named("rsc_location").any(|constraint| {
            constraint.attr("rsc") == Some(clone)
                && constraint.attr("id").is_some_and(|id| id.starts_with(DRBD_FENCE_PREFIX))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a node has the data of a foreign clone, when a constraint with this id bars its promotion.
    fn has_data_despite(constraint: &str) -> bool {
        let cib = Doc::parse(&format!(
            "<cib><configuration><resources><clone id='disk-clone'><primitive id='disk'/></clone></resources>\
             <constraints><rsc_location id='{constraint}' rsc='disk-clone'/></constraints></configuration></cib>"
        ))
        .unwrap();

        let locations =
            DataLocations { workloads: Workloads::NONE, cib: &cib, reports: &BTreeMap::new() };
        locations.has_data("disk", &["a"], &[])
    }

    #[test]
    fn only_a_ban_by_the_fence_handler_means_missing_data() {
        assert!(has_data_despite("cli-ban-disk-clone-on-a"));
        assert!(!has_data_despite("drbd-fence-by-handler-r0-disk-clone"));
    }
}
