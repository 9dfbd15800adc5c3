//! The share of the machine that nextest reserves for an end-to-end test, read from its configuration.
//!
//! This understands only what that file needs: an override applies to a test if any of its `test(…)` terms does, and
//! a regular expression consists of names, `^`, `|` and parentheses that are not nested.

use anyhow::{Context, ensure};

use crate::root;

const FILE: &str = ".config/nextest.toml";
const OVERRIDE: &str = "[[profile.default.overrides]]";

/// The slots of the whole machine: `test-threads` in that file.
pub(super) const ALL: u32 = 6;

pub(super) struct Slots {
    overrides: Vec<Override>,
}

struct Override {
    /// Parts of a test's name, in which `^` and `$` stand for its beginning and its end.
    patterns: Vec<String>,
    slots: u32,
}

impl Slots {
    pub(super) fn read() -> anyhow::Result<Slots> {
        let text = std::fs::read_to_string(root().join(FILE))?;
        Slots::parse(&text).with_context(|| format!("cannot read the weights in {FILE}"))
    }

    fn parse(text: &str) -> anyhow::Result<Slots> {
        let mut overrides = Vec::new();
        for rest in text.split(OVERRIDE).skip(1) {
            let table = rest.split("\n[").next().unwrap_or_default();
            let required = table.lines().find_map(|line| line.strip_prefix("threads-required = "));
            let slots = match required {
                None => continue,
                Some("\"num-test-threads\"") => ALL,
                Some(number) => number.parse()?,
            };
            overrides.push(Override { patterns: patterns_in(table)?, slots });
        }
        Ok(Slots { overrides })
    }

    pub(super) fn of(&self, test: &str) -> u32 {
        let anchored = format!("^{test}$");
        let applies = |entry: &&Override| entry.patterns.iter().any(|part| anchored.contains(part));
        self.overrides.iter().find(applies).map_or(1, |entry| entry.slots)
    }
}

fn patterns_in(table: &str) -> anyhow::Result<Vec<String>> {
    let mut patterns = Vec::new();
    for term in table.split("test(").skip(1) {
        if let Some(rest) = term.strip_prefix('=') {
            let (name, _) = rest.split_once(')').context("a name does not end")?;
            patterns.push(format!("^{name}$"));
        } else {
            let expression = term.strip_prefix('/').and_then(|rest| rest.split_once("/)"));
            let (expression, _) = expression.context("a term is neither test(=…) nor test(/…/)")?;
            patterns.extend(alternatives(expression));
        }
    }

    for pattern in &patterns {
        let is_plain = pattern.chars().all(|c| c.is_alphanumeric() || "_:^$".contains(c));
        ensure!(is_plain, "'{pattern}' has more than names, '^', '|' and plain parentheses");
    }
    Ok(patterns)
}

/// Expands `^(a|b)::|c` to `^a::`, `^b::` and `c`.
fn alternatives(expression: &str) -> Vec<String> {
    if let Some((before, rest)) = expression.split_once('(')
        && let Some((choices, after)) = rest.split_once(')')
    {
        let expand = |choice| alternatives(&format!("{before}{choice}{after}"));
        return choices.split('|').flat_map(expand).collect();
    }
    expression.split('|').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = r#"
[[profile.default.overrides]]
filter = "package(=tests-lab) & test(/^(site|san)::|^database::rooms/)"
threads-required = 6

[[profile.default.overrides]]
filter = "test(=vip::moves) | test(/database|pcs/)"
threads-required = 3

[[profile.full.overrides]]
filter = "test(/^web::/)"
threads-required = 2
"#;

    #[test]
    fn the_first_matching_override_applies() {
        let slots = Slots::parse(EXAMPLE).unwrap();
        for (test, expected) in [
            ("san::fences", 6),
            ("database::rooms::survive", 6),
            ("releases::site::upgrades", 1),
            ("drill::a_database_is_measured", 3),
            ("vip::moves", 3),
            ("vip::moves_back", 1),
            ("web::login", 1),
        ] {
            assert_eq!(slots.of(test), expected, "{test}");
        }
    }

    #[test]
    fn an_expression_that_is_not_understood_is_refused() {
        assert!(Slots::parse(&EXAMPLE.replace("pcs", "p.*s")).is_err());
    }

    #[test]
    fn the_profile_of_the_full_run_has_all_slots() {
        let text = std::fs::read_to_string(root().join(FILE)).unwrap();
        assert!(text.contains(&format!("[profile.full]\ntest-threads = {ALL}\n")));
    }
}
