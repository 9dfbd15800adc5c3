//! Membership on top of a running Corosync, for sites that replace only their resource manager.
//!
//! Corosync provides membership, quorum and message ordering. [`Corosync`] is an alternative to
//! [`membership_transport::Transport`] and reports the same events. The daemons form a Corosync process
//! group, from which the pure state machine [`Group`] derives views. Corosync's C libraries are loaded on
//! demand, so they are not otherwise a dependency.

mod library;
mod picture;
mod reading;
mod survey;

use std::collections::VecDeque;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use membership_base::{Guarantee, Instant, NodeId, Versions};
use membership_conf::Config;
use membership_totem::RingId;
use membership_transport::{Event, Membership, Pulse, Reload, Status, SubmitError, rules};
use nix::sys::eventfd::{EfdFlags, EventFd};

use crate::library::{Connection, Inquiry, SendError, Veto};
use crate::picture::{GroupState, Picture};
use crate::survey::{READING_MAX, Survey, Verdict};
use membership_synchrony::{Effect, Group, Input};

pub use membership_synchrony::may_resume;

/// Process group name prefix; the cluster name is appended.
const GROUP: &str = "systole:";
/// The process group of Pacemaker's controller, which counts the final NUL as part of the name.
const PACEMAKER: &[u8] = b"crmd\0";
/// Send backlog in bytes above which [`Membership::submit`] returns `Busy`.
const BACKLOG_MAX: usize = 16 << 20;
const MESSAGE_MAX: usize = 64 << 20;
/// Capacity of the thread's request queue.
const MAIL_MAX: usize = 4096;
/// Maximum poll timeout, so that the thread keeps signalling liveness.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// The thread counts as hung if one loop iteration takes longer than this.
const THREAD_LIMIT: Duration = Duration::from_secs(2);
/// Retry delay when Corosync's send queue is full.
const BUSY_PAUSE: Duration = Duration::from_millis(2);
/// Retry interval and attempt limit for joining; Corosync may still be forming its first ring.
const JOIN_PAUSE: Duration = Duration::from_millis(100);
const JOIN_TRIES: u32 = 100;
/// How long a leaving node tries to send accepted messages.
const LEAVE_MAX: Duration = Duration::from_millis(500);

const DEVICE_EXPECTED: &str = "Corosync always expects the votes of its quorum device: give this node the missing \
    votes with 'corosync-quorumtool -v', and take them back once the other nodes have returned";

pub struct Options {
    /// The configuration shared with Corosync.
    pub config: Config,
    /// Path of the configuration; reloaded whenever Corosync reloads it.
    pub config_file: PathBuf,
    /// The local node, according to the configuration.
    pub local: NodeId,
    /// The main loop's liveness signal. While it is overdue this node sends nothing, so the others evict it.
    pub pulse: Pulse,
    /// Cluster protocol versions to offer.
    pub versions: Versions,
}

/// A handle to the thread that is connected to Corosync.
pub struct Corosync {
    mail: SyncSender<DriverRequest>,
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

enum DriverRequest {
    Submit(Vec<u8>, Guarantee),
    Status(Box<dyn FnOnce(Status) + Send>),
    ExpectVotes(u32, Verdict),
    Unblock,
    Leave,
}

struct Shared {
    wake: EventFd,
    /// Bytes submitted but not yet delivered locally.
    waiting: AtomicUsize,
    wants_ready: AtomicBool,
    /// The view in which this node was last in sync; reset to 0 when the thread reads it.
    synced: AtomicU64,
    stopped: AtomicBool,
    pulse: Pulse,
}

impl Shared {
    fn ring_bell(&self) {
        // The only possible error is an overflow of the counter, and then the event is signalled already.
        let _ = self.wake.write(1);
    }
}

impl Corosync {
    /// Connects to the local Corosync and joins the daemons' process group. `sink` is called for every event
    /// on a dedicated thread and must not block.
    ///
    /// # Errors
    /// If Corosync or its libraries are missing, or Corosync has a different id for this node.
    pub fn start(options: Options, sink: Box<dyn FnMut(Event) + Send>) -> Result<Corosync, String> {
        Corosync::start_as(options, false, sink)
    }

