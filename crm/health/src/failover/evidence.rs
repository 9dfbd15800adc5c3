//! What the records of evidence say about a service on a node.

use std::collections::BTreeSet;

use crm_readiness::{Definition, Failure, Record, Results, Trial};
use crm_scheduler::overview::{NodeSort, Overview};

use super::requirements;
use crate::services::Service;

/// Why a node is expected to start a service, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    Nothing,
    /// The node has what the service is known to need.
    Checked,
    /// The service has run there with its present definition, at this time in milliseconds since the epoch.
    Ran {
        at_ms: u64,
    },
    /// It has also served a client there. Only this proves a recovery.
    Served {
        at_ms: u64,
    },
}

impl Evidence {
    pub fn at_ms(self) -> Option<u64> {
        match self {
            Evidence::Ran { at_ms } | Evidence::Served { at_ms } => Some(at_ms),
            Evidence::Nothing | Evidence::Checked => None,
        }
    }
}

/// A failure of `subject` as a clause. `place` is `there`, or `on` with the node's name.
pub(crate) fn describe(Failure { trial, reason }: &Failure, subject: &str, place: &str) -> String {
    let what = match trial {
        Trial::Start => "failed to start",
        Trial::Probation => "failed soon after its start",
        Trial::Drill => "failed a drill",
        Trial::HardDrill => "failed a hard drill",
    };
    format!("{subject} {what} {place} ({reason})")
}

/// The records of a primitive on a node, whatever their definitions.
pub(crate) fn records<'a>(
    view: &Overview,
    results: &'a Results,
    id: &str,
    node: usize,
) -> impl Iterator<Item = &'a Record> {
    let host = &view.nodes[node];

    // Any member may have run the starts of a remote node, and each has a copy of an absent member's failures.
    let keeps_own = host.sort == NodeSort::Cluster && results.contains_key(&*host.name);
    let is_keeper = move |member: &str| !keeps_own || member == &*host.name;
    let keepers = results.iter().filter(move |(member, _)| is_keeper(member));
    keepers.filter_map(move |(_, own)| own.records.as_ref()?.get(&*host.name)?.get(id))
}

/// The latest record of a service on a node that is for its present definition.
pub(super) fn record<'a>(
    view: &Overview,
    results: &'a Results,
    service: &Service<'_>,
    node: usize,
) -> Option<&'a Record> {
    // The instances of a clone share their id, but each replica of a bundle has its own.
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for ix in &service.placed {
        let id = &*view.resources[*ix].def.id;
        if seen.insert(id) {
            let is_current = |record: &&Record| record.definition == definition(view, *ix, node);
            found.extend(records(view, results, id, node).filter(is_current));
        }
    }
    found.into_iter().max_by_key(|record| record.at_ms)
}

/// The definition with which a primitive would start on a node.
pub fn definition(view: &Overview, ix: usize, node: usize) -> Definition {
    let params = requirements::params(view, ix, node);
    let params = params.iter().map(|(name, value)| (&**name, &**value));
    Definition::of(&crate::servers::agent_of(&view.resources[ix]), params)
}
