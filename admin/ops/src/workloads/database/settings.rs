//! Changing the settings of a database, with the restarts that they need.

use std::collections::BTreeMap;

use admin_base::rules::{Agents, Review};
use anyhow::bail;
use cib_xml::Doc;
use common_text::command;
use crm_procedures::kinds::Work;
use database_replication::list;
use database_workload::{Selection, Settings};

use super::{ProgressFn, Snapshot, find, nodes_of, parameters, reload, unsafe_refusal};
use crate::shared::edit::{pairs_of, refused};
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::preview;
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind};

/// Applies `NAME=VALUE` items; an empty value resets one. With `restarts`, also restarts the servers that need it.
///
/// # Errors
/// If a setting is invalid, a server does not start with it, or a restart would not be safe. The former settings
/// are restored then.
pub fn set(
    cluster: &mut Cluster,
    id: &str,
    items: &[String],
    restarts: bool,
    policy: DisruptionPolicy,
    agents: &dyn Agents,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let snapshot = Snapshot::read(cluster, id)?;
    let cib = &snapshot.cib;
    let changes = parse(id, items)?;
    let settings = Settings::new(id, changes.parameters.clone(), changes.settings, restarts);

    let edit = settings.edit(cib).map_err(procedure::error)?;
    let after = preview::after(cib, &edit).map_err(refused)?;
    check_parameters(cluster, &snapshot, &changes.parameters, &after)?;

    // ACLs may hide parts that the schema requires, so only the daemon validates against it.
    if let Some(reasons) = Review::of(cib, &after, agents).refusal("; ") {
        bail!("nothing was changed: {reasons}");
    }

    procedure::run(cluster, Work::new(settings), policy, Follower::to_the_end(on_progress))?;

    // Without a change nothing has been reloaded, but the files that the settings name may be new.
    if find(cib, id)?.is_written_as(find(&after, id)?) {
        let snapshot = Snapshot::read(cluster, id)?;
        if reload::outdated_node(&snapshot).is_none() {
            reload::reload_all(cluster, &snapshot)?;
        }
    }
    Ok(())
}

/// What the operator should know about these `NAME=VALUE` items.
///
/// # Errors
/// If an item is malformed, or there is no such database.
pub fn warnings_about(
    cluster: &mut Cluster,
    id: &str,
    items: &[String],
) -> anyhow::Result<Vec<String>> {
    let changes = parse(id, items)?;
    let Some(slots) = changes.parameters.get("slots") else { return Ok(Vec::new()) };

    let snapshot = Snapshot::read(cluster, id)?;
    let version = snapshot.database.reports.values().map(|report| report.details.version).max();
    Ok(Vec::from_iter(version.and_then(|version| parameters::slot_warning(slots, version))))
}

/// Restarts servers: the standbys one at a time, and then the primary. Returns a description of the result.
///
/// # Errors
/// If a restart would not be safe, or a server does not start again.
pub fn restart(
    cluster: &mut Cluster,
    id: &str,
    selection: Selection,
    policy: DisruptionPolicy,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<String> {
    let snapshot = Snapshot::read(cluster, id)?;
    if let Some(node) = &selection.node {
        snapshot.report(node)?;
    }

    let work = Work::new(Settings::restart_of(id, selection));
    Ok(procedure::run(cluster, work, policy, Follower::to_the_end(on_progress))?.summary)
}

/// Checks the `changed` parameters against the state of the database, and against its other parameters.
fn check_parameters(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
    changed: &BTreeMap<String, String>,
    after: &Doc,
) -> anyhow::Result<()> {
    let id = &snapshot.id;
    for (name, value) in changed {
        if parameters::RECENT.contains(&name.as_str()) && !value.is_empty() {
            snapshot.ensure_supports(name)?;
        }
    }

    if let Some(source) = changed.get("follow") {
        if !source.is_empty() && snapshot.database.record.is_some() {
            return Err(unsafe_refusal(format!(
                "{id} has had a primary of its own, so use {} to make it a follower",
                command!("systole database follow {}", id)
            )));
        }
        if source.is_empty() && snapshot.database.follows_outside {
            return Err(unsafe_refusal(format!(
                "{id} needs the parameter follow until {}",
                command!("systole database promote {}", id)
            )));
        }
    }

    if changed.is_empty() {
        return Ok(());
    }
    let params = pairs_of(find(after, id)?, "instance_attributes");
    let nodes = nodes_of(cluster, after, id)?;
    let primary = match &snapshot.database.record {
        Some(record) => Some(record.primary.as_str()),
        None => parameters::get(&params, "initial_primary"),
    };
    parameters::check_together(&params, &nodes, primary)
}

struct Changes {
    parameters: BTreeMap<String, String>,
    /// The server's settings, with `None` for a reset.
    settings: Vec<(String, Option<String>)>,
}

fn parse(id: &str, items: &[String]) -> anyhow::Result<Changes> {
    let usage = |reason: String| ErrorKind::Usage.error(reason);
    let mut parameters = BTreeMap::new();
    let mut settings = Vec::new();
    for item in items {
        let own = item.split_once('=').map(|(name, value)| (name.replace('-', "_"), value));
        if let Some((name, value)) = own.filter(|(name, _)| parameters::is_known(name)) {
            parameters::check(id, &name, value)?;
            parameters.insert(name, value.to_owned());
            continue;
        }
        let (name, value) = list::setting(item).map_err(usage)?;
        if list::MANAGED.contains(&name.as_str()) {
            return Err(ErrorKind::Invalid
                .error(format!("nothing was changed: {name} is managed by Systole")));
        }
        let is_reset = item.ends_with('=');
        settings.push((name, if is_reset { None } else { Some(value) }));
    }
    Ok(Changes { parameters, settings })
}
