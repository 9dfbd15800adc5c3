//! The state of a whole database, as the cluster and the tools see it.

use std::collections::BTreeMap;

use common_text::command;

use crate::{Commits, Durability, Members, OUTSIDE, Record, Report, Reports, State, election};

/// A streaming standby has caught up once it lags by less than one WAL segment.
pub(crate) const LAG_MAX_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug)]
pub struct Database {
    /// The id of the primitive.
    pub id: String,
    /// The configured number of instances.
    pub instances: usize,
    pub durability: Durability,
    pub members: Members,
    /// The parameter `slots`.
    pub declared_slots: String,
    /// It streams from a primary outside the cluster, and has neither a record nor a primary of its own.
    pub follows_outside: bool,
    /// The supervisors leave the servers to the operator.
    pub is_paused: bool,
    pub record: Option<Record>,
    pub reports: Reports,
    /// The nodes that a switchover cannot promote, each with the reason.
    pub barred: BTreeMap<String, String>,
}

impl Database {
    /// `parameter` looks up the parameters of its resource.
    pub fn new<'a>(
        id: &str,
        instances: usize,
        parameter: impl Fn(&str) -> Option<&'a str>,
        record: Option<Record>,
        reports: Reports,
    ) -> Database {
        let configured = parameter("durability").and_then(|text| text.parse().ok());
        let reported = reports.values().find_map(|report| report.details.default_durability);
        let durability = configured.or(reported);
        let has_source = parameter("follow").is_some_and(|text| !text.is_empty());

        // No instance starts with malformed values, and its failure has the reason.
        let members = Members::parse(&parameter).unwrap_or_default();
        let barred = members.named().filter_map(|node| Some((node.clone(), members.bar(node)?)));

        Database {
            id: id.to_owned(),
            instances,
            durability: durability.unwrap_or(Durability::default_for(instances)),
            barred: barred.collect(),
            members,
            declared_slots: parameter("slots").unwrap_or_default().to_owned(),
            follows_outside: has_source && record.is_none(),
            is_paused: false,
            record,
            reports,
        }
    }

    /// The node that accepts writes, and its report.
    pub fn primary(&self) -> Option<(&str, &Report)> {
        let record = self.record.as_ref()?;
        Some((&record.primary, election::running_primary(record, &self.reports)?))
    }

    /// Whether a node's server is the primary, or follows it.
    pub fn serves_on(&self, node: &str) -> bool {
        let Some(report) = self.reports.get(node) else { return false };
        match report.state {
            // It only catches up with another member.
            State::Streaming if self.follows_outside => {
                report.details.upstream.as_deref().is_none_or(|node| node == OUTSIDE)
            }
            State::Primary | State::Streaming => true,
            // A delayed standby only connects once it has replayed the log that it has.
            State::Detached if self.is_delayed(node) && report.problem.is_none() => {
                let record = self.record.as_ref();
                record.is_none_or(|record| report.system.as_ref() == Some(&record.system))
            }
            _ => false,
        }
    }

    /// Whether the database has existed, and none of its running instances has any of its data.
    pub fn awaits_data(&self) -> bool {
        !self.reports.is_empty() && self.reports.values().all(|report| report.awaits_data)
    }

    pub fn is_delayed(&self, node: &str) -> bool {
        self.members.delay(node).is_some()
    }

    /// Whether the primary should have made a standby a voter, and has not yet.
    pub fn awaits_vote_of(&self, node: &str) -> bool {
        let Some(record) = &self.record else { return false };
        record.primary != node
            && self.members.may_vote(node)
            && !record.quorum.voters.contains(node)
            && self.primary().is_none_or(|(_, primary)| !primary.spares.contains(node))
    }

    /// The bytes by which a standby is behind the primary.
    pub fn lag_of(&self, node: &str) -> Option<u64> {
        if self.follows_outside {
            return self.reports.get(node)?.details.upstream_lag.filter(|_| self.serves_on(node));
        }

        let (primary, report) = self.primary()?;
        if let Some(lag) = report.lag_of(node) {
            return Some(lag);
        }

        // The primary only knows the standbys that are connected to it.
        let standby = self.reports.get(node)?;
        let is_cascaded = standby.details.upstream.as_ref().is_some_and(|from| from != primary);
        if node == primary || !self.serves_on(node) || !(is_cascaded || self.is_delayed(node)) {
            return None;
        }
        Some(report.position?.offset.saturating_sub(standby.position?.offset))
    }

    /// Whether a node is the primary, and has the standbys that its commits wait for.
    pub fn commits_on(&self, node: &str) -> bool {
        let (Some(copies), Some((primary, report))) = (self.awaited_copies(), self.primary())
        else {
            return false;
        };
        primary == node
            && report.commits != Commits::Waiting
            && self.connected_voters().count() >= copies as usize
    }

    /// The number of standbys that a commit waits for.
    pub(crate) fn awaited_copies(&self) -> Option<u32> {
        let enforced = self.primary().and_then(|(_, report)| report.enforced_copies);
        Some(self.record.as_ref()?.quorum.copies.max(enforced.unwrap_or(0)))
    }

    /// The voters that are connected to the primary, and keep up with it.
    pub(crate) fn connected_voters(&self) -> impl Iterator<Item = &str> {
        let known = self.record.as_ref().zip(self.primary());
        known.into_iter().flat_map(|(record, (_, primary))| {
            let counts = |node: &&String| {
                record.quorum.voters.contains(*node) && !primary.lagging.contains(*node)
            };
            primary.lag.keys().filter(counts).map(String::as_str)
        })
    }

    /// Adds the servers' problems, and where to see more, to the reason for a failure.
    pub fn explain(&self, reason: &str) -> String {
        let mut text = reason.to_owned();
        for (node, report) in &self.reports {
            if let Some(problem) = &report.problem {
                text += &format!("; {node}: {problem}");
            }
        }
        format!("{text}; see {}", command!("systole database status {}", self.id))
    }

    /// As [`best_standby`], but one that has all of the primary's slots comes first.
    pub fn best_successor(&self, barred: &BTreeMap<String, String>) -> Option<&str> {
        let (_, primary) = self.primary()?;
        let mut lacking = barred.clone();
        for node in self.reports.keys() {
            lacking.extend(self.lost_with(Some(node)).map(|loss| (node.clone(), loss)));
        }
        best_standby(primary, &self.reports, &lacking)
            .or_else(|| best_standby(primary, &self.reports, barred))
    }
}

/// The standby that would take over fastest, except those on `barred` nodes. Ready ones come first.
pub fn best_standby<'a>(
    primary: &Report,
    reports: &'a Reports,
    barred: &BTreeMap<String, String>,
) -> Option<&'a str> {
    let eligible = reports
        .iter()
        .filter(|(node, report)| report.can_succeed(primary) && !barred.contains_key(*node));
    let best = eligible.min_by_key(|(node, own)| {
        let lag = primary.lag_of(node).unwrap_or(u64::MAX);
        (own.unready.is_some(), !own.is_candidate, own.details.is_replay_paused, lag)
    });
    best.map(|(node, _)| node.as_str())
}
