//! The proleptic Gregorian calendar, with Pacemaker's year range and arithmetic.

mod iso8601;

pub use iso8601::{IsoDuration, IsoError, Syntax};

use crate::text::parse_ms;

/// An instant with the zone in which its calendar fields are to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time {
    /// Seconds since the epoch, UTC.
    pub seconds: i64,
    /// Offset of local time from UTC in seconds, east positive.
    pub offset: i32,
}

/// Later years are clamped to this one.
const YEAR_MAX: i64 = 9_999_999;
/// The first and last second of the supported years, relative to the epoch.
const SECONDS_MIN: i64 = days_to_year(1) * 86_400;
const SECONDS_MAX: i64 = days_to_year(YEAR_MAX + 1) * 86_400 - 1;
/// Days of 400 years, after which the calendar repeats itself.
const CYCLE_DAYS: i64 = 146_097;

/// Days from the epoch to the first of January of `year` (proleptic Gregorian).
const fn days_to_year(year: i64) -> i64 {
    let y = year - 1;
    365 * y + y.div_euclid(4) - y.div_euclid(100) + y.div_euclid(400) - 719_162
}

fn leap(year: i64) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

fn month_days(year: i64, month: u32) -> u32 {
    match month {
        4 | 6 | 9 | 11 => 30,
        2 if leap(year) => 29,
        2 => 28,
        _ => 31,
    }
}

fn days_of_date(year: i64, month: u32, day: u32) -> i64 {
    let before: u32 = (1..month).map(|m| month_days(year, m)).sum();
    days_to_year(year) + i64::from(before) + i64::from(day) - 1
}

/// Calendar fields of a [`Time`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fields {
    pub year: i64,
    pub month: u32,
    pub day: u32,
    pub year_day: u32,
    pub hour: u32,
    pub minute: u32,
    pub second: u32,
    pub week_year: i64,
    pub week: u32,
    /// Monday is 1.
    pub week_day: u32,
}

impl Time {
    /// The instant `seconds` after the epoch, read in UTC.
    pub fn from_epoch(seconds: i64) -> Time {
        Time { seconds, offset: 0 }
    }

    /// Parses a date, or date and time, with optional offset. As in Pacemaker, a bare date means midnight
    /// UTC, and a time without an offset is local time. `now` supplies the local offset (UTC if absent) and
    /// any missing date. Results are clamped to the supported years.
    pub fn parse(text: &str, now: Option<Time>) -> Option<Time> {
        let time = Time::read(text, now, Syntax::Cib).ok()?;
        Some(Time { seconds: time.seconds.clamp(SECONDS_MIN, SECONDS_MAX), ..time })
    }

    /// Seconds in local time, clamped to the supported years.
    fn local(self) -> i64 {
        self.seconds.saturating_add(i64::from(self.offset)).clamp(-SECONDS_MAX, SECONDS_MAX)
    }

    pub fn fields(self) -> Fields {
        let local = self.local();
        let days = local.div_euclid(86_400);
        let clock = local.rem_euclid(86_400) as u32;
        // The calendar repeats every 400 years, so search only the remainder.
        let cycles = days.div_euclid(CYCLE_DAYS);
        let mut year = 1970 + 400 * cycles + days.rem_euclid(CYCLE_DAYS) / 366;
        while days_to_year(year + 1) <= days {
            year += 1;
        }
        while days_to_year(year) > days {
            year -= 1;
        }
        let year_day = (days - days_to_year(year)) as u32 + 1;
        let (mut month, mut day) = (1, year_day);
        while month < 12 && day > month_days(year, month) {
            day -= month_days(year, month);
            month += 1;
        }
        let week_day = (days + 3).rem_euclid(7) as u32 + 1;
        // The week belongs to the year that holds its Thursday.
        let thursday = days - i64::from(week_day) + 4;
        let week_year = if thursday < days_to_year(year) {
            year - 1
        } else if thursday >= days_to_year(year + 1) {
            year + 1
        } else {
            year
        };
        let week = ((thursday - days_to_year(week_year)) / 7) as u32 + 1;
        let (hour, minute, second) = (clock / 3600, clock / 60 % 60, clock % 60);
        Fields { year, month, day, year_day, hour, minute, second, week_year, week, week_day }
    }

    /// Date and time of day in UTC, as `2013-07-03 11:01:18Z`.
    pub fn text(self) -> String {
        Time::from_epoch(self.seconds).to_string()
    }

    /// The same clock time on the same day of a later year, as Pacemaker counts: a year after 29
    /// February it is 1 March.
    fn plus_years(self, years: i64) -> Time {
        let f = self.fields();
        let year = f.year + years.clamp(-YEAR_MAX, YEAR_MAX);
        let day = i64::from(f.year_day).min(if leap(year) { 366 } else { 365 });
        let clock = self.local().rem_euclid(86_400);
        let seconds = (days_to_year(year) + day - 1) * 86_400 + clock - i64::from(self.offset);
        Time { seconds, offset: self.offset }
    }