    /// Like [`Corosync::start`]. With `was_last`, which requires [`may_resume`], the daemon waits for no other.
    ///
    /// # Errors
    /// As [`Corosync::start`].
    pub fn start_as(
        options: Options,
        was_last: bool,
        sink: Box<dyn FnMut(Event) + Send>,
    ) -> Result<Corosync, String> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        let wake = EventFd::from_value_and_flags(0, flags).map_err(|error| error.to_string())?;
        let shared = Arc::new(Shared {
            wake,
            waiting: AtomicUsize::new(0),
            wants_ready: AtomicBool::new(false),
            synced: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            pulse: Pulse::new(THREAD_LIMIT),
        });
        let (mail, inbox) = sync_channel(MAIL_MAX);
        let (to_starter, started) = sync_channel(1);
        let of_thread = Arc::clone(&shared);
        // Connect on the new thread, because callbacks report to the connecting thread.
        let run = move || {
            let result = Driver::connect(options, of_thread, inbox, sink);
            let (driver, result) = match result {
                Ok(driver) => (Some(driver), Ok(())),
                Err(error) => (None, Err(error)),
            };
            // The caller is blocked on this channel.
            let _ = to_starter.send(result);
            if let Some(mut driver) = driver {
                if was_last {
                    driver.group.resume();
                }
                driver.run();
            }
        };
        let thread = thread::Builder::new().name("corosync".to_owned()).spawn(run);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        started
            .recv()
            .unwrap_or_else(|_| Err("the Corosync connection thread has exited".to_owned()))?;
        Ok(Corosync { mail, shared, thread: Mutex::new(Some(thread)) })
    }

    fn post(&self, mail: DriverRequest) -> Result<(), SubmitError> {
        let sent = self.mail.try_send(mail).map_err(|error| match error {
            TrySendError::Full(_) => SubmitError::Busy,
            TrySendError::Disconnected(_) => SubmitError::Stopped,
        });
        if sent == Err(SubmitError::Busy) {
            self.shared.wants_ready.store(true, Ordering::Release);
        }
        self.shared.ring_bell();
        sent
    }
}

impl Membership for Corosync {
    fn is_alive(&self) -> bool {
        !self.shared.stopped.load(Ordering::Acquire) && self.shared.pulse.overdue().is_none()
    }

    fn submit(&self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), SubmitError> {
        if self.shared.stopped.load(Ordering::Acquire) {
            return Err(SubmitError::Stopped);
        }
        if bytes.len() >= MESSAGE_MAX {
            return Err(SubmitError::TooLarge);
        }
        let waiting = self.shared.waiting.load(Ordering::Acquire);
        if waiting > 0 && waiting + bytes.len() > BACKLOG_MAX {
            self.shared.wants_ready.store(true, Ordering::Release);
            self.shared.ring_bell();
            return Err(SubmitError::Busy);
        }
        let len = bytes.len();
        self.shared.waiting.fetch_add(len, Ordering::AcqRel);
        let sent = self.post(DriverRequest::Submit(bytes, guarantee));
        if sent.is_err() {
            self.shared.waiting.fetch_sub(len, Ordering::AcqRel);
        }
        sent
    }

    fn set_expected_votes(&self, votes: u32) -> Result<(), SubmitError> {
        let (answer, answers) = sync_channel(1);
        self.post(DriverRequest::ExpectVotes(votes, answer))?;

        let silence =
            "Corosync has not answered: check the expected votes with corosync-quorumtool";
        answers.recv_timeout(READING_MAX).unwrap_or(Err(silence)).map_err(SubmitError::Elsewhere)
    }

