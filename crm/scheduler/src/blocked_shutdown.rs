//! Nodes whose shutdown is blocked.

use std::collections::BTreeSet;

use common_text::command;
use crm_graph::Str;

use crate::base::{ActionFlags, ActionIx, OrderFlags, Rel, RscFlags, RscIx, task};
use crate::explain;
use crate::ordering::Ordered;

impl Ordered {
    /// Nodes whose shutdown this plan blocks because their resources must stop first but may not be stopped,
    /// each with the reason. Call it after the graph has been created.
    pub(crate) fn detained(&self) -> Vec<(Str, Str)> {
        let all = (0..self.actions.len()).map(|at| ActionIx(at as u32));
        let leaving = all.filter(|action| self[*action].task == task::DO_SHUTDOWN);
        let reason = |action| {
            let reasons: Vec<String> = self
                .obstacles(action)
                .into_iter()
                .map(|rsc| self.stop_blocked_reason(rsc))
                .collect();
            let node = self[action].node.filter(|_| !reasons.is_empty())?;
            Some((self[node].name.clone(), reasons.join("; ").into()))
        };
        leaving.filter_map(reason).collect()
    }

    /// The resources that prevent an action from being executed.
    fn obstacles(&self, action: ActionIx) -> BTreeSet<RscIx> {
        let is_planned = |action: ActionIx| self[action].is(ActionFlags::ADDED_TO_GRAPH);
        let (mut todo, mut seen) = (vec![action], BTreeSet::from([action]));
        let mut found = BTreeSet::new();
        while let Some(action) = todo.pop() {
            let needs = self[action].before.iter().filter(|rel| self.is_held_by(action, rel));
            for first in needs.map(|rel| rel.action) {
                let untouchable = |rsc: &RscIx| {
                    self[*rsc].is(RscFlags::BLOCKED) || !self[*rsc].is(RscFlags::MANAGED)
                };
                match self[first].rsc.filter(untouchable).filter(|_| !is_planned(first)) {
                    Some(rsc) => _ = found.insert(rsc),
                    None if seen.insert(first) => todo.push(first),
                    None => {}
                }
            }
        }
        found
    }

    /// Whether this is an input of a planned action, or an unrunnable prerequisite of an unplanned one.
    fn is_held_by(&self, action: ActionIx, rel: &Rel) -> bool {
        if self[action].is(ActionFlags::ADDED_TO_GRAPH) {
            return rel.graphed;
        }

        // When all nodes leave, a shutdown also follows the stops on other nodes, but does not need them.
        let is_needed = self[action].task != task::DO_SHUTDOWN
            || rel.flags.contains(OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
        is_needed && !self[rel.action].is(ActionFlags::RUNNABLE)
    }

    fn stop_blocked_reason(&self, rsc: RscIx) -> String {
        let id = self.printable_id(rsc);
        if self[rsc].is(RscFlags::BLOCKED) {
            return format!(
                "{id} is blocked after a failure: stop it manually, then run {}",
                command!("systole resource cleanup {}", id)
            );
        }

        let commands = explain::commands_to_manage(self, rsc);
        let commands: Vec<String> = commands.iter().map(ToString::to_string).collect();
        let remedy = if commands.is_empty() {
            format!("see {}", command!("systole explain {}", id))
        } else {
            format!("run {}", commands.join(" and "))
        };

        // No monitor notices the stop of a resource in maintenance.
        format!(
            "{id} is not managed, and other resources are waiting for it to stop: {remedy}, or stop it \
             manually and run {}",
            command!("systole resource refresh {}", id)
        )
    }
}
