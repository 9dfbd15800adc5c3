//! One UDP socket per link, with batched system calls.
//!
//! Equal-sized datagrams to one node pass through the kernel as a single packet, called a train here (UDP GSO
//! and GRO). This makes large messages cheap. If the kernel or the device rejects a train, its datagrams are
//! sent individually.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::ptr;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use membership_base::NodeId;
use socket2::{Domain, Protocol, SockAddr, SockRef, Socket, Type};

/// Packets per system call when sending.
const BATCH: usize = 64;
/// Packets per system call when receiving; each may be a train of datagrams.
const BATCH_IN: usize = 16;
/// Maximum UDP packet size.
const PACKET_MAX: usize = 65_535;
/// Maximum datagrams and bytes per train.
const SEGMENT_BATCH_MAX: usize = 60;
const TRAIN_BYTES: usize = 64_000;
/// Smaller datagrams are sent singly. Their path may drop large packets, and a virtual network sees a train as one.
const TRAIN_DATAGRAM_MIN: usize = 1400;
/// Flush once this many datagrams are queued for one node; at the usual size they fill a train.
const FULL: usize = 44;
const BUFFER_BYTES: usize = 8 << 20;
/// How long to wait when the send buffer is full.
const WAIT_MS: i32 = 2;
/// `TC_PRIO_INTERACTIVE`: the first band of `pfifo_fast`, `prio` and `fq`, and the highest priority that needs no
/// privilege.
const PRIORITY: u32 = 6;
/// Headers of IPv4 and UDP, and of IPv6 and UDP.
const HEADERS_V4: usize = 28;
const HEADERS_V6: usize = 48;

/// IP and UDP header overhead.
pub(crate) fn headers(v6: bool) -> usize {
    if v6 { HEADERS_V6 } else { HEADERS_V4 }
}

pub(crate) struct LinkSocket {
    pub(crate) link: u8,
    socket: Socket,
    is_v6: bool,
    buffers: Vec<Vec<u8>>,
    /// The send queue, and how many of its datagrams go to the same node as the first.
    queue: Vec<Outgoing>,
    to_first: usize,
    /// Whether trains of datagrams can be sent; false once a device could not segment one.
    trains: AtomicBool,
}

pub(crate) struct Outgoing {
    pub(crate) node: NodeId,
    pub(crate) to: SockAddr,
    pub(crate) bytes: Bytes,
}

/// Datagrams that have arrived together; all but the last one are of the same size.
pub(crate) struct SegmentBatch<'a> {
    bytes: &'a [u8],
    size: usize,
}

impl SegmentBatch<'_> {
    pub(crate) fn first(&self) -> &[u8] {
        self.bytes.get(..self.size).unwrap_or(self.bytes)
    }

    /// Copies of the datagrams, which share one allocation.
    pub(crate) fn datagrams(&self) -> impl Iterator<Item = BytesMut> + use<> {
        let (mut rest, size) = (BytesMut::from(self.bytes), self.size);
        std::iter::from_fn(move || match rest.len() {
            0 => None,
            left if left <= size => Some(std::mem::take(&mut rest)),
            _ => Some(rest.split_to(size)),
        })
    }
}

/// A buffer for one control message, aligned as the kernel requires.
#[repr(C, align(8))]
#[derive(Clone, Copy)]
struct Control([u8; 64]);

impl LinkSocket {
    /// Binds to the local address of a link.
    pub(crate) fn bind(link: u8, local: SocketAddr) -> io::Result<LinkSocket> {
        LinkSocket::bind_socket(udp_socket(local)?, link, local)
    }

    /// Like [`LinkSocket::bind`], but accepts an address that this host does not have yet. The link is down until
    /// the address appears, as if it had been removed later.
    pub(crate) fn bind_early(link: u8, local: SocketAddr) -> io::Result<LinkSocket> {
        match LinkSocket::bind(link, local) {
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
            result => return result,
        }
        tracing::warn!(
            "link {link} is down until this host has the address {}: check its interface, and ring{link}_addr in \
             corosync.conf",
            local.ip()
        );

        let socket = udp_socket(local)?;
        match local {
            SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
            SocketAddr::V6(_) => socket.set_freebind_v6(true)?,
        }
        LinkSocket::bind_socket(socket, link, local)
    }

    fn bind_socket(socket: Socket, link: u8, local: SocketAddr) -> io::Result<LinkSocket> {
        socket.set_nonblocking(true)?;
        if local.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        grow_buffers(&socket);
        socket.bind(&local.into())?;
        enable_gro(&socket);
        let buffers = (0..BATCH_IN).map(|_| vec![0; PACKET_MAX]).collect();
        let (is_v6, trains) = (local.is_ipv6(), AtomicBool::new(true));
        Ok(LinkSocket { link, socket, is_v6, buffers, queue: Vec::new(), to_first: 0, trains })
    }

