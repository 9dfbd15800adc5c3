//! Items with their facts, the text form, and the comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The fact that the caller must supply an item.
pub const REQUIRED: &str = "required";

/// A part of the public surface. An item's name is its parent's name, a space or a dot, and its own name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Surface(BTreeMap<String, BTreeSet<String>>);

impl Surface {
    /// Adds a fact about an item.
    ///
    /// # Panics
    /// If either contains a separator of the text form.
    pub fn add(&mut self, item: &str, fact: impl Into<String>) {
        let fact = fact.into();
        let is_ambiguous = item.contains(": ") || fact.contains("; ");
        assert!(!is_ambiguous && !item.contains('\n') && !fact.contains('\n'), "{item}: {fact}");
        self.0.entry(item.to_owned()).or_default().insert(fact);
    }

    /// Records whether the caller must supply an item.
    pub fn input(&mut self, item: &str, is_required: bool) {
        self.add(item, if is_required { REQUIRED } else { "optional" });
    }

    /// Reads lines of the form `ITEM: FACT; FACT`.
    pub(crate) fn parse(text: &str) -> Result<Surface, String> {
        let mut surface = Surface::default();
        for line in text.lines() {
            let (item, facts) = line.split_once(": ").ok_or(format!("invalid line '{line}'"))?;
            facts.split("; ").for_each(|fact| surface.add(item, fact));
        }
        if surface.0.is_empty() { Err("it is empty".to_owned()) } else { Ok(surface) }
    }

    /// The incompatible changes since `released`, one per item.
    pub(crate) fn breaks_since(&self, released: &Surface) -> Vec<String> {
        let mut breaks = Vec::new();
        for (item, old) in &released.0 {
            let Some(new) = self.0.get(item) else {
                breaks.push(format!("{item}: removed"));
                continue;
            };
            if old.difference(new).any(|fact| fact != REQUIRED) {
                breaks.push(format!("{item}: was '{}', is now '{}'", joined(old), joined(new)));
            }
        }
        for (item, new) in &self.0 {
            let parent = item.rsplit_once([' ', '.']).map_or("", |(parent, _)| parent);
            let is_added = !released.0.contains_key(item) && released.0.contains_key(parent);
            if is_added && new.contains(REQUIRED) {
                breaks.push(format!("{item}: new, and required"));
            }
        }
        breaks
    }
}

fn joined(facts: &BTreeSet<String>) -> String {
    facts.iter().map(String::as_str).collect::<Vec<_>>().join("; ")
}

impl fmt::Display for Surface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(item, facts)| writeln!(f, "{item}: {}", joined(facts)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = "\
        run: command\n\
        run --mode: =fast; =safe; optional; value\n\
        run <1>: required; value\n";

    fn breaks(current: &str) -> Vec<String> {
        Surface::parse(current).unwrap().breaks_since(&Surface::parse(RELEASED).unwrap())
    }

    #[test]
    fn text_form_round_trips() {
        assert_eq!(Surface::parse(RELEASED).unwrap().to_string(), RELEASED);
        assert!(Surface::parse("").is_err() && Surface::parse("run").is_err());
    }

    #[test]
    fn additions_are_compatible() {
        let added = "run --mode: =slow\nrun --new: optional\nstop: command\nstop <1>: required\n";
        assert_eq!(breaks(&format!("{RELEASED}{added}")), [""; 0]);
        assert_eq!(breaks(&RELEASED.replace("required", "optional")), [""; 0]);
    }

    #[test]
    fn removal_is_detected() {
        assert_eq!(breaks(&RELEASED.replace("--mode", "--kind")), ["run --mode: removed"]);
        assert_eq!(breaks(&RELEASED.replace("=fast; ", "")).len(), 1);
    }

    #[test]
    fn type_change_is_detected() {
        assert_eq!(
            breaks(&RELEASED.replace("required; value", "required; flag")),
            ["run <1>: was 'required; value', is now 'flag; required'"]
        );
    }

    #[test]
    fn new_requirement_is_detected() {
        assert!(breaks(&RELEASED.replace("optional", "required"))[0].starts_with("run --mode: "));
        assert_eq!(breaks(&format!("{RELEASED}run <2>: required")), ["run <2>: new, and required"]);
    }
}
