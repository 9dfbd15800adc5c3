//! The socket: sends a request and waits for the acknowledgement or the dump.

use std::io;
use std::time::Duration;

use netlink_packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NLMSG_NOOP,
    NetlinkHeader, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use netlink_sys::{Socket, SocketAddr, protocols::NETLINK_ROUTE};

use crate::wire::{self, Packet};

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The socket itself failed.
    #[error("netlink socket: {0}")]
    Socket(#[source] io::Error),
    /// The kernel refused the request.
    #[error("cannot {what}: {source}")]
    Refused {
        /// A description of the operation.
        what: String,
        /// The kernel's error number.
        source: io::Error,
    },
    /// The kernel's response could not be decoded.
    #[error("cannot {what}: invalid response from the kernel: {detail}")]
    Decode {
        /// A description of the operation.
        what: String,
        detail: String,
    },
    /// The table changed during every attempt to read it.
    #[error("cannot {0}: the table changed during every attempt")]
    Unsteady(String),
    /// No interface has this name.
    #[error("no network interface named {0}")]
    NoSuchLink(String),
}

impl Error {
    /// The errno, if the kernel rejected the request.
    pub fn errno(&self) -> Option<i32> {
        match self {
            Self::Refused { source, .. } | Self::Socket(source) => source.raw_os_error(),
            _ => None,
        }
    }
}

/// Attempt limit and retry delay for an interrupted dump. A host that starts many containers changes its
/// interfaces continuously for seconds.
const DUMP_TRIES_MAX: u32 = 1000;
const DUMP_PAUSE: Duration = Duration::from_millis(5);

/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR` (rtnetlink(7)).
pub(crate) const LINKS_AND_ADDRESSES: u32 = 0x1 | 0x10 | 0x100;

/// An rtnetlink socket in the network namespace of the thread that opened it.
pub struct Netlink {
    socket: Socket,
    sequence: u32,
}

enum DumpEnd<T> {
    Complete(Vec<T>),
    Interrupted,
}

/// A socket that talks to the kernel only, and gets the events of these groups.
pub(crate) fn connect(groups: u32) -> Result<Socket, Error> {
    let mut socket = Socket::new(NETLINK_ROUTE).map_err(Error::Socket)?;
    socket.bind(&SocketAddr::new(0, groups)).map_err(Error::Socket)?;
    socket.connect(&SocketAddr::new(0, 0)).map_err(Error::Socket)?;
    Ok(socket)
}

impl Netlink {
    /// Opens a socket in the calling thread's network namespace.
    pub fn open() -> Result<Self, Error> {
        Ok(Self { socket: connect(0)?, sequence: 0 })
    }

    fn send(&mut self, message: RouteNetlinkMessage, flags: u16) -> Result<u32, Error> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut header = NetlinkHeader::default();
        header.flags = NLM_F_REQUEST | flags;
        header.sequence_number = self.sequence;
        let mut packet = NetlinkMessage::new(header, NetlinkPayload::InnerMessage(message));
        packet.finalize();
        let mut buffer = vec![0; packet.buffer_len()];
        packet.serialize(&mut buffer);
        self.socket.send(&buffer, 0).map_err(Error::Socket)?;
        Ok(self.sequence)
    }

    /// Sends one request and waits for the kernel's acknowledgement.
    pub(crate) fn request(
        &mut self,
        message: RouteNetlinkMessage,
        flags: u16,
        what: impl Fn() -> String,
    ) -> Result<(), Error> {
        let sequence = self.send(message, flags | NLM_F_ACK)?;
        loop {
            let (data, _) = self.socket.recv_from_full().map_err(Error::Socket)?;
            let packets =
                wire::packets(&data).map_err(|detail| Error::Decode { what: what(), detail })?;

            for packet in packets {
                if packet.sequence == sequence && packet.kind == NLMSG_ERROR {
                    return outcome(&packet)
                        .map_err(|source| Error::Refused { what: what(), source });
                }
            }
        }
    }

    /// Reads a table. `decode` turns each of the kernel's entries into any number of results.
    pub(crate) fn dump<T, Decoded: IntoIterator<Item = T>>(
        &mut self,
        message: RouteNetlinkMessage,
        what: &str,
        decode: impl Fn(&[u8]) -> Decoded,
    ) -> Result<Vec<T>, Error> {
        for _ in 0..DUMP_TRIES_MAX {
            match self.dump_once(message.clone(), what, &decode)? {
                DumpEnd::Complete(entries) => return Ok(entries),
                DumpEnd::Interrupted => std::thread::sleep(DUMP_PAUSE),
            }
        }
        Err(Error::Unsteady(what.to_owned()))
    }

    /// Like `dump`, for the entries of IPv4 and IPv6. In a request for all families, the error of any other protocol
    /// would end the whole dump.
    pub(crate) fn dump_ip<T, Decoded: IntoIterator<Item = T>>(
        &mut self,
        request_for: impl Fn(AddressFamily) -> RouteNetlinkMessage,
        what: &str,
        decode: impl Fn(&[u8]) -> Decoded,
    ) -> Result<Vec<T>, Error> {
        let mut entries = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            // A kernel without IPv6 answers that request with the entries of all families.
            let decode_own = |entry: &[u8]| {
                let is_own = entry.first() == Some(&u8::from(family));
                is_own.then(|| decode(entry)).into_iter().flatten()
            };
            entries.extend(self.dump(request_for(family), what, decode_own)?);
        }
        Ok(entries)
    }

    fn dump_once<T, Decoded: IntoIterator<Item = T>>(
        &mut self,
        message: RouteNetlinkMessage,
        what: &str,
        decode: &impl Fn(&[u8]) -> Decoded,
    ) -> Result<DumpEnd<T>, Error> {
        let sequence = self.send(message, NLM_F_DUMP)?;
        let mut entries = Vec::new();
        let mut is_interrupted = false;

        loop {
            let (data, _) = self.socket.recv_from_full().map_err(Error::Socket)?;
            let packets = wire::packets(&data)
                .map_err(|detail| Error::Decode { what: what.to_owned(), detail })?;

            for packet in packets.iter().filter(|packet| packet.sequence == sequence) {
                is_interrupted |= packet.flags & NLM_F_DUMP_INTR != 0;
                match packet.kind {
                    NLMSG_NOOP => {}
                    NLMSG_DONE if is_interrupted => return Ok(DumpEnd::Interrupted),
                    // A dump that has failed halfway ends with `NLMSG_DONE` too.
                    NLMSG_DONE | NLMSG_ERROR => {
                        outcome(packet)
                            .map_err(|source| Error::Refused { what: what.to_owned(), source })?;
                        return Ok(DumpEnd::Complete(entries));
                    }
                    _ => entries.extend(decode(packet.body)),
                }
            }
        }
    }
}

/// The result in an acknowledgement, or in the end of a dump. Both begin with a negative errno, or zero.
pub(crate) fn outcome(packet: &Packet<'_>) -> io::Result<()> {
    match wire::u32_at(packet.body, 0).map(u32::cast_signed) {
        Some(code) if code < 0 => Err(io::Error::from_raw_os_error(code.saturating_neg())),
        _ => Ok(()),
    }
}
