//! The current time, and times as users read them.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use admin_base::dates::Date;
use cib_model::{Model, Time};
use cib_xml::Doc;

/// A time in milliseconds since the epoch.
pub fn epoch_ms(at: SystemTime) -> u64 {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The current time in milliseconds since the epoch.
pub fn now_ms() -> u64 {
    epoch_ms(SystemTime::now())
}

/// A time in seconds since the epoch that no member's clock has passed. A limit that counts from it is not reached
/// early on any node.
pub(crate) fn latest_time_s(cib: &Doc) -> i64 {
    Date::now().epoch().saturating_add(cib_model::clock_offset::spread_s(cib.root()))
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
