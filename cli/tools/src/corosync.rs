//! Corosync's quorum and link tools.

use std::time::{Duration, Instant};

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live::request_as_self as ask;
use crm_api::{Membership, Request, Response};
use membership_base::NodeId;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{failure, usage};
use crate::output::Out;

/// Reports an error as Corosync's tools do: without the tool's name, and always with status 1.
pub(crate) fn finish(result: Result<i32, ToolError>, out: &mut Out) -> i32 {
    result.unwrap_or_else(|error| {
        out.error(&error.text);
        exit::ERROR
    })
}

pub(crate) fn membership() -> Result<Membership, ToolError> {
    match ask(&Request::Membership)? {
        Response::Membership(membership) => Ok(*membership),
        _ => Err(ToolError::unexpected_response()),
    }
}

pub(crate) const QUORUM_OPTIONS: &[Opt] = &[
    flag("status", 's', "Show quorum and members").implied("this is the default"),
    flag("list", 'l', "Show members"),
    flag("monitor", 'm', "Monitor quorum and membership changes"),
    value("expected", 'e', "Set the number of expected votes"),
    flag("ids", 'i', "Show addresses instead of names"),
    flag("hexadecimal", 'H', "Show node ids in hexadecimal"),
    value("order", 'o', "Sort members by address (a), name (n) or id (i)"),
    flag("all", 'a', "Show all addresses of each member"),
    flag(
        "parsable",
        'p',
        "Machine-readable output, which always includes the quorum device column",
    ),
    value("votes", 'v', ""),
    value("nodeid", 'n', "").idle("it applies only to --votes"),
    flag("force-unregister", 'f', ""),
    opt("help", 'h', Value::No, ""),
    opt("version", 'V', Value::No, ""),
];

pub(crate) fn quorumtool(given: &ParsedArgs, out: &mut Out) -> i32 {
    finish(quorum(given, out), out)
}

