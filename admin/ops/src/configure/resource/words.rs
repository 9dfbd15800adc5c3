//! Interprets the words of a command that creates or changes a resource.
//!
//! An [entry](crate::syntax::entry) is taken literally, so that a configuration survives being printed and read. A
//! command is not: where a word can have only one meaning, it is rewritten here to the form that has that
//! effect. Everything else is left for the checks.

use admin_base::rules::is_meta_attribute;
use cib_model::{
    CLONE_META, FENCE_DEVICE, META, OPERATION, OPTIONS, misread_duration, parse_duration_seconds,
};

const KEYWORDS: [&str; 5] = ["params", "meta", "utilization", "op", "rule"];

/// pcs lists several of these after one `op`.
const ACTIONS: [&str; 10] = [
    "start",
    "stop",
    "monitor",
    "promote",
    "demote",
    "notify",
    "reload",
    "reload-agent",
    "migrate_to",
    "migrate_from",
];

/// Rewrites the words after a primitive's agent.
pub fn interpreted(words: &[String], is_fence_device: bool) -> Vec<String> {
    let mut kept: Vec<String> = Vec::new();
    let mut for_meta = Vec::new();
    let mut section = "params";

    for word in words {
        let Some((name, value)) = word.split_once('=') else {
            let follows_op = kept.last().is_some_and(|last| last == "op");
            if section == "op" && !follows_op && ACTIONS.contains(&word.as_str()) {
                kept.push("op".to_owned());
            } else if KEYWORDS.contains(&word.as_str()) {
                section = word;
            }
            kept.push(word.clone());
            continue;
        };

        // An empty value removes the word from the place where it is.
        let is_misplaced = !value.is_empty()
            && match section {
                "op" | "utilization" => is_meta_attribute(name),
                "params" => is_fence_device && name == "provides",
                _ => false,
            };
        let is_for_cluster = match section {
            "op" | "meta" => true,
            "params" => is_fence_device && name.starts_with("pcmk_"),
            _ => false,
        };

        if is_misplaced {
            for_meta.push(respelled(word));
        } else if is_for_cluster {
            kept.push(respelled(word));
        } else {
            kept.push(word.clone());
        }
    }

    add_meta(&mut kept, for_meta);
    kept
}

/// Adds pairs to the first `meta` section, or to a new one.
fn add_meta(words: &mut Vec<String>, pairs: Vec<String>) {
    if pairs.is_empty() {
        return;
    }

    // The pairs must not become subject to a rule.
    let has_rule = words.iter().any(|word| word == "rule");
    match words.iter().position(|word| word == "meta") {
        Some(at) if !has_rule => drop(words.splice(at + 1..at + 1, pairs)),
        _ => words.extend(std::iter::once("meta".to_owned()).chain(pairs)),
    }
}

/// Rewrites a `NAME=VALUE` setting of the cluster, if its reader would ignore or misread the value.
pub fn respelled(pair: &str) -> String {
    let Some((name, value)) = pair.split_once('=') else { return pair.to_owned() };
    let mut options = [OPERATION, META, CLONE_META, OPTIONS, FENCE_DEVICE].into_iter().flatten();
    let Some(option) = options.find(|one| one.name == name || one.former == Some(name)) else {
        return pair.to_owned();
    };

    let meant = match option.kind() {
        "duration" | "timeout" => exact_duration(name, value),
        "integer" => infinity(value).map(str::to_owned),
        // The schema is case-sensitive about these attributes of an operation.
        "select" if matches!(name, "role" | "on-fail") => {
            let choice = option.choices().iter().find(|choice| choice.eq_ignore_ascii_case(value));
            choice.map(|choice| (*choice).to_owned())
        }
        _ => None,
    };
    format!("{name}={}", meant.as_deref().unwrap_or(value))
}

/// Applies [`respelled`] to each pair.
pub fn all_respelled(pairs: &[String]) -> Vec<String> {
    pairs.iter().map(|pair| respelled(pair)).collect()
}

/// The score that `inf` or `infinity` stands for, in any case and with any sign.
pub fn infinity(text: &str) -> Option<&'static str> {
    match text.to_ascii_lowercase().as_str() {
        "inf" | "infinity" | "+inf" => Some("INFINITY"),
        "-inf" | "-infinity" => Some("-INFINITY"),
        _ => None,
    }
}

/// A duration such as `1m30s`, `0.5s` or `2d` with one unit and a whole number, if it needs that.
fn exact_duration(name: &str, text: &str) -> Option<String> {
    if let Some(seconds) = parse_duration_seconds(text) {
        let reads_iso_8601 = !name.ends_with("timeout") && !name.contains("delay");
        return (!reads_iso_8601).then(|| format!("{seconds}s"));
    }
    if cib_model::parse_ms(text).is_some() && misread_duration(text).is_none() {
        return None;
    }

    let ms = sum_of_parts(text)?;
    Some(if ms.is_multiple_of(1000) { format!("{}s", ms / 1000) } else { format!("{ms}ms") })
}

/// The milliseconds in a sequence of numbers with units. `None` unless that is a whole, positive number.
pub fn sum_of_parts(text: &str) -> Option<u64> {
    /// Far more than any setting takes, and still exact as a floating-point number. The checks name the real limits.
    const MS_MAX: f64 = 1e15;

    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = text.trim();
    let mut total_ms = 0.0;

    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let unit_ms = match unit.trim() {
            "ms" | "msec" | "milliseconds" => 1.0,
            "" if number == text => 1000.0,
            "s" | "sec" | "seconds" => 1000.0,
            "m" | "min" | "minutes" => 60_000.0,
            "h" | "hr" | "hour" | "hours" => 3_600_000.0,
            "d" | "day" | "days" => 86_400_000.0,
            _ => return None,
        };
        total_ms += number.parse::<f64>().ok()? * unit_ms;
        rest = after;
    }

    // The tolerance is for the rounding of decimal fractions.
    let is_whole = (total_ms - total_ms.round()).abs() < 0.001;
    let fits = (1.0..=MS_MAX).contains(&total_ms);
    (is_whole && fits).then(|| total_ms.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_with_one_meaning_is_respelled() {
        for (given, meant) in [
            ("timeout=1m30s", "timeout=90s"),
            ("timeout=PT2M", "timeout=120s"),
            ("interval=0.5s", "interval=500ms"),
            ("interval=1.1", "interval=1100ms"),
            ("failure-timeout=1d", "failure-timeout=86400s"),
            ("failure-timeout=60d", "failure-timeout=5184000s"),
            ("resource-stickiness=inf", "resource-stickiness=INFINITY"),
            ("role=promoted", "role=Promoted"),
        ] {
            assert_eq!(respelled(given), meant);
        }
        for same in
            ["timeout=2min", "interval=PT10S", "timeout=1m30", "timeout=5x", "timeout=", "x=1m30s"]
        {
            assert_eq!(respelled(same), same);
        }
    }

    #[test]
    fn words_with_one_meaning_are_rearranged() {
        for (given, meant) in [
            ("op monitor priority=1 timeout=5s", "op monitor timeout=5s meta priority=1"),
            ("meta critical=no op stop priority=1", "meta priority=1 critical=no op stop"),
            ("op start timeout=5s stop timeout=6s", "op start timeout=5s op stop timeout=6s"),
            (
                "priority=1 timeout=1m30s op stop priority=",
                "priority=1 timeout=1m30s op stop priority=",
            ),
        ] {
            let words: Vec<String> = given.split(' ').map(str::to_owned).collect();
            assert_eq!(interpreted(&words, false).join(" "), meant);
        }
    }
}
