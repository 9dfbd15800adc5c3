//! Whether a node could hold a copy of a volume, and where.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::host::{Directory, Group, Host, Signature, Survey};
use crate::definition::{FileSystem, check_path, check_word};
use crate::size;

/// The group that is chosen if several have room.
const PREFERRED_GROUP: &str = "systole";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Backing {
    /// A new logical volume in the only group that has room.
    #[default]
    Automatic,
    Group(String),
    Device(String),
}

/// What a node has in the volume's directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Nothing.
    Newcomer,
    /// The data for the volume, which will be kept in this other directory.
    Source { kept: String },
    /// The volume itself, on a disk with this mark.
    Holder { mark: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    pub name: String,
    pub node: String,
    pub address: IpAddr,
    pub backing: Backing,
    /// `None` for all of a device.
    pub bytes: Option<u64>,
    pub file_system: FileSystem,
    pub directory: String,
    pub role: Role,
    /// The order to erase what is on the device.
    pub wipes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    pub device: String,
    /// Set if the device is a logical volume that has yet to be made.
    pub group: Option<String>,
    /// The data that it can hold.
    pub bytes: u64,
    pub signatures: Vec<Signature>,
    /// Those that are in use for something else.
    pub minors: BTreeSet<u32>,
    pub ports: BTreeSet<u16>,
}

impl Inspection {
    pub(super) fn run(&self, host: &mut dyn Host) -> Result<Findings, String> {
        self.check_programs(host)?;
        let survey = host.survey()?;
        self.check_drbd(&survey)?;
        if !host.has_address(self.address) {
            return Err(format!(
                "it does not have the address {}; name one with --address",
                self.address
            ));
        }

        let mut findings = match &self.backing {
            Backing::Device(path) => self.inspect_device(host, path)?,
            Backing::Group(name) => self.plan_logical(&named_group(host, name)?)?,
            Backing::Automatic => self.plan_logical(&self.choose_group(host.groups()?)?)?,
        };
        self.check_directory(host, findings.bytes)?;

        let (own, others): (Vec<_>, Vec<_>) =
            survey.resources.iter().partition(|one| one.name == self.name);
        findings.minors.extend(others.iter().flat_map(|resource| &resource.minors));
        findings.ports = survey.ports.clone();
        findings.ports.retain(|port| own.iter().all(|resource| !resource.ports.contains(port)));
        findings.ports.extend(others.iter().flat_map(|resource| &resource.ports));
        Ok(findings)
    }

    fn check_programs(&self, host: &mut dyn Host) -> Result<(), String> {
        let mut needed = vec![
            ("drbdadm", "drbd-utils"),
            ("/usr/lib/drbd/crm-fence-peer.sh", "drbd-utils"),
            ("/usr/lib/ocf/resource.d/linbit/drbd", "drbd-utils"),
            ("/usr/lib/ocf/resource.d/heartbeat/Filesystem", "resource-agents"),
            ("fuser", "psmisc"),
            ("wipefs", "util-linux"),
            match self.file_system {
                FileSystem::Ext4 => ("mkfs.ext4", "e2fsprogs"),
                FileSystem::Xfs => ("mkfs.xfs", "xfsprogs"),
            },
        ];
        if !matches!(self.backing, Backing::Device(_)) {
            needed.push(("lvm", "lvm2"));
        }

        needed.retain(|(program, _)| !host.has_program(program));
        let Some((first, _)) = needed.first() else { return Ok(()) };
        let packages = BTreeSet::from_iter(needed.iter().map(|(_, package)| *package));
        let packages = Vec::from_iter(packages).join(" ");
        let mut reason = format!("{first} is missing; run 'apt install {packages}'");
        if packages.contains("drbd") {
            reason += " (on RHEL, also install drbd-pacemaker)";
        }

        // The operator should not need another attempt to learn of this.
        let lacks_group = self.backing == Backing::Automatic
            && (!host.has_program("lvm") || host.groups().is_ok_and(|groups| groups.is_empty()));
        if lacks_group {
            reason +=
                &format!(", and make a volume group with 'vgcreate {PREFERRED_GROUP} DEVICE'");
        }
        Err(reason)
    }

    fn check_drbd(&self, survey: &Survey) -> Result<(), String> {
        if !survey.has_module {
            return Err("the kernel module drbd cannot be loaded; install a kernel that has it, or the package \
                kmod-drbd, until 'modprobe drbd' succeeds"
                .to_owned());
        }
        if survey.host_name != self.node {
            return Err(format!(
                "its host name is {}, but DRBD's handlers need it to be the name of the node; run 'hostnamectl \
                 set-hostname {}'",
                survey.host_name, self.node
            ));
        }
        if survey.resources.iter().any(|resource| resource.name == self.name && !resource.is_ours) {
            return Err(format!(
                "DRBD has a resource named {} already; choose another name",
                self.name
            ));
        }
        Ok(())
    }

