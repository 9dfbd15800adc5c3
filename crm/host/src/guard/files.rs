//! The drop-ins and permits of guarded units.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use common_fs::durable::{self, Access};

use super::DropIns;

const UNITS: &str = "/etc/systemd/system";
/// The package scripts know this name too.
const DROP_IN: &str = "50-systole-guard.conf";
/// systemd logs only the path of a failed condition, so the path gives the reason and the remedy.
pub const PERMITS: &str = "/run/systole/only-the-cluster-starts-this-unit/in-an-emergency-touch";

/// A backslash would be an escape in a pattern.
fn permit_name(unit: &str) -> String {
    unit.replace(['\\', '/'], "_")
}

fn permit_path(unit: &str) -> PathBuf {
    Path::new(PERMITS).join(permit_name(unit))
}

pub fn has_permit(unit: &str) -> bool {
    permit_path(unit).exists()
}

/// Lets a unit and its parts start until the next boot. Directories and empty files take no space in a full `/run`.
pub fn permit(unit: &str) -> io::Result<()> {
    if has_permit(unit) {
        return Ok(());
    }
    fs::create_dir_all(PERMITS)?;
    common_fs::volatile::create(permit_path(unit)).map(drop)
}

pub fn revoke(unit: &str) -> io::Result<()> {
    match fs::remove_file(permit_path(unit)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The condition is a plain one, so it holds in addition to the unit's own alternatives.
pub(super) fn text(owners: &BTreeSet<String>) -> String {
    let names = Vec::from_iter(owners.iter().map(|unit| permit_name(unit)));
    let condition = match &names[..] {
        [] => {
            return "# Written by Systole: the guard of the template does not apply.\n".to_owned();
        }
        [name] => format!("ConditionPathExists={PERMITS}/{name}"),
        _ => format!("ConditionPathExistsGlob={PERMITS}/{{{}}}", names.join(",")),
    };
    format!(
        "# Written by Systole. The cluster manages this service, so nothing else starts it.\n\
         # To start it by hand, put its resource into maintenance. If the cluster is down, make sure\n\
         # that no other node runs the service, and first run:\n\
         #   mkdir -p {PERMITS}\n\
         #   touch {PERMITS}/{}\n\
         [Unit]\n{condition}\n",
        names[0]
    )
}

fn drop_in(unit: &str) -> PathBuf {
    [UNITS, &format!("{unit}.d"), DROP_IN].iter().collect()
}

/// The text of each unit's guard.
fn installed() -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for directory in crate::unit_files::names_in(Path::new(UNITS)) {
        if let Some(unit) = directory.strip_suffix(".d")
            && let Ok(text) = common_fs::read_lossy(drop_in(unit), common_fs::SETTINGS_MAX)
        {
            found.insert(unit.to_owned(), text);
        }
    }
    found
}

/// What [`install`] has done.
#[derive(Debug, Default)]
pub struct Changes {
    /// Whether systemd has to reload.
    pub has_changed: bool,
    /// The first error. It has not kept the other units from being handled.
    pub error: Option<io::Error>,
}

impl Changes {
    fn note(&mut self, path: &Path, result: io::Result<()>) {
        match result {
            Ok(()) => self.has_changed = true,
            Err(error) => {
                let text = format!("cannot change {}: {error}", path.display());
                self.error.get_or_insert(io::Error::new(error.kind(), text));
            }
        }
    }
}

/// Makes these the only guards on this host.
pub fn install(wanted: &DropIns) -> Changes {
    let mut changes = Changes::default();
    let present = installed();

    for unit in present.keys().filter(|unit| !wanted.contains_key(*unit)) {
        let path = drop_in(unit);
        changes.note(&path, durable::remove(&path));
        // The directory may have other drop-ins.
        let _ = fs::remove_dir(path.with_file_name(""));
    }

    for (unit, owners) in wanted {
        let text = text(owners);
        if present.get(unit) != Some(&text) {
            let path = drop_in(unit);
            let written = durable::create_directories(&path.with_file_name(""), 0o755)
                .and_then(|()| durable::replace(&path, text, Access::PUBLIC));
            changes.note(&path, written);
        }
    }
    changes
}

/// Gives all units back, on a host that leaves its cluster.
pub fn remove_all() -> io::Result<()> {
    let changes = install(&DropIns::new());
    if changes.has_changed {
        // If this fails, systemd reads the files at its next reload or boot.
        let mut reload = std::process::Command::new("systemctl");
        let _ = common_fs::bounded::output(reload.arg("daemon-reload"));
    }
    changes.error.map_or(Ok(()), Err)
}
