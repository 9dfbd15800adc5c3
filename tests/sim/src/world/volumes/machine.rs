//! A simulated host as the jobs of a volume see it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use membership_base::NodeId;
use volume_workload::definition::Definition;
use volume_workload::job::{Act, Device, Directory, Group, Host, LogicalVolume, Signature, Survey};
use volume_workload::report::State;
use volume_workload::size::MIB;

use super::drbd::{Drbd, Files, Medium, Metadata};

pub(super) const GROUP: &str = "vg";
const GROUP_BYTES: u64 = 4096 * MIB;
const EXTENT: u64 = 4 * MIB;

/// What a host has beside its disks for DRBD.
#[derive(Default)]
pub(super) struct Machine {
    /// Each with the client's writes.
    pub(super) directories: BTreeMap<String, BTreeSet<u32>>,
    /// DRBD's note of the disk's size, if that is on disk.
    pub(super) noted_bytes: Option<u64>,
    pub(super) config: Option<Definition>,

    // A power cut clears the rest.
    pub(super) has_started_disk: bool,
    /// The device that is mounted, and where.
    pub(super) mount: Option<(String, String)>,
    pub(super) runs_client: bool,
}

pub(super) struct View<'a> {
    pub(super) node: NodeId,
    pub(super) machine: &'a mut Machine,
    pub(super) drbd: &'a mut Drbd,
    /// How many acts succeed before the power fails.
    pub(super) acts_left: u64,
}

impl View<'_> {
    fn medium(&mut self, path: &str) -> Result<&mut Medium, String> {
        let medium = self.drbd.media.get_mut(&(self.node, path.to_owned()));
        medium.filter(|medium| !medium.has_failed).ok_or_else(|| format!("cannot write {path}"))
    }

    fn is_attached(&self, path: &str) -> bool {
        self.drbd.medium(self.node).is_some() && self.drbd.devices[&self.node].path == path
    }

    fn detached(&mut self, path: &str) -> Result<&mut Medium, String> {
        if self.is_attached(path) {
            return Err(format!("{path} is busy"));
        }
        self.medium(path)
    }

    fn write(&mut self, change: impl Fn(&mut Files)) -> Result<(), String> {
        self.drbd.write(self.node, change).map_err(|refusal| format!("{refusal:?}"))
    }

    fn files(&self) -> Result<&Files, String> {
        self.drbd.read(self.node).map_err(|refusal| format!("{refusal:?}"))
    }

    fn is_in_mount(&self, path: &str) -> bool {
        self.machine.mount.as_ref().is_some_and(|(_, at)| path.starts_with(&format!("{at}/")))
    }

    fn track_metadata(&mut self) -> Result<(), String> {
        let config = self.machine.config.as_ref().ok_or("there is no such resource")?;
        let path = config
            .disk_on(&format!("node{}", self.node))
            .ok_or("it is not for this host")?
            .device
            .clone();
        let noted = self.machine.noted_bytes;
        let is_attached = self.is_attached(&path);

        let medium = self.medium(&path)?;
        let bytes = medium.bytes;
        let metadata = medium.metadata.as_mut().ok_or("no metadata")?;
        if !is_attached && Some(metadata.device_bytes) == noted {
            metadata.device_bytes = bytes;
        }
        if !is_attached && metadata.device_bytes != bytes {
            return Err("no metadata".to_owned());
        }
        self.machine.noted_bytes = Some(metadata.device_bytes);
        Ok(())
    }
}

