//! Looks up resources in the operation history.

use std::collections::BTreeMap;

use cib_model::HistoryOp;
use crm_scheduler::overview::{Overview, RscHistoryView, RscView};

/// The entries of all nodes by display id, each with its node. A search for each resource would take quadratic
/// time.
pub(super) struct Histories<'a>(BTreeMap<&'a str, Vec<(usize, &'a RscHistoryView)>>);

impl<'a> Histories<'a> {
    pub(super) fn new(view: &'a Overview) -> Histories<'a> {
        let mut by_id: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for history in &view.history {
            for entry in &history.resources {
                let id = &*view.resources[entry.rsc].shown_id;
                by_id.entry(id).or_default().push((history.node, entry));
            }
        }
        Histories(by_id)
    }

    pub(super) fn of(&self, rsc: &RscView) -> &[(usize, &'a RscHistoryView)] {
        self.0.get(&*rsc.shown_id).map_or(&[], Vec::as_slice)
    }

    /// Like [`since`], on the nodes where the resource is active.
    pub(super) fn since(&self, view: &Overview, rsc: &RscView) -> Option<i64> {
        let there = self.of(rsc).iter().filter(|(node, _)| rsc.nodes.contains(node));
        last_role_change(view, there.map(|(_, entry)| *entry))
    }
}

/// When the resource with this display id entered its current role on the selected nodes, according to their
/// operation history, in seconds since the epoch.
pub fn since(view: &Overview, id: &str, is_there: impl Fn(usize) -> bool) -> Option<i64> {
    let there = view.history.iter().filter(|known| is_there(known.node));
    let entries = there.flat_map(|known| &known.resources);
    last_role_change(view, entries.filter(|entry| *view.resources[entry.rsc].shown_id == *id))
}

fn last_role_change<'a>(
    view: &'a Overview,
    entries: impl Iterator<Item = &'a RscHistoryView>,
) -> Option<i64> {
    let changes = entries.flat_map(|entry| view.ops(entry)).filter(|op| {
        let role = ["start", "promote", "demote", "migrate_from"];
        op.rc == Some(0) && op.operation().is_some_and(|name| role.contains(&name))
    });
    changes.filter_map(HistoryOp::last_rc_change).max()
}
