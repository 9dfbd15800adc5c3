//! The TCP sockets on which this host listens, and whose they are.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use common_fs::processes::{self, Process};
use common_fs::sockets::{self, State};
use crm_api::inquiry::Listener;

/// The answer goes over the ring.
const LISTENERS_MAX: usize = 512;
/// A server opens its listening sockets first, and may have a million connections.
const DESCRIPTORS_MAX: usize = 256;

/// A socket of the kernel itself, as for NFS, has no program.
pub(crate) fn all() -> Vec<Listener> {
    let mut by_inode = BTreeMap::new();
    for socket in sockets::tcp() {
        if socket.state == State::Listening && !socket.local.ip().is_loopback() {
            by_inode.insert(socket.inode, socket.local);
        }
    }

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
        let socket = sockets::tcp().find(|socket| socket.local == server.local_addr().unwrap());
        assert!(sockets_of(pid).any(|own| own == socket.unwrap().inode));
        assert!(all().iter().all(|listener| !listener.address.ip().is_loopback()));
    }
}
