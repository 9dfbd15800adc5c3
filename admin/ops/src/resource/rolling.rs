//! Rolling restart of a clone or bundle.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_base::pause::{Pause, ban_id, end_after};
use anyhow::{Context, bail, ensure};
use cib_model::Role;
use cib_xml::{Doc, Node};

use super::{ensure_restartable, find, release};
use crate::disruption::DisruptionPolicy;
use crate::transaction::Transaction;
use crate::{Cluster, settle, status};

/// Restarts a clone's instances node by node, waiting each time until as many run as before. Promoted
/// instances come last, and the cluster promotes another one meanwhile if possible. Each stop and each start
/// times out after `max_wait`. `on_progress` receives the clone and each completed node.
///
/// If this process is lost, the stopped instance starts again after `max_wait`. The expired constraint then
/// has no effect; the next restart or `clear` deletes it.
///
/// # Errors
/// If the resource is not a clone or cannot be restarted, or if an instance's restart is too disruptive or
/// times out. The other instances are left running.
pub fn restart(
    cluster: &mut Cluster,
    id: &str,
    max_wait: Duration,
    consent: DisruptionPolicy,
    mut on_progress: impl FnMut(&str, &str),
) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let clone = clone_of(find(&cib, id)?);
    let clone = clone.with_context(|| format!("{id} is not a clone: omit --rolling"))?;
    ensure_restartable(&cib, &clone)?;
    cluster.ensure_live()?;
    // Wait first: the only other instance may still be starting.
    let mut cib = settle::settle(cluster, max_wait, |_| {})?;
    let running = Running::of(cib.clone(), &clone);
    if let Some(node) = running.kept {
        bail!("{clone} is not managed on {node}, so it cannot be restarted there");
    }
    let nodes = running.nodes.into_iter();
    let mut nodes: Vec<(bool, String)> = nodes.map(|(node, promoted)| (promoted, node)).collect();
    nodes.sort();
    for (_, node) in nodes {
        cib = restart_on(cluster, &cib, &clone, &node, max_wait, consent).with_context(|| {
            format!("the restart of {clone} stopped at {node}; the other instances keep running")
        })?;
        on_progress(&clone, &node);
    }
    Ok(())
}

/// The id of the enclosing clone or bundle, or of the resource if it is one.
fn clone_of(resource: Node<'_>) -> Option<String> {
    let mut around = std::iter::successors(Some(resource), |node| node.parent());
    let clone = around.find(|node| ["clone", "master", "bundle"].contains(&node.name()))?;
    clone.attr("id").map(str::to_owned)
}

/// The running instances of a clone.
#[derive(Default)]
struct Running {
    /// Nodes with an instance, and whether it is promoted. Excludes lost nodes.
    nodes: BTreeMap<String, bool>,
    /// A node where the clone is unmanaged, such as one in maintenance.
    kept: Option<String>,
    /// Number of started primitives that have not failed.
    up: usize,
    /// Number of promoted primitives.
    promoted: usize,
}

impl Running {
    fn of(cib: Doc, clone: &str) -> Running {
        let is_bundle = find(&cib, clone).is_ok_and(|element| element.name() == "bundle");
        let view = status::view_of(cib);
        let mut running = Running::default();
        for rsc in status::primitives(&view, view.resources.iter().filter(|rsc| *rsc.id == *clone))
        {
            let is_up = !rsc.failed && rsc.pending.is_none();
            let is_promoted = rsc.role == Role::Promoted;
            let nodes = rsc.nodes.iter().map(|ix| &view.nodes[*ix]);
            for node in nodes.filter(|node| node.online) {
                // The resource inside a bundle restarts with its container, on that container's host.
                let host = node.host.filter(|_| is_bundle).map_or(node, |ix| &view.nodes[ix]);
                let name = host.name.to_string();
                if !rsc.managed {
                    running.kept = Some(name.clone());
                }
                *running.nodes.entry(name).or_default() |= is_promoted;
                running.up += usize::from(is_up);
                running.promoted += usize::from(is_up && is_promoted);
            }
        }
        running
    }
}

/// Restarts the instance on a node. Returns the CIB once the cluster is idle.
fn restart_on(
    cluster: &mut Cluster,
    before: &Doc,
    clone: &str,
    node: &str,
    max_wait: Duration,
    consent: DisruptionPolicy,
) -> anyhow::Result<Doc> {
    let wanted = Running::of(before.clone(), clone);
    let (mut end, seconds) = (String::new(), max_wait.as_secs());
    let cib = cluster.cib()?;
    Transaction::new(consent).commit(cluster, cib, &mut |_, cib| {
        let view = status::view_of(cib.clone());
        let mut bans = view.bans.iter().map(|ban| (&ban.id, &view.nodes[ban.node].name));
        if let Some((_, node)) = bans.find(|(id, node)| id.starts_with(&ban_id(clone, node))) {
            bail!(
                "another restart is in progress on {node}: wait for it to finish, or cancel it with \
                 'systole resource clear {clone}'"
            );
        }
        end = end_after(max_wait);
        Ok(Pause::on_node(clone, node, &end).begin)
    })?;
    let resume = Pause::on_node(clone, node, &end).end;
    let is_stopped = |cib| !Running::of(cib, clone).nodes.contains_key(node);
    let stopped = release(cluster, &resume, max_wait, is_stopped)
        .with_context(|| format!("the instance cannot be started on that node before {end}"))?;
    ensure!(stopped, "the instance did not stop within {seconds} s; it is allowed to start again");
    let after = settle::settle(cluster, max_wait, |_| {})?;
    let running = Running::of(after.clone(), clone);
    if running.up >= wanted.up && running.promoted >= wanted.promoted {
        return Ok(after);
    }
    match &settle::new_failures(before, &after)[..] {
        [] => {
            bail!("the instance did not start again; see 'systole explain {clone} --node {node}'")
        }
        failed => bail!("{}", failed.join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change;

    #[test]
    fn instance_ban_expires() {
        let cib = Doc::parse(
            "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
             <configuration><crm_config/><nodes><node id=\"1\" uname=\"a\"/><node id=\"2\" uname=\"b\"/>\
             </nodes><resources><clone id=\"web\"><primitive id=\"httpd\" class=\"ocf\" provider=\"t\" \
             type=\"x\"/></clone></resources><constraints/></configuration><status/></cib>",
        );
        let cib = cib.unwrap();
        assert_eq!(clone_of(find(&cib, "httpd").unwrap()).as_deref(), Some("web"));
        let banned = |end: &str| -> Vec<String> {
            let ban = Pause::on_node("web", "a", end).begin;
            let after = change::after(&cib, &ban).unwrap();
            assert_eq!(change::schema_problems(&after), [""; 0]);
            let view = status::view_of(after);
            view.bans.iter().map(|ban| view.nodes[ban.node].name.to_string()).collect()
        };
        assert_eq!(banned("9999-01-01 00:00:00Z"), ["a"]);
        assert_eq!(banned("2000-01-01 00:00:00Z"), [""; 0]);
    }
}
