//! Transfers the cluster configuration and key to a new node over one connection to a member, authenticated
//! by a token that the operator copies between them.
//!
//! The token contains a random secret and the member's address. Both sides prove knowledge of the secret and
//! derive forward-secret keys (Noise, pattern NNpsk0), so a token left in a terminal's history reveals
//! nothing. It is valid only while the member is listening: for one node, or for all nodes of a new cluster.

use std::fmt;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use snow::{Builder, HandshakeState, TransportState};

use crate::files::random;
use crate::host::Host;

const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";
/// Both sides must use the same protocol version.
const PROLOGUE: &[u8] = b"systole cluster join 2";
/// First byte that the member sends on an accepted connection.
const ACCEPTED: u8 = b'+';
/// Maximum Noise message size, and the overhead per message.
const FRAME_MAX: usize = 65_535;
const OVERHEAD: usize = 16;
/// Maximum size of the configuration plus key.
const MESSAGE_MAX: usize = 1 << 20;
/// Timeout for an unauthenticated peer to complete the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Response timeout after authentication; covers the cluster's configuration change.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum concurrent unauthenticated connections, in total and per address; excess ones are closed.
const UNAUTHENTICATED_MAX: usize = 16;
const PER_ADDRESS_MAX: usize = 2;
/// How long a new node retries connecting, and the retry interval.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of nodes queued for their files; excess ones are disconnected and can retry.
const QUEUED_NODES_MAX: usize = 16;

/// The join token that the operator enters on the new node.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    secret: [u8; 32],
    member: SocketAddr,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", hex::encode(self.secret), self.member)
    }
}

impl FromStr for Token {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Token> {
        let wrong = "invalid token: use the one printed by `systole cluster setup`, `systole cluster \
            node add` or `systole quorum device setup`";
        let (digits, member) = text.trim().split_once('@').context(wrong)?;
        let mut secret = [0; 32];
        hex::decode_to_slice(digits, &mut secret).ok().context(wrong)?;
        Ok(Token { secret, member: member.parse().context(wrong)? })
    }
}

/// The payload that the member sends to the new node.
#[derive(Serialize, Deserialize)]
pub struct Grant {
    /// The new node's name.
    pub name: String,
    /// The text of `corosync.conf`; `None` for a remote node.
    pub conf: Option<String>,
    /// Contents of the key file, if any: the cluster key or the remote node key.
    pub key: Option<Vec<u8>>,
}

/// A connection with one deadline for the whole handshake: a per-read timeout would let an unauthenticated
/// peer trickle bytes indefinitely.
struct DeadlineStream {
    stream: TcpStream,
    until: Option<Instant>,
}

impl DeadlineStream {
    fn new(stream: TcpStream, time: Duration) -> std::io::Result<DeadlineStream> {
        stream.set_read_timeout(Some(time))?;
        stream.set_write_timeout(Some(time))?;
        Ok(DeadlineStream { stream, until: Some(Instant::now() + time) })
    }

    /// Switches from the handshake deadline to a per-read timeout, once the peer is authenticated.
    fn trust(&mut self, time: Duration) -> std::io::Result<()> {
        self.until = None;
        self.stream.set_read_timeout(Some(time))
    }
}

impl Read for DeadlineStream {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if let Some(until) = self.until {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(std::io::ErrorKind::TimedOut.into());
            }
            self.stream.set_read_timeout(Some(left))?;
        }
        self.stream.read(buffer)
    }
}

/// An encrypted connection, mutually authenticated by the token.
pub struct Channel {
    stream: DeadlineStream,
    noise: TransportState,
}

fn not_invited(member: std::net::SocketAddr, error: std::io::Error) -> anyhow::Error {
    let firewall = format!("a firewall blocks TCP port {}", member.port());
    let causes = match error.kind() {
        std::io::ErrorKind::ConnectionRefused => {
            format!("it may have expired or been used, or {firewall}")
        }
        _ => format!("{firewall}, or that host is unreachable"),
    };
    anyhow::Error::new(error).context(format!(
        "no invitation at {member}: {causes}; rerun the command that printed the token"
    ))
}

