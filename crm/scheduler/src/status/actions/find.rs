//! Finds actions. Lists are in order of creation.

use cib_model::scan_int;
use smallvec::SmallVec;

use crate::base::{ActionIx, NodeIx, RscIx, Sym};
use crate::status::Status;

/// Actions of one resource, usually at most one.
pub(crate) type Actions = SmallVec<[ActionIx; 4]>;

impl Status {
    /// Actions of a resource by name and interval. An action without a node matches any, and is
    /// assigned to the one asked for.
    pub(crate) fn find_actions(
        &mut self,
        rsc: RscIx,
        name: Sym,
        interval: u32,
        node: Option<NodeIx>,
    ) -> Actions {
        let mut found = Actions::new();
        for at in 0..self[rsc].actions.len() {
            let ix = self[rsc].actions[at];
            if !self.has_key(ix, name, interval) {
                continue;
            }
            let a = &mut self[ix];
            match (node, a.node) {
                (None, _) => found.push(ix),
                (Some(_), None) => {
                    a.node = node;
                    found.push(ix);
                }
                (Some(wanted), Some(is)) if wanted == is => found.push(ix),
                _ => {}
            }
        }
        found
    }

    /// As [`Status::find_actions`], for actions that do not recur.
    pub(crate) fn actions_of(&mut self, rsc: RscIx, node: Option<NodeIx>, name: Sym) -> Actions {
        self.find_actions(rsc, name, 0, node)
    }

    /// Actions on exactly this node.
    pub(crate) fn actions_exact(
        &self,
        rsc: RscIx,
        name: Sym,
        interval: u32,
        node: NodeIx,
    ) -> Actions {
        let fits = |a: &ActionIx| self.has_key(*a, name, interval) && self[*a].node == Some(node);
        self[rsc].actions.iter().copied().filter(fits).collect()
    }

    /// The newest action of a resource with this task, on a node if one is given.
    pub(crate) fn first_action(
        &self,
        rsc: RscIx,
        task: Sym,
        node: Option<NodeIx>,
    ) -> Option<ActionIx> {
        self[rsc].actions.iter().rev().copied().find(|a| {
            let a = &self[*a];
            a.task == task && (node.is_none() || a.node == node)
        })
    }

    /// The newest action of a resource with this name.
    pub(crate) fn first_named(
        &self,
        rsc: RscIx,
        name: Sym,
        interval: u32,
        node: Option<NodeIx>,
    ) -> Option<ActionIx> {
        let mut newest_first = self[rsc].actions.iter().rev().copied();
        newest_first
            .find(|a| self.has_key(*a, name, interval) && (node.is_none() || self[*a].node == node))
    }

    fn has_key(&self, action: ActionIx, name: Sym, interval: u32) -> bool {
        self.action_keys[action.0 as usize] == (name, interval)
    }

    /// The key of an action in the graph, the history and the logs: `RESOURCE_OPERATION_INTERVAL`.
    pub(crate) fn key_text(&self, action: ActionIx) -> String {
        let a = &self[action];
        let name = self.names.text(a.name);
        match a.rsc {
            Some(rsc) => [&*self[rsc].id, "_", name, "_", &a.interval.to_string()].concat(),
            None => name.to_string(),
        }
    }

    /// The interval in an action's meta-attributes in milliseconds, 0 if it does not recur.
    pub(crate) fn meta_interval(&self, action: ActionIx) -> u32 {
        let text = self[action].meta.get("interval");
        text.and_then(scan_int).and_then(|n| u32::try_from(n).ok()).unwrap_or(0)
    }
}
