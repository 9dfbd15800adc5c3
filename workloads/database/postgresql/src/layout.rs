//! What is a node's own about its data directory, and must survive when the data is replaced or rewound.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use common_fs::durable;
use serde::{Deserialize, Serialize};

use crate::aside::{self, entries, move_entries, relink};
use crate::config::{Config, Place};
use crate::directory::{CONTROL_FILE, write_if_changed};
use crate::installation::Installation;
use crate::journal::Journal;
use crate::{settings, untrusted};

const FILE: &str = "layout.json";
/// In the agent's directory: copies of the node's certificates and keys.
const OWN_FILES: &str = "own-files";
const OWN_EXTENSIONS: [&str; 6] = ["cer", "crl", "crt", "key", "keytab", "pem"];
const OWN_SETTINGS: [&str; 4] = ["ssl_ca_file", "ssl_cert_file", "ssl_crl_file", "ssl_key_file"];
/// `pg_basebackup` needs an empty directory for each tablespace, which its location may not be.
const INCOMING: &str = "systole-copy";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Layout {
    /// The data directory when it last had complete data.
    data: Option<PathBuf>,
    /// The target of the link `pg_wal`.
    pub(super) wal: Option<PathBuf>,
    /// The location of each tablespace, by its OID.
    pub(super) tablespaces: BTreeMap<String, PathBuf>,
    /// Whether the group may read the data. `None` on a node that has had no data.
    has_group_access: Option<bool>,
    /// The paths of the certificates and keys within the data directory.
    own_files: Vec<PathBuf>,
}

