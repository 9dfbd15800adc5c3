//! The configuration files that the agent generates. They are outside the data directory, and include the user's.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use common_fs::{durable, volatile};
use database_replication::{Details, Quorum, list};

use super::config::Config;
use super::directory::{space, write_file};
use super::installation::{Installation, output};
use super::untrusted;

/// The role that standbys, copies and rewinds log in as.
pub(super) const ROLE: &str = "systole_replication";
/// Name prefix of the agent's replication slots.
pub(super) const SLOT_PREFIX: &str = "systole_node_";

/// Has the parameters for a later adoption; see [`kept_parameters`].
const KEPT_FILE: &str = "parameters.json";

/// The name of a node's replication slot, and of its connection.
pub(super) fn slot(node: &str) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let plain: String = node.chars().map(|c| if is_plain(c) { c } else { '_' }).take(40).collect();
    if plain == node && !plain.contains('_') {
        return format!("{SLOT_PREFIX}{plain}");
    }
    format!("{SLOT_PREFIX}{plain}_{}", &cib_xml::digest::md5_hex(node.as_bytes())[..8])
}

/// The value of `synchronous_standby_names`.
pub(super) fn standby_names(quorum: &Quorum) -> String {
    let slots: Vec<String> = quorum.voters.iter().map(|node| slot(node)).collect();
    match quorum.copies {
        0 => String::new(),
        copies if slots.is_empty() => format!("ANY {copies} (systole_nobody)"),
        copies => format!("ANY {copies} ({})", slots.join(", ")),
    }
}

/// The connection string for another member. Channel binding proves that the server knows the password, so its
/// certificate need not be verified. A WAL receiver ignores `connect_timeout`, but not `tcp_user_timeout`.
pub(super) fn conninfo(config: &Config, peer: &Details, application: &str) -> String {
    let quoted = |text: &str| format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"));
    format!(
        "host={} port={} user={ROLE} dbname=postgres passfile={} application_name={application} \
         sslmode=require channel_binding=require gssencmode=disable connect_timeout=2 keepalives_idle=5 \
         keepalives_interval=1 keepalives_count=5 tcp_user_timeout=10000",
        quoted(&peer.host),
        peer.port,
        quoted(&password_file(config).to_string_lossy()),
    )
}

pub(super) fn password_file(config: &Config) -> PathBuf {
    config.place.home.join("pgpass")
}

pub(super) fn main_file(config: &Config) -> PathBuf {
    config.place.home.join("postgresql.conf")
}

fn put(text: &mut String, name: &str, value: &str) {
    let _ = writeln!(text, "{name} = '{}'", value.replace('\\', "\\\\").replace('\'', "''"));
}

/// Returns whether the file changed. These files are regenerated at every start, so they need no fsync.
fn update(path: &Path, content: &str) -> anyhow::Result<bool> {
    if untrusted::read(path).is_ok_and(|old| old == content.as_bytes()) {
        return Ok(false);
    }
    let new = path.with_extension("new");
    let written = volatile::write(&new, content).and_then(|()| volatile::rename(&new, path));
    written.map(|()| true).map_err(|error| anyhow!("cannot write {}: {error}", path.display()))
}

/// The settings that depend on replication decisions.
#[derive(Default)]
pub(super) struct Replication {
    /// The connection string of the upstream, and this node's slot there.
    pub(super) upstream: Option<(String, String)>,
    pub(super) quorum: Quorum,
    pub(super) is_primary: bool,
    /// The server has `wal_level=logical`.
    pub(super) is_logical: bool,
    /// WAL awaits archiving, which does not keep a standby from recycling it.
    pub(super) keeps_wal: bool,
}

