//! The parts of a backup that need root: keys, secrets and `corosync.conf`.

use std::io::ErrorKind as IoError;
use std::path::{Path, PathBuf};

use admin_base::secrets;
use admin_ops::configure::secrets::{remedy_for_lacking, secrets_in, secrets_with_revisions};
use admin_ops::recovery::backup::{Backup, Private};
use admin_ops::shared::corosync_conf::{CONF, running_conf};
use admin_ops::{Cluster, ErrorKind};
use anyhow::{Context, anyhow};
use base64::prelude::{BASE64_STANDARD, Engine};
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_api::secret::{Change, Place};
use membership_conf::{Config, Tls, parse_named};

use crate::files;
use crate::host::Host;

fn witness_host(config: &Config) -> Option<&str> {
    config.quorum.device.as_ref().map(|device| device.host.as_str())
}

fn read_key(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match common_fs::bounded::read(path, common_fs::SETTINGS_MAX) {
        Err(error) if error.kind() == IoError::NotFound => Ok(None),
        key => key
            .map(Some)
            .with_context(|| format!("cannot read {}; this needs root", path.display())),
    }
}

fn config_of(backup: &Backup) -> anyhow::Result<Config> {
    Ok(parse_named("the backup's corosync.conf", &backup.corosync_conf)?)
}

/// This node's keys, and the secrets of the backup's resources.
pub fn private_parts(backup: &Backup) -> anyhow::Result<Private> {
    let encoded =
        |path: PathBuf| anyhow::Ok(read_key(&path)?.map(|key| BASE64_STANDARD.encode(key)));
    let key = encoded(files::key_of(Path::new(CONF), &config_of(backup)?))?;
    let mut private =
        Private { key, remote_key: encoded(files::remote_key_file()?)?, secrets: Vec::new() };
    let cib = Doc::parse(&backup.cib)?;
    let needed = secrets_in(&cib);
    for place in secrets_with_revisions(&cib) {
        match secrets::read(&place) {
            Ok(value) => private.secrets.push(Change { place, value: Some(value) }),
            Err(error) if needed.contains(&place) => return Err(anyhow!(error.text)),
            // The operator has deleted a secret that only an earlier revision refers to.
            Err(_) => {}
        }
    }
    Ok(private)
}

/// The changes that a restore makes outside of the CIB.
#[derive(Default)]
pub struct Restore {
    pub changes: Vec<String>,
    pub warnings: Vec<String>,
    /// For a running cluster.
    requests: Vec<Request>,
    /// For a stopped node.
    conf: Option<String>,
    key: Option<Vec<u8>>,
    remote_key: Option<Vec<u8>>,
}

impl Restore {
    /// Plans the changes for a running cluster. Its keys stay as they are.
    pub fn of_cluster(backup: &Backup, cluster: &mut Cluster) -> anyhow::Result<Restore> {
        let mut restore = Restore::default();
        let ((text, running), saved) = (running_conf(&cluster.info()?)?, config_of(backup)?);
        if text != backup.corosync_conf {
            let ids = |config: &Config| Vec::from_iter(config.nodes.iter().map(|node| node.id));
            let skipped = |why: &str| format!("corosync.conf is not restored, because {why}");
            match membership_conf::changes(&running, &saved, cluster.info()?.local) {
                _ if ids(&running) != ids(&saved) => restore
                    .warnings
                    .push(skipped("it has other nodes; use 'systole cluster node add' or 'remove' first")),
                Err(_) => restore.warnings.push(skipped(
                    "some of its settings cannot change in a running cluster; stop all nodes, and restore it on \
                     each with --force",
                )),
                Ok(changes) => {
                    restore.changes.push("replace corosync.conf on all members".to_owned());
                    restore.changes.extend(changes.iter().map(|change| format!("corosync.conf: {change}")));
                    let text = Some(backup.corosync_conf.clone());
                    restore.requests.push(Request::Reload { text, new_key: false });
                }
            }
        }
        let restores_other_witness =
            !restore.requests.is_empty() && witness_host(&running) != witness_host(&saved);
        let device = running.quorum.device.as_ref();
        let tls_witness =
            device.filter(|device| device.tls == Tls::Required).map(|device| &device.host);

        let saved = backup.private.as_ref().map_or(&[][..], |private| &private.secrets);
        let cib = Doc::parse(&backup.cib)?;
        let needed = secrets_in(&cib);
        for place in secrets_with_revisions(&cib) {
            let present = secrets::read(&place).ok();
            // The witness may have been set up again since, at the same address.
            if place == Place::of_witness() && present.is_some() && !restores_other_witness {
                continue;
            }
            match saved.iter().find(|secret| secret.place == place && secret.value.is_some()) {
                Some(secret) if secret.value != present => {
                    let verb = if present.is_some() { "replace" } else { "restore" };
                    let noun = if place == Place::of_witness() { "" } else { "the secret " };
                    restore.changes.push(format!("{verb} {noun}{place}"));
                    restore.requests.push(Request::KeepSecret(secret.clone()));
                }
                None if present.is_none() && needed.contains(&place) => {
                    restore.warnings.push(format!(
                        "the secret {place} is neither in the backup nor on this node; {}",
                        remedy_for_lacking(&place)
                    ))
                }
                None if present.is_none() && place == Place::of_witness() => {
                    restore.warnings.extend(tls_witness.iter().map(|host| {
                        let setup = command!("systole quorum device setup {} --ssh", host);
                        format!(
                            "{place} are neither in the backup nor on this node; the witness does not vote \
                             until you run {setup}"
                        )
                    }));
                }
                _ => {}
            }
        }
        Ok(restore)
    }

