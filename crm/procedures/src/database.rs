//! The state of a database, as far as planned work depends on it.

use cib_xml::Doc;
use crm_api::Request;
use crm_attributes::Update;
use database_replication::{Durability, Record, Report, Reports, State, election, names};

use crate::edit;

/// A streaming standby has caught up once it lags by less than one WAL segment.
const LAG_MAX_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug)]
pub struct Database {
    /// The id of the primitive.
    pub id: String,
    /// The configured number of instances.
    pub instances: usize,
    pub durability: Durability,
    pub record: Option<Record>,
    pub reports: Reports,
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

/// The streaming standby that would take over fastest.
pub fn best_standby<'a>(primary: &Report, reports: &'a Reports) -> Option<&'a str> {
    let streaming = reports.iter().filter(|(_, report)| report.state == State::Streaming);
    let best = streaming.min_by_key(|(node, own)| (!own.is_candidate, primary.lag.get(*node)));
    best.map(|(node, _)| node.as_str())
}

/// Passes a request to the supervisor of one server.
pub fn request(id: &str, node: &str, request: database_replication::Request) -> Request {
    Request::UpdateAttributes(vec![Update::set(node, &names::request(id), request.name())])
}
