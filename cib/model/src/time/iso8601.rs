//! The parser for ISO 8601 dates and durations.

use super::{Time, YEAR_MAX, days_of_date, days_to_year, leap, month_days};
use crate::text::{eq_ci, scan_prefix};

/// The origin of a text, which decides how irregular input is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// A value in a CIB. Existing configurations must keep their meaning, so `2024-12` is the twelfth day of
    /// the year, and every year has a week 53.
    Cib,
    /// An argument of a tool. Doubtful dates are rejected, but a time of day may be followed by any text,
    /// and a duration by `/` and the rest of a period.
    Argument,
}

/// Why a text is not valid, as Pacemaker's tools log it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsoError {
    /// The function name in the log line, which `PCMK_trace_functions` refers to.
    pub function: &'static str,
    pub text: String,
}

fn invalid_date(text: &str, reason: &str) -> IsoError {
    let text = format!("'{text}' is not a valid ISO 8601 date/time specification because {reason}");
    IsoError { function: "parse_date", text }
}

impl Time {
    /// Like [`Time::parse`], without clamping.
    ///
    /// # Errors
    /// If `text` is not a date, or is a time of day and `now` is absent.
    pub fn read(text: &str, now: Option<Time>, syntax: Syntax) -> Result<Time, IsoError> {
        if text.is_empty() {
            let text = "No ISO 8601 date/time specification given".to_owned();
            return Err(IsoError { function: "parse_date", text });
        }
        let trimmed = text.trim();
        if trimmed.get(..5).is_some_and(|start| eq_ci(start, "epoch")) {
            return Ok(Time::from_epoch(0));
        }
        let (days, rest) = if trimmed.starts_with('T') || trimmed.as_bytes().get(2) == Some(&b':') {
            let now = now.ok_or_else(|| invalid_date(text, "it has no date"))?;
            (now.local().div_euclid(86_400), trimmed)
        } else {
            let end = trimmed.find(|c: char| match syntax {
                Syntax::Cib => !c.is_ascii_digit() && c != '-' && c != 'W',
                Syntax::Argument => matches!(c, 'T' | ' ' | '/'),
            });
            let (date, rest) = trimmed.split_at(end.unwrap_or(trimmed.len()));
            let days = read_day(date, syntax).map_err(|reason| invalid_date(text, &reason))?;
            (days, if rest.starts_with([' ', 'T']) { rest } else { "" })
        };
        let clock = match syntax {
            Syntax::Cib => rest.strip_prefix(['T', ' ']).unwrap_or(rest).trim_start(),
            Syntax::Argument => rest.trim_start_matches(['T', ' ']).trim_start(),
        };
        if clock.is_empty() || (syntax == Syntax::Argument && clock.starts_with('/')) {
            return Ok(Time::from_epoch(days * 86_400));
        }
        let (second, offset, rest) = read_clock(clock)?;
        if syntax == Syntax::Cib && !rest.is_empty() {
            return Err(invalid_date(text, "it has trailing text"));
        }
        let offset = offset.unwrap_or_else(|| now.map_or(0, |now| now.offset));
        Ok(Time { seconds: days * 86_400 + i64::from(second - offset), offset })
    }
}

