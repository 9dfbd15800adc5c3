//! Determines which nodes were lost. After a network split, each side reports the loss of the other.

use std::cmp::Reverse;

use crm_history::incident::{Active, Event, Kind};

/// A node that resumes after a pause may report its peers as lost for this long before it rejoins.
const RESUME_MS: u64 = 300;

/// A node has left a membership.
#[derive(Clone)]
pub(super) struct Loss<'a> {
    /// Index of the event.
    pub(super) event: usize,
    pub(super) node: &'a str,
    pub(super) active: &'a [Active],
    pub(super) at_ms: u64,
    pub(super) back_ms: Option<u64>,
    /// Whether the DC has recorded that this was not a shutdown.
    pub(super) is_failure: bool,
    /// Whether the node kept running, and lost its peers.
    pub(super) is_cut_off: bool,
    /// Whether the nodes lost each other, and no side continued.
    pub(super) is_mutual: bool,
    /// Whether the witnesses had quorum without the node, at once or later.
    have_continued: bool,
    witnesses: &'a [String],
    quorate: bool,
    is_fenced: bool,
}

impl Loss<'_> {
    fn mirrors(&self, other: &Loss<'_>) -> bool {
        let sees = |a: &Loss<'_>, b: &Loss<'_>| {
            a.back_ms.is_none_or(|back_ms| b.at_ms < back_ms)
                && a.witnesses.iter().any(|n| n == b.node)
        };
        sees(self, other) && sees(other, self)
    }

    fn overlaps(&self, other: &Loss<'_>) -> bool {
        let ends_after = |one: &Loss<'_>, at_ms: u64| one.back_ms.is_none_or(|ms| at_ms < ms);
        ends_after(self, other.at_ms) && ends_after(other, self.at_ms)
    }

    /// Of two mirrored reports, the one with the higher rank is from the side that continued.
    fn rank(&self) -> impl Ord + use<> {
        (self.is_fenced, self.quorate, Reverse(self.event))
    }
}

/// The losses as seen by the side that continued, or by every side if none did. The oldest is first.
pub(super) fn of(events: &[Event]) -> Vec<Loss<'_>> {
    let mut all = Vec::new();
    for (ix, event) in events.iter().enumerate() {
        let Kind::Members { members, quorate, left } = &event.kind else { continue };
        for (node, active) in left {
            let mut loss = Loss {
                event: ix,
                node,
                active,
                at_ms: event.at_ms,
                back_ms: None,
                is_failure: false,
                is_cut_off: false,
                is_mutual: false,
                have_continued: *quorate,
                witnesses: members,
                quorate: *quorate,
                is_fenced: false,
            };
            follow(&mut loss, &events[ix + 1..]);
            all.push(loss);
        }
    }

    let mut kept = Vec::new();
    for loss in &all {
        let mirrors: Vec<&Loss<'_>> = all.iter().filter(|other| loss.mirrors(other)).collect();
        let is_cut_off =
            mirrors.iter().any(|other| loss.back_ms.is_none_or(|ms| other.at_ms + RESUME_MS < ms));

        let has_winner = |other: &Loss<'_>| other.have_continued && other.overlaps(loss);
        let is_mutual = is_cut_off && !all.iter().any(has_winner);
        if is_mutual || mirrors.iter().all(|other| other.rank() < loss.rank()) {
            kept.push(Loss { is_cut_off, is_mutual, ..loss.clone() });
        }
    }
    kept
}

/// Completes a loss from the events until the node's return.
fn follow(loss: &mut Loss<'_>, later: &[Event]) {
    let (mut is_shutdown, mut has_restarted) = (None, false);
    for event in later {
        match &event.kind {
            Kind::Outage { node, announced, .. } if node == loss.node => {
                is_shutdown.get_or_insert(*announced);
            }
            Kind::FenceEnded { node, error: None, .. } if node == loss.node => {
                loss.is_fenced = true
            }
            Kind::Restarted { .. } if event.author == loss.node => has_restarted = true,
            Kind::Members { members, quorate, .. } if members.iter().any(|n| n == loss.node) => {
                // The witnesses may be down by now.
                let is_anew = has_restarted || is_shutdown == Some(true);
                if is_anew && *quorate || members.iter().any(|n| loss.witnesses.contains(n)) {
                    loss.back_ms = Some(event.at_ms);
                    break;
                }
            }
            Kind::Members { members, quorate: true, .. } => {
                loss.have_continued |= members.iter().all(|node| loss.witnesses.contains(node));
            }
            _ => {}
        }
    }
    loss.is_failure = is_shutdown == Some(false);
}
