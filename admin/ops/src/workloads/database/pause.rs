//! Leaving the servers of a database to the operator, and taking them back.

use std::time::Duration;

use crm_procedures::edit::outermost;
use database_replication::names;

use super::{Snapshot, own_blocks, wait};
use crate::Cluster;
use crate::shared::edit;

const NOTICE_TIME: Duration = Duration::from_secs(60);

/// Puts a database into maintenance, and waits until its supervisors leave the servers alone. Returns false if it
/// was paused already.
///
/// # Errors
/// If a procedure claims the database, or a supervisor does not follow.
pub fn pause(cluster: &mut Cluster, id: &str) -> anyhow::Result<bool> {
    let snapshot = Snapshot::read(cluster, id)?;
    let was_paused = snapshot.database.is_paused;
    if !was_paused {
        snapshot.ensure_unclaimed()?;

        let clone = outermost(&snapshot.cib, id);
        cluster.write(edit::change(&snapshot.cib, |cib| {
            own_blocks::add(cib, clone, &names::hands_off(id), ("maintenance", "true"))
        })?)?;
    }

    await_supervisors(cluster, id, true)?;
    Ok(!was_paused)
}

/// Ends a pause. Returns false if there was none.
///
/// # Errors
/// If a supervisor does not follow.
pub fn resume(cluster: &mut Cluster, id: &str) -> anyhow::Result<bool> {
    let snapshot = Snapshot::read(cluster, id)?;
    cluster.write(edit::change(&snapshot.cib, |cib| {
        own_blocks::remove(cib, &names::hands_off(id));
        Ok(())
    })?)?;

    await_supervisors(cluster, id, false)?;
    Ok(snapshot.database.is_paused)
}

fn await_supervisors(cluster: &mut Cluster, id: &str, is_paused: bool) -> anyhow::Result<()> {
    let state = if is_paused { "paused" } else { "resumed" };
    let what = format!("{id} is {state}, but not all supervisors confirmed that");
    wait(cluster, id, (&what, NOTICE_TIME), |snapshot| {
        Ok(snapshot
            .database
            .reports
            .values()
            .all(|report| report.details.is_hands_off == is_paused))
    })?;
    Ok(())
}
