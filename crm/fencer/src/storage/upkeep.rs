//! Inspects the disks of a device from this node, and restores its registrations and the reservation.

use std::collections::BTreeSet;
use std::time::Duration;

use common_disks::{Access, Condition, Disk, Inspection, Report, Task};
use membership_base::Instant;
use membership_base::mutant::{Mutant, mutant};

use crate::device::Device;
use crate::{AgentFailure, Effect, Fencer, RunFor, RunId};

/// Bounds the time until a node notices that it was fenced.
const INTERVAL: Duration = Duration::from_secs(5);
/// A path that returns should be registered before multipathd uses it, which checks it every 5 s.
const DEGRADED_INTERVAL: Duration = Duration::from_secs(1);
/// Only the identity of SBD disks is inspected. The nodes that watch them report their faults.
const SBD_INTERVAL: Duration = Duration::from_secs(60);
const TIMEOUT_MS: u64 = 60_000;
/// From the decision to repair until the last command.
pub(super) const REPAIR_TIME: Duration = Duration::from_secs(10);
/// The parameters of a device that select its disks and keys.
const PARAMETERS: [&str; 6] =
    ["aptpl", "corosync_cmap_path", "devices", "key", "sbd_device", "vgs_path"];

#[derive(Default)]
pub(super) struct Watch {
    /// To be announced.
    pub(super) access: Access,
    /// The last one.
    pub(super) report: Report,
    /// Its run.
    pub(super) reported_by: Option<RunId>,
    pub(super) phase: Phase,
    next_at: Instant,
    /// The disks that have had this node's key since it was unfenced.
    admitted_to: BTreeSet<String>,
    /// This daemon has seen the key, or has tried to get it. Until then, it relies on its predecessor's unfencing.
    knows_admission: bool,
    /// A repair or reservation that has changed nothing is not repeated before this time.
    retry_at: Instant,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// The members have yet to learn of this node's repair.
    Announcing {
        until: Instant,
    },
    Running {
        run: RunId,
        changes_disks: bool,
        is_outdated: bool,
    },
    /// The device's agent is registering this node, and may remove its key for a moment.
    Unfencing(RunId),
}

impl Watch {
    pub(super) fn due(&self) -> Option<Instant> {
        match self.phase {
            Phase::Idle => Some(self.next_at),
            Phase::Announcing { until } => Some(until),
            Phase::Running { .. } | Phase::Unfencing(_) => None,
        }
    }

    pub(super) fn hurry(&mut self) {
        self.next_at = Instant(0);
    }

    /// Forgets what is known about the disks.
    pub(super) fn invalidate(&mut self) {
        self.hurry();
        self.access.disks.clear();
        if let Phase::Running { is_outdated, .. } = &mut self.phase {
            *is_outdated = true;
        }
    }

    pub(super) fn unfences(&mut self, run: RunId, key: Option<u64>) {
        self.invalidate();
        self.admitted_to.clear();
        self.knows_admission = true;
        self.access.key = key;
        self.phase = Phase::Unfencing(run);
    }

    fn is_excluded_since_start(&self) -> bool {
        !self.knows_admission
            && self.access.key.is_some()
            && !self.access.disks.is_empty()
            && !self.access.any(|condition| *condition != Condition::Excluded)
    }

    fn learn(&mut self, run: RunId, report: Report) {
        let earlier = std::mem::replace(&mut self.access.disks, report.disks.clone());
        for disk in &mut self.access.disks {
            if disk.id.is_none() {
                disk.id =
                    earlier.iter().find(|old| old.name == disk.name).and_then(|old| old.id.clone());
            }
            if disk.condition.has_key() {
                self.admitted_to.insert(disk.name.clone());
                self.knows_admission = true;
            }
        }

        self.access.key = report.key;
        self.access.used = report.used.clone();
        self.report = report;
        self.reported_by = Some(run);
    }
}

impl Fencer {
    pub(super) fn watch(&mut self, device: &Device) -> &mut Watch {
        self.storage.watches.entry(device.id.clone()).or_default()
    }

