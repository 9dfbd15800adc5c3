//! Publishes the faults of the ring's addresses as node attributes, so that health can name why a link is down.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use crm_api::faults::BAD_ADDRESS;
use crm_node::{Input, Observed};
use crm_runner::Inputs;
use membership_base::NodeId;
use membership_conf::{Config, choose_address};
use membership_transport::{AddressFault, Membership, Status, address_faults};

/// An address fault lasts until an operator repairs it, so a report within seconds is soon enough.
const POLL: Duration = Duration::from_secs(2);

/// The configuration that is in effect.
pub(super) type SharedConfig = Arc<Mutex<Config>>;

/// Uses a thread, because name resolution may hang. It ends with the ring.
pub(super) fn watch(
    ring: Weak<dyn Membership>,
    config: SharedConfig,
    inputs: Inputs,
) -> std::io::Result<()> {
    let poll = move || {
        let mut published = BTreeMap::new();
        while let Some(ring) = ring.upgrade() {
            let status = status_of(&*ring);
            drop(ring);

            if let Some(status) = status {
                let config = config.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let values = attributes(&config, &status);
                if values != published {
                    published.clone_from(&values);
                    let observed = Observed { prefix: BAD_ADDRESS, private: false, values };
                    inputs.send_from_thread(Input::Observed(vec![observed]));
                }
            }
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("ring-addresses".to_owned()).spawn(poll).map(drop)
}

pub(super) fn first_of(config: &SharedConfig, node: NodeId) -> Option<IpAddr> {
    let config = config.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let name = config.node(node)?.addresses.values().next()?;
    let found = Vec::from_iter((name.as_str(), 0).to_socket_addrs().ok()?);
    Some(choose_address(&found, config.totem.ip_version.as_deref())?.ip())
}

fn status_of(ring: &dyn Membership) -> Option<Status> {
    let (answer, answers) = channel();
    // The send fails only after the timeout.
    ring.status_with(Box::new(move |status| _ = answer.send(status))).ok()?;
    answers.recv_timeout(POLL).ok()
}

fn attributes(config: &Config, status: &Status) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for (node, link, fault) in address_faults(config, status) {
        let name = status.names.get(&node).cloned().unwrap_or_else(|| node.to_string());
        values.insert(format!("{link}-{name}"), describe(&fault));
    }
    values
}

fn describe(fault: &AddressFault) -> String {
    match fault {
        AddressFault::Missing(address) => format!("no interface has its address {address}"),
        AddressFault::Loopback { name, address } => {
            format!(
                "{name} resolves to the loopback address {address}, which other hosts cannot reach"
            )
        }
        AddressFault::Unresolved { name } => format!("{name} does not resolve to an address"),
        AddressFault::Changed { name, used, current } => {
            format!("{name} now resolves to {current}, but the ring still uses {used}")
        }
    }
}
