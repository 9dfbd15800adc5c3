//! Collects from the local daemon what the DC knows. No other file asks for the input of a verdict.

use std::sync::Arc;

use admin_base::dates::Date;
use cib_xml::Doc;
use crm_api::{Request, Response};
use crm_health::ClusterState;
use crm_procedures::{fence_waits, reprobes};

use crate::shared::cluster::is_unavailable;
use crate::state::ineffective_settings;
use crate::{Cluster, now_ms};

pub use crm_health::Facts;

/// Reads and interprets the facts.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn state(cluster: &mut Cluster) -> anyhow::Result<ClusterState> {
    let facts = read(cluster)?;
    interpret(cluster, facts)
}

/// As [`state`], with what a forecast needs besides.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn for_forecast(cluster: &mut Cluster) -> anyhow::Result<ClusterState> {
    let mut facts = read(cluster)?;
    add_prospects(cluster, &mut facts)?;
    interpret(cluster, facts)
}

/// A file and a remote node have none.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn add_prospects(cluster: &mut Cluster, facts: &mut Facts) -> anyhow::Result<()> {
    let response = if_available(cluster.request_if_allowed(Request::DetailedProspects))?;
    let Some(Response::DetailedProspects(voting, parts)) = response.flatten() else {
        return Ok(());
    };

    let (mut prospects, details) = *parts;
    prospects.set_details(details);
    facts.voting = voting.map(|voting| *voting);
    facts.prospects = Some(prospects);
    Ok(())
}

fn interpret(cluster: &mut Cluster, mut facts: Facts) -> anyhow::Result<ClusterState> {
    if cluster.is_live() {
        let values = if_available(cluster.attributes(Some(reprobes::ATTRIBUTE.to_owned()), None))?;
        let histories: Vec<_> =
            values.into_iter().flatten().map(|(_, node, xml)| (node, xml)).collect();
        reprobes::restore(Arc::make_mut(&mut facts.cib), &histories);
    }
    Ok(ClusterState::of(workloads_list::ALL, facts))
}

/// Facts that the user may not see, or that a remote node of a Pacemaker cluster cannot get, are left out.
pub(crate) fn read(cluster: &mut Cluster) -> anyhow::Result<Facts> {
    let cib = cluster.cib()?;
    let facts = with_cib(cluster, cib)?;
    if !facts.is_live || facts.reports.is_empty() || facts.is_restricted() {
        return Ok(facts);
    }

    // Reports that are newer than their service's record would make that record look reverted.
    if cluster.cib_root()?.root().attr("epoch") == facts.cib.root().attr("epoch") {
        return Ok(facts);
    }
    let cib = cluster.cib()?;
    with_cib(cluster, cib)
}

/// As [`read`], for a CIB that has just been read.
pub(crate) fn with_cib(cluster: &mut Cluster, cib: Doc) -> anyhow::Result<Facts> {
    // The votes are read first, so that the members are never older than `ring`.
    let membership = if_available(cluster.membership())?;
    let mut facts = of_services(cluster, cib)?;
    facts.ring = membership.as_ref().map_or(0, |membership| membership.ring);
    if membership.as_ref().is_some_and(|membership| membership.device.is_some()) {
        let prefix = crm_api::witness::KEYS.to_owned();
        let response = if_available(cluster.ask(Request::Cmap { prefix }))?;
        facts.witness_address = response.as_ref().and_then(crm_api::witness::address_in);
        facts.tie_breaker = response.as_ref().and_then(crm_api::witness::tie_breaker_in);
    }
    facts.membership = membership;

    // The remedy for a silent witness depends on which program connects to it.
    let device = facts.membership.as_ref().and_then(|membership| membership.device.as_ref());
    if device.is_some_and(|(_, holders)| holders.is_empty()) {
        add_prospects(cluster, &mut facts)?;

        let prefix = crm_api::witness::CONNECTED.to_owned();
        let response = if_available(cluster.ask(Request::Cmap { prefix }))?;
        facts.reaches_witness = matches!(response, Some(Response::Cmap(keys)) if !keys.is_empty());
    }

    let fences = if_available(cluster.fencing_history())?.unwrap_or_default();
    facts.fences = fences.into_iter().map(|(record, _)| record).collect();
    facts.fence_waits = read_fence_waits(cluster, &facts)?;
    facts.fence_readiness = if_available(cluster.readiness())?.unwrap_or_default();
    facts.absences = if_available(cluster.absences())?.unwrap_or_default();
    facts.checks = cluster.failover_checks()?;
    facts.cib_problems = cluster.cib_problems()?.unwrap_or_default();
    facts.idle_settings = ineffective_settings::without_effect_here().len();
    facts.is_on_corosync = crate::shared::on_corosync::is_on_corosync();
    facts.own_procedures = cluster.procedures()?.unwrap_or_default();
    Ok(facts)
}

fn read_fence_waits(
    cluster: &mut Cluster,
    facts: &Facts,
) -> anyhow::Result<Vec<crm_fencer::FenceWait>> {
    if facts.fences.is_empty() {
        return Ok(Vec::new());
    }

    let values = if_available(cluster.attributes(Some(fence_waits::ATTRIBUTE.to_owned()), None))?;
    let of_members = values.iter().flatten().filter(|(_, node, _)| !facts.is_absent(node));
    Ok(fence_waits::decode(of_members.map(|(_, _, value)| value.as_str())))
}

/// Reads only what [`serving`](crate::state::status::serving()) needs, because load balancers ask often.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn for_load_balancers(cluster: &mut Cluster) -> anyhow::Result<ClusterState> {
    let cib = cluster.cib()?;
    let facts = of_services(cluster, cib)?;
    interpret(cluster, facts)
}

/// The members, and the reports of the replicated services.
fn of_services(cluster: &mut Cluster, mut cib: Doc) -> anyhow::Result<Facts> {
    let info = cluster.info()?;
    if cluster.is_live() {
        restore_hidden_quorum(&mut cib, info.quorate);
    }

    let mut facts = Facts::new(info, Arc::new(cib), Date::now().time());
    facts.is_live = cluster.is_live();
    facts.now_ms = now_ms();

    for (id, workload) in workloads_list::ALL.services(&facts.cib) {
        let reports = if_available(cluster.reports(workload, id))?.unwrap_or_default();
        facts.reports.insert(id.to_owned(), reports);
    }
    Ok(facts)
}

/// ACLs may hide the attributes of the root element, and the scheduler would then find no quorum.
pub(crate) fn restore_hidden_quorum(cib: &mut Doc, is_quorate: bool) {
    if cib.root().attr("epoch").is_none() {
        cib.set_attr(cib.root_id(), "have-quorum", if is_quorate { "1" } else { "0" });
    }
}

fn if_available<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if is_unavailable(&error) => Ok(None),
        result => result.map(Some),
    }
}
