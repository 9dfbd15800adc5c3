//! Preview of a configuration change.

use admin_ops::Cluster;
use admin_ops::writing::deletion;
use admin_ops::writing::disruption::objections;
use admin_ops::writing::preview::{differences, effects_of_change, lacks_hidden_parts};
use cib_xml::Doc;
use serde::Serialize;

use crate::print_json;

/// Formats the configuration changes, the resulting cluster actions and the warnings.
pub(crate) fn paragraphs(changes: &[String], effects: &[String], warnings: &[String]) -> String {
    let mut text = String::new();
    for (title, lines) in
        [("Configuration changes", changes), ("Effects", effects), ("Warnings", warnings)]
    {
        if !lines.is_empty() {
            text += &format!("{title}:\n");
            lines.iter().for_each(|line| text += &format!("  {line}\n"));
        }
    }
    if effects.is_empty() && !changes.is_empty() {
        text += "No resource will be moved or interrupted.\n";
    }
    text
}

/// A configuration change with its effects and outcome.
#[derive(Default, Serialize)]
pub(crate) struct Preview {
    pub(crate) changes: Vec<String>,
    pub(crate) effects: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// Agent state changes that were skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) left_alone: Vec<String>,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) enum Outcome {
    #[default]
    #[serde(rename = "nothing to do")]
    NothingToDo,
    /// Dry run only.
    #[serde(rename = "outstanding")]
    Outstanding,
    #[serde(rename = "applied")]
    Applied,
}

impl Preview {
    /// The change from `before` to `after`. The caller adds the warnings of its check.
    pub(crate) fn of(cluster: &mut Cluster, before: &Doc, after: &Doc) -> anyhow::Result<Preview> {
        let changes = differences(before, after);
        if changes.is_empty() {
            return Ok(Preview::default());
        }

        let effects = if lacks_hidden_parts(cluster, before)? {
            vec!["unknown: ACLs hide parts of the configuration".to_owned()]
        } else {
            effects_of_change(before, after)
        };

        let mut warnings = Vec::from_iter(deletion::warning(before, after));
        warnings.extend(objections(cluster, before, after)?.iter().map(ToString::to_string));
        Ok(Preview {
            changes,
            effects,
            warnings,
            left_alone: Vec::new(),
            outcome: Outcome::Outstanding,
        })
    }

    pub(crate) fn print(&self) {
        out!("{}", paragraphs(&self.changes, &self.effects, &self.warnings));
        if !self.left_alone.is_empty() {
            outln!("Left unchanged because resource agents own it (see --reset-agent-state):");
            self.left_alone.iter().for_each(|line| outln!("  {line}"));
        }
    }

    /// Adds changes outside of the CIB.
    pub(crate) fn with(mut self, changes: &[String], warnings: &[String]) -> Preview {
        self.changes.extend_from_slice(changes);
        self.warnings.extend_from_slice(warnings);
        if !changes.is_empty() {
            self.outcome = Outcome::Outstanding;
        }
        self
    }

    /// Prints the preview and its outcome.
    pub(crate) fn tell(&self, json: bool) {
        if json {
            return print_json(self);
        }
        self.print();
        match self.outcome {
            Outcome::NothingToDo => outln!("Already up to date."),
            Outcome::Applied => outln!("Applied."),
            Outcome::Outstanding => outln!("Dry run: nothing was changed."),
        }
    }
}
