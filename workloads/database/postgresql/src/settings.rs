//! The configuration files that the agent generates. They are outside the data directory, and include the user's.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use common_fs::{durable, volatile};
use database_replication::slots::PREFIX;
use database_replication::{Details, Quorum, list};

use super::config::{Config, Outside};
use super::directory::{space, write_file, write_if_changed};
use super::untrusted;

/// The role that standbys, copies and rewinds log in as.
pub(super) const ROLE: &str = "systole_replication";
/// The file of `ALTER SYSTEM`, in the data directory.
pub(super) const AUTO_FILE: &str = "postgresql.auto.conf";
/// Limits for a connection to another server. A WAL receiver ignores `connect_timeout`, but not `tcp_user_timeout`.
const TIMEOUTS: &str = "connect_timeout=2 keepalives_idle=5 keepalives_interval=1 keepalives_count=5 tcp_user_timeout=10000";

/// See [`inherit_from_auto_file`].
const INHERITED_FILE: &str = "inherited.conf";
/// The settings that the agent overrides at times. Backup tools write the first into [`AUTO_FILE`].
const INHERITED: [&str; 2] = ["restore_command", "lc_messages"];
/// Has the parameters for a later adoption; see [`kept_parameters`].
const KEPT_FILE: &str = "parameters.json";

/// The name of a node's replication slot, and of its connection.
pub(super) fn slot(node: &str) -> String {
    let plain: String = plain(node).take(40).collect();
    if plain == node && !plain.contains('_') {
        return format!("{PREFIX}{plain}");
    }
    format!("{PREFIX}{plain}_{}", &cib_xml::digest::md5_hex(node.as_bytes())[..8])
}

/// A node's name in the characters of a slot's name.
fn plain(node: &str) -> impl Iterator<Item = char> {
    node.chars().map(|c| if c.is_ascii_lowercase() || c.is_ascii_digit() { c } else { '_' })
}

