//! Restoring a database from a backup, and discarding the data that was moved aside.

use std::collections::BTreeMap;
use std::time::Duration;

use common_text::command;
use crm_procedures::kinds::Work;
use database_replication::Request;
use database_workload::DatabaseRestore;

use super::missing_data::{default_node, read_when_started};
use super::{ProgressFn, Snapshot, no_primary, request_on_member, unsafe_refusal, wait};
use crate::writing::disruption::{self, DisruptionPolicy};
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind};

const DISCARD_TIME: Duration = Duration::from_secs(1800);

/// A restore that has been checked. Does not implement `Debug`, because the command may contain a password.
pub struct Restore {
    id: String,
    /// The node that runs the command, and becomes the primary.
    pub node: String,
    /// No running instance has data that it would replace.
    is_data_missing: bool,
    work: Work,
}

impl Restore {
    /// Checks a restore without changing anything.
    ///
    /// # Errors
    /// If it would be refused.
    pub fn plan(
        cluster: &mut Cluster,
        id: &str,
        command: &str,
        node: Option<&str>,
        policy: DisruptionPolicy,
    ) -> anyhow::Result<Restore> {
        if command.trim().is_empty() {
            return Err(ErrorKind::Usage.error("the command is empty: give one that fills $PGDATA"));
        }

        let snapshot = read_when_started(cluster, id)?;
        let node = match node {
            Some(node) => node.to_owned(),
            None => default_node(&snapshot, &cluster.info()?.name)?,
        };
        snapshot.report(&node)?;

        let work = Work::new(DatabaseRestore::new(id, &node, command));
        let objections = procedure::objections(cluster, &work, policy)?;
        if !objections.is_empty() {
            return Err(disruption::refusal(&objections));
        }
        let is_data_missing = snapshot.database.awaits_data();
        Ok(Restore { id: id.to_owned(), node, is_data_missing, work })
    }

    /// What the restore would do, in sentences.
    pub fn describe(&self) -> Vec<String> {
        let Restore { id, node, .. } = self;
        if self.is_data_missing {
            return vec![
                format!("No running instance of {id} has any data."),
                format!(
                    "{node} runs the command, and becomes the primary. The standbys then copy it."
                ),
            ];
        }
        vec![
            format!("{id} is down until the restore has ended."),
            format!("{node} moves its data aside, runs the command, and becomes the primary."),
            "The standbys then replace their data. Commits after the backup's target are gone."
                .to_owned(),
            format!("The old data is kept until {}.", command!("systole database discard {}", id)),
        ]
    }

    /// Returns once the restored database has a primary. Its standbys are still being copied then.
    ///
    /// # Errors
    /// If the restore fails. The message says which data the database has.
    pub fn run(
        self,
        cluster: &mut Cluster,
        policy: DisruptionPolicy,
        on_progress: ProgressFn<'_>,
    ) -> anyhow::Result<()> {
        procedure::run(cluster, self.work, policy, Follower::to_the_end(on_progress)).map(drop)
    }
}

/// The directories that restores and rebuilds have moved aside, by node.
pub type KeptData = BTreeMap<String, Vec<String>>;

fn kept_in(snapshot: &Snapshot) -> KeptData {
    let keeping =
        snapshot.database.reports.iter().filter(|(_, own)| !own.details.kept_data.is_empty());
    keeping.map(|(node, report)| (node.clone(), report.details.kept_data.clone())).collect()
}

/// The data that the running instances keep.
///
/// # Errors
/// If there is no such database.
pub fn kept_data(cluster: &mut Cluster, id: &str) -> anyhow::Result<KeptData> {
    Ok(kept_in(&Snapshot::read(cluster, id)?))
}

/// The data that [`discard`] would delete.
///
/// # Errors
/// If it may still be needed: the database has no primary, is paused, or is claimed by a procedure.
pub fn discardable(cluster: &mut Cluster, id: &str) -> anyhow::Result<KeptData> {
    let snapshot = Snapshot::read(cluster, id)?;
    snapshot.ensure_not_paused()?;
    snapshot.ensure_unclaimed()?;
    if snapshot.primary().is_none() {
        return Err(no_primary(id));
    }
    Ok(kept_in(&snapshot))
}

/// Deletes the data that the operator has seen in `listed`.
///
/// # Errors
/// As [`discardable`], if more is kept by now, or if the data is not deleted.
pub fn discard(cluster: &mut Cluster, id: &str, listed: &KeptData) -> anyhow::Result<()> {
    // The confirmation may have taken a while.
    if discardable(cluster, id)? != *listed {
        return Err(unsafe_refusal(format!("the kept data of {id} has changed: try again")));
    }

    for node in listed.keys() {
        request_on_member(cluster, id, node, Request::Discard)?;
    }
    wait(cluster, id, ("the kept data was not deleted", DISCARD_TIME), |snapshot| {
        for node in listed.keys() {
            if !snapshot.report(node)?.details.kept_data.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    })?;
    Ok(())
}