    /// The same clock time some months later; the day is clipped to the month's end.
    fn plus_months(self, months: i64) -> Time {
        let f = self.fields();
        let months = months.clamp(-12 * YEAR_MAX, 12 * YEAR_MAX);
        let total = f.year * 12 + i64::from(f.month) - 1 + months;
        let (year, month) = (total.div_euclid(12), total.rem_euclid(12) as u32 + 1);
        let day = f.day.min(month_days(year, month));
        let clock = self.local().rem_euclid(86_400);
        let seconds = days_of_date(year, month, day) * 86_400 + clock - i64::from(self.offset);
        Time { seconds, offset: self.offset }
    }

    /// Adds the years, the months and then the rest of a duration; with `sign` -1, subtracts them.
    pub fn plus_duration(self, duration: IsoDuration, sign: i64) -> Time {
        let signed = |amount: i64| amount.saturating_mul(sign);
        let time = self.plus_years(signed(duration.years)).plus_months(signed(duration.months));
        time.plus(signed(duration.days.saturating_mul(86_400).saturating_add(duration.seconds)))
    }

    /// `seconds` later.
    pub fn plus(self, seconds: i64) -> Time {
        Time { seconds: self.seconds.saturating_add(seconds), offset: self.offset }
    }
}

impl std::fmt::Display for Time {
    /// Date, time of day and zone: `2026-01-31 12:00:00Z`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let d = self.fields();
        write!(f, "{:04}-{:02}-{:02} ", d.year, d.month, d.day)?;
        write!(f, "{:02}:{:02}:{:02}", d.hour, d.minute, d.second)?;
        if self.offset == 0 {
            return write!(f, "Z");
        }
        let minutes = self.offset.abs() / 60;
        let sign = if self.offset < 0 { '-' } else { '+' };
        write!(f, " {sign}{:02}:{:02}", minutes / 60, minutes % 60)
    }
}

/// Formats an instant like `ctime(3)`, in its own zone: `Thu Jan  1 00:00:00 1970`.
pub fn ctime_text(at: Time) -> String {
    const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let f = at.fields();
    format!(
        "{} {} {:>2} {:02}:{:02}:{:02} {}",
        DAYS[(f.week_day as usize + 6) % 7],
        MONTHS[(f.month as usize + 11) % 12],
        f.day,
        f.hour,
        f.minute,
        f.second,
        f.year
    )
}

/// An ISO 8601 duration (`P1DT2H`) in seconds; a year counts 365 days, a month 30.
pub fn parse_duration_seconds(text: &str) -> Option<i64> {
    let IsoDuration { years, months, days, seconds } = IsoDuration::read(text, Syntax::Cib).ok()?;
    let days =
        [(years, 365), (months, 30), (days, 1)].map(|(n, days)| n.saturating_mul(days * 86_400));
    Some(days.into_iter().fold(seconds, i64::saturating_add))
}

/// Parses an interval or timeout, including ISO 8601 durations (`PT5M`), into milliseconds. Invalid input
/// gives 0.
pub fn parse_interval_ms(text: Option<&str>) -> u32 {
    let Some(text) = text else { return 0 };
    let ms = if text.starts_with('P') {
        parse_duration_seconds(text).map_or(0, |s| s.saturating_mul(1000))
    } else {
        parse_ms(text).unwrap_or(0)
    };
    ms.clamp(0, i64::from(u32::MAX)) as u32
}

/// Whether a text is a duration that [`parse_interval_ms`] understands.
pub(crate) fn is_interval(text: &str) -> bool {
    if text.starts_with('P') {
        parse_duration_seconds(text).is_some()
    } else {
        parse_ms(text).is_some_and(|ms| ms >= 0)
    }
}

#[cfg(test)]
mod tests {
    use super::Time;

    #[test]
    fn boundary_years_round_trip() {
        for (text, written) in [
            ("9999990-100", "9999990-04-10 00:00:00Z"),
            ("9999999-12-31 23:59:59", "9999999-12-31 23:59:59Z"),
            ("9999999-12-31 23:59:59 -05:00", "9999999-12-31 23:59:59Z"),
            ("0001-01-01 00:00:00", "0001-01-01 00:00:00Z"),
            ("0001-01-01 00:00:00 +05:00", "0001-01-01 00:00:00Z"),
        ] {
            let time = Time::parse(text, None).unwrap();
            assert_eq!(time.text(), written, "{text}");
            let again = Time::parse(written, None).unwrap();
            assert_eq!(again.seconds, time.seconds, "{text}");
        }
    }
}
