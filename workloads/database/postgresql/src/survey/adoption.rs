//! Compares an existing server with what the agent would make of it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use common_text::command;
use database_replication::{Survey, list};

use crate::aside::entries;
use crate::config::Config;
use crate::former::OPTIONS_FILE;
use crate::installation::Installation;
use crate::logins::Logins;
use crate::observe::QUERY_TIME;
use crate::processes::lock_line;
use crate::settings::{self, AUTO_FILE, RECOVERY_TARGETS, Replication};
use crate::sql::Connection;
use crate::trial::Trial;
use crate::untrusted;

const UNITS: &str = "/etc/systemd/system/multi-user.target.wants";
const UNLOGGED_MAX: usize = 5;
/// The settings that the agent may give another value.
const COMPARED: [&str; 14] = [
    "hot_standby",
    "listen_addresses",
    "log_directory",
    "logging_collector",
    "max_replication_slots",
    "max_slot_wal_keep_size",
    "max_wal_senders",
    "recovery_min_apply_delay",
    "restart_after_crash",
    "ssl",
    "unix_socket_directories",
    "wal_keep_size",
    "wal_log_hints",
    "synchronous_standby_names",
];

/// Adds what an adoption would change, and what rules it out.
pub(super) fn examine(
    config: &Config,
    installation: &Installation,
    node: &str,
    survey: &mut Survey,
) {
    let data = &config.place.data;
    let mut config = config.clone();
    survey.obstacles.extend(rival_units(data));

    if !survey.is_managed && !survey.is_standby {
        for file in unlogged_tables(data) {
            let name = table_name(&config, survey.running_port, &file);
            survey.unlogged.push(name.unwrap_or_else(|| format!("the file {}", file.display())));
        }
    }
    if !survey.is_managed && survey.running_port.is_some() {
        keep_command_line(&mut config, survey);
    }

    if let Err(error) = try_files(&config, installation, node, survey) {
        let base = config.base_file();
        survey.obstacles.push(format!("its settings in {} do not work: {error:#}", base.display()));
    }
}

fn try_files(
    config: &Config,
    installation: &Installation,
    node: &str,
    survey: &mut Survey,
) -> anyhow::Result<()> {
    let logins = Logins::locate(config, installation, config.hba.clone());
    let delay = config.policy.members.delay(node);
    let replication = Replication {
        is_primary: true,
        delay: delay.unwrap_or_default(),
        ..Replication::default()
    };
    let trial = Trial::prepare(config, installation, &logins, &replication)?;
    trial.run()?;
    if survey.is_managed {
        return Ok(());
    }

    for (name, before) in present_settings(config, installation, survey.running_port) {
        let after = trial.setting(&name)?.trim_matches('"').to_owned();
        match name.as_str() {
            "recovery_min_apply_delay" if before != "0" && survey.is_standby && delay.is_none() => {
                survey.obstacles.push(format!(
                    "it would lose its delay of {before} ms: add delay={node}:TIME, or remove {name}"
                ));
            }
            _ if before == after => {}
            "synchronous_standby_names" => {
                survey.changes.push(format!("{name} ('{before}') will follow the parameter durability"));
            }
            "listen_addresses" => match logins.trust_beyond(&before) {
                Some(rule) => survey.obstacles.push(format!(
                    "{name} would change from '{before}' to '{after}', so the rule '{rule}' in {} would admit other \
                     hosts without a password: change or remove that rule",
                    logins.hba_file().display()
                )),
                None => survey.changes.push(format!(
                    "{name} changes from '{before}' to '{after}', so that the other nodes and the floating address \
                     reach the server; pg_hba.conf alone then decides who can log in"
                )),
            },
            _ => survey.changes.push(format!("{name} changes from '{before}' to '{after}'")),
        }
    }

    let automatic = untrusted::read_text(&config.place.data.join(AUTO_FILE)).unwrap_or_default();
    let (_, removed) = settings::without(&automatic, &list::MANAGED);
    if !removed.is_empty() {
        let names = removed.join(", ");
        survey
            .changes
            .push(format!("{AUTO_FILE} loses the settings that the agent manages: {names}"));
    }

    let user = &config.place.user.name;
    if logins.overrides_local_logins(user) {
        survey.changes.push(format!(
            "logins as {user} through the Unix socket will use peer authentication, and admit only the system \
             users {user} and root"
        ));
    }
    Ok(())
}

