//! Pauses and resumes PgBouncers. Each has a thread, so that none delays the supervisor or another one.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::DRAIN_TIME;
use tokio::net::TcpSocket;

use crate::cluster;
use crate::config::{Config, Pooling};
use crate::journal::Journal;
use crate::sql::{Connection, Error};

const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The interval of the check, which also keeps a connection ready.
const CHECK_EVERY: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A pause that was not confirmed may take effect after the new primary's resume. So it is undone after this time,
/// within which a switchover ends.
const UNDO_AFTER: Duration = Duration::from_secs(5);
/// A pooler is reported after this many failures in a row.
const FAILURES_MIN: u32 = 3;
/// How long a new primary waits for its address.
const ADDRESS_TIME: Duration = Duration::from_secs(10);
const ADDRESS_POLL: Duration = Duration::from_millis(4);
/// How long it then waits until the pooler's packets to that address arrive here.
const ROUTE_TIME: Duration = Duration::from_secs(1);
/// The time for the first test of that route. Later ones get more, in case the pooler is far away.
const ROUTE_TEST_TIME: Duration = Duration::from_millis(10);

/// Calls a function when the last pooler has dropped its reference.
struct Completion(Box<dyn Fn() + Send + Sync>);

impl Drop for Completion {
    fn drop(&mut self) {
        (self.0)();
    }
}

enum Order {
    Pause { until: Instant, completion: Arc<Completion> },
    Resume { awaits_address: bool },
}

struct Handle {
    orders: SyncSender<Order>,
    problem: Arc<Mutex<Option<String>>>,
    thread: JoinHandle<()>,
}

impl Handle {
    fn send(&self, order: Order) {
        // Only the queue of a pooler that does not answer can be full.
        let _ = self.orders.try_send(order);
    }

