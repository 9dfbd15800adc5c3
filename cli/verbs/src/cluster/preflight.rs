//! What a setup checks before it writes anything.

use std::net::{SocketAddr, ToSocketAddrs};

use admin_bootstrap::host;
use admin_bootstrap::links::{self, Presence};
use anyhow::bail;
use membership_conf::{Config, Node};

use crate::note;

const SSH_PORT: u16 = 22;

/// With `logs_in`, the other hosts have to be up. Otherwise they may still have to be installed.
pub(super) fn check(
    config: &Config,
    own: &Node,
    witness: Option<&str>,
    logs_in: bool,
    json: bool,
) -> anyhow::Result<()> {
    links::check_addresses(config, own)?;

    let mut hosts = Vec::new();
    for node in config.nodes.iter().filter(|node| node.id != own.id) {
        for link in node.addresses.keys() {
            hosts.push((host::name(node).to_owned(), links::resolve(config, node, *link)?.ip()));
        }
    }
    let found = witness.and_then(|name| (name, 0).to_socket_addrs().ok()?.next());
    hosts.extend(found.map(|address| ("the witness".to_owned(), address.ip())));

    let presences: Vec<Presence> = std::thread::scope(|scope| {
        let asking = hosts
            .iter()
            .map(|(_, ip)| scope.spawn(|| links::presence(SocketAddr::new(*ip, SSH_PORT))));
        Vec::from_iter(asking)
            .into_iter()
            .map(|thread| thread.join().unwrap_or(Presence::Silent))
            .collect()
    });
    for ((name, ip), presence) in hosts.iter().zip(presences) {
        match presence {
            Presence::Answers => {}
            Presence::Unreachable(reason) if logs_in => {
                bail!(
                    "{name} cannot be reached at {ip} ({reason}): correct the address, or start that host. Nothing was changed"
                );
            }
            _ => note(
                json,
                &format!(
                    "No answer from {name} at {ip}. If that address is wrong, press Ctrl-C and correct it."
                ),
            ),
        }
    }
    Ok(())
}
