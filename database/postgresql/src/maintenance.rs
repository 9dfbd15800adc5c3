//! Periodic maintenance of a running server: the replication role, the slots and settings checks.

use std::fmt::Write;

use database_replication::{Durability, Position, Reports};
use postgres_protocol::password::scram_sha_256;

use super::config::Config;
use super::observe::QUERY_TIME;
use super::settings::{ROLE, SLOT_PREFIX, slot};
use super::sql::{Connection, Error};

/// Creates or updates the role, with the functions that `pg_rewind` calls. The server only gets a hash of the password,
/// which is returned.
pub(super) fn ensure_role(sql: &Connection, config: &Config) -> Result<String, Error> {
    let hash = scram_sha_256(config.password.as_bytes());
    let statements = format!(
        "do $$ begin
             if to_regrole('{ROLE}') is null then create role {ROLE}; end if;
         end $$;
         alter role {ROLE} login replication password '{hash}';
         grant connect on database postgres to {ROLE};
         grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
             pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) to {ROLE}"
    );
    sql.query(&statements, QUERY_TIME)?;
    Ok(hash)
}

/// The hash of the role's password, if the role exists. Restoring the dump of another database changes it.
pub(super) fn role_hash(sql: &Connection) -> Result<Option<String>, Error> {
    let query = format!("select rolpassword from pg_authid where rolname = '{ROLE}'");
    let rows = sql.query(&query, QUERY_TIME)?;
    Ok(rows.into_iter().flatten().next())
}

/// Keeps a slot for every other member, on standbys too, so that any node has the WAL that the others need after its
/// promotion. Slots with other names are never touched.
pub(super) fn maintain_slots(
    sql: &Connection,
    own: &str,
    nodes: &[String],
    reports: &Reports,
    has_room: bool,
) -> Result<(), Error> {
    let slots = format!(
        "select slot_name, active, restart_lsn, wal_status from pg_replication_slots
         where starts_with(slot_name, '{SLOT_PREFIX}') and slot_type = 'physical'"
    );
    let slots = sql.query(&slots, QUERY_TIME)?;
    let mut changes = String::new();
    let mut call =
        |function: &str, arguments: String| _ = write!(changes, "select {function}({arguments});");
    for row in &slots {
        let [name, is_active, restart, status] = &row[..] else { continue };
        let node = nodes.iter().find(|node| *node != own && slot(node) == *name);
        let needs = node.and_then(|node| reports.get(node)).map_or(0, |report| report.needs);
        if is_active == "t" {
            continue;
        } else if node.is_none() || status == "lost" || !has_room {
            call("pg_drop_replication_slot", format!("'{name}'"));
        } else if Position::parse_offset(restart).is_some_and(|restart| restart < needs) {
            call(
                "pg_replication_slot_advance",
                format!("'{name}', '{:X}/{:X}'", needs >> 32, needs & 0xffff_ffff),
            );
        }
    }
    let wanted = reports.keys().filter(|node| *node != own && has_room).map(|node| slot(node));
    for name in wanted.filter(|name| !slots.iter().any(|row| row.first() == Some(name))) {
        call("pg_create_physical_replication_slot", format!("'{name}', true"));
    }
    if changes.is_empty() { Ok(()) } else { sql.query(&changes, QUERY_TIME).map(drop) }
}

/// The findings about a server's settings.
#[derive(Default)]
pub(super) struct Checked {
    pub(super) pending_restart: Vec<String>,
    pub(super) is_logical: bool,
    pub(super) problem: Option<String>,
}

pub(super) fn check_settings(sql: &Connection, config: &Config) -> Result<Checked, Error> {
    // This session overrides `synchronous_commit`, so query the file settings. `pending_restart` stays set
    // for a setting that was added to the files and removed again.
    let rows = sql.query(
        "select name, 'pending' from pg_settings where pending_restart
         and (source = 'configuration file' or lower(name) in (select lower(name) from pg_file_settings));
         select 'wal_level', current_setting('wal_level');
         select name, lower(setting) from pg_file_settings
         where name in ('synchronous_commit', 'fsync') and applied;
         select 'hba', error from pg_hba_file_rules where error is not null",
        QUERY_TIME,
    )?;
    let (mut checked, is_async) =
        (Checked::default(), config.policy.durability == Durability::Async);
    for row in rows {
        let [name, value] = &row[..] else { continue };
        match (name.as_str(), value.as_str()) {
            (_, "pending") => checked.pending_restart.push(name.clone()),
            ("wal_level", level) => checked.is_logical = level == "logical",
            ("hba", error) => {
                checked.problem = Some(format!("a line for pg_hba.conf is invalid: {error}"))
            }
            (_, "off" | "false" | "no" | "0" | "local" | "remote_write") if !is_async => {
                checked.problem = Some(format!(
                    "acknowledged commits can be lost with {name}={value}: remove that, or set durability=async"
                ));
            }
            _ => {}
        }
    }
    Ok(checked)
}
