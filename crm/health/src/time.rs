//! Times in messages.

use cib_model::Time;

/// Formats milliseconds since the epoch, in a time zone that is `offset` seconds ahead of UTC.
pub(crate) fn text(at_ms: u64, offset: i32) -> String {
    Time { seconds: i64::try_from(at_ms / 1000).unwrap_or(i64::MAX), offset }.to_string()
}
