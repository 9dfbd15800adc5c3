//! Fencing through shared disks for a new cluster. One device covers all nodes.

use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;

use admin_ops::configure::resource;
use admin_ops::shared::edit;

use crate::session::Session;
use crate::{reservations, stonith, watchdog};

const RESERVATIONS_DEVICE: &str = "fence-disks";
const RESERVATIONS_AGENT: &str = "fence_systole_scsi";

#[derive(Clone, Copy)]
pub(super) enum Method {
    Sbd,
    Reservations,
}

impl Method {
    pub(super) fn named(answer: &str) -> Option<Method> {
        match answer {
            "sbd" => Some(Method::Sbd),
            "reservations" => Some(Method::Reservations),
            _ => None,
        }
    }

    pub(super) fn question(self) -> &'static str {
        match self {
            Method::Sbd => "One to three small, empty shared disks, separated by commas",
            Method::Reservations => "All shared disks with data, separated by commas",
        }
    }

    /// `list` has the disks, separated by commas.
    pub(super) fn set_up(self, session: &mut Session, list: &str) -> anyhow::Result<()> {
        let disks = Vec::from_iter(list.split(',').map(|name| PathBuf::from(name.trim())));
        let text = match self {
            Method::Sbd => {
                stonith::sbd::enable(session, &disks, watchdog::AUTO)?.unwrap_or_default()
            }
            Method::Reservations => reserve(session, list, &disks)?,
        };
        progress!(session.json, "{text}");
        Ok(())
    }
}

fn reserve(session: &mut Session, list: &str, disks: &[PathBuf]) -> anyhow::Result<String> {
    let is_disk =
        |path: &PathBuf| path.metadata().is_ok_and(|found| found.file_type().is_block_device());
    if let Some(missing) = disks.iter().find(|disk| !disk.is_absolute() || !is_disk(disk)) {
        anyhow::bail!(
            "'{}' is not a disk of this host: use a name from /dev/disk/by-id",
            missing.display()
        );
    }

    let cib = session.cib()?;
    let mut words = vec![format!("devices={list}")];
    if resource::find(&cib, RESERVATIONS_DEVICE).is_err() {
        let nodes = Vec::from_iter(session.info()?.nodes.into_iter().map(|(_, name, _)| name));
        words.push(format!("pcmk_host_list={}", nodes.join(",")));
        words = reservations::with_defaults(&cib, RESERVATIONS_AGENT, words);
    }

    session.change_quietly(edit::merge(
        "resources",
        &stonith::device(RESERVATIONS_DEVICE, RESERVATIONS_AGENT, words)?,
    ))?;
    Ok(format!("Configured the fence device {RESERVATIONS_DEVICE}."))
}
