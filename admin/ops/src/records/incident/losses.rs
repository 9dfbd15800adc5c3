//! Determines from the membership events of the incident log which nodes were lost, and when they
//! returned.
//!
//! After a network split, each side reports the loss of the other, so the log describes one failure
//! twice. Two such reports are said to *mirror* each other. Only the report of the side that
//! continued is kept. If no side continued, the reports of all sides are kept.

use std::cmp::Reverse;

use crm_history::incident::{Active, Event, Kind};

/// A node that resumes after a pause may report its peers as lost for this long before it rejoins.
const RESUME_MS: u64 = 300;

/// One partition's report that a node has left its membership.
#[derive(Clone)]
pub(super) struct Loss<'a> {
    /// The index of the membership event that reports the loss.
    pub(super) event: usize,
    /// The lost node.
    pub(super) node: &'a str,
    /// The resources that were active on the node.
    pub(super) active: &'a [Active],
    pub(super) at_ms: u64,
    /// When the node rejoined; `None` if it is still absent.
    pub(super) back_ms: Option<u64>,
    /// Whether the DC has recorded that this was not a shutdown.
    pub(super) is_failure: bool,
    /// Whether the node kept running, and lost its peers.
    pub(super) is_cut_off: bool,
    /// Whether the nodes lost each other, and no side continued.
    pub(super) is_mutual: bool,
    /// The members of the partition that reports the loss.
    survivors: &'a [String],
    /// Whether the survivors had quorum immediately after the loss.
    survivors_were_quorate: bool,
    /// Whether the survivors had quorum without the node, immediately or later.
    survivors_continued: bool,
    /// Whether the node was fenced before it rejoined.
    is_fenced: bool,
}

impl Loss<'_> {
    /// Whether the node had not rejoined by this time.
    pub(super) fn lasts_beyond(&self, at_ms: u64) -> bool {
        self.back_ms.is_none_or(|back_ms| at_ms < back_ms)
    }

    pub(super) fn is_survivor(&self, node: &str) -> bool {
        self.survivors.iter().any(|survivor| survivor == node)
    }

    /// Whether both nodes were absent at the same time.
    fn overlaps(&self, other: &Loss<'_>) -> bool {
        self.lasts_beyond(other.at_ms) && other.lasts_beyond(self.at_ms)
    }

    /// Whether the two reports come from opposite sides of the same split: the node that each has
    /// lost is a survivor in the other.
    pub(super) fn mirrors(&self, other: &Loss<'_>) -> bool {
        self.overlaps(other) && self.is_survivor(other.node) && other.is_survivor(self.node)
    }

    /// Of two mirrored reports, the one with the higher rank is from the side that continued. That
    /// is the side that fenced the other, or else the one with quorum, or else the first to report.
    fn rank(&self) -> impl Ord + use<> {
        (self.is_fenced, self.survivors_were_quorate, Reverse(self.event))
    }

    /// Fills in the outcome of the loss from the events that follow it, up to the node's return.
    fn read_outcome(&mut self, later_events: &[Event]) {
        // The DC's first assessment of the absence; `None` until it has recorded one.
        let mut was_shutdown = None;
        let mut has_restarted = false;

        for event in later_events {
            match &event.kind {
                Kind::Outage { node, announced, .. } if node == self.node => {
                    was_shutdown.get_or_insert(*announced);
                }
                Kind::FenceEnded { node, error: None, .. } if node == self.node => {
                    self.is_fenced = true;
                }
                Kind::Restarted { .. } if event.author == self.node => has_restarted = true,
                Kind::Members { members, quorate, .. }
                    if members.iter().any(|member| member == self.node) =>
                {
                    // A membership that contains the node may be just its own side of the split. The
                    // node is back once it meets a survivor. But all survivors may be down by now,
                    // so it is also back if it has quorum after a restart.
                    let meets_survivor = members.iter().any(|member| self.is_survivor(member));
                    let is_new_daemon = has_restarted || was_shutdown == Some(true);
                    if meets_survivor || (is_new_daemon && *quorate) {
                        self.back_ms = Some(event.at_ms);
                        break;
                    }
                }
                Kind::Members { members, quorate: true, .. } => {
                    let has_only_survivors = members.iter().all(|member| self.is_survivor(member));
                    self.survivors_continued |= has_only_survivors;
                }
                _ => {}
            }
        }

        self.is_failure = was_shutdown == Some(false);
    }
}

/// The losses of nodes that kept running, as each side of the split has reported them.
pub(super) fn of_running_nodes(events: &[Event]) -> Vec<Loss<'_>> {
    let reports = all_reports(events);
    let is_mirrored = |loss: &&Loss<'_>| reports.iter().any(|other| loss.mirrors(other));
    reports.iter().filter(is_mirrored).cloned().collect()
}

/// The losses as seen by the side that continued, or by every side if none did. The oldest is first.
pub(super) fn of(events: &[Event]) -> Vec<Loss<'_>> {
    let reports = all_reports(events);

    let mut losses = Vec::new();
    for loss in &reports {
        let mirrors: Vec<&Loss<'_>> = reports.iter().filter(|other| loss.mirrors(other)).collect();

        // A mirrored report shows that the lost node kept running, unless the node made it only
        // just before it rejoined: then it had been paused.
        let is_cut_off = mirrors.iter().any(|mirror| loss.lasts_beyond(mirror.at_ms + RESUME_MS));
        let any_side_continued =
            || reports.iter().any(|other| other.survivors_continued && other.overlaps(loss));
        let is_mutual = is_cut_off && !any_side_continued();

        let outranks_mirrors = mirrors.iter().all(|mirror| mirror.rank() < loss.rank());
        if is_mutual || outranks_mirrors {
            losses.push(Loss { is_cut_off, is_mutual, ..loss.clone() });
        }
    }
    losses
}

/// Every report of a lost node, from all sides. `is_cut_off` and `is_mutual` are not set yet, because
/// they depend on the other reports.
fn all_reports(events: &[Event]) -> Vec<Loss<'_>> {
    let mut reports = Vec::new();
    for (index, event) in events.iter().enumerate() {
        let Kind::Members { members, quorate, left } = &event.kind else { continue };

        for (node, active) in left {
            let mut loss = Loss {
                event: index,
                node,
                active,
                at_ms: event.at_ms,
                back_ms: None,
                is_failure: false,
                is_cut_off: false,
                is_mutual: false,
                survivors: members,
                survivors_were_quorate: *quorate,
                survivors_continued: *quorate,
                is_fenced: false,
            };
            loss.read_outcome(&events[index + 1..]);
            reports.push(loss);
        }
    }
    reports
}
