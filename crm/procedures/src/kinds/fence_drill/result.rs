//! The result of a drill, and the sentence in which all releases store it.

use std::fmt;
use std::time::Duration;

use super::FENCE_S;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillResult {
    Passed {
        /// From the request until the fence was confirmed.
        fenced_after: Duration,
        /// From then until the node had rejoined.
        back_after: Duration,
    },
    /// An operator has recorded a drill without its times.
    PassedUntimed,
    Failed(String),
}

impl DrillResult {
    /// Splits the node attribute into the text of its date and its result. Users may have written anything there.
    pub fn split(value: &str) -> Option<(&str, DrillResult)> {
        let end = [" passed", " failed"].into_iter().filter_map(|word| value.find(word)).min()?;
        let (date, sentence) = value.split_at(end);

        let result = match sentence.strip_prefix(" failed") {
            Some(reason) => DrillResult::Failed(reason.trim_start_matches(": ").to_owned()),
            None => timed(sentence).unwrap_or(DrillResult::PassedUntimed),
        };
        Some((date, result))
    }
}

fn timed(sentence: &str) -> Option<DrillResult> {
    let time_after = |words: &str| {
        let (seconds, _) = sentence.split_once(words)?.1.split_once(" s")?;
        Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
    };
    Some(DrillResult::Passed {
        fenced_after: time_after("passed: fenced after ")
            .filter(|time| time.as_secs() <= FENCE_S)?,
        back_after: time_after(", back after ").unwrap_or_default(),
    })
}

impl fmt::Display for DrillResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DrillResult::Passed { fenced_after, back_after } => write!(
                f,
                "passed: fenced after {:.1} s, back after {:.1} s",
                fenced_after.as_secs_f64(),
                back_after.as_secs_f64()
            ),
            DrillResult::PassedUntimed => write!(f, "passed"),
            DrillResult::Failed(reason) => write!(f, "failed: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_sentences_round_trip() {
        let fenced_after = Duration::from_millis(2500);
        let passed = DrillResult::Passed { fenced_after, back_after: Duration::from_secs(61) };
        for (sentence, result) in [
            ("passed: fenced after 2.5 s, back after 61.0 s", passed),
            ("passed", DrillResult::PassedUntimed),
            ("failed: the time has passed", DrillResult::Failed("the time has passed".to_owned())),
        ] {
            assert_eq!(result.to_string(), sentence);
            assert_eq!(DrillResult::split(&format!("today {sentence}")), Some(("today", result)));
        }
    }
}
