//! The state that each member publishes.
//!
//! Members of two releases read each other's reports during an upgrade, so all fields have defaults.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::exposure::Stakes;
use crate::{Durability, History, Pace, Position, Profile, Record};

/// Several times the interval at which a member repeats an unchanged report.
const STALE_AFTER_S: i64 = 30;

/// Reports by node. A node without a running instance has none.
pub type Reports = BTreeMap<String, Report>;

/// The activity of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// Accepting writes.
    Primary,
    /// Receiving the primary's log.
    Streaming,
    /// Running as a standby, but not streaming.
    Detached,
    /// The server is starting or stopping.
    Starting,
    /// The data is being created.
    Initializing,
    /// The data is being copied from the primary.
    Copying,
    /// The data is being rewound.
    Rewinding,
    /// The data is being restored from a backup, or the former data is being put back.
    Restoring,
    /// The server is not running.
    #[default]
    #[serde(other)]
    Waiting,
}

impl State {
    /// The name used in messages.
    pub fn name(self) -> &'static str {
        match self {
            State::Primary => "primary",
            State::Streaming => "streaming",
            State::Detached => "not streaming",
            State::Starting => "starting",
            State::Initializing => "initializing",
            State::Copying => "copying",
            State::Rewinding => "rewinding",
            State::Restoring => "restoring",
            State::Waiting => "waiting",
        }
    }
}

/// How a primary's clients fare, by the time that their commits wait for standbys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Commits {
    /// A commit has been waiting for seconds.
    Waiting,
    /// Commits keep being held up, although there is little to send.
    Slow,
    #[default]
    #[serde(other)]
    Prompt,
}

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub state: State,
    /// Identifier of the database that the member's data belongs to.
    pub system: Option<String>,
    /// The database has existed, and the member has none of its data, nor a job that provides any.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_data: bool,
    /// The end of the log, if the server is running and only recorded primaries have ever changed its data.
    pub position: Option<Position>,
    /// The ancestors of that position's timeline.
    pub history: History,
    /// The serial of the record for whose election the member has stopped streaming and replayed all received
    /// log.
    pub final_for: Option<u64>,
    /// Instead, while replay is still behind: that serial, and the position at which replay will end.
    pub received_for: Option<(u64, Position)>,
    /// The highest timeline known to the member's data.
    pub newest_timeline: u32,
    /// The serial of the member's own copy of the record.
    pub stored: u64,
    /// The timeline of that copy, even if the member has lost its data.
    pub reserved_timeline: u32,
    /// See [`Progress::has_lost_log`](crate::Progress::has_lost_log).
    pub has_lost_log: bool,
    /// The member has not caught up with a primary since it started or crashed, so it may have lost log
    /// without knowing.
    pub is_unconfirmed: bool,
    /// While no primary runs: [`Progress::seen`](crate::Progress::seen).
    pub seen: BTreeMap<String, Position>,
    /// For the primary: the offset up to which its log has all the copies that a commit needs.
    pub acknowledged: u64,
    /// For a crashed primary: asks the standbys how much they have received. Each crash has its own number.
    pub inquiry: Option<u32>,
    /// The reply to the primary's inquiry.
    pub answer: Option<Answer>,
    /// The configured number of instances.
    pub instances: usize,
    /// The offset of the oldest retained log.
    pub oldest: u64,
    /// The offset from which the member needs the log of other members, to follow or to be rewound.
    pub needs: u64,
    /// The member is the primary, and other members can be rewound from it.
    pub is_rewind_source: bool,
    /// Whether the member has a promotion score.
    pub is_candidate: bool,
    /// An operator has asked for its promotion, so the present primary is about to become a standby.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_requested: bool,
    /// An operator has asked for a standby's restart or rebuild, and commits are not to wait for it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_leaving: bool,
    /// How much the address for readers prefers this member. One with stale rows has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_score: Option<u32>,
    /// For a standby whose replay is behind, and advances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pace: Option<Pace>,
    /// The cluster has told the member to be the primary, whether or not its server accepts writes.
    pub is_promoted: bool,
    /// The member's storage, replay or receiver is stalled, or its server rejects connections.
    pub is_impaired: bool,
    /// For the primary: too few standbys have acknowledged anything for some seconds. It stays set after the
    /// member was replaced for that reason, until it streams.
    pub is_blocked: bool,
    /// For a blocked primary: standbys that could commit without it should take over.
    pub wants_relief: bool,
    /// While the primary is blocked: the other standbys from which this one could stream.
    pub reaches: BTreeSet<String>,
    /// For the primary: the bytes that each connected standby has yet to flush. Silent ones are omitted.
    pub lag: BTreeMap<String, u64>,
    /// For the primary: those of them that take seconds to acknowledge a commit.
    pub lagging: BTreeSet<String>,
    /// For the primary: the standbys that would be voters, if they did not stand in its own site.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub spares: BTreeSet<String>,
    pub commits: Commits,
    /// For the primary: the number of standbys that its server waits for. It stays above the record's until the
    /// cluster has acknowledged that record. `None` while the server's setting is unknown.
    pub enforced_copies: Option<u32>,
    /// A persistent problem and its remedy.
    pub problem: Option<String>,
    /// What the member knows about the log archive.
    pub archive: crate::archive::Progress,
    /// The member's permanent and failover slots. One with a connected replica has the offset that it needs.
    pub slots: BTreeMap<String, Option<u64>>,
    pub profile: Option<Profile>,
    /// Why a standby could not serve the primary's clients as the primary does.
    pub unready: Option<String>,
    /// The id and the state of the latest order to restore.
    pub restore: Option<(u64, Outcome)>,
    /// The state of the request to undo the adoption.
    pub hand_back: Option<Outcome>,
    pub details: Details,
}

