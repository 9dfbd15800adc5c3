//! History entries that a node has received from its peers, because it was not a member at their time.
//!
//! They are stored separately: the node's own changes must form an unbroken chain of patchsets.

use std::collections::BTreeSet;

use crate::Entry;

/// The subdirectory of the history that holds these entries.
pub const DIRECTORY: &str = "missed";

/// The id of an entry that other nodes should have too.
pub fn shared_id(entry: &Entry) -> Option<&str> {
    match entry {
        // Without a user, the entry only sums up the changes that its node has missed.
        Entry::Change(change) if !change.user.is_empty() => Some(&change.id),
        Entry::Transition(transition) if !transition.actions.is_empty() => Some(&transition.id),
        Entry::Request(request) => Some(&request.id),
        _ => None,
    }
}

/// Inserts the missed entries among a node's own ones, which are oldest first and keep their order.
pub fn merge(own: Vec<Entry>, mut missed: Vec<Entry>) -> Vec<Entry> {
    let mut known: BTreeSet<String> = own.iter().filter_map(shared_id).map(str::to_owned).collect();
    missed.retain(|entry| shared_id(entry).is_some_and(|id| known.insert(id.to_owned())));
    missed.sort_by_key(Entry::at_ms);
    let added: BTreeSet<String> = missed.iter().filter_map(Entry::id).map(str::to_owned).collect();
    let mut missed = missed.into_iter().peekable();
    let mut all = Vec::new();
    for entry in own.into_iter().filter(|entry| entry.id().is_none_or(|id| !added.contains(id))) {
        all.extend(std::iter::from_fn(|| missed.next_if(|next| next.at_ms() < entry.at_ms())));
        all.push(entry);
    }
    all.extend(missed);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;

    #[test]
    fn missed_changes_replace_their_summary_and_appear_once() {
        let change = |id: &str, at_ms, user: &str| {
            Entry::Change(Change { id: id.into(), at_ms, user: user.into(), ..Change::default() })
        };
        let all = [1, 2, 3, 9].map(|n| change(&format!("0.{n}"), n, "ann"));
        let own = vec![all[0].clone(), change("0.3", 8, ""), all[3].clone()];
        assert_eq!(merge(own, [2, 1, 0, 2].map(|ix| all[ix].clone()).to_vec()), all);
    }
}
