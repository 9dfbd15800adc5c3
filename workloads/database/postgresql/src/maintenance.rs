//! Periodic maintenance of a running server: the replication role, and the check of its settings.

use std::path::PathBuf;

use database_replication::vacuum::Horizon;
use database_replication::{Durability, Profile};
use postgres_protocol::password::scram_sha_256;

use super::config::Config;
use super::observe::QUERY_TIME;
use super::settings::{AUTO_FILE, ROLE, own_file};
use super::sql::{Connection, Error, literal};

/// The configured values, so that a pending restart is no difference; and the rules for clients on the network.
const PROFILE: &str = "
    with configured (name, value) as (
        select name, coalesce((select lower(setting) from pg_file_settings file
                               where lower(file.name) = known.name order by seqno desc limit 1), boot_val)
        from pg_settings known
        where name in ('archive_command', 'archive_library', 'archive_mode', 'session_preload_libraries',
                       'shared_preload_libraries', 'wal_level')
        union all
        (select '', row(type, database, user_name, address, netmask, auth_method, options)::text
         from pg_hba_file_rules where type <> 'local' and database <> '{replication}' limit 100))
    select name, hashtext(value) from configured";

/// What keeps the oldest rows, and the age of the oldest row that is not frozen. A vacuum does not hold back others.
const HORIZON: &str = "
    select holder, age from (
        select 'the slot ' || slot_name, greatest(age(xmin), age(catalog_xmin)) from pg_replication_slots
        union all
        select 'the prepared transaction ' || quote_literal(left(gid, 64)), age(transaction) from pg_prepared_xacts
        union all
        select 'the session with pid ' || pid, greatest(age(backend_xid), age(backend_xmin)) from pg_stat_activity
        where pid not in (select pid from pg_stat_progress_vacuum)
        union all
        select '', 0
    ) holders (holder, age) where age is not null order by age desc limit 1;
    select max(greatest(age(datfrozenxid), mxid_age(datminmxid) / 2)), current_setting('autovacuum_freeze_max_age')
    from pg_database where datconnlimit <> -2";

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

/// The findings about a server's settings.
#[derive(Default)]
pub(super) struct Checked {
    pub(super) pending_restart: Vec<String>,
    /// Those of the parameter `settings` that `ALTER SYSTEM` sets to another value.
    pub(super) overridden: Vec<String>,
    /// Without its defects.
    pub(super) profile: Option<Profile>,
    pub(super) is_logical: bool,
    pub(super) problem: Option<String>,
    pub(super) log_directory: Option<PathBuf>,
    /// For a primary.
    pub(super) vacuum_problems: Vec<String>,
}

pub(super) fn check_settings(sql: &Connection, config: &Config) -> Result<Checked, Error> {
    // This session overrides `synchronous_commit`, so query the file settings. `pending_restart` stays set
    // for a setting that was added to the files and removed again.
    let rows = sql.query(
        "select name, 'pending' from pg_settings where pending_restart
         and (source = 'configuration file' or lower(name) in (select lower(name) from pg_file_settings));
         select 'log_directory', current_setting('log_directory') where current_setting('logging_collector')::bool;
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
            ("log_directory", path) => checked.log_directory = Some(config.place.data.join(path)),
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

    checked.overridden = overridden(sql, config)?;
    checked.profile = Some(profile(sql)?);
    Ok(checked)
}

pub(super) fn horizon(sql: &Connection) -> Result<Horizon, Error> {
    let values = sql.query(HORIZON, QUERY_TIME)?.concat();
    let [holder, held_age, frozen_age, freeze_at] = &values[..] else {
        return Err(Error::Failed("the server does not name its oldest transaction".to_owned()));
    };
    Ok(Horizon {
        holder: held_age.parse().ok().map(|age| (holder.clone(), age)),
        frozen_age: frozen_age.parse().unwrap_or(0),
        freeze_at: freeze_at.parse().unwrap_or(u64::MAX),
    })
}

fn overridden(sql: &Connection, config: &Config) -> Result<Vec<String>, Error> {
    let query = format!(
        "select distinct lower(own.name) from pg_file_settings own, pg_file_settings other
         where own.sourcefile = {} and other.sourcefile like '%/{AUTO_FILE}'
           and lower(other.name) = lower(own.name) and other.setting <> own.setting",
        literal(&own_file(config).to_string_lossy())
    );
    Ok(sql.query(&query, QUERY_TIME)?.into_iter().flatten().collect())
}

fn profile(sql: &Connection) -> Result<Profile, Error> {
    let mut profile = Profile::default();
    for row in sql.query(PROFILE, QUERY_TIME)? {
        let [name, digest] = &row[..] else { continue };
        let digest = digest.parse::<i32>().unwrap_or_default().cast_unsigned();
        if name.is_empty() {
            profile.logins.insert(digest);
        } else {
            profile.settings.insert(name.clone(), digest);
        }
    }
    Ok(profile)
}
