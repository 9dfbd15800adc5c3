//! The definition of a volume: the parameters of its `ocf:systole:volume` resource.
//!
//! Every value is checked when it is read, because it ends up in DRBD's configuration and in command lines.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use cib_xml::Doc;
use crm_procedures::edit;
use serde::{Deserialize, Serialize};

use crate::size;

/// The parameter with the secret by which the peers authenticate each other.
pub const SECRET: &str = "secret";
/// Short enough for a logical volume with a suffix.
const NAME_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Also the id of the file system resource, and the name of the DRBD resource.
    pub name: String,
    pub minor: u32,
    pub port: u16,
    /// The size of the file system.
    pub bytes: u64,
    pub disks: [Disk; 2],
}

/// Where one copy is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub node: String,
    pub address: IpAddr,
    pub device: String,
    /// The volume group, if the device is a logical volume that Systole has made.
    pub group: Option<String>,
    /// The device UUID in DRBD's metadata. It shows that the device is still this copy.
    pub mark: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileSystem {
    #[default]
    Ext4,
    Xfs,
}

impl FileSystem {
    pub fn name(self) -> &'static str {
        match self {
            FileSystem::Ext4 => "ext4",
            FileSystem::Xfs => "xfs",
        }
    }
}

impl FromStr for FileSystem {
    type Err = String;

    fn from_str(text: &str) -> Result<FileSystem, String> {
        let mut all = [FileSystem::Ext4, FileSystem::Xfs].into_iter();
        all.find(|known| known.name() == text)
            .ok_or_else(|| format!("the file system '{text}' is not supported: use ext4 or xfs"))
    }
}

pub fn disk_id(name: &str) -> String {
    format!("{name}-disk")
}

pub fn drbd_id(name: &str) -> String {
    format!("{name}-drbd")
}

pub fn clone_id(primitive: &str) -> String {
    format!("{primitive}-clone")
}

pub(crate) fn name_of_disk(id: &str) -> Option<&str> {
    id.strip_suffix("-disk")
}

pub fn drbd_device(minor: u32) -> String {
    format!("/dev/drbd{minor}")
}

fn consists_of(text: &str, punctuation: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// # Errors
/// If DRBD, LVM or the CIB would not take it.
pub fn check_name(name: &str) -> Result<(), String> {
    // DRBD's tools give these words another meaning.
    let is_reserved = name == "all" || name.starts_with("minor-");
    let begins_well = name.starts_with(|c: char| c.is_ascii_alphabetic());
    if begins_well && consists_of(name, "-_") && name.len() <= NAME_MAX && !is_reserved {
        return Ok(());
    }
    Err(format!(
        "{name:?} is not a valid name for a volume: use a letter and then at most {} letters, digits, '-' and '_', \
         but not 'all'",
        NAME_MAX - 1
    ))
}

/// # Errors
/// If it is not a plain absolute path.
pub fn check_path(path: &str) -> Result<(), String> {
    let is_normal = |rest: &str| rest.split('/').all(|part| !["", ".", ".."].contains(&part));
    if path.strip_prefix('/').is_some_and(is_normal) && consists_of(path, "/-_.:+@") {
        return Ok(());
    }
    Err(format!(
        "{path:?} is not a valid path: use an absolute one, of letters, digits and '-_.:+@'"
    ))
}

/// Checks the name of a node or volume group.
///
/// # Errors
/// If it has other characters than those can have.
pub fn check_word(word: &str) -> Result<(), String> {
    if !word.is_empty() && !word.starts_with('-') && consists_of(word, "-_.+") {
        return Ok(());
    }
    Err(format!("{word:?} is not a valid name: use letters, digits and '-_.+'"))
}

/// What a disk's mark says about it. An older configuration may name a disk that is no longer in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    InUse,
    Replaced,
    Deleted,
}

