//! Elects a member that has every acknowledged commit.
//!
//! A commit of the latest timeline is on its primary and on W of the N voters, so the most advanced of R
//! voters has it if R + W > N. Commits of earlier timelines end at the record's floor.
//!
//! That only holds for members that still have all they once had. The others vouch for nobody.

use std::fmt;

use crate::{Position, Record, Report, Reports, State};

/// The reason that no member is known to have all commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// One of these nodes must report its position. The first one is sufficient by itself.
    NeedsAny(Vec<String>),
    /// The record was restored, and all of these nodes have to report.
    NeedsAll(Vec<String>),
    /// This node has a newer record than the cluster and is about to restore it.
    Outdated(String),
    /// These nodes have lost data, and there is no other node to wait for.
    Lost(Vec<String>),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::NeedsAny(nodes) => {
                write!(f, "the latest commits may be only on {}", nodes.join(" or "))
            }
            Obstacle::NeedsAll(nodes) => write!(
                f,
                "the replication record was lost, and {} may have later commits",
                nodes.join(" and ")
            ),
            Obstacle::Lost(nodes) => write!(
                f,
                "{} lost data, and no other node is known to have the latest commits",
                nodes.join(" and ")
            ),
            Obstacle::Outdated(node) => write!(f, "{node} has a later replication record"),
        }
    }
}

/// The reported positions that belong to this database and satisfy `counts`.
pub(crate) fn positions<'a>(
    record: &Record,
    reports: &'a Reports,
    counts: impl Fn(&str, &Report) -> bool,
) -> Vec<(Position, &'a str)> {
    let mut positions = Vec::new();
    for (node, report) in reports {
        if report.has_data_of(record)
            && counts(node, report)
            && let Some(position) = report.position
        {
            positions.push((position, node.as_str()));
        }
    }
    positions
}

/// The furthest position that `node` has had on the record's timeline, according to the other members.
pub(crate) fn seen_by_others(record: &Record, reports: &Reports, node: &str) -> Option<Position> {
    let mut known = Vec::new();
    for (reporter, report) in reports {
        if reporter == node || !report.has_data_of(record) {
            continue;
        }
        known.extend(report.seen.get(node).copied());

        // All log of a timeline was on its primary's disk first.
        if node == record.primary && !record.is_from_outside() {
            known.extend(report.position);
        }
    }
    known.into_iter().filter(|position| position.timeline == record.timeline).max()
}

/// Whether a member says that it has no data of this database, or less than before.
pub(crate) fn has_forgotten(record: &Record, report: &Report) -> bool {
    // A restore only moves the data aside.
    let may_return = report.state == State::Restoring;
    report.has_lost_log || !(report.has_data_of(record) || may_return)
}

/// Whether the position of `node` covers all that it has acknowledged, as far as any member knows.
pub(crate) fn vouches(record: &Record, reports: &Reports, node: &str) -> bool {
    reports.get(node).is_some_and(|report| {
        !has_forgotten(record, report)
            && report.position.is_some()
            && report.position >= seen_by_others(record, reports, node)
    })
}

/// The most advanced of the members that satisfy `counts`.
///
/// # Errors
/// If that member may lack an acknowledged commit.
pub fn winner<'a>(
    record: &Record,
    reports: &'a Reports,
    counts: impl Fn(&str, &Report) -> bool,
) -> Result<(Position, &'a str), Obstacle> {
    // An outdated record may name other voters than those that have the latest commits.
    for (node, report) in reports {
        if report.has_data_of(record) && report.stored > record.serial {
            return Err(Obstacle::Outdated(node.clone()));
        }
    }

    let counted = positions(record, reports, counts);
    let turnout = Turnout::new(record, reports, &counted);

    // A restored record may itself be outdated, which only its other members can tell.
    if record.is_restored {
        if !turnout.missing.is_empty() {
            return Err(Obstacle::NeedsAll(turnout.missing));
        }

        // A member without data cannot tell whether it shared a later record with some other node.
        let instances = reports.values().map(|report| report.instances).max();
        let have_all_reported = instances.is_some_and(|instances| reports.len() >= instances);
        if !turnout.forgetful.is_empty() && !have_all_reported {
            return Err(Obstacle::NeedsAll(vec!["a node whose instance is stopped".to_owned()]));
        }
    }

    // The intact members cover the commits of the latest timeline, and the floor those of earlier ones.
    if turnout.is_sufficient(record)
        && let Some((position, node)) = counted.into_iter().max()
        && position >= record.floor
    {
        return Ok((position, node));
    }
    Err(turnout.obstacle(record))
}

/// The record's primary and voters, by what they contribute to an election. The primary comes first.
#[derive(Default)]
struct Turnout {
    /// Their positions count, and cover all that they have acknowledged.
    intact: Vec<String>,
    /// They say that they have lost data, so waiting for them does not help.
    forgetful: Vec<String>,
    /// They may still turn out to be intact.
    missing: Vec<String>,
}

