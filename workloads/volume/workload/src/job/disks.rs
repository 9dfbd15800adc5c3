//! The jobs on the backing devices.

use common_text::command;
use serde::{Deserialize, Serialize};

use super::host::{Act, Device, Host, LogicalVolume, Signature};
use super::inspection::{Findings, named_group};
use crate::definition::{Definition, Disk, Standing};
use crate::report::{DiskState, Link};
use crate::size;

/// A disk that is to be made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub disk: Disk,
    /// The size of the logical volume, if that has to be created.
    pub new_bytes: Option<u64>,
    /// The signatures that the operator has ordered to be erased.
    pub wiped: Vec<Signature>,
}

impl Target {
    pub(crate) fn new(
        node: &str,
        address: std::net::IpAddr,
        mark: u64,
        found: &Findings,
    ) -> Target {
        let device = found.device.clone();
        Target {
            disk: Disk { node: node.to_owned(), address, device, group: found.group.clone(), mark },
            new_bytes: found.group.as_ref().map(|_| size::with_metadata(found.bytes)),
            wiped: found.signatures.clone(),
        }
    }

    /// Shows that this very procedure has made a logical volume.
    fn tag(&self) -> String {
        format!("systole-{:x}", self.disk.mark)
    }
}

fn logical_name(disk: &Disk) -> &str {
    disk.device.rsplit('/').next().unwrap_or_default()
}

/// The logical volume of a disk, and the free space of its group.
fn logical(
    host: &mut dyn Host,
    group: &str,
    disk: &Disk,
) -> Result<(Option<LogicalVolume>, u64), String> {
    let group = named_group(host, group)?;
    let volume = group.volumes.into_iter().find(|volume| volume.name == logical_name(disk));
    Ok((volume, group.free_bytes))
}

fn existing(host: &mut dyn Host, path: &str) -> Result<Device, String> {
    host.device(path)?.ok_or_else(|| format!("{path} does not exist"))
}

pub(super) fn prepare(host: &mut dyn Host, minor: u32, target: &Target) -> Result<(), String> {
    let Target { disk, new_bytes, wiped } = target;
    let device = disk.device.as_str();

    if let (Some(group), Some(bytes)) = (&disk.group, *new_bytes) {
        let tag = &target.tag();
        match logical(host, group, disk)?.0 {
            None => host.act(Act::CreateLogical { group, name: logical_name(disk), bytes, tag })?,
            Some(volume) if volume.tags.contains(tag) => {
                host.act(Act::ActivateLogical { device })?
            }
            Some(_) => return Err(format!("{device} has been created by someone else meanwhile")),
        }
    }

    let found = existing(host, device)?;
    if found.signatures.contains(&Signature::drbd(disk.mark)) {
        return Ok(());
    }
    if found.is_busy {
        return Err(format!("{device} is in use"));
    }

    // A new logical volume may show what was in the group's free space. Metadata without a mark is that of an
    // interrupted run.
    let may_erase = new_bytes.is_some()
        || found.signatures == [Signature::drbd(0)]
        || found.signatures.iter().all(|signature| wiped.contains(signature));
    if !may_erase {
        return Err(format!(
            "{device} has got a signature since it was checked, and is left as it is"
        ));
    }

    if !found.signatures.is_empty() {
        host.act(Act::Wipe { device })?;
    }
    host.act(Act::CreateMetadata { minor, device })?;
    host.act(Act::Mark { minor, device, mark: disk.mark })
}

pub(super) fn discard(host: &mut dyn Host, target: &Target) -> Result<(), String> {
    let Target { disk, new_bytes, .. } = target;
    let device = disk.device.as_str();

    if let (Some(group), Some(_)) = (&disk.group, new_bytes) {
        let (volume, _) = logical(host, group, disk)?;
        if volume.is_some_and(|volume| volume.tags.contains(&target.tag())) {
            host.act(Act::RemoveLogical { device })?;
        }
        return Ok(());
    }

    let Some(found) = host.device(device)? else { return Ok(()) };
    if found.signatures.contains(&Signature::drbd(disk.mark))
        || found.signatures == [Signature::drbd(0)]
    {
        host.act(Act::Wipe { device })?;
    }
    Ok(())
}

