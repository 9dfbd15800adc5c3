//! Reachability and cycle detection in the transition graph.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Action, Transition};

impl Transition {
    /// The actions that are part of a cycle or on a path between cycles. They are never executed.
    pub fn in_cycles(&self) -> Vec<&Action> {
        let ids: BTreeSet<u32> = self.synapses.iter().map(|synapse| synapse.action.id).collect();
        let edges = self.edges().filter(|(first, _)| ids.contains(first));
        let behind = unreachable(edges.clone());
        let ahead = unreachable(edges.map(|(first, then)| (then, first)));
        let actions = self.synapses.iter().map(|synapse| &synapse.action);
        actions.filter(|action| behind.contains(&action.id) && ahead.contains(&action.id)).collect()
    }

    /// The ids of the actions that are executed if nothing fails: they depend neither on a cycle nor on an
    /// action outside the graph.
    pub fn doable(&self) -> BTreeSet<u32> {
        let never = self.outside.iter().map(|outside| (outside.action.id, outside.action.id));
        let blocked = unreachable(self.edges().chain(never));
        self.synapses.iter().map(|s| s.action.id).filter(|id| !blocked.contains(id)).collect()
    }

    /// The ids of an action and of all its transitive dependents.
    pub fn waiting_for(&self, id: u32) -> BTreeSet<u32> {
        let edges: BTreeSet<(u32, u32)> = self.edges().collect();
        let (mut found, mut todo) = (BTreeSet::from([id]), vec![id]);
        while let Some(at) = todo.pop() {
            let next = edges.range((at, 0)..=(at, u32::MAX)).map(|(_, then)| *then);
            todo.extend(next.filter(|then| found.insert(*then)));
        }
        found
    }

    /// The ids of these actions and of all that they wait for, directly or not.
    pub fn awaited_by(&self, ids: impl IntoIterator<Item = u32>) -> BTreeSet<u32> {
        let inputs: BTreeMap<u32, &[u32]> =
            self.synapses.iter().map(|synapse| (synapse.action.id, &*synapse.inputs)).collect();
        let mut found = BTreeSet::new();
        let mut todo = Vec::from_iter(ids);
        while let Some(id) = todo.pop() {
            if found.insert(id) {
                todo.extend(inputs.get(&id).copied().unwrap_or_default());
            }
        }
        found
    }

    fn edges(&self) -> impl Iterator<Item = (u32, u32)> + Clone {
        self.synapses.iter().flat_map(|s| s.inputs.iter().map(|input| (*input, s.action.id)))
    }
}

/// The vertices that a topological sort never reaches.
fn unreachable(edges: impl Iterator<Item = (u32, u32)>) -> BTreeSet<u32> {
    let (mut after, mut waiting) =
        (BTreeMap::<u32, Vec<u32>>::new(), BTreeMap::<u32, usize>::new());
    for (first, then) in edges {
        after.entry(first).or_default().push(then);
        *waiting.entry(then).or_default() += 1;
    }
    let mut ready: Vec<u32> =
        after.keys().filter(|id| !waiting.contains_key(id)).copied().collect();
    while let Some(id) = ready.pop() {
        for then in after.remove(&id).unwrap_or_default() {
            let count = waiting.entry(then).or_insert(1);
            *count -= 1;
            if *count == 0 {
                waiting.remove(&then);
                ready.push(then);
            }
        }
    }
    waiting.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_blocks_itself_and_what_follows() {
        assert!(unreachable([(1, 2), (2, 3), (1, 3)].into_iter()).is_empty());
        let blocked = unreachable([(1, 2), (2, 3), (3, 2), (3, 4), (1, 5)].into_iter());
        assert_eq!(blocked, BTreeSet::from([2, 3, 4]));
    }
}