impl Channel {
    /// Connects to the member specified in the token.
    pub fn connect(token: &Token) -> anyhow::Result<Channel> {
        let until = Instant::now() + CONNECT_TIMEOUT;
        let mut stream = loop {
            let stream = TcpStream::connect_timeout(&token.member, HANDSHAKE_TIMEOUT)
                .map_err(|error| not_invited(token.member, error))?;
            let mut stream = DeadlineStream::new(stream, RESPONSE_TIMEOUT)?;
            match stream.read_exact(&mut [0]) {
                Ok(()) => break stream,
                Err(error) if Instant::now() > until => {
                    return Err(error).context("the member is busy with other connections");
                }
                Err(_) => std::thread::sleep(CONNECT_RETRY_INTERVAL),
            }
        };
        let mut noise = builder(&token.secret)?.build_initiator()?;
        send_handshake(&mut stream, &mut noise)?;
        let refused = "the member did not accept the token; check that it is complete";
        receive_handshake(&mut stream, &mut noise).context(refused)?;
        let mut channel = Channel { stream, noise: noise.into_transport_mode()? };
        channel.stream.trust(RESPONSE_TIMEOUT)?;
        // A replay of the first handshake message cannot be followed by this one.
        channel.send(&Host::here())?;
        Ok(channel)
    }

    fn accept(stream: TcpStream, secret: &[u8; 32]) -> anyhow::Result<(Channel, Host)> {
        let mut stream = DeadlineStream::new(stream, HANDSHAKE_TIMEOUT)?;
        stream.stream.write_all(&[ACCEPTED])?;
        let mut noise = builder(secret)?.build_responder()?;
        receive_handshake(&mut stream, &mut noise)?;
        send_handshake(&mut stream, &mut noise)?;
        let mut channel = Channel { stream, noise: noise.into_transport_mode()? };
        let host = channel.receive()?;
        channel.stream.trust(RESPONSE_TIMEOUT)?;
        Ok((channel, host))
    }

    /// Sends a value, in as many frames as it needs.
    pub fn send(&mut self, value: &impl Serialize) -> anyhow::Result<()> {
        let bytes = serde_json::to_vec(value)?;
        ensure!(
            bytes.len() <= MESSAGE_MAX,
            "message of {} bytes is too large to send",
            bytes.len()
        );
        let length = u32::try_from(bytes.len())?.to_be_bytes();
        for part in [&length[..], &bytes].concat().chunks(FRAME_MAX - OVERHEAD) {
            let mut frame = vec![0; FRAME_MAX];
            let size = self.noise.write_message(part, &mut frame)?;
            write_frame(&mut self.stream, &frame[..size])?;
        }
        Ok(())
    }

    pub fn receive<T: DeserializeOwned>(&mut self) -> anyhow::Result<T> {
        let mut bytes = Vec::new();
        loop {
            let frame = read_frame(&mut self.stream)?;
            let mut part = vec![0; FRAME_MAX];
            let size = self.noise.read_message(&frame, &mut part)?;
            bytes.extend_from_slice(&part[..size]);
            let Some((length, content)) = bytes.split_first_chunk() else { continue };
            let length = u32::from_be_bytes(*length) as usize;
            ensure!(length <= MESSAGE_MAX && content.len() <= length, "invalid message length");
            if content.len() == length {
                return Ok(serde_json::from_slice(content)?);
            }
        }
    }
}

fn builder(secret: &[u8; 32]) -> anyhow::Result<Builder<'_>> {
    Ok(Builder::new(PATTERN.parse()?).prologue(PROLOGUE)?.psk(0, secret)?)
}

/// Sends the next message of the handshake.
fn send_handshake(stream: &mut DeadlineStream, noise: &mut HandshakeState) -> anyhow::Result<()> {
    let mut frame = [0; 256];
    let size = noise.write_message(&[], &mut frame)?;
    write_frame(stream, &frame[..size])
}

/// Receives the next message of the handshake.
fn receive_handshake(
    stream: &mut DeadlineStream,
    noise: &mut HandshakeState,
) -> anyhow::Result<()> {
    let frame = read_frame(stream)?;
    noise.read_message(&frame, &mut vec![0; FRAME_MAX])?;
    Ok(())
}

fn write_frame(stream: &mut DeadlineStream, frame: &[u8]) -> anyhow::Result<()> {
    let length = u16::try_from(frame.len())?.to_be_bytes();
    Ok(stream.stream.write_all(&[&length[..], frame].concat())?)
}

fn read_frame(stream: &mut DeadlineStream) -> anyhow::Result<Vec<u8>> {
    let mut length = [0; 2];
    match stream.read_exact(&mut length) {
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
            anyhow::bail!("the other host has closed the connection")
        }
        result => result?,
    }
    let mut frame = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

