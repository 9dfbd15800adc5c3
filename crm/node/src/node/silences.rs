//! Dates the loss of a member: when it fell silent, however long its view then waited for a token or a vote.
//!
//! Only reports use these times. No timer does.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Instant, NodeId, View};

/// Nodes that fall silent within this time are lost together.
const TOGETHER: Duration = Duration::from_millis(500);

/// A step from one view to the next.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) at: Instant,
    pub(super) lost: Vec<NodeId>,
    /// The members after this step.
    pub(super) members: Vec<NodeId>,
}

#[derive(Default)]
pub(super) struct Silences {
    /// By node: the id of the view that will lack it, and when it fell silent.
    announced: BTreeMap<NodeId, (u64, Instant)>,
    /// The time of the latest change of the members. The next one is not dated before it.
    changed_at: Instant,
}

impl Silences {
    pub(super) fn note(&mut self, now: Instant, view: u64, node: NodeId, time: Duration) {
        let since = Instant::default() + now.since(Instant::default()).saturating_sub(time);
        self.announced.entry(node).or_insert((view, since));
    }

    /// The steps between two views in the order of their times: the losses, and then any joins. There is at least one.
    pub(super) fn changes(&mut self, now: Instant, before: &View, view: &View) -> Vec<Change> {
        let mut losses = Vec::new();
        for node in before.members.iter().filter(|node| !view.members.contains(node)) {
            let since = self.announced.remove(node).map_or(now, |(_, since)| since);
            losses.push((since.max(self.changed_at).min(now), *node));
        }
        losses.sort_unstable();
        self.announced.retain(|_, (lacking_view, _)| *lacking_view > view.id);

        let mut members = before.members.clone();
        let mut changes: Vec<Change> = Vec::new();
        for (at, node) in losses {
            members.retain(|member| *member != node);
            match changes.last_mut() {
                Some(last) if at < last.at + TOGETHER => {
                    last.at = at;
                    last.lost.push(node);
                    last.lost.sort_unstable();
                    last.members.clone_from(&members);
                }
                _ => changes.push(Change { at, lost: vec![node], members: members.clone() }),
            }
        }

        if changes.is_empty() || members != view.members {
            changes.push(Change { at: now, lost: Vec::new(), members: view.members.clone() });
        }
        if before.members != view.members {
            self.changed_at = changes.last().map_or(now, |change| change.at);
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::default() + Duration::from_millis(ms)
    }

    fn view(id: u64, members: &[u32]) -> View {
        View { id, members: members.iter().copied().map(NodeId).collect(), ..View::default() }
    }

    fn steps(changes: Vec<Change>) -> Vec<(Instant, usize, usize)> {
        changes.iter().map(|change| (change.at, change.lost.len(), change.members.len())).collect()
    }

    #[test]
    fn a_view_that_was_held_back_dates_each_loss_by_its_silence() {
        let mut silences = Silences::default();
        silences.note(at(1300), 8, NodeId(2), Duration::from_millis(300));
        silences.note(at(1300), 8, NodeId(3), Duration::from_millis(250));
        silences.note(at(5300), 12, NodeId(4), Duration::from_millis(300));

        let changes = silences.changes(at(12_000), &view(4, &[1, 2, 3, 4]), &view(12, &[1, 5]));
        assert_eq!(steps(changes), [(at(1050), 2, 2), (at(5000), 1, 1), (at(12_000), 0, 2)]);
    }

    #[test]
    fn a_silence_that_has_ended_does_not_date_a_later_loss() {
        let mut silences = Silences::default();
        let both = view(4, &[1, 2]);
        silences.note(at(1300), 8, NodeId(2), Duration::from_millis(300));
        silences.changes(at(3000), &both, &view(12, &[1, 2]));

        let changes = silences.changes(at(60_000), &both, &view(16, &[1]));
        assert_eq!(steps(changes), [(at(60_000), 1, 1)]);
    }

    #[test]
    fn a_loss_is_not_dated_before_the_join() {
        let mut silences = Silences::default();
        silences.changes(at(2000), &view(4, &[1]), &view(8, &[1, 2]));
        silences.note(at(2100), 12, NodeId(2), Duration::from_millis(300));

        let changes = silences.changes(at(2100), &view(8, &[1, 2]), &view(12, &[1]));
        assert_eq!(steps(changes), [(at(2000), 1, 1)]);
    }
}
