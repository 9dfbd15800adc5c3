//! Collects from the local daemon what the DC would decide on.

use std::sync::Arc;

use admin_base::dates::Date;
use crm_procedures::Facts;
use database_replication::{Report, names};

use crate::{Cluster, now_ms};

/// Facts that the user may not see, or that a remote node of a Pacemaker cluster cannot get, are left out.
pub(crate) fn facts(cluster: &mut Cluster) -> anyhow::Result<Facts> {
    let mut facts = Facts::new(Arc::new(cluster.cib()?), Date::now().time());
    facts.now_ms = now_ms();
    if !cluster.is_live() {
        return Ok(facts);
    }

    if let Some(ring) = if_available(cluster.membership())? {
        facts.ring = ring.ring;
        facts.count_votes(&ring);
        let absent = cluster.info()?.nodes.into_iter().filter(|(.., is_member)| !is_member);
        facts.absent = absent.map(|(_, name, _)| name).collect();
    }

    for (id, _) in cib_model::database::databases(&facts.cib) {
        let found = if_available(cluster.attributes(Some(names::report(id)), None))?;
        let reports = found.into_iter().flatten();
        let reports = reports.filter_map(|(_, node, text)| Some((node, Report::decode(&text)?)));
        facts.reports.insert(id.to_owned(), reports.collect());
    }

    facts.checks = cluster.failover_checks()?.unwrap_or_default();
    let fences = if_available(cluster.fencing_history())?.unwrap_or_default();
    facts.fences = fences.into_iter().map(|(record, _)| record).collect();
    facts.fence_readiness = if_available(cluster.readiness())?.unwrap_or_default();
    Ok(facts)
}

fn if_available<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if crate::cluster::is_unavailable(&error) => Ok(None),
        result => result.map(Some),
    }
}
