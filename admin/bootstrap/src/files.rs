//! This host's `corosync.conf` and key.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use admin_base::exit;
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::shared::edit::refusal;
use anyhow::{Context, anyhow};
use common_fs::durable::{self, Access};
use crm_settings::environment::Environment;
use membership_conf::{Config, parse_named};

use crate::host::Host;

/// Key size, the same as in `systole keygen`.
const KEY_BYTES: usize = 256;
/// The daemon's CIB directory.
const CIB: &str = "/var/lib/pacemaker/cib";

pub fn key_of(file: &Path, config: &Config) -> PathBuf {
    config.totem.keyfile.as_ref().map_or_else(|| file.with_file_name("authkey"), PathBuf::from)
}

/// The cluster's key; `None` if encryption is off.
pub fn read_key(file: &Path, config: &Config) -> anyhow::Result<Option<Vec<u8>>> {
    if !config.totem.encrypted {
        return Ok(None);
    }
    let path = key_of(file, config);
    let key = common_fs::bounded::read(&path, common_fs::SETTINGS_MAX);
    key.map(Some).with_context(|| format!("cannot read {}", path.display()))
}

/// The local node name, determined without the daemon.
pub fn local_node_name() -> String {
    let config = read(Path::new(CONF)).ok().map(|(_, config)| config);
    let host = Host::here();
    host.node_name(config.as_ref()).to_owned()
}

/// Whether the file exists and is not just the example from Debian's Corosync package.
pub fn belongs_to_a_cluster(file: &Path) -> bool {
    let is_example = |config: &Config| {
        let mut addresses = config.nodes.iter().flat_map(|node| node.addresses.values());
        addresses.all(|address| address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
    };
    file.exists() && !read(file).is_ok_and(|(_, config)| is_example(&config))
}

pub fn read(file: &Path) -> anyhow::Result<(String, Config)> {
    let shown = file.display().to_string();
    let text = common_fs::read(file).map_err(|error| {
        refusal(exit::DATAERR, error.or_create("create it with 'systole cluster setup'"))
    })?;
    let config = parse_named(&shown, &text)?;
    Ok((text, config))
}

/// Replaces the file durably, and keeps a different earlier version as `FILE.previous`.
pub fn write(file: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let what = || format!("cannot write {}", file.display());
    durable::create_directories(file.parent().with_context(what)?, 0o777).with_context(what)?;

    if let Ok(old) = common_fs::read_lossy(file, common_fs::SETTINGS_MAX)
        && old.as_bytes() != content.as_ref()
    {
        durable::replace(&file.with_added_extension("previous"), old, Access::PRIVATE)
            .with_context(what)?;
    }
    durable::replace(file, content, Access::KeptOr(0o644)).with_context(what)
}

pub(crate) fn random<const N: usize>() -> anyhow::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| anyhow!("cannot generate random numbers: {error}"))?;
    Ok(bytes)
}

pub fn new_key() -> anyhow::Result<[u8; KEY_BYTES]> {
    random()
}

/// Path of the key for remote nodes, from `PCMK_authkey_location`.
pub fn remote_key_file() -> anyhow::Result<PathBuf> {
    let environment = Environment::from_files(common_fs::read_optional)?;
    Ok(environment.get("PCMK_authkey_location").unwrap_or("/etc/pacemaker/authkey").into())
}

