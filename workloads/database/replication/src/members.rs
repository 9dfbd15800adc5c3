//! Standbys with a special purpose: delayed, never synchronous, never promoted, or fed by another standby.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// PostgreSQL counts a delay in milliseconds, with 31 bits.
const DELAY_MAX: Duration = Duration::from_secs(24 * 86_400);

/// The parameters that name members. All members have the same values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    never_promoted: BTreeSet<String>,
    never_synchronous: BTreeSet<String>,
    delays: BTreeMap<String, Duration>,
    upstreams: BTreeMap<String, String>,
}

impl Members {
    pub const PARAMETERS: [&str; 4] = ["never_promote", "never_synchronous", "delay", "upstream"];

    /// Reads the [`Members::PARAMETERS`].
    ///
    /// # Errors
    /// If one is malformed, or the upstreams form a cycle.
    pub fn parse<'a>(parameter: impl Fn(&str) -> Option<&'a str>) -> Result<Members, String> {
        let items = |name: &str| {
            let text = parameter(name).unwrap_or_default();
            text.split([',', ' ']).filter(|item| !item.is_empty())
        };
        let mut members = Members {
            never_promoted: items("never_promote").map(str::to_owned).collect(),
            never_synchronous: items("never_synchronous").map(str::to_owned).collect(),
            ..Members::default()
        };

        for item in items("delay") {
            let pair = item.rsplit_once(':').and_then(|(node, text)| Some((node, delay(text)?)));
            let (node, time) = pair.ok_or_else(|| {
                format!("delay={item} is not NODE:TIME with 1s to 24d, such as gamma:1h")
            })?;
            if members.delays.insert(node.to_owned(), time).is_some() {
                return Err(format!("delay names {node} twice"));
            }
        }

        for item in items("upstream") {
            let (node, upstream) = item.split_once(':').ok_or_else(|| {
                format!("upstream={item} is not NODE:UPSTREAM, such as gamma:beta")
            })?;
            if members.upstreams.insert(node.to_owned(), upstream.to_owned()).is_some() {
                return Err(format!("upstream names {node} twice"));
            }
        }

        for node in members.upstreams.keys() {
            let chain = std::iter::successors(members.upstream(node), |at| members.upstream(at));
            if chain.take(members.upstreams.len()).any(|upstream| upstream == node) {
                return Err(format!("upstream makes {node} stream from itself"));
            }
        }
        Ok(members)
    }

    /// Whether a node may be promoted without an operator's consent to a loss.
    pub fn may_lead(&self, node: &str) -> bool {
        !self.never_promoted.contains(node) && !self.delays.contains_key(node)
    }

    /// Why a node [may not lead](Members::may_lead).
    pub(crate) fn bar(&self, node: &str) -> Option<String> {
        if self.may_lead(node) {
            return None;
        }
        let parameter = if self.delay(node).is_some() { "delay" } else { "never_promote" };
        Some(format!("the parameter {parameter} names {node}"))
    }

    /// Whether commits may wait for a node.
    pub fn may_vote(&self, node: &str) -> bool {
        !self.never_synchronous.contains(node)
            && !self.delays.contains_key(node)
            && !self.upstreams.contains_key(node)
    }

    /// How long a node waits before it replays a commit.
    pub fn delay(&self, node: &str) -> Option<Duration> {
        self.delays.get(node).copied()
    }

    /// The standby that a node prefers to stream from.
    pub fn upstream(&self, node: &str) -> Option<&str> {
        self.upstreams.get(node).map(String::as_str)
    }

    /// All nodes that the parameters name.
    pub fn named(&self) -> impl Iterator<Item = &String> {
        let listed = self.never_promoted.iter().chain(&self.never_synchronous);
        listed.chain(self.delays.keys()).chain(self.upstreams.keys()).chain(self.upstreams.values())
    }

    /// Describes what is special about a node.
    pub fn describe(&self, node: &str) -> Vec<String> {
        if let Some(delay) = self.delay(node) {
            return vec![format!("delayed by {} s", delay.as_secs())];
        }

        let mut words = Vec::new();
        if !self.may_lead(node) {
            words.push("never promoted".to_owned());
        }
        if !self.may_vote(node) {
            words.push("never synchronous".to_owned());
        }
        words
    }
}

fn delay(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let unit_s = match unit {
        "s" => 1,
        "m" | "min" => 60,
        "h" => 3600,
        "d" => 86_400,
        _ => return None,
    };
    let time = Duration::from_secs(u64::from(number.parse::<u32>().ok()?) * unit_s);
    if time.is_zero() || time > DELAY_MAX { None } else { Some(time) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str, value: &str) -> Result<Members, String> {
        Members::parse(|wanted| (wanted == name).then_some(value))
    }

    #[test]
    fn a_delayed_standby_neither_leads_nor_votes() {
        let members = parse("delay", "b:90s, c:2h").unwrap();
        assert_eq!(members.delay("c"), Some(Duration::from_secs(7200)));
        assert!(!members.may_lead("b") && !members.may_vote("b"));
        assert!(members.may_lead("a") && members.may_vote("a"));
    }

    #[test]
    fn malformed_values_and_cycles_are_refused() {
        for (name, value) in [
            ("delay", "b"),
            ("delay", "b:60"),
            ("delay", "b:0s"),
            ("delay", "b:25d"),
            ("delay", "b:1h,b:2h"),
            ("upstream", "b"),
            ("upstream", "b:b"),
            ("upstream", "a:b,b:c,c:b"),
        ] {
            assert!(parse(name, value).unwrap_err().starts_with(name), "{value}");
        }
    }
}
