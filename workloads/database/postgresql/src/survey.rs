//! Checks, without side effects, whether this node could run a database, or adopt the one that it has.

mod adoption;
mod locales;

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::Path;

use database_replication::Survey;

use super::config::Config;
use super::directory::{Marker, STANDBY_SIGNAL, is_empty, space, system};
use super::installation::Installation;
use super::processes::{lock_line, of_server};
use super::settings::kept_parameters;
use super::untrusted;
use resource_agents_agents::ocf::Context;

/// How many ports are tried.
const PORTS: u16 = 16;
/// The size is only an estimate for a directory with more entries.
const ENTRIES_MAX: usize = 200_000;

pub(super) fn print(context: &Context) {
    let config = Config::of(context).map_err(|failure| failure.reason.unwrap_or_default());
    let survey = config.and_then(|config| survey(&config).map_err(|error| format!("{error:#}")));
    let survey = survey.unwrap_or_else(|error| Survey { error: Some(error), ..Survey::default() });
    resource_agents_agents::print(&survey.encode());
}

fn survey(config: &Config) -> anyhow::Result<Survey> {
    let installation = Installation::find(config)?;
    let node = crate::cluster::own_node().unwrap_or_default();
    crate::processes::become_user(&config.place.user)?;
    ensure_port_is_allowed(config)?;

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
    let (user, port) = (&config.place.user.name, config.port);
    let bound = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port));
    if bound.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        anyhow::bail!("the user {user} may not listen on port {port}; choose one above 1023");
    }
    Ok(())
}

fn inspect(config: &Config, version: u32) -> Survey {
    let data = &config.place.data;
    let running_port = lock_line(data, 3).filter(|_| !of_server(data).is_empty());
    let reserved = reserved_ports(data);
    let is_free =
        |port: &u16| running_port == Some(*port) || (is_unused(*port) && !reserved.contains(port));
    let is_managed = Marker::is_managed(&config.place);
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
    let below = |parent: &Path| {
        fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let instances =
        below(Path::new("/etc/postgresql")).flat_map(|version| below(&version).collect::<Vec<_>>());
    let port = |instance: std::path::PathBuf| {
        let read = |name: &str| untrusted::read_text(&instance.join(name)).unwrap_or_default();
        let is_adopted = data.ends_with(instance.strip_prefix("/etc/postgresql").ok()?);
        read("start.conf")
            .lines()
            .find(|line| line.trim() == "auto" && is_enabled && !is_adopted)?;
        let settings = read("postgresql.conf");
        let value = settings
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix("port")?.trim().strip_prefix('='));
        value?.split_whitespace().next()?.parse().ok()
    };
    instances.filter_map(port).collect()
}

/// The bytes of the files in the subdirectories of `base`.
fn size(base: &Path) -> u64 {
    let databases = fs::read_dir(base).into_iter().flatten().flatten();
    let files = databases
        .flat_map(|database| fs::read_dir(database.path()).into_iter().flatten().flatten());
    files.take(ENTRIES_MAX).filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}