    /// Marks the packets with `dscp` for the network, and puts them first in this host's transmit queues.
    pub(crate) fn prioritize(&self, dscp: u8) {
        let class = u32::from(dscp) << 2;
        let marked = if self.is_v6 {
            self.socket.set_tclass_v6(class)
        } else {
            self.socket.set_tos_v4(class)
        };
        if let Err(error) = marked {
            tracing::warn!("link {}: cannot apply ip_dscp: {error}", self.link);
        }

        // Setting the TOS also resets the priority, so the order matters.
        if let Err(error) = self.socket.set_priority(PRIORITY) {
            tracing::warn!(
                "link {}: cannot raise the priority of packets: {error}; other traffic may delay them",
                self.link
            );
        }
    }

    pub(crate) fn fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// The receive buffer size granted by the kernel.
    pub(crate) fn receive_buffer(&self) -> usize {
        self.socket.recv_buffer_size().unwrap_or(0)
    }

    /// Reads at most one batch; true if there may be more.
    pub(crate) fn receive(
        &mut self,
        mut each: impl FnMut(&SocketAddr, SegmentBatch<'_>),
    ) -> io::Result<bool> {
        // SAFETY: all-zero is a valid value of these plain C structures.
        let mut names: [libc::sockaddr_storage; BATCH_IN] = unsafe { std::mem::zeroed() };
        // SAFETY: as above.
        let mut headers: [libc::mmsghdr; BATCH_IN] = unsafe { std::mem::zeroed() };
        let mut controls = [Control([0; 64]); BATCH_IN];
        let mut parts: Vec<libc::iovec> = self
            .buffers
            .iter_mut()
            .map(|b| libc::iovec { iov_base: b.as_mut_ptr().cast(), iov_len: b.len() })
            .collect();
        for (at, header) in headers.iter_mut().enumerate() {
            header.msg_hdr.msg_name = ptr::from_mut(&mut names[at]).cast();
            header.msg_hdr.msg_namelen = NAME_LEN;
            header.msg_hdr.msg_iov = &raw mut parts[at];
            header.msg_hdr.msg_iovlen = 1;
            header.msg_hdr.msg_control = ptr::from_mut(&mut controls[at]).cast();
            header.msg_hdr.msg_controllen = size_of::<Control>();
        }
        // SAFETY: the headers point into `names`, `controls`, `parts` and `self.buffers`, which outlive the
        // call, and their lengths are correct.
        let count = unsafe {
            libc::recvmmsg(
                self.socket.as_raw_fd(),
                headers.as_mut_ptr(),
                BATCH_IN as libc::c_uint,
                libc::MSG_DONTWAIT,
                ptr::null_mut(),
            )
        };
        if count < 0 {
            let error = io::Error::last_os_error();
            return match error.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted => Ok(false),
                _ => Err(error),
            };
        }
        let count = usize::try_from(count).unwrap_or(0);
        for at in 0..count {
            let header = &headers[at];
            let whole = header.msg_hdr.msg_flags & libc::MSG_TRUNC == 0;
            let len = usize::try_from(header.msg_len).unwrap_or(0).min(self.buffers[at].len());
            // SAFETY: the kernel wrote the sender's address of this length into `names[at]`.
            let from = unsafe {
                let storage = ptr::from_ref(&names[at]).cast();
                SockAddr::new(ptr::read(storage), header.msg_hdr.msg_namelen)
            };
            let Some(from) = from.as_socket().filter(|_| whole && len > 0) else { continue };
            let size = gro_segment_size(&header.msg_hdr).unwrap_or(len);
            each(&from, SegmentBatch { bytes: &self.buffers[at][..len], size });
        }
        Ok(count == BATCH_IN)
    }

    /// Queues a datagram until [`LinkSocket::flush`] or until a train is full, so that receivers can start
    /// while the sender prepares the rest.
    pub(crate) fn push(&mut self, outgoing: Outgoing) {
        let is_first = self.queue.first().is_none_or(|first| first.node == outgoing.node);
        if is_first && self.to_first == FULL {
            self.flush();
        }
        self.to_first += usize::from(is_first);
        self.queue.push(outgoing);
    }

    /// Sends all queued datagrams.
    pub(crate) fn flush(&mut self) {
        if self.queue.is_empty() {
            return;
        }
        let mut queue = std::mem::take(&mut self.queue);
        self.send(&mut queue);
        queue.clear();
        (self.queue, self.to_first) = (queue, 0);
    }

