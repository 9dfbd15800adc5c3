//! Timelines of recent node outages, for operators.
//!
//! The DC maintains them and broadcasts every update. Any member can therefore be queried, including the node
//! that returned, and the next DC continues them.

use std::collections::BTreeMap;

use crm_history::{Absence, DeclaredLost, Reason};
use membership_base::Instant;

use crate::cluster::Cluster;
use crate::milestone::Milestone;
use crate::{Effect, Level, Message};

/// Number of outages retained.
const OUTAGES_MAX: usize = 64;

/// Selects the new entries of the DC's broadcast. A member that has just started also receives outages that
/// the others have already recorded; of these, only the ongoing ones and its own last one count as new.
pub(crate) fn news(known: &[Absence], told: &[Absence], local: &str) -> Vec<Absence> {
    let own = told.iter().rfind(|story| story.node == local);
    let is_new = |story: &&Absence| match known.is_empty() {
        true => story.back_ms.is_none() || own == Some(*story),
        false => !known.contains(story),
    };
    told.iter().filter(is_new).cloned().collect()
}

/// The DC's outage timelines.
#[derive(Default)]
pub(crate) struct Absences {
    timelines: Vec<Absence>,
    is_new: bool,
}

impl Absences {
    /// Continues the timelines received from earlier DCs. They are broadcast again, because some members may
    /// have just joined.
    pub(crate) fn continue_from(&mut self, told: &[Absence]) {
        if self.timelines.is_empty() {
            self.timelines = told.to_vec();
        }
        self.is_new |= !self.timelines.is_empty();
    }

    /// The ongoing outage of a node.
    fn open(&mut self, node: &str) -> Option<&mut Absence> {
        self.timelines.iter_mut().find(|story| story.node == node && story.back_ms.is_none())
    }

    /// Merges the timelines of a member that was the DC while this node was absent.
    pub(crate) fn take_over(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        told: Vec<Absence>,
    ) -> Option<Effect> {
        for story in told {
            let same = |known: &&mut Absence| {
                (&known.node, known.since_ms) == (&story.node, story.since_ms)
            };
            match self.timelines.iter_mut().find(same) {
                Some(known) => {
                    known.given_up = known.given_up.take().or(story.given_up);
                    known.fenced_ms = known.fenced_ms.or(story.fenced_ms);
                    known.back_ms = known.back_ms.or(story.back_ms);
                }
                None => self.timelines.push(story),
            }
        }
        self.timelines.sort_by_key(|story| story.since_ms);
        self.is_new = true;
        self.note_returned(now, cluster)
    }

    fn note_returned(&mut self, now: Instant, cluster: &Cluster) -> Option<Effect> {
        let mut back = Vec::new();
        for story in self.timelines.iter_mut().filter(|story| story.back_ms.is_none()) {
            if cluster.node_id(&story.node).is_some_and(|id| cluster.is_member(id)) {
                story.back_ms = Some(cluster.wall_ms(now));
                back.push(story.to_string());
            }
        }
        self.is_new |= !back.is_empty();
        (!back.is_empty()).then(|| Effect::Log(Level::Notice, back.join("; ")))
    }

    /// Records the nodes that have left or rejoined in a new view.
    pub(crate) fn view(&mut self, now: Instant, cluster: &Cluster) -> Option<Effect> {
        let at_ms = cluster.wall_ms(now);
        let back = self.note_returned(now, cluster);
        // A fence that is confirmed before the election has already ended the wait for its node.
        let is_fenced = |id: &_| cluster.fate(*id).is_fenced() && !cluster.is_member(*id);
        let fenced =
            cluster.setup.nodes.keys().copied().filter(is_fenced).map(|id| (id, now, false));
        for (id, since, announced) in cluster.absent().chain(fenced) {
            let node = cluster.name(id).to_owned();
            if self.open(&node).is_some() {
                continue;
            }
            // The fencing of a member is confirmed at about the time when it leaves the membership.
            let fenced_ms = cluster.fate(id).is_fenced().then_some(at_ms);
            let since = cluster.silent_since.get(&id).map_or(since, |silent| since.min(*silent));
            let since_ms = cluster.wall_ms(since);
            self.timelines.push(Absence {
                node,
                since_ms,
                announced,
                fenced_ms,
                ..Absence::default()
            });
            self.is_new = true;
        }
        let surplus = self.timelines.len().saturating_sub(OUTAGES_MAX);
        self.timelines.drain(..surplus);
        back
    }

    /// Records that a missing node was declared lost for this reason.
    pub(crate) fn given_up(&mut self, now: Instant, cluster: &Cluster, node: &str, reason: Reason) {
        let (at_ms, by) = (cluster.wall_ms(now), cluster.local_name().to_owned());
        if let Some(story) = self.open(node).filter(|story| story.given_up.is_none()) {
            story.given_up = Some(DeclaredLost { at_ms, by, reason });
            self.is_new = true;
        }
    }

    /// Records that the grace period for missing nodes has ended.
    pub(crate) fn waited(&mut self, now: Instant, cluster: &Cluster) -> Vec<Effect> {
        let is_open = |story: &Absence| {
            !story.announced && story.back_ms.is_none() && story.given_up.is_none()
        };
        if !cluster.view.quorate || !self.timelines.iter().any(is_open) {
            return Vec::new();
        }
        let (at_ms, by) = (cluster.wall_ms(now), cluster.local_name());
        let lost: BTreeMap<&str, Instant> =
            cluster.lost().map(|(id, since)| (cluster.name(id), since)).collect();
        let mut effects = Vec::new();
        for story in self.timelines.iter_mut().filter(|story| is_open(story)) {
            let Some(missing_since) = lost.get(story.node.as_str()) else { continue };
            story.given_up =
                Some(DeclaredLost { at_ms, by: by.to_owned(), reason: Reason::TimeOver });
            self.is_new = true;
            let waited = at_ms.saturating_sub(cluster.wall_ms(*missing_since));
            let text = format!(
                "{} did not return within {}.{} s: the cluster continues without it",
                story.node,
                waited / 1000,
                waited % 1000 / 100
            );
            effects.push(Effect::Log(Milestone::NodeLost.level(), text));
        }
        effects
    }

    /// Records that the node was fenced.
    pub(crate) fn fenced(&mut self, now: Instant, cluster: &Cluster, node: &str) {
        let at_ms = cluster.wall_ms(now);
        if let Some(story) = self.open(node).filter(|story| story.fenced_ms.is_none()) {
            story.fenced_ms = Some(at_ms);
            self.is_new = true;
        }
    }

    /// All timelines, for the handover to a new DC.
    pub(crate) fn into_message(self) -> Message {
        Message::Absences(self.timelines)
    }

    /// The update to broadcast, if any.
    pub(crate) fn news(&mut self) -> Option<Message> {
        std::mem::take(&mut self.is_new).then(|| Message::Absences(self.timelines.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_records_only_new_outages() {
        let story = |node: &str, since_ms, back_ms| Absence {
            node: node.to_owned(),
            since_ms,
            back_ms,
            ..Absence::default()
        };
        let told = [
            story("n1", 1, Some(2)),
            story("n2", 3, Some(4)),
            story("n1", 5, Some(6)),
            story("n3", 7, None),
        ];
        assert_eq!(news(&[], &told, "n1"), told[2..], "it has just started");
        assert_eq!(news(&told[..3], &told, "n1"), told[3..]);
        let back = [&told[..3], &[story("n3", 7, Some(8))]].concat();
        assert_eq!(news(&told, &back, "n1"), back[3..], "the story continues");
        assert!(news(&back, &back, "n1").is_empty());
    }
}
