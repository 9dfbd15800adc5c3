//! Warnings about skipped statements, and their order.
//!
//! An installer script can have hundreds of commands that do not concern the cluster. They must not hide a
//! skipped constraint.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::ImportState;
use crate::impact::Impact;
use crate::words::{line_list, shown};

/// Maximum number of skipped commands without impact that get a warning each.
const UNRELATED_MAX: usize = 3;

/// A statement that was not imported.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Skipped {
    impact: Reverse<Impact>,
    line: usize,
    /// The first words, without values.
    beginning: String,
    reason: String,
}

impl Skipped {
    fn warning(&self) -> String {
        let Skipped { impact, line, beginning, reason } = self;
        let consequence = match impact.0 {
            Impact::Placement => " (this can change where or in which order resources run)",
            Impact::Configuration | Impact::Nothing => "",
        };
        format!("line {line}: '{beginning} …' is skipped: {reason}{consequence}")
    }
}

impl ImportState {
    /// Warns that the statement starting with these words is skipped.
    pub(crate) fn warn_skipped(
        &mut self,
        line: usize,
        begin: &[String],
        why: &anyhow::Error,
        impact: Impact,
    ) {
        let begin: Vec<String> = begin.iter().map(|word| shown(word)).collect();
        self.skipped.push(Skipped {
            impact: Reverse(impact),
            line,
            beginning: begin.join(" "),
            reason: format!("{why:#}"),
        });
    }

    /// Adds the skipped statements to the notes: those that change the cluster before all other notes, and the
    /// unrelated ones last.
    pub(crate) fn order_warnings(&mut self) {
        let mut skipped = std::mem::take(&mut self.skipped);
        skipped.sort();
        // A loop repeats its commands.
        skipped.dedup();
        let count = skipped.partition_point(|statement| statement.impact.0 != Impact::Nothing);
        let (relevant, unrelated) = skipped.split_at(count);

        self.is_incomplete |= !relevant.is_empty();
        self.notes.splice(0..0, relevant.iter().map(Skipped::warning));
        if unrelated.len() <= UNRELATED_MAX {
            self.notes.extend(unrelated.iter().map(Skipped::warning));
        } else {
            self.notes.push(summary(unrelated));
        }
    }
}

/// One warning that names each command once.
fn summary(unrelated: &[Skipped]) -> String {
    let mut lines: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for statement in unrelated {
        lines.entry(&statement.beginning).or_default().push(statement.line);
    }

    let commands: Vec<String> = lines
        .iter()
        .map(|(command, lines)| format!("'{command}' ({})", line_list(lines)))
        .collect();
    format!(
        "{} commands that do not configure the cluster are skipped: {}",
        unrelated.len(),
        commands.join(", ")
    )
}
