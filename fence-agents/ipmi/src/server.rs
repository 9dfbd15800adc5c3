//! The embedded BMC's driver: a thread with a UDP socket, and faults for tests.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::bmc::{Bmc, BmcConfig, PowerControl, PowerError, SessionLimits};
use crate::chassis::ChassisControl;
use crate::crypto::OsEntropy;
use crate::wire::DATAGRAM_BYTES_MAX;

/// How a BMC misbehaves, for testing how the cluster reacts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BmcFault {
    /// No fault.
    None,
    /// The BMC does not respond.
    Frozen,
    /// The BMC acknowledges power commands without executing them.
    Lying,
    /// The BMC rejects power commands.
    Failing,
}

/// How often the thread checks whether it should end.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of delayed responses; further ones are dropped.
const DELAYED_MAX: usize = 1024;

struct Shared {
    ends: AtomicBool,
    state: Mutex<State>,
}

struct State {
    bmc: Bmc,
    fault: BmcFault,
    reply_time: Duration,
    /// The end of a restart.
    silent_until: Instant,
    /// Responses, with their time and receiver.
    delayed: VecDeque<(Instant, SocketAddr, Vec<u8>)>,
}

/// Controls a running BMC from other threads.
#[derive(Clone)]
pub struct BmcHandle(Arc<Shared>);

impl BmcHandle {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the BMC misbehave, or work normally again.
    pub fn set_fault(&self, fault: BmcFault) {
        self.state().fault = fault;
    }

    /// The current fault.
    pub fn fault(&self) -> BmcFault {
        self.state().fault
    }

    /// Delays each response.
    pub fn set_reply_time(&self, time: Duration) {
        self.state().reply_time = time;
    }

    pub fn set_session_limits(&self, limits: SessionLimits) {
        self.state().bmc.set_session_limits(limits);
    }

    /// See [`Bmc::lock_after`].
    pub fn lock_after(&self, failed_logins: u32) {
        self.state().bmc.lock_after(failed_logins);
    }

    /// Number of sessions, half-open ones included.
    pub fn session_count(&self) -> usize {
        self.state().bmc.session_count()
    }

    /// Makes the BMC forget its sessions, and not respond for some time.
    pub fn restart(&self, time: Duration) {
        let mut state = self.state();
        state.bmc.forget_sessions();
        state.delayed.clear();
        state.silent_until = Instant::now() + time;
    }
}

/// A BMC that serves a UDP socket on its own thread until it is dropped.
pub struct BmcServer {
    handle: BmcHandle,
    address: SocketAddr,
    thread: Option<JoinHandle<()>>,
}

impl BmcServer {
    /// Serves `socket`, which may belong to another network namespace than the caller's.
    pub fn start(
        socket: UdpSocket,
        config: BmcConfig,
        power: Box<dyn PowerControl + Send>,
    ) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let state = State {
            bmc: Bmc::new(config, Box::new(OsEntropy)),
            fault: BmcFault::None,
            reply_time: Duration::ZERO,
            silent_until: Instant::now(),
            delayed: VecDeque::new(),
        };
        let shared = Shared { ends: AtomicBool::new(false), state: Mutex::new(state) };
        let handle = BmcHandle(Arc::new(shared));
        let for_thread = handle.clone();
        let thread = std::thread::Builder::new()
            .name("bmc".into())
            .spawn(move || serve(&socket, power, &for_thread))?;
        Ok(Self { handle, address, thread: Some(thread) })
    }

    /// The socket's local address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// A handle for controlling the BMC from other threads.
    pub fn handle(&self) -> BmcHandle {
        self.handle.clone()
    }
}

impl Drop for BmcServer {
    fn drop(&mut self) {
        self.handle.0.ends.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The thread has already reported a panic.
            let _ = thread.join();
        }
    }
}

/// The kernel rounds a socket's timeout up by as much as two ticks, which would lengthen every reply time. A sleep is
/// precise, so it takes the end of the wait.
const TIMEOUT_SLACK: Duration = Duration::from_millis(8);

fn serve(socket: &UdpSocket, mut power: Box<dyn PowerControl + Send>, handle: &BmcHandle) {
    let epoch = Instant::now();
    let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
    while !handle.0.ends.load(Ordering::Relaxed) {
        let wait = send_due(socket, &mut handle.state());
        if wait <= TIMEOUT_SLACK {
            std::thread::sleep(wait);
            continue;
        }
        if socket.set_read_timeout(Some(wait - TIMEOUT_SLACK)).is_err() {
            return;
        }
        let (length, peer) = match socket.recv_from(&mut buffer) {
            Ok(received) => received,
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => continue,
                // The peer of an earlier response has closed its socket.
                ErrorKind::ConnectionRefused => continue,
                _ => {
                    std::thread::sleep(CHECK_INTERVAL);
                    continue;
                }
            },
        };

        let mut state = handle.state();
        if state.fault == BmcFault::Frozen || Instant::now() < state.silent_until {
            continue;
        }
        let mut power = Faulty { power: power.as_mut(), fault: state.fault };
        let due = Instant::now() + state.reply_time;
        let answer =
            state.bmc.handle_datagram(epoch.elapsed(), peer, &buffer[..length], &mut power);
        if let Some(answer) = answer
            && state.delayed.len() < DELAYED_MAX
        {
            state.delayed.push_back((due, peer, answer));
        }
    }
}

/// Sends the responses that are due. Returns how long to wait for the next request; never zero.
fn send_due(socket: &UdpSocket, state: &mut State) -> Duration {
    while let Some((due, peer, answer)) = state.delayed.front() {
        let left = due.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            return left.clamp(Duration::from_millis(1), CHECK_INTERVAL);
        }
        let _ = socket.send_to(answer, peer);
        state.delayed.pop_front();
    }
    CHECK_INTERVAL
}

/// The power switch, subject to a fault.
struct Faulty<'a> {
    power: &'a mut dyn PowerControl,
    fault: BmcFault,
}

impl PowerControl for Faulty<'_> {
    fn is_on(&mut self) -> bool {
        self.power.is_on()
    }

    fn control(&mut self, control: ChassisControl) -> Result<(), PowerError> {
        match self.fault {
            BmcFault::None | BmcFault::Frozen => self.power.control(control),
            BmcFault::Lying => Ok(()),
            BmcFault::Failing => Err(PowerError::Failed),
        }
    }
}
