//! The agent's parameters that `database set` changes, and the errors for invalid ones.

use common_text::command;
use database_replication::slots;
use database_workload::parameters;
pub(super) use database_workload::parameters::{SECRETS, get};

use crate::ErrorKind;

/// Those that release 0.1 has too.
const ESTABLISHED: [&str; 9] = [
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

/// Those that a supervisor of release 0.1 would ignore.
pub(super) const RECENT: [&str; 9] = [
    "delay",
    "follow",
    "follow_slot",
    "never_promote",
    "never_synchronous",
    "pooler_user",
    "poolers",
    "slots",
    "upstream",
];

/// Whether a name is one of these parameters. `database set` takes all others for settings of the server.
pub(super) fn is_known(name: &str) -> bool {
    ESTABLISHED.contains(&name) || RECENT.contains(&name) || SECRETS.contains(&name)
}

/// Adds a parameter unless the user has given it.
pub(super) fn default(params: &mut Vec<(String, String)>, name: &str, value: impl ToString) {
    if !params.iter().any(|(known, _)| known == name) {
        params.push((name.to_owned(), value.to_string()));
    }
}

/// Checks one value of the database `id`.
pub(super) fn check(id: &str, name: &str, value: &str) -> anyhow::Result<()> {
    if SECRETS.contains(&name) {
        let reason =
            format!("{name} is a secret: run {}", command!("systole secret set {} {}", id, name));
        return Err(ErrorKind::Usage.error(reason));
    }
    parameters::check_value(name, value).map_err(|reason| ErrorKind::Usage.error(reason))
}

/// Says that the logical slots in the parameter `slots` cannot fail over with this major version.
pub(super) fn slot_warning(text: &str, version: u32) -> Option<String> {
    const FAILOVER_SINCE: u32 = 17;

    let all = slots::parse(text).ok()?;
    let slot = all.iter().find(|slot| slot.decoding.is_some())?;
    if version >= FAILOVER_SINCE {
        return None;
    }
    Some(format!(
        "PostgreSQL {version} cannot copy the logical slot {} to the standbys: a failover loses it, and planned work \
         that changes the primary needs --force. PostgreSQL {FAILOVER_SINCE} keeps it",
        slot.name
    ))
}

/// Checks the parameters that depend on each other, or on the database's `nodes`.
pub(super) fn check_together(
    params: &[(String, String)],
    nodes: &[String],
    primary: Option<&str>,
) -> anyhow::Result<()> {
    let checked = parameters::check_together(params, nodes, primary);
    checked.map_err(|reason| ErrorKind::Invalid.error(format!("nothing was changed: {reason}")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_secret_is_not_accepted_as_a_value() {
        assert!(super::check("pg", "pooler_password", "x").is_err());
    }
}
