//! A node's connection to its witness, on a dedicated thread.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use membership_base::NodeId;
use membership_conf::Config;
use membership_qdevice::client::{Checks, Client, Effect, Input, Notice, Settings};
use membership_qdevice::wire::{RingId, Tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::certificates;
use crate::checks;
use crate::clock::Clock;
use crate::mailbox::{self, DeviceEvent};
use crate::show;
use crate::stream::{Stream, prioritize};
use crate::tools::{self, ToolRequest};

/// Bytes read at once.
const READ: usize = 4096;
/// Send timeout, after which the witness counts as lost.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// What the witness says about this node in a ring.
#[derive(Clone, Copy, Debug)]
pub enum Verdict {
    Vote(bool),
    /// It was the last one with quorum, and need not wait for the others.
    WasLast,
}

/// Takes a verdict to the ring. It may block.
pub type Vote = Arc<dyn Fn(RingId, Verdict) + Send + Sync>;

/// The socket of `corosync-qdevice-tool`.
const SOCKET: &str = "/run/corosync-qdevice/corosync-qdevice.sock";

/// The node's side of the quorum device. While one is configured, it has a thread.
pub struct Device {
    me: NodeId,
    vote: Vote,
    credentials: PathBuf,
    /// The device's identity and the channel to its thread, which exits when this is dropped.
    running: Option<(u64, mailbox::Sender)>,
    quorate: bool,
    connection: Arc<Connection>,
}

/// The thread keeps this current.
#[derive(Default)]
struct Connection {
    is_up: AtomicBool,
    failures: AtomicU32,
    certificates: certificates::Seen,
    /// The handle sets this: see [`Device::cut`].
    cut_until: Mutex<Option<Instant>>,
}

impl Connection {
    fn is_cut(&self) -> bool {
        let until = *self.cut_until.lock().unwrap_or_else(PoisonError::into_inner);
        until.is_some_and(|until| Instant::now() < until)
    }
}

impl Device {
    /// Creates the handle, with no device configured. `credentials` is the file in which the cluster keeps the
    /// certificates that `systole quorum device setup` has fetched.
    pub fn new(me: NodeId, vote: Vote, credentials: PathBuf) -> Device {
        Device { me, vote, credentials, running: None, quorate: false, connection: Arc::default() }
    }

    /// Applies a configuration that the members have adopted. A new device is connected once the next ring is
    /// known.
    pub fn configure(&mut self, config: &Config) {
        let device = config.quorum.device.clone().filter(|device| !device.is_external);
        let Some((device, identity)) = device.zip(config.device_identity()) else {
            self.running = None;
            return;
        };
        let settings = settings(config, &device, self.me);
        match &mut self.running {
            Some((running, _)) if *running == identity => {
                self.input(Input::Configured(settings.nodes));
            }
            Some((running, mail)) => {
                *running = identity;
                mail.send(DeviceEvent::Replace(Box::new((settings, device))));
            }
            None => match self.start(settings, device) {
                Ok(mail) => {
                    self.running = Some((identity, mail));
                    self.input(Input::Quorate(self.quorate));
                }
                Err(error) => tracing::error!(
                    %error,
                    "cannot start a thread for the quorum device: this node does not get the device's \
                     votes until the daemon is restarted"
                ),
            },
        }
    }

    /// Reports a new ring. [`Device::yields`] should follow.
    pub fn ring(&self, ring: RingId, members: Vec<NodeId>) {
        self.input(Input::Deliberating);
        self.input(Input::Ring { ring, members });
    }

    /// Reports whether the partition has quorum.
    pub fn quorate(&mut self, quorate: bool) {
        self.quorate = quorate;
        self.input(Input::Quorate(quorate));
    }

    /// Reports whether the nodes that the ring with this number has lost should get the vote.
    pub fn yields(&self, ring: u64, yields: bool) {
        self.input(Input::Yields { ring, yields });
    }

    /// Reports that all members have received this node's vote.
    pub fn told(&self, ring: RingId, vote: bool) {
        self.input(Input::Told { ring, vote });
    }

    /// Reports the nodes that have left, or were found to be off while the ring with this number waits for the witness.
    pub fn powered_off(&self, ring: u64, nodes: Vec<NodeId>) {
        self.input(Input::PoweredOff { ring, nodes });
    }

    /// Whether the witness has accepted this node, and keeps answering. It may vote for other nodes all the same.
    pub fn is_connected(&self) -> bool {
        self.running.is_some() && self.connection.is_up.load(Ordering::Relaxed)
    }

    /// Drops all that is sent and received for some time, as a broken network would.
    pub fn cut(&self, time: Duration) {
        *self.connection.cut_until.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Instant::now() + time);
    }

    /// See [`Client::failures`]. `None` unless the daemon itself connects to a witness.
    pub fn failures(&self) -> Option<u32> {
        self.running.as_ref().map(|_| self.connection.failures.load(Ordering::Relaxed))
    }

    /// The certificates of the latest TLS handshake with the witness, while one is configured.
    pub fn certificates(&self) -> Vec<certificates::SeenCertificate> {
        if self.running.is_some() { self.connection.certificates.all() } else { Vec::new() }
    }

    fn input(&self, input: Input) {
        if let Some((_, mail)) = &self.running {
            mail.send(DeviceEvent::Input(input));
        }
    }

    fn start(
        &mut self,
        settings: Settings,
        device: membership_conf::Device,
    ) -> io::Result<mailbox::Sender> {
        // The thread of an earlier device may not have ended yet.
        self.connection = Arc::default();
        let connection = Arc::clone(&self.connection);
        let vote = self.vote.clone();
        let credentials = self.credentials.clone();

        let (mail, inbox) = mailbox::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || {
            let driver = Driver {
                machine: Client::new(settings),
                clock: Clock::start(),
                device,
                vote,
                credentials,
                connection,
                stream: None,
                lingering: None,
                opening: None,
                checking: None,
            };
            runtime.block_on(driver.run(inbox));
        };
        thread::Builder::new().name("qdevice".to_owned()).spawn(run)?;
        Ok(mail)
    }
}

