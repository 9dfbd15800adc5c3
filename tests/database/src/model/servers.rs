//! The progress of servers and jobs in one round. Unlike in `world/servers.rs`, nothing is left to chance.

use std::collections::BTreeMap;

use database_replication::{Job, JobError, Position, Repair, Role};

use super::cluster::{Cluster, NODES};
use crate::server::{Disk, Entry, Phase};

/// The ids of log entries that are no commits begin here.
const FIRST_OTHER_ID: u64 = 1000;

impl Cluster {
    pub(super) fn is_writable(&self, at: usize) -> bool {
        let Some(process) = &self.hosts[at].process else { return false };
        process.role == Role::Primary && process.phase == Phase::Running
    }

    /// The data of the server on `to`, if `from` can connect to it. An isolated node still replicates.
    fn reach(&self, from: usize, to: usize) -> Option<&Disk> {
        let is_cut = self.hosts[from].is_unplugged || self.hosts[to].is_unplugged;
        if is_cut || self.hosts[to].process.as_ref()?.phase == Phase::Starting {
            return None;
        }
        self.hosts[to].disk.as_ref()
    }

    fn host_named(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    pub(super) fn standbys_of(&self, at: usize) -> impl Iterator<Item = usize> {
        (0..NODES).filter(move |other| {
            let process = self.hosts[*other].process.as_ref();
            process.is_some_and(|one| one.connected == Some(at)) && self.reach(*other, at).is_some()
        })
    }

    pub(super) fn commit(&mut self, at: usize, id: u64) {
        let host = &mut self.hosts[at];
        if let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) {
            disk.append(Entry { timeline: disk.end().timeline, id });
            process.waiting.push(disk.log.len());
        }
    }

    pub(super) fn run_servers(&mut self) {
        for at in 0..NODES {
            self.run_job(at);
            self.change_phase(at);
        }
        for at in 0..NODES {
            self.run_standby(at);
        }
        for at in 0..NODES {
            self.run_primary(at);
        }
    }

    fn change_phase(&mut self, at: usize) {
        let id = FIRST_OTHER_ID + u64::from(self.promotion);
        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) else { return };

        match process.phase {
            Phase::Starting if disk.unfinished.is_none() || host.upstream.is_some() => {
                process.phase = Phase::Running;
                process.applied = disk.log.len();
                disk.is_dirty = false;
                disk.unfinished = None;
            }
            Phase::Stopping => {
                if process.role == Role::Primary {
                    disk.append(Entry { timeline: disk.end().timeline, id });
                }
                host.process = None;
            }
            Phase::Promoting(timeline) => {
                disk.append(Entry { timeline: timeline.max(disk.newest_timeline + 1), id });
                process.phase = Phase::Running;
                process.role = Role::Primary;
                process.connected = None;
            }
            Phase::Starting | Phase::Running => return,
        }
        self.has_changed = true;
    }

    /// A standby replays in one round what it has received in the previous one.
    fn run_standby(&mut self, at: usize) {
        let host = &self.hosts[at];
        let (Some(process), Some(disk)) = (&host.process, &host.disk) else { return };
        if process.role != Role::Standby || process.phase != Phase::Running {
            return;
        }

        let length = disk.log.len();
        let upstream = host.upstream.as_deref().and_then(|name| self.host_named(name));
        let source = upstream.and_then(|to| self.reach(at, to));
        let source = source.filter(|source| source.serves(disk.end()));
        let connected = source.and(upstream);
        let mut received = Vec::new();
        if let Some(source) = source {
            if !source.log.starts_with(&disk.log) {
                return self.violate(format!("{} streams onto a different log", host.name));
            }
            if self.lagging != Some(at) {
                received.extend_from_slice(&source.log[length..]);
            }
        }
        self.has_changed |=
            !received.is_empty() || process.applied < length || process.connected != connected;

        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) else { return };
        process.applied = length;
        process.connected = connected;
        for entry in received {
            disk.append(entry);
        }
    }

    fn run_primary(&mut self, at: usize) {
        if !self.is_writable(at) {
            return;
        }
        let mut links = BTreeMap::new();
        for standby in self.standbys_of(at) {
            let flushed = self.hosts[standby].disk.as_ref().map_or(0, |disk| disk.log.len());
            links.insert(standby, (flushed, true));
        }

        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &host.disk) else { return };
        self.has_changed |= process.links != links;
        process.links = links;
        process.waits &= host.quorum.copies > 0;

        let has_copies = |offset: &mut usize| {
            let confirmations = process.links.iter().filter(|(standby, (flushed, _))| {
                host.quorum.voters.contains(&self.names[**standby]) && *flushed >= *offset
            });
            !process.waits || confirmations.count() >= host.quorum.copies as usize
        };
        for offset in process.waiting.extract_if(.., has_copies) {
            self.has_changed = true;
            if let Err(error) = self.acknowledged.add(disk, offset, false) {
                self.violation.get_or_insert(error);
            }
        }
    }

    fn run_job(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(job) = host.instance.as_mut().and_then(|one| one.job.take()) else { return };

        let result = match (&job, &mut host.process) {
            (Job::Initialize, _) => {
                let mut disk = Disk { system: "1".to_owned(), ..Disk::default() };
                disk.append(Entry { timeline: 1, id: FIRST_OTHER_ID });
                host.disk = Some(disk);
                Ok(())
            }
            (Job::Checkpoint, Some(process)) => {
                process.has_checkpoint = process.role == Role::Primary;
                process.waits = host.quorum.copies > 0;
                Ok(())
            }
            (Job::Checkpoint, None) => Err(JobError::Other("the server has ended".to_owned())),
            (Job::Verify(end), _) if host.disk.as_ref().is_some_and(|disk| disk.end() >= *end) => {
                Ok(())
            }
            (Job::Verify(_), _) => Err(JobError::Data("the log ends early".to_owned())),
            (Job::Repair(repair, node), _) => self.repair(at, *repair, node),
            _ => unreachable!("{job:?} is not modelled"),
        };

        self.has_changed = true;
        if let Some(instance) = &mut self.hosts[at].instance {
            instance.member.job_ended(self.now - instance.began, &job, result);
        }
    }

    fn repair(&mut self, at: usize, repair: Repair, node: &str) -> Result<(), JobError> {
        let Some(source) = self.host_named(node).and_then(|to| self.reach(at, to)).cloned() else {
            return Err(JobError::Other("the source cannot be reached".to_owned()));
        };

        let host = &mut self.hosts[at];
        match (repair, &mut host.disk) {
            (Repair::Rewind, Some(disk)) if disk.is_dirty => {
                return Err(JobError::Data("it was not shut down".to_owned()));
            }
            (Repair::Rewind, Some(disk)) => disk.rewind_from(&source),
            _ => host.disk = Some(Disk { unfinished: Some(Repair::Copy), ..source }),
        }
        host.is_unusable = false;
        self.sampled[at] = Position::default();
        Ok(())
    }
}
