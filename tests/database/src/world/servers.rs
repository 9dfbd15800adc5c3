//! The progress of servers and jobs in one tick.

use std::collections::BTreeSet;

use database_replication::{Job, JobError, OUTSIDE, Repair, Replay, Role};

use super::{Mutant, TICK, World};
use crate::server::{Disk, Entry, Phase};

pub(super) fn temporary(reason: &str) -> JobError {
    JobError::Other(reason.to_owned())
}

impl World {
    /// The outside primary comes after the nodes.
    pub(super) fn host_named(&self, name: &str) -> Option<usize> {
        if name == OUTSIDE {
            return Some(self.hosts.len());
        }
        self.names.iter().position(|known| known == name)
    }

    /// The data of the server on `to`, if `from` can connect to it.
    pub(super) fn reach(&self, from: usize, to: usize) -> Option<&Disk> {
        if to == self.hosts.len() {
            return self.outside.as_ref().filter(|_| !self.hosts[from].is_unplugged);
        }

        let [one, other] = [from, to].map(|at| &self.hosts[at]);
        // A zombie primary is the worst case if its standbys still reach it.
        let is_cut =
            |host: &crate::host::Host| host.is_unplugged || (host.is_isolated && !self.fences_lie);
        let process = other.process.as_ref().filter(|_| !is_cut(one) && !is_cut(other))?;
        other.disk.as_ref().filter(|_| process.phase != Phase::Starting)
    }

    /// The nodes that accept the trial connections of the member on `from`.
    pub(super) fn probe(&self, from: usize) -> BTreeSet<String> {
        let accepts =
            |node: &&String| self.host_named(node).is_some_and(|to| self.reach(from, to).is_some());
        let wanted = self.hosts[from].instance.iter().flat_map(|instance| &instance.probes);
        wanted.filter(accepts).cloned().collect()
    }

    fn sends(&self, upstream: usize, standby: usize) -> bool {
        let Some(host) = self.hosts.get(upstream) else { return true };
        !host.is_mute
            && host.process.as_ref().is_none_or(|process| !process.stuck_senders.contains(&standby))
    }

    /// The id of the last entry that is old enough for a node to replay it.
    fn replay_horizon(&self, at: usize) -> u64 {
        let Some(delay) = self.policy.members.delay(&self.names[at]) else { return u64::MAX };
        let ticks = (delay.as_millis() / TICK.as_millis()) as usize;
        self.counts.iter().rev().nth(ticks).copied().unwrap_or(0)
    }

