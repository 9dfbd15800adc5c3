//! Reads Corosync's state on a thread of its own. The calls block while Corosync hangs, and tools must still get
//! an answer then.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_transport::Status;

use crate::library::Inquiry;
use crate::reading::Reading;

/// Interval between readings that no tool has asked for. They show failed and lossy links.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long a tool waits for a new reading, before it gets the previous one.
pub(crate) const READING_MAX: Duration = Duration::from_millis(500);

pub(crate) type Answer = Box<dyn FnOnce(Status) + Send>;
/// Receives why a request has failed.
pub(crate) type Verdict = SyncSender<Result<(), &'static str>>;

const REFUSED: &str =
    "Corosync refuses these expected votes, as it does if they would end its quorum";

enum Job {
    Read(Vec<NodeId>),
    ExpectVotes(u32, Verdict),
}

/// The thread ends when this is dropped.
pub(crate) struct Survey {
    jobs: SyncSender<Job>,
    readings: Receiver<Result<Reading, String>>,
    /// When the latest reading was requested.
    asked_at: Instant,
    is_reading: bool,
    /// The requests for which the current reading is new enough, and those that came later.
    served: Vec<Answer>,
    waiting: Vec<Answer>,
}

impl Survey {
    /// `wake` is called after each reading.
    pub(crate) fn start(
        inquiry: Inquiry,
        local: NodeId,
        wake: impl Fn() + Send + 'static,
    ) -> Result<Survey, String> {
        // One reading, and one request of the operator.
        let (jobs, queue) = sync_channel(2);
        let (results, readings) = sync_channel(1);
        let work = move || {
            for job in queue {
                // The sends fail only if nobody waits any more.
                match job {
                    Job::Read(nodes) => _ = results.send(inquiry.read(local, &nodes)),
                    Job::ExpectVotes(votes, answer) => {
                        _ = answer.send(inquiry.expect_votes(votes).then_some(()).ok_or(REFUSED));
                    }
                }
                wake();
            }
        };

        let thread = thread::Builder::new().name("corosync-state".to_owned()).spawn(work);
        thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(Survey {
            jobs,
            readings,
            asked_at: Instant::default(),
            is_reading: false,
            served: Vec::new(),
            waiting: Vec::new(),
        })
    }

    pub(crate) fn request(&mut self, answer: Answer) {
        self.waiting.push(answer);
    }

    /// `answer` is dropped if Corosync has yet to answer an earlier request.
    pub(crate) fn expect_votes(&self, votes: u32, answer: Verdict) {
        let _ = self.jobs.try_send(Job::ExpectVotes(votes, answer));
    }

    /// The reading that has just ended, if any.
    pub(crate) fn take_reading(&mut self) -> Option<Result<Reading, String>> {
        let reading = self.readings.try_recv().ok()?;
        self.is_reading = false;
        Some(reading)
    }

    /// The requests to answer now, with the latest reading.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<Answer> {
        if self.is_overdue(now) {
            self.served.append(&mut self.waiting);
        } else if self.is_reading {
            return Vec::new();
        }
        std::mem::take(&mut self.served)
    }

    /// Whether Corosync does not answer.
    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        self.is_reading && now.since(self.asked_at) >= READING_MAX
    }

    /// Begins the next reading, if it is due.
    pub(crate) fn advance(&mut self, now: Instant, nodes: impl FnOnce() -> Vec<NodeId>) {
        let is_due = !self.waiting.is_empty() || now.since(self.asked_at) >= INTERVAL;
        if is_due && !self.is_reading && self.jobs.try_send(Job::Read(nodes())).is_ok() {
            (self.asked_at, self.is_reading) = (now, true);
            self.served.append(&mut self.waiting);
        }
    }
}
