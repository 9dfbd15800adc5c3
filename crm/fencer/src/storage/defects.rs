//! Judges from the announcements whether a fence through shared disks would work.
//!
//! Nothing is held against a node that has announced nothing: a remote node, or one that no member has seen.
//! The exception is [`UNWATCHED_ATTRIBUTE`].

use std::time::Duration;

use common_disks::{Access, Condition, Disk, Sbd};

use crate::Fencer;
use crate::device::Device;
use crate::readiness::{DiskVerdict, Ready};

/// A node has this permanent attribute while it runs without the cluster's SBD disks. Unlike its announcement, that
/// outlasts a restart of all other nodes.
pub const UNWATCHED_ATTRIBUTE: &str = "sbd-unwatched";

/// The disks that certainly are none of `others`.
fn foreign<'a>(disks: &'a [Disk], others: &[Disk]) -> Vec<&'a str> {
    let is_foreign = |disk: &&Disk| {
        disk.id.is_some()
            && !others.is_empty()
            && others.iter().all(|other| other.id.is_some() && other.id != disk.id)
    };
    disks.iter().filter(is_foreign).map(|disk| disk.name.as_str()).collect()
}

/// Whether any majority of the written disks includes one that the victim must read to survive.
fn always_reaches(written: &[Disk], watched: &[Disk]) -> bool {
    let must_read = if watched.len() <= 2 { 1 } else { watched.len() / 2 + 1 };
    let common = (written.len() / 2 + 1).saturating_sub(foreign(written, watched).len());
    common + must_read > watched.len()
}

fn names(disks: &[Disk]) -> String {
    Vec::from_iter(disks.iter().map(|disk| disk.name.as_str())).join(", ")
}

fn complaint(node: &str, disk: &Disk) -> Option<String> {
    let name = &disk.name;
    Some(match &disk.condition {
        Condition::Sound => return None,
        Condition::PathsDown(paths) => {
            format!("a path to {name} is down and not registered: {}", paths.join(", "))
        }
        Condition::PathsMissing(paths) => {
            format!("a path to {name} is not registered: {}", paths.join(", "))
        }
        Condition::Unreserved | Condition::Forgotten => format!("{name} has no reservation"),
        Condition::Excluded => format!(
            "{name} lacks this node's key; unfence it with 'systole stonith fence {node} --action on'"
        ),
        Condition::Unreachable(reason) => format!("{name} cannot be used: {reason}"),
    })
}

impl Fencer {
    /// How long a fence waits after its message to a node's SBD disks.
    pub(crate) fn msgwait(&self, node: &str) -> Option<Duration> {
        match &self.storage.announced.get(node)?.sbd {
            Sbd::Watching { msgwait_s, .. } => Some(Duration::from_secs((*msgwait_s).into())),
            Sbd::Off | Sbd::Unusable(_) => None,
        }
    }

    /// The members that have lost the majority of the SBD disks that they watch.
    pub fn members_without_disks(&self) -> Vec<String> {
        let lacks_disks = |member: &&String| {
            let sbd = self.storage.announced.get(*member).map(|announced| &announced.sbd);
            let Some(Sbd::Watching { disks, .. }) = sbd else { return false };
            let sound = disks.iter().filter(|disk| disk.condition == Condition::Sound);
            2 * sound.count() <= disks.len()
        };
        self.members.iter().filter(lacks_disks).cloned().collect()
    }

    /// Why a success of the device's agent on `executor` would not show that `target` is fenced.
    pub(super) fn objection(
        &self,
        device: &Device,
        executor: &str,
        target: &str,
    ) -> Option<String> {
        let Some(victim) = self.storage.announced.get(target) else {
            let attribute = (target.to_owned(), UNWATCHED_ATTRIBUTE.to_owned());
            let is_unwatched =
                device.is_sbd() && self.config.node_attributes.contains_key(&attribute);
            return is_unwatched
                .then(|| format!("{target} watched no SBD disk when it was last seen"));
        };
        let used = self.disks_of(device, executor);
        if device.is_sbd() {
            return match &victim.sbd {
                Sbd::Off => Some(format!(
                    "{target} watches no SBD disk: run 'systole stonith sbd enable DISK', or set SBD_DEVICE there, run 'systemctl enable sbd' and restart its daemon"
                )),
                Sbd::Unusable(reason) => {
                    Some(format!("{target} cannot be fenced by SBD: {reason}"))
                }
                Sbd::Watching { disks, .. } if used.is_empty() || always_reaches(used, disks) => {
                    None
                }
                Sbd::Watching { disks, .. } => Some(format!(
                    "{target} watches {}, which are not the device's disks {}: use the same disks for both",
                    names(disks),
                    names(used)
                )),
            };
        }

        let access = victim.devices.get(&device.id)?;
        if let Some(disk) = foreign(&access.disks, used).first() {
            return Some(format!(
                "{disk} is not the same disk on {target}: use names from /dev/disk/by-id in 'devices'"
            ));
        }
        let key = access.key?;
        let has_same_key = |member: &&String| {
            *member != target
                && self
                    .storage
                    .access(member, &device.id)
                    .is_some_and(|other| other.key == Some(key))
        };
        let twin = self.members.iter().find(has_same_key)?;
        Some(format!(
            "{target} and {twin} have the same key {key:#x}: give each its own in pcmk_host_map, with pcmk_host_argument=key"
        ))
    }

