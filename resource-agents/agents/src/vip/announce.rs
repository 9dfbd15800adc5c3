//! Address announcements and conflict detection on a packet socket.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::{ForkResult, fork, setsid};
use resource_agents_netlink::{Link, Netlink};

use super::frame::{self, Arp, Mac};

/// A series of announcements.
pub(super) struct Announcement {
    pub(super) link: Link,
    pub(super) ip: IpAddr,
    pub(super) times: u32,
    pub(super) pause: Duration,
    /// The time after which the series is sent once more.
    pub(super) repeat: Option<Duration>,
}

/// Whether other hosts cache hardware addresses for this interface.
pub(super) fn has_neighbours(link: &Link) -> bool {
    link.arp || link.infiniband.is_some()
}

/// Announces the address once.
pub(super) fn once(link: &Link, ip: IpAddr) -> io::Result<()> {
    PacketSocket::open(link)?.announce(link, ip)
}

impl Announcement {
    /// Sends the first announcement now and the others from a separate process, which continues
    /// after the agent has exited.
    pub(super) fn start(self) -> io::Result<()> {
        let socket = PacketSocket::open(&self.link)?;
        // The link may come back in time for the later announcements.
        let first = socket.announce(&self.link, self.ip);
        if self.pauses().is_empty() {
            return first;
        }

        // A thread may still be waiting for a name server (`own.rs`), and hold a lock that a child would need.
        if std::fs::read_dir("/proc/self/task")?.count() > 1 {
            for _ in 1..self.times {
                std::thread::sleep(self.pause);
                let _ = socket.announce(&self.link, self.ip);
            }
            return first;
        }

        // SAFETY: the process has no other thread.
        match unsafe { fork() }? {
            ForkResult::Parent { .. } => first,
            ForkResult::Child => {
                let ended = self.repeat(&socket);
                // SAFETY: ends the child at once, without the parent's exit handlers.
                unsafe { libc::_exit(i32::from(ended.is_err())) }
            }
        }
    }

    /// The pause before each announcement but the first.
    fn pauses(&self) -> Vec<Duration> {
        let series = vec![self.pause; self.times.saturating_sub(1) as usize];
        match self.repeat {
            Some(delay) => [&series[..], &[delay], &series].concat(),
            None => series,
        }
    }

    /// Sends the remaining announcements, as long as the address is here: announcing one that has
    /// moved would misdirect the neighbours.
    fn repeat(&self, socket: &PacketSocket) -> io::Result<()> {
        let _ = setsid();
        // The reader of the agent's output must not wait for this process.
        let null = std::fs::File::options().read(true).write(true).open("/dev/null")?;
        for standard in 0..3 {
            // SAFETY: both are open descriptors of this process.
            unsafe { libc::dup2(null.as_raw_fd(), standard) };
        }
        let mut netlink = Netlink::open().map_err(io::Error::other)?;
        for pause in self.pauses() {
            std::thread::sleep(pause);
            let addresses = netlink.addresses().map_err(io::Error::other)?;
            let here = |address: &resource_agents_netlink::Address| {
                address.ip == self.ip && address.link == self.link.index
            };
            if !addresses.iter().any(here) {
                return Ok(());
            }
            let _ = socket.announce(&self.link, self.ip);
        }
        Ok(())
    }
}

/// Probes for another owner of `ip`, for at most `wait`.
pub(super) fn find_owner(link: &Link, ip: Ipv4Addr, wait: Duration) -> io::Result<Option<Mac>> {
    let socket = PacketSocket::open(link)?;
    let (start, own) = (Instant::now(), ethernet_address(link)?);
    let probe = frame::arp(Arp::Probe, own, ip);
    socket.send(&probe)?;
    let mut second_probe = Some(start + wait / 2);
    let end = start + wait;
    loop {
        let now = Instant::now();
        if now >= end {
            return Ok(None);
        }
        if second_probe.is_some_and(|due| now >= due) {
            socket.send(&probe)?;
            second_probe = None;
        }
        let until = second_probe.unwrap_or(end);
        let Some(received) = socket.receive(until.saturating_duration_since(now))? else {
            continue;
        };
        if let Some(mac) = frame::claimed_by(&received, ip, own) {
            return Ok(Some(mac));
        }
    }
}

fn ethernet_address(link: &Link) -> io::Result<Mac> {
    link.mac.as_slice().try_into().map_err(|_| {
        io::Error::new(io::ErrorKind::Unsupported, "the interface has no Ethernet address")
    })
}

/// `sockaddr_ll` with room for the 20 bytes of an InfiniBand address.
#[repr(C)]
struct LongAddress {
    family: u16,
    protocol: u16,
    index: i32,
    hardware_type: u16,
    packet_type: u8,
    length: u8,
    address: [u8; 20],
}

