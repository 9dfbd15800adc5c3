//! A database that follows a primary outside the cluster, and its promotion.

use cib_xml::Doc;
use crm_procedures::edit::{all, outermost, set_in_resource};
use database_replication::{Report, State};

use super::create::address_id;
use super::{Promotion, Snapshot, find, own_blocks, unsafe_refusal};
use crate::{Cluster, edit, resource};

/// The resources that wait for the promotion, each with its role until then.
fn held_resources(cib: &Doc, id: &str) -> Vec<(String, &'static str)> {
    let mut held = vec![(outermost(cib, id).to_owned(), "Unpromoted")];
    if resource::find(cib, &address_id(id)).is_ok() {
        held.push((address_id(id), "Stopped"));
    }
    held
}

fn block_id(resource: &str) -> String {
    format!("{resource}-follow")
}

/// Tells the cluster that there is no primary by intent, so that it reports no outage.
pub(super) fn hold_back(cib: &mut Doc, id: &str) -> anyhow::Result<()> {
    for (resource, role) in held_resources(cib, id) {
        own_blocks::add(cib, &resource, &block_id(&resource), ("target-role", role))?;
    }
    Ok(())
}

/// Chooses the node whose data is adopted: `node`, or the most advanced one that may lead.
pub(super) fn plan_promotion(snapshot: &Snapshot, node: Option<&str>) -> anyhow::Result<Promotion> {
    let id = &snapshot.id;
    snapshot.ensure_not_paused()?;
    snapshot.ensure_unclaimed()?;
    if let Some(node) = node {
        snapshot.report(node)?;
    }

    let members = &snapshot.database.members;
    let is_eligible = |(name, report): &(&String, &Report)| {
        node.is_none_or(|node| node == *name)
            && members.may_lead(name)
            && matches!(report.state, State::Streaming | State::Detached)
    };
    let eligible = snapshot.database.reports.iter().filter(is_eligible);
    let Some((best, _)) = eligible.min_by_key(|(_, report)| std::cmp::Reverse(report.position))
    else {
        return Err(unsafe_refusal(format!(
            "there is no running replica that may be promoted on {}; see 'systole database status {id}'",
            node.unwrap_or("any node")
        )));
    };

    let mut loss = None;
    if snapshot.database.reports.values().any(|report| report.state == State::Streaming) {
        loss = Some(format!(
            "{id} is still streaming, so the outside primary is running. Its later commits will be missing from \
             {id}, and both will accept writes. Shut it down first to lose nothing."
        ));
    }
    Ok(Promotion { node: best.clone(), loss })
}

/// Has the members adopt the data of `node`, and allows a promotion.
pub(super) fn end(cluster: &mut Cluster, snapshot: &Snapshot, node: &str) -> anyhow::Result<()> {
    let Snapshot { id, cib, .. } = snapshot;
    let mut operations = vec![edit::change(cib, |after| {
        for (resource, _) in held_resources(cib, id) {
            own_blocks::remove(after, &block_id(&resource));
        }
        Ok(())
    })?];

    let primitive = find(cib, id)?;
    for (name, value) in [("follow", ""), ("initial_primary", node), ("adopt", "true")] {
        operations.push(set_in_resource(primitive, "instance_attributes", name, value));
    }
    cluster.write(all(operations))
}