fn settings(config: &Config, device: &membership_conf::Device, me: NodeId) -> Settings {
    Settings {
        cluster: config.totem.cluster_name.clone(),
        me,
        nodes: config.nodes.iter().map(|node| node.id).collect(),
        algorithm: device.algorithm,
        tie_breaker: device.tie_breaker,
        keep_active: device.keep_active,
        tls: device.tls,
        heartbeat: device.heartbeat(),
        connect_timeout: device.connect_timeout,
        checks: device.heuristics.as_ref().map(|h| Checks {
            timeout: h.timeout,
            sync_timeout: h.sync_timeout,
            interval: h.interval,
        }),
    }
}

struct Driver {
    machine: Client,
    clock: Clock,
    device: membership_conf::Device,
    vote: Vote,
    credentials: PathBuf,
    connection: Arc<Connection>,
    stream: Option<Stream>,
    /// A connection that was given up during a cut, and is closed after it.
    lingering: Option<Stream>,
    /// The task that connects or performs the TLS handshake.
    opening: Option<JoinHandle<anyhow::Result<Stream>>>,
    checking: Option<JoinHandle<bool>>,
}

/// The result of a task; pending without one, or if it was cancelled.
async fn done<T>(task: &mut Option<JoinHandle<T>>) -> T {
    if let Some(running) = task {
        let result = running.await;
        *task = None;
        if let Ok(result) = result {
            return result;
        }
    }
    std::future::pending().await
}

async fn read(stream: &mut Option<Stream>, buffer: &mut [u8]) -> io::Result<usize> {
    match stream {
        Some(stream) => stream.read(buffer).await,
        None => std::future::pending().await,
    }
}

impl Driver {
    async fn run(mut self, mut inbox: mailbox::Receiver) {
        let mut tool_requests = tools::listen(Path::new(SOCKET)).unwrap_or_else(|error| {
            tracing::warn!(SOCKET, %error, "corosync-qdevice-tool will not work");
            mpsc::channel(1).1
        });
        let mut buffer = [0; READ];
        loop {
            self.connection.is_up.store(self.machine.status().connected, Ordering::Relaxed);
            self.connection.failures.store(self.machine.failures(), Ordering::Relaxed);

            let timeout = self.machine.poll_timeout();
            let input = tokio::select! {
                mail = inbox.recv() => Some(match mail {
                    Some(DeviceEvent::Input(input)) => input,
                    Some(DeviceEvent::Replace(new)) => {
                        let (settings, device) = *new;
                        self.device = device;
                        self.connection.certificates.forget();
                        // Abort a run of heuristics that are no longer configured.
                        if let Some(checks) = self.checking.take() {
                            checks.abort();
                        }
                        Input::Replaced(Box::new(settings))
                    }
                    None => return,
                }),
                Some(tool_request) = tool_requests.recv() => {
                    self.answer(tool_request);
                    None
                }
                read = read(&mut self.stream, &mut buffer) => Some(match read {
                    Ok(0) => self.closed("the witness closed the connection".to_owned()),
                    Ok(count) => Input::Received(buffer[..count].to_vec()),
                    Err(error) => self.closed(error.to_string()),
                }),
                stream = done(&mut self.opening) => Some(match stream {
                    Ok(stream) => {
                        let secured = matches!(stream, Stream::Secured(_));
                        self.stream = Some(stream);
                        if secured { Input::Secured } else { Input::Connected }
                    }
                    Err(error) => Input::Closed(format!("{error:#}")),
                }),
                passed = done(&mut self.checking) => Some(Input::Checked(passed)),
                () = self.clock.wait(timeout) => None,
            };
            let is_dropped =
                |input: &Input| matches!(input, Input::Received(_)) && self.connection.is_cut();
            if let Some(input) = input.filter(|input| !is_dropped(input)) {
                self.machine.handle(self.clock.now(), input);
                self.execute_effects().await;
            }
            let now = self.clock.now();
            if self.machine.poll_timeout().is_some_and(|at| at <= now) {
                self.machine.handle_timeout(now);
                self.execute_effects().await;
            }
        }
    }

