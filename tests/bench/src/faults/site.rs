//! A cluster with an address, a container and a database, as far as its manager can run them.

use std::net::Ipv4Addr;
use std::ops::Deref;
use std::path::Path;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use tests_lab::{Cluster, Database, Lab, Writers};

use crate::stack::Stack;
use crate::testbed::Testbed;
use crate::{config, patroni, two_nodes};

pub(super) const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 101);
pub(super) const CONTAINER: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 102);

/// Creates an image with a web server.
const MAKE_IMAGE: &str = r#"set -e; d=$(mktemp -d); mkdir $d/bin $d/www; cp /bin/busybox $d/bin/
for name in sh httpd wget; do ln -s busybox $d/bin/$name; done
printf '#!/bin/sh\ntrap exit TERM\nhttpd -f -p 80 -h /www &\nwait\n' >$d/bin/serve; chmod +x $d/bin/serve
printf '#!/bin/sh\nexec wget -qO- http://127.0.0.1/\n' >$d/bin/check; chmod +x $d/bin/check
hostname >$d/www/index.html
tar -C $d -c . | podman import --change 'CMD ["serve"]' - web:1; rm -r $d"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Manager {
    /// All three services, with the built-in agents
    Systole,
    /// The address and the container, with Debian's agents
    Pacemaker,
    /// The database
    Patroni,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Layout {
    ThreeNodes,
    PairWithWitness,
}

enum Hosts {
    Systole(Database),
    Pacemaker(Testbed),
    Patroni(Cluster),
}

pub(super) struct Site {
    pub(super) manager: Manager,
    /// The node with all services.
    pub(super) active: String,
    hosts: Hosts,
    /// Has the hosts' `podman`.
    _tools: Option<TempDir>,
}

impl Deref for Site {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        match &self.hosts {
            Hosts::Systole(database) => database,
            Hosts::Pacemaker(testbed) => testbed,
            Hosts::Patroni(cluster) => cluster,
        }
    }
}

impl Site {
    /// Each of `disks` is a directory that gets a file system of its own.
    pub(super) fn systole(layout: Layout, disks: &[&str]) -> anyhow::Result<Site> {
        let lab = match layout {
            Layout::ThreeNodes => Database::lab("faults", 3),
            Layout::PairWithWitness => two_nodes::with_witness(Database::lab("faults", 2)),
        };
        let lab = lab.lossy(disks);

        let tools = tempfile::tempdir()?;
        let db = Database::without_database(lab.podman(tools.path())?)?;
        if db.nodes().len() == 2 {
            two_nodes::start_witness(&db, Stack::Systole)?;
        }
        for node in db.nodes() {
            db.sh(node, MAKE_IMAGE)?;
        }

        let create = format!(
            "systole database create pg postgresql --address {} --hba '{}' --wait=150",
            Database::ADDRESS,
            Database::HBA
        );
        db.run("node1", &create)?;
        ensure!(Database::holds_soon(|| db.redundant_primary().is_some()), "{}", db.logs());
        let active = db.redundant_primary().context("no primary")?;
        db.sql(&active, Writers::TABLE)?;

        let agents = ["ocf:systole:vip", "ocf:systole:container"];
        let xml = services(agents, "health_port=80 health_path=/", &active);
        let modify =
            format!("cibadmin -M -o configuration -X \"<configuration>{xml}</configuration>\"");
        db.run("node1", &modify)?;
        db.settle();
        Ok(Site {
            manager: Manager::Systole,
            active,
            hosts: Hosts::Systole(db),
            _tools: Some(tools),
        })
    }