/// A node's slot on the outside primary; empty if it has none.
pub(super) fn outside_slot(outside: &Outside, node: &str) -> String {
    let name = |prefix: &String| format!("{prefix}_{}", String::from_iter(plain(node)));
    outside.slot_prefix.as_ref().map(name).unwrap_or_default()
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

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// The connection string for another member. Channel binding proves that the server knows the password, so its
/// certificate need not be verified, as it would be if the root certificate existed.
pub(super) fn conninfo(config: &Config, peer: &Details, application: &str) -> String {
    format!(
        "host={} port={} user={ROLE} dbname=postgres passfile={} application_name={application} \
         sslmode=require sslrootcert=/nonexistent channel_binding=require gssencmode=disable {TIMEOUTS}",
        quoted(&peer.host),
        peer.port,
        quoted(&password_file(config).to_string_lossy()),
    )
}

/// As [`conninfo`], for a standby's stream. The short timeout of its sender does not apply to other consumers.
pub(super) fn stream_conninfo(config: &Config, peer: &Details, node: &str) -> String {
    format!("{} options='-c wal_sender_timeout=5s'", conninfo(config, peer, &slot(node)))
}

/// The user's keywords come last, so they take precedence.
pub(super) fn outside_conninfo(config: &Config, outside: &Outside, application: &str) -> String {
    format!(
        "dbname=postgres passfile={} application_name={} {TIMEOUTS} connect_timeout=10 {}",
        quoted(&outside_password_file(config).to_string_lossy()),
        quoted(application),
        outside.conninfo
    )
}

/// For a stream from another member that follows the outside primary. Its data has no role of the agent yet, and
/// its certificate is its own.
pub(super) fn follower_conninfo(
    config: &Config,
    outside: &Outside,
    peer: &Details,
    node: &str,
) -> String {
    format!(
        "{} host={} hostaddr='' port={} target_session_attrs=any sslmode=require sslrootcert=/nonexistent \
         connect_timeout=2",
        outside_conninfo(config, outside, &slot(node)),
        quoted(&peer.host),
        peer.port
    )
}

pub(super) fn outside_password_file(config: &Config) -> PathBuf {
    config.place.home.join("pgpass-outside")
}

pub(super) fn password_file(config: &Config) -> PathBuf {
    config.place.home.join("pgpass")
}

pub(super) fn main_file(config: &Config) -> PathBuf {
    config.place.home.join("postgresql.conf")
}

/// The file with the parameter `settings`.
pub(super) fn own_file(config: &Config) -> PathBuf {
    config.place.home.join("settings.conf")
}

pub(super) fn put(text: &mut String, name: &str, value: &str) {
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
    /// The server runs with the `wal_level` that logical slots need.
    pub(super) is_logical: bool,
    /// WAL awaits archiving, which does not keep a standby from recycling it.
    pub(super) keeps_wal: bool,
    /// See [`Deadline::bypasses_archive`](database_replication::restore_command::Deadline::bypasses_archive).
    pub(super) bypasses_archive: bool,
    pub(super) delay: Duration,
    /// The server is a primary that answers, or a standby that streams.
    pub(super) is_working: bool,
}

/// The content of [`own_file`].
pub(super) fn own_text(config: &Config) -> anyhow::Result<String> {
    let mut text = String::new();
    for (name, value) in list::settings(&config.settings).map_err(|error| anyhow!(error))? {
        if list::MANAGED.contains(&name.as_str()) {
            bail!("{name} is managed by the agent, and cannot be set");
        }
        put(&mut text, &name, &value);
    }
    Ok(text)
}

/// Stores the parameters `settings` and `hba` as the ones in use.
pub(super) fn accept(config: &Config) -> anyhow::Result<()> {
    write_if_changed(&own_file(config), &own_text(config)?)?;

    let port = config.port.to_string();
    let kept = [("hba", &config.hba), ("port", &port), ("settings", &config.settings)];
    write_if_changed(&config.place.home.join(KEPT_FILE), &serde_json::to_string(&kept)?)
}

/// `config` with the parameters of the last [`accept`].
pub(super) fn with_accepted(config: &Config) -> Config {
    Config {
        settings: accepted(config, "settings"),
        hba: accepted(config, "hba"),
        ..config.clone()
    }
}

pub(super) fn forget_accepted(config: &Config) -> std::io::Result<()> {
    durable::remove(&config.place.home.join(KEPT_FILE))
}

/// The value of a parameter at the last [`accept`].
pub(super) fn accepted(config: &Config, name: &str) -> String {
    let found = kept_parameters(config).into_iter().find(|(known, _)| known == name);
    found.map(|(_, value)| value).unwrap_or_default()
}

/// The parameters that the data was last used with, and that its clients depend on.
pub(super) fn kept_parameters(config: &Config) -> Vec<(String, String)> {
    let text = untrusted::read_text(&config.place.home.join(KEPT_FILE)).unwrap_or_default();
    let all: Vec<(String, String)> = serde_json::from_str(&text).unwrap_or_default();
    all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// Writes the server's files, with these login rules and user maps. Returns whether any has changed.
pub(super) fn write(
    config: &Config,
    version: u32,
    (hba, ident): (String, String),
    state: &Replication,
) -> anyhow::Result<bool> {
    let home = &config.place.home;
    let mut has_changed = update(&home.join("pg_ident.conf"), &ident)?;
    has_changed |= update(&home.join("pg_hba.conf"), &hba)?;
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

pub(super) const HEADER: &str =
    "# Generated by Systole, which overwrites it. Use 'systole database set'.\n";

/// The settings that end a recovery early.
pub(super) const RECOVERY_TARGETS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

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
    set(base_directive(config), &config.base_file().to_string_lossy());
    // Defaults that only the parameter `settings` may override.
    set("listen_addresses", "*");
    // On a primary these would apply to logical subscriptions, and a distant primary needs more time.
    if !state.is_primary && config.outside.is_none() {
        set("wal_receiver_timeout", "5s");
        set("wal_retrieve_retry_interval", "500ms");
    }
    let syncs_slots = version >= 17 && state.is_logical;
    let is_delayed = !state.is_primary && !state.delay.is_zero();
    if syncs_slots && state.upstream.is_some() && !is_delayed {
        set("sync_replication_slots", "on");
        set("hot_standby_feedback", "on");
    }
    if config.place.home.join(INHERITED_FILE).exists() {
        set("include_if_exists", &own(INHERITED_FILE));
    }
    set("include_if_exists", &own("settings.conf"));
    // The settings in `list::MANAGED`.
    set("data_directory", &data.to_string_lossy());
    set("hba_file", &own("pg_hba.conf"));
    set("ident_file", &own("pg_ident.conf"));
    set("external_pid_file", &own("server.pid"));
    set("port", &config.port.to_string());
    set("unix_socket_directories", &format!("\"{}\"", crate::socket::directory(config).display()));
    set("ssl", "on");
    set("hot_standby", "on");
    set("wal_log_hints", "on");
    set("restart_after_crash", "off");
    set("recovery_target_timeline", "latest");
    for name in RECOVERY_TARGETS {
        set(name, "");
    }
    set("recovery_min_apply_delay", &state.delay.as_millis().to_string());
    if is_delayed {
        // Its feedback would stop VACUUM on the primary for the whole delay.
        set("hot_standby_feedback", "off");
    }
    set("synchronous_standby_names", &standby_names(&state.quorum));
    let (conninfo, own_slot) = state.upstream.clone().unwrap_or_default();
    set("primary_conninfo", &conninfo);
    set("primary_slot_name", &own_slot);
    if syncs_slots {
        // Logical consumers must not get ahead of a standby that may be promoted.
        let slots: Vec<String> = state.quorum.voters.iter().map(|node| slot(node)).collect();
        set("synchronized_standby_slots", &slots.join(", "));
    }
    if !state.is_working {
        // Only its log tells why, and the agent recognizes the English messages.
        set("lc_messages", "C");
    }
    if !state.is_primary && state.keeps_wal {
        set("wal_keep_size", "1TB");
    }
    if !state.is_primary && state.bypasses_archive {
        set("restore_command", "");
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

/// A server must not start without a `config_file` that this node has had. The standby of an adopted server may never
/// have had it, and then is only not ready.
fn base_directive(config: &Config) -> &'static str {
    let Some(file) = &config.config_file else { return "include_if_exists" };
    let mut line = String::new();
    put(&mut line, "include", &file.to_string_lossy());

    let was_there =
        || untrusted::read_text(&main_file(config)).is_ok_and(|text| text.contains(&line));
    if file.exists() || was_there() { "include" } else { "include_if_exists" }
}

/// Removes managed settings from the file of `ALTER SYSTEM`, which would override the agent's. Returns their names.
pub(super) fn clean_auto_file(data: &Path) -> anyhow::Result<Vec<String>> {
    remove_from_auto_file(data, &list::MANAGED)
}

/// Moves the [`INHERITED`] settings from that file to one that the agent can override. Returns whether there were any.
pub(super) fn inherit_from_auto_file(config: &Config) -> anyhow::Result<bool> {
    let text = untrusted::read_text(&config.place.data.join(AUTO_FILE)).unwrap_or_default();
    let (_, found) = without(&text, &INHERITED);
    if found.is_empty() {
        return Ok(false);
    }

    let file = config.place.home.join(INHERITED_FILE);
    let earlier = untrusted::read_text(&file).unwrap_or_default();
    let mut inherited = format!("# Moved here from {AUTO_FILE}.\n");
    for name in INHERITED {
        let mut lines = earlier.lines().chain(text.lines());
        if let Some(line) = lines.rfind(|line| !without(line, &[name]).1.is_empty()) {
            inherited += &format!("{line}\n");
        }
    }

    write_file(&file, &inherited)?;
    remove_from_auto_file(&config.place.data, &INHERITED)?;
    Ok(true)
}

pub(super) fn remove_from_auto_file(data: &Path, names: &[&str]) -> anyhow::Result<Vec<String>> {
    let file = data.join(AUTO_FILE);
    let (rest, removed) = without(&untrusted::read_text(&file).unwrap_or_default(), names);
    if !removed.is_empty() {
        durable::replace(&file, rest, durable::Access::KeptOr(0o600))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(removed)
}

/// The text of a configuration file without these settings, and those of them that it had.
pub(super) fn without(text: &str, names: &[&str]) -> (String, Vec<String>) {
    let mut rest = String::new();
    let mut removed = Vec::new();
    for line in text.lines() {
        let name = line.trim().split(['=', ' ', '\t']).next().unwrap_or_default();
        let name = name.to_ascii_lowercase();
        if names.contains(&name.as_str()) {
            removed.push(name);
        } else {
            rest += &format!("{line}\n");
        }
    }
    (rest, removed)
}

#[cfg(test)]
mod tests {
    use std::fs;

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