    fn cancel_wait_for_all(&self) -> Result<(), SubmitError> {
        self.post(DriverRequest::Unblock)
    }

    fn reload(&self, _: Reload, _: membership_transport::ReloadAnswer) -> Result<(), SubmitError> {
        Err(SubmitError::Elsewhere(
            "the configuration is managed by Corosync: change the file on all nodes and run \
             'corosync-cfgtool -R'",
        ))
    }

    fn status_with(&self, answer: Box<dyn FnOnce(Status) + Send>) -> Result<(), SubmitError> {
        self.post(DriverRequest::Status(answer))
    }

    fn synced(&self, view: u64) {
        self.shared.synced.store(view, Ordering::Release);
        self.shared.ring_bell();
    }

    fn leave(&self) {
        self.shared.ring_bell();
        // Fails only if the thread has already exited.
        let _ = self.mail.send(DriverRequest::Leave);
        self.shared.ring_bell();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread {
            let _ = thread.join();
        }
    }
}

/// State of the thread's event loop.
struct Driver {
    connection: Connection,
    veto: Veto,
    survey: Survey,
    picture: Picture,
    group: Group,
    config: Config,
    config_file: PathBuf,
    local: NodeId,
    pulse: Pulse,
    shared: Arc<Shared>,
    inbox: Receiver<DriverRequest>,
    sink: Box<dyn FnMut(Event) + Send>,
    begin: std::time::Instant,
    /// Messages that Corosync could not accept yet.
    unsent: VecDeque<Vec<u8>>,
    backlog: usize,
    leaving: Option<Instant>,
    done: bool,
}

impl Driver {
    fn connect(
        options: Options,
        shared: Arc<Shared>,
        inbox: Receiver<DriverRequest>,
        sink: Box<dyn FnMut(Event) + Send>,
    ) -> Result<Driver, String> {
        let Options { config, config_file, local, pulse, versions } = options;
        let connection = Connection::open(&format!("{GROUP}{}", config.totem.cluster_name))?;
        let me = connection.me()?;
        if me.node != local {
            return Err(format!(
                "this host is node {local} according to {}, and node {} according to the running \
                 Corosync: restart Corosync, or correct the file",
                config_file.display(),
                me.node
            ));
        }

        let veto = Veto::open()?;
        retry(|| veto.register())?;
        ensure_no_pacemaker(&connection, &config)?;

        let inquiry = Inquiry::open()?;
        let picture =
            Picture::new(Instant::default(), local, inquiry.read(local, &node_ids(&config))?);
        let bell = Arc::clone(&shared);
        let survey = Survey::start(inquiry, local, move || bell.ring_bell())?;

        retry(|| connection.join())?;
        let rules = rules(&config, local);
        Ok(Driver {
            group: Group::new(Instant::default(), me, versions, rules),
            connection,
            veto,
            survey,
            picture,
            config,
            config_file,
            local,
            pulse,
            shared,
            inbox,
            sink,
            begin: std::time::Instant::now(),
            unsent: VecDeque::new(),
            backlog: 0,
            leaving: None,
            done: false,
        })
    }

    fn now(&self) -> Instant {
        Instant::default() + self.begin.elapsed()
    }

    fn run(mut self) {
        while !self.done {
            self.shared.pulse.beat();
            self.wait();
            // Stall while the main loop is unresponsive, so that the others evict this node.
            while self.leaving.is_none() && self.pulse.overdue().is_some() {
                thread::sleep(WAIT_MAX / 10);
            }
            if let view @ 1.. = self.shared.synced.swap(0, Ordering::AcqRel) {
                self.input(Input::Synced(view));
            }
            match self.connection.dispatch() {
                Ok(inputs) => inputs.into_iter().for_each(|input| self.input(input)),
                Err(reason) => self.fail(reason),
            }
            while let Ok(mail) = self.inbox.try_recv() {
                self.take(mail);
            }
            self.veto.dispatch();
            let now = self.now();
            self.follow_survey(now);
            if self.group.poll_timeout().is_some_and(|at| at <= now) {
                self.group.handle_timeout(now);
                self.drain();
            }
            self.send();
            self.update_backlog();
            let is_sent = self.backlog == 0 && self.unsent.is_empty();
            if self.leaving.is_some_and(|until| is_sent || until <= now) {
                self.done = true;
            }
        }
        self.connection.leave();
        self.shared.stopped.store(true, Ordering::Release);
        (self.sink)(Event::Stopped);
    }

