//! Every agent against `ocf-tester`, the compliance checker of the distribution's package
//! `resource-agents`, and the address agent against the kernel.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, unshare};
use resource_agents_netlink::{Netlink, NewAddress, VethPeer};

/// A directory with the agents as links, as in an installation.
struct Installed(PathBuf);

impl Installed {
    fn new(name: &str) -> Self {
        let directory = std::env::temp_dir().join(format!("ocf-{name}-{}", std::process::id()));
        let agents = directory.join("systole");
        std::fs::create_dir_all(&agents).unwrap();
        // A copy next to the links: the checker also runs the agents as another user.
        let program = directory.join("systole-agent");
        std::fs::copy(env!("CARGO_BIN_EXE_systole-agent"), &program).unwrap();
        for agent in resource_agents_agents::names() {
            std::os::unix::fs::symlink(&program, agents.join(agent)).unwrap();
        }
        Self(directory)
    }

    fn agent(&self, name: &str) -> PathBuf {
        self.0.join("systole").join(name)
    }
}

impl Drop for Installed {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn text(output: &Output) -> String {
    let bytes = [output.stdout.as_slice(), output.stderr.as_slice()].concat();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn passes(agent: &Path, parameters: &[&str]) {
    let mut command = Command::new("ocf-tester");
    command.args(["-n", "test"]);
    for parameter in parameters {
        command.args(["-o", parameter]);
    }
    let output = command.arg(agent).output().expect("ocf-tester (package resource-agents)");
    let text = text(&output);
    assert!(output.status.success() && text.contains("passed all tests"), "{text}");
    assert!(!text.contains("* rc="), "{text}");
}

#[test]
#[ignore = "needs root and resource-agents"]
fn dummy_and_stateful() {
    let installed = Installed::new("dummy");
    for agent in ["dummy", "stateful"] {
        let state = installed.0.join(format!("{agent}.state"));
        passes(&installed.agent(agent), &[&format!("state={}", state.display())]);
    }
}

/// Moves the thread to a new network namespace with `eth0` = 10.77.0.1/24 and fd77::1/64, whose peer `far` is
/// in the same namespace.
fn own_network() -> Netlink {
    unshare(CloneFlags::CLONE_NEWNET).expect("root");
    let mut netlink = Netlink::open().unwrap();
    let peer = VethPeer { name: "far", namespace: None, mac: None };
    netlink.add_veth("eth0", peer).unwrap();
    for name in ["lo", "eth0", "far"] {
        let index = netlink.link_index(name).unwrap();
        netlink.set_up(index, true).unwrap();
    }
    let eth0 = netlink.link_index("eth0").unwrap();
    for (text, prefix_len) in [("10.77.0.1", 24), ("fd77::1", 64)] {
        let mut new = NewAddress::new(eth0, text.parse().unwrap(), prefix_len);
        new.nodad = true;
        netlink.add_address(&new).unwrap();
    }
    netlink
}

#[test]
#[ignore = "needs root and resource-agents"]
fn vip() {
    let test = || {
        own_network();
        let installed = Installed::new("vip");
        passes(&installed.agent("vip"), &["ip=10.77.0.99"]);
        passes(&installed.agent("vip"), &["ip=10.77.0.98", "nic=eth0", "iflabel=vip"]);
        passes(&installed.agent("vip"), &["ip=fd77::99"]);
    };
    std::thread::spawn(test).join().unwrap();
}

fn act(agent: &Path, action: &str, parameters: &[(&str, &str)]) -> Output {
    let mut command = Command::new(agent);
    command.arg(action).env("OCF_RESOURCE_INSTANCE", "test");
    command.env("HA_RSCTMP", agent.with_file_name("state"));
    for (name, value) in parameters {
        command.env(format!("OCF_RESKEY_{name}"), value);
    }
    command.output().unwrap()
}

#[test]
#[ignore = "needs root and resource-agents"]
fn vip_starts_fast_and_keeps_its_siblings() {
    let test = || {
        let mut netlink = own_network();
        let installed = Installed::new("vip-fast");
        let agent = installed.agent("vip");
        let first = [("ip", "10.88.0.1"), ("nic", "eth0"), ("cidr_netmask", "24")];
        let second = [("ip", "10.88.0.2"), ("nic", "eth0"), ("cidr_netmask", "24")];
        // Further announcements take 40 s; they must not hold up the start.
        let slowly = [&first[..], &[("arp_interval", "10000")]].concat();
        let started = Instant::now();
        let output = act(&agent, "start", &slowly);
        assert!(output.status.success(), "{}", text(&output));
        assert!(started.elapsed() < Duration::from_secs(30), "start waited for announcements");
        assert!(act(&agent, "start", &second).status.success());
        // The first address is the primary, so removing it naively would also remove the second.
        assert!(act(&agent, "stop", &first).status.success());
        let ip: IpAddr = "10.88.0.2".parse().unwrap();
        let addresses = netlink.addresses().unwrap();
        assert!(addresses.iter().any(|address| address.ip == ip));
        assert_eq!(act(&agent, "monitor", &first).status.code(), Some(7));
        assert_eq!(act(&agent, "monitor", &second).status.code(), Some(0));
        assert!(act(&agent, "stop", &second).status.success());
    };
    std::thread::spawn(test).join().unwrap();
}

#[test]
#[ignore = "needs root and resource-agents"]
fn vip_rejects_unusable_configurations() {
    let test = || {
        let mut netlink = own_network();
        let installed = Installed::new("vip-refuse");
        let agent = installed.agent("vip");
        let output = act(&agent, "start", &[("ip", "192.0.2.1")]);
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output).contains("ocf-exit-reason:No interface has a network"));
        let elsewhere = [("ip", "10.77.0.9"), ("nic", "eth7")];
        assert_eq!(act(&agent, "start", &elsewhere).status.code(), Some(1));
        assert_eq!(act(&agent, "monitor", &elsewhere).status.code(), Some(7));
        assert_eq!(act(&agent, "stop", &elsewhere).status.code(), Some(0));
        // An address on an interface that was set down is not "running".
        let address = [("ip", "10.77.0.9"), ("nic", "eth0")];
        assert!(act(&agent, "start", &address).status.success());
        let eth0 = netlink.link_index("eth0").unwrap();
        netlink.set_up(eth0, false).unwrap();
        let output = act(&agent, "monitor", &address);
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output).contains("which is down"));
    };
    std::thread::spawn(test).join().unwrap();
}