impl Layout {
    pub(super) fn read(place: &Place) -> Layout {
        let text = untrusted::read(&place.home.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    fn write(&self, place: &Place) -> anyhow::Result<()> {
        write_if_changed(&place.home.join(FILE), &serde_json::to_string(self)?)
    }

    /// Where the data still is, if `data_dir` has been changed without moving it.
    pub(super) fn moved_data(place: &Place) -> Option<database_replication::MovedData> {
        let former = Layout::read(place).data?;
        if former == place.data || !former.join(CONTROL_FILE).exists() {
            return None;
        }
        Some(database_replication::MovedData {
            former: former.display().to_string(),
            configured: place.data.display().to_string(),
        })
    }

    /// Records the layout of complete data, in case it is wiped by hand.
    pub(super) fn remember(place: &Place) -> anyhow::Result<Layout> {
        let mut layout = Layout::read(place);
        if !place.data.join(CONTROL_FILE).exists() {
            return Ok(layout);
        }

        layout.data = Some(place.data.clone());
        let mut links = aside::links(&place.data);
        layout.wal = links.remove(Path::new("pg_wal"));
        layout.tablespaces.clear();
        for (link, location) in links {
            let oid = link.file_name().unwrap_or_default().to_string_lossy();
            layout.tablespaces.insert(oid.into_owned(), location);
        }
        layout.has_group_access = Some(is_for_group(&place.data));

        layout.write(place)?;
        Ok(layout)
    }

    /// Also saves the certificates and keys, which a copy or rewind replaces with the primary's.
    pub(super) fn save(config: &Config, installation: &Installation) -> anyhow::Result<Layout> {
        let Place { data, home, .. } = &config.place;
        let mut layout = Layout::remember(&config.place)?;
        if !data.join(CONTROL_FILE).exists() {
            return Ok(layout);
        }

        let mut files = entries(data, "")?;
        files.retain(|file| {
            file.extension().is_some_and(|end| OWN_EXTENSIONS.iter().any(|own| end == *own))
        });
        for name in OWN_SETTINGS {
            let value = installation.setting(data, &settings::main_file(config), name);
            files.extend(value.map(|path| data.join(path)));
        }

        layout.own_files.clear();
        for file in files.iter().filter(|file| file.is_file()) {
            let Ok(relative) = file.strip_prefix(data) else { continue };
            if relative.starts_with("..") || layout.own_files.iter().any(|own| own == relative) {
                continue;
            }
            copy_with_parents(file, &home.join(OWN_FILES).join(relative))?;
            layout.own_files.push(relative.to_owned());
        }

        layout.write(&config.place)?;
        Ok(layout)
    }

    /// Moves aside what an earlier database has left in this node's directories for WAL and tablespaces. Returns
    /// those directories, each with the beginning of the names that it no longer has.
    pub(super) fn vacate(
        &self,
        place: &Place,
        version: u32,
    ) -> anyhow::Result<Vec<(PathBuf, String)>> {
        let mut all = Vec::new();
        if let Some(wal) = &self.wal {
            all.push((wal, String::new(), aside::name_for(&place.home.join("wal"))));
        }
        for location in self.tablespaces.values() {
            all.push((location, format!("PG_{version}_"), aside::within_tablespace(location)));
        }

        let mut vacated = Vec::new();
        for (directory, prefix, fallback) in all {
            if !entries(directory, &prefix)?.is_empty() {
                let parked = aside::parking_place(directory, fallback);
                move_entries(directory, &parked, &prefix)?;
                Journal::of(place).note(&format!("leftover files are now in {}", parked.display()));
            }
            vacated.push((directory.clone(), prefix));
        }
        Ok(vacated)
    }

    /// Prepares an empty directory for a tablespace of the primary, and returns it.
    pub(super) fn receive_tablespace(
        &mut self,
        place: &Place,
        version: u32,
        oid: &str,
        on_primary: &Path,
    ) -> anyhow::Result<PathBuf> {
        if !self.tablespaces.contains_key(oid) {
            if !entries(on_primary, &format!("PG_{version}_"))?.is_empty() {
                bail!(
                    "{} has a tablespace of another database: move it away",
                    on_primary.display()
                );
            }
            self.tablespaces.insert(oid.to_owned(), on_primary.to_owned());
            self.write(place)?;
        }

        let incoming = self.tablespaces[oid].join(INCOMING);
        if incoming.exists() {
            fs::remove_dir_all(&incoming)?;
        }
        durable::create_directories(&incoming, 0o700)
            .with_context(|| format!("cannot create {} for a tablespace", incoming.display()))?;
        Ok(incoming)
    }

    /// Gives new data this layout.
    pub(super) fn apply(&self, place: &Place) -> anyhow::Result<()> {
        let data = &place.data;
        for (link, target) in aside::links(data) {
            if let Some(location) = target.parent().filter(|_| target.ends_with(INCOMING)) {
                move_entries(&target, location, "")?;
                relink(&data.join(link), location)?;
                fs::remove_dir(&target)?;
            }
        }

        let wal = data.join("pg_wal");
        if let Some(target) = &self.wal
            && !wal.is_symlink()
        {
            move_entries(&wal, target, "")?;
            fs::remove_dir(&wal).with_context(|| format!("cannot replace {}", wal.display()))?;
            relink(&wal, target)?;
        }

        // The server requires one of these modes, and an existing directory has kept its own.
        let came_for_group = is_for_group(&data.join("PG_VERSION"));
        let has_group_access = self.has_group_access.unwrap_or(came_for_group);
        set_group_access(data, has_group_access)?;
        if has_group_access != came_for_group {
            let mut roots = vec![data.clone()];
            for (link, target) in aside::links(data) {
                set_group_access(&target, has_group_access)?;
                roots.extend(entries(&target, &aside::own_prefix(data, &link))?);
            }
            set_group_access_below(roots, has_group_access)?;
        }

        self.restore_files(place)
    }

    pub(super) fn restore_files(&self, place: &Place) -> anyhow::Result<()> {
        for file in &self.own_files {
            copy_with_parents(&place.home.join(OWN_FILES).join(file), &place.data.join(file))?;
        }
        Ok(())
    }
}

fn is_for_group(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.mode() & 0o040 != 0)
}

fn copy_with_parents(from: &Path, to: &Path) -> anyhow::Result<()> {
    durable::create_directories(to.parent().unwrap_or(to), 0o700)
        .and_then(|()| aside::copy_file(from, to))
        .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

fn set_group_access(path: &Path, is_granted: bool) -> anyhow::Result<()> {
    let owner = fs::metadata(path)?.mode() & 0o700;
    let group = if is_granted { (owner & 0o500) >> 3 } else { 0 };
    fs::set_permissions(path, fs::Permissions::from_mode(owner | group))
        .with_context(|| format!("cannot set the mode of {}", path.display()))
}

fn set_group_access_below(mut left: Vec<PathBuf>, is_granted: bool) -> anyhow::Result<()> {
    while let Some(path) = left.pop() {
        // The server refuses a key that the group can read.
        let is_key = path.extension().is_some_and(|end| end == "key" || end == "pem");
        if !is_key {
            set_group_access(&path, is_granted)?;
        }
        if path.is_dir() {
            left.extend(entries(&path, "")?.into_iter().filter(|entry| !entry.is_symlink()));
        }
    }
    Ok(())
}
