//! Both sides of the transfer of the cluster configuration and key to a new node.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, IsTerminal, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use admin_ops::settings::CONF;
use anyhow::{Context, bail, ensure};
use clap::Args;
use membership_conf::{Config, Node, parse_named};

use super::invitation::{Channel, Grant, Token};
use super::{local, remote};
use crate::{doctor, note, print_done};

/// The daemon's CIB directory.
const CIB: &str = "/var/lib/pacemaker/cib";

#[derive(Args)]
pub(crate) struct Join {
    /// The token; read from standard input if not given, so that other users cannot see it
    token: Option<String>,
    /// Check this machine, start the daemon and enable it at boot
    #[arg(long, conflicts_with = "config")]
    start: bool,
    /// Replace the files of another cluster; its CIB is moved to a backup directory
    #[arg(long)]
    force: bool,
    /// The file to write; the key is written next to it
    #[arg(long, default_value = CONF)]
    config: PathBuf,
}

/// Fetches this node's files from a member.
pub(super) fn join(verb: &Join, json: bool) -> anyhow::Result<()> {
    let running = crm_ipc::Client::connect().is_ok();
    ensure!(!running, "this node is already in a cluster: its daemon is running");
    ensure_unused()?;
    let shown = verb.config.display();
    ensure!(
        verb.force || !local::belongs_to_a_cluster(&verb.config),
        "{shown} exists, so this node may belong to another cluster; use --force to replace it and \
         the key"
    );
    let token = match &verb.token {
        Some(token) => token.clone(),
        None => {
            // Do not prompt in non-interactive JSON mode.
            if !json || std::io::stdin().is_terminal() {
                complain!("Token:");
            }
            let mut line = String::new();
            std::io::stdin().read_line(&mut line).context("cannot read the token")?;
            line
        }
    };
    let token: Token = token.parse()?;
    let mut member = Channel::connect(&token)?;
    let granted: Result<Grant, String> = member.receive().context("the member did not respond")?;
    let grant = granted.map_err(|reason| anyhow::anyhow!("the cluster refused: {reason}"))?;
    let Some(conf) = &grant.conf else {
        return remote::join(&mut member, &grant, verb.start, json);
    };
    let written = write_files(&verb.config, conf, grant.key.as_deref(), json);
    member.send(&written.as_ref().map(|_| ()).map_err(|error| format!("{error:#}")))?;
    let config = written?;
    let is_own = |node: &&Node| node.name.as_deref() == Some(&grant.name);
    let only_votes = config.nodes.iter().find(is_own).is_some_and(|node| node.votes_only);
    let cluster = config.totem.cluster_name;
    let mut text = format!("This node is configured as {} of cluster {cluster}.", grant.name);
    if !verb.start {
        text += " To start it now and at boot:\n  systole cluster enable\n  systole cluster start";
        if !only_votes {
            text += "\nThen create a fence device for it: systole stonith create --help";
        }
    }
    print_done(json, "configured", &[&grant.name], &text);
    if verb.start { local::check_and_start(json) } else { Ok(()) }
}

/// Bundles `conf` and its key for the node.
pub(super) fn grant(node: &str, conf: String) -> anyhow::Result<Grant> {
    let config = parse_named(CONF, &conf)?;
    let key = config.totem.encrypted.then(|| local::key_of(Path::new(CONF), &config));
    let read = |key: PathBuf| {
        std::fs::read(&key).with_context(|| format!("cannot read {}", key.display()))
    };
    Ok(Grant { name: node.to_owned(), conf: Some(conf), key: key.map(read).transpose()? })
}

/// Sends a new node its files, or the reason for refusal.
pub(super) fn send_grant(
    guest: &mut Channel,
    granted: anyhow::Result<Grant>,
) -> anyhow::Result<()> {
    guest.send(&granted.as_ref().map_err(|error| format!("{error:#}")))?;
    let name = granted?.name;
    let again = "the node may not have received its files; run the command again";
    let written: Result<(), String> = guest.receive().context(again)?;
    if let Err(reason) = written {
        bail!("{name} could not write its files: {reason}\n{again}");
    }
    Ok(())
}

/// Refuses to replace files that another cluster manager is using.
pub(super) fn ensure_unused() -> anyhow::Result<()> {
    let running = doctor::others();
    ensure!(
        running.is_empty(),
        "this host is in another cluster: {} is running. Stop it first, and remove its package or \
         disable its unit",
        running.join(", ")
    );
    Ok(())
}

/// Makes this host part of a cluster.
pub(super) fn write_files(
    file: &Path,
    conf: &str,
    key: Option<&[u8]>,
    json: bool,
) -> anyhow::Result<Config> {
    // Files in any other location are not used by the local daemon.
    let cib = (file == Path::new(CONF)).then_some(Path::new(CIB));
    replace_files(file, cib, conf, key, json)
}

/// Backs up the CIB if it may belong to another cluster. If that cluster had more views, the members would
/// adopt its CIB and start its resources, even while they still run there. A host that already has the key
/// belonged to this cluster. The configuration is written last, so an interrupted run can be repeated.
fn replace_files(
    file: &Path,
    cib: Option<&Path>,
    conf: &str,
    key: Option<&[u8]>,
    json: bool,
) -> anyhow::Result<Config> {
    let config = parse_named("the cluster's corosync.conf", conf)?;
    if let Some(state_dir) = cib.and_then(Path::parent) {
        crm_stored::STATE.check(state_dir)?;
    }
    let path = local::key_of(file, &config);
    let was_in_it = key.is_some() && std::fs::read(&path).ok().as_deref() == key;
    if let Some(cib) = cib.filter(|_| !was_in_it) {
        let kept = move_to_backup(cib);
        let kept = kept.with_context(|| format!("cannot move the CIB in {}", cib.display()))?;
        if let Some(kept) = kept {
            let kept = kept.display();
            note(json, &format!("This host had the CIB of another cluster. It is now in {kept}."));
        }
    }
    if let Some(key) = key {
        write_key(&path, key).with_context(|| format!("cannot write {}", path.display()))?;
    }
    local::write(file, conf)?;
    Ok(config)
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
        std::fs::rename(directory.join(&name), to.join(&name))?;
    }
    File::open(directory)?.sync_all()?;
    Ok(Some(to))
}

/// Writes the key so that only the owner can ever read it.
pub(super) fn write_key(path: &Path, key: &[u8]) -> std::io::Result<()> {
    let directory = path.parent().unwrap_or(Path::new("/"));
    std::fs::create_dir_all(directory)?;
    let new = path.with_extension("new");
    if let Err(error) = std::fs::remove_file(&new)
        && error.kind() != ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut out = OpenOptions::new().write(true).create_new(true).mode(0o400).open(&new)?;
    out.write_all(key)?;
    out.sync_all()?;
    std::fs::rename(&new, path)?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::conf::new_file;
    use super::*;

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
        let join = || replace_files(&file, Some(&cib), &conf, Some(b"new"), false).unwrap();
        let names = |directory: &Path| {
            let entries = fs::read_dir(directory).unwrap();
            let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        // Data in a newer format is not moved, and the key is unchanged.
        let marker = root.join(crm_stored::STATE.marker);
        fs::write(&marker, "99\n").unwrap();
        let refused = replace_files(&file, Some(&cib), &conf, Some(b"new"), false);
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
