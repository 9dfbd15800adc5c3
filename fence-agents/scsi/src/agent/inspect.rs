//! The daemon's action: see [`Inspection`].

use std::path::Path;
use std::time::{Duration, SystemTime};

use common_disks::{Condition, Disk, Inspection, Report, Task};
use md5::{Digest, Md5};

use super::options::Options;
use super::{disks, keys};
use crate::device::{self, OpenPath};
use crate::identity;
use crate::request::Key;
use crate::reserve::Error;
use crate::reserve::upkeep::{self, Paths};

/// Peers allow for this after the deadline of a registration.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether this disk keeps its registrations through a loss of power if it is asked to (`aptpl`).
pub fn can_persist(disk: &Path) -> bool {
    let paths = device::paths(disk).unwrap_or_default();
    let mut open = paths.iter().filter_map(|path| OpenPath::new(path, COMMAND_TIMEOUT).ok());
    open.next().is_some_and(|mut path| upkeep::can_persist(&mut path))
}

pub(super) fn run(options: &Options) -> Result<Report, String> {
    let inspection = Inspection::decode(&options.inspection)?;
    let own = options.key.or_else(keys::last);
    let mut report = Report { key: own.map(|key| key.0), ..Report::default() };

    for name in disks::names(options)? {
        if let Some(own) = own
            && let Err(error) = carry_out(&inspection.task, &name, own, options.persistent)
        {
            report.failures.push(format!("{name}: {error}"));
        }

        let condition = examine(&name, own, &inspection, &mut report);
        let condition = condition.unwrap_or_else(|error| Condition::Unreachable(error.to_string()));
        report.disks.push(Disk { id: identity::ids(name.as_ref()).pop(), name, condition });
    }

    for path in inspection.used {
        let ids = identity::ids(path.as_ref());
        if !ids.is_empty() {
            report.used.insert(path, ids);
        }
    }
    if inspection.derives_keys {
        report.derived = keys::derived(options)?;
    }
    Ok(report)
}

fn read(disk: &str) -> Result<Paths<OpenPath>, Error> {
    let paths = device::paths(disk.as_ref()).map_err(Error::Path)?;
    Paths::read(paths.iter().map(|path| {
        (path.display().to_string(), OpenPath::new(path, COMMAND_TIMEOUT).map_err(Error::Path))
    }))
}

fn carry_out(task: &Task, disk: &str, own: Key, persistent: bool) -> Result<(), Error> {
    match task {
        Task::Read => Ok(()),
        Task::Reserve { with_keys } => read(disk)?.reserve(own, with_keys),
        Task::Register { not_after_ms } => {
            let is_in_time = || {
                SystemTime::UNIX_EPOCH
                    .elapsed()
                    .is_ok_and(|now| now <= Duration::from_millis(*not_after_ms))
            };
            disks::unless_mistaken(disks::MISTAKEN_FILE.as_ref(), || {
                read(disk)?.register(own, persistent, is_in_time)
            })
        }
    }
}

fn examine(
    disk: &str,
    own: Option<Key>,
    inspection: &Inspection,
    report: &mut Report,
) -> Result<Condition, Error> {
    let mut paths = read(disk)?;
    let sessions = Vec::from_iter(paths.working().map(|path| identity::directory(path.as_ref())));
    let digest: [u8; 16] = Md5::digest(format!("{own:?} {:?} {sessions:?}", paths.keys())).into();
    let digest = format!("{:x}", u128::from_be_bytes(digest));

    let condition = paths.condition(own, inspection.verified.contains(&digest))?;
    if condition.has_key() && !condition.needs_registration() {
        report.verified.push(digest);
    }
    if condition.is_unreserved() {
        report.unreserved.push(paths.keys().iter().map(|key| key.0).collect());
    }
    Ok(condition)
}
