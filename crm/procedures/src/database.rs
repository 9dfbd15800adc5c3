//! The state of a database, as far as planned work depends on it.

use std::collections::BTreeMap;

use cib_xml::Doc;
use crm_api::Request;
use crm_attributes::Update;
use database_replication::{Durability, Record, Report, Reports, State, election, names};

use crate::edit;

/// A streaming standby has caught up once it lags by less than one WAL segment.
pub const LAG_MAX_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug)]
pub struct Database {
    /// The id of the primitive.
    pub id: String,
    /// The configured number of instances.
    pub instances: usize,
    pub durability: Durability,
    pub record: Option<Record>,
    pub reports: Reports,
    /// The nodes that a switchover cannot promote, each with the reason.
    pub barred: BTreeMap<String, String>,
}

impl Database {
    pub fn read(cib: &Doc, id: &str, instances: usize, reports: Reports) -> Database {
        let durability = edit::parameter(cib, id, "durability").and_then(|text| text.parse().ok());
        let record = cib.root().find_id(&names::record(id)).and_then(|pair| pair.attr("value"));
        Database {
            id: id.to_owned(),
            instances,
            durability: durability.unwrap_or(Durability::default_for(instances)),
            record: record.and_then(|text| text.parse().ok()),
            reports,
            barred: BTreeMap::new(),
        }
    }

    /// The node that accepts writes, and its report.
    pub fn primary(&self) -> Option<(&str, &Report)> {
        let record = self.record.as_ref()?;
        Some((&record.primary, election::running_primary(record, &self.reports)?))
    }

    /// The fewest servers with which commits continue. A strict primary never lowers its recorded number of
    /// copies because a standby is missing.
    pub fn servers_needed(&self) -> usize {
        match (self.durability, &self.record) {
            (Durability::Strict, Some(record)) => 1 + record.quorum.copies as usize,
            _ => 1,
        }
    }

    /// Whether a node's server is the primary, or streams from it.
    pub fn serves_on(&self, node: &str) -> bool {
        let state = self.reports.get(node).map(|report| report.state);
        matches!(state, Some(State::Primary | State::Streaming))
    }

    /// The standbys that have caught up and could take over.
    pub fn ready_standbys(&self) -> Vec<&str> {
        let (Some(record), Some((_, primary))) = (&self.record, self.primary()) else {
            return Vec::new();
        };
        let is_candidate = |report: &Report| report.is_candidate && report.state != State::Primary;
        let has_candidate = self.reports.values().any(is_candidate);
        if !has_candidate || election::outlook(record, &self.reports).is_err() {
            return Vec::new();
        }

        let mut ready = Vec::new();
        for (node, report) in &self.reports {
            let is_synchronous = record.quorum.copies > 0 && record.quorum.voters.contains(node);
            let counts = is_synchronous || self.durability == Durability::Async;
            let has_caught_up = primary.lag.get(node).is_none_or(|lag| *lag < LAG_MAX_BYTES);
            if report.state == State::Streaming && counts && has_caught_up {
                ready.push(node.as_str());
            }
        }
        ready
    }

    /// Whether a node is the primary, and has the standbys that its commits wait for.
    pub fn commits_on(&self, node: &str) -> bool {
        let (Some(record), Some((primary, report))) = (&self.record, self.primary()) else {
            return false;
        };
        primary == node && report.lag.len() >= record.quorum.copies as usize
    }

    /// Adds the servers' problems, and where to see more, to the reason for a failure.
    pub(crate) fn explain(&self, reason: &str) -> String {
        let mut text = reason.to_owned();
        for (node, report) in &self.reports {
            if let Some(problem) = &report.problem {
                text += &format!("; {node}: {problem}");
            }
        }
        format!("{text}; see 'systole database status {}'", self.id)
    }
}

/// The standby that would take over fastest, except those on `barred` nodes.
pub fn best_standby<'a>(
    primary: &Report,
    reports: &'a Reports,
    barred: &BTreeMap<String, String>,
) -> Option<&'a str> {
    let eligible = reports
        .iter()
        .filter(|(node, report)| report.can_succeed(primary) && !barred.contains_key(*node));
    let best = eligible.min_by_key(|(node, own)| {
        (!own.is_candidate, own.details.is_replay_paused, primary.lag_of(node).unwrap_or(u64::MAX))
    });
    best.map(|(node, _)| node.as_str())
}

/// The standbys that could replace a failed primary, except those on `barred` nodes.
///
/// # Errors
/// The reason why there is none.
pub fn successors<'a>(
    record: &Record,
    reports: &'a Reports,
    barred: &BTreeMap<String, String>,
) -> Result<Vec<&'a str>, String> {
    const NO_CANDIDATE: &str = "no standby is known to have all commits";
    if election::outlook(record, reports).is_err() {
        return Err(NO_CANDIDATE.to_owned());
    }

    let mut found = Vec::new();
    let mut reasons = Vec::new();
    for (node, report) in reports {
        if !report.is_candidate || report.state == State::Primary {
            continue;
        }
        match barred.get(node) {
            Some(reason) => reasons.push(reason.as_str()),
            None => found.push(node.as_str()),
        }
    }
    if !found.is_empty() {
        return Ok(found);
    }

    reasons.dedup();
    Err(if reasons.is_empty() { NO_CANDIDATE.to_owned() } else { reasons.join("; ") })
}

/// Passes a request to the supervisor of one server.
pub fn request(id: &str, node: &str, request: database_replication::Request) -> Request {
    Request::UpdateAttributes(vec![Update::set(node, &names::request(id), request.name())])
}
