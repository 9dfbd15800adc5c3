//! The client's driver: one UDP socket, one session, one command at a time, blocking.

use std::io::ErrorKind;
use std::net::{ToSocketAddrs, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::chassis::{ChassisControl, ChassisStatus, code};
use crate::client::{Client, ClientConfig, Event, Level};
use crate::crypto::{CipherSuite, OsEntropy};
use crate::error::{CHASSIS_CONTROL, Error};
use crate::wire::DATAGRAM_BYTES_MAX;

/// How often a wait for a response checks whether it is cancelled.
const CANCEL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a cancelled login waits for the response to Open Session, which it needs to release the session.
const LINGER_TIME: Duration = Duration::from_millis(1200);

/// A logged-in session with a BMC.
pub struct Connection {
    socket: UdpSocket,
    address: String,
    user: String,
    epoch: Instant,
    client: Client,
    suite: CipherSuite,
    /// The last error from the network, to explain why there is no response.
    refused: Option<String>,
    is_cancelled: Arc<AtomicBool>,
}

impl Connection {
    /// Logs in to the BMC at `host` (name or address) and `port`.
    pub fn open(host: &str, port: u16, config: ClientConfig) -> Result<Self, Error> {
        Self::open_cancellable(host, port, config, Level::Requested, Arc::default())
    }

    /// Like `open`. Once another thread sets the flag, the login or command in progress fails, as do later ones.
    pub(crate) fn open_cancellable(
        host: &str,
        port: u16,
        config: ClientConfig,
        level: Level,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<Self, Error> {
        if is_cancelled.load(Ordering::Relaxed) {
            return Err(Error::Cancelled);
        }
        let address = match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let unreachable = |reason: String| Error::Unreachable { address: address.clone(), reason };
        let mut peers = (host, port).to_socket_addrs().map_err(|e| unreachable(e.to_string()))?;
        let peer = peers
            .next()
            .ok_or_else(|| unreachable("the host name does not resolve to an address".into()))?;
        let socket = UdpSocket::bind(common_net::source_for(peer))
            .map_err(|e| unreachable(e.to_string()))?;
        // A connected socket receives only this peer's datagrams and reports ICMP errors.
        socket.connect(peer).map_err(|e| unreachable(e.to_string()))?;
        let user = config.user.clone();
        let mut client = Client::new(config, Box::new(OsEntropy), Duration::ZERO)?;
        client.log_in_at(level);
        let mut connection = Self {
            socket,
            address,
            user,
            epoch: Instant::now(),
            client,
            suite: CipherSuite::Suite3,
            refused: None,
            is_cancelled,
        };
        match connection.next_event()? {
            Event::Ready(suite) => connection.suite = suite,
            _ => return Err(Error::Malformed { command: "log in" }),
        }
        Ok(connection)
    }

    /// The negotiated cipher suite.
    pub fn suite(&self) -> CipherSuite {
        self.suite
    }

    /// See [`Client::bridge_to`].
    pub(crate) fn bridge_to(&mut self, target: Option<u8>) {
        self.client.bridge_to(target);
    }

    /// Whether the session can take further commands.
    pub(crate) fn is_open(&self) -> bool {
        self.client.is_idle()
    }

    /// Completes a login at [`Level::Initial`].
    pub(crate) fn raise_privilege(&mut self) -> Result<(), Error> {
        if !self.client.is_idle() {
            return Err(Error::Closed);
        }
        self.client.raise_privilege(self.epoch.elapsed());
        self.next_event().map(drop)
    }

    /// Drives the session until it emits an event.
    fn next_event(&mut self) -> Result<Event, Error> {
        loop {
            self.transmit();
            match self.client.poll_event() {
                Some(Event::Failed(error)) => return Err(self.explain(error)),
                Some(event) => return Ok(event),
                None => {}
            }
            if self.is_cancelled.load(Ordering::Relaxed) {
                return Err(Error::Cancelled);
            }

            let Some(due) = self.client.poll_timeout() else { return Err(Error::Closed) };
            let now = self.epoch.elapsed();
            if now >= due {
                self.client.handle_timeout(now);
            } else {
                self.receive((due - now).min(CANCEL_INTERVAL))?;
            }
        }
    }

    fn transmit(&mut self) {
        while let Some(datagram) = self.client.poll_transmit() {
            if let Err(error) = self.socket.send(&datagram) {
                // The network may recover, so leave the decision to the session's timeout.
                self.refused = Some(error.to_string());
            }
        }
    }

    /// Passes the next datagram to the session, if one arrives in time.
    fn receive(&mut self, wait: Duration) -> Result<(), Error> {
        // Zero would mean "wait for ever".
        let set = self.socket.set_read_timeout(Some(wait.max(Duration::from_millis(1))));
        set.map_err(|error| self.unreachable(error.to_string()))?;

        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        match self.socket.recv(&mut buffer) {
            Ok(length) => {
                self.refused = None;
                self.client.handle_datagram(self.epoch.elapsed(), &buffer[..length]);
            }
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => {}
                _ => self.refused = Some(error.to_string()),
            },
        }
        Ok(())
    }

    fn unreachable(&self, reason: String) -> Error {
        Error::Unreachable { address: self.address.clone(), reason }
    }

    /// If the network reported an error, a missing response does not mean that the BMC hangs.
    fn explain(&mut self, error: Error) -> Error {
        match (&error, self.refused.take()) {
            (Error::NoAnswer { .. }, Some(reason)) => self.unreachable(reason),
            _ => error,
        }
    }

    fn command(
        &mut self,
        name: &'static str,
        net_fn: u8,
        command: u8,
        data: &[u8],
    ) -> Result<Vec<u8>, Error> {
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err(Error::Cancelled);
        }
        if !self.client.is_idle() {
            return Err(Error::Closed);
        }
        self.client.command(self.epoch.elapsed(), net_fn, command, data);
        match self.next_event()? {
            Event::Answer { code: 0, data } => Ok(data),
            Event::Answer { code: 0xd4, .. } => Err(Error::InsufficientPrivilege {
                user: self.user.clone(),
                what: format!("use {name}"),
            }),
            Event::Answer { code, .. } => Err(Error::Completion { command: name, code }),
            Event::Ready(_) | Event::Failed(_) => Err(Error::Malformed { command: name }),
        }
    }

    /// Asks whether the power is on.
    pub fn chassis_status(&mut self) -> Result<ChassisStatus, Error> {
        const NAME: &str = "Get Chassis Status";
        let data = self.command(NAME, code::NET_FN_CHASSIS, code::GET_CHASSIS_STATUS, &[])?;
        ChassisStatus::parse(&data).ok_or(Error::Malformed { command: NAME })
    }

    /// The UUID of the host, as text; `None` if the BMC does not support the command (IPMI 2.0 §22.14). The
    /// bytes are taken to be in the order of SMBIOS, as with most BMCs.
    pub fn system_uuid(&mut self) -> Result<Option<String>, Error> {
        const NAME: &str = "Get System GUID";
        let data = match self.command(NAME, code::NET_FN_APP, code::GET_SYSTEM_GUID, &[]) {
            Err(Error::Completion { code: 0xc1, .. }) => return Ok(None),
            data => data?,
        };
        let guid: &[u8; 16] = data.first_chunk().ok_or(Error::Malformed { command: NAME })?;
        let groups: [&[usize]; 5] =
            [&[3, 2, 1, 0], &[5, 4], &[7, 6], &[8, 9], &[10, 11, 12, 13, 14, 15]];
        let hex = |group: &[usize]| {
            group.iter().map(|at| format!("{:02x}", guid[*at])).collect::<String>()
        };
        Ok(Some(groups.map(hex).join("-")))
    }

    /// Switches the power. Success means that the BMC accepted the command, not that the state has
    /// changed: read the state to find out.
    pub fn chassis_control(&mut self, control: ChassisControl) -> Result<(), Error> {
        let data = [control as u8];
        self.command(CHASSIS_CONTROL, code::NET_FN_CHASSIS, code::CHASSIS_CONTROL, &data)?;
        Ok(())
    }
}

impl Drop for Connection {
    /// Closes the session, because BMCs allow only a few.
    fn drop(&mut self) {
        self.client.close();
        self.transmit();

        let began = Instant::now();
        while self.client.is_closing() && self.refused.is_none() && began.elapsed() < LINGER_TIME {
            if self.receive(CANCEL_INTERVAL).is_err() {
                return;
            }
            self.transmit();
        }
    }
}