/// Makes sure that DRBD will attach a node's copy, and not another disk that has its path now.
///
/// # Errors
/// If the disk is missing, blank, or another one.
pub fn check_identity(host: &mut dyn Host, volume: &Definition, disk: &Disk) -> Result<(), String> {
    let Definition { name, minor, .. } = volume;
    let device = disk.device.as_str();
    if host.drbd(name)?.is_some() {
        return Ok(());
    }

    let lost = |what: &str| {
        format!(
            "{device} {what}; if that copy is lost, run {}, or if both are, {}",
            command!("systole volume replace {} {}", name, disk.node),
            command!("systole volume recreate {} --from {}", name, disk.node)
        )
    };
    let mut found = host.device(device)?;
    if found.is_none() && disk.group.is_some() {
        host.act(Act::ActivateLogical { device })
            .map_err(|error| lost(&format!("is missing ({error})")))?;
        found = host.device(device)?;
    }
    let found = found.ok_or_else(|| lost("does not exist"))?;

    let own = Signature::drbd(disk.mark);
    if found.signatures.contains(&own) {
        return Ok(());
    }

    if has_standing(&found, disk, Standing::Deleted) {
        return Err(format!(
            "the volume {name} was deleted; to use {device} again, run {}",
            command!("systole volume reclaim {}", name)
        ));
    }
    if has_standing(&found, disk, Standing::Replaced) {
        return Err(lost(
            "has been replaced, so this configuration is outdated: restore a later one",
        ));
    }

    // The metadata is not at the end of a device that has grown. If it is not found elsewhere, it is lost.
    let has_other_metadata = found.signatures.iter().any(|signature| signature.kind == own.kind);
    if !has_other_metadata
        && host.act(Act::TrackMetadata { name, minor: *minor }).is_ok()
        && existing(host, device)?.signatures.contains(&own)
    {
        return Ok(());
    }
    Err(lost(&format!("is not this node's copy of the volume {name}")))
}

fn has_standing(found: &Device, disk: &Disk, standing: Standing) -> bool {
    found.signatures.contains(&Signature::drbd(disk.mark_when(standing)))
}

pub(super) fn set_standing(
    host: &mut dyn Host,
    disk: &Disk,
    standing: Standing,
) -> Result<(), String> {
    let device = disk.device.as_str();
    if disk.group.is_some() && host.device(device)?.is_none() {
        host.act(Act::ActivateLogical { device })?;
    }
    let found = existing(host, device)?;
    if has_standing(&found, disk, standing) {
        return Ok(());
    }

    let before = if standing == Standing::InUse { Standing::Deleted } else { Standing::InUse };
    if !has_standing(&found, disk, before) {
        return Err(format!("{device} has been replaced or overwritten"));
    }
    if found.is_busy {
        return Err(format!("{device} is in use"));
    }
    host.act(Act::ChangeMark { device, mark: disk.mark_when(standing) })
}

pub(super) fn declare_current(host: &mut dyn Host, name: &str) -> Result<(), String> {
    let state = host.drbd(name)?.ok_or("DRBD is down")?;
    match state.disk {
        _ if state.link == Link::Connected => Err("the other copy has returned".to_owned()),
        DiskState::UpToDate => Ok(()),
        DiskState::Consistent => host.act(Act::DeclareCurrent { name, is_outdated: false }),
        DiskState::Outdated => host.act(Act::DeclareCurrent { name, is_outdated: true }),
        _ => Err("the copy is incomplete".to_owned()),
    }
}

pub(super) fn declare_in_sync(host: &mut dyn Host, name: &str) -> Result<(), String> {
    let state = host.drbd(name)?.ok_or("DRBD is down")?;
    match (state.link, state.disk, state.peer_disk) {
        (_, DiskState::UpToDate, _) => Ok(()),
        (Link::Connected, DiskState::Inconsistent, DiskState::Inconsistent) => {
            host.act(Act::DeclareInSync { name })
        }
        _ => Err("DRBD is not connected to a blank disk".to_owned()),
    }
}

/// The size to which a logical volume must be extended for this much data, if any.
pub(super) fn missing_bytes(
    host: &mut dyn Host,
    disk: &Disk,
    bytes: u64,
) -> Result<Option<u64>, String> {
    let needed = size::with_metadata(bytes);
    let device = &disk.device;

    let Some(group) = &disk.group else {
        let room = size::without_metadata(existing(host, device)?.bytes);
        if room < bytes {
            return Err(format!("{device} holds only {}; enlarge it first", size::show(room)));
        }
        return Ok(None);
    };

    let (volume, free_bytes) = logical(host, group, disk)?;
    let present = volume.ok_or_else(|| format!("{device} does not exist"))?.bytes;
    if needed > present.saturating_add(free_bytes) {
        let free = size::show(free_bytes);
        return Err(format!(
            "the volume group {group} has only {free} free; add a disk with vgextend"
        ));
    }
    Ok((needed > present).then_some(needed))
}

pub(super) fn extend(
    host: &mut dyn Host,
    name: &str,
    minor: u32,
    disk: &Disk,
    bytes: u64,
) -> Result<(), String> {
    let Some(bytes) = missing_bytes(host, disk, bytes)? else { return Ok(()) };

    // After a power cut between the extension and DRBD's resize, only that note leads to the metadata.
    if host.drbd(name)?.is_none() {
        return Err("DRBD is down".to_owned());
    }
    host.act(Act::TrackMetadata { name, minor })?;
    host.act(Act::ExtendLogical { device: &disk.device, bytes })
}
