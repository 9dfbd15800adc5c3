//! Applies the phases of a disturbance to a lab.
//!
//! Frames are dropped in the switch, so a host sees neither an error nor a change of its carrier. Only the first
//! network is disturbed; the BMCs and a second link use the other one.

use std::net::UdpSocket;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{CLIENT, Lab};

use super::disturbance::{Condition, Host, Path, Phase, paths_of};

/// A saturated link is slow, so that filling it takes little processor time.
const SLOW_LINK: &str = "tbf rate 1mbit burst 4k";
/// With [`BULK_INTERVAL`], this offers one and a half times the rate of the slow link.
const BULK_BYTES: usize = 1400;
const BULK_INTERVAL: Duration = Duration::from_micros(7500);
/// Nothing listens on this port.
const DISCARD_PORT: u16 = 9;

pub(super) fn name(node: Host) -> String {
    format!("node{node}")
}

/// Returns after the last phase, with a healthy network.
pub(super) fn disturb(lab: &Lab, phases: &[Phase]) -> anyhow::Result<()> {
    for phase in phases {
        apply(lab, phase)?;
    }
    drop_frames(lab, &[], 0)
}

fn apply(lab: &Lab, phase: &Phase) -> anyhow::Result<()> {
    // The command that ends a phase takes about as long as the one that begins it.
    let end = Instant::now() + phase.length;
    let wait = || std::thread::sleep(end.saturating_duration_since(Instant::now()));

    match &phase.condition {
        Condition::Healthy => {
            drop_frames(lab, &[], 0)?;
            wait();
        }
        Condition::Loss { paths, percent } => {
            drop_frames(lab, paths, *percent)?;
            wait();
        }
        Condition::Delay { node, by } => {
            let _cable = lab.delay(&name(*node), *by)?;
            std::thread::sleep(phase.length);
            lab.heal()?;
        }
        Condition::FullUplink { node } => {
            let node = name(*node);
            let limit = format!(
                "tc qdisc add dev eth0 root handle 1: {SLOW_LINK} limit 1m && \
                 tc qdisc add dev eth0 parent 1:1 pfifo_fast"
            );
            lab.sh(&node, &limit)?;
            send_bulk(lab, &node, CLIENT, end)?;
        }
        Condition::FullDownlink { node, queue } => {
            let port = port(*node);
            let latency = queue.as_millis();
            let limit = format!("tc qdisc add dev {port} root {SLOW_LINK} latency {latency}ms");
            run_in_switch(lab, &limit)?;
            send_bulk(lab, CLIENT, &name(*node), end)?;
        }
        Condition::Paused { node } => {
            // The hosts share this machine's kernel, which would still answer.
            drop_frames(lab, &paths_of(&[*node], lab.nodes().len() + 1), 100)?;
            let node = name(*node);
            lab.freeze(&node)?;
            wait();

            drop_frames(lab, &[], 0)?;
            if lab.is_on(&node)? {
                lab.thaw(&node)?;
            }
        }
    }
    Ok(())
}

/// The switch's end of a host's cable.
fn port(host: Host) -> String {
    format!("h{host}n0")
}

/// Replaces the switch's rules in one transaction.
fn drop_frames(lab: &Lab, paths: &[Path], percent: u64) -> anyhow::Result<()> {
    let share = match percent {
        100 => String::new(),
        _ => format!("numgen random mod 100 < {percent}"),
    };
    let mut rules = String::new();
    for (from, to) in paths {
        rules += &format!("iifname {} oifname {} {share} drop\n", port(*from), port(*to));
    }

    // Deleting rules makes `nft` wait for the kernel, but only after they have ceased to apply.
    let script = format!(
        "nft -f - <<END
        table bridge disturbance
        flush table bridge disturbance
        table bridge disturbance {{
            chain paths {{
                type filter hook forward priority 0
                {rules}
            }}
        }}\nEND"
    );
    run_in_switch(lab, &script)
}

fn run_in_switch(lab: &Lab, script: &str) -> anyhow::Result<()> {
    let run = || Command::new("sh").args(["-c", script]).output();
    let output = lab.switch_network().run(run)?.context("cannot run sh")?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Sends datagrams at a constant rate until `end`.
fn send_bulk(lab: &Lab, from: &str, to: &str, end: Instant) -> anyhow::Result<()> {
    let source = lab.address(from)?;
    let destination = lab.address(to)?;
    let socket = lab.network(from)?.run(|| UdpSocket::bind((source, 0)))??;
    socket.set_nonblocking(true)?;

    let mut due = Instant::now();
    while due < end {
        // This fails while the queue is full, and after a fence.
        let _ = socket.send_to(&[0; BULK_BYTES], (destination, DISCARD_PORT));
        due += BULK_INTERVAL;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}