/// An open invitation; closed on drop.
pub struct Invitation {
    pub token: Token,
    guests: Receiver<(Channel, Host)>,
    over: Arc<AtomicBool>,
    is_used: Arc<AtomicBool>,
}

/// How many nodes may use a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TokenUses {
    One,
    Many,
}

impl Invitation {
    /// Listens for new nodes at this address; port 0 lets the system choose.
    pub fn open(at: SocketAddr, expected: TokenUses) -> anyhow::Result<Invitation> {
        let listener = TcpListener::bind(at)
            .with_context(|| format!("cannot listen at {at}; choose another port with --port"))?;
        let secret = random()?;
        let token = Token { secret, member: listener.local_addr()? };
        let (sender, guests) = sync_channel(QUEUED_NODES_MAX);
        let over = Arc::new(AtomicBool::new(false));
        let ended = Arc::clone(&over);
        let is_used = Arc::new(AtomicBool::new(false));
        let used = Arc::clone(&is_used);
        std::thread::Builder::new()
            .name("invitation".into())
            .spawn(move || listen(&listener, secret, expected, &sender, &ended, &used))?;
        Ok(Invitation { token, guests, over, is_used })
    }

    /// Lets the token be used once more, after its node has failed to join.
    pub fn renew(&self) {
        self.is_used.store(false, Ordering::Release);
    }

    /// Waits for a new node.
    pub fn wait(&self, until: Instant) -> Option<(Channel, Host)> {
        self.guests.recv_timeout(until.saturating_duration_since(Instant::now())).ok()
    }
}

impl Drop for Invitation {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Release);
        // Wake the accept thread so that it sees the flag.
        let _ = TcpStream::connect_timeout(&self.token.member, HANDSHAKE_TIMEOUT);
    }
}

/// Addresses of connected peers that have not authenticated yet.
#[derive(Default)]
struct UnauthenticatedPeers(Mutex<Vec<IpAddr>>);

impl UnauthenticatedPeers {
    /// Whether another connection may be accepted. The per-address limit keeps one host from taking all
    /// slots.
    fn admit(&self, from: IpAddr) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let alike = all.iter().filter(|other| **other == from).count();
        let has_room = all.len() < UNAUTHENTICATED_MAX && alike < PER_ADDRESS_MAX;
        all.extend(has_room.then_some(from));
        has_room
    }

    fn dismiss(&self, from: IpAddr) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = all.iter().position(|other| *other == from) {
            all.swap_remove(at);
        }
    }
}

