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
    let own = reports.iter().filter(|(_, report)| report.system.as_ref() == Some(&record.system));
    let counted = own.filter(|(node, report)| counts(node, report));
    counted.filter_map(|(node, report)| Some((report.position?, node.as_str()))).collect()
}

/// The furthest position that `node` has had on the record's timeline, according to the other members.
pub(crate) fn witnessed(record: &Record, reports: &Reports, node: &str) -> Option<Position> {
    let mut known = Vec::new();
    for (witness, report) in reports {
        if witness == node || report.system.as_ref() != Some(&record.system) {
            continue;
        }
        known.extend(report.seen.get(node).copied());

        // All log of a timeline was on its primary's disk first.
        if node == record.primary {
            known.extend(report.position);
        }
    }
    known.into_iter().filter(|position| position.timeline == record.timeline).max()
}

/// Whether a member says that it has no data of this database, or less than before.
pub(crate) fn has_forgotten(record: &Record, report: &Report) -> bool {
    report.has_lost_log || report.system.as_ref() != Some(&record.system)
}

/// Whether the position of `node` covers all that it has acknowledged, as far as any member knows.
pub(crate) fn vouches(record: &Record, reports: &Reports, node: &str) -> bool {
    reports.get(node).is_some_and(|report| {
        !has_forgotten(record, report)
            && report.position.is_some()
            && report.position >= witnessed(record, reports, node)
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
    let knows_more = |report: &Report| {
        report.stored > record.serial && report.system.as_ref() == Some(&record.system)
    };
    if let Some((node, _)) = reports.iter().find(|(_, report)| knows_more(report)) {
        return Err(Obstacle::Outdated(node.clone()));
    }

    let counted = positions(record, reports, counts);
    let is_counted = |node: &String| counted.iter().any(|(_, known)| known == node);
    let is_witness = |node: &String| is_counted(node) && vouches(record, reports, node);
    let voters = &record.quorum.voters;
    let others = [&record.primary].into_iter().chain(voters).filter(|node| !is_witness(node));
    let (forgetful, missing): (Vec<String>, Vec<String>) = others
        .cloned()
        .partition(|node| reports.get(node).is_some_and(|report| has_forgotten(record, report)));

    if record.is_restored {
        if !missing.is_empty() {
            return Err(Obstacle::NeedsAll(missing));
        }
        // A member without data cannot tell whether it shared a later record with some other node.
        let instances = reports.values().filter_map(|report| report.instances).max();
        if !forgetful.is_empty() && instances.is_none_or(|instances| reports.len() < instances) {
            return Err(Obstacle::NeedsAll(vec!["a node whose instance is stopped".to_owned()]));
        }
    }

    let witnesses = voters.iter().filter(|node| is_witness(node)).count();
    let copies = record.quorum.copies as usize;
    let is_complete = is_witness(&record.primary)
        || (copies > 0 && witnesses + copies > voters.len())
        || (record.is_async && witnesses > 0);
    // With zero required copies, no standby is guaranteed to have the commits.
    let needs_primary = missing.is_empty() || (copies == 0 && !record.is_async);
    match counted.into_iter().max() {
        Some(best) if is_complete && best.0 >= record.floor => Ok(best),
        _ if needs_primary && forgetful.contains(&record.primary) => Err(Obstacle::Lost(forgetful)),
        _ if needs_primary => Err(Obstacle::NeedsAny(vec![record.primary.clone()])),
        _ => Err(Obstacle::NeedsAny(missing)),
    }
}

/// The report of the record's primary, if it accepts writes.
pub fn running_primary<'a>(record: &Record, reports: &'a Reports) -> Option<&'a Report> {
    let is_current = |report: &&Report| {
        report.state == State::Primary
            && report.system.as_ref() == Some(&record.system)
            && report.position.is_some_and(|position| position.timeline == record.timeline)
    };
    reports.get(&record.primary).filter(is_current).filter(|_| record.candidate.is_none())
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
