//! The switch: two bridges in a network namespace of their own, and the cables to the hosts.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::process::{Child, Command};
use std::sync::mpsc;
use std::thread::JoinHandle;

use nix::libc;
use resource_agents_netlink::{Namespace, Netlink, NewAddress, VethPeer};

use crate::config::Plan;
use crate::namespace::NetworkNamespace;
use crate::{Context, Error};

const CLUSTER: &str = "cluster";
const MANAGEMENT: &str = "management";
const MANAGEMENT_MAC: [u8; 6] = [0x02, 0x77, 0, 0, 1, 0xfe];

type Job = Box<dyn FnOnce() + Send>;

/// The switch. Dropping it stops its thread, which kills all processes spawned from it.
pub(crate) struct Switch {
    namespace: NetworkNamespace,
    netlink: Netlink,
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

/// Name of the switch's end of a host's cable.
fn port(number: u8, network: u8) -> String {
    format!("h{number}n{network}")
}

/// Name of the bridge for a group of hosts; group 0 is the default.
fn group_bridge(group: usize) -> String {
    if group == 0 { CLUSTER.to_owned() } else { format!("{CLUSTER}{group}") }
}

impl Switch {
    pub(crate) fn new() -> Result<Self, Error> {
        let namespace = NetworkNamespace::create()?;
        let netlink = namespace.run(Netlink::open)??;
        let (jobs, queue) = mpsc::channel::<Job>();
        let home = namespace.clone();
        // A long-lived thread, because its child processes are killed when it exits.
        let thread = std::thread::Builder::new()
            .name("switch".into())
            .spawn(move || {
                if home.enter().is_ok() {
                    queue.into_iter().for_each(|job| job());
                }
            })
            .context(|| "start a thread".into())?;
        let mut switch = Self { namespace, netlink, jobs: Some(jobs), thread: Some(thread) };
        for name in ["lo", CLUSTER, MANAGEMENT] {
            if name != "lo" {
                switch.netlink.add_bridge(name)?;
            }
            let index = switch.netlink.link_index(name)?;
            if name == MANAGEMENT {
                // Otherwise a bridge uses the lowest MAC address of its ports, which changes as hosts come
                // and go, leaving stale neighbour entries for the BMCs.
                switch.netlink.set_mac(index, MANAGEMENT_MAC)?;
                // Otherwise removing the first BMC's address removes all of them.
                switch.netlink.promote_secondaries(index)?;
            }
            switch.netlink.set_up(index, true)?;
        }
        Ok(switch)
    }

    pub(crate) fn namespace(&self) -> &NetworkNamespace {
        &self.namespace
    }

    /// Connects both cables of a host to its namespace; their far ends are named `eth0` and `eth1`.
    pub(crate) fn connect(
        &mut self,
        plan: Plan,
        number: u8,
        host: &NetworkNamespace,
    ) -> Result<(), Error> {
        for (network, bridge) in [(0, CLUSTER), (1, MANAGEMENT)] {
            let name = port(number, network);
            let far = format!("eth{network}");
            let peer = VethPeer {
                name: &far,
                namespace: Some(Namespace::Fd(host.fd())),
                mac: Some(plan.mac(network)),
            };
            self.netlink.add_veth(&name, peer)?;
            let index = self.netlink.link_index(&name)?;
            let bridge = self.netlink.link_index(bridge)?;
            self.netlink.set_master(index, Some(bridge))?;
            self.netlink.set_up(index, true)?;
        }
        Ok(())
    }

    /// Removes both cables, if they exist.
    pub(crate) fn disconnect(&mut self, number: u8) -> Result<(), Error> {
        for network in [0, 1] {
            if let Some(link) = self.netlink.link(&port(number, network))? {
                match self.netlink.delete_link(link.index) {
                    // The kernel also removes it, soon after the host's last process exits.
                    Err(error) if error.errno() == Some(libc::ENODEV) => {}
                    done => done?,
                }
            }
        }
        Ok(())
    }

    /// Connects a host's cluster cable to the bridge of a group. A host that is off has no cable.
    pub(crate) fn set_group(&mut self, number: u8, group: usize) -> Result<(), Error> {
        let name = group_bridge(group);
        let bridge = match self.netlink.link(&name)? {
            Some(bridge) => bridge.index,
            None => {
                self.netlink.add_bridge(&name)?;
                let index = self.netlink.link_index(&name)?;
                self.netlink.set_up(index, true)?;
                index
            }
        };
        if let Some(port) = self.netlink.link(&port(number, 0))? {
            self.netlink.set_master(port.index, Some(bridge))?;
        }
        Ok(())
    }

    /// Enables or disables a host's cluster cable at the switch; the host sees its carrier change.
    pub(crate) fn set_cable(&mut self, number: u8, up: bool) -> Result<(), Error> {
        match self.netlink.link(&port(number, 0))? {
            Some(port) => Ok(self.netlink.set_up(port.index, up)?),
            None => Ok(()),
        }
    }

    /// Adds a BMC's address to the switch.
    pub(crate) fn add_bmc_address(&mut self, ip: Ipv4Addr) -> Result<(), Error> {
        let bridge = self.netlink.link_index(MANAGEMENT)?;
        Ok(self.netlink.add_address(&NewAddress::new(bridge, IpAddr::V4(ip), 24))?)
    }

    /// Removes a BMC's address, so that not even ARP is answered. Its sockets stay bound.
    pub(crate) fn remove_bmc_address(&mut self, ip: Ipv4Addr) -> Result<(), Error> {
        let bridge = self.netlink.link_index(MANAGEMENT)?;
        match self.netlink.delete_address(bridge, IpAddr::V4(ip), 24) {
            // The host has no BMC.
            Err(error) if error.errno() == Some(libc::EADDRNOTAVAIL) => Ok(()),
            done => Ok(done?),
        }
    }

    /// A socket bound to an address of the switch.
    pub(crate) fn bind(&self, ip: Ipv4Addr, port: u16) -> Result<UdpSocket, Error> {
        let bound = self.namespace.run(|| UdpSocket::bind((ip, port)))?;
        bound.context(|| format!("listen on {ip} port {port}"))
    }

    /// Starts a command in the switch's network. It is killed when the switch is dropped.
    pub(crate) fn spawn(&self, mut command: Command) -> Result<Child, Error> {
        use std::os::unix::process::CommandExt;
        let die_with_thread = || {
            nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)?;
            Ok(())
        };
        // SAFETY: only makes a system call.
        unsafe { command.pre_exec(die_with_thread) };
        let (answer, result) = mpsc::channel();
        let job: Job = Box::new(move || {
            let _ = answer.send(command.spawn());
        });
        let gone = || Error::Config("the switch has stopped".into());
        self.jobs.as_ref().ok_or_else(gone)?.send(job).map_err(|_| gone())?;
        result.recv().map_err(|_| gone())?.context(|| "start a command in the switch".into())
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        drop(self.jobs.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