    /// The disks that the device's agent would use on a member; empty if they are not known.
    fn disks_of(&self, device: &Device, member: &str) -> &[Disk] {
        let Some(announced) = self.storage.announced.get(member) else { return &[] };
        let inspected = announced.devices.get(&device.id).map(|access| &access.disks[..]);
        let is_identified =
            |disks: &&[Disk]| device.reserves() || disks.iter().any(|disk| disk.id.is_some());

        match &announced.sbd {
            Sbd::Watching { disks, .. } if device.is_sbd() && device.disks().is_none() => disks,
            _ => inspected.filter(is_identified).unwrap_or_default(),
        }
    }

    /// Whether `executor` could fence `target` with the device now, as far as the disks show.
    pub(crate) fn disk_verdict(
        &self,
        device: &Device,
        executor: &str,
        target: &str,
    ) -> DiskVerdict {
        let mut verdict = DiskVerdict { state: Ready::Yes, problems: Vec::new() };
        if !device.reserves() && !device.is_sbd() {
            return verdict;
        }

        if let Some(reason) = self.objection(device, executor, target) {
            verdict.fails(None, reason);
        } else if device.is_sbd() {
            self.judge_sbd(device, executor, target, &mut verdict);
        } else {
            self.judge_reservations(device, executor, target, &mut verdict);
        }
        verdict
    }

    fn judge_sbd(&self, device: &Device, executor: &str, target: &str, verdict: &mut DiskVerdict) {
        let timeout_ms = device
            .timeout_ms("reboot")
            .or(device.timeout_ms("off"))
            .unwrap_or(self.storage.standing.timeout_ms);

        for node in [executor, target] {
            let Some(Sbd::Watching { disks, msgwait_s }) =
                self.storage.announced.get(node).map(|own| &own.sbd)
            else {
                continue;
            };
            let lost = Vec::from_iter(disks.iter().filter_map(|disk| complaint(node, disk)));
            if node == executor && 2 * lost.len() >= disks.len() {
                verdict.state = Ready::No;
            }
            verdict.problems.extend(lost.into_iter().map(|reason| (Some(node.to_owned()), reason)));

            if u64::from(*msgwait_s) * 1000 >= timeout_ms {
                let reason = format!(
                    "a fence needs the disks' msgwait of {msgwait_s} s, but times out after {} s: raise fencing-timeout or pcmk_reboot_timeout",
                    timeout_ms / 1000
                );
                verdict.fails(None, reason);
            }
        }
    }

    fn judge_reservations(
        &self,
        device: &Device,
        executor: &str,
        target: &str,
        verdict: &mut DiskVerdict,
    ) {
        let access = |node| self.storage.access(node, &device.id);
        let (Some(own), Some(victim)) = (access(executor), access(target)) else { return };
        // It gets no resources before it is unfenced.
        if device.unfences && !victim.is_unfenced {
            return;
        }
        let awaits_unfencing = device.unfences
            && !own.is_unfenced
            && own.any(|condition| matches!(condition, Condition::Excluded | Condition::Forgotten));
        if own.disks.is_empty() || victim.disks.is_empty() || awaits_unfencing {
            verdict.state = Ready::Unknown;
            return;
        }

        for (node, access) in [(executor, own), (target, victim)] {
            let reasons = access.disks.iter().filter_map(|disk| complaint(node, disk));
            verdict.problems.extend(reasons.map(|reason| (Some(node.to_owned()), reason)));
        }
        if own.any(|condition| !condition.has_key() || condition.is_unreserved()) {
            verdict.state = Ready::No;
        }
        if let Some(path) = self.unprotected_path(device, target, victim, own) {
            verdict.fails(None, format!("a resource uses {path}, to which a fenced node could still write: add its disk to 'devices'"));
        }
    }

    /// A shared disk of the victim that the fencing methods with this device leave to it.
    fn unprotected_path<'a>(
        &self,
        device: &Device,
        target: &str,
        victim: &'a Access,
        executor: &Access,
    ) -> Option<&'a str> {
        let mut ways = self.config.ways(target, &self.agents, |_| true);
        ways.retain(|way| way.iter().any(|other| other.id == device.id));

        let mut protected = Vec::new();
        for other in ways.concat() {
            if !other.reserves() {
                return None;
            }
            for disk in self.disks_of(other, target) {
                protected.push(disk.id.as_ref()?);
            }
        }

        for (path, ids) in &victim.used {
            let is_local = executor.used.get(path).is_some_and(|others| others != ids);
            if !is_local && ids.iter().any(|id| !protected.contains(&id)) {
                return Some(path);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_counts_only_if_its_victim_cannot_miss_it() {
        let disks = |ids: &str| {
            let disk = |id: char| Disk {
                name: "/dev/x".to_owned(),
                id: (id != '?').then(|| id.to_string()),
                condition: Condition::Sound,
            };
            Vec::from_iter(ids.chars().map(disk))
        };
        for (written, watched) in
            [("a", "a"), ("ab", "ba"), ("ab", "a"), ("abc", "ab?"), ("ab", "abc")]
        {
            assert!(always_reaches(&disks(written), &disks(watched)), "{written} {watched}");
        }
        for (written, watched) in
            [("a", "b"), ("a", "ab"), ("abc", "a"), ("abc", "abd"), ("a", "abc")]
        {
            assert!(!always_reaches(&disks(written), &disks(watched)), "{written} {watched}");
        }
    }
}
