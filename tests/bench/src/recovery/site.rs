//! The clusters of the benchmark. Each stack has its own agents, and the fencing that is recommended for its size.
//!
//! | | Systole | Pacemaker |
//! |---|---|---|
//! | agents | `fence_systole_ipmi`, `ocf:systole:vip` | Debian's `fence_ipmilan`, `IPaddr2` |
//! | two nodes | defaults | a fixed delay on the device of the preferred node |
//! | two nodes and a witness | `quorum device setup` | `corosync-qnetd`; for the loss of power, diskless `sbd` as the second level |
//! | three nodes | `stonith watchdog enable` | diskless `sbd` as the second fencing level |
//!
//! Systole uses no watchdog in a container, so with watchdogs its nodes are guests, where programs start far more
//! slowly. Three nodes always have them. A pair with a witness has them for the loss of power.

use std::time::Instant;

use anyhow::Context;
use tests_lab::{Lab, UNPACKED};

use super::Fault;
use crate::config::{self, IPMI_AGENT};
use crate::pacemaker::DEBIAN_IPMI_AGENT;
use crate::stack::Stack;
use crate::testbed::Testbed;
use crate::two_nodes;

/// The node that wins a fence race. Systole prefers the lowest id.
const PREFERRED: &str = "node1";
/// Pacemaker has no default. This is long enough for the BMCs here, and shorter than Systole's margin.
const PACEMAKER_RACE_DELAY: &str = "15s";
const DEFAULT_MARGIN: &str = "25s";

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

/// An idle cluster with fencing and an address.
pub(super) struct Site {
    pub(super) testbed: Testbed,
    /// The node with the address.
    pub(super) owner: String,
}

impl Site {
    pub(super) fn start(stack: Stack, layout: Layout, fault: Fault) -> anyhow::Result<Site> {
        let has_watchdogs =
            layout == Layout::Three || (layout, fault) == (Layout::Witness, Fault::NoPower);
        let mut lab = Lab::cluster("recovery", layout.nodes());
        if (stack, layout) == (Stack::Pacemaker, Layout::Witness) {
            lab = if has_watchdogs {
                // `sbd` does not start unless a vote takes less than the watchdog's timeout.
                lab.witness_with("votes: 1\ntimeout: 3000\nsync_timeout: 4000", "tls: off")
            } else {
                two_nodes::with_witness(lab)
            };
        }
        let lab = lab.env("PYTHONPATH", format!("{UNPACKED}/fence-agents/usr/share/fence"));
        let testbed = if has_watchdogs {
            Testbed::with_watchdogs(stack, lab)?
        } else {
            Testbed::start(stack, lab)?
        };

        let dc = testbed.wait_ready()?;
        match (stack, layout) {
            (Stack::Pacemaker, Layout::Witness) => two_nodes::start_witness(&testbed, stack)?,
            (Stack::Systole, Layout::Witness) => {
                _ = testbed
                    .set_up_witness_by(|script| testbed.run(PREFERRED, &["sh", "-c", script]))?
            }
            _ => {}
        }

        let owner = match layout {
            // The loss of the DC would add an election.
            Layout::Three | Layout::Witness => testbed.another(&[&dc]),
            Layout::TwoPreferred | Layout::TwoEqualWaits | Layout::TwoDrilled => PREFERRED,
            Layout::TwoOther => testbed.another(&[PREFERRED]),
        };
        let owner = owner.to_owned();

        testbed.configure(&sections(stack, layout, has_watchdogs, &testbed, &owner)?)?;
        if has_watchdogs {
            testbed.enable_watchdogs()?;
        }
        testbed
            .poll("the address has started", || testbed.status(&dc).started.contains_key("vip"))?;
        if (stack, layout) == (Stack::Systole, Layout::TwoDrilled) {
            accept_offered_margin(&testbed)?;
        }
        testbed.wait_idle()?;
        Ok(Site { testbed, owner })
    }
}

fn accept_offered_margin(testbed: &Testbed) -> anyhow::Result<()> {
    let drill = ["systole", "stonith", "drill", testbed.another(&[PREFERRED]), "--yes"];
    let said = std::thread::scope(|scope| {
        let since = Instant::now();
        let said = scope.spawn(|| testbed.run(PREFERRED, &drill));
        testbed.poll("the node is fenced", || {
            said.is_finished() || !testbed.fenced(since).is_empty()
        })?;
        testbed.rejoin(testbed.another(&[PREFERRED]))?;
        said.join().expect("a command does not panic")
    })?;

    let offer = said.lines().find(|line| line.contains("property set fencing-race-margin"));
    let offer = offer.with_context(|| format!("the drill has offered no margin: {said}"))?;
    eprintln!("{}", offer.trim());
    testbed.sh(PREFERRED, offer)?;
    Ok(())
}

/// The sections of the configuration, with the address on `owner`.
fn sections(
    stack: Stack,
    layout: Layout,
    has_watchdogs: bool,
    lab: &Lab,
    owner: &str,
) -> anyhow::Result<String> {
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
    if stack == Stack::Pacemaker && has_watchdogs {
        sections.push_str(&format!("<fencing-topology>{levels}</fencing-topology>"));
    }
    Ok(sections)
}
