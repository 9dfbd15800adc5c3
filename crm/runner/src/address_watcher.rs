//! Detects the loss of local IP addresses and triggers the monitors of the affected resources. The executor
//! selects and rate-limits those monitors.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use crm_executor::Suspect;
use crm_logging::panics;
use crm_node::Input;
use resource_agents_netlink::{AddressRemovals, Error, Netlink, same_network};
use tracing::{debug, warn};

use crate::sink::Inputs;

/// Backoff after missed events, usually caused by an overflow.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a network manager may take from removing one address to taking down the rest of the interface.
const TEARDOWN: Duration = Duration::from_millis(500);
/// Further lost addresses are left to the recurring monitors.
const WAITING_MAX: usize = 1024;

/// Starts reporting lost addresses. If that fails, detection falls back to the recurring monitors.
pub(crate) fn watch(inputs: Inputs) {
    const EFFECT: &str = "a lost IP address is detected only by its next monitor";
    let (sender, receiver) = sync_channel(WAITING_MAX);
    let later_inputs = inputs.clone();
    let follow_up = move || report_restorable(&later_inputs, &receiver);
    let work = move || {
        let Err(error) = report(&inputs, &sender);
        warn!("cannot watch network interfaces, so {EFFECT}: {error}");
    };

    let builder = || thread::Builder::new().name("systole-address".to_owned());
    if let Err(error) = builder().spawn(work).and(builder().spawn(follow_up)) {
        warn!("cannot start a thread to watch network interfaces, so {EFFECT}: {error}");
    }
}

fn report(inputs: &Inputs, follow_up: &SyncSender<IpAddr>) -> Result<Infallible, Error> {
    let check = |suspect| inputs.send_from_thread(Input::CheckNow(suspect));
    loop {
        let mut losses = AddressRemovals::open()?;
        // Addresses may have been lost before the watch started.
        check(Suspect::AnyAddress);
        let reason = loop {
            // Interface messages vary between kernels and drivers. A library panic on one of them must not
            // put the daemon in a crash loop.
            match panics::contain(|| losses.wait()) {
                Ok(Ok(lost)) => {
                    for ip in lost {
                        check(Suspect::Address(ip));
                        let _ = follow_up.try_send(ip);
                    }
                }
                Ok(Err(error)) => break error.to_string(),
                Err(panic) => break panic,
            }
        };
        debug!("network interface events may have been missed: {reason}");
        thread::sleep(PAUSE);
    }
}

/// Reports the lost addresses whose network has outlasted them.
fn report_restorable(inputs: &Inputs, losses: &Receiver<IpAddr>) {
    while let Ok(first) = losses.recv() {
        let mut lost = vec![first];
        lost.extend(losses.try_iter().take(WAITING_MAX));
        thread::sleep(TEARDOWN);

        let Ok(Ok(networks)) = panics::contain(working_networks) else { continue };
        for ip in lost {
            if networks.iter().any(|(own, prefix_len)| same_network(*own, ip, *prefix_len)) {
                inputs.send_from_thread(Input::CheckNow(Suspect::RestorableAddress(ip)));
            }
        }
    }
}

/// The addresses and prefix lengths of the interfaces that have a link.
fn working_networks() -> Result<Vec<(IpAddr, u8)>, Error> {
    let mut netlink = Netlink::open()?;
    let mut links = netlink.links()?;
    links.retain(|link| link.up && link.carrier);

    let mut addresses = netlink.addresses()?;
    addresses.retain(|address| links.iter().any(|link| link.index == address.link));
    Ok(addresses.iter().map(|address| (address.ip, address.prefix_len)).collect())
}
