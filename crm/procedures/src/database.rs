//! The state of a database, as far as planned work depends on it.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;
use crm_api::Request;
use crm_attributes::Update;
use database_replication::{Durability, Members, Record, Report, Reports, State, election, names};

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
    pub members: Members,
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
    pub fn read(cib: &Doc, id: &str, instances: usize, reports: Reports) -> Database {
        let durability = edit::parameter(cib, id, "durability").and_then(|text| text.parse().ok());
        let record = cib.root().find_id(&names::record(id)).and_then(|pair| pair.attr("value"));
        let has_source = edit::parameter(cib, id, "follow").is_some_and(|text| !text.is_empty());

        // No instance starts with malformed values, and its failure has the reason.
        let members = Members::parse(|name| edit::parameter(cib, id, name)).unwrap_or_default();
        let mut barred = BTreeMap::new();
        for node in members.named().filter(|node| !members.may_lead(node)) {
            let purpose = if members.delay(node).is_some() { "delay" } else { "never_promote" };
            barred.insert(node.clone(), format!("the parameter {purpose} names {node}"));
        }

        Database {
            id: id.to_owned(),
            instances,
            durability: durability.unwrap_or(Durability::default_for(instances)),
            members,
            follows_outside: has_source && record.is_none(),
            is_paused: cib.root().find_id(&names::hands_off(id)).is_some(),
            record: record.and_then(|text| text.parse().ok()),
            reports,
            barred,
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

    /// Whether commits may depend on a node's server: it is the primary, or may vote.
    pub fn counts_for_commits(&self, node: &str) -> bool {
        let is_primary = self.record.as_ref().is_some_and(|record| record.primary == node);
        is_primary || self.members.may_vote(node)
    }

    /// The configured instances that [count for commits](Database::counts_for_commits).
    pub fn counted_instances(&self) -> usize {
        self.instances_except(|node| !self.counts_for_commits(node))
    }

    /// The configured instances that may be promoted.
    pub fn promotable_instances(&self) -> usize {
        self.instances_except(|node| !self.members.may_lead(node))
    }

    fn instances_except(&self, is_excluded: impl Fn(&str) -> bool) -> usize {
        let excluded: BTreeSet<&String> =
            self.members.named().filter(|node| is_excluded(node)).collect();
        self.instances.saturating_sub(excluded.len())
    }

    /// How many servers on these nodes would store a commit: a primary, and the others that may vote.
    pub fn servers_among(&self, nodes: &BTreeSet<&str>) -> usize {
        let led_by = |leader: &str| {
            1 + nodes.iter().filter(|node| **node != leader && self.members.may_vote(node)).count()
        };
        if let Some(record) = &self.record
            && nodes.contains(record.primary.as_str())
        {
            return led_by(&record.primary);
        }

        let leaders = nodes.iter().filter(|node| self.members.may_lead(node));
        leaders.map(|leader| led_by(leader)).max().unwrap_or(0)
    }

    /// Whether a node's server is the primary, or follows it.
    pub fn serves_on(&self, node: &str) -> bool {
        let Some(report) = self.reports.get(node) else { return false };
        match report.state {
            State::Primary | State::Streaming => true,
            // A delayed standby only connects once it has replayed the log that it has.
            State::Detached if self.is_delayed(node) && report.problem.is_none() => {
                let record = self.record.as_ref();
                record.is_none_or(|record| report.system.as_ref() == Some(&record.system))
            }
            _ => false,
        }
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
    }

    /// The bytes by which a standby is behind the primary.
    pub fn lag_of(&self, node: &str) -> Option<u64> {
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

    /// The standbys that have caught up and could take over.
    pub fn ready_standbys(&self) -> Vec<&str> {
        let (Some(record), Some((_, primary))) = (&self.record, self.primary()) else {
            return Vec::new();
        };
        let is_candidate = |report: &Report| report.is_candidate && report.state != State::Primary;
        let has_candidate = self.reports.values().any(is_candidate);
        let lacks_candidate = !has_candidate && self.promotable_instances() > 1;
        if lacks_candidate || election::outlook(record, &self.reports).is_err() {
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
        let (Some(record), Some((primary, _))) = (&self.record, self.primary()) else {
            return false;
        };
        primary == node && self.connected_voters() >= record.quorum.copies as usize
    }

    /// The number of voters that are connected to the primary.
    pub fn connected_voters(&self) -> usize {
        let (Some(record), Some((_, primary))) = (&self.record, self.primary()) else { return 0 };
        primary.lag.keys().filter(|node| record.quorum.voters.contains(*node)).count()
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

/// The standbys that could replace a failed primary, except those on `barred` nodes. Those that are
/// [not ready](Report::unready) are only listed if there is no other.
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

    let is_ready = |node: &&str| reports[*node].unready.is_none();
    if found.iter().any(is_ready) {
        found.retain(is_ready);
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

/// Deletes the property with a database's record, and its block if nothing else is in it.
pub fn forget_record(cib: &mut Doc, id: &str) {
    let Some(pair) = cib.root().find_id(&names::record(id)) else { return };
    let block = pair.parent().filter(|block| block.children().count() == 1);
    cib.detach(block.unwrap_or(pair).id());
}
