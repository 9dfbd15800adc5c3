//! Changing the settings of a database, with the restarts that they need.

use std::collections::BTreeMap;

use admin_base::checks::{Agents, new_problems};
use anyhow::ensure;
use crm_procedures::kinds::{Settings, Work};
use database_replication::list;

use super::{ProgressFn, Snapshot};
use crate::disruption::DisruptionPolicy;
use crate::edit::refused;
use crate::procedure::{self, Follower};
use crate::{Cluster, ErrorKind, change};

/// Names that are parameters of the agent. All others are settings of the server.
const PARAMETERS: [&str; 9] = [
    "copies",
    "copy_command",
    "durability",
    "hba",
    "keep_diverged",
    "max_lag",
    "rejoin",
    "response_timeout",
    "restart_within",
];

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
    let cib = Snapshot::read(cluster, id)?.cib;
    let settings = parse(id, items, restarts)?;

    let edit = settings.edit(&cib).map_err(procedure::error)?;
    let after = change::after(&cib, &edit).map_err(refused)?;

    // ACLs may hide parts that the schema requires, so only the daemon validates against it.
    let problems = new_problems(&cib, &after, agents);
    ensure!(problems.is_empty(), "nothing was changed: {}", problems.join("; "));

    procedure::run(cluster, Work::Settings(settings), policy, Follower::to_the_end(on_progress))
        .map(drop)
}

fn parse(id: &str, items: &[String], restarts: bool) -> anyhow::Result<Settings> {
    let usage = |reason: String| ErrorKind::Usage.error(reason);
    let mut parameters = BTreeMap::new();
    let mut settings = Vec::new();
    for item in items {
        let own = item.split_once('=').map(|(name, value)| (name.replace('-', "_"), value));
        if let Some((name, value)) = own.filter(|(name, _)| PARAMETERS.contains(&name.as_str())) {
            check_parameter(&name, value).map_err(usage)?;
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
    Ok(Settings::new(id, parameters, settings, restarts))
}

/// An invalid parameter would fail the reload, and stop the database on all nodes.
fn check_parameter(name: &str, value: &str) -> Result<(), String> {
    let (is_valid, expected) = match name {
        _ if value.is_empty() => return Ok(()),
        "durability" => {
            (value.parse::<database_replication::Durability>().is_ok(), "strict, degrade or async")
        }
        "rejoin" => {
            (value.parse::<database_replication::Rejoin>().is_ok(), "rewind, copy or manual")
        }
        "max_lag" => (value.parse::<u64>().is_ok(), "a number of bytes"),
        "keep_diverged" => (value.parse::<u32>().is_ok(), "a number of days"),
        "copy_command" | "hba" => return Ok(()),
        _ => (value.parse::<u32>().is_ok_and(|number| number > 0), "a positive number"),
    };
    if is_valid { Ok(()) } else { Err(format!("{name}={value} is not {expected}")) }
}
