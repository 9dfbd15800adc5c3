//! What the records of starts say about a service on a node.

use std::collections::BTreeSet;

use crm_readiness::{Definition, Results, Start};
use crm_scheduler::overview::{NodeSort, Overview};

use super::requirements;
use crate::services::Service;

/// Why a node is expected to start a service, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    Nothing,
    /// The node has what the service is known to need.
    Checked,
    /// The service has started there with its present definition, at this time in milliseconds since the epoch. The
    /// time is 0 if the service runs there without a record, as on a node of an earlier release.
    Started {
        at_ms: u64,
    },
}

/// The last start of a service on a node, if that was with its present definition.
pub(super) fn last_start<'a>(
    view: &Overview,
    results: &'a Results,
    service: &Service<'_>,
    node: usize,
) -> Option<&'a Start> {
    let host = &view.nodes[node];
    // Any member may have run the starts of a remote node.
    let keepers = results
        .iter()
        .filter(|(member, _)| host.sort != NodeSort::Cluster || member.as_str() == &*host.name);

    let mut found: Vec<(usize, &Start)> = Vec::new();
    for starts in keepers.filter_map(|(_, own)| own.starts.as_ref()?.get(&*host.name)) {
        // The instances of a clone share their id, but each replica of a bundle has its own.
        let mut seen = BTreeSet::new();
        for ix in &service.placed {
            let id = &*view.resources[*ix].def.id;
            if seen.insert(id)
                && let Some(start) = starts.get(id)
            {
                found.push((*ix, start));
            }
        }
    }

    found.retain(|(ix, start)| start.definition == definition(view, *ix, node));
    found.into_iter().map(|(_, start)| start).max_by_key(|start| start.at_ms)
}

/// The definition with which a primitive would start on a node.
pub fn definition(view: &Overview, ix: usize, node: usize) -> Definition {
    let params = requirements::params(view, ix, node);
    let params = params.iter().map(|(name, value)| (&**name, &**value));
    Definition::of(&requirements::agent_of(&view.resources[ix]), params)
}
