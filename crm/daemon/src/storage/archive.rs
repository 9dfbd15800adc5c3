//! Background writer for scheduler inputs and the history.
//!
//! It runs on its own thread, so the cluster never waits for these files. The queue is bounded: entries that
//! do not fit are dropped and the loss is logged.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::Duration;

use cib_model::Time;
use cib_store::Version;
use cib_xml::Doc;
use crm_api::{Response, exit};
use crm_history::{Fact, Recorder};
use tokio::sync::mpsc::Sender;
use tracing::{info, warn};

use crate::ipc::reply;
use crate::storage::directory::Owner;
use crate::storage::history::{self, Record};
use crate::storage::scheduler_inputs::{self, New, Numbers, Packer, Series};

/// Maximum number of queued history entries and inputs.
const WAITING_MAX: usize = 1024;
/// Maximum number of queued inputs, each of which contains a whole CIB.
const INPUTS_MAX: usize = 8;
/// The number of inputs of failed plans that are kept, regardless of the cluster options.
const FAILED_MAX: i64 = 1000;
/// Timeout for flushing the queue on exit.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

struct Offered {
    new: New,
    cib: Arc<Doc>,
    now: Time,
}

enum Job {
    Fact { at_ms: u64, fact: Fact },
    Input(Offered),
    Finish(mpsc::Sender<()>),
}

/// Handle to the writer thread.
pub(crate) struct Archive {
    jobs: SyncSender<Job>,
    numbers: Numbers,
    /// The latest input that has been assigned a file but not written.
    offered: Option<Offered>,
    inputs: Arc<AtomicUsize>,
    /// The number of dropped history entries.
    lost: u64,
    /// The history directory.
    directory: PathBuf,
}

impl Archive {
    /// Starts the thread. Inputs go to `pengine` under `state_dir`, the history to `systole`; `cib` is the
    /// node's initial CIB.
    pub(crate) fn start(state_dir: &Path, cib: &Doc) -> std::io::Result<Archive> {
        let (jobs, queue) = mpsc::sync_channel(WAITING_MAX);
        let numbers = Numbers::read(&state_dir.join("pengine"));
        let inputs = Arc::new(AtomicUsize::new(0));
        let directory = state_dir.join("systole");
        let writer = Writer {
            recorder: Recorder::new(cib),
            record: Record::new(&directory),
            waiting: Arc::clone(&inputs),
            record_fails: false,
            inputs_fail: false,
        };
        std::thread::Builder::new()
            .name("systole-archive".to_owned())
            .spawn(move || writer.run(&queue))?;
        Ok(Archive { jobs, numbers, offered: None, inputs, lost: 0, directory })
    }

    /// Replies with the newest history entries.
    pub(crate) fn read(&self, id: Option<String>, limit: u32, answer: Sender<Response>) {
        let directory = self.directory.clone();
        tokio::task::spawn_blocking(move || {
            let found = history::newest(&directory, id.as_deref(), limit as usize);
            let response = found.map(Response::History).unwrap_or_else(|error| {
                let reason = format!("cannot read the history in {}: {error}", directory.display());
                Response::Failed { code: exit::ERROR, reason }
            });
            reply(&answer, response);
        });
    }

    /// Writes a history entry.
    pub(crate) fn fact(&mut self, at_ms: u64, fact: Fact) {
        if self.lost > 0 {
            let lost = Fact::Lost(self.lost);
            if self.jobs.try_send(Job::Fact { at_ms, fact: lost }).is_ok() {
                self.lost = 0;
            }
        }
        if self.lost > 0 || self.jobs.try_send(Job::Fact { at_ms, fact }).is_err() {
            self.lost += 1;
        }
    }

    /// Assigns a file to the input of a plan, if such inputs are kept. Until the next plan,
    /// [`Archive::keep`] writes it.
    pub(crate) fn offer(
        &mut self,
        cib: Arc<Doc>,
        now: Time,
        series: Series,
        max: i64,
    ) -> Option<PathBuf> {
        if let Some(refused) = self.offered.take() {
            self.numbers.take_back(refused.new);
        }
        let (path, new) = self.numbers.file(Version::of(&cib), series, max)?;
        self.offered = new.map(|new| Offered { new, cib, now });
        Some(path)
    }

    /// Queues the input of a failed plan for writing, and returns its path.
    pub(crate) fn save_failed_input(&mut self, cib: Arc<Doc>, now: Time) -> Option<PathBuf> {
        self.offer(cib, now, Series::Error, FAILED_MAX).inspect(|_| self.keep())
    }

    /// Queues the latest input for writing, unless that was already done.
    pub(crate) fn keep(&mut self) {
        let Some(input) = self.offered.take() else { return };
        let path = input.new.path.clone();
        let fits = self.inputs.fetch_add(1, Ordering::Relaxed) < INPUTS_MAX;
        if !fits || self.jobs.try_send(Job::Input(input)).is_err() {
            self.inputs.fetch_sub(1, Ordering::Relaxed);
            warn!(
                "{} was not saved: scheduler inputs are produced faster than they can be written",
                path.display()
            );
        }
    }

    /// Flushes the queue, with a timeout.
    pub(crate) fn finish(&self) {
        let (done, finished) = mpsc::channel();
        if self.jobs.try_send(Job::Finish(done)).is_ok() {
            let _ = finished.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

struct Writer {
    recorder: Recorder,
    record: Record,
    waiting: Arc<AtomicUsize>,
    record_fails: bool,
    inputs_fail: bool,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Job>) {
        let owner = Owner::look_up();
        let mut packer = Packer::default();
        while let Ok(job) = queue.recv() {
            match job {
                Job::Fact { at_ms, fact } => {
                    for entry in self.recorder.record(at_ms, fact) {
                        let result = self.record.append(&entry);
                        log_change(&mut self.record_fails, result, "cannot record the history");
                    }
                }
                Job::Input(Offered { new, cib, now }) => {
                    let result =
                        scheduler_inputs::write(&new, &cib, now.seconds, &owner, &mut packer);
                    log_change(&mut self.inputs_fail, result, "cannot save scheduler inputs");
                    self.waiting.fetch_sub(1, Ordering::Relaxed);
                }
                Job::Finish(done) => drop(done.send(())),
            }
        }
    }
}

/// Logs when writes start failing and when they recover.
pub(super) fn log_change(fails: &mut bool, result: std::io::Result<()>, what: &str) {
    match (&result, *fails) {
        (Err(error), false) => warn!(
            "{what}: {error}; this does not affect resources; check that the disk has free \
                 space"
        ),
        (Ok(()), true) => info!("resolved: {what}"),
        _ => {}
    }
    *fails = result.is_err();
}
