//! Urgent problems and their remedies, shown first in the status.

use std::collections::BTreeMap;

use cib_store::unconfirmed;
use cib_xml::Doc;
use crm_api::{CibProblems, Info, Membership};
use crm_fencer::{Record, State};
use crm_history::Absence;
use crm_scheduler::overview::{Overview, lacks_promoted, reported_problems};
use crm_scheduler::reachability::{self, Unreachable};

use super::{Fencing, Node, RETRIED, VOTES_ONLY};
use crate::time;

pub(super) const IN_MAINTENANCE: &str = "The whole cluster is in maintenance: resources are not monitored \
    or recovered. To resume, run 'systole property set maintenance-mode=false'.";

/// Urgent problems, each with its remedy. `voters` are the vote-only nodes.
pub(super) fn attention(
    info: &Info,
    view: &Overview,
    fencing: &[Fencing],
    voters: &[Node],
    cib: &CibProblems,
) -> Vec<String> {
    // A node that has joined lists itself as a member.
    if !info.nodes.iter().any(|(.., member)| *member) {
        let text = "This node has not joined the cluster and shows its last known state. See 'systole \
            membership' and the node's log for what it is waiting for.";
        return vec![text.to_owned()];
    }
    let mut out: Vec<String> = cib.losses.iter().map(|loss| format!("{loss}.")).collect();
    if let Some(wait) = &cib.wait {
        out.push(format!("{wait}."));
    } else if !info.quorate {
        let members = info.nodes.iter().filter(|n| n.2).count();
        let missing = voters.iter().filter(|voter| voter.state != VOTES_ONLY);
        let missing: Vec<&str> = missing.map(|voter| &*voter.name).collect();
        let voting = match missing.is_empty() {
            true => String::new(),
            false => format!(", including {} ({VOTES_ONLY}),", missing.join(", ")),
        };
        out.push(format!(
            "No quorum: only {} of {} nodes are online; no resources will be started. Restore \
             nodes{voting} or network links.",
            members + voters.len() - missing.len(),
            info.nodes.len() + voters.len()
        ));
    }
    match &info.waits_for {
        // Only relevant with quorum: without it, nothing starts anyway.
        Some(what) if info.quorate => out.push(format!(
            "The cluster is forming: no resources are started or recovered while it waits for {what}."
        )),
        _ if info.dc.is_none() => {
            out.push("The cluster is forming: no DC has been elected yet.".to_owned());
        }
        _ => {}
    }
    if view.in_maintenance {
        out.push(IN_MAINTENANCE.to_owned());
    }
    for node in view.nodes.iter().filter(|n| n.unclean) {
        let name = &node.name;
        if let Some((_, left_ms)) = info.awaited.iter().find(|(awaited, _)| **awaited == **name) {
            out.push(format!(
                "Node {name} is missing. Its resources are not recovered until it returns, its fence \
                 device reports it as off, or the grace period ends in {:.1} s.",
                *left_ms as f64 / 1000.0
            ));
            continue;
        }
        let failed = fencing.iter().find(|f| f.target == **name);
        let again = failed.map_or(RETRIED, Fencing::again);
        let state = if node.online { "is unclean" } else { "was lost" };
        match failed.and_then(|f| f.reason.as_ref()) {
            Some(reason) => out.push(format!(
                "Node {name} {state} and could not be fenced: {reason}. Its resources will not be \
                 recovered until fencing succeeds; {again}. If you have verified that the node is \
                 down: systole stonith confirm {name} --i-have-checked"
            )),
            None => out.push(format!(
                "Node {name} {state}; its resources will be recovered once it has been fenced."
            )),
        }
    }
    let is_online = |name: &str| view.nodes.iter().any(|node| node.online && *node.name == *name);
    for fence in fencing.iter().filter(|fence| fence.action == "on" && is_online(&fence.target)) {
        let Fencing { target, state, reason, .. } = fence;
        let what = match reason {
            _ if state == "done" => continue,
            Some(reason) => format!("could not be unfenced: {reason}; {}", fence.again()),
            None => "is being unfenced".to_owned(),
        };
        out.push(format!(
            "Node {target} {what}. Resources that require unfencing do not start there until unfencing \
             succeeds."
        ));
    }
    for (name, why) in &info.detained {
        out.push(format!(
            "Node {name} cannot leave the cluster: {why}. After shutdown-escalation it leaves \
             anyway."
        ));
    }
    for rsc in view.resources.iter().filter(|rsc| lacks_promoted(view, rsc)) {
        let id = &rsc.shown_id;
        out.push(format!(
            "{id} is running, but no instance of it is promoted: see 'systole explain {id}'."
        ));
    }
    out.extend(reported_problems(view).map(|(id, node, text)| format!("{id} on {node}: {text}.")));
    out.extend(unreachable(view));
    out.extend(saved_edits(view));
    out.extend(problems(view));
    out
}