    /// Plans the files for a node whose daemon is not running. It gets no CIB, so it can never impose an old one
    /// on the other nodes.
    ///
    /// # Errors
    /// Without `force`, if this host is not a node of the backup, or has different files.
    pub fn of_node(backup: &Backup, force: bool) -> anyhow::Result<Restore> {
        let (mut restore, config, file) = (Restore::default(), config_of(backup)?, Path::new(CONF));
        let refuse =
            |reason: String| match force {
                true => Ok(()),
                false => Err(ErrorKind::Refused
                    .error(format!("nothing was changed: {reason}, or use --force"))),
            };
        let host = Host::here();
        if host.find_node(&config).is_none() {
            refuse(format!(
                "{} is not a node of the backup; give it a node's name or address",
                host.name
            ))?;
        }
        let mut write = |path: &Path, exists: bool| {
            let path = path.display();
            restore.changes.push(format!("{} {path}", if exists { "replace" } else { "create" }));
            match exists {
                true => refuse(format!(
                    "{path} differs from the backup and may be newer; start this node"
                )),
                false => Ok(()),
            }
        };
        if !common_fs::read(file).is_ok_and(|text| text == backup.corosync_conf) {
            write(file, files::belongs_to_a_cluster(file))?;
        }
        let private = backup.private.clone().unwrap_or_default();
        let mut key = |path: &Path, saved: Option<String>| {
            let saved = saved.map(|text| BASE64_STANDARD.decode(text)).transpose();
            let (saved, present) =
                (saved.map_err(|_| anyhow!("a key in the backup is damaged"))?, read_key(path)?);
            if saved.is_some() && saved != present {
                write(path, present.is_some())?;
            }
            anyhow::Ok(saved.or(present))
        };
        let path = files::key_of(file, &config);
        restore.key = key(&path, private.key)?;
        restore.remote_key = key(&files::remote_key_file()?, private.remote_key)?;
        restore.conf = Some(backup.corosync_conf.clone());
        if restore.key.is_none() && config.totem.encrypted {
            restore.warnings.push(format!(
                "the backup has no keys: copy {} from another node, or create it with 'systole keygen' and copy \
                 it to all nodes",
                path.display()
            ));
        }
        Ok(restore)
    }

    /// Sends the planned changes to a running cluster.
    pub fn send(&self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.requests.iter().try_for_each(|request| cluster.ask(request.clone()).map(drop))
    }

    /// Writes the planned files. See [`files::install`] for `note`.
    pub fn install(&self, note: impl FnOnce(&str)) -> anyhow::Result<()> {
        let path = files::remote_key_file()?;
        if let Some(key) = &self.remote_key
            && read_key(&path)? != self.remote_key
        {
            files::write_key(&path, key)?;
        }
        let Some(conf) = &self.conf else { return Ok(()) };
        files::install(Path::new(CONF), conf, self.key.as_deref(), note).map(drop)
    }
}
