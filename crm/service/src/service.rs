//! The summary of a replicated service: who serves, who counts for commits, and who may lead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::code::Code;
use crate::expiry::Expiry;
use crate::problem::Problem;
use crate::remedy::Remedy;

/// A standby that could not serve the primary's clients gives the reason in the node attribute with this prefix and
/// the id of its service.
pub const UNREADY: &str = "#database-unready-";

/// The promotion score with which a standby asks for a switchover. It outweighs the stickiness of resources that are
/// colocated with the primary.
pub const BID_SCORE: u32 = 900_000;

/// A service that keeps copies of its data on several nodes, at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// The id of its primitive.
    pub id: String,
    /// The name that users know it by, if that is not its id.
    pub name: Option<String>,
    /// The ids that its other primitives have if they exist, such as its address. With those it is one service.
    pub parts: Vec<String>,
    /// What messages call it, such as `database`.
    pub noun: &'static str,
    /// The remedy that leads to its details.
    pub see_also: Remedy,
    pub mode: Mode,
    /// The configured number of instances.
    pub instances: usize,
    /// The fewest servers with which commits continue.
    pub needed: usize,
    /// The node that was last made the primary, whether or not it still runs.
    pub leader: Option<String>,
    /// The nodes that report, or that the configuration treats specially. Any other has the default.
    pub members: BTreeMap<String, Member>,
    /// Describes what only the running primary has, and a change of the primary would destroy.
    pub lost_with_primary: Option<String>,
    /// What a change of the primary would lose, with remedies. These are no present faults, so only `check` lists them.
    pub risks: Vec<Problem>,
    /// The problems of the replication from a running primary, such as lag.
    pub problems: Vec<Problem>,
    /// Why its data has too few copies, with or without a primary. Nothing that needs it is ready to fail over.
    pub lack_of_copies: Option<Problem>,
    /// What changes of the primary have destroyed. It lasts until an operator dismisses it, even while the service is stopped.
    pub loss: Option<Problem>,
    /// The code of the problem for a missing report, if it is not [`Code::DatabaseUnchecked`].
    pub code_if_unchecked: Option<Code>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    Managed,
    /// The servers are left to the operator.
    Paused,
    /// It copies from a primary outside the cluster, and has none of its own.
    Following,
}

/// The instance on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Why the configuration forbids its promotion.
    pub barred: Option<String>,
    /// The configuration keeps commits from waiting for it.
    pub never_votes: bool,
    pub report: Freshness,
    /// It is the primary, or follows it.
    pub serves: bool,
    /// It is a standby that answers queries, even if it follows nobody.
    pub is_readable: bool,
    /// It is a standby that has caught up, so that commits can rely on it.
    pub has_caught_up: bool,
    /// It is a standby that is known to have all acknowledged commits.
    pub has_all_commits: bool,
    /// Why it could not serve the primary's clients as the primary does.
    pub unready: Option<String>,
    pub refuses_connections: bool,
    /// How far it is behind the primary, if that is known.
    pub lag_bytes: Option<u64>,
    /// Describes what it has yet to replay, if writes would have to wait for that after a change of the primary.
    pub backlog: Option<String>,
    /// How long that takes, if its pace is known.
    pub replay_s: Option<u64>,
    /// Describes what its promotion would destroy. For a standby, that is at least [`Service::lost_with_primary`]. The
    /// primary is promoted again after a restart of its instance.
    pub would_lose: Option<String>,
    /// It is the leader, and runs as the primary.
    pub is_primary: bool,
    /// It is the primary, but serves from another member's copy.
    pub lacks_data: bool,
    pub writes: Writes,
    /// The kinds of the problem that its agent reports, if they are more serious than an ordinary one.
    pub alarms: Vec<Code>,
    /// The certificate that it shows to clients.
    pub certificate: Option<Expiry>,
}

/// The age of what is known about a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Freshness {
    /// The instance is stopped, its node is absent, or ACLs hide its report.
    #[default]
    Missing,
    Stale,
    Current,
}

/// What happens to a new client that writes to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writes {
    #[default]
    NotPrimary,
    /// Its storage completes no write.
    Stalled,
    /// The connection is refused.
    Refused,
    /// The commit waits for copies.
    Waiting,
    /// The commit is often held up.
    Slow,
    Committed,
    /// Its state could not be read.
    Unknown,
}

/// What the servers of a service would do if some of them were lost.
#[derive(Clone, Debug)]
pub enum Survival {
    /// The primary remains, and no write waits for the lost servers.
    Continues,
    /// Writes wait until the cluster has stored that they no longer go to the lost servers.
    WaitsForRecord,
    /// Writes wait until the lost nodes are fenced.
    WaitsForFence,
    /// The primary is lost, and the others can tell which of them has the data.
    Elects { may_lose_commits: bool },
    /// The primary is lost, and they cannot.
    NoWinner { reason: String, remedy: Remedy },
}

impl Service {
    /// How messages refer to it, such as `the database pg`.
    pub fn title(&self) -> String {
        format!("the {} {}", self.noun, self.name.as_ref().unwrap_or(&self.id))
    }

