//! A model of DRBD 8.4 with protocol C and the policy `resource-and-stonith`, and of the disks below it.
//!
//! It keeps what makes the real one dangerous: a secondary that has lost its link stays `UpToDate`, a disk that has
//! failed and works again is `Consistent`, and a blank peer is filled from any disk that is not inconsistent.

use std::collections::{BTreeMap, BTreeSet};

use membership_base::NodeId;
use volume_workload::job::Signature;
use volume_workload::report::{DiskState, Link, State};
use volume_workload::size::without_metadata;

/// What a file system holds: the numbers of the client's writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Files {
    pub(super) writes: BTreeSet<u32>,
    pub(super) has_lost_and_found: bool,
    /// The size of the file system; 0 if there is none.
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Medium {
    pub(super) bytes: u64,
    /// Of content that is not a volume's.
    pub(super) foreign: Vec<Signature>,
    pub(super) metadata: Option<Metadata>,
    pub(super) files: Files,
    pub(super) has_failed: bool,
    /// Set for a logical volume.
    pub(super) tag: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Metadata {
    pub(super) mark: u64,
    /// It is at the end of a device of this size.
    pub(super) device_bytes: u64,
    /// The generations that it has had, the current one last. Empty while it is blank.
    generations: Vec<u64>,
    /// `Inconsistent`, `Outdated` or `UpToDate`.
    state: DiskState,
    is_peer_outdated: bool,
    /// The size that the peers have agreed on.
    bytes: u64,
}

impl Metadata {
    pub(super) fn blank(device_bytes: u64) -> Metadata {
        Metadata {
            mark: 0,
            device_bytes,
            generations: Vec::new(),
            state: DiskState::Inconsistent,
            is_peer_outdated: false,
            bytes: without_metadata(device_bytes),
        }
    }
}

impl Medium {
    /// The metadata, if it is where DRBD looks for it.
    pub(super) fn visible_metadata(&self) -> Option<&Metadata> {
        self.metadata.as_ref().filter(|metadata| metadata.device_bytes == self.bytes)
    }
}

/// The resource in one node's kernel.
#[derive(Clone, Debug)]
pub(super) struct Device {
    pub(super) path: String,
    pub(super) disk: DiskState,
    pub(super) is_primary: bool,
    /// `None` while it is standalone.
    pub(super) wanted_peer: Option<NodeId>,
    /// The peer that it believes to be connected.
    pub(super) peer: Option<NodeId>,
    /// What is known about the peer's disk while there is no connection.
    peer_disk: DiskState,
    /// The peer is gone, and will be missed at this time.
    misses_at_ms: Option<u64>,
    /// Writes wait for the fence handler.
    pub(super) is_suspended: bool,
    pub(super) has_split_brain: bool,
    /// The time that the sync to this device still needs.
    sync_left_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The call blocks, or is repeated by its caller.
    Wait,
    /// It waits for the fence handler.
    NeedsFence,
    Error,
}

#[derive(Default)]
pub(super) struct Drbd {
    /// By node and path.
    pub(super) media: BTreeMap<(NodeId, String), Medium>,
    pub(super) devices: BTreeMap<NodeId, Device>,
    pub(super) sync_ms: u64,
    generations: u64,
    /// The first thing that must never happen.
    pub(super) violation: Option<String>,
    /// The sources of the syncs that have ended, whose kernels call `unfence-peer`.
    pub(super) synced_from: BTreeSet<NodeId>,
}

impl Drbd {
    fn device(&mut self, node: NodeId) -> &mut Device {
        self.devices.get_mut(&node).expect("the resource is up")
    }

    /// The attached disk of a node.
    pub(super) fn medium(&self, node: NodeId) -> Option<&Medium> {
        let device = self.devices.get(&node).filter(|device| device.disk != DiskState::Diskless)?;
        self.media.get(&(node, device.path.clone()))
    }

    fn medium_mut(&mut self, node: NodeId) -> Option<&mut Medium> {
        let device = self.devices.get(&node).filter(|device| device.disk != DiskState::Diskless)?;
        self.media.get_mut(&(node, device.path.clone()))
    }

    fn metadata(&mut self, node: NodeId) -> Option<&mut Metadata> {
        self.medium_mut(node)?.metadata.as_mut()
    }

    /// The peer, if the connection really works.
    pub(super) fn live_peer(&self, node: NodeId) -> Option<NodeId> {
        let device = self.devices.get(&node)?;
        let is_mutual =
            |peer: &NodeId| self.devices.get(peer).is_some_and(|other| other.peer == Some(node));
        device.peer.filter(|peer| device.misses_at_ms.is_none() && is_mutual(peer))
    }

    fn set_disk(&mut self, node: NodeId, state: DiskState) {
        self.device(node).disk = state;
        if let Some(metadata) = self.metadata(node) {
            metadata.state = state;
        }
    }

    /// From now on, a node writes without its peer.
    fn go_on_alone(&mut self, node: NodeId) {
        self.generations += 1;
        let generation = self.generations;
        if let Some(metadata) = self.metadata(node) {
            metadata.generations.push(generation);
        }
    }

    pub(super) fn outdate_peer(&mut self, node: NodeId) {
        if self.device(node).disk == DiskState::Consistent {
            self.set_disk(node, DiskState::UpToDate);
        }
        if let Some(metadata) = self.metadata(node) {
            metadata.is_peer_outdated = true;
        }

        let device = self.device(node);
        device.peer_disk = DiskState::Outdated;
        device.is_suspended = false;
        if device.is_primary {
            self.go_on_alone(node);
        }
    }

    /// `drbdadm adjust`. Returns whether a disk is attached.
    pub(super) fn adjust(&mut self, node: NodeId, path: &str, peer: NodeId) -> bool {
        let device = self.devices.entry(node).or_insert(Device {
            path: path.to_owned(),
            disk: DiskState::Diskless,
            is_primary: false,
            wanted_peer: None,
            peer: None,
            peer_disk: DiskState::Unknown,
            misses_at_ms: None,
            is_suspended: false,
            has_split_brain: false,
            sync_left_ms: None,
        });
        device.wanted_peer = Some(peer);

        let medium = self.media.get(&(node, path.to_owned())).filter(|medium| !medium.has_failed);
        if let Some(metadata) = medium.and_then(Medium::visible_metadata)
            && device.disk == DiskState::Diskless
            && (device.peer.is_some() || !device.is_primary)
        {
            if device.peer.is_some() {
                device.sync_left_ms = Some(self.sync_ms);
                self.set_disk(node, DiskState::Inconsistent);
                return true;
            }
            device.disk = match metadata.state {
                DiskState::UpToDate if !metadata.is_peer_outdated => DiskState::Consistent,
                state => state,
            };
            if metadata.is_peer_outdated {
                device.peer_disk = DiskState::Outdated;
            }
        }
        device.disk != DiskState::Diskless
    }

    pub(super) fn down(&mut self, node: NodeId) -> Result<(), Refusal> {
        if let Some(peer) = self.live_peer(node) {
            let other = self.device(peer).clone();
            if other.is_primary && other.disk != DiskState::UpToDate {
                return Err(Refusal::Wait);
            }

            if other.is_primary && self.device(node).disk == DiskState::UpToDate {
                self.set_disk(node, DiskState::Outdated);
            }
            let left = self.device(node).disk;
            self.device(peer).peer_disk = left;
            self.disconnect(peer);
        }
        self.devices.remove(&node);
        Ok(())
    }

    pub(super) fn promote(&mut self, node: NodeId) -> Result<(), Refusal> {
        let device = self.devices.get(&node).ok_or(Refusal::Error)?.clone();
        match (device.peer, self.live_peer(node).map(|peer| &self.devices[&peer])) {
            (Some(_), None) => return Err(Refusal::Wait),
            (_, Some(other)) if other.is_primary => return Err(Refusal::Wait),
            (_, Some(other)) if [device.disk, other.disk].contains(&DiskState::UpToDate) => {}
            (None, _) if device.disk < DiskState::Consistent => return Err(Refusal::Error),
            (None, _) if device.peer_disk >= DiskState::Unknown => return Err(Refusal::NeedsFence),
            (None, _) => self.go_on_alone(node),
            (Some(_), Some(_)) => return Err(Refusal::Error),
        }
        self.device(node).is_primary = true;
        Ok(())
    }

    pub(super) fn demote(&mut self, node: NodeId) {
        if let Some(device) = self.devices.get_mut(&node) {
            device.is_primary = false;
            device.is_suspended = false;
        }
    }

    /// The files that a primary reads.
    pub(super) fn read(&self, node: NodeId) -> Result<&Files, Refusal> {
        let device =
            self.devices.get(&node).filter(|device| device.is_primary).ok_or(Refusal::Error)?;
        if device.is_suspended || device.peer != self.live_peer(node) {
            return Err(Refusal::Wait);
        }

        let mut holders = [node].into_iter().chain(device.peer);
        let holder = holders.find(|holder| self.devices[holder].disk == DiskState::UpToDate);
        holder.and_then(|holder| Some(&self.medium(holder)?.files)).ok_or(Refusal::Error)
    }

    pub(super) fn write(
        &mut self,
        node: NodeId,
        change: impl Fn(&mut Files),
    ) -> Result<(), Refusal> {
        self.read(node)?;
        for holder in [node].into_iter().chain(self.live_peer(node)) {
            if let Some(medium) = self.medium_mut(holder) {
                change(&mut medium.files);
            }
        }
        Ok(())
    }

    pub(super) fn declare_in_sync(&mut self, node: NodeId) -> Result<(), Refusal> {
        let peer = self.live_peer(node).ok_or(Refusal::Error)?;
        self.generations += 1;
        let generation = self.generations;

        for one in [node, peer] {
            let metadata = self.metadata(one).filter(|metadata| metadata.generations.is_empty());
            metadata.ok_or(Refusal::Error)?.generations.push(generation);
            self.set_disk(one, DiskState::UpToDate);
        }
        Ok(())
    }

    /// Does nothing without a peer, or during a sync.
    pub(super) fn grow(&mut self, node: NodeId) {
        if self.state(node).is_some_and(|state| !state.is_syncing) {
            self.resize(node);
        }
    }

    fn resize(&mut self, node: NodeId) {
        let Some(peer) = self.live_peer(node) else { return };
        let sizes = [node, peer].map(|one| self.medium(one).map(|medium| medium.bytes));
        let [Some(own), Some(other)] = sizes else { return };

        for (one, device_bytes) in [(node, own), (peer, other)] {
            if let Some(metadata) = self.metadata(one) {
                metadata.device_bytes = device_bytes;
                metadata.bytes = without_metadata(own.min(other));
            }
        }
    }

    pub(super) fn fail_disk(&mut self, node: NodeId) {
        let Some(medium) = self.medium_mut(node) else { return };
        medium.has_failed = true;

        let device = self.device(node);
        device.disk = DiskState::Diskless;
        device.sync_left_ms = None;
        if let Some(peer) = self.live_peer(node) {
            self.go_on_alone(peer);
        }
    }

    fn disconnect(&mut self, node: NodeId) {
        let device = self.device(node);
        device.peer = None;
        device.misses_at_ms = None;
        device.sync_left_ms = None;

        // A peer that might take over must be fenced first.
        let is_peer_harmless =
            matches!(device.peer_disk, DiskState::Inconsistent | DiskState::Outdated);
        if !is_peer_harmless {
            device.peer_disk = DiskState::Unknown;
        }
        if !device.is_primary || device.disk != DiskState::UpToDate {
            return;
        }
        match (is_peer_harmless, device.peer_disk) {
            (true, DiskState::Outdated) => self.outdate_peer(node),
            (true, _) => self.go_on_alone(node),
            (false, _) => device.is_suspended = true,
        }
    }

    /// Lets time pass. `notice_ms` is how long a dead link goes unnoticed.
    pub(super) fn tick(
        &mut self,
        now_ms: u64,
        step_ms: u64,
        notice_ms: u64,
        is_cut: impl Fn(NodeId, NodeId) -> bool,
    ) {
        for node in Vec::from_iter(self.devices.keys().copied()) {
            let device = self.device(node).clone();
            let live = self
                .live_peer(node)
                .filter(|peer| !is_cut(node, *peer) && device.wanted_peer == Some(*peer));
            match (device.peer, live, device.misses_at_ms) {
                (Some(_), Some(peer), _) => {
                    self.device(node).peer_disk = self.devices[&peer].disk;
                    self.advance_sync(node, peer, step_ms);
                }
                (Some(_), None, None) => self.device(node).misses_at_ms = Some(now_ms + notice_ms),
                (Some(_), None, Some(at_ms)) if now_ms >= at_ms => self.disconnect(node),
                (Some(_), None, Some(_)) => {}
                (None, ..) => {
                    let is_waiting = |peer: &NodeId| {
                        let other = self.devices.get(peer);
                        other.is_some_and(|other| {
                            other.peer.is_none() && other.wanted_peer == Some(node)
                        })
                    };
                    if let Some(peer) =
                        device.wanted_peer.filter(|peer| is_waiting(peer) && !is_cut(node, *peer))
                    {
                        self.connect(node, peer);
                    }
                }
            }
        }
    }

    /// The source of the sync that two disks need, if any. An error is a split brain.
    fn compare(&mut self, one: NodeId, other: NodeId) -> Result<Option<NodeId>, ()> {
        let [Some(first), Some(second)] = [one, other].map(|node| self.metadata(node).cloned())
        else {
            return Ok(None);
        };
        let descends = |newer: &Metadata, older: &Metadata| {
            older.generations.last().is_none_or(|last| newer.generations.contains(last))
        };

        match [first.state, second.state].map(|state| state == DiskState::Inconsistent) {
            [true, true] => Ok(None),
            [false, true] => Ok(Some(one)),
            [true, false] => Ok(Some(other)),
            _ if first.generations.last() == second.generations.last() => Ok(None),
            _ if descends(&first, &second) => Ok(Some(one)),
            _ if descends(&second, &first) => Ok(Some(other)),
            _ => Err(()),
        }
    }

    fn connect(&mut self, one: NodeId, other: NodeId) {
        let Ok(source) = self.compare(one, other) else {
            self.violation.get_or_insert(format!("nodes {one} and {other} have a split brain"));
            for node in [one, other] {
                self.device(node).wanted_peer = None;
                self.device(node).has_split_brain = true;
            }
            return;
        };

        // A diskless primary takes only the data that it has last seen, which no other disk has.
        let is_blind = |node: NodeId| self.devices[&node].is_primary && self.medium(node).is_none();
        let is_stale = |node: NodeId| self.devices[&node].disk != DiskState::UpToDate;
        if (is_blind(one) && is_stale(other)) || (is_blind(other) && is_stale(one)) {
            return;
        }

        let have_disks = self.medium(one).is_some() && self.medium(other).is_some();
        for (node, peer) in [(one, other), (other, one)] {
            let device = self.device(node);
            device.peer = Some(peer);
            device.is_suspended = false;
            if source == Some(peer) {
                self.device(node).sync_left_ms = Some(self.sync_ms);
                self.set_disk(node, DiskState::Inconsistent);
            } else if have_disks && self.device(node).disk != DiskState::Inconsistent {
                self.set_disk(node, DiskState::UpToDate);
            }
            if have_disks && let Some(metadata) = self.metadata(node) {
                metadata.is_peer_outdated = source == Some(node);
            }
        }
        for (node, peer) in [(one, other), (other, one)] {
            self.device(node).peer_disk = self.devices[&peer].disk;
        }
        self.resize(one);
    }

    fn advance_sync(&mut self, target: NodeId, source: NodeId, step_ms: u64) {
        let Some(left_ms) = self.device(target).sync_left_ms else { return };
        let Some(original) = self.medium(source).cloned() else { return };
        self.device(target).sync_left_ms = left_ms.checked_sub(step_ms);
        if left_ms >= step_ms {
            return;
        }

        if let Some(medium) = self.medium_mut(target) {
            medium.files = original.files;
        }
        if let (Some(metadata), Some(of_source)) = (self.metadata(target), original.metadata) {
            metadata.generations = of_source.generations;
        }
        if let Some(metadata) = self.metadata(source) {
            metadata.is_peer_outdated = false;
        }
        self.set_disk(target, DiskState::UpToDate);
        self.device(source).peer_disk = DiskState::UpToDate;
        self.synced_from.insert(source);
    }

    /// What `drbdsetup` shows.
    pub(super) fn state(&self, node: NodeId) -> Option<State> {
        let device = self.devices.get(&node)?;
        let peer = device.peer.and_then(|peer| self.devices.get(&peer));
        let sync_left_ms = device.sync_left_ms.or(peer.and_then(|peer| peer.sync_left_ms));
        let holder = self.medium(node).or_else(|| self.medium(device.peer?));
        let bytes =
            holder.and_then(|medium| medium.metadata.as_ref()).map_or(0, |metadata| metadata.bytes);

        Some(State {
            is_primary: device.is_primary,
            is_suspended: device.is_suspended,
            disk: device.disk,
            link: match (device.peer, device.wanted_peer) {
                (Some(_), _) => Link::Connected,
                (None, Some(_)) => Link::Connecting,
                (None, None) => Link::StandAlone,
            },
            follows_primary: peer.is_some_and(|peer| peer.is_primary),
            peer_disk: device.peer_disk,
            is_syncing: sync_left_ms.is_some(),
            bytes,
            out_of_sync_bytes: bytes * sync_left_ms.unwrap_or(0) / self.sync_ms.max(1),
            has_split_brain: device.has_split_brain,
            ..State::default()
        })
    }
}
