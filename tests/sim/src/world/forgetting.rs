//! Runs in which a node loses stored data, and the checks of invariant 4 that they add.
//!
//! Each change of such a run leaves its own entry in the CIB, so a later change cannot hide its loss.

use std::collections::BTreeSet;

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use membership_base::NodeId;

use super::{Report, Scenario, World, fault_plan, option, replicas, run_with};
use crate::disk::Forgetting;

/// A random run in which one node loses stored data, whatever the seed.
pub fn forgetful_node(scenario: &Scenario) -> Report {
    run_with(scenario, &fault_plan::draw_with(scenario, true))
}

/// The acknowledged changes, by number.
#[derive(Default)]
pub(super) struct Ledger(BTreeSet<u64>);

fn entry(number: u64) -> String {
    format!("change-{number}")
}

fn has(cib: &Doc, number: u64) -> bool {
    let options = cib_model::section(cib.root(), "crm_config");
    options.is_some_and(|options| options.find_id(&entry(number)).is_some())
}

impl World {
    /// Makes a change leave its entry, if the run has a ledger.
    pub(super) fn with_entry(&self, request: Request, number: u64) -> Request {
        match (request, option(&entry(number), "1")) {
            (Request::Cib { operation, force }, Request::Cib { operation: entry, .. })
                if self.ledger.is_some() =>
            {
                Request::Cib { operation: Operation::Transaction(vec![operation, entry]), force }
            }
            (request, _) => request,
        }
    }

    /// A host has acknowledged a change.
    pub(super) fn enter_in_ledger(&mut self, id: NodeId, number: u64) {
        let Some(Ledger(changes)) = &mut self.ledger else { return };
        changes.insert(number);

        let host = self.host(id);
        if host.daemon.as_ref().is_some_and(|daemon| daemon.delivering.quorate) {
            host.disk.receipts.unwritten.insert(number);
        }
    }

    pub(super) fn lose_data(&mut self, id: NodeId, how: Forgetting) {
        if self.hosts[&id].power {
            self.cut_power(id);
        }
        if !self.can_survive(id, how) {
            self.trace(|| "acknowledged changes may be lost from now on".to_owned());
            self.checker.loss_is_possible = true;
        }

        let random = self.rng.below(1 << 20);
        self.host(id).disk.forget(how, random);
    }

    /// Whether invariant 4 promises that no change is lost. It needs another copy of the changes. A node cannot
    /// notice that it was reverted, so in that case no other node may be stale.
    fn can_survive(&self, id: NodeId, how: Forgetting) -> bool {
        let Some(Ledger(changes)) = &self.ledger else { return true };
        let reported = self.hosts[&id].disk.reported;

        let mut others = self
            .hosts
            .values()
            .filter(|host| host.id != id && !self.rules.votes_only.contains(&host.id));
        let has_all = |cib: Doc| changes.iter().all(|number| has(&cib, *number));
        if how == Forgetting::Reverted {
            return others
                .all(|host| host.disk.reported >= reported && has_all(host.disk.stored()));
        }
        others.any(|host| has_all(host.disk.stored()))
    }

    /// The final check: a change is lost only if that was unavoidable, and exactly such losses are reported.
    pub(super) fn check_losses(&mut self) {
        let is_possible = self.checker.loss_is_possible;
        for (host, node) in replicas(&self.hosts) {
            let id = host.id;
            let reports = node.cib_problems().losses;
            self.checker.require(is_possible || reports.is_empty(), || {
                format!("invariant 4: node {id} raises a false alarm: {}", reports[0])
            });

            let Some(Ledger(changes)) = &self.ledger else { continue };
            for number in changes.iter().filter(|number| !has(node.cib(), **number)) {
                self.checker.require(is_possible, || {
                    format!("invariant 4: node {id} lacks the acknowledged change {number}")
                });

                let disks = || self.hosts.values().map(|host| &host.disk);
                let is_evident = disks().any(|disk| disk.receipts.written.contains(number));
                let is_reported = disks().flat_map(|disk| &disk.kept).any(|(file, cib)| {
                    has(cib, *number) && reports.iter().any(|report| report.contains(file))
                });
                self.checker.require(is_reported || !is_evident, || {
                    format!("invariant 4: node {id} reports no file with the lost change {number}")
                });
            }
        }
    }

    /// Whether exactly these nodes report a loss.
    pub(super) fn is_loss_reported_on(&self, names: &[&str]) -> Result<(), String> {
        let found =
            replicas(&self.hosts).filter(|(_, node)| !node.cib_problems().losses.is_empty());
        let found: Vec<&str> = found.map(|(host, _)| &*self.names[&host.id]).collect();
        if found == names { Ok(()) } else { Err(format!("a loss is reported on {found:?}")) }
    }

    /// Whether a host has kept a superseded CIB with this option.
    pub(super) fn is_kept_on(&self, option: &str, id: NodeId) -> bool {
        self.hosts[&id].disk.kept.values().any(|cib| cib.root().find_id(option).is_some())
    }
}