fn digits(text: &str) -> Option<i64> {
    text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

/// The Monday of a year's first week, in days since the epoch.
fn first_monday(year: i64) -> i64 {
    let january_4 = days_of_date(year, 1, 4);
    january_4 - (january_4 + 3).rem_euclid(7)
}

/// A calendar, ordinal or week date in days since the epoch, or the reason why it is invalid.
fn read_day(text: &str, syntax: Syntax) -> Result<i64, String> {
    let unknown = || "the date format is not recognized".to_owned();
    // Parses a number from 1 to `last`.
    let field = |text: &str, last: i64, what: &str| match digits(text).ok_or_else(unknown)? {
        number if (1..=last).contains(&number) => Ok(number),
        number => Err(format!("'{number}' is not a valid {what}")),
    };
    let mut parts: Vec<&str> = text.trim_start_matches('-').split('-').collect();
    match parts[..] {
        [plain] if !plain.is_ascii() => return Err(unknown()),
        [plain] if plain.len() == 8 => parts = vec![&plain[..4], &plain[4..6], &plain[6..]],
        [plain] if plain.len() == 7 => parts = vec![&plain[..4], &plain[4..]],
        [_, day] if day.len() == 3 || syntax == Syntax::Cib => {}
        [_, _, _] => {}
        _ => return Err(unknown()),
    }
    let year = field(parts[0], YEAR_MAX, "year")?;
    if text.starts_with('-') {
        // Pacemaker prints the year as an unsigned number.
        return Err(format!("'{}' is not a valid year", (1 << 32) - year));
    }
    match parts[1..] {
        [week, day] if week.starts_with('W') => {
            let weeks = (first_monday(year + 1) - first_monday(year)) / 7;
            let weeks = if syntax == Syntax::Cib { 53 } else { weeks };
            let week = field(&week[1..], weeks, &format!("week of year {year}"))?;
            Ok(first_monday(year) + 7 * (week - 1) + field(day, 7, "day of the week")? - 1)
        }
        [month, day] => {
            let month = field(month, 12, "month")? as u32;
            let day = field(day, month_days(year, month).into(), "day of the month")?;
            Ok(days_of_date(year, month, day as u32))
        }
        _ => {
            let day = field(parts[1], 365 + i64::from(leap(year)), &format!("day of year {year}"))?;
            Ok(days_to_year(year) + day - 1)
        }
    }
}

/// The second of the day, the offset from UTC if there is one, and the remaining text.
fn read_clock(text: &str) -> Result<(i32, Option<i32>, &str), IsoError> {
    let (second, mut rest) = read_hms(text)?;
    if let Some(fraction) = rest.strip_prefix(['.', ',']) {
        rest = fraction.trim_start_matches(|c: char| c.is_ascii_digit());
    }
    let rest = rest.trim_start();
    Ok(match rest.chars().next() {
        Some('Z') => (second, Some(0), ""),
        Some(sign @ ('+' | '-')) => {
            let (offset, rest) = read_hms(&rest[1..])?;
            (second, Some(if sign == '-' { -offset } else { offset }), rest)
        }
        _ => (second, None, rest),
    })
}

/// Hours with optional minutes and seconds, in seconds, and the remaining text.
fn read_hms(text: &str) -> Result<(i32, &str), IsoError> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != ':').unwrap_or(text.len());
    let (clock, rest) = text.split_at(end);
    let parts: Vec<Option<i64>> = match clock.contains(':') {
        true => clock.split(':').map(digits).collect(),
        false => (0..end.max(1)).step_by(2).map(|at| digits(clock.get(at..at + 2)?)).collect(),
    };
    let values = [0, 1, 2].map(|at| parts.get(at).map_or(0, |part| part.unwrap_or(-1)));
    if parts.iter().skip(3).any(Option::is_none) {
        let text =
            format!("{text} is not a valid ISO 8601 time specification: it has trailing text");
        return Err(IsoError { function: "parse_hms", text });
    }
    let last_hour = if values == [24, 0, 0] { 24 } else { 23 };
    let limits = [(last_hour, "hour"), (59, "minute"), (59, "second")];
    for (value, (last, unit)) in values.into_iter().zip(limits) {
        if !(0..=last).contains(&value) {
            let text = format!(
                "{text} is not a valid ISO 8601 time specification because {value} is not a valid {unit}"
            );
            return Err(IsoError { function: "parse_hms", text });
        }
    }
    Ok(((values[0] * 3600 + values[1] * 60 + values[2]) as i32, rest))
}

/// A duration, in components of varying length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IsoDuration {
    pub years: i64,
    pub months: i64,
    pub days: i64,
    pub seconds: i64,
}

impl IsoDuration {
    /// Parses `P1Y2M3DT4H5M6S` and the like; amounts may be negative.
    ///
    /// # Errors
    /// If `text` is not a duration. An argument must not be zero.
    pub fn read(text: &str, syntax: Syntax) -> Result<IsoDuration, IsoError> {
        let invalid = |reason: &str| IsoError {
            function: "crm_time_parse_duration",
            text: format!("'{text}' is not a valid ISO 8601 time duration because {reason}"),
        };
        let invalid_part = |reason: String| IsoError {
            function: "parse_duration_element",
            text: format!("'{text}' is not a valid ISO 8601 duration because {reason}"),
        };
        let is_argument = syntax == Syntax::Argument;
        let is_end = |rest: &str| rest.is_empty() || is_argument && rest.starts_with('/');
        let mut rest =
            text.strip_prefix('P').ok_or_else(|| invalid("it does not start with a 'P'"))?;
        if is_end(rest) {
            return Err(invalid("nothing follows 'P'"));
        }
        let (mut sum, mut in_clock, mut has_amount) = (IsoDuration::default(), false, false);
        while !is_end(rest) {
            if let Some(after) = rest.strip_prefix('T') {
                (in_clock, rest) = (true, after);
                continue;
            }
            let amount =
                scan_prefix(rest).filter(|(n, _)| !is_argument || i32::try_from(*n).is_ok());
            let (amount, after) =
                amount.ok_or_else(|| invalid_part(format!("no valid integer at '{rest}'")))?;
            let unit = match after.chars().next() {
                Some('Y') => "years",
                Some('M') if !in_clock => "months",
                Some('W') => "weeks",
                Some('D') => "days",
                Some('H') => "hours",
                Some('M') => "minutes",
                Some('S') => "seconds",
                Some(other) => {
                    return Err(invalid_part(format!("'{other}' is not a valid time unit")));
                }
                None => return Err(invalid_part(format!("no units after {rest}"))),
            };
            sum.add(unit, amount);
            (has_amount, rest) = (true, &after[1..]);
        }
        match has_amount && !(is_argument && sum == IsoDuration::default()) {
            true => Ok(sum),
            false => Err(invalid("no amounts of time given")),
        }
    }

