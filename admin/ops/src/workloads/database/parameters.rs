//! The agent's parameters that `database set` changes, and the errors for invalid ones.

use cib_model::redaction;
use common_text::command;
use database_replication::{list, slots};
use database_workload::parameters;
pub(super) use database_workload::parameters::{SECRETS, get};

use crate::ErrorKind;

const NAMES: [&str; 18] = [
    "copies",
    "copy_command",
    "delay",
    "durability",
    "follow",
    "follow_slot",
    "hba",
    "keep_diverged",
    "max_lag",
    "never_promote",
    "never_synchronous",
    "pooler_user",
    "poolers",
    "rejoin",
    "response_timeout",
    "restart_within",
    "slots",
    "upstream",
];

/// Whether a name is one of these parameters. `database set` takes all others for settings of the server.
pub(super) fn is_known(name: &str) -> bool {
    NAMES.contains(&name) || SECRETS.contains(&name)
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
    if name == "settings" {
        for (name, value) in list::settings(value).unwrap_or_default() {
            check_command(&name, &value)?;
        }
    }
    check_command(name, value)?;
    parameters::check_value(name, value).map_err(|reason| ErrorKind::Usage.error(reason))
}

/// Refuses a password in a shell command that stays in the CIB, where every reader of the configuration would find it.
pub(super) fn check_command(name: &str, command: &str) -> anyhow::Result<()> {
    const COMMANDS: [&str; 4] =
        ["archive_cleanup_command", "archive_command", "copy_command", "restore_command"];

    // The shell reads such a value from a file or a variable.
    let is_literal = |secret: &String| !secret.starts_with(['$', '`']);
    if COMMANDS.contains(&name) && redaction::secrets_in("", command).iter().any(is_literal) {
        return Err(ErrorKind::Invalid.error(format!(
            "nothing was changed: {name} seems to contain a password, which every reader of the configuration would \
             see. Put it, or the whole command, into a file on each node that only the server's user can read"
        )));
    }
    Ok(())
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

    #[test]
    fn a_command_with_a_password_is_refused() {
        for (command, is_accepted) in [
            ("pgbackrest --stanza=pg archive-push %p", true),
            ("envdir /etc/wal-g.d/env wal-g wal-push %p", true),
            ("AWS_SECRET_ACCESS_KEY=$(cat /etc/key) wal-g wal-push %p", true),
            ("AWS_SECRET_ACCESS_KEY=sesame wal-g wal-push %p", false),
            ("curl -T %p ftp://backup:sesame@vault/%f", false),
        ] {
            let settings = format!("work_mem=8MB; archive_command='{command}'");
            assert_eq!(super::check("pg", "settings", &settings).is_ok(), is_accepted, "{command}");
        }
    }
}