/// Writes a key so that only the owner can ever read it.
pub fn write_key(path: &Path, key: &[u8]) -> anyhow::Result<()> {
    durable::create_directories(path.parent().unwrap_or(Path::new("/")), 0o777)
        .and_then(|()| durable::replace(path, key, Access::Mode(0o400)))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Makes this host part of a cluster. `note` receives a message if another cluster's CIB is moved away.
pub fn install(
    file: &Path,
    conf: &str,
    key: Option<&[u8]>,
    note: impl FnOnce(&str),
) -> anyhow::Result<Config> {
    // Files in any other location are not used by the local daemon.
    let cib = (file == Path::new(CONF)).then_some(Path::new(CIB));
    replace_files(file, cib, conf, key, note)
}

/// Takes this host out of its cluster. Its files stay as backups. Returns the directory with its CIB, if it had one.
pub fn uninstall() -> anyhow::Result<Option<PathBuf>> {
    let file = Path::new(CONF);
    let key = read(file).ok().map(|(_, config)| key_of(file, &config));
    let kept =
        move_to_backup(Path::new(CIB)).with_context(|| format!("cannot move the CIB in {CIB}"))?;

    for path in key.as_deref().into_iter().chain([file]).filter(|path| path.exists()) {
        durable::rename(path, &path.with_added_extension("previous"))
            .with_context(|| format!("cannot rename {}", path.display()))?;
    }
    crm_host::guard::files::remove_all()?;
    Ok(kept)
}

/// The file with the CIB of a daemon that is not running.
pub fn stored_cib() -> PathBuf {
    Path::new(CIB).join("cib.xml")
}

/// Backs up the CIB if it may belong to another cluster. If that cluster had more views, the members would
/// adopt its CIB and start its resources, even while they still run there. A host that already has the key
/// belonged to this cluster, but an abandoned one may have gone on without it. The configuration is written last, so an interrupted run can be repeated.
fn replace_files(
    file: &Path,
    cib: Option<&Path>,
    conf: &str,
    key: Option<&[u8]>,
    note: impl FnOnce(&str),
) -> anyhow::Result<Config> {
    let config = parse_named("the cluster's corosync.conf", conf)?;
    if let Some(state_dir) = cib.and_then(Path::parent) {
        common_fs::format::STATE.check(state_dir)?;
    }
    let path = key_of(file, &config);
    let was_in_it = key.is_some() && std::fs::read(&path).ok().as_deref() == key;
    if let Some(cib) = cib.filter(|_| !was_in_it || may_be_abandoned(file, &config)) {
        let kept = move_to_backup(cib);
        let kept = kept.with_context(|| format!("cannot move the CIB in {}", cib.display()))?;
        if let Some(kept) = kept {
            let kept = kept.display();
            note(&format!(
                "This host had the CIB of another cluster, or of an abandoned node. It is now in {kept}."
            ));
        }
    }
    if let Some(key) = key {
        write_key(&path, key)?;
    }
    write(file, conf)?;
    Ok(config)
}

/// Whether this host may have been one of the nodes that the cluster has abandoned, according to its present `file`.
fn may_be_abandoned(file: &Path, cluster: &Config) -> bool {
    let own = read(file).ok().and_then(|(_, own)| Some(Host::here().find_node(&own)?.id));
    own.map_or(!cluster.abandoned.is_empty(), |id| cluster.has_abandoned(id))
}

/// Moves a CIB with its journal and backups to a new directory and returns that path; `None` if there is no
/// CIB.
fn move_to_backup(directory: &Path) -> std::io::Result<Option<PathBuf>> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name()));
    let mut names: Vec<_> = names.collect::<std::io::Result<_>>()?;
    names.retain(|name| name.as_bytes().starts_with(b"cib"));
    if names.is_empty() {
        return Ok(None);
    }
    let mut number = 1;
    let to = loop {
        let to = directory.join(format!("other-cluster-{number}"));
        match DirBuilder::new().mode(0o700).create(&to) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            made => break made.map(|()| to)?,
        }
    };
    for name in names {
        durable::rename(&directory.join(&name), &to.join(&name))?;
    }
    Ok(Some(to))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::conf::new_file;

    #[test]
    fn join_does_not_reuse_cib_or_key_of_another_cluster() {
        let root = std::env::temp_dir().join(format!("systole-join-{}", std::process::id()));
        let (file, cib) = (root.join("corosync.conf"), root.join("cib"));
        fs::create_dir_all(&cib).unwrap();
        for name in ["cib.xml", "cib.journal", "cib-1.raw", "shadow.try"] {
            fs::write(cib.join(name), "old").unwrap();
        }
        fs::write(root.join("authkey"), "old").unwrap();
        let nodes = ["a=192.0.2.1", "b=192.0.2.2"].map(|node| node.parse().unwrap());
        let conf = new_file("new", &nodes).unwrap();
        let join = || replace_files(&file, Some(&cib), &conf, Some(b"new"), |_| ()).unwrap();
        let names = |directory: &Path| {
            let entries = fs::read_dir(directory).unwrap();
            let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        // Data in a newer format is not moved, and the key is unchanged.
        let marker = root.join(common_fs::format::STATE.marker);
        fs::write(&marker, "99\n").unwrap();
        let refused = replace_files(&file, Some(&cib), &conf, Some(b"new"), |_| ());
        assert!(refused.is_err_and(|error| error.to_string().contains("format version 99")));
        assert_eq!(names(&cib).len(), 4);
        assert_eq!(fs::read(root.join("authkey")).unwrap(), b"old");
        fs::remove_file(marker).unwrap();
        join();
        assert_eq!(names(&cib), ["other-cluster-1", "shadow.try"]);
        assert_eq!(names(&cib.join("other-cluster-1")), ["cib-1.raw", "cib.journal", "cib.xml"]);
        assert_eq!(fs::read(root.join("authkey")).unwrap(), b"new");
        // On a rejoin, this CIB may be the only one with the latest changes.
        fs::write(cib.join("cib.xml"), "new").unwrap();
        join();
        assert_eq!(names(&cib), ["cib.xml", "other-cluster-1", "shadow.try"]);
        fs::remove_dir_all(&root).unwrap();
    }
}