    /// Sends all datagrams, in order for each node. Those that the kernel refuses are dropped: the
    /// ring retransmits what is needed.
    fn send(&self, queue: &mut [Outgoing]) {
        queue.sort_by_key(|o| o.node);
        let mut rest: &[Outgoing] = queue;
        let mut trains = self.trains.load(Ordering::Relaxed);
        let mut waited = false;
        while !rest.is_empty() {
            let lengths = segment_batch_lengths(rest, trains);
            match self.send_some(rest, &lengths) {
                Ok(sent) => {
                    let datagrams: usize = lengths[..sent.max(1)].iter().sum();
                    rest = &rest[datagrams..];
                    waited = false;
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock && !waited => {
                    waited = true;
                    self.wait_writable();
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if lengths[0] > 1 && passes_one_by_one(&e) => {
                    trains = false;
                    // A route's MTU may grow again, but a device without segmentation offload stays that way.
                    if e.raw_os_error() == Some(libc::EIO) {
                        self.trains.store(false, Ordering::Relaxed);
                    }
                }
                // The first remaining packet is the one that cannot be sent.
                Err(_) => rest = &rest[lengths[0]..],
            }
        }
    }

    /// Sends a datagram with fragmentation disabled. An oversized one is silently lost.
    pub(crate) fn send_unfragmented(&self, to: &SockAddr, bytes: &[u8]) {
        // The option applies to the whole socket; no other thread uses it meanwhile.
        self.set_fragmented(false);
        let _ = self.socket.send_to(bytes, to);
        self.set_fragmented(true);
    }

    /// Sets whether datagrams above the path MTU are fragmented.
    fn set_fragmented(&self, allowed: bool) {
        let (level, option, value) = match (self.is_v6, allowed) {
            (false, true) => (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_WANT),
            (false, false) => (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_PROBE),
            (true, true) => (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_WANT),
            (true, false) => {
                (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_PROBE)
            }
        };
        // SAFETY: the value is a C int that outlives the call, and its length is correct.
        unsafe {
            libc::setsockopt(
                self.socket.as_raw_fd(),
                level,
                option,
                ptr::from_ref(&value).cast(),
                size_of::<libc::c_int>() as libc::socklen_t,
            );
        }
    }

    /// Sends the first datagrams of `queue` as packets of `lengths` datagrams each; returns how
    /// many packets were sent.
    fn send_some(&self, queue: &[Outgoing], lengths: &[usize]) -> io::Result<usize> {
        let total: usize = lengths.iter().sum();
        let part = |o: &Outgoing| libc::iovec {
            iov_base: o.bytes.as_ptr().cast_mut().cast(),
            iov_len: o.bytes.len(),
        };
        let mut parts: Vec<libc::iovec> = queue[..total].iter().map(part).collect();
        let mut controls = [Control([0; 64]); BATCH];
        // SAFETY: all-zero is a valid value of this plain C structure.
        let mut headers: [libc::mmsghdr; BATCH] = unsafe { std::mem::zeroed() };
        let mut first = 0;
        for (at, length) in lengths.iter().enumerate() {
            let head = &queue[first];
            let header = &mut headers[at].msg_hdr;
            header.msg_name = head.to.as_ptr().cast_mut().cast();
            header.msg_namelen = head.to.len();
            header.msg_iov = &raw mut parts[first];
            header.msg_iovlen = *length;
            if *length > 1 {
                header.msg_control = ptr::from_mut(&mut controls[at]).cast();
                header.msg_controllen = size_of::<Control>();
                put_segment_size(header, head.bytes.len());
            }
            first += length;
        }
        let count = libc::c_uint::try_from(lengths.len()).unwrap_or(0);
        // SAFETY: the headers point into `parts`, `controls` and `queue`, which outlive the call;
        // each has as many parts as its length says; the kernel only reads.
        let sent = unsafe {
            libc::sendmmsg(self.socket.as_raw_fd(), headers.as_mut_ptr(), count, libc::MSG_DONTWAIT)
        };
        if sent < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(usize::try_from(sent).unwrap_or(0))
    }

    fn wait_writable(&self) {
        let mut fd =
            libc::pollfd { fd: self.socket.as_raw_fd(), events: libc::POLLOUT, revents: 0 };
        // SAFETY: one valid structure, and its number is 1.
        unsafe { libc::poll(&raw mut fd, 1, WAIT_MS) };
    }
}

const NAME_LEN: libc::socklen_t = size_of::<libc::sockaddr_storage>() as libc::socklen_t;

fn udp_socket(local: SocketAddr) -> io::Result<Socket> {
    Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))
}

