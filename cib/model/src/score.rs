//! Scores: integers that saturate at ±1,000,000, which stand for ±infinity.

use crate::text::{eq_ci, scan_int};

/// The score that means "must"; its negative means "must not".
pub const INFINITY: i32 = 1_000_000;

/// The scores of `red`, `yellow` and `green`, from the node health options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthScores {
    pub red: i32,
    pub yellow: i32,
    pub green: i32,
}

/// Parses a score; `None` if it is invalid.
pub fn parse_score(text: &str) -> Option<i32> {
    parse_score_with(text, HealthScores::default())
}

/// Like [`parse_score`], with the given scores for the health colours.
pub fn parse_score_with(text: &str, health: HealthScores) -> Option<i32> {
    match text {
        "-INFINITY" => Some(-INFINITY),
        "INFINITY" | "+INFINITY" => Some(INFINITY),
        _ if eq_ci(text, "red") => Some(health.red),
        _ if eq_ci(text, "yellow") => Some(health.yellow),
        _ if eq_ci(text, "green") => Some(health.green),
        _ => {
            let limit = i64::from(INFINITY);
            scan_int(text).map(|n| n.clamp(-limit, limit) as i32)
        }
    }
}

/// Adds two scores. Minus infinity wins over everything, plus infinity over finite scores.
pub fn add_scores(a: i32, b: i32) -> i32 {
    if a <= -INFINITY || b <= -INFINITY {
        -INFINITY
    } else if a >= INFINITY || b >= INFINITY {
        INFINITY
    } else {
        (a + b).clamp(-INFINITY, INFINITY)
    }
}

/// Formats a score for display.
pub fn readable_score(score: i32) -> String {
    if score >= INFINITY {
        "INFINITY".into()
    } else if score <= -INFINITY {
        "-INFINITY".into()
    } else {
        score.to_string()
    }
}