impl Disk {
    pub fn mark_when(&self, standing: Standing) -> u64 {
        match standing {
            Standing::InUse => self.mark,
            Standing::Replaced => self.mark ^ (1 << 60),
            Standing::Deleted => self.mark ^ (1 << 61),
        }
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Disk { node, address, device, group, mark } = self;
        write!(f, "node={node},address={address},device={device},mark={mark:x}")?;
        match group {
            Some(group) => write!(f, ",group={group}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Disk {
    type Err = String;

    fn from_str(text: &str) -> Result<Disk, String> {
        let invalid =
            || format!("{text:?} is not node=NAME,address=IP,device=PATH,mark=HEX[,group=NAME]");
        let mut fields = text.split(',');
        let mut next = |key: &str| fields.next()?.strip_prefix(key)?.strip_prefix('=');

        let disk = Disk {
            node: next("node").ok_or_else(invalid)?.to_owned(),
            address: next("address").and_then(|text| text.parse().ok()).ok_or_else(invalid)?,
            device: next("device").ok_or_else(invalid)?.to_owned(),
            mark: next("mark")
                .and_then(|text| u64::from_str_radix(text, 16).ok())
                .ok_or_else(invalid)?,
            group: next("group").map(str::to_owned),
        };
        if text.split(',').count() != 4 + usize::from(disk.group.is_some()) {
            return Err(invalid());
        }

        check_word(&disk.node)?;
        check_path(&disk.device)?;
        disk.group.as_deref().map(check_word).transpose()?;
        Ok(disk)
    }
}

impl Definition {
    /// Reads the agent's parameters.
    ///
    /// # Errors
    /// The first one that is missing or invalid.
    pub fn read<'a>(parameter: impl Fn(&str) -> Option<&'a str>) -> Result<Definition, String> {
        let required = |name: &str| parameter(name).ok_or_else(|| format!("{name} is not set"));
        let not_a_number = |name: &str| format!("{name} is not a valid number");

        let name = required("volume")?;
        check_name(name)?;
        let disks = required("copies")?.split_whitespace().map(str::parse);
        let disks: Vec<Disk> = disks.collect::<Result<_, _>>()?;
        let disks = <[Disk; 2]>::try_from(disks).ok().filter(|[one, other]| one.node != other.node);

        Ok(Definition {
            name: name.to_owned(),
            minor: required("minor")?.parse().map_err(|_| not_a_number("minor"))?,
            port: required("port")?.parse().map_err(|_| not_a_number("port"))?,
            bytes: size::parse(required("size")?)?,
            disks: disks.ok_or("copies must name two nodes")?,
        })
    }

    /// # Errors
    /// If there is no such volume, or its definition is damaged.
    pub fn of(cib: &Doc, name: &str) -> Result<Definition, String> {
        if !exists(cib, name) {
            return Err(format!("the volume {name} does not exist; see 'systole volume list'"));
        }
        let id = disk_id(name);
        Definition::read(|parameter| edit::parameter(cib, &id, parameter)).map_err(|error| {
            format!("the definition of the volume {name} in {id} is invalid: {error}")
        })
    }

    /// The reverse of [`Definition::read`].
    pub fn parameters(&self) -> [(&'static str, String); 5] {
        [
            ("volume", self.name.clone()),
            ("minor", self.minor.to_string()),
            ("port", self.port.to_string()),
            ("size", format!("{}M", self.bytes / size::MIB)),
            ("copies", format!("{} {}", self.disks[0], self.disks[1])),
        ]
    }

    pub fn disk_on(&self, node: &str) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.node == node)
    }

    pub fn nodes(&self) -> [&str; 2] {
        self.disks.each_ref().map(|disk| disk.node.as_str())
    }
}

/// Whether `systole volume` has made a volume of this name.
pub fn exists(cib: &Doc, name: &str) -> bool {
    edit::resource(cib, &disk_id(name)).is_some_and(|primitive| {
        primitive.attr("provider") == Some("systole")
            && primitive.attr("type") == Some(crate::AGENT)
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn example() -> Definition {
        let disks = [
            "node=alpha,address=10.0.0.1,device=/dev/vg/data,mark=a1,group=vg",
            "node=beta,address=fd00::2,device=/dev/disk/by-path/pci-0000:00:05.0,mark=b2",
        ];
        let disks = disks.map(|text| text.parse().unwrap());
        Definition { name: "data".into(), minor: 100, port: 7788, bytes: 1 << 30, disks }
    }

    fn read_with(changed: &str, value: &str) -> Result<Definition, String> {
        let parameters = example().parameters();
        Definition::read(|name| {
            let (_, own) = parameters.iter().find(|(known, _)| *known == name)?;
            Some(if name == changed { value } else { own })
        })
    }

    #[test]
    fn a_definition_round_trips_through_its_parameters() {
        assert_eq!(read_with("", ""), Ok(example()));
    }

    #[test]
    fn nothing_that_could_change_the_drbd_configuration_is_read() {
        let copies = example().parameters()[4].1.clone();
        let changes = [
            ("/dev/vg/data", "/dev/x\";}"),
            ("/dev/vg/data", "/dev/../etc"),
            ("alpha", "beta"),
            ("alpha", "a{"),
            ("10.0.0.1", "host"),
            ("group=vg", "group=-f"),
            ("group=vg", "grup=vg"),
            ("mark=b2", "mark=b2,group=a,more=1"),
        ];
        for (old, new) in changes {
            assert!(read_with("copies", &copies.replace(old, new)).is_err(), "{new}");
        }
        for name in ["all", "-x", "a b", "a;", "minor-1", ""] {
            assert!(read_with("volume", name).is_err(), "{name}");
        }
    }
}
