//! Urgent problems and their remedies, shown first in the status.

use std::collections::BTreeMap;

use cib_store::unconfirmed;
use cib_xml::Doc;
use crm_api::{Info, Membership};
use crm_fencer::{Record, State};
use crm_history::Absence;
use crm_scheduler::overview::{Overview, lacks_promoted, reported_problems};
use crm_scheduler::reachability::{self, Unreachable};

use super::{Fencing, Node, RETRIED, VOTES_ONLY};
use crate::time;

/// Urgent problems, each with its remedy. `voters` are the vote-only nodes.
pub(super) fn attention(
    info: &Info,
    view: &Overview,
    fencing: &[Fencing],
    voters: &[Node],
) -> Vec<String> {
    // A node that has joined lists itself as a member.
    if !info.nodes.iter().any(|(.., member)| *member) {
        let text = "This node has not joined the cluster, and shows the state that it knew last. \
                    'systole membership' and its log say what it waits for.";
        return vec![text.to_owned()];
    }
    let mut out = Vec::new();
    if !info.quorate {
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
            "The cluster is forming: nothing is started or recovered yet, as it waits for {what}."
        )),
        _ if info.dc.is_none() => {
            out.push("The cluster is forming: no DC has been elected yet.".to_owned());
        }
        _ => {}
    }
    if view.in_maintenance {
        out.push(
            "The whole cluster is in maintenance: nothing is checked or recovered. End it with \
             'systole property set maintenance-mode=false'."
                .to_owned(),
        );
    }
    for node in view.nodes.iter().filter(|n| n.unclean) {
        let name = &node.name;
        if let Some((_, left_ms)) = info.awaited.iter().find(|(awaited, _)| **awaited == **name) {
            out.push(format!(
                "Node {name} is missing. Resources stay where they are until it returns, its fence \
                 device says that it is off, or {:.1} s are over.",
                *left_ms as f64 / 1000.0
            ));
            continue;
        }
        let failed = fencing.iter().find(|f| f.target == **name);
        let again = failed.map_or(RETRIED, Fencing::again);
        match failed.and_then(|f| f.reason.as_ref()) {
            Some(reason) => out.push(format!(
                "Node {name} was lost and could not be fenced: {reason}. Its resources will not be \
                 recovered until fencing succeeds; {again}. If you have verified that the node is \
                 down: systole stonith confirm {name} --i-have-checked"
            )),
            None => out.push(format!(
                "Node {name} was lost; its resources will be recovered once it has been fenced."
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
            "Node {target} {what}. Resources that require unfencing do not start there until it is."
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
    out.extend(problems(view));
    out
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
            "Clients cannot reach {} on {node}: {reason}. The node is only used for that if no other \
             can be; check its cable and switch port. No cleanup is needed.",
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
            "A change of the configuration waits for its confirmation: it is taken back in {} min {} s unless \
             you keep it with 'systole confirm'.",
            left / 60,
            left % 60
        ));
    }
    Some(match unconfirmed::taken_back(cib) {
        Ok(_) => "A change of the configuration was not confirmed in time: it is taken back as soon as there \
                  is a DC with quorum."
            .to_owned(),
        Err(why) => format!(
            "A change of the configuration was not confirmed in time, and cannot be taken back: {why}. Undo \
             that change as well (see 'systole history'), or keep both with 'systole confirm'."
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
            "Node {target} has crashed, and has been writing a dump since {}. It restarts by itself once \
             that is complete; look at its console before you restart it.",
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
            "Link {link} from this node to {} does not work. The other links carry everything; if \
             they fail as well, the nodes lose each other. Check its cables, switches and addresses.",
            nodes.join(", ")
        )
    };
    failed.into_iter().map(text).collect()
}