/// The state of a request that takes a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Running,
    Succeeded,
    Failed(String),
}

/// The state of a server's own archiver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Archiving {
    /// The latest archived file since the statistics were reset.
    pub last_file: Option<String>,
    /// When it was archived, in seconds since the epoch.
    pub last_s: Option<i64>,
    /// The number of files that await archiving.
    pub pending: usize,
}

/// How much a standby has received from a primary that has crashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// See [`Report::inquiry`].
    pub inquiry: u32,
    /// The end of the last record that is known to be complete.
    pub offset: u64,
}

/// The part of a [`Report`] that no election or quorum depends on. Health, the tools and the procedures read it.
/// Members decide on one field only: [`Details::is_storage_stalled`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The address for replication.
    pub host: String,
    /// The server's port.
    pub port: u16,
    /// The durability in effect, if no parameter sets it. Unlike the number of instances, it counts no remote nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_durability: Option<Durability>,
    /// Set while the member waits for data that it has in another directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_data: Option<crate::MovedData>,
    /// Progress of a copy, in percent.
    pub progress: Option<u8>,
    /// The text of the server settings that the member last tried to apply.
    pub settings: String,
    /// The error, if those settings are invalid.
    pub settings_error: Option<String>,
    /// How many requests to reload the supervisor has carried out.
    pub reloads: u32,
    /// Why the latest of them has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reload_error: Option<String>,
    /// Settings that take effect with a restart.
    pub pending_restart: Vec<String>,
    /// Start time of the server, in milliseconds since the epoch by the node's own clock.
    pub started_ms: u64,
    /// When the report was published, in seconds since the epoch by the node's own clock.
    pub published_s: Option<i64>,
    /// For the primary: the bytes that each connected standby has yet to replay.
    pub replay_lag: BTreeMap<String, u64>,
    /// For a standby: the bytes that it has yet to replay, up to the end of the log that its upstream last named.
    pub upstream_lag: Option<u64>,
    pub is_replay_paused: bool,
    /// The server is running, but a new connection fails. [`Report::problem`] has the reason.
    pub refuses_connections: bool,
    /// A write has been pending for some seconds. If half of the members report this, they postpone a failover:
    /// see [`SharedStall`](crate::SharedStall).
    pub is_storage_stalled: bool,
    /// The log is not being archived, or the archive may have a gap.
    pub is_archive_failing: bool,
    /// See [`Progress::is_kept`](crate::Progress::is_kept).
    pub has_kept_commits: bool,
    /// The major version of the server.
    pub version: u32,
    /// A digest of the parameter `hba` that the member last tried to apply. `None` if ACLs hide it.
    pub hba_digest: Option<String>,
    /// The settings that `ALTER SYSTEM` overrides on this node.
    pub overridden: Vec<String>,
    /// The server that a standby is set to stream from.
    pub upstream: Option<String>,
    /// `None` unless the server archives.
    pub archiving: Option<Archiving>,
    /// The directories with data that restores and rebuilds have moved aside.
    pub kept_data: Vec<String>,
    /// The supervisor leaves the server to the operator.
    pub is_hands_off: bool,
    pub stakes: Stakes,
    /// For the primary, or a follower: the first rules of `pg_hba.conf`, without their options and the agent's own rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_rules: Option<Vec<String>>,
    /// Why slots cannot be created, by their names.
    pub slot_errors: BTreeMap<String, String>,
    /// The number of connected standbys that are no members.
    pub outside_standbys: usize,
    /// The number of connected consumers of any kind that are no members.
    pub consumers: usize,
    /// The offset up to which all connected logical consumers have read the log, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscribers_at: Option<u64>,
    /// See [`Policy::resigned_timeline`](crate::Policy::resigned_timeline).
    pub resigned_timeline: Option<u32>,
    /// For a database that is set to follow an outside primary: the log ends with a primary's clean shutdown.
    pub ends_in_shutdown: bool,
    /// Whether that primary runs. It is only asked while the log ends that way, and silence leaves this unknown.
    pub is_outside_running: Option<bool>,
    /// The certificate that the server has loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<crm_service::expiry::Expiry>,
}

