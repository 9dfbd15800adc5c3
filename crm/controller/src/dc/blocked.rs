//! Records in the CIB why transitions do not complete, for `systole status`.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::write::Update;
use crm_graph::{Action, ActionKind, Transition};

use super::Dc;
use crate::Effect;
use crate::cluster::Cluster;
use crate::transition::{Execution, describe_action};

/// Maximum number of actions named in a message.
const NAMED_MAX: usize = 3;

impl Dc {
    /// Called before a plan is executed. Reports it as blocked if it repeats an action that keeps failing, and withdraws
    /// an earlier report whose cause has ended.
    pub(super) fn note_begin(&mut self, cluster: &Cluster, execution: &Execution) {
        let mut actions = execution.transition.synapses.iter().map(|synapse| &synapse.action);
        let reason = actions.find_map(|action| {
            let count = self.retries.keeps_failing(action)?;
            Some(format!(
                "{} has failed {count} times in a row and will be retried",
                describe_action(action)
            ))
        });

        // If this plan cannot be completed either, an earlier "incomplete" reason stays until the plan has ended.
        let is_unblocked = self.blocked.is_some() && can_complete(&execution.transition);
        if reason.is_some() || self.is_retrying || is_unblocked {
            self.is_retrying = reason.is_some();
            self.set_blocked(cluster, reason);
        }
    }

    /// Called when a transition ends without being aborted.
    pub(super) fn note_end(&mut self, cluster: &Cluster, execution: &Execution) {
        // Without quorum most plans are incomplete, and the status already shows that cause.
        self.set_blocked(cluster, incomplete(execution).filter(|_| cluster.view.quorate));
    }

    fn set_blocked(&mut self, cluster: &Cluster, reason: Option<String>) {
        if reason != self.blocked {
            self.blocked.clone_from(&reason);
            let dc = cluster.local_name().to_owned();
            self.effects.push_back(Effect::Cib(vec![Update::Blocked { dc, reason }]));
        }
    }
}

/// Whether every operation is executed if none fails.
fn can_complete(transition: &Transition) -> bool {
    let doable = transition.doable();
    let mut actions = transition.synapses.iter().map(|synapse| &synapse.action);
    actions.all(|action| action.kind == ActionKind::Pseudo || doable.contains(&action.id))
}

/// Describes the operations that never started, and the actions that ultimately block them.
fn incomplete(execution: &Execution) -> Option<String> {
    let outside = execution.transition.outside.iter().map(|o| (&o.action, &o.inputs));
    let waiting = execution.not_started().map(|synapse| (&synapse.action, &synapse.inputs));
    let open: BTreeMap<u32, _> = outside.chain(waiting).map(|open| (open.0.id, open)).collect();
    let is_real = |action: &&Action| action.kind != ActionKind::Pseudo;
    let stuck: Vec<&Action> = execution.not_started().map(|s| &s.action).filter(is_real).collect();
    let mut roots: Vec<&Action> = execution.transition.in_cycles();
    roots.retain(is_real);
    let cause = if roots.is_empty() { "cannot be executed" } else { "wait for each other" };
    let (mut seen, mut todo) = (BTreeSet::new(), stuck.iter().map(|a| a.id).collect::<Vec<_>>());
    while let Some(id) = todo.pop() {
        let Some((action, inputs)) = open.get(&id).filter(|_| seen.insert(id)) else { continue };
        if !inputs.iter().any(|input| open.contains_key(input)) {
            roots.push(action);
        }
        todo.extend(*inputs);
    }
    let count = stuck.len();
    (count > 0).then(|| format!("{} {cause}, which blocks: {}", list(&roots), list(&stuck)))
}

fn list(actions: &[&Action]) -> String {
    let named: Vec<String> =
        actions.iter().take(NAMED_MAX).map(|action| describe_action(action)).collect();
    match actions.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use crm_graph::Outside;

    use super::*;
    use crate::transition::tests::synapse;

    fn reason(inputs: &[&[u32]]) -> Option<String> {
        let real = |(inputs, id): (&&[u32], u32)| synapse(id, ActionKind::Resource, 0, inputs);
        let action = synapse(9, ActionKind::Resource, 0, &[]).action;
        let outside = vec![Outside { action, inputs: Vec::new() }];
        let synapses = inputs.iter().zip(1..).map(real).collect();
        let transition = Transition { synapses, outside, ..Transition::default() };
        let mut execution = Execution::new(transition, None);
        while let Some(action) = execution.next(0, |_| false) {
            execution.complete(action.id);
        }
        incomplete(&execution)
    }

    #[test]
    fn an_incomplete_transition_names_the_action_that_blocks_it() {
        assert_eq!(reason(&[&[], &[1]]), None);
        assert_eq!(
            reason(&[&[], &[1, 9], &[2]]).unwrap(),
            "r9_start_0 on n1 cannot be executed, which blocks: r2_start_0 on n1, \
             r3_start_0 on n1"
        );
        let cycle = reason(&[&[2], &[1], &[2], &[2], &[2]]).unwrap();
        assert!(cycle.starts_with("r1_start_0 on n1, r2_start_0 on n1 wait for each"), "{cycle}");
        assert!(cycle.ends_with("and 2 more"), "{cycle}");
    }
}
