//! Does the jobs of [`crm_readiness::paths`] on this host.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use crm_host::{firewall, probes};
use crm_node::Input;
use crm_readiness::paths::{Input as Report, Interface, Job, Place, Target};
use tokio::net::UdpSocket;
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};

use crate::{Inputs, tasks};

/// A client may use a port that marks probes. So many of its packets are looked at.
const PACKETS_MAX: usize = 1 << 16;

pub struct PathJobs {
    inputs: Inputs,
    listening: Option<JoinHandle<()>>,
}

impl PathJobs {
    pub fn new(inputs: Inputs) -> PathJobs {
        PathJobs { inputs, listening: None }
    }

    /// `ring` finds this node's address in the ring, and may block.
    pub fn start(&mut self, job: Job, ring: impl FnOnce() -> Option<IpAddr> + Send + 'static) {
        let inputs = self.inputs.clone();
        match job {
            Job::Listen { trial, places } => {
                self.stop_listening();
                self.listening = Some(tasks::spawn(listen(inputs, trial, places, ring)));
            }
            Job::StopListening => self.stop_listening(),
            Job::Send { asker, trial, round, probes } => {
                tasks::spawn(async move {
                    let routes = probes::send(&probes);
                    inputs.send(Input::Paths(Report::Sent { asker, trial, round, routes })).await;
                });
            }
            Job::Identify { trial, sources } => {
                spawn_blocking(move || {
                    let found = firewall::identify(sources.iter().all(|(ip, _)| ip.is_ipv6()));
                    let each = sources.iter().map(|(ip, name)| found.for_packets(*ip, name));
                    let identified = Report::Identified { trial, firewalls: each.collect() };
                    inputs.send_from_thread(Input::Paths(identified));
                });
            }
        }
    }

    fn stop_listening(&mut self) {
        if let Some(task) = self.listening.take() {
            task.abort();
        }
    }
}

async fn listen(
    inputs: Inputs,
    trial: u32,
    places: Vec<Place>,
    ring: impl FnOnce() -> Option<IpAddr> + Send + 'static,
) {
    let Ok(found) = spawn_blocking(move || probes::interfaces(&places, ring())).await else {
        return;
    };

    // The readers end with this task.
    let mut readers = JoinSet::new();
    let opened = found.and_then(|found| open(&found, &inputs, trial, &mut readers).map(|()| found));
    if opened.as_ref().is_err_and(common_fs::shortage::is_cause_of) {
        return;
    }

    let interfaces = opened.map_err(|error| format!("its daemon cannot use raw sockets: {error}"));
    inputs.send(Input::Paths(Report::Listening { trial, interfaces })).await;
    readers.join_all().await;
}

fn open(
    interfaces: &BTreeMap<Place, Interface>,
    inputs: &Inputs,
    trial: u32,
    readers: &mut JoinSet<()>,
) -> io::Result<()> {
    for address in BTreeSet::from_iter(interfaces.values().map(|interface| interface.address)) {
        for is_udp in [false, true] {
            let socket = UdpSocket::from_std(probes::listen(address, is_udp)?.into())?;
            readers.spawn(report(socket, address, is_udp, trial, inputs.clone()));
        }
    }
    Ok(())
}

async fn report(socket: UdpSocket, address: IpAddr, is_udp: bool, trial: u32, inputs: Inputs) {
    let mut seen = BTreeSet::new();
    let mut packet = [0; probes::RECEIVED_BYTES];
    for _ in 0..PACKETS_MAX {
        let Ok(length) = socket.recv(&mut packet).await else { continue };
        if let Some((mark, port)) = probes::read(address, is_udp, &packet[..length])
            && seen.insert((mark, port))
        {
            let target = Target { address, port };
            inputs.send(Input::Paths(Report::Arrived { trial, target, mark })).await;
        }
    }
}
