//! Runs this node's replica of the incident log on its own thread, and stores it in `incidents.jsonl`.
//!
//! The cluster never waits for this thread. Inputs that do not fit into its queue are dropped; the node gets
//! the missing events from its peers after the next membership change.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use cib_model::base_name;
use common_fs::durable::{self, Access};
use crm_api::{Response, exit};
use crm_history::incident::{Effect, Event, Input, Kind, LINES_MAX, Replica, SHORTAGE};
use crm_history::missed;
use crm_logging::Log;
use crm_readiness::shortage::Shortage;
use crm_runner::fs::if_exists;
use crm_runner::shortage::Sampler;
use crm_runner::{Inputs, ServiceLogs};
use tokio::sync::mpsc::Sender;

use crate::clock::{since_boot, wall_ms};
use crate::ipc::{failed, reply};
use crate::storage::archive::{FLUSH_TIMEOUT, log_change};
use crate::storage::history::{self, Record, open_for_append};
use crate::storage::last_run::{self, last_lines};

const FILE: &str = "incidents.jsonl";
/// The size at which the file is rewritten without the events that the replica has dropped.
const FILE_MAX: u64 = 16 << 20;
const WAITING_MAX: usize = 8192;
/// Polling interval for the replica's timer.
const TICK: Duration = Duration::from_millis(500);
/// An operation may have begun this much earlier than its reported duration suggests.
const REPORT_DELAY_MS: u64 = 2000;

enum Job {
    Input(u64, Input),
    Shortages(Vec<Shortage>),
    Read(Sender<Response>),
    Finish { is_clean: bool, done: mpsc::Sender<()> },
}

/// The thread's inputs from the rest of the daemon.
pub(crate) struct Setup {
    pub(crate) name: String,
    /// When the daemon started, which is before it joined the ring.
    pub(crate) started_ms: u64,
    pub(crate) inputs: Inputs,
    pub(crate) log: Log,
    pub(crate) services: ServiceLogs,
    pub(crate) follows_crash: bool,
    /// The end of the previous daemon's log.
    pub(crate) last_lines: Vec<String>,
}

/// Handle to the thread.
pub(crate) struct Incidents(SyncSender<Job>);

impl Incidents {
    /// Also starts the sampler of this host's shortages, which are the causes of incidents.
    pub(crate) fn start(state_dir: &Path, setup: Setup) -> io::Result<(Incidents, Sampler)> {
        let (jobs, queue) = mpsc::sync_channel(WAITING_MAX);
        let own_jobs = jobs.clone();
        let on_begin =
            move |begun: &[Shortage]| _ = own_jobs.try_send(Job::Shortages(begun.into()));
        let sampler = Sampler::start(setup.inputs.clone(), on_begin)?;

        let own_sampler = sampler.clone();
        let directory = state_dir.join("systole");
        let thread = std::thread::Builder::new().name("systole-incident".to_owned());
        thread.spawn(move || Worker::new(directory, setup, own_sampler).run(&queue))?;
        Ok((Incidents(jobs), sampler))
    }

    pub(crate) fn handle(&self, at_ms: u64, input: Input) {
        let _ = self.0.try_send(Job::Input(at_ms, input));
    }

    /// Replies with all events.
    pub(crate) fn read(&self, answer: &Sender<Response>) {
        if self.0.try_send(Job::Read(answer.clone())).is_err() {
            reply(answer, failed(exit::BUSY, "the incident log is busy; try again later"));
        }
    }

