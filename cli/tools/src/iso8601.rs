//! `iso8601`: shows dates, durations and periods.

use admin_base::dates::{Date, Duration};
use admin_base::{exit, log};

use crate::args::{Opt, ParsedArgs, flag, value};
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    flag("now", 'n', "Show the current time"),
    value("date", 'd', "Parse and show this date"),
    value("period", 'p', "Parse and show this period"),
    value("duration", 'D', "Parse and show this duration"),
    value("expected", 'E', "Fail if the result differs from this text"),
    flag("seconds", 's', "Show the result as seconds since the year 0"),
    flag("epoch", 'S', "Show the result as seconds since 1970"),
    flag("local", 'L', "Show the result in its original time zone"),
    flag("ordinal", 'O', "Show the result as an ordinal date (year and day of the year)"),
    flag("week", 'W', "Show the result as a week date (year, week and day of the week)"),
];

/// Seconds from the start of the year 0 to 1970.
const YEAR_ZERO: i64 = 62_167_219_200;

fn show(date: Date, given: &ParsedArgs) -> String {
    let utc = date.utc().time().fields();
    let clock = format!("{:02}:{:02}:{:02}Z", utc.hour, utc.minute, utc.second);
    if given.has("seconds") {
        (date.epoch() + YEAR_ZERO).to_string()
    } else if given.has("epoch") {
        date.epoch().to_string()
    } else if given.has("ordinal") {
        format!("{:04}-{:03} {clock}", utc.year, utc.year_day)
    } else if given.has("week") {
        format!("{:04}-W{:02}-{} {clock}", utc.week_year, utc.week, utc.week_day)
    } else {
        date.text(given.has("local"))
    }
}

fn duration_text(Duration(duration): Duration) -> String {
    let s = |n: i64| if n == 1 { "" } else { "s" };
    let mut out = String::new();
    if duration.years != 0 {
        out.push_str(&format!("{:4} year{} ", duration.years, s(duration.years)));
    }
    if duration.months != 0 {
        out.push_str(&format!("{:2} month{} ", duration.months, s(duration.months)));
    }
    if duration.days != 0 {
        out.push_str(&format!("{:2} day{} ", duration.days, s(duration.days)));
    }
    if out.is_empty() || duration.seconds != 0 {
        out.push_str(&format!("{} second{}", duration.seconds, s(duration.seconds)));
    }
    if duration.seconds.abs() >= 60 {
        let total = duration.seconds.abs();
        // The remainder is pluralized by the total, so it is always "seconds".
        let parts = [(total / 3600, "hour"), (total / 60 % 60, "minute"), (total % 60, "seconds")];
        let words: Vec<String> = parts
            .iter()
            .filter(|p| p.0 != 0)
            .map(|(n, unit)| match *unit {
                "seconds" => format!("{n} {unit}"),
                unit => format!("{n} {unit}{}", s(*n)),
            })
            .collect();
        out.push_str(&format!(" ({})", words.join(" ")));
    }
    out
}

/// Start and end of a period such as `2005-040/P3D`.
fn parse_period(text: &str) -> Option<(Date, Date)> {
    let refuse = |reason: String| {
        log::error("parse_period", "iso8601", &reason);
        None
    };
    if text.is_empty() {
        return refuse("No ISO 8601 time period given".into());
    }
    let invalid = format!("'{text}' is not a valid ISO 8601 time period because it");
    let (mut start, mut end, mut duration) = (None, None, None);
    if text.starts_with('P') {
        duration = Some(Duration::parse(text)?);
    } else {
        start = Some(Date::parse(text)?);
    }
    let second = text.split_once('/').map(|(_, second)| second);
    match second {
        Some(second) if second.starts_with('P') => {
            if duration.is_some() {
                return refuse(format!("{invalid} has two durations"));
            }
            duration = Some(Duration::parse(second)?);
        }
        Some(second) => end = Some(Date::parse(second)?),
        None if duration.is_some() => start = Some(Date::now()),
        None => return refuse(format!("{invalid} has no duration or ending time")),
    }
    let (start, end) = match (start, end, duration) {
        (Some(start), Some(end), _) => (start, end),
        (Some(start), None, Some(duration)) => (start, start.plus(duration, 1)),
        (None, Some(end), Some(duration)) => (end.plus(duration, -1), end),
        _ => return refuse(format!("{invalid} is incomplete")),
    };
    for (which, date) in [("start", start), ("end", end)] {
        if !(1..=9999).contains(&date.time().fields().year) {
            let shown = second.unwrap_or(text);
            return refuse(format!(
                "'{shown}' is not a valid ISO 8601 time period because the {which} is invalid \
                 (must be between 0001-01-01T00:00:00 and 9999-12-31T23:59:59)"
            ));
        }
    }
    Some((start, end))
}

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let wrong = |out: &mut Out, what: &str, text: &str| {
        out.fail(&format!("Invalid {what} specified: {text}"));
        exit::INVALID_PARAM
    };
    let mut date = None;
    if let Some(text) = given.get("date") {
        match Date::parse(text) {
            Some(parsed) => date = Some(parsed),
            None => return wrong(out, "date/time", text),
        }
    } else if given.has("now") {
        date = Some(Date::now());
    }
    if let Some(date) = date {
        let text = show(date, given);
        out.line(&format!(
            "{}: {text}",
            if given.has("date") { "Date" } else { "Current date/time" }
        ));
        out.xml(Element::new("date").text(text));
    }
    let mut duration = None;
    if let Some(text) = given.get("duration") {
        let Some(parsed) = Duration::parse(text) else { return wrong(out, "duration", text) };
        duration = Some(parsed);
        out.line(&format!("Duration: {}", duration_text(parsed)));
        out.xml(Element::new("duration").text(duration_text(parsed)));
    }
    if let Some(text) = given.get("period") {
        let Some((start, end)) = parse_period(text) else { return wrong(out, "interval", text) };
        let (start, end) = (show(start, given), show(end, given));
        out.line(&format!("Period: {start} to {end}"));
        let (start, end) = (Element::new("start").text(start), Element::new("end").text(end));
        out.xml(Element::new("period").child(start).child(end));
    }
    let (Some(mut date), duration) = (date, duration) else { return exit::OK };
    if let Some(duration) = duration {
        date = date.plus(duration, 1);
        let text = if given.last_of(&["seconds", "epoch", "ordinal", "week"]).is_some() {
            show(date, given)
        } else {
            date.text(true)
        };
        out.line(&format!("Duration ends at: {text}"));
        out.xml(Element::new("duration_ends").text(text));
    }
    match given.get("expected") {
        Some(expected) if expected != show(date, given) => {
            out.fail(&format!("The result is {}, not {expected}", show(date, given)));
            exit::ERROR
        }
        _ => exit::OK,
    }
}