    fn answer(&self, tool_request: ToolRequest) {
        let (status, now) = (self.machine.status(), self.clock.now());
        let reply = match tool_request.command.as_str() {
            "status" => {
                let settings = self.machine.settings();
                Ok(show::node(settings, &self.device, &status, now, tool_request.verbose))
            }
            "shutdown" => {
                Err("the quorum device is part of the cluster daemon and stops with it; to run without the \
                    device, remove it from corosync.conf"
                    .to_owned())
            }
            other => Err(format!("unknown command '{other}'")),
        };
        // The tool may have disconnected.
        let _ = tool_request.answer.send(reply);
    }

    fn closed(&mut self, reason: String) -> Input {
        self.stream = None;
        Input::Closed(reason)
    }

    async fn execute_effects(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            match effect {
                Effect::Send(_) if self.connection.is_cut() => {}
                // The witness must find out by its own timer, as it would if the cable were pulled.
                Effect::Close if self.connection.is_cut() => {
                    self.lingering = self.lingering.take().or(self.stream.take());
                    self.stream = None;
                }
                Effect::Connect => {
                    self.lingering.take_if(|_| !self.connection.is_cut());
                    self.opening = Some(tokio::spawn(connect(self.device.clone())));
                }
                Effect::StartTls => {
                    let host = self.device.host.clone();
                    let stream = self.stream.take();
                    let credentials = self.credentials.clone();
                    let seen = self.connection.certificates.clone();
                    self.opening =
                        stream.map(|stream| tokio::spawn(secure(stream, host, credentials, seen)));
                }
                Effect::Send(bytes) => self.send(&bytes).await,
                Effect::Close => {
                    self.stream = None;
                    if let Some(task) = self.opening.take() {
                        task.abort();
                    }
                }
                Effect::Vote { ring, vote } => (self.vote)(ring, Verdict::Vote(vote)),
                Effect::WasLast { ring } => {
                    tracing::info!(
                        "the witness confirms that this node was the last one with quorum"
                    );
                    (self.vote)(ring, Verdict::WasLast);
                }
                Effect::Check(limit) => {
                    let commands = self.device.heuristics.as_ref().map(|h| h.commands.clone());
                    let checks = checks::run(commands.unwrap_or_default(), limit);
                    if let Some(task) = self.checking.replace(tokio::spawn(checks)) {
                        task.abort();
                    }
                }
                Effect::Notice(notice) => self.log(&notice),
            }
        }
    }

    async fn send(&mut self, bytes: &[u8]) {
        let Some(stream) = &mut self.stream else { return };
        let sent = tokio::time::timeout(SEND_TIMEOUT, stream.write_all(bytes)).await;
        let error = match sent {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "sending to the witness timed out".to_owned(),
        };
        let input = self.closed(error);
        self.machine.handle(self.clock.now(), input);
    }

    fn log(&self, notice: &Notice) {
        let host = &self.device.host;
        match notice {
            Notice::Lost(_) => tracing::warn!(host, "{notice}"),
            _ => tracing::info!(host, "{notice}"),
        }
    }
}

/// Connects to the first address that answers.
async fn connect(device: membership_conf::Device) -> anyhow::Result<Stream> {
    let fits = |address: &SocketAddr| match device.ip_version {
        Some(4) => address.is_ipv4(),
        Some(_) => address.is_ipv6(),
        None => true,
    };
    if device.tls != Tls::Off {
        // Export before connecting so that the witness does not have to wait. If this exceeds the connect
        // timeout, the next attempt resumes here. Certificate errors are reported at the TLS handshake, where
        // they matter.
        static TURN: Semaphore = Semaphore::const_new(1);
        let turn = TURN.acquire().await;
        let export = move || {
            let _turn = turn;
            if let Err(error) = certificates::export(certificates::NODE) {
                tracing::warn!("cannot export the certificates for the quorum device: {error:#}");
            }
        };
        let _ = tokio::task::spawn_blocking(export).await;
    }
    let found = tokio::net::lookup_host((device.host.as_str(), device.port)).await?;
    let mut last = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name does not resolve to a usable \
        address",
    );
    for address in found.filter(fits) {
        match open(address).await {
            Ok(stream) => return Ok(Stream::Plain(stream)),
            Err(error) => last = error,
        }
    }
    Err(last.into())
}

async fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    prioritize((&socket).into());
    socket.bind(common_net::source_for(address))?;

    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Starts TLS. The certificates are reread each time because they may have been renewed.
async fn secure(
    stream: Stream,
    host: String,
    credentials: PathBuf,
    seen: certificates::Seen,
) -> anyhow::Result<Stream> {
    let Stream::Plain(stream) = stream else { bail!("TLS has already started") };
    let config =
        tokio::task::spawn_blocking(|| certificates::of_node(host, credentials, seen)).await??;
    // The verifier checks the witness's name, regardless of this address.
    let name = ServerName::IpAddress(stream.peer_addr()?.ip().into());
    let secured = TlsConnector::from(config).connect(name, stream).await?;
    Ok(Stream::Secured(Box::new(secured.into())))
}
