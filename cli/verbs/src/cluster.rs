//! `systole cluster`: membership, quorum, setup and the daemon's life cycle.

pub(crate) mod abandon;
mod bmc;
mod conf;
mod destroy;
pub(crate) mod device;
mod fence_devices;
mod invitation;
mod join;
mod link;
mod local;
mod node;
mod preflight;
mod remote;
mod service;
mod setup;
mod shared_disks;
mod sites;
mod stop;
mod watch;
pub(crate) mod witness;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Subcommand;
use serde::Serialize;

use crate::session::Session;
use crate::{backup, print_json, verify};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Show members, votes and links
    Status,
    /// Move or stop the resources of this node, and wait until it has left the cluster
    Stop(stop::Args),
    /// Reload corosync.conf on all nodes; if any node cannot load it, no node does
    ///
    /// Each node reads its own copy of the file, so update all nodes first.
    Reload,
    /// Save the configuration and corosync.conf in a file, with keys and secrets on request
    Backup(backup::BackupArgs),
    /// Restore a backup, after previewing its effects
    ///
    /// While the daemon is running, this restores the configuration, secrets and corosync.conf of the whole
    /// cluster, but not the state of resource agents. On a wiped node, it installs corosync.conf and the keys.
    Restore(backup::RestoreArgs),
    /// Rotate the cluster key on all nodes
    Rekey,
    /// Print events as they happen, until interrupted
    Watch,
    /// The same as 'systole verify', in the spelling of pcs
    Verify {
        /// File with a CIB
        file: Option<PathBuf>,
        #[command(flatten)]
        args: verify::Args,
    },
    /// Add or remove nodes
    #[command(subcommand)]
    Node(node::Verb),
    /// Add or remove links between the nodes
    #[command(subcommand)]
    Link(link::Verb),
    #[command(flatten)]
    Local(local::Verb),
}

impl Verb {
    /// Runs the verb if it needs no cluster; otherwise returns it as `Err`.
    #[expect(clippy::result_large_err, reason = "a program calls this once")]
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Local(verb) => Ok(local::run(verb, json)),
            Verb::Node(verb) => verb.run_offline(json).map_err(Verb::Node),
            Verb::Link(verb) => verb.run_offline(json).map_err(Verb::Link),
            verb => Err(verb),
        }
    }
}

#[derive(Serialize)]
struct StatusOutput {
    cluster: String,
    local: String,
    dc: Option<String>,
    state: String,
    quorate: bool,
    votes: u32,
    expected_votes: u32,
    quorum: u32,
    flags: Vec<String>,
    nodes: Vec<NodeOutput>,
    links: Vec<LinkOutput>,
}

#[derive(Serialize)]
struct NodeOutput {
    id: u32,
    name: String,
    member: bool,
}

#[derive(Serialize)]
struct LinkOutput {
    number: u32,
    address: String,
    unreachable: Vec<u32>,
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Status => status(session).map(|_| ()),
        Verb::Stop(args) => stop::run(session, &args, &crm_ipc::socket_path()),
        Verb::Reload => conf::reload(session, None, false, ""),
        Verb::Backup(args) => backup::save(session, &args),
        Verb::Restore(_) => anyhow::bail!("a restore cannot be combined with other commands"),
        Verb::Rekey => conf::reload(session, None, true, ""),
        Verb::Watch => watch::run(session),
        Verb::Verify { args, .. } => verify::run(session, &args).map(|_| ()),
        Verb::Node(verb) => node::run(session, verb),
        Verb::Link(verb) => link::run(session, &verb),
        Verb::Local(verb) => local::run(verb, session.json),
    }
}

/// Shows members, votes and links. The exit status reflects quorum, like `corosync-quorumtool -s`.
pub(crate) fn status(session: &mut Session) -> anyhow::Result<i32> {
    let status = read_status(session)?;
    if session.json {
        print_json(&status);
    } else {
        print_status(&status);
    }
    Ok(if status.quorate { crm_api::exit::OK } else { crm_api::exit::QUORUM })
}

fn read_status(session: &mut Session) -> anyhow::Result<StatusOutput> {
    let info = session.info()?;
    let ring = session.membership()?;

    let mut nodes: BTreeMap<_, String> =
        info.nodes.into_iter().map(|(id, name, _)| (id, name)).collect();
    nodes.extend(ring.votes_only.iter().cloned());
    let is_member = |id| ring.members.iter().any(|member| member.0 == id);

    // A partition with enough votes may still have to wait, and acts as without quorum until then.
    let reason_to_wait = session.cib_problems()?.and_then(|problems| problems.wait);
    if let Some(reason) = &reason_to_wait {
        session.warn(reason);
    }

    Ok(StatusOutput {
        cluster: info.cluster,
        local: info.name,
        dc: info.dc,
        state: info.state,
        quorate: ring.quorate && reason_to_wait.is_none(),
        votes: ring.total_votes,
        expected_votes: ring.expected_votes,
        quorum: ring.quorum,
        flags: ring.flags,
        nodes: nodes
            .into_iter()
            .map(|(id, name)| NodeOutput { id: id.0, name, member: is_member(id) })
            .collect(),
        links: ring
            .links
            .into_iter()
            .map(|(number, address, peers)| LinkOutput {
                number,
                address,
                unreachable: peers.iter().filter(|(_, up)| !up).map(|(id, _)| id.0).collect(),
            })
            .collect(),
    })
}

fn print_status(status: &StatusOutput) {
    outln!("Cluster {}, seen from {}", status.cluster, status.local);
    let quorum =
        if status.quorate { "has quorum" } else { "has NO quorum: no resources will be started" };
    outln!(
        "This partition {quorum} ({} of {} votes, {} needed)",
        status.votes,
        status.expected_votes,
        status.quorum
    );
    match &status.dc {
        // `state` is that of the local controller, so it is not shown beside another node's name.
        Some(dc) if *dc != status.local => outln!("DC: {dc}"),
        dc => outln!("DC: {} ({})", dc.as_deref().unwrap_or("none yet"), status.state),
    }

    for node in &status.nodes {
        let state = if node.member { "member" } else { "lost" };
        outln!("  {:>3} {:<20} {state}", node.id, node.name);
    }
    for link in &status.links {
        let lost: Vec<String> = link.unreachable.iter().map(u32::to_string).collect();
        let state = if lost.is_empty() {
            "all peers reachable".to_owned()
        } else {
            format!("no response from {}", lost.join(", "))
        };
        outln!("  link {} ({}): {state}", link.number, link.address);
    }
}
