//! Human-readable times and durations. Numbers are joined to their units with non-breaking spaces.

use admin_base::dates::Date;
use common_text::format::approximate_duration;

/// A moment in the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Timestamp {
    /// Approximate relative time.
    pub(super) ago: String,
    /// Date and time, in the time zone of this host.
    pub(super) exact: String,
}

impl Timestamp {
    /// The current date and time.
    pub(super) fn now() -> String {
        Date::local(Date::now().epoch()).text(true)
    }

    /// From seconds since the epoch.
    pub(super) fn of(seconds: i64) -> Timestamp {
        let exact = Date::local(seconds).text(true);
        let ago = approximate_duration(Date::now().epoch().saturating_sub(seconds));
        Timestamp { ago: ago.replace(' ', "\u{a0}"), exact }
    }
}

/// Formats a duration with appropriate precision.
pub(super) fn duration(ms: u64) -> String {
    common_text::format::duration(ms).replace(".0 s", " s").replace(' ', "\u{a0}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_stay_on_one_line_with_their_units() {
        assert_eq!(Timestamp::of(Date::now().epoch() - 9000).ago, "2\u{a0}h");
        assert_eq!(
            [42, 9_990, 20_000, 600_000].map(|ms| duration(ms).replace('\u{a0}', " ")),
            ["42 ms", "10 s", "20 s", "10 min"]
        );
    }
}
