//! A database whose data is gone on all nodes.

use std::time::Duration;

use cib_store::Operation;
use common_text::command;
use crm_procedures::edit::if_same_configuration;
use database_workload::creation;

use super::{Snapshot, unsafe_refusal, wait};
use crate::Cluster;
use crate::state::settle;
use crate::writing::procedure;

/// Covers the probes and starts that follow the restore of a configuration.
const START_TIME: Duration = Duration::from_secs(120);

/// Reads a database. If its configuration has only just been restored, waits for its instances first.
pub(super) fn read_when_started(cluster: &mut Cluster, id: &str) -> anyhow::Result<Snapshot> {
    let has_started = |snapshot: &Snapshot| {
        let database = &snapshot.database;
        Ok(database.record.is_some()
            || database.reports.len() >= database.instances
            || settle::outstanding(&snapshot.cib).is_empty())
    };
    // The caller says what an instance that is still missing means for it.
    wait(cluster, id, ("its instances did not start", START_TIME), has_started)
        .or_else(|_| Snapshot::read(cluster, id))
}

/// An order to begin again with an empty database, which has been checked.
pub struct Initialization {
    id: String,
    /// The node that creates the database.
    pub node: String,
}

impl Initialization {
    /// Checks the order without changing anything. With `force`, instances that do not run count as having no data.
    ///
    /// # Errors
    /// If it would be refused.
    pub fn plan(cluster: &mut Cluster, id: &str, force: bool) -> anyhow::Result<Initialization> {
        let snapshot = read_when_started(cluster, id)?;
        let database = &snapshot.database;

        // An instance that has yet to learn of another choice would create a second database.
        let configured = creation::node(&snapshot.cib, id)
            .filter(|node| database.reports.contains_key(*node) && database.members.may_lead(node));
        let node = match configured {
            Some(node) => node.to_owned(),
            None => default_node(&snapshot, &cluster.info()?.name)?,
        };

        let initialization = Initialization { id: id.to_owned(), node };
        initialization.edit(&snapshot, force)?;
        Ok(initialization)
    }

    fn edit(&self, snapshot: &Snapshot, force: bool) -> anyhow::Result<Operation> {
        let id = &self.id;
        let database = &snapshot.database;
        snapshot.ensure_not_paused()?;
        snapshot.ensure_unclaimed()?;

        if !database.awaits_data() {
            return Err(unsafe_refusal(format!(
                "{id} has data on some node, or is getting it; see {}",
                command!("systole database status {}", id)
            )));
        }
        if !force && let Some((paths, _)) = database.moved_data() {
            return Err(unsafe_refusal(format!(
                "{id} has not lost anything: {}; see 'systole health', or use --force to give that data up",
                paths.describe()
            )));
        }
        if database.reports.len() < database.instances && !force {
            return Err(unsafe_refusal(format!(
                "{id} runs on only {} of its {} nodes, and the others may have its data; start them, or use --force",
                database.reports.len(),
                database.instances
            )));
        }

        let order =
            creation::order_again(&snapshot.cib, id, &self.node).map_err(procedure::error)?;
        Ok(if_same_configuration(&snapshot.cib, order))
    }

    /// What the order would do, in sentences.
    pub fn describe(&self) -> Vec<String> {
        let Initialization { id, node } = self;
        vec![
            format!("{node} creates an empty database, which clients then reach as {id}."),
            "It needs a WAL archive of its own: the former one belongs to the lost database."
                .to_owned(),
        ]
    }

    /// Gives the order, and returns at once.
    ///
    /// # Errors
    /// As [`Initialization::plan`], because the confirmation may have taken a while.
    pub fn run(self, cluster: &mut Cluster, force: bool) -> anyhow::Result<()> {
        let order = self.edit(&Snapshot::read(cluster, &self.id)?, force)?;
        cluster.write(order)
    }
}

/// The latest primary, or else the local node, or else any.
pub(super) fn default_node(snapshot: &Snapshot, local: &str) -> anyhow::Result<String> {
    let members = &snapshot.database.members;
    let recorded = snapshot.database.record.as_ref().map(|record| &record.primary);

    let eligible = snapshot.database.reports.keys().filter(|node| members.may_lead(node));
    let best = eligible.min_by_key(|node| (Some(*node) != recorded, *node != local));
    best.cloned().ok_or_else(|| {
        let id = &snapshot.id;
        unsafe_refusal(format!(
            "{id} runs on no node that may become the primary; see {}",
            command!("systole database status {}", id)
        ))
    })
}
