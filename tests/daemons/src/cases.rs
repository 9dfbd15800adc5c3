//! Data model of the test cases.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail};
use serde::Deserialize;

#[derive(Deserialize)]
struct File {
    suites: Vec<Suite>,
}

#[derive(Deserialize)]
struct Suite {
    name: String,
    tests: Vec<Case>,
}

#[derive(Deserialize)]
pub(crate) struct Case {
    /// `SUITE/CASE`.
    pub(crate) name: String,
    pub(crate) steps: Vec<Step>,
    #[serde(default)]
    pub(crate) log: Vec<Pattern>,
    #[serde(skip)]
    pub(crate) suite: String,
}

/// A command and its expected result.
#[derive(Deserialize)]
pub(crate) struct Step {
    pub(crate) command: String,
    #[serde(default)]
    pub(crate) status: i32,
    pub(crate) stdout_match: Option<String>,
    pub(crate) stdout_no_match: Option<String>,
    pub(crate) valid_xml: Option<String>,
    /// Start the next step immediately and ignore this step's result.
    #[serde(default)]
    pub(crate) no_wait: bool,
    /// A command to run while the step's main command is blocked.
    pub(crate) kill: Option<String>,
    #[serde(default)]
    pub(crate) env: BTreeMap<String, String>,
}

/// A pattern that must, or must not, appear in the log.
#[derive(Deserialize)]
pub(crate) struct Pattern {
    pub(crate) text: Option<String>,
    pub(crate) regex: Option<String>,
    #[serde(default)]
    pub(crate) absent: bool,
}

impl Case {
    /// Whether the case uses a systemd resource.
    pub(crate) fn needs_systemd(&self) -> bool {
        let words = ["-c register_rsc", "-C systemd"];
        self.steps.iter().any(|step| words.iter().all(|words| step.command.contains(words)))
    }

    /// Estimated relative duration. Steps that are expected to time out weigh the most.
    pub(crate) fn expected_duration(&self) -> usize {
        self.steps.len() + 20 * self.steps.iter().filter(|step| step.status == 124).count()
    }
}

/// Reads the cases of all suites.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Case>> {
    let text = std::fs::read_to_string(path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    let file: File = serde_json::from_str(&text).with_context(|| path.display().to_string())?;
    let mut cases = Vec::new();
    for suite in file.suites {
        for mut case in suite.tests {
            case.name = format!("{}/{}", suite.name, case.name);
            case.suite.clone_from(&suite.name);
            cases.push(case);
        }
    }
    Ok(cases)
}

/// Reads the omitted cases from lines of the form `SUITE/CASE: REASON`.
pub(crate) fn omitted(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let text = std::fs::read_to_string(path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| match line.split_once(": ") {
            Some((name, reason)) if !reason.trim().is_empty() => Ok((name.into(), reason.into())),
            _ => bail!("{}: no reason in the line '{line}'", path.display()),
        })
        .collect()
}
