//! The clusters of the benchmark. Each stack has its own agents, and the fencing that is recommended for its size.
//!
//! | | Systole | Pacemaker |
//! |---|---|---|
//! | agents | `fence_systole_ipmi`, `ocf:systole:vip` | Debian's `fence_ipmilan`, `IPaddr2` |
//! | two nodes | defaults | a fixed delay on the device of the preferred node |
//! | two nodes and a witness | `quorum device setup` | `corosync-qnetd`, and diskless `sbd` as the second level |
//! | three nodes | `stonith watchdog enable` | diskless `sbd` as the second fencing level |
//!
//! Systole uses no watchdog in a container, so for the fault that needs one its nodes are guests. Programs start far
//! more slowly there. With the other faults, the BMC confirms the fence before a watchdog could.

use std::time::Duration;

use anyhow::Context;
use tests_lab::{Cluster, Guests, Lab, UNPACKED};

use super::Fault;
use crate::config::{self, IPMI_AGENT};
use crate::pacemaker::{self, DEBIAN_IPMI_AGENT, SBD_FENCING_TIMEOUT};
use crate::stack::Stack;
use crate::testbed::Testbed;
use crate::two_nodes;

/// The node that wins a fence race. Systole prefers the lowest id.
const PREFERRED: &str = "node1";
/// Pacemaker has no default. This is long enough for the BMCs here, and shorter than Systole's margin.
const PACEMAKER_RACE_DELAY: &str = "15s";
const DEFAULT_MARGIN: &str = "25s";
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
    /// Like two-preferred, and Pacemaker's delay is Systole's margin
    TwoEqualWaits,
    /// Like two-preferred, with the margin that Systole offers after a drill
    TwoDrilled,
    /// Two nodes and a witness, with watchdogs behind the BMCs
    Witness,
}

impl Layout {
    pub(super) fn name(self) -> &'static str {
        match self {
            Layout::Three => "three nodes",
            Layout::TwoPreferred => "two nodes, the preferred one",
            Layout::TwoOther => "two nodes, the other one",
            Layout::TwoEqualWaits => "two nodes, the preferred one, equal waits",
            Layout::TwoDrilled => "two nodes, the preferred one, the offered margin",
            Layout::Witness => "two nodes and a witness",
        }
    }

    fn nodes(self) -> usize {
        if self == Layout::Three { 3 } else { 2 }
    }

    fn has_third_vote(self) -> bool {
        matches!(self, Layout::Three | Layout::Witness)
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
            (Stack::Systole, Layout::Three | Layout::Witness, Fault::NoPower) => {
                Site::in_guests(layout)
            }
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
        let has_sbd = stack == Stack::Pacemaker && layout.has_third_vote();
        let mut lab = Lab::cluster("recovery", layout.nodes());
        if (stack, layout) == (Stack::Pacemaker, Layout::Witness) {
            lab = two_nodes::with_witness(lab);
        }
        if has_sbd {
            lab = pacemaker::with_diskless_sbd(lab)?;
        }
        let lab = lab.env("PYTHONPATH", format!("{UNPACKED}/fence-agents/usr/share/fence"));
        let testbed = Testbed::start(stack, lab)?;

        let dc = testbed.wait_ready()?;
        match (stack, layout) {
            (Stack::Pacemaker, Layout::Witness) => two_nodes::start_witness(&testbed, stack)?,
            (Stack::Systole, Layout::Witness) => _ = testbed.set_up_witness()?,
            _ => {}
        }

        let owner = match layout {
            // The loss of the DC would add an election.
            Layout::Three | Layout::Witness => testbed.another(&[&dc]),
            Layout::TwoPreferred | Layout::TwoEqualWaits | Layout::TwoDrilled => PREFERRED,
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
        if (stack, layout) == (Stack::Systole, Layout::TwoDrilled) {
            accept_offered_margin(&testbed)?;
        }
        testbed.wait_idle()?;
        Ok(Site { hosts: Hosts::Plain(testbed), owner })
    }

    fn in_guests(layout: Layout) -> anyhow::Result<Site> {
        let guests =
            Guests::build(Lab::cluster("recovery", layout.nodes()), GUEST_WITH_WATCHDOG, "")?;
        guests.cluster.power_on_nodes()?;
        guests.wait_complete();
        let ask = |script: &str| guests.ask_within(PREFERRED, script, GUEST_TIMEOUT);

        let dc = ask("until crmadmin --dc_lookup --quiet; do sleep 1; done 2>&1 | tail -1")?;
        let owner = guests.cluster.another(&[dc.trim()]).to_owned();
        let sections = sections(Stack::Systole, layout, &guests.cluster, &owner)?;
        if layout == Layout::Witness {
            guests.cluster.set_up_witness_by(ask)?;
        }
        ask(&format!(
            "set -e
            cibadmin --modify --scope configuration --xml-text \"<configuration>{sections}</configuration>\"
            systole stonith watchdog enable
            crm_resource --wait"
        ))?;
        Ok(Site { hosts: Hosts::Guests(guests), owner })
    }
}

fn accept_offered_margin(testbed: &Testbed) -> anyhow::Result<()> {
    let drill = ["systole", "stonith", "drill", testbed.another(&[PREFERRED]), "--yes"];
    let said = testbed.exec(PREFERRED, &drill, GUEST_TIMEOUT)?.stdout;

    let offer = said.lines().find(|line| line.contains("property set fencing-race-margin"));
    let offer = offer.with_context(|| format!("the drill has offered no margin: {said}"))?;
    eprintln!("{}", offer.trim());
    testbed.sh(PREFERRED, offer)?;
    Ok(())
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
        if stack == Stack::Pacemaker && !layout.has_third_vote() && node == PREFERRED {
            let delay =
                if layout == Layout::TwoEqualWaits { DEFAULT_MARGIN } else { PACEMAKER_RACE_DELAY };
            more = format!("pcmk_delay_base={delay}");
        }
        devices.push_str(&config::ipmi_device(lab, fence_agent, node, &more)?);

        for (index, device) in [(1, &*format!("power-{node}")), (2, "watchdog")] {
            levels.push_str(&format!(
                "<fencing-level id='{node}-{index}' target='{node}' index='{index}' devices='{device}'/>"
            ));
        }
    }

    let mut sections = config::vip_with(&devices, vip_agent, owner);
    if stack == Stack::Pacemaker && layout.has_third_vote() {
        sections.push_str(&format!("<fencing-topology>{levels}</fencing-topology>"));
    }
    Ok(sections)
}