    pub(super) fn pacemaker(disks: &[&str]) -> anyhow::Result<Site> {
        let tools = tempfile::tempdir()?;
        let lab = Lab::cluster("faults", 3).podman(tools.path())?.lossy(disks);
        let testbed = Testbed::start(Stack::Pacemaker, lab)?;

        // Pacemaker's hosts have only the standard directories in their PATH.
        let layers = format!("lowerdir={}:/usr/sbin", tools.path().display());
        for node in testbed.nodes() {
            testbed
                .run(node, &["mount", "-t", "overlay", "overlay", "-o", &layers, "/usr/sbin"])?;
            testbed.sh(node, MAKE_IMAGE)?;
        }

        let active = testbed.wait_ready()?;
        let devices = config::ipmi_devices(&testbed, config::IPMI_AGENT)?;
        testbed.configure(&format!("<resources>{devices}</resources>"))?;
        let agents = ["ocf:heartbeat:IPaddr2", "ocf:heartbeat:podman"];
        testbed.configure(&services(agents, "monitor_cmd=check", &active))?;
        testbed.wait_idle()?;

        let hosts = Hosts::Pacemaker(testbed);
        Ok(Site { manager: Manager::Pacemaker, active, hosts, _tools: Some(tools) })
    }

    pub(super) fn patroni(disks: &[&str], program: &Path, etcd: &Path) -> anyhow::Result<Site> {
        let cluster = patroni::start(Lab::builder("faults", 3).lossy(disks), program, etcd)?;
        let active = patroni::primary(&cluster).context("no primary")?;
        Ok(Site { manager: Manager::Patroni, active, hosts: Hosts::Patroni(cluster), _tools: None })
    }

    pub(super) fn database(&self) -> anyhow::Result<&Database> {
        match &self.hosts {
            Hosts::Systole(database) => Ok(database),
            _ => anyhow::bail!("only Systole's site has such a database"),
        }
    }

    /// The node that suffers the faults of a standby.
    pub(super) fn standby(&self) -> &str {
        self.another(&[&self.active])
    }

    /// A node that knows the state of the services. In a pair, the one without a fault may lose a split.
    pub(super) fn observer(&self) -> &str {
        if self.nodes().len() > 2 {
            return self.another(&[&self.active, self.standby()]);
        }

        let status = self.json(self.standby(), "cluster status");
        let has_lost = !status.is_ok_and(|status| status["quorate"] == true);
        if has_lost && self.is_on(&self.active).unwrap_or(false) {
            &self.active
        } else {
            self.standby()
        }
    }

    /// The addresses that a database client tries in turn.
    pub(super) fn database_servers(&self) -> Vec<Ipv4Addr> {
        match self.manager {
            Manager::Systole => vec![Database::ADDRESS],
            Manager::Pacemaker => Vec::new(),
            Manager::Patroni => self.nodes().iter().flat_map(|node| self.address(node)).collect(),
        }
    }

    pub(super) fn logs(&self) -> String {
        let mut text = self.whole_consoles();
        if let Hosts::Systole(database) = &self.hosts {
            for node in self.nodes() {
                text += &format!("---- agent of {node}\n{}", database.agent_log(node));
            }
            let reports = "systole health; systole incident list; systole incident";
            text += &self.sh(self.observer(), reports).unwrap_or_default();
        }
        text
    }
}

/// The address and the container, with the monitor intervals of the manual. They start on `node`, and do not fail
/// back.
fn services([address_agent, container_agent]: [&str; 2], health_check: &str, node: &str) -> String {
    let vip = |id, ip| config::primitive(id, address_agent, &format!("ip={ip} cidr_netmask=24"), 2);
    let address = vip("address", ADDRESS);
    let web_ip = vip("web-ip", CONTAINER);
    let parameters = format!("image=localhost/web:1 run_opts=--network=host {health_check}");
    let web = config::primitive("web", container_agent, &parameters, 5);

    let sticky = |id| config::pairs("meta_attributes", id, "resource-stickiness=100");
    let location =
        |id| format!("<rsc_location id='{id}-home' rsc='{id}' node='{node}' score='50'/>");
    format!(
        "<resources><group id='front'>{}{address}</group><group id='site'>{}{web_ip}{web}</group></resources>\
         <constraints>{}{}</constraints>",
        sticky("front-meta"),
        sticky("site-meta"),
        location("front"),
        location("site")
    )
}
