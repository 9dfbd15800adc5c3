//! Periodic maintenance of a running server: the replication role, and the check of its settings.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use database_replication::Profile;
use database_replication::stakes::{Exemption, Origin};
use database_replication::vacuum::Horizon;
use postgres_protocol::password::scram_sha_256;

use super::census::WAITING_VALUES;
use super::config::Config;
use super::observe::QUERY_TIME;
use super::settings::{AUTO_FILE, ROLE, own_file};
use super::sql::{Connection, Error, literal};

/// The rules are part of each report, which all members read several times a second.
const RULES_MAX: usize = 32;
const RULE_LENGTH_MAX: usize = 200;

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
    /// The lines with which commits wait for no standby's disk.
    pub(super) exemptions: Vec<Exemption>,
    /// See [`Details::access_rules`](database_replication::Details::access_rules).
    pub(super) access_rules: Option<Vec<String>>,
    /// The files of the configuration, and the directories from which it includes some.
    pub(super) files: Vec<PathBuf>,
    pub(super) log_directory: Option<PathBuf>,
    /// For a primary.
    pub(super) vacuum_problems: Vec<String>,
    pub(super) certificate: Option<crm_service::expiry::Expiry>,
}

impl Checked {
    fn note_file(&mut self, file: &Path, config: &Config) {
        self.files.push(file.to_owned());

        // The other files in these two directories change for other reasons.
        if let Some(directory) = file.parent()
            && directory != config.place.data
            && directory != config.place.home
            && !self.files.iter().any(|known| known == directory)
        {
            self.files.push(directory.to_owned());
        }
    }
}

pub(super) fn check_settings(sql: &Connection, config: &Config) -> Result<Checked, Error> {
    // `pending_restart` stays set for a setting that was added to the files and removed again. From PostgreSQL 19, a
    // logical slot raises the effective `wal_level` by itself, on the standbys too.
    let rows = sql.query(
        "select name, 'pending' from pg_settings where pending_restart
         and (source = 'configuration file' or lower(name) in (select lower(name) from pg_file_settings));
         select 'log_directory', current_setting('log_directory') where current_setting('logging_collector')::bool;
         select 'wal_level', coalesce(current_setting('effective_wal_level', true), current_setting('wal_level'));
         select distinct 'file', sourcefile from pg_file_settings order by 2 limit 32;
         select 'hba', error from pg_hba_file_rules where error is not null",
        QUERY_TIME,
    )?;

    let mut checked = Checked::default();
    for row in rows {
        let [name, value] = &row[..] else { continue };
        match (name.as_str(), value.as_str()) {
            (_, "pending") => checked.pending_restart.push(name.clone()),
            ("wal_level", level) => checked.is_logical = level == "logical",
            ("log_directory", path) => checked.log_directory = Some(config.place.data.join(path)),
            ("file", path) => checked.note_file(Path::new(path), config),
            ("hba", error) => {
                checked.problem = Some(format!("a line for pg_hba.conf is invalid: {error}"))
            }
            _ => {}
        }
    }

    checked.exemptions = exemptions(sql, config)?;
    checked.access_rules = Some(access_rules(sql)?);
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

/// This session overrides `synchronous_commit`, so the files are queried. Their last line for a setting counts.
fn exemptions(sql: &Connection, config: &Config) -> Result<Vec<Exemption>, Error> {
    let query = format!(
        "select * from (
             select distinct on (lower(name)) lower(name) as name, lower(setting) as value, sourcefile
             from pg_file_settings where lower(name) in ('synchronous_commit', 'fsync') and error is null
             order by lower(name), seqno desc) lines
         where case name when 'fsync' then value ~ '^(of|f|n|0)' else value not in {WAITING_VALUES} end"
    );

    let mut found = Vec::new();
    for row in sql.query(&query, QUERY_TIME)? {
        let [name, value, file] = &row[..] else { continue };
        let origin = if Path::new(file) == own_file(config) {
            Origin::Parameter
        } else if Path::new(file).ends_with(AUTO_FILE) {
            Origin::AlterSystem
        } else {
            Origin::Path(file.clone())
        };
        found.push(Exemption::File { name: name.clone(), value: value.clone(), origin });
    }
    Ok(found)
}

/// The options are left out, because they may contain a password.
fn access_rules(sql: &Connection) -> Result<Vec<String>, Error> {
    let query = format!(
        "select type, array_to_string(database, ','), array_to_string(user_name, ','), address, netmask, auth_method
         from pg_hba_file_rules where error is null and user_name <> '{{{ROLE}}}' limit {}",
        RULES_MAX + 1
    );

    let mut rules = Vec::new();
    for row in sql.query(&query, QUERY_TIME)? {
        let [kind, databases, users, address, mask, method] = &row[..] else { continue };
        if rules.len() == RULES_MAX {
            rules.push("(the view pg_hba_file_rules has further rules)".to_owned());
            break;
        }

        let network = match mask.parse() {
            Ok(IpAddr::V4(mask)) => format!(" {address}/{}", mask.to_bits().leading_ones()),
            Ok(IpAddr::V6(mask)) => format!(" {address}/{}", mask.to_bits().leading_ones()),
            Err(_) if address.is_empty() => String::new(),
            Err(_) => format!(" {address}"),
        };
        let rule = format!("{kind} {databases} {users}{network} {method}");
        rules.push(common_text::shortened(&rule, RULE_LENGTH_MAX).into_owned());
    }
    Ok(rules)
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
