//! A lab whose hosts run the cluster.

use std::path::{Path, PathBuf};

use crate::{Lab, LabBuilder};

/// Directories of a cluster node that survive a power cycle.
const DIRECTORIES: &[&str] = &[
    "/etc/corosync",
    "/etc/pacemaker",
    "/var/lib/corosync",
    "/var/lib/pacemaker",
    "/var/log/pacemaker",
    AGENTS,
];

/// The directory of the native agents.
const AGENTS: &str = "/usr/lib/ocf/resource.d/systole";

/// A command to run on a node before its daemon starts: adds a link on the BMC network, for up to nine nodes.
pub const ADD_SECOND_LINK: &str = r"sed -i '/ring1_addr/d; s/ring0_addr: 10.77.0.\(.*\)/&\n        ring1_addr: 10.77.1.10\1/' /etc/corosync/corosync.conf";

/// The `systole` binary: `SYSTOLE_BIN`, or the one built next to the running test.
pub fn systole() -> PathBuf {
    if let Some(path) = std::env::var_os("SYSTOLE_BIN") {
        return path.into();
    }
    // A test runs as target/PROFILE/deps/NAME-HASH.
    let test = std::env::current_exe().unwrap_or_default();
    let profile = test.ancestors().find(|directory| directory.join("systole").is_file());
    profile.map_or_else(|| "systole".into(), |directory| directory.join("systole"))
}

/// `corosync.conf` for the hosts `names` of a lab.
pub fn corosync_conf(names: &[String], totem: &str) -> String {
    let mut nodes = String::new();
    for (number, name) in (1..).zip(names) {
        nodes.push_str(&format!(
            "    node {{\n        ring0_addr: 10.77.0.{number}\n        name: {name}\n        \
             nodeid: {number}\n    }}\n"
        ));
    }
    let two_node = if names.len() == 2 { "    two_node: 1\n" } else { "" };
    format!(
        "totem {{\n    version: 2\n    cluster_name: lab\n    transport: knet\n    \
         crypto_cipher: aes256\n    crypto_hash: sha256\n{totem}}}\n\nnodelist {{\n{nodes}}}\n\n\
         quorum {{\n    provider: corosync_votequorum\n{two_node}}}\n\n\
         logging {{\n    to_stderr: yes\n    timestamp: hires\n}}\n"
    )
}

/// A random key.
fn authkey() -> Vec<u8> {
    let mut key = vec![0; 128];
    fence_agents_ipmi::Entropy::fill(&mut fence_agents_ipmi::OsEntropy, &mut key);
    key
}

impl LabBuilder {
    /// Adds a quorum device to `corosync.conf`: the witness on the client's host, with these lines in
    /// the section `net`.
    pub fn witness(self, net: &str) -> LabBuilder {
        // `corosync-qdevice` insists on the votes with its default algorithm.
        let votes = if net.contains("lms") { "" } else { "votes: 1\n        " };
        self.witness_with(&format!("{votes}timeout: 5000"), net)
    }

    /// Like `witness`, with these lines in the section `device`.
    pub fn witness_with(mut self, device: &str, net: &str) -> LabBuilder {
        let address = format!("10.77.0.{}", self.hosts.len() + 1);
        let device = format!(
            "    device {{\n        model: net\n        {device}\n        net {{\n            \
             host: {address}\n            {net}\n        }}\n    }}\n"
        );
        let provider = "    provider: corosync_votequorum\n";
        for (path, content, _) in &mut self.contents {
            if path.ends_with("corosync.conf") {
                let conf = String::from_utf8_lossy(content).replace("    two_node: 1\n", "");
                *content = conf.replace(provider, &format!("{provider}{device}")).into_bytes();
            }
        }
        self
    }
}

impl Lab {
    /// A lab with `count` hosts that run `systole daemon`, with `corosync.conf`, a key, all tools
    /// in the PATH, and the native agents.
    pub fn cluster(name: &str, count: usize) -> LabBuilder {
        Self::cluster_with(name, count, "")
    }

    /// Like `cluster`, with additional lines in the `totem` section of `corosync.conf`.
    pub fn cluster_with(name: &str, count: usize, totem: &str) -> LabBuilder {
        Self::cluster_of(name, count, totem, &systole())
    }

    /// Like `cluster_with`, with another program at this path on the hosts.
    pub fn cluster_of(name: &str, count: usize, totem: &str, program: &Path) -> LabBuilder {
        let mut builder = Self::builder(name, count)
            .command([program.as_os_str().to_owned(), "daemon".into()])
            .tool("systole", program);
        for directory in DIRECTORIES {
            builder = builder.persistent(*directory);
        }
        for tool in fence_agents_ipmi::NAMES.iter().chain(TOOLS) {
            builder = builder.tool(tool, program);
        }
        for agent in resource_agents_agents::names() {
            builder = builder.link(format!("{AGENTS}/{agent}"), program);
        }
        let conf = corosync_conf(&builder.hosts, totem);
        builder
            .content("/etc/corosync/corosync.conf", conf)
            .secret("/etc/corosync/authkey", authkey())
    }
}

/// The names of the compatible tools.
const TOOLS: &[&str] = &[
    "attrd_updater",
    "cibadmin",
    "cibsecret",
    "corosync-cfgtool",
    "corosync-cmapctl",
    "corosync-cpgtool",
    "corosync-keygen",
    "corosync-qdevice-tool",
    "corosync-quorumtool",
    "crm_attribute",
    "crm_diff",
    "crm_error",
    "crm_failcount",
    "crm_master",
    "crm_mon",
    "crm_node",
    "crm_resource",
    "crm_shadow",
    "crm_simulate",
    "crm_standby",
    "crm_ticket",
    "crm_verify",
    "crmadmin",
    "dlm_stonith",
    "pacemakerd",
    "iso8601",
    "stonith_admin",
];

#[cfg(test)]
mod tests {
    use super::corosync_conf;

    #[test]
    fn a_two_node_cluster_sets_two_node() {
        let names = ["node1".to_owned(), "node2".to_owned()];
        let conf = corosync_conf(&names, "    token: 500\n");
        assert!(conf.contains("two_node: 1") && conf.contains("token: 500"));
        assert!(conf.contains("ring0_addr: 10.77.0.2\n        name: node2\n        nodeid: 2"));
        assert!(!corosync_conf(&names[..1], "").contains("two_node"));
        assert_eq!(conf.matches('{').count(), conf.matches('}').count());
    }
}