    /// Whether a node has a member with this property.
    pub fn has(&self, node: &str, property: impl FnOnce(&Member) -> bool) -> bool {
        self.members.get(node).is_some_and(property)
    }

    /// The nodes whose members have this property.
    pub fn nodes_where(&self, property: impl Fn(&Member) -> bool) -> BTreeSet<&str> {
        let found = self.members.iter().filter(|(_, member)| property(member));
        found.map(|(node, _)| node.as_str()).collect()
    }

    /// The nodes from which there is a report.
    pub fn reporting(&self) -> BTreeSet<&str> {
        self.nodes_where(|member| member.report != Freshness::Missing)
    }

    /// The node on which the primary runs.
    pub fn primary(&self) -> Option<&str> {
        self.leader.as_deref().filter(|leader| self.has(leader, |member| member.is_primary))
    }

    /// Describes what may be destroyed if the primary stops, and any member may be promoted afterwards.
    pub fn lost_with_any_successor(&self) -> Option<&String> {
        let mut successors =
            Vec::from_iter(self.members.values().filter(|one| one.barred.is_none()));
        // A standby loses all that the primary itself would.
        successors.sort_by_key(|member| member.is_primary);
        successors.into_iter().find_map(|member| member.would_lose.as_ref())
    }

    /// The bytes by which a standby is behind, if the primary that measures them has a current report.
    pub fn lag_of(&self, node: &str) -> Option<u64> {
        let is_current = self.has(self.primary()?, |member| member.report == Freshness::Current);
        if is_current { self.members.get(node)?.lag_bytes } else { None }
    }

    pub fn may_lead(&self, node: &str) -> bool {
        !self.has(node, |member| member.barred.is_some())
    }

    fn may_vote(&self, node: &str) -> bool {
        !self.has(node, |member| member.never_votes)
    }

    /// Whether commits may depend on a node's server: it is the leader, or may vote.
    pub fn counts_for_commits(&self, node: &str) -> bool {
        self.leader.as_deref() == Some(node) || self.may_vote(node)
    }

    /// The configured instances that [count for commits](Service::counts_for_commits).
    pub fn counted_instances(&self) -> usize {
        let excluded = self.members.keys().filter(|node| !self.counts_for_commits(node));
        self.instances.saturating_sub(excluded.count())
    }

    /// The configured instances that may be promoted.
    pub fn promotable_instances(&self) -> usize {
        let excluded = self.members.keys().filter(|node| !self.may_lead(node));
        self.instances.saturating_sub(excluded.count())
    }

    /// How many servers on these nodes would store a commit: a primary, and the others that may vote.
    pub fn servers_among(&self, nodes: &BTreeSet<&str>) -> usize {
        let led_by = |leader: &str| {
            1 + nodes.iter().filter(|node| **node != leader && self.may_vote(node)).count()
        };
        if let Some(leader) = self.leader.as_deref()
            && nodes.contains(leader)
        {
            return led_by(leader);
        }

        let leaders = nodes.iter().filter(|node| self.may_lead(node));
        leaders.map(|leader| led_by(leader)).max().unwrap_or(0)
    }

    /// How long writes wait for replay if the primary is lost, and these standbys are left: until one that may lead has
    /// caught up, and so have those that its commits need. `None` if that takes an unknown time.
    pub fn replay_time(&self, survivors: &BTreeSet<&str>) -> Option<Duration> {
        const UNKNOWN: u64 = u64::MAX;
        let mut standbys = Vec::new();
        for (node, member) in &self.members {
            if survivors.contains(node.as_str()) && member.serves && !member.is_primary {
                let seconds =
                    member.backlog.as_ref().map_or(0, |_| member.replay_s.unwrap_or(UNKNOWN));
                standbys.push((seconds, node.as_str()));
            }
        }
        standbys.sort_unstable();

        let mut ready = BTreeSet::new();
        for (seconds, node) in standbys {
            ready.insert(node);
            if self.servers_among(&ready) >= self.needed.max(1) {
                return if seconds == UNKNOWN { None } else { Some(Duration::from_secs(seconds)) };
            }
        }
        // Writes wait for another standby then, whatever these have replayed.
        Some(Duration::ZERO)
    }

    /// The standbys that could replace a failed primary, except those on the `barred` nodes. Those that are
    /// [not ready](Member::unready) are only listed if there is no other.
    ///
    /// # Errors
    /// The reason why there is none.
    pub fn successors(&self, barred: &BTreeMap<String, String>) -> Result<Vec<&str>, String> {
        let mut found = Vec::new();
        let mut reasons = Vec::new();
        for (node, member) in self.members.iter().filter(|(_, member)| member.has_all_commits) {
            match barred.get(node).or(member.barred.as_ref()) {
                Some(reason) => reasons.push(reason.as_str()),
                None => found.push(node.as_str()),
            }
        }

        let is_ready = |node: &&str| self.has(node, |member| member.unready.is_none());
        if found.iter().any(is_ready) {
            found.retain(is_ready);
        }
        if !found.is_empty() {
            return Ok(found);
        }

        reasons.dedup();
        if reasons.is_empty() {
            return Err("no standby is known to have all commits".to_owned());
        }
        Err(reasons.join("; "))
    }
}