    /// Records how the daemon exits, with a timeout.
    pub(crate) fn finish(&self, is_clean: bool) {
        let (done, finished) = mpsc::channel();
        if self.0.try_send(Job::Finish { is_clean, done }).is_ok() {
            let _ = finished.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

struct Worker {
    directory: PathBuf,
    setup: Setup,
    sampler: Sampler,
    replica: Replica,
    /// What the node's clock for this log shows when the time since the boot is zero. It is not the host's clock.
    clock_origin_ms: i64,
    missed: Record,
    unwritten: Vec<Event>,
    /// Whether the file has to be rewritten, because a write has failed or events were redated.
    is_incomplete: bool,
    fails: bool,
}

impl Worker {
    fn new(directory: PathBuf, mut setup: Setup, sampler: Sampler) -> Worker {
        let stored =
            if_exists(common_fs::bounded::read(directory.join(FILE), super::RECORD_FILE_MAX));
        // Skip lines that were truncated by a crash or written by a later version.
        let lines = stored.iter().flatten().flat_map(|bytes| bytes.split(|byte| *byte == b'\n'));
        let mut replica =
            Replica::new(&setup.name, lines.filter_map(|line| serde_json::from_slice(line).ok()));
        let previous = last_run::begin(&directory, setup.follows_crash);
        if let Ok(Some(after)) = previous {
            let lines = std::mem::take(&mut setup.last_lines);
            replica.handle(setup.started_ms, Input::Local(Kind::Restarted { after, lines }));
        }
        let missed = Record::new(&directory.join(missed::DIRECTORY));
        let unwritten = Vec::new();
        let mut worker = Worker {
            directory,
            setup,
            sampler,
            replica,
            clock_origin_ms: clock_origin_ms(wall_ms()),
            missed,
            unwritten,
            is_incomplete: false,
            fails: false,
        };
        worker.check(stored.and(previous).map(drop));
        worker
    }

    fn now_ms(&self) -> u64 {
        since_boot_ms().saturating_add_signed(self.clock_origin_ms)
    }

    fn handle(&mut self, at_ms: u64, input: Input) {
        if let Input::ClockStep { by_ms } = input {
            self.clock_origin_ms = self.clock_origin_ms.saturating_add(by_ms);
        }
        self.replica.handle(at_ms, input);
    }

    fn check(&mut self, result: io::Result<()>) {
        log_change(&mut self.fails, result, "cannot record incidents");
    }

    fn run(mut self, queue: &Receiver<Job>) {
        loop {
            self.replica.flush(self.now_ms());
            self.execute();
            self.write();
            let wait = if self.replica.has_timer() { TICK } else { Duration::MAX };
            let first = match queue.recv_timeout(wait) {
                Ok(job) => job,
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            for job in std::iter::once(first).chain(queue.try_iter().take(WAITING_MAX)) {
                match job {
                    Job::Input(at_ms, input) => self.handle(at_ms, input),
                    Job::Shortages(begun) => self.record_shortages("", &begun),
                    Job::Read(answer) => {
                        reply(
                            &answer,
                            Response::Incidents(self.replica.events().cloned().collect()),
                        );
                    }
                    Job::Finish { is_clean, done } => {
                        self.check(last_run::end(&self.directory, is_clean));
                        self.write();
                        let _ = done.send(());
                        return;
                    }
                }
                self.execute();
            }
        }
    }

    fn execute(&mut self) {
        while let Some(effect) = self.replica.poll_effect() {
            match effect {
                Effect::Broadcast(message) => {
                    self.setup.inputs.send_from_thread(crm_node::Input::Incident(message));
                }
                Effect::Store(event) => self.unwritten.push(event),
                Effect::StoreAll => self.is_incomplete = true,
                Effect::StoreEntry(json) => {
                    if let Ok(entry) = serde_json::from_str(&json) {
                        let result = self.missed.append(&entry);
                        self.check(result);
                    }
                }
                Effect::ReadHistory { delayed } => {
                    let entries = history::shared(&self.directory).unwrap_or_default();
                    self.replica.handle(self.now_ms(), Input::History { delayed, entries });
                }
                Effect::ReadOutput { resource, since_ms } => {
                    self.record_shortages(&resource, &self.sampler.causes());

                    // The lines are dated by the host's clock.
                    let since_ms = wall_ms().saturating_sub(self.now_ms().saturating_sub(since_ms));
                    // The agent's last lines may still be queued.
                    self.setup.log.finish();
                    let mut lines =
                        self.setup.log.about(&[base_name(&resource).to_owned()], LINES_MAX);
                    lines.retain(|line| {
                        line.at_ms + REPORT_DELAY_MS >= since_ms && line.level != "info"
                    });
                    lines.extend(self.setup.services.saved(&resource));
                    lines.sort_by_key(|line| line.at_ms);
                    let lines =
                        last_lines(&lines.iter().map(|line| &line.text).collect::<Vec<_>>());
                    self.replica
                        .handle(self.now_ms(), Input::Local(Kind::Output { resource, lines }));
                }
            }
        }
    }

    fn record_shortages(&mut self, failed: &str, shortages: &[Shortage]) {
        if !shortages.is_empty() {
            let lines = shortages.iter().map(|shortage| shortage.predicate(true)).collect();
            let output = Kind::Output { resource: format!("{SHORTAGE}{failed}"), lines };
            self.replica.handle(self.now_ms(), Input::Local(output));
        }
    }

    /// Writes the new events with fsync: a node that has lost the network is about to be fenced.
    fn write(&mut self) {
        let events = std::mem::take(&mut self.unwritten);
        // After a failed write, the next event is early enough for another attempt.
        if events.is_empty() && (self.fails || !self.is_incomplete) {
            return;
        }
        let result = match append(&self.directory.join(FILE), &events) {
            Ok(size) if size > FILE_MAX || self.is_incomplete => self.rewrite(),
            result => result.map(drop),
        };
        self.is_incomplete = result.is_err();
        self.check(result);
    }

    fn rewrite(&self) -> io::Result<()> {
        durable::replace(
            &self.directory.join(FILE),
            to_lines(self.replica.events())?,
            Access::PRIVATE,
        )
    }
}

fn since_boot_ms() -> u64 {
    u64::try_from(since_boot().as_millis()).unwrap_or(u64::MAX)
}

fn clock_origin_ms(now_ms: u64) -> i64 {
    now_ms.checked_signed_diff(since_boot_ms()).unwrap_or(0)
}

fn to_lines<'a>(events: impl IntoIterator<Item = &'a Event>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for event in events {
        serde_json::to_writer(&mut bytes, event)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}

/// Returns the new size of the file.
fn append<'a>(path: &Path, events: impl IntoIterator<Item = &'a Event>) -> io::Result<u64> {
    let bytes = to_lines(events)?;
    let (mut file, size) = open_for_append(path)?;
    file.write_all(&bytes)?;
    file.sync_all()?;
    Ok(size + bytes.len() as u64)
}
