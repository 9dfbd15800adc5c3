//! One node: its data, its server, and the driver of its member.

use std::time::Duration;

use database_replication::liveness::{Silence, is_write_stalled};
use database_replication::monitor::{Faults, Monitor, Status};
use database_replication::room::Space;
use database_replication::{Data, Files, Health, Job, Link, Local, Log, Member, Quorum, Record};
use database_replication::{
    Position, Progress, Rejection, Replay, Report, Request, Role, Server, Staged, Symptoms,
};

use crate::server::{Disk, Phase, Process};

pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// After this time, the driver reports a pending write.
pub(crate) const STORAGE_WARNING_TIME: Duration = Duration::from_secs(5);

/// The running agent.
#[derive(Clone)]
pub(crate) struct Instance {
    pub(crate) member: Member,
    pub(crate) began: Duration,
    pub(crate) health: Health,
    pub(crate) monitor: Monitor,
    /// The end of the log when the server last answered.
    pub(crate) observed_end: Option<Position>,
    pub(crate) next_step: Duration,
    pub(crate) job: Option<Job>,
    pub(crate) is_job_cancelled: bool,
    /// The database that a repair expects at its source.
    pub(crate) source_system: Option<String>,
    pub(crate) probes: Vec<String>,
    /// The command that the pooler has yet to answer.
    pub(crate) pooler_command: Option<PoolerCommand>,
    /// It has paused the pooler since it started its server.
    pub(crate) has_paused: bool,
    /// Distinguishes it from earlier instances on its host.
    pub(crate) number: u64,
}

impl Instance {
    pub(crate) fn new(member: Member, now: Duration, number: u64) -> Instance {
        Instance {
            member,
            began: now,
            health: Health::Is(Role::Standby),
            monitor: Monitor::default(),
            observed_end: None,
            next_step: now,
            job: None,
            is_job_cancelled: false,
            source_system: None,
            probes: Vec::new(),
            pooler_command: None,
            has_paused: false,
            number,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PoolerCommand {
    Pause,
    Resume,
}

/// What a restore has moved aside.
#[derive(Clone)]
pub(crate) struct Former {
    pub(crate) disk: Option<Disk>,
    pub(crate) is_unusable: bool,
    pub(crate) stored: Option<Record>,
}

/// What a node has on its disks.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) disk: Option<Disk>,
    pub(crate) stored: Option<Record>,
    pub(crate) noted_serial: u64,
    pub(crate) progress: Progress,
    /// Its replica of the cluster's record.
    pub(crate) record: Option<Record>,
}

#[derive(Clone, Default)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) is_off: bool,
    /// It is cut off from all other nodes, but not from clients.
    pub(crate) is_isolated: bool,
    /// Its replication connections fail, while the cluster works.
    pub(crate) is_unplugged: bool,
    pub(crate) is_daemon_down: bool,
    pub(crate) is_standby: bool,
    pub(crate) is_full: bool,
    /// The cluster has yet to fence it.
    pub(crate) is_unclean: bool,
    pub(crate) disk: Option<Disk>,
    pub(crate) is_unusable: bool,
    pub(crate) stored: Option<Record>,
    pub(crate) noted_serial: u64,
    pub(crate) progress: Progress,
    pub(crate) staged: Option<Staged>,
    pub(crate) former: Option<Former>,
    /// Its data belongs to the server that ran before the adoption again.
    pub(crate) is_handed_back: bool,
    /// The record in its replica of the CIB, which outlasts a copy of the data.
    pub(crate) cib_record: Option<Record>,
    pub(crate) snapshot: Snapshot,
    /// It has the only copy of acknowledged commits, and no operator has given them up.
    pub(crate) is_only_copy: bool,
    /// An operator has ordered a new copy that has not been made yet.
    pub(crate) was_told_to_rebuild: bool,
    /// Its server has no free connection for a rewind.
    pub(crate) is_busy: bool,
    /// Since when its storage has completed no write.
    pub(crate) hung_since: Option<Duration>,
    pub(crate) shared_stall: database_replication::SharedStall,
    /// Others' storage hangs too, so it does not fail yet.
    pub(crate) is_stall_excused: bool,
    /// Since when it has answered that its instance hangs.
    pub(crate) failed_since: Option<Duration>,
    /// Its server only gets to run now and then.
    pub(crate) is_slow: bool,
    /// Its server accepts replication connections, but sends no log.
    pub(crate) is_mute: bool,
    pub(crate) rejects_logins: bool,
    pub(crate) process: Option<Process>,
    pub(crate) upstream: Option<String>,
    pub(crate) quorum: Quorum,
    pub(crate) instance: Option<Instance>,
    /// As the cluster has them.
    pub(crate) report: Option<Report>,
    pub(crate) score: Option<u32>,
}

impl Host {
    pub(crate) fn is_member(&self) -> bool {
        !self.is_off && !self.is_isolated
    }

    pub(crate) fn kill_server(&mut self) {
        if self.process.take().is_some() {
            self.disk.iter_mut().for_each(|disk| disk.is_dirty = true);
        }
    }

    /// Kills the server, and tells its member.
    pub(crate) fn crash(&mut self, now: Duration) {
        self.kill_server();
        if let Some(instance) = &mut self.instance {
            instance.member.server_ended(now - instance.began, "killed".to_owned());
            instance.next_step = now;
        }
    }

    /// Passes an operator's request to the member.
    pub(crate) fn ask(&mut self, now: Duration, request: Request) {
        self.is_only_copy &= request != Request::Rebuild;
        self.was_told_to_rebuild |= request == Request::Rebuild;
        if let Some(instance) = &mut self.instance {
            instance.member.request(now - instance.began, request);
        }
    }