    fn wait(&mut self) {
        let now = self.now();
        let mut left = self.group.poll_timeout().map_or(WAIT_MAX, |at| at.since(now)).min(WAIT_MAX);
        if !self.unsent.is_empty() || self.leaving.is_some() {
            left = left.min(BUSY_PAUSE);
        }
        let fds =
            self.connection.fds().into_iter().chain([self.veto.fd(), self.shared.wake.as_raw_fd()]);
        let mut fds: Vec<libc::pollfd> =
            fds.map(|fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 }).collect();
        let timeout = libc::timespec { tv_sec: 0, tv_nsec: left.subsec_nanos().into() };
        let count = libc::nfds_t::try_from(fds.len()).unwrap_or(0);
        // SAFETY: `fds` holds `count` valid structures, and `timeout` outlives the call. An error or
        // interruption only causes another iteration.
        unsafe { libc::ppoll(fds.as_mut_ptr(), count, &raw const timeout, std::ptr::null()) };
        if fds.last().is_some_and(|fd| fd.revents != 0) {
            let _ = self.shared.wake.read();
        }
    }

    fn take(&mut self, mail: DriverRequest) {
        match mail {
            DriverRequest::Submit(bytes, guarantee) => {
                let len = bytes.len();
                self.input(Input::Submit { bytes, guarantee });
                // These bytes now count towards the group's backlog.
                self.shared.waiting.fetch_sub(len, Ordering::AcqRel);
            }
            DriverRequest::Status(answer) => self.survey.request(answer),
            DriverRequest::ExpectVotes(votes, answer) => {
                match self.picture.votes_to_expect(votes) {
                    Some(votes) => self.survey.expect_votes(votes, answer),
                    None => _ = answer.send(Err(DEVICE_EXPECTED)),
                }
            }
            DriverRequest::Unblock => {
                if let Err(reason) = self.connection.unblock() {
                    tracing::error!("{reason}");
                }
            }
            DriverRequest::Leave => self.leaving = Some(self.now() + LEAVE_MAX),
        }
    }

    fn input(&mut self, input: Input) {
        self.group.handle(self.now(), input);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(effect) = self.group.poll_effect() {
            match effect {
                Effect::Send(bytes) => self.unsent.push_back(bytes),
                Effect::View(view) => {
                    let members: Vec<u32> = view.members.iter().map(|n| n.0).collect();
                    tracing::info!(id = view.id, ?members, quorate = view.quorate, "view");
                    (self.sink)(Event::View(view));
                }
                Effect::Silent { view, node, since } => {
                    let time = self.now().since(since);
                    (self.sink)(Event::Silent { view, node, time });
                }
                Effect::Deliver(delivered) => (self.sink)(Event::Delivered(delivered)),
                Effect::Configure => self.configure(),
                Effect::Warning(text) => tracing::warn!("{text}"),
                Effect::Excluded(reason) => self.fail(reason),
            }
        }
    }

    /// Sends as many queued messages as Corosync accepts.
    fn send(&mut self) {
        while let Some(bytes) = self.unsent.pop_front() {
            match self.connection.send(&bytes) {
                Ok(()) => {}
                Err(SendError::Busy) => {
                    self.unsent.push_front(bytes);
                    return;
                }
                Err(SendError::Failed(reason)) => return self.fail(reason),
            }
        }
    }

    /// Reports a fatal error that ends this node's membership.
    fn fail(&mut self, reason: String) {
        self.done = true;
        self.unsent.clear();
        (self.sink)(Event::Failed(reason));
    }

    fn configure(&mut self) {
        let path = self.config_file.display().to_string();
        let text = common_fs::read(&self.config_file).map_err(|error| error.to_string());
        let read = text.and_then(|text| {
            membership_conf::parse_named(&path, &text).map_err(|error| error.to_string())
        });
        match read {
            Ok(config) => {
                self.group.configure(rules(&config, self.local));
                self.config = config.clone();
                (self.sink)(Event::Configured(Box::new(config)));
            }
            Err(error) => tracing::error!(
                "Corosync loaded a new configuration, but {path} cannot be read: {error}; this daemon \
                 keeps the previous configuration"
            ),
        }
    }

    fn update_backlog(&mut self) {
        let backlog = self.group.backlog();
        if backlog > self.backlog {
            self.shared.waiting.fetch_add(backlog - self.backlog, Ordering::AcqRel);
        } else {
            self.shared.waiting.fetch_sub(self.backlog - backlog, Ordering::AcqRel);
        }
        self.backlog = backlog;
        let is_roomy = self.shared.waiting.load(Ordering::Acquire) < BACKLOG_MAX / 2;
        if is_roomy && self.shared.wants_ready.swap(false, Ordering::AcqRel) {
            (self.sink)(Event::Ready);
        }
    }

    /// Takes a new reading of Corosync's state, and answers the requests that have waited for it.
    fn follow_survey(&mut self, now: Instant) {
        match self.survey.take_reading() {
            Some(Ok(reading)) => {
                self.picture.update(now, reading).into_iter().for_each(&mut self.sink);
                let members = &self.group.view().members;
                if self.group.is_waiting() && self.picture.expects_only(&self.config, members) {
                    self.input(Input::Unblocked);
                }
            }
            // If Corosync has gone, the group's connection reports that.
            Some(Err(reason)) => tracing::debug!("{reason}"),
            None => {}
        }

        for answer in self.survey.take_due(now) {
            answer(self.status(now));
        }
        self.survey.advance(now, || node_ids(&self.config));
    }

    fn status(&self, now: Instant) -> Status {
        let ring = self.group.ring();
        let group = GroupState {
            view: self.group.view().clone(),
            ring: RingId { seq: ring.seq, rep: NodeId(ring.node) },
            is_waiting: self.group.is_waiting(),
            backlog: self.backlog,
        };
        self.picture.status(now, &self.config, group, self.survey.is_overdue(now))
    }
}

fn node_ids(config: &Config) -> Vec<NodeId> {
    config.nodes.iter().map(|node| node.id).collect()
}

/// Repeats a request until Corosync, which may be forming a ring, accepts it.
fn retry(request: impl Fn() -> Result<bool, String>) -> Result<(), String> {
    for _ in 0..JOIN_TRIES {
        if request()? {
            return Ok(());
        }
        thread::sleep(JOIN_PAUSE);
    }
    Err("Corosync is not accepting members: check 'corosync-cfgtool -s' and its log to see why it cannot form \
         a ring"
        .to_owned())
}

/// Both resource managers would have Corosync's quorum, and would fence the other's nodes.
fn ensure_no_pacemaker(connection: &Connection, config: &Config) -> Result<(), String> {
    let nodes = connection.nodes_in(PACEMAKER)?;
    if nodes.is_empty() {
        return Ok(());
    }

    let name = |id: NodeId| config.node_name(id).map_or_else(|| id.to_string(), str::to_owned);
    Err(format!(
        "Pacemaker is running on {}, and the two would fence each other's nodes: put the cluster into \
         maintenance, and stop Pacemaker on all nodes first",
        Vec::from_iter(nodes.into_iter().map(name)).join(", ")
    ))
}
