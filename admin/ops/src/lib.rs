//! Operator queries and actions, as functions that return data.
//!
//! The `systole` verbs (`cli/verbs`) print the results and `systole-web` (`web/server`) serves them, so both
//! give the same answers. This crate never writes to a terminal.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod abandon;
pub mod addition;
pub mod agent_state;
pub mod agents;
pub mod application;
pub mod audit;
pub mod backup;
pub mod change;
pub mod changes;
pub mod check;
mod cluster;
pub mod command;
pub mod constraint;
pub mod database;
pub mod deletion;
pub mod disruption;
pub mod drill;
pub mod edit;
pub mod entry;
pub mod error;
pub mod expected_data;
pub mod explain;
pub mod facts;
pub mod faults;
pub mod fence_preview;
pub mod fencing;
pub mod forecast;
pub mod history;
pub mod incident;
pub mod intervention;
pub mod logs;
pub mod node;
pub mod object;
pub mod objections;
mod on_corosync;
pub mod outage;
pub mod procedure;
mod procedure_list;
pub mod property;
pub mod quorum;
mod random;
pub mod readiness;
pub mod reboot;
pub mod relations;
pub mod replace;
pub mod resource;
pub mod settings;
pub mod settle;
pub mod status;
pub mod summary;
pub mod text;
pub mod ticket;
pub mod transaction;
pub mod undo;
pub mod update;
#[cfg(test)]
mod verdict_tests;
pub mod verify;
pub mod volume;
pub mod watchdog;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use admin_base::dates::Date;
use cib_model::{Model, Time};
use cib_xml::Doc;

pub use cluster::Cluster;
pub use error::ErrorKind;

/// A time in milliseconds since the epoch.
pub fn epoch_ms(at: SystemTime) -> u64 {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The current time in milliseconds since the epoch.
pub fn now_ms() -> u64 {
    epoch_ms(SystemTime::now())
}

/// The model of a CIB at the current time, and that time.
pub fn model_of(cib: Doc) -> (Arc<Model>, Time) {
    let now = Date::now().time();
    (Arc::new(Model::from_doc(&Arc::new(cib), now)), now)
}

/// Formats milliseconds since the epoch in the local time zone.
pub fn time(at_ms: u64) -> String {
    Date::local(i64::try_from(at_ms / 1000).unwrap_or(i64::MAX)).text(true)
}

/// Formats an elapsed time approximately, in a single unit.
pub fn approximate_duration(seconds: i64) -> String {
    match seconds {
        ..60 => "< 1 min".to_owned(),
        60..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::approximate_duration;

    #[test]
    fn rough_times_have_one_unit() {
        assert_eq!(
            [59, 61, 7200, 172_800].map(approximate_duration),
            ["< 1 min", "1 min", "2 h", "2 days"]
        );
    }
}
