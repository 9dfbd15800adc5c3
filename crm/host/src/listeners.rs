//! The TCP sockets on which this host listens, and whose they are. Source: `proc_net(5)`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use common_fs::processes::{self, Process};
use crm_api::inquiry::Listener;

/// The answer goes over the ring.
const LISTENERS_MAX: usize = 512;
/// A server opens its listening sockets first, and may have a million connections.
const DESCRIPTORS_MAX: usize = 256;
/// `TCP_LISTEN`.
const LISTENING: &str = "0A";

/// A socket of the kernel itself, as for NFS, has no program.
pub(crate) fn all() -> Vec<Listener> {
    let mut by_inode = BTreeMap::new();
    for table in ["net/tcp", "net/tcp6"] {
        let text =
            processes::read_text(std::process::id().cast_signed(), table).unwrap_or_default();
        by_inode.extend(text.lines().filter_map(parse));
    }
    by_inode.retain(|_, address: &mut SocketAddr| !address.ip().is_loopback());

    let mut found = Vec::new();
    for pid in processes::ids().unwrap_or_default() {
        for inode in sockets_of(pid) {
            found.extend(by_inode.remove(&inode).map(|address| owned_by(pid, address)));
        }
    }

    let unowned =
        |address| Listener { address, program: String::new(), unit: None, resource: None };
    found.extend(by_inode.into_values().map(unowned));
    found.truncate(LISTENERS_MAX);
    found
}

/// The inode and the address of a listening socket.
fn parse(line: &str) -> Option<(u64, SocketAddr)> {
    let fields = Vec::from_iter(line.split_whitespace());
    let [_, local, _, LISTENING, _, _, _, _, _, inode, ..] = fields[..] else { return None };
    let (address, port) = local.split_once(':')?;

    // The address is printed as 32-bit words in the host's byte order.
    let mut bytes = Vec::new();
    for word in address.as_bytes().chunks(8) {
        bytes.extend(u32::from_str_radix(std::str::from_utf8(word).ok()?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(four) => IpAddr::from(Ipv4Addr::from(four)),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).to_canonical(),
    };
    Some((inode.parse().ok()?, SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?)))
}

fn sockets_of(pid: i32) -> impl Iterator<Item = u64> {
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.take(DESCRIPTORS_MAX).filter_map(|descriptor| {
        let target = std::fs::read_link(descriptor.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

fn owned_by(pid: i32, address: SocketAddr) -> Listener {
    let read = |file| processes::read_text(pid, file).unwrap_or_default();
    let groups = read("cgroup");
    let unit =
        groups.lines().flat_map(|line| line.split('/')).rfind(|name| name.ends_with(".service"));
    let resource = Process::read(pid).and_then(|process| process.variable("OCF_RESOURCE_INSTANCE"));

    Listener {
        address,
        program: read("comm").trim().to_owned(),
        unit: unit.map(str::to_owned),
        resource: resource.and_then(|bytes| String::from_utf8(bytes).ok()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_kernel_lists_a_socket_of_this_process() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let pid = std::process::id().cast_signed();
        let table = processes::read_text(pid, "net/tcp").unwrap();

        let mut sockets = table.lines().filter_map(parse);
        let (inode, _) =
            sockets.find(|(_, address)| *address == server.local_addr().unwrap()).unwrap();
        assert!(sockets_of(pid).any(|own| own == inode));
        assert!(all().iter().all(|listener| !listener.address.ip().is_loopback()));
    }

    #[test]
    fn only_listening_sockets_count() {
        let line =
            |state| format!("0: {}:1F90 {0}:0000 {state} 0:0 00:0 0 0 0 4711 1", "0".repeat(32));
        assert_eq!(parse(&line("0A")), Some((4711, "[::]:8080".parse().unwrap())));
        assert_eq!(parse(&line("01")), None);
    }
}