impl Host for View<'_> {
    fn survey(&mut self) -> Result<Survey, String> {
        Ok(Survey {
            host_name: format!("node{}", self.node),
            has_module: true,
            ..Survey::default()
        })
    }

    fn has_program(&mut self, _: &str) -> bool {
        true
    }

    fn has_address(&mut self, address: IpAddr) -> bool {
        address == super::address(self.node)
    }

    fn groups(&mut self) -> Result<Vec<Group>, String> {
        let mut group =
            Group { name: GROUP.to_owned(), free_bytes: GROUP_BYTES, volumes: Vec::new() };
        for ((_, path), medium) in
            self.drbd.media.iter().filter(|((node, _), _)| *node == self.node)
        {
            let Some(tag) = &medium.tag else { continue };
            let name = path.rsplit('/').next().unwrap_or_default().to_owned();
            group.volumes.push(LogicalVolume {
                name,
                bytes: medium.bytes,
                tags: vec![tag.clone()],
            });
            group.free_bytes -= medium.bytes;
        }
        Ok(vec![group])
    }

    fn device(&mut self, path: &str) -> Result<Option<Device>, String> {
        let mut device = Device {
            stable_path: path.to_owned(),
            is_busy: self.is_attached(path),
            ..Device::default()
        };
        let file_system = Signature { kind: "ext4".to_owned(), uuid: "1".to_owned() };
        if path.starts_with("/dev/drbd") {
            device.signatures.extend((self.files()?.bytes > 0).then_some(file_system));
            return Ok(Some(device));
        }

        let Some(medium) = self.drbd.media.get(&(self.node, path.to_owned())) else {
            return Ok(None);
        };
        if medium.has_failed {
            return Err(format!("cannot read {path}"));
        }
        device.bytes = medium.bytes;
        device.signatures.clone_from(&medium.foreign);
        device
            .signatures
            .extend(medium.visible_metadata().map(|metadata| Signature::drbd(metadata.mark)));
        device.signatures.extend((medium.files.bytes > 0).then_some(file_system));
        Ok(Some(device))
    }

    fn directory(&mut self, path: &str) -> Result<Directory, String> {
        if let Some((device, _)) = self.machine.mount.as_ref().filter(|(_, at)| at == path) {
            return Ok(Directory::Mounted(device.clone()));
        }
        if self.is_in_mount(path) {
            return Ok(if self.files()?.has_lost_and_found {
                Directory::Empty
            } else {
                Directory::Missing
            });
        }
        Ok(match self.machine.directories.get(path) {
            None => Directory::Missing,
            Some(writes) if writes.is_empty() => Directory::Empty,
            Some(_) => Directory::Filled,
        })
    }

    fn used_bytes(&mut self, _: &str) -> Result<u64, String> {
        Ok(MIB)
    }

    fn drbd(&mut self, _: &str) -> Result<Option<State>, String> {
        Ok(self.drbd.state(self.node))
    }

    fn act(&mut self, act: Act<'_>) -> Result<(), String> {
        self.acts_left = self.acts_left.checked_sub(1).ok_or("the power has failed")?;
        let directories = &mut self.machine.directories;

        match act {
            Act::CreateLogical { group, name, bytes, tag } => {
                // The free space has the remains of an earlier volume.
                let medium = Medium {
                    bytes: bytes.next_multiple_of(EXTENT),
                    foreign: vec![Signature::drbd(7)],
                    tag: Some(tag.to_owned()),
                    ..Medium::default()
                };
                self.drbd.media.insert((self.node, format!("/dev/{group}/{name}")), medium);
            }
            Act::ActivateLogical { device } => drop(self.medium(device)?),
            Act::ExtendLogical { device, bytes } => {
                self.medium(device)?.bytes = bytes.next_multiple_of(EXTENT)
            }
            Act::RemoveLogical { device } => {
                self.detached(device)?;
                self.drbd.media.remove(&(self.node, device.to_owned()));
            }
            Act::Wipe { device } => {
                let medium = self.detached(device)?;
                *medium =
                    Medium { bytes: medium.bytes, tag: medium.tag.take(), ..Medium::default() };
            }
            Act::CreateMetadata { device, .. } => {
                let medium = self.detached(device)?;
                medium.metadata = Some(Metadata::blank(medium.bytes));
            }
            Act::DeclareCurrent { .. } => {
                return Err("no simulated operator gives up data".to_owned());
            }
            Act::Mark { device, mark, .. } | Act::ChangeMark { device, mark } => {
                self.detached(device)?.metadata.as_mut().ok_or("no metadata")?.mark = mark
            }
            Act::TrackMetadata { .. } => self.track_metadata()?,
            Act::DeclareInSync { .. } => {
                self.drbd.declare_in_sync(self.node).map_err(|_| "it is refused")?
            }
            Act::GrowDrbd { .. } => self.drbd.grow(self.node),
            Act::MakeFileSystem { bytes, .. } => {
                self.write(|files| {
                    *files = Files { writes: BTreeSet::new(), has_lost_and_found: true, bytes }
                })?;
            }
            Act::GrowFileSystem { bytes, .. } => self.write(|files| files.bytes = bytes)?,
            Act::Label { .. } => {}
            Act::CopyDirectory { from, .. } => {
                let writes = directories.get(from).cloned().ok_or("it is missing")?;
                self.write(|files| files.writes.extend(&writes))?;
            }
            Act::Rename { from, to } => {
                let writes = directories.remove(from).ok_or("it is missing")?;
                directories.insert(to.to_owned(), writes);
            }
            Act::MakeDirectory { path } => drop(directories.entry(path.to_owned()).or_default()),
            Act::RemoveDirectory { path } if path.ends_with("/lost+found") => {
                self.write(|files| files.has_lost_and_found = false)?;
            }
            Act::RemoveDirectory { path } => {
                directories.retain(|name, writes| name != path || !writes.is_empty());
            }
        }
        Ok(())
    }
}
