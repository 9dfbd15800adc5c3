//! The sockets on which this host listens, and whose they are.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use common_fs::processes::{self, Process};
use common_fs::sockets;
use crm_api::inquiry::{EPHEMERAL_PORTS_FROM, Listener};

/// The answer goes over the ring.
const LISTENERS_MAX: usize = 512;
/// A server opens its listening sockets first, and may have a million connections.
const DESCRIPTORS_MAX: usize = 256;
/// systemd also has the sockets of the services that it activates.
const INIT: i32 = 1;
/// A worker, its master, a few wrapper scripts and the keeper.
const ANCESTORS_MAX: usize = 8;

/// A socket of the kernel itself, as for NFS, has no program.
pub fn all() -> Vec<Listener> {
    let mut by_inode = BTreeMap::new();
    for socket in sockets::tcp_listening() {
        by_inode.insert(socket.inode, (socket.local, false));
    }
    // A socket for UDP does not say whether it is a server's.
    let may_serve = |local: SocketAddr, peer: SocketAddr| {
        peer.port() == 0 && local.port() < EPHEMERAL_PORTS_FROM
    };
    for socket in sockets::udp().filter(|socket| may_serve(socket.local, socket.peer)) {
        by_inode.insert(socket.inode, (socket.local, true));
    }

    let mut pids = processes::ids().unwrap_or_default();
    pids.sort_by_key(|pid| (*pid == INIT, *pid));
    let mut found = Vec::new();
    for pid in pids {
        if by_inode.is_empty() {
            break;
        }
        let own = Vec::from_iter(sockets_of(pid).filter_map(|inode| by_inode.remove(&inode)));
        if let Some(first) = own.first() {
            let owner = owned_by(pid, *first);
            found.extend(own.iter().map(|&(address, is_udp)| Listener {
                address,
                is_udp,
                ..owner.clone()
            }));
        }
    }
    found.extend(by_inode.into_values().map(unowned));

    // Each thread of a server may have a socket of its own for the same address.
    found.sort_by_key(|one| (one.address.ip().is_loopback(), one.address, one.is_udp));
    found.dedup_by_key(|one| (one.address, one.is_udp));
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

fn unowned((address, is_udp): (SocketAddr, bool)) -> Listener {
    Listener { is_udp, ..Listener::on(address) }
}

fn owned_by(pid: i32, socket: (SocketAddr, bool)) -> Listener {
    let read = |file| processes::read_text(pid, file).unwrap_or_default();
    let groups = read("cgroup");
    let unit =
        groups.lines().flat_map(|line| line.split('/')).rfind(|name| name.ends_with(".service"));
    let program = std::fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();

    Listener {
        program: read("comm").trim().to_owned(),
        unit: unit.map(str::to_owned),
        resource: resource_of(pid),
        pid: Some(pid),
        is_replaced: program.to_string_lossy().ends_with(" (deleted)"),
        ..unowned(socket)
    }
}

/// A server that shows a title, such as sshd, overwrites its environment, so the processes that have started it are asked
/// too. The search ends with the parent of the session's leader: what a user starts in a login is not the server's.
fn resource_of(pid: i32) -> Option<String> {
    let process = Process::read(pid)?;
    let parent_within_session = |child: &Process| {
        (child.session == process.session && child.parent > INIT)
            .then(|| Process::read(child.parent))?
    };

    let mut line = std::iter::successors(Some(process), parent_within_session).take(ANCESTORS_MAX);
    let name = line.find_map(|process| process.variable("OCF_RESOURCE_INSTANCE"))?;
    String::from_utf8(name).ok()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn the_kernel_lists_a_socket_of_this_process() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let own = all().into_iter().find(|one| one.address == server.local_addr().unwrap());
        assert_eq!(own.unwrap().pid, Some(std::process::id().cast_signed()));
    }

    #[test]
    fn a_process_without_the_environment_of_its_agent_belongs_to_the_resource() {
        let resource_under = |wrapper: &str| {
            let script = format!("env -i {wrapper} sh -c 'echo $$; read line'; true");
            let mut agent = Command::new("sh");
            agent.args(["-c", &script]).env("OCF_RESOURCE_INSTANCE", "login");
            let mut agent = agent.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

            let pid = BufReader::new(agent.stdout.take().unwrap()).lines().next().unwrap().unwrap();
            let resource = resource_of(pid.parse().unwrap());
            agent.wait().unwrap();
            resource
        };
        assert_eq!(resource_under("").as_deref(), Some("login"));
        assert_eq!(resource_under("setsid --wait").as_deref(), Some("login"));
        assert_eq!(resource_under("setsid --fork --wait"), None, "a login below the server");
    }
}