    fn problem(&self) -> Option<String> {
        self.problem.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[derive(Default)]
pub(super) struct Poolers {
    pooling: Pooling,
    handles: Vec<Handle>,
}

impl Poolers {
    /// The threads of the former settings end once they have carried out their orders.
    pub(super) fn configure(&mut self, config: &Config) {
        if config.pooling == self.pooling {
            return;
        }
        self.pooling = config.pooling.clone();
        self.handles.clear();

        for address in &config.pooling.addresses {
            let (orders, inbox) = sync_channel(16);
            let worker = Worker {
                address: address.clone(),
                config: config.clone(),
                connection: None,
                failures: 0,
                must_resume: false,
                problem: Arc::default(),
            };
            let problem = Arc::clone(&worker.problem);
            let thread = shortage::thread(move || worker.run(&inbox));
            self.handles.push(Handle { orders, problem, thread });
        }
    }

    /// Skips a pooler that is known to be down, for which the clients of the others would wait.
    pub(super) fn pause(&self, on_completion: impl Fn() + Send + Sync + 'static) {
        let completion = Arc::new(Completion(Box::new(on_completion)));
        let until = Instant::now() + DRAIN_TIME;
        for handle in self.handles.iter().filter(|handle| handle.problem().is_none()) {
            handle.send(Order::Pause { until, completion: Arc::clone(&completion) });
        }
    }

    pub(super) fn resume(&self, awaits_address: bool) {
        for handle in &self.handles {
            handle.send(Order::Resume { awaits_address });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.handles.is_empty()
    }

    /// Resumes the poolers before the supervisor exits.
    pub(super) fn resume_and_wait(&mut self) {
        self.resume(false);
        let threads: Vec<JoinHandle<()>> = self.handles.drain(..).map(|one| one.thread).collect();

        let began = Instant::now();
        while !threads.iter().all(JoinHandle::is_finished) && began.elapsed() < 2 * ANSWER_TIME {
            std::thread::sleep(ADDRESS_POLL);
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.handles.iter().find_map(Handle::problem)
    }
}

struct Worker {
    address: String,
    config: Config,
    connection: Option<Connection>,
    failures: u32,
    must_resume: bool,
    problem: Arc<Mutex<Option<String>>>,
}

impl Worker {
    fn run(mut self, inbox: &Receiver<Order>) {
        let mut pause = Duration::ZERO;
        loop {
            let order = inbox.recv_timeout(pause);
            let retry_after =
                if matches!(order, Ok(Order::Pause { .. })) { UNDO_AFTER } else { RETRY_AFTER };

            let result = match order {
                Ok(Order::Pause { until, completion }) => self.pause(until, completion),
                Ok(Order::Resume { awaits_address }) => {
                    if awaits_address {
                        self.await_addresses();
                    }
                    self.resume()
                }
                Err(RecvTimeoutError::Timeout) if self.must_resume => self.resume(),
                Err(RecvTimeoutError::Timeout) => self.command("SHOW VERSION", ANSWER_TIME),
                Err(RecvTimeoutError::Disconnected) => return,
            };

            pause = if result.is_ok() { CHECK_EVERY } else { retry_after };
            self.note(result);
        }
    }

    /// A pooler that connects while the address still leads to the former primary loses a second or more.
    fn await_addresses(&self) {
        let floating = cluster::floating_addresses(&self.config.place.id).unwrap_or_default();
        let is_own = || {
            let own = own_addresses();
            floating.iter().all(|address| own.contains(address))
        };

        let began = Instant::now();
        while !is_own() && began.elapsed() < ADDRESS_TIME {
            std::thread::sleep(ADDRESS_POLL);
        }

        for pooler in self.address.to_socket_addrs().into_iter().flatten() {
            if let Some(source) = floating.iter().find(|own| own.is_ipv4() == pooler.is_ipv4()) {
                // The pooler is resumed in any case.
                let _ = await_route(*source, pooler);
                return;
            }
        }
    }

    fn note(&mut self, result: Result<(), Error>) {
        self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };

        let mut problem = None;
        if let Err(error) = result
            && self.failures >= FAILURES_MIN
        {
            problem = Some(format!(
                "it cannot control the pooler {} ({error}): check it, pooler_user and pooler_password",
                self.address
            ));
        }
        *self.problem.lock().unwrap_or_else(PoisonError::into_inner) = problem;
    }

    fn pause(&mut self, until: Instant, completion: Arc<Completion>) -> Result<(), Error> {
        self.must_resume = false;

        // A late pause could follow the new primary's resume.
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(Error::Failed("it was not paused".to_owned()));
        }

        let result = self.command("PAUSE", left);
        drop(completion);

        let outcome = result.as_ref().map_or_else(ToString::to_string, |()| "done".to_owned());
        Journal::of(&self.config.place).note(&format!("pausing {}: {outcome}", self.address));

        let result = ignore(result, "already");
        self.must_resume = result.is_err();
        result
    }

    fn resume(&mut self) -> Result<(), Error> {
        let result = self.command("RESUME", ANSWER_TIME);
        if result.is_ok() {
            Journal::of(&self.config.place).note(&format!("resumed {}", self.address));
        }

        let result = ignore(result, "not paused");
        self.must_resume = result.is_err();
        result
    }

    fn command(&mut self, command: &str, time: Duration) -> Result<(), Error> {
        // The pooler may have restarted since the connection was last used.
        if let Some(connection) = self.connection.take() {
            match self.send(connection, command, time) {
                Err(Error::Failed(_)) => {}
                Err(Error::Server { code, .. }) if code.starts_with("57") => {}
                result => return result,
            }
        }

        let Pooling { user, password, .. } = &self.config.pooling;
        let connection =
            Connection::to_pooler(&self.address, user, password.as_deref(), time.min(ANSWER_TIME))?;
        self.send(connection, command, time)
    }

    fn send(&mut self, connection: Connection, command: &str, time: Duration) -> Result<(), Error> {
        let result = connection.query(command, time);
        if matches!(result, Ok(_) | Err(Error::Server { .. })) {
            self.connection = Some(connection);
        }
        result.map(drop)
    }
}

/// PgBouncer reports an error if it is in the requested state already.
fn ignore(result: Result<(), Error>, text: &str) -> Result<(), Error> {
    match result {
        Err(Error::Server { message, .. }) if message.contains(text) => Ok(()),
        result => result,
    }
}

/// Connects from `source` until an answer arrives, which shows that the pooler reaches this host there.
fn await_route(source: IpAddr, pooler: SocketAddr) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _entered = runtime.enter();

    let began = Instant::now();
    while began.elapsed() < ROUTE_TIME {
        let socket = if source.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.bind(SocketAddr::new(source, 0))?;

        let time = ROUTE_TEST_TIME.max(began.elapsed() / 4);
        if let Ok(answer) = runtime.block_on(tokio::time::timeout(time, socket.connect(pooler))) {
            return answer.map(drop);
        }
    }
    Err(std::io::ErrorKind::TimedOut.into())
}

fn own_addresses() -> Vec<IpAddr> {
    let mut own = Vec::new();
    for address in nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|one| one.address) {
        own.extend(address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip())));
        own.extend(address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())));
    }
    own
}
