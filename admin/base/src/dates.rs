//! Dates in this host's clock and time zone. The calendar and the parser are those of `cib/model`; invalid
//! input is logged as by Pacemaker's tools.

use cib_model::{IsoDuration, IsoError, Syntax, Time};

use crate::log;

/// A point in time with the offset of its clock from UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date(Time);

/// A duration given to a tool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Duration(pub IsoDuration);

fn logged<T>(parsed: Result<T, IsoError>) -> Option<T> {
    parsed.inspect_err(|error| log::error(error.function, "iso8601", &error.text)).ok()
}

impl Date {
    /// A number of seconds since 1970, in UTC.
    pub fn from_epoch(seconds: i64) -> Date {
        Date(Time::from_epoch(seconds))
    }

    /// A number of seconds since 1970, in the time zone of this host.
    pub fn local(seconds: i64) -> Date {
        let zone = jiff::tz::TimeZone::system();
        let at = jiff::Timestamp::from_second(seconds);
        Date(Time { seconds, offset: at.map_or(0, |at| zone.to_offset(at).seconds()) })
    }

    /// Now, in the time zone of this host.
    pub fn now() -> Date {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        Date::local(since.map_or(0, |d| i64::try_from(d.as_secs()).unwrap_or(0)))
    }

    /// Reads a date with optional time and zone. A time without a zone is local; a date alone begins
    /// at midnight in UTC.
    pub fn parse(text: &str) -> Option<Date> {
        logged(Time::read(text, Some(Date::now().0), Syntax::Argument)).map(Date)
    }

    pub fn time(self) -> Time {
        self.0
    }

    /// Seconds since 1970.
    pub fn epoch(self) -> i64 {
        self.0.seconds
    }

    /// The same time in UTC.
    pub fn utc(self) -> Date {
        Date::from_epoch(self.epoch())
    }

    /// Adds a duration; with `sign` -1, subtracts it.
    pub fn plus(self, duration: Duration, sign: i64) -> Date {
        Date(self.0.plus_duration(duration.0, sign))
    }

    /// As a calendar date in UTC, or in its own zone.
    pub fn text(self, own_zone: bool) -> String {
        if own_zone { self.0.to_string() } else { self.0.text() }
    }
}

impl Duration {
    /// Reads `P1Y2M3DT4H5M6S` and the like; parts may be negative.
    pub fn parse(text: &str) -> Option<Duration> {
        logged(IsoDuration::read(text, Syntax::Argument)).map(Duration)
    }
}
