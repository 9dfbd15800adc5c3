//! Checks, without side effects, whether this node could run a database, or adopt the one that it has.

mod adoption;
mod locales;

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::{Path, PathBuf};

use database_replication::Survey;

use super::config::Config;
use super::confinement;
use super::directory::{Marker, STANDBY_SIGNAL, is_empty, space, system};
use super::installation::Installation;
use super::processes::{lock_line, of_server};
use super::settings::kept_parameters;
use super::untrusted;
use resource_agents_agents::ocf::Context;

/// Has the configuration of each of Debian's instances in `VERSION/NAME`.
const DEBIAN_INSTANCES: &str = "/etc/postgresql";
/// How many ports are tried.
const PORTS: u16 = 16;
/// The size is only an estimate for a directory with more entries.
const ENTRIES_MAX: usize = 200_000;

pub(super) fn print(context: &Context) {
    let result = match Config::of(context) {
        Ok(config) => survey(&config).map_err(|error| format!("{error:#}")),
        Err(failure) => Err(failure.reason.unwrap_or_default()),
    };
    let survey = result.unwrap_or_else(|error| Survey { error: Some(error), ..Survey::default() });
    resource_agents_agents::print(&survey.encode());
}

fn survey(config: &Config) -> anyhow::Result<Survey> {
    let installation = Installation::find(config)?;
    let node = crate::cluster::own_node().unwrap_or_default();
    crate::processes::become_user(&config.place.user)?;
    ensure_port_is_allowed(config)?;
    confinement::ensure_port_is_allowed(&installation.path("postgres"), config.port)?;

    if let Some(file) =
        config.config_file.as_ref().filter(|file| !file.starts_with(&config.place.data))
    {
        let unreadable =
            |error| anyhow::anyhow!("cannot read config_file {}: {error}", file.display());
        untrusted::read(file).map_err(unreadable)?;
    }

    let mut survey = inspect(config, installation.version);
    if survey.is_empty {
        locales::ensure_installed(&config.initdb_options)?;
    }
    if survey.system.is_some() {
        adoption::examine(config, &installation, &node, &mut survey);
    }
    Ok(survey)
}

/// Call as the database's user, for whom a privileged port looks unused.
fn ensure_port_is_allowed(config: &Config) -> anyhow::Result<()> {
    let user = &config.place.user.name;
    let port = config.port;
    let bound = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port));
    if bound.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        anyhow::bail!("the user {user} may not listen on port {port}; choose one above 1023");
    }
    Ok(())
}

fn inspect(config: &Config, version: u32) -> Survey {
    let data = &config.place.data;
    let is_managed = Marker::is_managed(&config.place);

    // A server that has crashed leaves its lock file behind.
    let running_port = if of_server(data).is_empty() { None } else { lock_line(data, 3) };
    let reserved = reserved_ports(data);
    let is_free =
        |port: &u16| running_port == Some(*port) || (is_unused(*port) && !reserved.contains(port));

    Survey {
        error: None,
        version,
        free_ports: (config.port..=config.port.saturating_add(PORTS)).filter(is_free).collect(),
        running_port,
        data_dir: data.to_string_lossy().into_owned(),
        is_empty: is_empty(data),
        system: system(data),
        is_standby: data.join(STANDBY_SIGNAL).exists(),
        is_managed,
        parameters: if is_managed { kept_parameters(config) } else { Vec::new() },
        data_bytes: size(&data.join("base")),
        free_bytes: space(data).map_or(0, |(free, _)| free),
        ..Survey::default()
    }
}

fn is_unused(port: u16) -> bool {
    let is_taken = |bound: std::io::Result<TcpListener>| {
        bound.is_err_and(|e| e.kind() == ErrorKind::AddrInUse)
    };
    !is_taken(TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))
        && !is_taken(TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))
}

/// The ports of Debian's other instances that systemd starts at the next boot.
fn reserved_ports(data: &Path) -> Vec<u16> {
    let is_enabled = Path::new("/run/systemd/system").exists()
        && Path::new("/etc/systemd/system/multi-user.target.wants/postgresql.service").exists();
    if !is_enabled {
        return Vec::new();
    }

    let mut ports = Vec::new();
    for instance in two_levels_below(Path::new(DEBIAN_INSTANCES)) {
        let is_adopted =
            instance.strip_prefix(DEBIAN_INSTANCES).is_ok_and(|name| data.ends_with(name));
        if !is_adopted && starts_at_boot(&instance) {
            ports.extend(configured_port(&instance));
        }
    }
    ports
}

fn starts_at_boot(instance: &Path) -> bool {
    let text = untrusted::read_text(&instance.join("start.conf")).unwrap_or_default();
    text.lines().any(|line| line.trim() == "auto")
}

/// The last line with a setting decides.
fn configured_port(instance: &Path) -> Option<u16> {
    let text = untrusted::read_text(&instance.join("postgresql.conf")).ok()?;
    let mut lines = text.lines().rev();
    let value = lines.find_map(|line| line.strip_prefix("port")?.trim().strip_prefix('='))?;
    value.split_whitespace().next()?.parse().ok()
}

/// The bytes of the files in the subdirectories of `base`.
fn size(base: &Path) -> u64 {
    let files = two_levels_below(base).take(ENTRIES_MAX);
    files.filter_map(|file| file.symlink_metadata().ok()).map(|file| file.len()).sum()
}

/// What cannot be listed is left out.
fn two_levels_below(directory: &Path) -> impl Iterator<Item = PathBuf> {
    entries(directory).flat_map(|child| entries(&child))
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