#[test]
#[ignore = "needs root and iproute2"]
fn vip_ignores_other_interfaces_and_keeps_the_nodes_own_address() {
    let test = || {
        let mut netlink = own_network();
        let installed = Installed::new("vip-own");
        let agent = installed.agent("vip");
        let latin = r"ip link set far alias $(printf 'b\374ro') &&
                      ip link add $(printf 'n\344') type veth peer name other";
        assert!(Command::new("sh").args(["-c", latin]).status().unwrap().success());
        let code = |action, parameters: &[_]| act(&agent, action, parameters).status.code();

        for own in ["10.77.0.1", "fd77::1"] {
            for parameters in [&[("ip", own)][..], &[("ip", own), ("nic", "eth0")]] {
                let codes = ["start", "monitor", "stop"].map(|action| code(action, parameters));
                assert_eq!(codes, [6, 6, 0].map(Some), "{parameters:?}");
            }
            let addresses = netlink.addresses().unwrap();
            assert!(addresses.iter().any(|address| address.ip.to_string() == own));
        }

        // A virtual address is still removed if it has become the interface's only one.
        let vip = [("ip", "fd77::9")];
        assert_eq!(code("start", &vip), Some(0));
        let eth0 = netlink.link_index("eth0").unwrap();
        netlink.delete_address(eth0, "fd77::1".parse().unwrap(), 64).unwrap();
        let codes = ["monitor", "stop", "monitor"].map(|action| code(action, &vip));
        assert_eq!(codes, [0, 0, 7].map(Some));
    };
    std::thread::spawn(test).join().unwrap();
}
