//! Detects durations that are accepted, as in Pacemaker, but not interpreted as written.

use crate::text::{eq_ci, parse_ms, scan_prefix};
use crate::time::{parse_duration_seconds, parse_interval_ms};

/// Only a unit's first letters are parsed. These spellings are interpreted correctly.
const UNITS: [&str; 27] = [
    "", "us", "usec", "usecs", "ms", "msec", "msecs", "s", "sec", "secs", "second", "seconds", "m",
    "mn", "min", "mins", "minute", "minutes", "h", "hr", "hrs", "hour", "hours", "msecond",
    "mseconds", "usecond", "useconds",
];

/// If parsing ignores part of a duration, describes how it is interpreted and what to write instead. Also
/// returns `None` for text that is not a duration.
pub fn misread_duration(text: &str) -> Option<String> {
    let read = shown(parse_interval_ms(Some(text)));
    let ms = match parse_duration_seconds(text) {
        Some(seconds) => seconds.saturating_mul(1000),
        None => parse_ms(text)?,
    };
    if ms > i64::from(u32::MAX) {
        return Some("is read as 49 days, the maximum duration".to_owned());
    }
    let (number, rest) = scan_prefix(text)?;
    // A fraction of zeros changes nothing.
    let unit = rest.strip_prefix('.').map_or(rest, |rest| rest.trim_start_matches('0')).trim();
    let is_whole = UNITS.iter().any(|known| eq_ci(known, unit)) && (ms > 0 || number == 0);
    (!is_whole).then(|| {
        format!("is read as {read}: write a whole number with one unit, such as 500ms, 90s or 2min")
    })
}

/// As [`misread_duration`], for settings that do not take ISO 8601.
pub(crate) fn misread_plain_duration(text: &str) -> Option<String> {
    match parse_duration_seconds(text) {
        Some(seconds) => Some(format!(
            "is ignored because ISO 8601 durations are not supported here: use {seconds}s"
        )),
        None if parse_ms(text).is_none() && !text.is_empty() => {
            Some("is ignored: expected a duration, such as 30s".to_owned())
        }
        None => misread_duration(text),
    }
}

fn shown(ms: u32) -> String {
    if ms.is_multiple_of(1000) { format!("{}s", ms / 1000) } else { format!("{ms}ms") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_truncated_durations() {
        for (text, read) in [
            ("0.5s", "0s"),
            ("1.5", "1s"),
            ("1.05m", "60s"),
            ("1m30s", "60s"),
            ("1h 30min", "3600s"),
            ("2months", "120s"),
            ("250milliseconds", "15000s"),
            ("500us", "0s"),
            ("2000h", "49 days"),
            ("P3M", "49 days"),
        ] {
            let found = misread_duration(text).unwrap_or_default();
            assert!(found.starts_with(&format!("is read as {read}")), "{text}: {found}");
        }
        for text in
            ["0", "30", "10s", " 10 Seconds ", "2.0min", "500ms", "2000us", "PT90S", "1d", ""]
        {
            assert_eq!(misread_duration(text), None, "{text}");
        }
        assert!(misread_plain_duration("PT1M30S").unwrap().ends_with("use 90s"));
    }
}