/// The values of the settings that may change. A running server also names those whose files were edited since it
/// started. One that does not admit the agent is judged by its files and its command line.
fn present_settings(
    config: &Config,
    installation: &Installation,
    port: Option<u16>,
) -> BTreeMap<String, String> {
    let names = [&COMPARED[..], &RECOVERY_TARGETS].concat();
    let query = format!(
        "select name, setting from pg_settings where name in ('{}') or pending_restart",
        names.join("', '")
    );

    let data = &config.place.data;
    if let Some(rows) = ask_running_server(config, port, "postgres", &query) {
        return rows
            .into_iter()
            .filter_map(|row| <[String; 2]>::try_from(row).ok())
            .map(Into::into)
            .collect();
    }

    let mut given = BTreeMap::new();
    if port.is_some() {
        given.extend(options(&untrusted::read_text(&data.join(OPTIONS_FILE)).unwrap_or_default()));
    }
    let read = |name: &&str| {
        let value = match given.get(*name) {
            Some(value) => value.clone(),
            None => installation.setting(data, &config.base_file(), name).ok()?,
        };
        Some((name.to_string(), value))
    };
    names.iter().filter_map(read).collect()
}

/// Returns `None` if there is no such server, or it does not admit the agent.
fn ask_running_server(
    config: &Config,
    port: Option<u16>,
    database: &str,
    query: &str,
) -> Option<Vec<Vec<String>>> {
    let directory: PathBuf = lock_line(&config.place.data, 4)?;
    let socket = directory.join(format!(".s.PGSQL.{}", port?));

    let sql = Connection::local(config, &socket, database, &[], QUERY_TIME).ok()?;
    let rows = sql.query(query, QUERY_TIME).ok();
    sql.close();
    rows
}

/// Turns what the running server was started with into parameters and settings.
fn keep_command_line(config: &mut Config, survey: &mut Survey) {
    let data = config.place.data.clone();
    let text = untrusted::read_text(&data.join(OPTIONS_FILE)).unwrap_or_default();

    for (name, value) in options(&text) {
        if name == "config_file"
            && config.config_file.is_none()
            && Path::new(&value) != config.base_file()
        {
            config.config_file = Some(PathBuf::from(&value));
            survey.parameters.push((name, value));
        } else if name == "hba_file" || name == "ident_file" {
            survey.obstacles.push(format!(
                "its command line sets {name}: set that in postgresql.conf, and restart it"
            ));
        } else if !list::MANAGED.contains(&name.as_str()) && name != "listen_addresses" {
            survey.options.push((name, value));
        }
    }

    // Local clients know the first directory.
    if let Some(directory) = lock_line::<String>(&data, 4).filter(|path| path.starts_with('/'))
        && fs::canonicalize(&directory).ok() != fs::canonicalize(&config.socket_dir).ok()
    {
        survey.parameters.push(("socket_dir".to_owned(), directory));
    }
}

/// The settings in `postmaster.opts`, which has each argument in double quotes.
fn options(text: &str) -> Vec<(String, String)> {
    let arguments = text.trim_end().split_once(" \"").map_or("", |(_, arguments)| arguments);
    let mut arguments = arguments.strip_suffix('"').unwrap_or_default().split("\" \"");

    let mut found = Vec::new();
    while let Some(argument) = arguments.next() {
        let mut value = || match argument.get(2..) {
            Some("") | None => arguments.next().unwrap_or_default(),
            Some(attached) => attached,
        };
        let pair = match argument.get(..2) {
            Some("--" | "-c") => value().split_once('='),
            Some("-B") => Some(("shared_buffers", value())),
            Some("-N") => Some(("max_connections", value())),
            Some("-S") => Some(("work_mem", value())),
            _ => None,
        };
        if let Some((name, value)) = pair {
            found.push((name.replace('-', "_").to_ascii_lowercase(), value.to_owned()));
        }
    }
    found
}