    pub(super) fn keep_up(&mut self, now: Instant, device: &Device) {
        let standing = self.storage.standing;
        let is_covered = device.covers(&self.local, self.agents.get(&device.agent)) != Some(false);
        self.watch(device).access.is_unfenced =
            standing.is_unfenced && is_covered && device.reserves();
        if !standing.has_joined {
            return;
        }
        self.give_up_if_preempted(device);
        self.drop_outdated_unfencing(device);

        match self.watch(device).phase {
            Phase::Idle => self.begin_next_task(now, device),
            Phase::Running { .. } => {}
            Phase::Unfencing(run) => {
                if !self.running.contains_key(&run) {
                    self.inspect(now, device, Task::Read);
                }
            }
            Phase::Announcing { until } => {
                if now >= until || !self.may_register(device) {
                    self.watch(device).access.repair = None;
                    self.inspect(now, device, Task::Read);
                } else if self.is_delivered(device) {
                    let not_after_ms = self.wall_ms.saturating_add(until.as_millis());
                    self.inspect(now, device, Task::Register { not_after_ms });
                }
            }
        }
    }

    /// Whether all members have this node's current announcement. That also shows that its view was current.
    pub(super) fn is_delivered(&self, device: &Device) -> bool {
        self.storage.access(&self.local, &device.id)
            == Some(&self.storage.watches[&device.id].access)
    }

    fn is_target(&self) -> bool {
        self.pending.values().any(|record| record.target == self.local)
    }

    fn may_register(&self, device: &Device) -> bool {
        let access = &self.storage.watches[&device.id].access;
        let is_unrivalled = self.storage.standing.is_unrivalled || mutant(Mutant::RepairInSplit);
        let is_being_fenced =
            self.pending.values().any(|record| record.target == self.local && record.is_fencing());

        is_unrivalled
            && access.is_unfenced
            && access.key.is_some()
            && !is_being_fenced
            && !self.locked_out.contains(&self.local)
    }

    fn begin_next_task(&mut self, now: Instant, device: &Device) {
        let watch = &self.storage.watches[&device.id];
        let may_change = now >= watch.retry_at;

        if may_change
            && watch.access.any(Condition::needs_registration)
            && self.may_register(device)
        {
            let watch = self.watch(device);
            watch.access.repair = Some(now.0);
            watch.phase = Phase::Announcing { until: now + REPAIR_TIME };
        } else if may_change && let Some(with_keys) = self.keys_to_reserve_with(now, device) {
            self.inspect(now, device, Task::Reserve { with_keys });
        } else if now >= watch.next_at {
            self.inspect(now, device, Task::Read);
        }
    }

    /// `None` unless this node should reserve a disk now.
    fn keys_to_reserve_with(&self, now: Instant, device: &Device) -> Option<BTreeSet<u64>> {
        if !self.storage.watches[&device.id]
            .access
            .any(|condition| *condition == Condition::Unreserved)
        {
            return None;
        }
        if self.storage.held.iter().any(|held| held.insists_on_reservation(now, device)) {
            return Some(BTreeSet::new());
        }
        self.keys_of_ready_members(device).filter(|_| self.storage.standing.is_unrivalled)
    }

    /// The keys of the other members that may be writing; `None` if a reservation would lock one of them out.
    pub(super) fn keys_of_ready_members(&self, device: &Device) -> Option<BTreeSet<u64>> {
        let unreserved = &self.storage.watches[&device.id].report.unreserved;
        let is_being_fenced = |member: &String| {
            self.pending.values().any(|record| record.target == *member && record.is_fencing())
        };

        let mut keys = BTreeSet::new();
        for member in
            self.members.iter().filter(|member| **member != self.local && !is_being_fenced(member))
        {
            let access = self.storage.access(member, &device.id)?;
            if !access.is_unfenced {
                continue;
            }
            if access.repair.is_some() || access.disks.is_empty() {
                return None;
            }
            keys.extend(access.key);
        }
        unreserved.iter().all(|registered| registered.is_superset(&keys)).then_some(keys)
    }

    /// In a partition that would know of a fence, the cluster stops this node's resources and unfences it again.
    /// Anywhere else, the node has been fenced. That includes a node on its own: its peer may have started again.
    fn give_up_if_preempted(&mut self, device: &Device) {
        let watch = &self.storage.watches[&device.id];
        let is_lost = |disk: &&Disk| {
            disk.condition == Condition::Excluded && watch.admitted_to.contains(&disk.name)
        };
        let Some(disk) = watch.access.disks.iter().find(is_lost).map(|disk| disk.name.clone())
        else {
            return;
        };

        if !self.storage.standing.is_unrivalled || self.members.len() == 1 {
            self.effects.push_back(Effect::Preempted { disk });
        } else if self.is_delivered(device) && !self.is_target() {
            self.effects.push_back(Effect::Log(format!("this node's key was removed from {disk} without a fence: stopping its resources before it is unfenced again")));
            self.effects.push_back(Effect::LockedOut { target: self.local.clone() });
        } else {
            return;
        }
        self.watch(device).admitted_to.clear();
    }