impl Report {
    /// For the primary: the bytes that a connected standby has yet to flush or replay.
    pub fn lag_of(&self, standby: &str) -> Option<u64> {
        let unflushed = *self.lag.get(standby)?;
        let unreplayed = self.details.replay_lag.get(standby).copied().unwrap_or(0);
        Some(unflushed.max(unreplayed))
    }

    /// Whether a switchover from `primary` to this member can succeed.
    pub fn can_succeed(&self, primary: &Report) -> bool {
        match self.state {
            State::Streaming => true,
            State::Detached => primary.is_blocked && self.is_candidate,
            _ => false,
        }
    }

    /// Whether the member has stopped reporting. This compares clocks, so no election may depend on it.
    pub fn is_stale(&self, now_s: i64) -> bool {
        self.details.published_s.is_some_and(|at_s| now_s.saturating_sub(at_s) > STALE_AFTER_S)
    }

    /// Whether a server at this position can follow this member without a rewind.
    pub fn continues(&self, position: Position) -> bool {
        self.position.is_some_and(|own| own.timeline == position.timeline)
            || self.history.contains(position)
    }

    /// Whether the member's data belongs to the database that `record` describes.
    pub(crate) fn has_data_of(&self, record: &Record) -> bool {
        self.system.as_ref() == Some(&record.system)
    }

    /// Whether the member has stopped streaming for the election that `record` announces. Until then, it can
    /// acknowledge commits beyond the position that it reports.
    pub(crate) fn is_final_for(&self, record: &Record) -> bool {
        self.final_for == Some(record.serial)
    }

    /// Parses the attribute value.
    pub fn decode(text: &str) -> Option<Report> {
        serde_json::from_str(text).ok()
    }

    /// Formats the attribute value.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_another_release_is_read() {
        let report = Report::decode(r#"{"state":"new-state","stored":4,"new_field":1}"#).unwrap();
        assert_eq!(report, Report { stored: 4, ..Report::default() });
    }
}