/// Writes the user's settings if the server accepts them; otherwise keeps the previous ones.
pub(super) fn write_own(config: &Config, installation: &Installation) -> anyhow::Result<()> {
    let mut text = String::new();
    for (name, value) in list::settings(&config.settings).map_err(|error| anyhow!(error))? {
        if list::MANAGED.contains(&name.as_str()) {
            bail!("{name} is managed by the agent, and cannot be set");
        }
        put(&mut text, &name, &value);
    }
    let (home, trial) = (&config.place.home, config.place.home.join("trial.conf"));
    update(&trial, &text)?;
    let mut check = installation.command("postgres");
    check
        .args(["-C", "work_mem", "-D"])
        .arg(home)
        .arg(format!("--config-file={}", trial.display()));
    let checked = output(&mut check);
    fs::remove_file(&trial)?;
    checked.map_err(|error| {
        anyhow!("{}", error.to_string().split(" in file ").next().unwrap_or_default())
    })?;
    let port = config.port.to_string();
    let kept = [("hba", &config.hba.join("; ")), ("port", &port), ("settings", &config.settings)];
    write_file(&home.join(KEPT_FILE), &serde_json::to_string(&kept)?)?;
    write_file(&home.join("settings.conf"), &text)
}

/// The parameters that the data was last used with, and that its clients depend on.
pub(super) fn kept_parameters(config: &Config) -> Vec<(String, String)> {
    let text = untrusted::read_text(&config.place.home.join(KEPT_FILE)).unwrap_or_default();
    let all: Vec<(String, String)> = serde_json::from_str(&text).unwrap_or_default();
    all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// Writes the server's files, and returns whether any has changed.
pub(super) fn write(config: &Config, version: u32, state: &Replication) -> anyhow::Result<bool> {
    let home = &config.place.home;
    let mut has_changed = update(&home.join("pg_hba.conf"), &hba(config))?;
    has_changed |= update(&main_file(config), &main(config, version, state))?;
    if !home.join("server.crt").exists() {
        let names = [config.place.id.clone()];
        let made = common_tls::certificate::make(&names, jiff::Timestamp::now().as_second());
        let made = made.map_err(|_| anyhow!("cannot create a certificate"))?;
        write_file(
            &home.join("server.key"),
            &common_tls::certificate::pem("PRIVATE KEY", &made.key),
        )?;
        write_file(
            &home.join("server.crt"),
            &common_tls::certificate::pem("CERTIFICATE", &made.certificate),
        )?;
    }
    Ok(has_changed)
}

/// Moves the generated certificate and key aside if the server exited for a `reason` that names either. The
/// next start generates new ones.
pub(super) fn retire_rejected_certificate(config: &Config, reason: &str) -> anyhow::Result<()> {
    let files = ["server.crt", "server.key"].map(|name| config.place.home.join(name));
    if !files.iter().any(|file| reason.contains(&*file.to_string_lossy())) {
        return Ok(());
    }

    for file in files.iter().filter(|file| file.exists()) {
        let aside = format!("{}.rejected", file.display());
        durable::rename(file, Path::new(&aside))
            .with_context(|| format!("cannot create {aside}"))?;
    }
    Ok(())
}

const HEADER: &str = "# Generated by Systole, which overwrites it. Use 'systole database set'.\n";

fn hba(config: &Config) -> String {
    let base = fs::read(config.base_file().with_file_name("pg_hba.conf")).unwrap_or_default();
    format!(
        "{HEADER}local all \"{}\" peer\nhostssl replication,postgres {ROLE} all scram-sha-256\n\
         host replication,all {ROLE} all reject\n{}\n{}",
        config.place.user.name,
        config.hba.join("\n"),
        String::from_utf8_lossy(&base)
    )
}

fn main(config: &Config, version: u32, state: &Replication) -> String {
    let own = |name: &str| config.place.home.join(name).to_string_lossy().into_owned();
    let (mut text, data) = (HEADER.to_owned(), &config.place.data);
    let mut set = |name: &str, value: &str| put(&mut text, name, value);
    // Defaults that the user's base file may override.
    set("ssl_cert_file", &own("server.crt"));
    set("ssl_key_file", &own("server.key"));
    set("logging_collector", "on");
    set("log_directory", &own("log"));
    set("log_filename", "postgresql-%a.log");
    set("log_truncate_on_rotation", "on");
    set("log_rotation_size", "0");
    set("wal_keep_size", "128MB");
    let total = space(&data.join("pg_wal")).map_or(0, |(_, total)| total);
    set("max_slot_wal_keep_size", &format!("{}MB", (total >> 22).clamp(64, 1 << 30)));
    set("max_wal_senders", "32");
    set("max_replication_slots", "32");
    set("include_if_exists", &config.base_file().to_string_lossy());
    // Defaults that only the parameter `settings` may override.
    set("listen_addresses", "*");
    set("wal_sender_timeout", "5s");
    set("wal_receiver_timeout", "5s");
    set("wal_retrieve_retry_interval", "500ms");
    let syncs_slots = version >= 17 && state.is_logical;
    if syncs_slots && state.upstream.is_some() {
        set("sync_replication_slots", "on");
        set("hot_standby_feedback", "on");
    }
    set("include_if_exists", &own("settings.conf"));
    // The settings in `list::MANAGED`.
    set("data_directory", &data.to_string_lossy());
    set("hba_file", &own("pg_hba.conf"));
    set("external_pid_file", &own("server.pid"));
    set("port", &config.port.to_string());
    set("unix_socket_directories", &format!("\"{}\"", config.socket_dir.display()));
    set("ssl", "on");
    set("hot_standby", "on");
    set("wal_log_hints", "on");
    set("restart_after_crash", "off");
    set("recovery_target_timeline", "latest");
    set("recovery_min_apply_delay", "0");
    set("synchronous_standby_names", &standby_names(&state.quorum));
    let (conninfo, own_slot) = state.upstream.clone().unwrap_or_default();
    set("primary_conninfo", &conninfo);
    set("primary_slot_name", &own_slot);
    if syncs_slots {
        // Logical consumers must not get ahead of a standby that may be promoted.
        let slots: Vec<String> = state.quorum.voters.iter().map(|node| slot(node)).collect();
        set("synchronized_standby_slots", &slots.join(", "));
    }
    if !state.is_primary && state.keeps_wal {
        set("wal_keep_size", "1TB");
    }
    if !state.is_primary && state.upstream.is_none() {
        // Reach the final position quickly, and keep the WAL that a rewind needs.
        set("restore_command", "");
        set("wal_retrieve_retry_interval", "100ms");
        set("max_standby_streaming_delay", "0");
        set("max_standby_archive_delay", "0");
        set("wal_keep_size", "1TB");
    }
    text
}

/// Removes managed settings from the file of `ALTER SYSTEM`, which would override the agent's. Returns their names.
pub(super) fn clean_auto_file(data: &Path) -> anyhow::Result<Vec<String>> {
    let file = data.join("postgresql.auto.conf");
    let text = untrusted::read_text(&file).unwrap_or_default();
    let name =
        |line: &str| line.split(['=', ' ', '\t']).next().unwrap_or_default().to_ascii_lowercase();
    let is_managed = |line: &&str| list::MANAGED.contains(&name(line.trim()).as_str());
    let (managed, others): (Vec<&str>, Vec<&str>) = text.lines().partition(is_managed);
    if !managed.is_empty() {
        write_file(&file, &(others.join("\n") + "\n"))?;
    }
    Ok(managed.into_iter().map(|line| name(line.trim())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_nodes_have_different_valid_slots() {
        let long = "x".repeat(100);
        let names = ["db1", "db-1", "db_1", "DB-1", "db.1", &long, &long[1..]].map(slot);
        assert_eq!(names[0], "systole_node_db1");
        assert_eq!(std::collections::BTreeSet::from(names.clone()).len(), names.len());
        for name in names {
            assert!(
                name.len() <= 63 && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
            );
        }
    }

    #[test]
    fn only_managed_settings_of_alter_system_are_removed() {
        let data = tempfile::tempdir().unwrap();
        let file = data.path().join("postgresql.auto.conf");
        fs::write(&file, "# port\nwork_mem = '8MB'\nsynchronous_standby_names = ''\n").unwrap();
        assert_eq!(clean_auto_file(data.path()).unwrap(), ["synchronous_standby_names"]);
        assert_eq!(fs::read_to_string(&file).unwrap(), "# port\nwork_mem = '8MB'\n");
    }
}
