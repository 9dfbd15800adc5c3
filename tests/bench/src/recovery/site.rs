//! The clusters of the benchmark. Each stack has its own agents, and the fencing that is recommended for its size.
//!
//! | | Systole | Pacemaker |
//! |---|---|---|
//! | agents | `fence_systole_ipmi`, `ocf:systole:vip` | Debian's `fence_ipmilan`, `IPaddr2` |
//! | two nodes | defaults | a fixed delay on the device of the preferred node |
//! | three nodes | `stonith watchdog enable` | diskless `sbd` as the second fencing level |
//!
//! Systole uses no watchdog in a container, so for the fault that needs one its nodes are guests. Programs start far
//! more slowly there. With the other faults, the BMC confirms the fence before a watchdog could.

use std::time::Duration;

use tests_lab::{Cluster, Guests, Lab, UNPACKED};

use super::Fault;
use crate::config::{self, IPMI_AGENT};
use crate::pacemaker::{self, DEBIAN_IPMI_AGENT, SBD_FENCING_TIMEOUT};
use crate::stack::Stack;
use crate::testbed::Testbed;

/// The node that wins a fence race. Systole prefers the lowest id.
const PREFERRED: &str = "node1";
/// Pacemaker has no default. This is long enough for the BMCs here, and shorter than Systole's margin.
const PACEMAKER_RACE_DELAY: &str = "15s";
/// Sets a guest up with a watchdog driver and an address in the BMCs' network.
const GUEST_WITH_WATCHDOG: &str = include_str!("../../../lab/guests/fallback.sh");
/// Programs start slowly in a guest.
const GUEST_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Layout {
    /// Three nodes, with watchdogs behind the BMCs
    Three,
    /// Two nodes; the address is on the one that wins a fence race
    TwoPreferred,
    /// Two nodes; the address is on the one that loses a fence race
    TwoOther,
}

impl Layout {
    pub(super) fn name(self) -> &'static str {
        match self {
            Layout::Three => "three nodes",
            Layout::TwoPreferred => "two nodes, the preferred one",
            Layout::TwoOther => "two nodes, the other one",
        }
    }
}

enum Hosts {
    Plain(Testbed),
    Guests(Guests),
}

/// An idle cluster with fencing and an address.
pub(super) struct Site {
    hosts: Hosts,
    /// The node with the address.
    pub(super) owner: String,
}

impl Site {
    pub(super) fn start(stack: Stack, layout: Layout, fault: Fault) -> anyhow::Result<Site> {
        match (stack, layout, fault) {
            (Stack::Systole, Layout::Three, Fault::NoPower) => Site::in_guests(),
            _ => Site::on_plain_hosts(stack, layout),
        }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        match &self.hosts {
            Hosts::Plain(testbed) => testbed,
            Hosts::Guests(guests) => &guests.cluster,
        }
    }

    fn on_plain_hosts(stack: Stack, layout: Layout) -> anyhow::Result<Site> {
        let has_sbd = stack == Stack::Pacemaker && layout == Layout::Three;
        let mut lab = Lab::cluster("recovery", if layout == Layout::Three { 3 } else { 2 });
        if has_sbd {
            lab = pacemaker::with_diskless_sbd(lab)?;
        }
        let lab = lab.env("PYTHONPATH", format!("{UNPACKED}/fence-agents/usr/share/fence"));
        let testbed = Testbed::start(stack, lab)?;

        let dc = testbed.wait_ready()?;
        let owner = match layout {
            // The loss of the DC would add an election.
            Layout::Three => testbed.another(&[&dc]),
            Layout::TwoPreferred => PREFERRED,
            Layout::TwoOther => testbed.another(&[PREFERRED]),
        };
        let owner = owner.to_owned();

        testbed.configure(&sections(stack, layout, &testbed, &owner)?)?;
        if has_sbd {
            let set =
                ["crm_attribute", "-n", "stonith-watchdog-timeout", "-v", SBD_FENCING_TIMEOUT];
            testbed.run(&dc, &set)?;
        }
        testbed
            .poll("the address has started", || testbed.status(&dc).started.contains_key("vip"))?;
        testbed.wait_idle()?;
        Ok(Site { hosts: Hosts::Plain(testbed), owner })
    }

    fn in_guests() -> anyhow::Result<Site> {
        let guests = Guests::build(Lab::cluster("recovery", 3), GUEST_WITH_WATCHDOG, "")?;
        guests.cluster.power_on_nodes()?;
        guests.wait_complete();
        let ask = |script: &str| guests.ask_within(PREFERRED, script, GUEST_TIMEOUT);

        let dc = ask("until crmadmin --dc_lookup --quiet; do sleep 1; done 2>&1 | tail -1")?;
        let owner = guests.cluster.another(&[dc.trim()]).to_owned();
        let sections = sections(Stack::Systole, Layout::Three, &guests.cluster, &owner)?;
        ask(&format!(
            "set -e
            cibadmin --modify --scope configuration --xml-text \"<configuration>{sections}</configuration>\"
            systole stonith watchdog enable
            crm_resource --wait"
        ))?;
        Ok(Site { hosts: Hosts::Guests(guests), owner })
    }
}

/// The sections of the configuration, with the address on `owner`.
fn sections(stack: Stack, layout: Layout, lab: &Lab, owner: &str) -> anyhow::Result<String> {
    let (fence_agent, vip_agent) = match stack {
        Stack::Systole => (IPMI_AGENT, "ocf:systole:vip"),
        Stack::Pacemaker => (DEBIAN_IPMI_AGENT, "ocf:heartbeat:IPaddr2"),
    };

    let mut devices = String::new();
    let mut levels = String::new();
    for node in lab.nodes() {
        let mut more = String::new();
        if stack == Stack::Pacemaker && layout != Layout::Three && node == PREFERRED {
            more = format!("pcmk_delay_base={PACEMAKER_RACE_DELAY}");
        }
        devices.push_str(&config::ipmi_device(lab, fence_agent, node, &more)?);

        for (index, device) in [(1, &*format!("power-{node}")), (2, "watchdog")] {
            levels.push_str(&format!(
                "<fencing-level id='{node}-{index}' target='{node}' index='{index}' devices='{device}'/>"
            ));
        }
    }

    let mut sections = config::vip_with(&devices, vip_agent, owner);
    if stack == Stack::Pacemaker && layout == Layout::Three {
        sections.push_str(&format!("<fencing-topology>{levels}</fencing-topology>"));
    }
    Ok(sections)
}
