//! A cluster of either stack on the lab's hosts.
//!
//! Both stacks get the same hosts, `corosync.conf`, CIB fragments and command lines; only the
//! daemons and the tools behind those command lines differ. A host boots without daemons, so a
//! fenced node stays out of the cluster until [`Testbed::rejoin`].

use std::ops::Deref;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{Cluster, Guests, Kernel, LabBuilder};

use crate::config;
use crate::pacemaker::{self, Installation};
use crate::stack::Stack;
use crate::status::{self, Status};

/// The timeout of each wait and command.
const TIMEOUT: Duration = Duration::from_secs(180);
/// How long the DC must stay idle for the cluster to count as settled.
const IDLE_MIN: Duration = Duration::from_millis(500);
/// The polling interval is this fraction of the time waited so far, which bounds the relative
/// error and keeps the polling tool from taking much CPU time from the daemons.
const POLL_DIVISOR: u32 = 50;
const POLL_MIN: Duration = Duration::from_millis(10);

/// Sets a guest up with a watchdog driver and an address in the BMCs' network.
const GUEST_WITH_WATCHDOG: &str = include_str!("../../lab/guests/fallback.sh");

enum Hosts {
    Plain(Cluster),
    Guests(Guests),
}

pub(crate) struct Testbed {
    pub(crate) stack: Stack,
    hosts: Hosts,
    /// Dropped after the hosts, which use it.
    installation: Option<Installation>,
}

impl Deref for Testbed {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        match &self.hosts {
            Hosts::Plain(cluster) => cluster,
            Hosts::Guests(guests) => &guests.cluster,
        }
    }
}

impl Testbed {
    /// Boots the hosts of a [`tests_lab::Lab::cluster`], without starting the daemons.
    pub(crate) fn boot(stack: Stack, lab: LabBuilder) -> anyhow::Result<Testbed> {
        let mut lab = lab.command(["sleep", "infinity"]);
        let mut installation = None;
        if stack == Stack::Pacemaker {
            pacemaker::check_daemons()?;
            lab = installation.insert(Installation::new()?).add_to(lab);
        }
        let testbed =
            Testbed { stack, hosts: Hosts::Plain(Cluster::of(lab.build()?)), installation };
        testbed.boot_nodes()?;
        Ok(testbed)
    }

    /// A running cluster, for benchmarks that do not measure its start. Pacemaker's `dc-deadtime`
    /// is shortened for the first election only.
    pub(crate) fn start(stack: Stack, lab: LabBuilder) -> anyhow::Result<Testbed> {
        let testbed = Testbed::boot(stack, lab)?;
        let options = config::pairs("cluster_property_set", "first-start", "dc-deadtime=2s");
        if stack == Stack::Pacemaker {
            let install = format!(
                "install -o hacluster -g haclient -m 600 /dev/stdin /var/lib/pacemaker/cib/cib.xml \
                 <<END\n<cib validate-with='pacemaker-3.9' admin_epoch='0' epoch='1' \
                 num_updates='0'><configuration><crm_config>{options}</crm_config><nodes/>\
                 <resources/><constraints/></configuration><status/></cib>\nEND"
            );
            testbed.nodes().iter().try_for_each(|node| testbed.sh(node, &install).map(drop))?;
        }
        testbed.start_daemons()?;
        testbed.wait_ready()?;
        testbed.ignore_shared_load()?;
        if stack == Stack::Pacemaker {
            testbed.run(&testbed.nodes()[0], &["cibadmin", "--delete", "--xml-text", &options])?;
        }
        Ok(testbed)
    }

    /// All hosts see the load average of this machine, by which each of Pacemaker's nodes would throttle itself.
    pub(crate) fn ignore_shared_load(&self) -> anyhow::Result<()> {
        if self.stack == Stack::Pacemaker {
            let raise = ["crm_attribute", "--name", "load-threshold", "--update", "4000%"];
            self.run(&self.nodes()[0], &raise)?;
        }
        Ok(())
    }

    /// Like `start`, for [`Testbed::enable_watchdogs`]. Systole uses no watchdog in a container, so its nodes are
    /// guests, in which programs start far more slowly.
    pub(crate) fn with_watchdogs(stack: Stack, lab: LabBuilder) -> anyhow::Result<Testbed> {
        if stack == Stack::Pacemaker {
            return Testbed::start(stack, pacemaker::with_diskless_sbd(lab)?);
        }

        let prepare =
            format!("{GUEST_WITH_WATCHDOG}\n[ ! -e /var/lib/lab/alive.1 ] || daemon=true");
        let guests = Guests::build(lab.guest_kernel(Kernel::Fast), &prepare, "")?;
        guests.cluster.power_on_nodes()?;
        guests.wait_complete();
        Ok(Testbed { stack, hosts: Hosts::Guests(guests), installation: None })
    }

    pub(crate) fn enable_watchdogs(&self) -> anyhow::Result<()> {
        let command: &[&str] = match self.stack {
            Stack::Systole => &["systole", "stonith", "watchdog", "enable"],
            Stack::Pacemaker => &[
                "crm_attribute",
                "-n",
                "stonith-watchdog-timeout",
                "-v",
                pacemaker::SBD_FENCING_TIMEOUT,
            ],
        };
        self.run(&self.nodes()[0], command).map(drop)
    }

    /// Whether the node has reset itself, or its daemons have given up.
    pub(crate) fn has_ended(&self, node: &str) -> bool {
        match &self.hosts {
            Hosts::Plain(_) => self.daemons(node).is_err(),
            Hosts::Guests(guests) => guests.lives(node).is_ok_and(|lives| lives.len() > 1),
        }
    }

