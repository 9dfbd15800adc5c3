//! Serves programs that use Corosync's client libraries: process groups, quorum, the map of keys, and
//! control of the daemon.
//!
//! It has a thread of its own, which never waits for a program, and which the ring's thread never waits
//! for: that one puts events into a queue ([`Clients`]). What many small messages cost is saved by
//! taking them together. All that a program has written is read at once, goes over the ring as one
//! message, and is written to the other programs as it came. Only a single message is written by the ring's
//! thread itself, as far as that is possible at once: it would take longer to wake this one.

#![forbid(unsafe_code)]

mod client;
mod door;
mod inbox;
mod keys;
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

/// A message is a single one if none has come for so long before it.
const SINGLE_AFTER: Duration = Duration::from_millis(1);

/// What programs want of the daemon.
pub enum Order {
    /// Leave the cluster in good order and end.
    Shutdown,
    /// End at once, for this reason.
    End(String),
    /// Read `corosync.conf` again on all nodes, and report whether it was adopted.
    Reload(Box<dyn FnOnce(bool) + Send>),
}

/// The running server. What the ring reports is passed to it.
#[derive(Clone)]
pub struct Clients {
    sender: Sender,
    ring: Arc<OnceLock<Transport>>,
    server: Arc<Mutex<Server>>,
    /// When the last message for the groups was delivered.
    last: Instant,
}

impl Clients {
    /// Listens in the folder `run_dir`. `config` was read from `file`.
    ///
    /// # Errors
    /// If that is impossible.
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
        let door = door::Door::open(&run_dir.join(membership_api::SOCKET), users, sender.clone())?;
        let mut server = Server::new(me, ring.clone(), door, (sender.clone(), inbox), orders)?;
        server.configured(config);
        server.device_configured(config);
        let server = Arc::new(Mutex::new(server));
        let shared = server.clone();
        thread::Builder::new().name("libraries".to_owned()).spawn(move || Server::run(&shared))?;
        Ok(Clients { sender, ring, server, last: Instant::now() })
    }

    /// The ring, as soon as it runs.
    pub fn connect(&self, ring: Transport) {
        // Nobody else sets it.
        let _ = self.ring.set(ring);
    }

    /// What to tell the ring to call for its events. Those for programs are taken here; all others reach
    /// `rest`.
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
