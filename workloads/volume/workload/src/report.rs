//! What a node reports about one DRBD resource, and how that is read from `drbdsetup events2`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Report {
    State(State),
    /// DRBD is starting or stopping, or `drbdsetup` fails.
    Unknown,
}

/// The state of a resource. If it has several devices or peers, each field has the worst of their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub is_primary: bool,
    /// Writes wait, usually for the fence handler.
    pub is_suspended: bool,
    pub disk: DiskState,
    pub link: Link,
    /// Whether it is connected to a primary.
    pub follows_primary: bool,
    pub peer_disk: DiskState,
    pub is_syncing: bool,
    /// The size of the DRBD device.
    pub bytes: u64,
    pub out_of_sync_bytes: u64,
    /// The split brain handler has run since it was last connected.
    pub has_split_brain: bool,
    /// Known only on the node itself.
    #[serde(skip)]
    pub minor: Option<u32>,
    /// Under DRBD 9, with one peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mount: Option<Mount>,
}

/// The file system of a volume, where it is mounted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub writing: Writing,
    /// For users other than root.
    pub free_bytes: u64,
    pub free_percent: u64,
    pub free_inodes_percent: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Writing {
    #[default]
    Works,
    Fails,
    Hangs,
}

/// DRBD's disk states, the worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskState {
    Diskless,
    Inconsistent,
    Outdated,
    /// Not connected, or being attached.
    #[default]
    Unknown,
    /// Usable, but the peer may have newer data.
    Consistent,
    UpToDate,
}

/// The worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Link {
    /// It does not try to connect.
    #[default]
    StandAlone,
    Connecting,
    Connected,
}

impl Report {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    pub fn decode(text: &str) -> Option<Report> {
        serde_json::from_str(text).ok()
    }
}

impl DiskState {
    fn read(word: &str) -> DiskState {
        match word {
            "Diskless" | "Failed" | "Detaching" => DiskState::Diskless,
            "Inconsistent" => DiskState::Inconsistent,
            "Outdated" => DiskState::Outdated,
            "Consistent" => DiskState::Consistent,
            "UpToDate" => DiskState::UpToDate,
            _ => DiskState::Unknown,
        }
    }
}

/// One line of the output.
struct Object<'a> {
    kind: &'a str,
    fields: BTreeMap<&'a str, &'a str>,
}

impl<'a> Object<'a> {
    fn read(line: &'a str) -> Option<Object<'a>> {
        let mut words = line.strip_prefix("exists ")?.split_whitespace();
        let kind = words.next()?;
        Some(Object { kind, fields: words.filter_map(|word| word.split_once(':')).collect() })
    }

    fn get(&self, key: &str) -> &'a str {
        self.fields.get(key).copied().unwrap_or_default()
    }

    fn bytes(&self, key: &str) -> u64 {
        self.get(key).parse::<u64>().unwrap_or(0).saturating_mul(1024)
    }
}

/// The state of each resource in the output of `drbdsetup events2 --now --statistics`.
///
/// # Errors
/// If the output is incomplete.
pub fn read_events(output: &str) -> Result<BTreeMap<String, State>, String> {
    if !output.lines().any(|line| line.trim() == "exists -") {
        return Err("the output of drbdsetup is incomplete".to_owned());
    }

    let mut by_resource: BTreeMap<&str, Vec<Object<'_>>> = BTreeMap::new();
    for object in output.lines().filter_map(Object::read).filter(|object| object.kind != "-") {
        by_resource.entry(object.get("name")).or_default().push(object);
    }
    Ok(by_resource.iter().map(|(name, objects)| ((*name).to_owned(), state(objects))).collect())
}

fn state(objects: &[Object<'_>]) -> State {
    let all = |kind: &'static str| objects.iter().filter(move |object| object.kind == kind);
    let worst = |kind, key| all(kind).map(|object| DiskState::read(object.get(key))).min();
    let link = |connection: &Object<'_>| match connection.get("connection") {
        "StandAlone" => Link::StandAlone,
        "Connected" => Link::Connected,
        _ => Link::Connecting,
    };
    let total = |kind, key| all(kind).map(|object| object.bytes(key)).fold(0, u64::saturating_add);

    // A peer that is `Behind` has a disk that is only outdated, so nothing else counts as current.
    let is_catching_up = |peer: &Object<'_>| {
        !["Established", "Off", "VerifyS", "VerifyT"].contains(&peer.get("replication"))
    };

    State {
        is_primary: all("resource").any(|resource| resource.get("role") == "Primary"),
        is_suspended: all("resource")
            .any(|resource| !["", "no"].contains(&resource.get("suspended"))),
        disk: worst("device", "disk").unwrap_or_default(),
        link: all("connection").map(link).min().unwrap_or_default(),
        follows_primary: all("connection").any(|peer| peer.get("role") == "Primary"),
        peer_disk: worst("peer-device", "peer-disk").unwrap_or_default(),
        is_syncing: all("peer-device").any(is_catching_up),
        bytes: total("device", "size"),
        out_of_sync_bytes: total("peer-device", "out-of-sync"),
        has_split_brain: false,
        minor: all("device").find_map(|device| device.get("minor").parse().ok()),
        node_id: all("connection")
            .find_map(|peer| 1_u32.checked_sub(peer.get("peer-node-id").parse().ok()?)),
        mount: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNCING: &str = "\
exists resource name:r0 role:Primary suspended:no write-ordering:flush
exists connection name:r0 conn-name:peer connection:Connected role:Secondary congested:no
exists device name:r0 volume:0 minor:0 disk:UpToDate size:4096 read:0 written:0
exists peer-device name:r0 conn-name:peer volume:0 replication:SyncSource peer-disk:Inconsistent out-of-sync:1024
exists resource name:r1 role:Secondary suspended:no
exists device name:r1 volume:0 minor:1 disk:UpToDate size:8
exists device name:r1 volume:1 minor:2 disk:Diskless
exists -
";

    #[test]
    fn each_resource_has_the_worst_state_of_its_devices() {
        let all = read_events(SYNCING).unwrap();
        let expected = State {
            minor: Some(0),
            is_primary: true,
            disk: DiskState::UpToDate,
            link: Link::Connected,
            peer_disk: DiskState::Inconsistent,
            is_syncing: true,
            bytes: 4 << 20,
            out_of_sync_bytes: 1 << 20,
            ..State::default()
        };
        assert_eq!(all["r0"], expected);
        assert_eq!((all["r1"].disk, all["r1"].link), (DiskState::Diskless, Link::StandAlone));
    }

    #[test]
    fn a_cut_output_is_not_taken_for_the_absence_of_resources() {
        assert!(read_events(SYNCING.trim_end_matches("exists -\n")).is_err());
        assert!(read_events("").is_err());
        assert_eq!(read_events("exists -\n"), Ok(BTreeMap::new()));
    }
}