fn quorum(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    if let Some(votes) = given.get("expected") {
        let votes = votes.parse().map_err(|_| usage("invalid number of votes"))?;
        // Corosync refuses this too.
        if matches!(ask(&Request::Membership)?, Response::Membership(ring) if ring.loses_quorum_expecting(votes))
        {
            return Err(ToolError::new(
                exit::ERROR,
                "Unable to set expected votes: the cluster would lose quorum",
            ));
        }
        ask(&Request::ExpectVotes(votes))?;
    }
    if given.has("votes") {
        let text = "the votes of a node are set in corosync.conf (quorum_votes)";
        return Err(failure(text));
    }
    if given.has("force-unregister") {
        let text = "the quorum device is built into the cluster daemon: to continue without it, run \
            'systole quorum device remove'";
        return Err(failure(text));
    }
    if !given.has("monitor") {
        return quorum_once(given, out);
    }
    let mut last = None;
    loop {
        let now = membership()?;
        if last.as_ref() != Some(&now) {
            quorum_once(given, out)?;
            out.line("");
            out.flush();
            last = Some(now);
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn quorum_once(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    let mut all = membership()?;
    let id = |id: u32| match given.has("hexadecimal") {
        true => format!("{id:#010x}"),
        false => id.to_string(),
    };
    match given.get("order") {
        None | Some("a") => {}
        Some("i") => all.members.sort_by_key(|m| m.0),
        Some("n") => all.members.sort_by(|a, b| a.1.cmp(&b.1)),
        Some(other) => {
            return Err(usage(format!("'{other}' is not a valid sort order; use a, n or i")));
        }
    }
    if !given.has("list") {
        let quorate = if all.quorate { "Yes" } else { "No" };
        let blocked = if all.quorate { "" } else { "Activity blocked" };
        out.line("Quorum information\n------------------");
        let now = cib_model::ctime_text(admin_base::dates::Date::now().time());
        out.line(&format!("Date:             {now}"));
        out.line("Quorum provider:  corosync_votequorum");
        out.line(&format!("Nodes:            {}", all.members.len()));
        out.line(&format!("Node ID:          {}", id(all.local.0)));
        out.line(&format!("Ring ID:          {:x}.{:x}", all.representative.0, all.ring));
        out.line(&format!("Quorate:          {quorate}\n"));
        out.line("Votequorum information\n----------------------");
        out.line(&format!("Expected votes:   {}", all.expected_votes));
        out.line(&format!("Highest expected: {}", all.highest_expected));
        out.line(&format!("Total votes:      {}", all.total_votes));
        out.line(&format!("Quorum:           {} {blocked}", all.quorum));
        out.line(&format!("Flags:            {} ", all.flags.join(" ")));
    }
    out.line("\nMembership information\n----------------------");
    // Parsers need the column even without a quorum device.
    let with_device = all.device.is_some() || given.has("parsable");
    let column = |text: &str| if with_device { format!("{text:>10} ") } else { String::new() };
    out.line(&format!("    Nodeid      Votes {}Name", column("Qdevice")));
    for (node, name, votes, address) in &all.members {
        // NR: not registered; A: alive; V/NV: vote or no vote; NMW: not "master wins".
        let state = match &all.device {
            None => "NR",
            Some((_, holders)) if holders.contains(node) => "A,V,NMW",
            Some(_) => "A,NV,NMW",
        };
        let shown = match given.has("ids") || name.is_empty() {
            true if given.has("all") => addresses(&all, *node).join(", "),
            true => address.clone(),
            false => name.clone(),
        };
        let local = if *node == all.local { " (local)" } else { "" };
        out.line(&format!("{:>10} {votes:>10} {}{shown}{local}", id(node.0), column(state)));
    }
    if let Some((votes, _)) = &all.device {
        out.line(&format!("{:>10} {votes:>10} {}Qdevice", 0, column("")));
    }
    Ok(if all.quorate || given.has("list") { exit::OK } else { 2 })
}

/// The addresses of a configured node, by link.
fn addresses(all: &Membership, node: NodeId) -> Vec<String> {
    if node == all.local {
        return all.links.iter().map(|(_, address, _)| address.clone()).collect();
    }
    let peers = all.health.peers.iter().filter(|peer| peer.node == node);
    let mut links: Vec<_> = peers.flat_map(|peer| &peer.links).collect();
    links.sort_by_key(|link| link.link);
    links.into_iter().map(|link| link.address.clone()).collect()
}

/// How long to retry a reload while another configuration change is in progress.
const RELOAD_TIME: Duration = Duration::from_secs(30);
const RELOAD_PAUSE: Duration = Duration::from_millis(100);

pub(crate) const CFG_OPTIONS: &[Opt] = &[
    flag("links", 's', "Show the state of the links").implied("this is the default"),
    flag("nodes", 'n', "Show the connectivity to the other nodes"),
    flag("brief", 'b', "With -s: brief output; fails if a link is faulty"),
    value("interface", 'i', "With -s: show only the link with this number or address"),
    value("address", 'a', "Show the address of a node"),
    flag("shutdown", 'H', "Leave the cluster and stop the daemon"),
    flag("force", ' ', "").implied("a shutdown cannot be vetoed"),
    flag("reload", 'R', "Reload corosync.conf on all nodes"),
    flag("reopen-logs", 'L', ""),
    value("kill", 'k', ""),
    opt("help", 'h', Value::No, ""),
];

pub(crate) fn cfgtool(given: &ParsedArgs, out: &mut Out) -> i32 {
    finish(cfg(given, out), out)
}

fn cfg(given: &ParsedArgs, out: &mut Out) -> Result<i32, ToolError> {
    if given.has("shutdown") {
        ask(&Request::Shutdown)?;
        return Ok(exit::OK);
    }
    if given.has("reload") {
        out.line("Reloading corosync.conf...");
        reload()?;
        out.line("Done");
        return Ok(exit::OK);
    }
    if given.has("reopen-logs") {
        // The daemon detects log rotation by itself.
        return Ok(exit::OK);
    }
    if given.has("kill") {
        let text = "to remove a node from the membership, fence it: stonith_admin --reboot NODE";
        return Err(failure(text));
    }
    let all = membership()?;
    if let Some(node) = given.get("address") {
        let found = node.parse().map(|id| addresses(&all, NodeId(id))).unwrap_or_default();
        if found.is_empty() {
            let text = format!("no node with the id {node} is configured");
            return Err(failure(text));
        }
        out.line(&found.join(" "));
        return Ok(exit::OK);
    }
    out.line(&format!("Local node ID {}, transport knet", all.local.0));
    if given.has("nodes") {
        reachable_nodes(&all).iter().for_each(|line| out.line(line));
        return Ok(exit::OK);
    }
    links(given, &all, out)
}

/// The output of `-n`. As in Corosync, unreachable nodes are omitted.
fn reachable_nodes(all: &Membership) -> Vec<String> {
    let mut lines = Vec::new();
    for peer in all.health.peers.iter().filter(|peer| peer.links.iter().any(|link| link.up)) {
        lines.push(format!("nodeid: {} reachable", peer.node));
        for (number, local, _) in &all.links {
            let Some(link) = peer.links.iter().find(|link| u32::from(link.link) == *number) else {
                continue;
            };
            let connected = if link.up { " connected" } else { "" };
            let (remote, mtu) = (&link.address, link.mtu.unwrap_or(0));
            lines.push(format!(
                "   LINK: {number} udp ({local}->{remote}) enabled{connected} mtu: {mtu}"
            ));
        }
        lines.push(String::new());
    }
    lines
}

/// `crm` runs this on all nodes concurrently, and treats a rejection as a failure.
fn reload() -> Result<(), ToolError> {
    let began = Instant::now();
    loop {
        match ask(&Request::Reload { text: None, new_key: false }) {
            Err(error) if error.exit == crm_api::exit::BUSY && began.elapsed() < RELOAD_TIME => {
                std::thread::sleep(RELOAD_PAUSE);
            }
            result => return result.map(drop),
        }
    }
}

fn links(given: &ParsedArgs, all: &Membership, out: &mut Out) -> Result<i32, ToolError> {
    let wanted = given.get("interface");
    let mut faulty = false;
    for (number, address, peers) in &all.links {
        if wanted.is_some_and(|w| w != address && w != number.to_string()) {
            continue;
        }
        faulty |= peers.iter().any(|(id, up)| *id != all.local && !up);
        let mut peers = peers.clone();
        if peers.iter().all(|(id, _)| *id != all.local) {
            peers.push((all.local, true));
        }
        peers.sort();
        let peers = &peers;
        out.line(&format!("LINK ID {number} udp"));
        out.line(&format!("\taddr\t= {address}"));
        if given.has("brief") {
            let each = peers.iter().map(|(id, up)| match (*id == all.local, up) {
                (true, _) => 'n',
                (_, true) => '3',
                (_, false) => '1',
            });
            out.line(&format!("\tstatus\t= {}", each.collect::<String>()));
            continue;
        }
        out.line("\tstatus:");
        for (id, up) in peers {
            let word = match (*id == all.local, up) {
                (true, _) => "localhost",
                (_, true) => "connected",
                (_, false) => "disconnected",
            };
            out.line(&format!("\t\tnodeid: {:>10}:\t{word}", id.0));
        }
    }
    Ok(if faulty && given.has("brief") { exit::ERROR } else { exit::OK })
}

#[cfg(test)]
mod tests {
    use crm_api::{LinkHealth, PeerHealth};

    use super::*;

    #[test]
    fn reachable_nodes_are_listed_with_both_addresses_and_the_mtu() {
        let peer = |node: u32, up: [bool; 2]| {
            let link = |link: u8| LinkHealth {
                link,
                address: format!("10.{link}.0.{node}"),
                up: up[usize::from(link)],
                latency_us: None,
                lost_per_mille: 0,
                mtu: Some(1500),
                used: false,
            };
            let (name, state) = (String::new(), String::new());
            PeerHealth { node: NodeId(node), name, state, for_ms: 0, links: vec![link(1), link(0)] }
        };
        let links = (0..2).map(|link| (link, format!("10.{link}.0.1"), Vec::new())).collect();
        let mut all = Membership { links, ..Membership::default() };
        all.health.peers = vec![peer(2, [true, false]), peer(3, [false, false])];
        let expected = [
            "nodeid: 2 reachable",
            "   LINK: 0 udp (10.0.0.1->10.0.0.2) enabled connected mtu: 1500",
            "   LINK: 1 udp (10.1.0.1->10.1.0.2) enabled mtu: 1500",
            "",
        ];
        assert_eq!(reachable_nodes(&all), expected);
    }
}
