//! Server for the Corosync client libraries: process groups, quorum, cmap and daemon control.
//!
//! The server runs on its own thread and never blocks on a client. The ring thread never blocks on the
//! server; it queues events through [`Clients`]. Batching amortizes the cost of small messages: everything a
//! client has written is read at once, sent as one ring message, and written to the receivers unchanged. As a
//! fast path, the ring thread writes an isolated message itself if it can do so without blocking, because
//! waking the server thread would take longer.

#![forbid(unsafe_code)]

mod client;
mod inbox;
mod keys;
mod listener;
mod server;
mod shutdown;
mod state;
mod stream;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use membership_base::{Delivered, NodeId};
use membership_conf::Config;
use membership_cpg::RingId;
use membership_transport::{Event, Transport};

use inbox::{Incoming, Sender};
use server::{SINGLE_MAX, Server};

/// A message counts as isolated if none arrived for this long before it.
const SINGLE_AFTER: Duration = Duration::from_millis(1);

/// A client's command to the daemon.
pub enum Order {
    /// Leave the cluster cleanly and exit.
    Shutdown,
    /// Exit immediately, for this reason.
    End(String),
    /// Reload `corosync.conf` on all nodes and report whether it was applied.
    Reload(Box<dyn FnOnce(bool) + Send>),
}

/// Receives the reasons why the daemon must not leave now, each as a clause.
pub type Objections = Box<dyn FnOnce(Vec<String>) + Send>;

/// Handle to the running server; receives the ring's events.
#[derive(Clone)]
pub struct Clients {
    sender: Sender,
    ring: Arc<OnceLock<Transport>>,
    server: Arc<Mutex<Server>>,
    /// When the last group message was delivered.
    last: Instant,
}

impl Clients {
    /// Listens in the directory `run_dir`. `config` was read from `file`.
    ///
    /// # Errors
    /// If the server cannot be started.
    pub fn start(
        me: NodeId,
        run_dir: &Path,
        file: &Path,
        config: &Config,
        orders: Box<dyn Fn(Order) + Send>,
    ) -> io::Result<Clients> {
        let (sender, inbox) = inbox::channel()?;
        let ring: Arc<OnceLock<Transport>> = Arc::default();
        let users: PathBuf = file.with_file_name("uidgid.d");
        let door = listener::ClientListener::open(
            &run_dir.join(membership_api::SOCKET),
            users,
            sender.clone(),
        )?;
        let mut server = Server::new(me, ring.clone(), door, (sender.clone(), inbox), orders)?;
        server.configured(config);
        server.device_configured(config);
        let server = Arc::new(Mutex::new(server));
        let shared = server.clone();
        thread::Builder::new().name("libraries".to_owned()).spawn(move || Server::run(&shared))?;
        Ok(Clients { sender, ring, server, last: Instant::now() })
    }

    /// Attaches the ring once it is running.
    pub fn connect(&self, ring: Transport) {
        // This is the only writer.
        let _ = self.ring.set(ring);
    }

    /// Asks the clients whether the daemon may leave. The answer comes from another thread, within seconds.
    pub fn ask_for_objections(&self, done: Objections) {
        self.sender.send(Incoming::Objections(done));
    }

    /// Builds the ring's event callback. Events for clients are handled here; all others go to `rest`.
    pub fn before(
        &self,
        mut rest: impl FnMut(Event) + Send + 'static,
    ) -> Box<dyn FnMut(Event) + Send> {
        let mut clients = self.clone();
        Box::new(move |event| {
            if let Some(event) = clients.take(event) {
                rest(event);
            }
        })
    }

    fn deliver(&mut self, delivered: Delivered) {
        let is_single = self.last.elapsed() >= SINGLE_AFTER
            && delivered.bytes.len() <= SINGLE_MAX
            && membership_cpg::is_data(&delivered.bytes);
        let rest = match is_single.then(|| self.server.try_lock()) {
            Some(Ok(mut server)) => server.pass_at_once(delivered),
            _ => Some(delivered),
        };
        if let Some(delivered) = rest {
            self.sender.deliver(delivered);
        }
        self.last = Instant::now();
    }

    fn take(&mut self, event: Event) -> Option<Event> {
        match &event {
            Event::View(view) => {
                let (quorate, members) = (view.quorate, view.members.clone());
                self.sender.send(Incoming::Quorum { quorate, members });
            }
            Event::Configured(config) => self.sender.send(Incoming::Configured(config.clone())),
            Event::Device(config) => self.sender.send(Incoming::Device(config.clone())),
            Event::Ring { ring, .. } => self.sender.send(Incoming::DeviceRing(*ring)),
            _ => {}
        }
        match event {
            Event::Members { ring, members, together } => {
                let ring = RingId { node: ring.node, seq: ring.seq };
                self.sender.send(Incoming::Members { ring, members, together });
            }
            Event::Group(delivered) => self.deliver(delivered),
            Event::GroupsReady => self.sender.send(Incoming::Room),
            other => return Some(other),
        }
        None
    }
}