impl Turnout {
    fn new(record: &Record, reports: &Reports, counted: &[(Position, &str)]) -> Turnout {
        let mut turnout = Turnout::default();
        for node in record.primary_and_voters() {
            let is_counted = counted.iter().any(|(_, name)| name == node);
            if is_counted && vouches(record, reports, node) {
                turnout.intact.push(node.clone());
            } else if reports.get(node).is_some_and(|report| has_forgotten(record, report)) {
                turnout.forgetful.push(node.clone());
            } else {
                turnout.missing.push(node.clone());
            }
        }
        turnout
    }

    /// Whether some intact member has each commit of the latest timeline that must not be lost.
    fn is_sufficient(&self, record: &Record) -> bool {
        if self.intact.contains(&record.primary) {
            return true;
        }
        if record.is_async && !self.intact.is_empty() {
            return true;
        }

        // R + W > N. All intact members are voters here.
        let copies = record.quorum.copies as usize;
        copies > 0 && self.intact.len() + copies > record.quorum.voters.len()
    }

    /// What an election without a winner waits for.
    fn obstacle(self, record: &Record) -> Obstacle {
        // With zero required copies, no standby is guaranteed to have the commits.
        let can_voters_decide = record.quorum.copies > 0 || record.is_async;

        if can_voters_decide && !self.missing.is_empty() {
            Obstacle::NeedsAny(self.missing)
        } else if self.forgetful.contains(&record.primary) {
            Obstacle::Lost(self.forgetful)
        } else {
            Obstacle::NeedsAny(vec![record.primary.clone()])
        }
    }
}

/// The report of the record's primary, if it accepts writes.
pub fn running_primary<'a>(record: &Record, reports: &'a Reports) -> Option<&'a Report> {
    // An election begins only after the primary is stopped or fenced, whatever its last report says.
    if record.candidate.is_some() {
        return None;
    }

    reports.get(&record.primary).filter(|report| {
        report.state == State::Primary
            && report.has_data_of(record)
            && report.position.is_some_and(|position| position.timeline == record.timeline)
    })
}

/// The [`winner`] if the running primary failed now or, without a primary, if an election began now.
///
/// # Errors
/// See [`winner`].
pub fn outlook<'a>(record: &Record, reports: &'a Reports) -> Result<(Position, &'a str), Obstacle> {
    winner(record, reports, |_, report| report.state != State::Primary)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elect(record: &str, positions: &[(&str, u32, u64)]) -> Result<String, String> {
        let record =
            format!("format=1 serial=5 system=s timeline=3 primary=a floor=2:0/64 {record}");
        let report = |(node, timeline, offset): &(&str, u32, u64)| {
            let position = Some(Position { timeline: *timeline, offset: *offset });
            (node.to_string(), Report { system: Some("s".into()), position, ..Report::default() })
        };
        let reports = positions.iter().map(report).collect();
        let found = winner(&record.parse().unwrap(), &reports, |_, _| true);
        found.map(|(_, node)| node.to_owned()).map_err(|obstacle| obstacle.to_string())
    }

    #[test]
    fn enough_voters_must_report() {
        let record = "voters=b,c copies=1";
        assert_eq!(elect(record, &[("b", 3, 200), ("c", 3, 150)]).unwrap(), "b");
        assert!(elect(record, &[("c", 3, 150)]).unwrap_err().ends_with("only on a or b"));
        assert_eq!(elect("voters=b,c copies=2", &[("c", 3, 150)]).unwrap(), "c");
    }

    #[test]
    fn a_primary_that_is_behind_its_standby_vouches_for_nobody() {
        let record = "voters=b,c copies=1";
        assert!(elect(record, &[("a", 3, 150), ("b", 3, 200)]).is_err());
        assert_eq!(elect(record, &[("a", 3, 150), ("b", 3, 200), ("c", 3, 210)]).unwrap(), "c");
    }

    #[test]
    fn timeline_takes_precedence_over_offset() {
        assert_eq!(elect("voters=b,c copies=1", &[("b", 2, 900), ("c", 3, 150)]).unwrap(), "c");
    }

    #[test]
    fn a_voter_below_the_floor_lacks_commits_of_the_former_timeline() {
        assert!(elect("voters=b copies=1", &[("b", 2, 99)]).is_err());
        assert!(elect("voters=b copies=1", &[("b", 2, 100)]).is_ok());
    }

    #[test]
    fn only_the_primary_is_eligible_after_running_without_standbys() {
        assert!(elect("voters=b copies=0", &[("b", 3, 150)]).unwrap_err().ends_with("only on a"));
        assert_eq!(elect("voters= copies=0", &[("a", 3, 150)]).unwrap(), "a");
        assert_eq!(elect("voters=b copies=0 async=true", &[("b", 3, 150)]).unwrap(), "b");
    }

    #[test]
    fn a_restored_record_needs_all_its_members() {
        let error = elect("voters=b,c copies=1 restored=true", &[("a", 3, 150)]).unwrap_err();
        assert!(error.contains("b and c may have later commits"), "{error}");
    }
}