/// Describes the enabled units that would start this server too, for example writable after a fence.
fn rival_units(data: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for link in entries(Path::new(UNITS), "").unwrap_or_default() {
        let name = link.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name == "patroni.service"
            || (name.starts_with("postgres") && runs_directory(&link, &name, data))
        {
            found.push(format!(
                "{name} would start the server too: run {}",
                command!("systemctl disable {}", name)
            ));
        }
    }
    found
}

/// Whether a unit has this `PGDATA`. The agent handles Debian's units, which have none, itself.
fn runs_directory(unit: &Path, name: &str, data: &Path) -> bool {
    let drop_ins = Path::new(UNITS).with_file_name(format!("{name}.d"));
    let mut drop_ins = entries(&drop_ins, "").unwrap_or_default();
    drop_ins.sort();

    let mut directory = None;
    for file in [unit.to_owned()].iter().chain(&drop_ins) {
        let text = untrusted::read_text(file).unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.trim().strip_prefix("Environment="));
        for word in lines.flat_map(str::split_whitespace) {
            if let Some(value) = word.trim_matches('"').strip_prefix("PGDATA=") {
                directory = Some(PathBuf::from(value));
            }
        }
    }
    directory
        .is_some_and(|directory| fs::canonicalize(directory).ok() == fs::canonicalize(data).ok())
}

/// A table's initialization fork is empty, unlike that of an index or sequence.
fn unlogged_tables(data: &Path) -> Vec<PathBuf> {
    let below = |directory: PathBuf| entries(&directory, "").unwrap_or_default();
    let tablespaces = below(data.join("pg_tblspc")).into_iter().flat_map(below);
    let databases = tablespaces.chain([data.join("base")]).flat_map(below);
    let size = |path: &Path| fs::metadata(path).map_or(0, |file| file.len());

    let filled = databases.flat_map(below).filter_map(|fork| {
        let table = Path::new(fork.to_str()?.strip_suffix("_init")?);
        let has_rows = size(&fork) == 0 && size(table) > 0;
        has_rows.then(|| table.strip_prefix(data).unwrap_or(table).to_owned())
    });
    filled.take(UNLOGGED_MAX).collect()
}

/// The table in a file. The file's directory is named after the OID of its database.
fn table_name(config: &Config, port: Option<u16>, file: &Path) -> Option<String> {
    let number = |path: &Path| path.file_name()?.to_str()?.parse::<u32>().ok();
    let (oid, file_node) = (number(file.parent()?)?, number(file)?);
    let ask = |database: &str, query: String| {
        ask_running_server(config, port, database, &query)?.pop()?.pop()
    };

    let database = ask("postgres", format!("select datname from pg_database where oid = {oid}"))?;
    let query = format!(
        "select oid::regclass from pg_class where relpersistence = 'u' and pg_relation_filenode(oid) = {file_node}"
    );
    let table = ask(&database, query)?;
    Some(format!("{table} in the database {database}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_a_setting_are_read_from_the_command_line() {
        let text = "/bin/postgres \"-D\" \"/d\" \"--config-file=/e/a b.conf\" \"-c\" \"Work_Mem=8MB\" \
                    \"-cfsync=on\" \"-N\" \"50\" \"-p\" \"5433\"\n";
        assert_eq!(
            list::join(&options(text)),
            "config_file='/e/a b.conf'; work_mem=8MB; fsync=on; max_connections=50"
        );
        assert_eq!(options("/bin/postgres\n"), []);
    }
}