    /// A node can be fenced while its daemon restarts, and outlive all members that know it. No disk has its key then.
    /// If only some lack it, they may have been added meanwhile.
    fn drop_outdated_unfencing(&mut self, device: &Device) {
        let mut unfenced = self.storage.watches.values().filter(|watch| watch.access.is_unfenced);
        let is_outdated = self.storage.watches[&device.id].access.is_unfenced
            && unfenced.all(Watch::is_excluded_since_start);
        let has_rejoined = self.storage.standing.is_unrivalled && self.members.len() > 1;
        if !is_outdated || !has_rejoined || !self.is_delivered(device) || self.is_target() {
            return;
        }

        let text = "this node's key was removed before its daemon started: stopping its resources before it is unfenced again";
        self.effects.push_back(Effect::Log(text.to_owned()));
        self.effects.push_back(Effect::LockedOut { target: self.local.clone() });
        self.watch(device).knows_admission = true;
    }

    fn inspect(&mut self, now: Instant, device: &Device, task: Task) {
        let mut options = vec![("action".to_owned(), Inspection::ACTION.to_owned())];
        for name in PARAMETERS {
            options.extend(device.param(name).map(|value| (name.to_owned(), value.to_owned())));
        }
        options.extend(device.configured_key(&self.local).map(|key| ("key".to_owned(), key)));

        let changes_disks = task != Task::Read;
        let (agent, interval) = if device.reserves() {
            let inspection = Inspection {
                task,
                verified: self.watch(device).report.verified.clone(),
                used: self.storage.used.clone(),
                derives_keys: device.has_positional_keys() && !self.storage.held.is_empty(),
            };
            options.push((Inspection::OPTION.to_owned(), inspection.encode()));
            ("fence_systole_scsi", INTERVAL)
        } else {
            ("fence_systole_sbd", SBD_INTERVAL)
        };

        let run = self.new_run(RunFor::Inspection(device.id.clone()));
        self.effects.push_back(Effect::Run {
            run,
            device: device.id.clone(),
            agent: agent.to_owned(),
            options,
            timeout_ms: TIMEOUT_MS,
        });

        let watch = self.watch(device);
        watch.phase = Phase::Running { run, changes_disks, is_outdated: false };
        watch.next_at = now + interval;
    }

    pub(crate) fn inspected(
        &mut self,
        now: Instant,
        id: &str,
        run: RunId,
        result: Result<String, AgentFailure>,
    ) {
        let Some(watch) = self.storage.watches.get_mut(id) else { return };
        let Phase::Running { run: current, changes_disks, is_outdated } = watch.phase else {
            return;
        };
        if run != current {
            return;
        }
        watch.phase = Phase::Idle;
        watch.access.repair = None;
        if is_outdated {
            return;
        }

        let before = watch.access.disks.clone();
        let report =
            result.map_err(|failure| failure.reason).and_then(|text| Report::decode(&text));
        let report = report.unwrap_or_else(|reason| {
            let disk = Disk {
                name: "the disks".to_owned(),
                id: None,
                condition: Condition::Unreachable(reason),
            };
            Report { key: watch.access.key, disks: vec![disk], ..Report::default() }
        });
        watch.learn(run, report);

        let is_steady = watch.access.disks == before;
        if changes_disks && is_steady {
            watch.retry_at = now + INTERVAL;
        }
        if watch.access.is_unfenced && watch.access.any(|condition| *condition != Condition::Sound)
        {
            watch.next_at = watch.next_at.min(now + DEGRADED_INTERVAL);
        }

        for failure in &watch.report.failures {
            self.effects
                .push_back(Effect::Log(format!("cannot repair the fence device {id}: {failure}")));
        }
        for (old, new) in before.iter().zip(&watch.access.disks) {
            if changes_disks && old.condition != new.condition && new.condition.has_key() {
                let what = if old.condition.needs_registration() {
                    "this node's registration"
                } else {
                    "the reservation"
                };
                self.effects.push_back(Effect::Log(format!("restored {what} on {}", new.name)));
            }
        }

        self.record_own_key(id);
        // A repair takes a moment, and deserves no alert.
        if is_steady && self.pending.is_empty() && self.storage.repairs.is_empty() {
            self.report(now);
        }
    }
}