/// Large buffers absorb bursts; without the privilege to force them, the system's limit applies.
fn grow_buffers(socket: &Socket) {
    use nix::sys::socket::{setsockopt, sockopt};
    if setsockopt(socket, sockopt::RcvBufForce, &BUFFER_BYTES).is_err() {
        let _ = SockRef::from(socket).set_recv_buffer_size(BUFFER_BYTES);
    }
    if setsockopt(socket, sockopt::SndBufForce, &BUFFER_BYTES).is_err() {
        let _ = SockRef::from(socket).set_send_buffer_size(BUFFER_BYTES);
    }
}

/// Enables UDP GRO, so that the kernel passes a train as one buffer.
fn enable_gro(socket: &Socket) {
    let on: libc::c_int = 1;
    // SAFETY: the value is a C int that outlives the call, and its length is correct.
    unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_UDP,
            libc::UDP_GRO,
            ptr::from_ref(&on).cast(),
            size_of::<libc::c_int>() as libc::socklen_t,
        );
    }
}

/// Splits the front of the queue into trains: equal-sized datagrams to one node, of which the last may be
/// shorter.
fn segment_batch_lengths(queue: &[Outgoing], trains: bool) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut rest = queue;
    while let Some(head) = rest.first()
        && lengths.len() < BATCH
    {
        let size = head.bytes.len();
        let begins_train = trains && size >= TRAIN_DATAGRAM_MIN;
        let most = if begins_train { (TRAIN_BYTES / size).clamp(1, SEGMENT_BATCH_MAX) } else { 1 };
        let mut length = 1;
        while length < most
            && rest[length - 1].bytes.len() == size
            && rest.get(length).is_some_and(|o| o.node == head.node && o.bytes.len() <= size)
        {
            length += 1;
        }
        lengths.push(length);
        rest = &rest[length..];
    }
    lengths
}

/// Whether the datagrams of a train that was refused can be sent one by one: the device cannot segment
/// (EIO), or they are too large for the route and have to be fragmented, which the kernel does not do with
/// trains (EMSGSIZE, or EINVAL from older ones).
fn passes_one_by_one(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EIO | libc::EMSGSIZE | libc::EINVAL))
}

/// Sets the train's segment size. The header's control buffer must be a [`Control`].
fn put_segment_size(header: &mut libc::msghdr, size: usize) {
    let size = u16::try_from(size).unwrap_or(u16::MAX);
    // SAFETY: the control buffer is 64 bytes and 8-byte aligned, enough for one message with two bytes of
    // data, so `CMSG_FIRSTHDR` is not null and `CMSG_DATA` is in bounds.
    unsafe {
        header.msg_controllen = libc::CMSG_SPACE(2) as usize;
        let message = libc::CMSG_FIRSTHDR(header);
        (*message).cmsg_level = libc::SOL_UDP;
        (*message).cmsg_type = libc::UDP_SEGMENT;
        (*message).cmsg_len = libc::CMSG_LEN(2) as usize;
        ptr::write_unaligned(libc::CMSG_DATA(message).cast(), size);
    }
}

/// The size of the datagrams in a received train, if it is one.
fn gro_segment_size(header: &libc::msghdr) -> Option<usize> {
    // SAFETY: the kernel has filled the control buffer and set its length, so the macros stay in bounds; this
    // message type holds a C int.
    unsafe {
        let mut message = libc::CMSG_FIRSTHDR(header);
        while let Some(found) = message.as_ref() {
            if found.cmsg_level == libc::SOL_UDP && found.cmsg_type == libc::UDP_GRO {
                let size: libc::c_int = ptr::read_unaligned(libc::CMSG_DATA(message).cast());
                return usize::try_from(size).ok().filter(|s| *s > 0);
            }
            message = libc::CMSG_NXTHDR(header, message);
        }
    }
    None
}