/// Accepts connections and forwards the authenticated ones.
fn listen(
    listener: &TcpListener,
    secret: [u8; 32],
    expected: TokenUses,
    guests: &SyncSender<(Channel, Host)>,
    over: &AtomicBool,
    is_used: &Arc<AtomicBool>,
) {
    let unauthenticated = Arc::new(UnauthenticatedPeers::default());
    for stream in listener.incoming() {
        if over.load(Ordering::Acquire) {
            return;
        }
        let Ok(stream) = stream else { continue };
        let Ok(from) = stream.peer_addr().map(|from| from.ip()) else { continue };
        if is_used.load(Ordering::Acquire) || !unauthenticated.admit(from) {
            continue;
        }
        let guests = guests.clone();
        let is_used = Arc::clone(is_used);
        let unauthenticated = Arc::clone(&unauthenticated);
        std::thread::spawn(move || {
            // A single-node token is consumed by the first peer that authenticates.
            if let Ok(guest) = Channel::accept(stream, &secret)
                && (expected == TokenUses::Many || !is_used.swap(true, Ordering::AcqRel))
            {
                // If the receiver is gone or the queue is full, the connection is closed.
                let _ = guests.try_send(guest);
            }
            unauthenticated.dismiss(from);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open() -> Invitation {
        Invitation::open("127.0.0.1:0".parse().unwrap(), TokenUses::One).unwrap()
    }

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(20)
    }

    #[test]
    fn a_used_token_works_again_only_after_a_renewal() {
        let invitation = open();
        let _first = Channel::connect(&invitation.token).unwrap();
        assert!(invitation.wait(soon()).is_some());
        assert!(Channel::connect(&invitation.token).is_err());

        invitation.renew();
        let _second = Channel::connect(&invitation.token).unwrap();
        assert!(invitation.wait(soon()).is_some());
    }

    #[test]
    fn valid_token_receives_the_grant() {
        let invitation = open();
        let token: Token = format!(" {}\n", invitation.token).parse().unwrap();
        let large = "x".repeat(200_000);
        let guest = std::thread::spawn(move || {
            let mut channel = Channel::connect(&token).unwrap();
            let grant: Grant = channel.receive().unwrap();
            channel.send(&grant.conf.unwrap().len()).unwrap();
            grant.key
        });
        let (mut channel, host) = invitation.wait(soon()).unwrap();
        assert_eq!(host, Host::here());
        let grant = Grant { name: "n".into(), conf: Some(large), key: Some(vec![1, 2, 3]) };
        channel.send(&grant).unwrap();
        assert_eq!(channel.receive::<usize>().unwrap(), 200_000);
        assert_eq!(guest.join().unwrap(), Some(vec![1, 2, 3]));
    }

    #[test]
    fn wrong_token_is_rejected_without_side_effects() {
        let invitation = open();
        let mut wrong = invitation.token.clone();
        wrong.secret[0] ^= 1;
        let error = Channel::connect(&wrong).err().unwrap();
        assert!(error.to_string().contains("did not accept the token"), "{error}");
        let mut stranger = TcpStream::connect(invitation.token.member).unwrap();
        stranger.write_all(&[0, 3, 1, 2, 3]).unwrap();
        assert!(invitation.wait(Instant::now()).is_none());
        let token = invitation.token.clone();
        let guest = std::thread::spawn(move || Channel::connect(&token).is_ok());
        assert!(invitation.wait(soon()).is_some() && guest.join().unwrap());
        for text in ["", "abc@127.0.0.1:1", &"é".repeat(32), &"0".repeat(64)] {
            assert!(text.parse::<Token>().is_err(), "{text}");
        }
    }

    #[test]
    fn idle_unauthenticated_peers_do_not_block_a_join() {
        let [one, other]: [IpAddr; 2] = ["192.0.2.1", "192.0.2.2"].map(|ip| ip.parse().unwrap());
        let unauthenticated = UnauthenticatedPeers::default();
        assert_eq!(
            [one, one, one, other].map(|ip| unauthenticated.admit(ip)),
            [true, true, false, true]
        );
        unauthenticated.dismiss(one);
        assert!(unauthenticated.admit(one));

        let invitation = open();
        let connect = || TcpStream::connect(invitation.token.member).unwrap();
        let silent: Vec<TcpStream> = (0..=PER_ADDRESS_MAX).map(|_| connect()).collect();
        let heard = silent.iter().map(|mut stream| stream.read_exact(&mut [0]).is_ok());
        assert_eq!(heard.filter(|heard| *heard).count(), PER_ADDRESS_MAX);
        let token = invitation.token.clone();
        let guest = std::thread::spawn(move || Channel::connect(&token).is_ok());
        drop(silent);
        assert!(invitation.wait(soon()).is_some() && guest.join().unwrap());
    }

    #[test]
    fn trickled_bytes_do_not_extend_handshake_deadline() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stranger = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut stream =
            DeadlineStream::new(listener.accept().unwrap().0, HANDSHAKE_TIMEOUT).unwrap();
        stranger.write_all(&[0, 9, 1]).unwrap();
        assert_eq!(stream.read(&mut [0; 2]).unwrap(), 2);
        // The deadline has passed, although data is still available.
        stream.until = Some(Instant::now());
        assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::TimedOut);
        stream.trust(HANDSHAKE_TIMEOUT).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 1);
    }

    #[test]
    fn token_is_single_use_except_for_cluster_setup() {
        for (expected, good_for) in [(TokenUses::One, 1), (TokenUses::Many, 2)] {
            let invitation = Invitation::open("127.0.0.1:0".parse().unwrap(), expected).unwrap();
            let mut came = 0;
            for _ in 0..2 {
                let token = invitation.token.clone();
                let guest = std::thread::spawn(move || Channel::connect(&token).is_ok());
                came += usize::from(invitation.wait(soon()).is_some());
                guest.join().unwrap();
            }
            assert_eq!(came, good_for);
        }
    }

    #[test]
    fn closed_invitation_rejects_connections() {
        let invitation = open();
        let token = invitation.token.clone();
        drop(invitation);
        // The listener closes once its thread sees the flag.
        let end = soon();
        while TcpStream::connect(token.member).is_ok() {
            assert!(Instant::now() < end, "it still listens");
        }
        let error = Channel::connect(&token).err().unwrap();
        assert!(error.to_string().contains("may have expired"), "{error}");
    }
}
