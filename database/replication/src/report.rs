//! The state that each member publishes, and requests to a member.
//!
//! Members of two releases read each other's reports during an upgrade, so all fields have defaults.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{History, Position};

/// Reports by node. A node without a running instance has none.
pub type Reports = BTreeMap<String, Report>;

/// The activity of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// It accepts writes.
    Primary,
    /// It receives the log of the primary.
    Streaming,
    /// It runs as a standby, and receives nothing.
    Detached,
    /// Its server is starting or stopping.
    Starting,
    /// Its data is being created.
    Initializing,
    /// Its data is being copied from the primary.
    Copying,
    /// Its data is being rewound.
    Rewinding,
    /// Its server does not run.
    #[default]
    #[serde(other)]
    Waiting,
}

impl State {
    /// Its name in messages.
    pub fn name(self) -> &'static str {
        match self {
            State::Primary => "primary",
            State::Streaming => "streaming",
            State::Detached => "not streaming",
            State::Starting => "starting",
            State::Initializing => "initializing",
            State::Copying => "copying",
            State::Rewinding => "rewinding",
            State::Waiting => "waiting",
        }
    }
}

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// See [`State`].
    pub state: State,
    /// The database that its data belongs to.
    pub system: Option<String>,
    /// The end of its log, if its server runs and has only ever been changed by primaries of the record.
    pub position: Option<Position>,
    /// The ancestors of that position's timeline.
    pub history: History,
    /// The serial of the record for whose election it has stopped receiving, and has applied all that it had received.
    pub final_for: Option<u64>,
    /// The highest timeline that its data knows of.
    pub newest_timeline: u32,
    /// The serial of its own copy of the record.
    pub stored: u64,
    /// The offset of the oldest log that it still has.
    pub oldest: u64,
    /// The offset from which it needs the log of others, to follow or to be rewound.
    pub needs: u64,
    /// It is the primary, and others can be rewound from it.
    pub is_rewind_source: bool,
    /// Whether it has a promotion score.
    pub is_candidate: bool,
    /// For the primary: the bytes that each connected standby has yet to flush.
    pub lag: BTreeMap<String, u64>,
    /// A lasting problem with its remedy.
    pub problem: Option<String>,
    /// Facts that only drivers and tools use.
    pub details: Details,
}

/// The part of a [`Report`] that no decision depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The address for replication.
    pub host: String,
    /// The server's port.
    pub port: u16,
    /// How much of a copy is done, in percent.
    pub progress: Option<u8>,
    /// The text of the server settings that it has last tried to apply.
    pub settings: String,
    /// Why these are invalid, if they are.
    pub settings_error: Option<String>,
    /// Settings that take effect with a restart.
    pub pending_restart: Vec<String>,
    /// When its server was started, in milliseconds since the epoch by its own clock.
    pub started_ms: u64,
}

impl Report {
    /// Whether a server at this position can follow this member without a rewind.
    pub fn continues(&self, position: Position) -> bool {
        self.position.is_some_and(|own| own.timeline == position.timeline)
            || self.history.contains(position)
    }

    /// Reads the value of its attribute.
    pub fn decode(text: &str) -> Option<Report> {
        serde_json::from_str(text).ok()
    }

    /// The value of its attribute.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// An operator's request to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Become the primary in place of the running one.
    Switchover,
    /// Replace the data with a new copy.
    Rebuild,
    /// Restart the server in its current role.
    Restart,
    /// Become the primary even if acknowledged commits are lost.
    AcceptDataLoss,
}

impl Request {
    /// The value of its attribute.
    pub fn name(self) -> &'static str {
        match self {
            Request::Switchover => "switchover",
            Request::Rebuild => "rebuild",
            Request::Restart => "restart",
            Request::AcceptDataLoss => "accept-data-loss",
        }
    }
}

impl FromStr for Request {
    type Err = ();

    fn from_str(text: &str) -> Result<Request, ()> {
        let all =
            [Request::Switchover, Request::Rebuild, Request::Restart, Request::AcceptDataLoss];
        all.into_iter().find(|known| known.name() == text).ok_or(())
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