    pub(crate) fn power_off(&mut self) {
        self.is_unclean |= self.is_member();
        self.is_off = true;
        self.hung_since = None;
        self.end_instance();
    }

    pub(crate) fn end_instance(&mut self) {
        self.kill_server();
        (self.instance, self.report, self.score) = (None, None, None);
    }

    pub(crate) fn stage_restore(&mut self, serial: u64) {
        assert!(self.staged.is_none(), "the former data would be overwritten");
        self.staged = Some(Staged { serial, system: None });
        self.former = Some(Former {
            disk: self.disk.take(),
            is_unusable: self.is_unusable,
            stored: self.stored.take(),
        });
        self.is_unusable = true;
    }

    pub(crate) fn observe(&self, now: Duration, names: &[String]) -> Local {
        let files = |disk: &Disk| Files {
            system: disk.system.clone(),
            is_tainted: disk.is_tainted,
            unfinished: disk.unfinished,
            reached: disk.at(if disk.is_dirty { disk.log.len() / 2 } else { disk.log.len() }),
            newest_timeline: disk.newest_timeline,
        };
        let data = match &self.disk {
            _ if self.is_handed_back => Data::Foreign,
            _ if self.is_unusable => Data::Unusable,
            Some(disk) => Data::Present(files(disk)),
            None => Data::Missing,
        };
        let running = self.process.as_ref().zip(self.disk.as_ref());
        Local {
            data,
            is_replaced: false,
            server: running
                .map_or(Server::Down, |(process, disk)| self.server(process, disk, names)),
            upstream: self.upstream.clone(),
            job: self.instance.as_ref().and_then(|instance| instance.job.clone()),
            stored: self.stored.clone(),
            noted_serial: self.noted_serial,
            staged: self.staged.clone(),
            has_room: Space { free: if self.is_full { 1 << 20 } else { 1 << 30 }, total: 1 << 31 }
                .has_room(),
            symptoms: self.symptoms(now),
        }
    }

    pub(crate) fn has_hung_for(&self, now: Duration, time: Duration) -> bool {
        self.hung_since.is_some_and(|since| now >= since + time)
    }

    /// What an operation of the cluster is told.
    pub(crate) fn status(&self, now: Duration) -> Option<Status> {
        let instance = self.instance.as_ref()?;
        let pending = self.hung_since.map_or(Duration::ZERO, |since| now - since);
        let is_hung =
            is_write_stalled(pending, pending, RESPONSE_TIMEOUT) && !self.is_stall_excused;
        let faults =
            Faults { hang: is_hung.then(|| "its storage hangs".to_owned()), write_error: None };
        Some(instance.monitor.status(now - instance.began, faults))
    }

    /// The driver tries one connection after another. Hung storage leaves them unanswered too.
    fn silence(&self, now: Duration, process: &Process) -> Option<Silence> {
        let since = process.silent_since.or(self.hung_since)?;
        let timeouts = ((now - since).as_secs() / RESPONSE_TIMEOUT.as_secs()) as u32;
        let is_storage_stalled = self.has_hung_for(now, STORAGE_WARNING_TIME);
        (timeouts > 0).then_some(Silence { timeouts, has_run: self.is_slow, is_storage_stalled })
    }

    fn symptoms(&self, now: Duration) -> Symptoms {
        let mut symptoms = Symptoms::default();
        if self.has_hung_for(now, STORAGE_WARNING_TIME) {
            symptoms.storage_stall = Some("its storage hangs".to_owned());
        }

        let Some(process) = &self.process else { return symptoms };
        symptoms.silence = self.silence(now, process);
        symptoms.replay = process.replay;
        if process.replay == Replay::Active && process.holds_back {
            symptoms.replay = Replay::Delayed;
        }
        symptoms.is_paused = process.replay == Replay::Held;
        symptoms.refusals = process.refusals;
        symptoms.has_forked = process.has_forked;
        symptoms.has_receiver = process.connected.is_some();
        symptoms.awaits_log =
            process.role == Role::Primary && (process.is_log_stuck || self.is_slow);
        if self.disk.as_ref().is_some_and(|disk| disk.lacks_catalog) {
            symptoms.rejection = Some(Rejection {
                reason: "a file is missing".to_owned(),
                is_damage: true,
                needs_restart: false,
            });
        } else if self.rejects_logins {
            symptoms.rejection = Some(Rejection {
                reason: "a library is missing".to_owned(),
                is_damage: false,
                needs_restart: false,
            });
        }
        symptoms
    }

    fn server(&self, process: &Process, disk: &Disk, names: &[String]) -> Server {
        let log = |position| Log {
            position,
            received: disk.log.len() as u64,
            history: disk.history(position),
            oldest: disk.oldest as u64,
            needs: 0,
        };
        let link = |(host, (flushed, has_caught_up)): (&usize, &(usize, bool))| {
            (names[*host].clone(), Link { has_caught_up: *has_caught_up, flushed: *flushed as u64 })
        };
        match (process.phase, process.role) {
            (Phase::Starting, role) => Server::Starting(role),
            (Phase::Stopping, role) => Server::Stopping(role),
            (_, Role::Standby) => Server::Standby {
                log: log(disk.at(process.applied)),
                is_streaming: process.connected.is_some(),
                is_settled: process.connected.is_none() && process.applied == disk.log.len(),
            },
            (_, Role::Primary) => Server::Primary {
                log: log(disk.end()),
                enforced: self.quorum.clone(),
                links: process.links.iter().map(link).collect(),
                has_checkpoint: process.has_checkpoint,
            },
        }
    }
}