/// Edits of `corosync.conf` that the cluster's file has replaced.
fn saved_edits(view: &Overview) -> Vec<String> {
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        for (name, path) in &node.attrs {
            if name.starts_with(membership_conf::SAVED_EDIT_ATTRIBUTE) {
                found.push(format!(
                    "The edited corosync.conf of {} was replaced by the cluster's, and saved there as {path}. To \
                     apply the edit, make it on all nodes and run 'systole cluster reload'. Delete the saved file \
                     to dismiss this message.",
                    node.name
                ));
            }
        }
    }
    found
}

/// Nodes on which an address is unreachable for clients, with addresses grouped by reason.
fn unreachable(view: &Overview) -> Vec<String> {
    let mut found: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        for (name, value) in &node.attrs {
            let Some(id) = name.strip_prefix(reachability::PREFIX) else { continue };
            if let Unreachable { is_confirmed: true, reason } = Unreachable::parse(value) {
                found.entry((&node.name, reason)).or_default().push(id);
            }
        }
    }
    let text = |((node, reason), ids): ((&str, &str), Vec<&str>)| {
        format!(
            "Clients cannot reach {} on {node}: {reason}. The node is used only as a last resort; check \
             its cable and switch port. No cleanup is needed.",
            ids.join(", ")
        )
    };
    found.into_iter().map(text).collect()
}

/// The reason, if any, why the DC's transitions do not complete.
pub(super) fn blocked(cib: &Doc, info: &Info) -> Option<String> {
    let reason = cib_model::write::blocked(cib.root(), info.dc.as_deref()?)?;
    Some(format!(
        "The cluster cannot complete its plan: {reason}. See 'systole explain' for these resources."
    ))
}

/// Errors in the configuration.
pub(super) fn problems(view: &Overview) -> Vec<String> {
    view.problems.iter().filter(|(is_error, _)| *is_error).map(|(_, text)| text.clone()).collect()
}

/// Describes the pending rollback of an unconfirmed change, if any.
pub(super) fn waiting(cib: &Doc, now: i64) -> Option<String> {
    let left = unconfirmed::deadline(cib)?.seconds - now;
    if left > 0 {
        return Some(format!(
            "A configuration change is awaiting confirmation: it will be rolled back in {} min {} s unless \
             you run 'systole confirm'.",
            left / 60,
            left % 60
        ));
    }
    Some(match unconfirmed::rollback_operation(cib) {
        Ok(_) => {
            "A configuration change was not confirmed in time: it will be rolled back as soon as \
            there is a DC with quorum."
                .to_owned()
        }
        Err(why) => format!(
            "A configuration change was not confirmed in time and cannot be rolled back: {why}. Undo that \
             change as well (see 'systole history'), or keep both with 'systole confirm'."
        ),
    })
}

/// Warns about a node that counts as fenced because it reported a crash dump: it appears to be off, and an
/// operator might restart it. `last` is its last fence.
pub(super) fn dumping(
    story: &Absence,
    last: &Record,
    is_listener: impl Fn(&str) -> bool,
) -> Option<String> {
    let Record { target, device, at_s, .. } = last;
    let at_ms = at_s.saturating_mul(1000);
    // The node may have rejoined and been shut down since.
    let is_current = at_ms.saturating_add(1000) > story.since_ms;
    let device = device.as_deref().filter(|_| is_current && last.state == State::Done)?;
    is_listener(device).then(|| {
        format!(
            "Node {target} crashed and has been writing a crash dump since {}. It reboots automatically \
             when the dump is complete; check its console before you restart it.",
            time(at_ms)
        )
    })
}

/// Local links that are down while other links to the same node work.
pub fn failed_links(ring: &Membership) -> Vec<String> {
    let mut failed: BTreeMap<u8, Vec<String>> = BTreeMap::new();
    for peer in ring.health.peers.iter().filter(|peer| peer.links.iter().any(|link| link.up)) {
        for link in peer.links.iter().filter(|link| !link.up) {
            failed.entry(link.link).or_default().push(format!("{} ({})", peer.name, link.address));
        }
    }
    let text = |(link, nodes): (u8, Vec<String>)| {
        format!(
            "Link {link} from this node to {} is down. The other links carry all traffic; if they also \
             fail, the nodes lose contact. Check the link's cables, switches and addresses.",
            nodes.join(", ")
        )
    };
    failed.into_iter().map(text).collect()
}
