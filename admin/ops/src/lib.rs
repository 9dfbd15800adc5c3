//! Operator queries and actions, as functions that return data.
//!
//! The `systole` verbs (`cli/verbs`) print the results and `systole-web` (`web/server`) serves them, so both
//! give the same answers. This crate never writes to a terminal.
//!
//! The modules are grouped by the operator's task. A group uses only groups that are listed above it, and its header
//! names them.
//!
//! | group | task |
//! |---|---|
//! | [`shared`] | none: the connection, errors and helpers |
//! | [`syntax`] | read and write the configuration as text |
//! | [`state`] | see what the cluster is doing now |
//! | [`writing`] | preview a change, and send it to the cluster |
//! | [`configure`] | change resources, constraints and options |
//! | [`fence`] | make sure that nodes can be fenced |
//! | [`operate`] | act on resources and nodes; update and reboot |
//! | [`records`] | see what has happened |
//! | [`judge`] | find what is wrong, or would fail next |
//! | [`workloads`] | manage applications, databases and volumes |
//! | [`recovery`] | restore a backup, undo a change, abandon a node |

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod configure;
pub mod fence;
pub mod judge;
pub mod operate;
pub mod records;
pub mod recovery;
pub mod shared;
pub mod state;
pub mod syntax;
#[cfg(test)]
mod verdict_tests;
pub mod workloads;
pub mod writing;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use admin_base::dates::Date;
use cib_model::{Model, Time};
use cib_xml::Doc;

pub use self::shared::cluster::Cluster;
pub use self::shared::error::ErrorKind;

// The paths of release 0.5.0, for code outside this workspace. Do not use them here, and do not add any.
#[doc(hidden)]
pub use self::{
    configure::{addition, constraint, object, property, relations, resource, ticket},
    fence::{audit, drill, fence_preview, watchdog},
    judge::{check, faults, forecast, readiness, verify},
    operate::{command, intervention, objections, quorum, reboot, update},
    records::{fence_history as fencing, history, incident, logs, outage},
    recovery::{abandon, agent_state, expected_data, undo},
    shared::{agents, edit, error},
    state::{explain, facts, node, settle, status},
    syntax::{diff as changes, entry, replace, text},
    workloads::{application, database, volume},
    writing::{deletion, disruption, preview as change, procedure, summary, transaction},
};
#[doc(hidden)]
pub mod backup {
    pub use crate::configure::secrets::{secrets_in, secrets_with_revisions};
    pub use crate::recovery::backup::*;
    pub use crate::shared::corosync_conf::running_conf;
}
#[doc(hidden)]
pub mod settings {
    pub use crate::shared::corosync_conf::CONF;
    pub use crate::state::ineffective_settings::*;
}
// End of the paths of release 0.5.0.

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