    fn inspect_device(&self, host: &mut dyn Host, path: &str) -> Result<Findings, String> {
        check_path(path)?;
        let device = host.device(path)?;
        let device = device
            .ok_or_else(|| format!("{path} is not a block device; name one with --device"))?;

        let is_own = matches!(self.role, Role::Holder { mark } if device.signatures.contains(&Signature::drbd(mark)));
        if device.is_busy && !is_own {
            return Err(format!("{path} is in use; see 'lsblk {path}'"));
        }
        if !device.signatures.is_empty() && !self.wipes {
            let kinds = BTreeSet::from_iter(
                device.signatures.iter().map(|signature| signature.kind.as_str()),
            );
            return Err(format!(
                "{path} may hold data: it has the signature of {}. Choose another device, or add --wipe to erase it",
                Vec::from_iter(kinds).join(" and ")
            ));
        }

        let room = size::without_metadata(device.bytes);
        if let Some(bytes) = self.bytes.filter(|bytes| *bytes > room) {
            let [room, bytes] = [room, bytes].map(size::show);
            return Err(format!(
                "{path} is too small: beside DRBD's metadata it holds {room}, and not {bytes}"
            ));
        }
        Ok(Findings {
            device: device.stable_path,
            bytes: self.bytes.unwrap_or(room),
            signatures: device.signatures,
            ..Findings::default()
        })
    }

    fn needed_bytes(&self) -> Result<u64, String> {
        self.bytes
            .map(size::with_metadata)
            .ok_or_else(|| "a logical volume needs --size".to_owned())
    }

    fn choose_group(&self, mut groups: Vec<Group>) -> Result<Group, String> {
        if groups.is_empty() {
            return Err(format!(
                "it has no volume group; make one with 'vgcreate {PREFERRED_GROUP} DEVICE', or name a device"
            ));
        }
        if let Some(preferred) = groups.iter().find(|group| group.name == PREFERRED_GROUP) {
            return Ok(preferred.clone());
        }

        let needed = self.needed_bytes()?;
        groups.retain(|group| group.free_bytes >= needed);
        match &groups[..] {
            [only] => Ok(only.clone()),
            [] => Err(format!(
                "no volume group has {} free; add a disk with vgextend",
                size::show(needed)
            )),
            several => {
                let names =
                    Vec::from_iter(several.iter().map(|group| group.name.as_str())).join(" and ");
                Err(format!("the volume groups {names} have room; name one"))
            }
        }
    }

    fn plan_logical(&self, group: &Group) -> Result<Findings, String> {
        let Group { name: group_name, free_bytes, volumes } = group;
        check_word(group_name)?;
        let needed = self.needed_bytes()?;
        if *free_bytes < needed {
            let [free, needed] = [*free_bytes, needed].map(size::show);
            return Err(format!(
                "the volume group {group_name} has {free} free, but {needed} and DRBD's metadata must fit; add a \
                 disk with vgextend"
            ));
        }

        // An earlier copy keeps its name.
        let mut name = self.name.clone();
        for number in 2.. {
            if volumes.iter().all(|volume| volume.name != name) {
                break;
            }
            name = format!("{}-{number}", self.name);
        }
        Ok(Findings {
            device: format!("/dev/{group_name}/{name}"),
            group: Some(group_name.clone()),
            bytes: self.bytes.unwrap_or_default(),
            ..Findings::default()
        })
    }

    fn check_directory(&self, host: &mut dyn Host, bytes: u64) -> Result<(), String> {
        let directory = &self.directory;
        match (&self.role, host.directory(directory)?) {
            (Role::Holder { .. }, _) | (Role::Newcomer, Directory::Missing | Directory::Empty) => {
                Ok(())
            }
            (_, Directory::Mounted(device)) => Err(format!("{device} is mounted at {directory}")),
            (_, Directory::Unsuitable) => Err(format!(
                "{directory} is not a plain directory, or something is mounted below it"
            )),
            (Role::Newcomer, Directory::Filled) => Err(format!(
                "{directory} is not empty, and the volume would hide its files; move them away. Only if they are \
                 the service's data, create the volume with --from {}",
                self.node
            )),
            (Role::Source { .. }, Directory::Missing) => Err(format!("{directory} does not exist")),
            (Role::Source { kept }, Directory::Empty | Directory::Filled) => {
                if host.directory(kept)? != Directory::Missing {
                    return Err(format!(
                        "{kept} exists, but the old copy is to get that name; move it away"
                    ));
                }
                let used = host.used_bytes(directory)?;
                // The file system needs about a tenth for itself.
                if used > bytes / 10 * 9 {
                    return Err(format!(
                        "{directory} has {}; choose a larger size",
                        size::show(used)
                    ));
                }
                Ok(())
            }
        }
    }
}

pub(super) fn named_group(host: &mut dyn Host, name: &str) -> Result<Group, String> {
    host.group(name)?.ok_or_else(|| {
        format!("it has no volume group {name}; make it with 'vgcreate {name} DEVICE'")
    })
}
