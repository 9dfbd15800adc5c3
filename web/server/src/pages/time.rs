//! Human-readable times and durations. Numbers are joined to their units with non-breaking spaces.

use admin_base::dates::Date;
use admin_ops::approximate_duration;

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
    match ms {
        ..10_000 => format!("{}.{:02}\u{a0}s", ms / 1000, ms % 1000 / 10),
        10_000..600_000 => format!("{}\u{a0}s", ms / 1000),
        _ => format!("{}\u{a0}min", ms / 60_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_stay_on_one_line_with_their_units() {
        assert_eq!(Timestamp::of(Date::now().epoch() - 9000).ago, "2\u{a0}h");
        assert_eq!(
            [42, 9_990, 20_000, 600_000].map(|ms| duration(ms).replace('\u{a0}', " ")),
            ["0.04 s", "9.99 s", "20 s", "10 min"]
        );
    }
}
