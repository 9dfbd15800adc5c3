//! Live migrations with a remote node at either end, until the target has taken over.
//!
//! A remote source continues when its connection host is lost, and a new connection discards the node's history. The
//! resource may therefore arrive after the target was probed, with no record of that in the CIB. No member is sure to
//! outlive such a migration, so all of them track it.
//!
//! Invariant: if a migration is not completed, its target is probed after its source has come to rest.

use std::collections::BTreeMap;

use crm_executor::{Status, code};
use serde::{Deserialize, Serialize};

use crate::WireReport;
use crate::history::is_probe;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteMigration {
    pub resource: String,
    pub source: String,
    pub target: String,
    /// The transition key of `migrate_to`, and its timeout.
    pub tag: String,
    pub timeout_ms: u64,
    pub stage: MigrationStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MigrationStage {
    /// The resource may arrive at any time.
    Sending,
    /// The source's history has the result of `migrate_to`.
    Sent,
    /// The source does nothing more, and its history no longer shows the migration.
    Abandoned,
}

/// A node whose record of a resource is outdated, and that resource.
pub(crate) type Doubt = (String, String);

/// By target, resource and source.
#[derive(Debug, Default)]
pub(crate) struct RemoteMigrations(BTreeMap<(String, String, String), RemoteMigration>);

impl RemoteMigration {
    fn key(&self) -> (String, String, String) {
        (self.target.clone(), self.resource.clone(), self.source.clone())
    }

    pub(crate) fn doubt(&self) -> Doubt {
        (self.target.clone(), self.resource.clone())
    }
}

impl RemoteMigrations {
    pub(crate) fn all(&self) -> impl Iterator<Item = &RemoteMigration> {
        self.0.values()
    }

    pub(crate) fn begin(&mut self, migration: RemoteMigration) {
        self.0.insert(migration.key(), migration);
    }

    /// Merges another member's entry. An outdated one only costs a probe.
    pub(crate) fn learn(&mut self, told: RemoteMigration) {
        let known = self.0.entry(told.key()).or_insert_with(|| told.clone());
        if known.tag == told.tag {
            known.stage = known.stage.max(told.stage);
        } else if (told.stage, &told.tag) < (known.stage, &known.tag) {
            *known = told;
        }
    }

    /// Takes any result. A node runs the calls for a resource in order, so a later one shows that the migration is over.
    pub(crate) fn reported(&mut self, report: &WireReport) -> Vec<Doubt> {
        let WireReport { node, operation, outcome, .. } = report;
        let mut doubts = Vec::new();
        if operation.interval_ms > 0 || outcome.status != Status::Done {
            return doubts;
        }

        self.0.retain(|_, migration| {
            if migration.resource != operation.resource {
                return true;
            }
            if migration.source == *node {
                if operation.tag == migration.tag {
                    migration.stage = MigrationStage::Sent;
                } else if migration.stage != MigrationStage::Abandoned
                    && (is_probe(operation) || operation.action == "stop")
                {
                    migration.stage = MigrationStage::Abandoned;
                    doubts.push(migration.doubt());
                }
            }
            if migration.target != *node {
                return true;
            }

            // This probe may have begun before the resource arrived. The next one cannot.
            if migration.stage == MigrationStage::Abandoned && is_probe(operation) {
                doubts.push(migration.doubt());
                return false;
            }
            let is_stopped = operation.action == "stop" && outcome.code == code::OK;
            operation.action != "migrate_from"
                && !(is_stopped && migration.stage != MigrationStage::Sending)
        });
        doubts
    }

    /// Ends the migrations whose source was fenced, or is no longer executing them.
    pub(crate) fn abandon(&mut self, is_at_rest: impl Fn(&RemoteMigration) -> bool) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        for migration in self.0.values_mut().filter(|migration| is_at_rest(migration)) {
            migration.stage = MigrationStage::Abandoned;
            doubts.push(migration.doubt());
        }
        doubts
    }
}