    /// The duration in a rule's `duration` element; `None` if an amount is not a number.
    pub fn of_element(element: cib_xml::Node<'_>) -> Option<IsoDuration> {
        let mut sum = IsoDuration::default();
        for unit in ["years", "months", "weeks", "days", "hours", "minutes", "seconds"] {
            sum.add(unit, element.attr(unit).map_or(Some(0), crate::text::scan_int)?);
        }
        Some(sum)
    }

    fn add(&mut self, unit: &str, amount: i64) {
        let (component, factor) = match unit {
            "years" => (&mut self.years, 1),
            "months" => (&mut self.months, 1),
            "weeks" => (&mut self.days, 7),
            "days" => (&mut self.days, 1),
            "hours" => (&mut self.seconds, 3600),
            "minutes" => (&mut self.seconds, 60),
            _ => (&mut self.seconds, 1),
        };
        *component = component.saturating_add(amount.saturating_mul(factor));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result in a CIB and as an argument, in a zone one hour east of UTC.
    fn both(text: &str) -> [Option<String>; 2] {
        let now = Some(Time { seconds: 0, offset: 3600 });
        [Syntax::Cib, Syntax::Argument]
            .map(|syntax| Time::read(text, now, syntax).ok().map(Time::text))
    }

    #[test]
    fn both_syntaxes_read_regular_dates_alike() {
        for (text, utc) in [
            ("2005-040", "2005-02-09 00:00:00Z"),
            ("2009-W53-7 00Z", "2010-01-03 00:00:00Z"),
            ("20191201T131211 -05:00", "2019-12-01 18:12:11Z"),
            ("2019-12-31 24:00:00Z", "2020-01-01 00:00:00Z"),
            ("2019-04-25T21:42:54.5+0420", "2019-04-25 17:22:54Z"),
            ("2019-04-25 9:30", "2019-04-25 08:30:00Z"),
            ("12:00", "1970-01-01 11:00:00Z"),
        ] {
            assert_eq!(both(text), [Some(utc.to_owned()), Some(utc.to_owned())], "{text}");
        }
        for text in
            ["", "T:", "2019-02-29", "-0001-10-01", "2019-01-01 24:00:01", "201ä101", "1-2-3-4"]
        {
            assert_eq!(both(text), [None, None], "{text}");
        }
    }

    #[test]
    fn the_syntaxes_differ_for_irregular_dates() {
        for text in ["2024-12", "2024-W53-1", "2024-01-01x"] {
            assert_eq!(both(text).map(|time| time.is_some()), [true, false], "{text}");
        }
        assert_eq!(both("2024-01-01 12:00/P1M").map(|time| time.is_some()), [false, true]);
    }

    #[test]
    fn malformed_clocks_in_the_cib_are_rejected() {
        for clock in [" T12:00:00", " /x", " 12:00:00:", " 1200001"] {
            let text = format!("2024-01-01{clock}");
            assert!(Time::read(&text, None, Syntax::Cib).is_err(), "{text}");
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, reason) in [
            ("20191077T15/P1M", "'77' is not a valid day of the month"),
            ("-0001-10-01T00:00:00Z/P1M", "'4294967295' is not a valid year"),
            ("20191001T007000Z", "70 is not a valid minute"),
            ("2019-10-01 00:00:10 +25:00/P1M", "25 is not a valid hour"),
        ] {
            let error = Time::read(text, None, Syntax::Argument).unwrap_err();
            assert!(error.text.ends_with(reason), "{}", error.text);
        }
    }
}