/// Bytes written to a local socket that the peer has not read yet, including kernel overhead; 0 if
/// unavailable.
pub fn unread_bytes(socket: BorrowedFd<'_>) -> usize {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the request writes one C int, for which `bytes` has room.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfragmented_send_drops_oversized_datagrams() {
        let local: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let (sender, mut receiver) =
            (LinkSocket::bind(0, local).unwrap(), LinkSocket::bind(0, local).unwrap());
        let to = receiver.socket.local_addr().unwrap();
        // `lo` has an MTU of 65,536 bytes, which exceeds the largest UDP packet.
        for size in [65_508, 1400] {
            sender.send_unfragmented(&to, &vec![7; size]);
        }
        let mut fd = libc::pollfd { fd: receiver.fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: one valid structure.
        assert_eq!(unsafe { libc::poll(&raw mut fd, 1, 10_000) }, 1);
        let mut got = Vec::new();
        receiver.receive(|_, train| got.extend(train.datagrams().map(|d| d.len()))).unwrap();
        assert_eq!(got, [1400]);
    }

    #[test]
    fn packets_go_first_whatever_their_dscp() {
        let link = LinkSocket::bind(0, "127.0.0.1:0".parse().unwrap()).unwrap();
        for dscp in [46, 0, 34] {
            link.prioritize(dscp);
            assert_eq!(link.socket.tos_v4().unwrap(), u32::from(dscp) << 2);
            assert_eq!(link.socket.priority().unwrap(), 6);
        }
    }

    fn outgoing(node: u32, size: usize, fill: u8, to: SocketAddr) -> Outgoing {
        Outgoing { node: NodeId(node), to: to.into(), bytes: vec![fill; size].into() }
    }

    #[test]
    fn trains_are_datagrams_of_one_size_to_one_node() {
        let to: SocketAddr = "127.0.0.1:1".parse().unwrap();
        let queue: Vec<Outgoing> =
            [(1, 1400), (1, 1400), (1, 60), (1, 1400), (2, 1400), (2, 1401), (2, 9), (2, 9)]
                .map(|(node, size)| outgoing(node, size, 0, to))
                .into();
        assert_eq!(segment_batch_lengths(&queue, true), [3, 1, 1, 2, 1]);
        assert_eq!(segment_batch_lengths(&queue, false), [1; 8]);
        let many: Vec<Outgoing> = (0..100).map(|_| outgoing(1, 1400, 0, to)).collect();
        assert_eq!(segment_batch_lengths(&many, true), [45, 45, 10]);
        let pieces: Vec<Outgoing> = (0..3).map(|_| outgoing(1, 500, 0, to)).collect();
        assert_eq!(segment_batch_lengths(&pieces, true), [1; 3]);
    }

    #[test]
    fn full_train_is_sent_before_flush() {
        let local: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let mut sender = LinkSocket::bind(0, local).unwrap();
        let mut receivers = [(); 2].map(|()| LinkSocket::bind(0, local).unwrap());
        let places =
            [0, 1].map(|at| receivers[at].socket.local_addr().unwrap().as_socket().unwrap());
        for _ in 0..=FULL {
            (1..).zip(places).for_each(|(node, to)| sender.push(outgoing(node, 1400, 0, to)));
        }
        for expected in [FULL, 1] {
            for receiver in &mut receivers {
                let mut got = 0;
                while got < expected {
                    let mut fd =
                        libc::pollfd { fd: receiver.fd(), events: libc::POLLIN, revents: 0 };
                    // SAFETY: one valid structure.
                    assert_eq!(unsafe { libc::poll(&raw mut fd, 1, 10_000) }, 1, "{got}");
                    receiver.receive(|_, train| got += train.datagrams().count()).unwrap();
                }
                assert_eq!(got, expected);
            }
            sender.flush();
        }
    }

    #[test]
    fn datagram_boundaries_are_preserved() {
        for trains in [true, false] {
            let local: SocketAddr = "127.0.0.1:0".parse().unwrap();
            let sender = LinkSocket::bind(0, local).unwrap();
            let mut receiver = LinkSocket::bind(0, local).unwrap();
            sender.trains.store(trains, Ordering::Relaxed);
            let to = receiver.socket.local_addr().unwrap().as_socket().unwrap();
            let sizes = [1400, 1400, 1400, 700, 30, 30, 1, 1400, 9000, 40_000];
            let mut queue: Vec<Outgoing> =
                sizes.iter().zip(1..).map(|(s, n)| outgoing(1, *s, n, to)).collect();
            sender.send(&mut queue);
            let mut got: Vec<(usize, u8)> = Vec::new();
            while got.len() < sizes.len() {
                let mut fd = libc::pollfd { fd: receiver.fd(), events: libc::POLLIN, revents: 0 };
                // SAFETY: one valid structure.
                assert_eq!(unsafe { libc::poll(&raw mut fd, 1, 10_000) }, 1, "{got:?}");
                receiver
                    .receive(|_, train| got.extend(train.datagrams().map(|d| (d.len(), d[0]))))
                    .unwrap();
            }
            let sent: Vec<(usize, u8)> = sizes.iter().copied().zip(1..).collect();
            assert_eq!(got, sent, "trains: {trains}");
        }
    }
}