    /// Boots all nodes, which must be off.
    pub(crate) fn boot_nodes(&self) -> anyhow::Result<()> {
        self.nodes().iter().try_for_each(|node| self.boot_node(node))
    }

    fn boot_node(&self, node: &str) -> anyhow::Result<()> {
        self.power_on(node)?;
        if let Some(installation) = &self.installation {
            self.sh(node, &installation.boot_script())?;
        }
        Ok(())
    }

    /// Starts the daemons on all nodes and returns at once.
    pub(crate) fn start_daemons(&self) -> anyhow::Result<()> {
        self.nodes().iter().try_for_each(|node| self.start_daemons_on(node))
    }

    fn start_daemons_on(&self, node: &str) -> anyhow::Result<()> {
        let start = match self.stack {
            Stack::Systole => "exec systole daemon",
            Stack::Pacemaker => pacemaker::START,
        };
        Ok(self.spawn(node, &["sh", "-c", &format!("exec >>/proc/1/fd/1 2>&1; {start}")])?)
    }

    /// Restarts a fenced node, once no fence agent can power it off again.
    pub(crate) fn rejoin(&self, node: &str) -> anyhow::Result<()> {
        let survivor = self.another(&[node]);
        let runs_agent = |host: &String| {
            let processes = self.processes(host).unwrap_or_default();
            processes.iter().any(|(_, command)| command.contains("fence_"))
        };
        self.poll("fencing has ended", || {
            self.status(survivor).offline.contains(node) && !self.nodes().iter().any(runs_agent)
        })?;
        self.boot_node(node)?;
        self.start_daemons_on(node)?;
        self.wait_idle()
    }

    /// Runs a command on a node and returns its output; an error if it fails.
    pub(crate) fn run(&self, node: &str, command: &[&str]) -> anyhow::Result<String> {
        if let Hosts::Guests(guests) = &self.hosts {
            let quoted = Vec::from_iter(
                command.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))),
            );
            return guests.ask_within(node, &quoted.join(" "), TIMEOUT);
        }

        let output = self.exec(node, command, TIMEOUT)?;
        ensure!(output.success(), "{command:?} on {node}: {:?} {}", output.code(), output.stderr);
        Ok(output.stdout)
    }

    /// Merges sections such as `<resources>` into the configuration, in one update.
    pub(crate) fn configure(&self, sections: &str) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, format!("<configuration>{sections}</configuration>"))?;
        let path = file.path().to_string_lossy();
        let modify = ["cibadmin", "--modify", "--scope", "configuration", "--xml-file", &path];
        self.run(&self.nodes()[0], &modify).map(drop)
    }

    /// The status as seen by a node; empty if its daemons do not answer.
    pub(crate) fn status(&self, node: &str) -> Status {
        self.run(node, &status::COMMAND).and_then(|xml| Status::parse(&xml)).unwrap_or_default()
    }

    /// The DC, if it has quorum and all nodes are online.
    pub(crate) fn ready_dc(&self) -> Option<String> {
        let Status { dc, online, .. } = self.status(&self.nodes()[0]);
        dc.filter(|_| self.nodes().iter().all(|node| online.contains(node)))
    }

    /// Waits until all nodes are online and have a DC with quorum; returns the DC.
    pub(crate) fn wait_ready(&self) -> anyhow::Result<String> {
        let mut dc = None;
        self.poll("all nodes are online", || {
            dc = self.ready_dc();
            dc.is_some()
        })?;
        dc.context("no DC")
    }

    /// Whether the controller of `dc` has no transition in progress.
    pub(crate) fn is_idle(&self, dc: &str) -> bool {
        self.run(dc, &["crmadmin", "--status", dc]).is_ok_and(|text| text.contains("S_IDLE"))
    }

    /// Waits until all nodes are online and the DC has been idle for [`IDLE_MIN`].
    pub(crate) fn wait_idle(&self) -> anyhow::Result<()> {
        let mut busy_at = Instant::now();
        self.poll("the cluster is idle", || {
            if !self.ready_dc().is_some_and(|dc| self.is_idle(&dc)) {
                busy_at = Instant::now();
                return false;
            }
            busy_at.elapsed() >= IDLE_MIN
        })
    }

    /// Waits until `condition` holds.
    pub(crate) fn poll(
        &self,
        what: &str,
        mut condition: impl FnMut() -> bool,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        while !condition() {
            ensure!(
                began.elapsed() < TIMEOUT,
                "{}: not within {TIMEOUT:?}: {what}\n{}{}",
                self.stack.name(),
                self.consoles(),
                self.run(&self.nodes()[0], &["crm_mon", "-1"]).unwrap_or_default()
            );
            std::thread::sleep((began.elapsed() / POLL_DIVISOR).max(POLL_MIN));
        }
        Ok(())
    }

    /// The process IDs of the stack's daemons on a host.
    pub(crate) fn daemons(&self, host: &str) -> anyhow::Result<Vec<i32>> {
        let is_daemon = |command: &str| {
            let program = command.split(' ').next().and_then(|path| path.rsplit('/').next());
            let program = program.unwrap_or_default();
            match self.stack {
                Stack::Systole => program == "systole",
                Stack::Pacemaker => program == "corosync" || program.starts_with("pacemaker"),
            }
        };
        let processes = self.processes(host)?.into_iter();
        let pids: Vec<i32> =
            processes.filter(|(_, command)| is_daemon(command)).map(|(pid, _)| pid).collect();
        ensure!(!pids.is_empty(), "{} does not run on {host}", self.stack.name());
        Ok(pids)
    }
}