/// A packet socket bound to one interface, receiving ARP only.
struct PacketSocket {
    fd: OwnedFd,
}

impl PacketSocket {
    fn open(link: &Link) -> io::Result<Self> {
        let protocol = frame::TYPE_ARP.to_be();
        // For InfiniBand, the kernel has to add the link's header.
        let kind = if link.infiniband.is_some() { libc::SOCK_DGRAM } else { libc::SOCK_RAW };
        let kind = kind | libc::SOCK_CLOEXEC;
        // SAFETY: takes no pointers; the result is checked.
        let fd = unsafe { libc::socket(libc::AF_PACKET, kind, i32::from(protocol)) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor is new and not owned by anything else.
        let fd = unsafe { OwnedFd::from_raw_fd(fd) };
        // SAFETY: all zeros is a valid value of this plain structure.
        let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = protocol;
        address.sll_ifindex = link.index as i32;
        let length = size_of::<libc::sockaddr_ll>() as libc::socklen_t;
        let pointer = (&raw const address).cast::<libc::sockaddr>();
        // SAFETY: the pointer and length describe `address`, which outlives the call.
        if unsafe { libc::bind(fd.as_raw_fd(), pointer, length) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Self { fd })
    }

    fn announce(&self, link: &Link, ip: IpAddr) -> io::Result<()> {
        match (ip, &link.infiniband) {
            (IpAddr::V4(ip), None) => {
                // Some neighbours accept only one of the two forms.
                let mac = ethernet_address(link)?;
                self.send(&frame::arp(Arp::AnnounceRequest, mac, ip))?;
                self.send(&frame::arp(Arp::AnnounceReply, mac, ip))
            }
            (IpAddr::V6(ip), None) => self.send(&frame::advertisement(ethernet_address(link)?, ip)),
            (IpAddr::V4(ip), Some(broadcast)) => {
                self.send_to(link, broadcast, &frame::infiniband_arp(&link.mac, ip))
            }
            (IpAddr::V6(_), Some(_)) => Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "IPv6 addresses are not announced on InfiniBand; neighbours find the new node when \
                 their cache entries expire",
            )),
        }
    }

    fn send_to(&self, link: &Link, hardware: &[u8], packet: &[u8]) -> io::Result<()> {
        let to = LongAddress {
            family: libc::AF_PACKET as u16,
            protocol: frame::TYPE_ARP.to_be(),
            index: link.index as i32,
            hardware_type: 0,
            packet_type: 0,
            length: 20,
            address: hardware.try_into().map_err(io::Error::other)?,
        };
        let (data, length) = (packet.as_ptr().cast(), size_of::<LongAddress>() as libc::socklen_t);
        let (fd, pointer) = (self.fd.as_raw_fd(), (&raw const to).cast());
        // SAFETY: the pointers and lengths describe `packet` and `to`, which outlive the call.
        let sent =
            unsafe { libc::sendto(fd, data, packet.len(), libc::MSG_DONTWAIT, pointer, length) };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn send(&self, frame: &[u8]) -> io::Result<()> {
        // SAFETY: the pointer and length describe `frame`.
        let sent = unsafe {
            libc::send(self.fd.as_raw_fd(), frame.as_ptr().cast(), frame.len(), libc::MSG_DONTWAIT)
        };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    fn receive(&self, wait: Duration) -> io::Result<Option<Vec<u8>>> {
        use std::os::fd::AsFd;
        let mut fds = [PollFd::new(self.fd.as_fd(), PollFlags::POLLIN)];
        let milliseconds = u16::try_from(wait.as_millis() + 1).unwrap_or(u16::MAX);
        if poll(&mut fds, PollTimeout::from(milliseconds))? == 0 {
            return Ok(None);
        }
        let mut buffer = [0_u8; 128];
        // SAFETY: the pointer and length describe `buffer`.
        let length =
            unsafe { libc::recv(self.fd.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len(), 0) };
        match usize::try_from(length) {
            Ok(length) => Ok(Some(buffer[..length.min(buffer.len())].to_vec())),
            Err(_) => Err(io::Error::last_os_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip::place::tests::link;

    #[test]
    fn the_series_is_repeated_after_a_delay() {
        let pauses = |times, repeat: Option<u64>| {
            let announcement = Announcement {
                link: link(2, "eth0", true),
                ip: Ipv4Addr::LOCALHOST.into(),
                times,
                pause: Duration::from_millis(200),
                repeat: repeat.map(Duration::from_millis),
            };
            announcement.pauses().iter().map(Duration::as_millis).collect::<Vec<_>>()
        };
        assert_eq!(pauses(3, Some(5000)), [200, 200, 5000, 200, 200]);
        assert_eq!(pauses(1, Some(5000)), [5000]);
        assert_eq!(pauses(2, None), [200]);
    }
}