    pub(super) fn run_server(&mut self, at: usize) -> Result<(), String> {
        let host = &self.hosts[at];
        if host.hung_since.is_some() || (host.is_slow && self.rng.chance(700)) {
            return Ok(());
        }

        let (is_due, id) = (self.rng.chance(300), self.unique());
        let lacks_log = self.lacks_log_after_rewind(at);
        let horizon = self.replay_horizon(at);
        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) else {
            return Ok(());
        };
        match process.phase {
            Phase::Starting if disk.lacks_catalog => {}
            Phase::Starting if lacks_log => process.refusals += 1,
            Phase::Promoting(_) if process.replay != Replay::Active => {}
            Phase::Starting if is_due && (disk.unfinished.is_none() || host.upstream.is_some()) => {
                process.applied = disk.log.len().saturating_sub(if disk.is_dirty { 20 } else { 0 });
                // The delay only applies once the data is consistent.
                if disk.unfinished.is_none() {
                    process.applied = process.applied.min(disk.length_until(horizon).max(1));
                }
                (process.phase, disk.is_dirty, disk.unfinished) = (Phase::Running, false, None);
            }
            Phase::Stopping if is_due => {
                if process.role == Role::Primary {
                    disk.append(Entry { timeline: disk.end().timeline, id });
                }
                host.process = None;
            }
            Phase::Promoting(timeline) if is_due => {
                let is_reserved = self.mutant != Some(Mutant::TimelineNotReserved);
                let timeline =
                    (disk.newest_timeline + 1).max(if is_reserved { timeline } else { 0 });
                if !self.timelines.insert(timeline) {
                    return Err(format!("two primaries have used timeline {timeline}"));
                }
                disk.append(Entry { timeline, id });
                (process.phase, process.role, process.connected) =
                    (Phase::Running, Role::Primary, None);
            }
            Phase::Running if process.role == Role::Standby => return self.run_standby(at),
            Phase::Running => return self.run_primary(at, id),
            _ => {}
        }
        Ok(())
    }

    /// Whether the upstream has recycled log that a rewound node needs.
    fn lacks_log_after_rewind(&self, at: usize) -> bool {
        let host = &self.hosts[at];
        let upstream = host.upstream.as_deref().and_then(|name| self.host_named(name));
        let (Some(disk), Some(source)) = (&host.disk, upstream.and_then(|to| self.reach(at, to)))
        else {
            return false;
        };
        disk.unfinished == Some(Repair::Rewind) && disk.rewound_to < source.oldest
    }

    fn run_standby(&mut self, at: usize) -> Result<(), String> {
        let host = &self.hosts[at];
        let (Some(process), Some(disk)) = (&host.process, &host.disk) else { return Ok(()) };
        let stays = self.mutant == Some(Mutant::StandbysStayAttached);
        let named = host.upstream.as_deref().and_then(|name| self.host_named(name));
        let kept = if stays { process.connected } else { None };
        let upstream = kept.or(named).filter(|to| self.sends(*to, at));
        let (end, has_applied_all) = (disk.end(), process.applied == disk.log.len());
        let may_connect =
            has_applied_all && process.replay == Replay::Active && self.rng.chance(400);
        let is_connected = process.connected == upstream;
        // Each standby has its own speed, so that their positions differ.
        let (receives, applies) =
            (self.rng.below(at as u64 % 3 + 2) as usize, self.rng.below(4) as usize);
        let reached = upstream.and_then(|to| self.reach(at, to));
        let asked = reached.filter(|_| may_connect);
        let is_refused = asked.is_some_and(|source| source.continues(end) && !source.serves(end));
        let has_forked = asked
            .is_some_and(|source| source.end().timeline > end.timeline && !source.continues(end));
        let source = reached.filter(|source| source.serves(end));
        // A restored server has no slots for the standbys of the former database.
        let source = source.filter(|source| source.system == disk.system);
        let source = source.filter(|_| is_connected || may_connect);
        let length = disk.log.len();
        if source.is_some_and(|source| source.log[length - 1] != disk.log[length - 1]) {
            return Err(format!("it streams onto a different log at {end}"));
        }
        let new: Option<Vec<Entry>> =
            source.map(|source| source.log[length..].iter().take(receives * 2).copied().collect());
        let horizon = self.replay_horizon(at);
        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) else {
            return Ok(());
        };
        process.refusals += u32::from(is_refused);
        process.has_forked |= has_forked;
        process.connected = upstream.filter(|_| new.is_some());
        new.into_iter().flatten().for_each(|entry| disk.append(entry));
        if process.replay == Replay::Active {
            let due = disk.length_until(horizon).max(process.applied).min(disk.log.len());
            process.applied = due.min(process.applied + applies);
            process.holds_back = process.applied == due && due < disk.log.len();
        }
        Ok(())
    }

    fn run_primary(&mut self, at: usize, id: u64) -> Result<(), String> {
        let confirmed = |(other, host): (usize, &crate::host::Host)| {
            let is_connected = host.process.as_ref()?.connected == Some(at);
            self.reach(other, at).filter(|_| is_connected)?;
            Some((other, host.disk.as_ref()?.log.len()))
        };
        let standbys: Vec<(usize, usize)> =
            self.hosts.iter().enumerate().filter_map(confirmed).collect();
        let (commits, reloads) = (self.rng.chance(400), self.rng.chance(10));
        let host = &mut self.hosts[at];
        let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk) else {
            return Ok(());
        };
        let before = std::mem::take(&mut process.links);
        for (other, flushed) in standbys {
            let has_caught_up =
                flushed == disk.log.len() || before.get(&other).is_some_and(|l| l.1);
            process.links.insert(other, (flushed, has_caught_up));
        }
        process
            .links
            .extend(before.iter().filter(|(other, _)| process.stuck_senders.contains(other)));
        let copies = host.quorum.copies as usize;
        process.waits = copies > 0 && (process.waits || reloads);
        let skipped = usize::from(self.mutant == Some(Mutant::RecordPromisesMore));
        let can_write =
            !process.is_log_stuck && !disk.lacks_catalog && process.silent_since.is_none();
        if commits && can_write && process.waiting.len() < 8 {
            disk.append(Entry { timeline: disk.end().timeline, id });
            process.waiting.push(disk.log.len());
        }
        let has_copies = |offset: &usize| {
            let voters = process
                .links
                .iter()
                .filter(|(other, _)| host.quorum.voters.contains(&self.names[**other]));
            !process.waits
                || voters.filter(|(_, link)| link.0 >= *offset).count() + skipped >= copies
        };
        let (done, waiting): (Vec<usize>, _) =
            process.waiting.iter().partition(|offset| has_copies(offset));
        process.waiting = waiting;
        done.into_iter().try_for_each(|offset| self.acknowledged.add(disk, offset, self.may_lose))
    }

    pub(super) fn run_job(&mut self, at: usize) {
        let Some(job) = self.hosts[at].instance.as_ref().and_then(|i| i.job.clone()) else {
            return;
        };
        let is_cancelled = self.hosts[at].instance.as_ref().is_some_and(|one| one.is_job_cancelled);
        if matches!(job, Job::Restore { .. }) && self.restores.are_endless && !is_cancelled {
            return;
        }
        let is_slow = matches!(job, Job::Repair(Repair::Copy, _) | Job::Restore { .. });
        if !self.rng.chance(if is_slow { 30 } else { 200 }) {
            return;
        }
        let result = match &job {
            Job::Initialize if self.restores.is_creation_failing => self.fail_creation(at),
            Job::Initialize => {
                let (mut disk, id) = (Disk::default(), self.unique());
                disk.system = id.to_string();
                disk.append(Entry { timeline: 1, id });
                (self.hosts[at].disk, self.hosts[at].is_unusable) = (Some(disk), false);
                Ok(())
            }
            Job::Repair(repair, node) => self.repair(at, *repair, node),
            Job::Verify(end) => {
                let is_unread = self.mutant == Some(Mutant::LogNotVerified);
                if self.hosts[at].disk.as_ref().is_some_and(|disk| is_unread || disk.end() >= *end)
                {
                    Ok(())
                } else {
                    Err(JobError::Data("the log ends early".to_owned()))
                }
            }
            Job::Restore { id, .. } => self.restore(at, *id, is_cancelled),
            Job::UndoRestore => self.undo_restore(at),
            Job::HandBack => Ok(()),
            Job::Checkpoint => {
                let host = &mut self.hosts[at];
                let process =
                    host.process.as_mut().filter(|process| process.phase == Phase::Running);
                process.ok_or_else(|| temporary("the server has ended")).map(|process| {
                    process.has_checkpoint = process.role == Role::Primary;
                    process.waits |=
                        host.quorum.copies > 0 && self.mutant != Some(Mutant::NoBarrier);
                })
            }
        };
        self.note(at, &format!("ends {job:?}: {result:?}"));
        let Some(instance) = &mut self.hosts[at].instance else { return };
        (instance.job, instance.next_step) = (None, self.now);
        instance.member.job_ended(self.now - instance.began, &job, result);
    }

    fn repair(&mut self, at: usize, repair: Repair, node: &str) -> Result<(), JobError> {
        if repair == Repair::Rewind
            && self
                .host_named(node)
                .and_then(|to| self.hosts.get(to))
                .is_some_and(|source| source.is_busy)
        {
            return Err(temporary("the source has no free connection"));
        }
        let source = self.host_named(node).and_then(|to| self.reach(at, to));
        let source = source.ok_or_else(|| temporary("the source cannot be reached"))?.clone();
        let expected = self.hosts[at].instance.as_ref().and_then(|one| one.source_system.as_ref());
        if expected.is_some_and(|system| *system != source.system) {
            return Err(temporary("the source has another database"));
        }

        let breaks = self.rng.chance(50);
        let host = &mut self.hosts[at];
        match (repair, &mut host.disk) {
            (Repair::Rewind, Some(disk)) if disk.is_dirty => {
                return Err(JobError::Data("it was not shut down".to_owned()));
            }
            _ if breaks => {
                host.is_unusable = true;
                return Err(temporary("the connection broke"));
            }
            (Repair::Rewind, Some(disk)) => disk.rewind_from(&source),
            _ => {
                host.was_told_to_rebuild = false;
                host.disk =
                    Some(Disk { unfinished: Some(Repair::Copy), is_tainted: false, ..source })
            }
        }
        host.is_unusable = false;
        if let Some(instance) = &mut host.instance {
            instance.observed_end = None;
        }
        Ok(())
    }
}
