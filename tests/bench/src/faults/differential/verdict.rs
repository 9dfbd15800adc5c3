//! Compares the outcomes of the two stacks. Pure.

use std::collections::BTreeSet;
use std::fmt;

use super::disturbance::Kind;

/// Outages that differ by less than this count as equal.
const TOLERANCE_S: f64 = 1.0;

/// What a stack did, and what its client saw.
#[derive(Default)]
pub(super) struct Outcome {
    /// The nodes on which a resource was stopped.
    pub(super) stopped: BTreeSet<String>,
    pub(super) fenced: BTreeSet<String>,
    /// The nodes that reset themselves, or whose daemons exited.
    pub(super) reset: BTreeSet<String>,
    pub(super) outage_s: f64,
    pub(super) has_recovered: bool,
}

impl Outcome {
    pub(super) fn is_down(&self, node: &str) -> bool {
        self.fenced.contains(node) || self.reset.contains(node)
    }

    pub(super) fn has_acted(&self) -> bool {
        self.exceeds(&Outcome::default())
    }

    /// Whether a node lost its resources or went down here, but not in `other`.
    fn exceeds(&self, other: &Outcome) -> bool {
        let downs_more = self.fenced.union(&self.reset).any(|node| !other.is_down(node));
        let stops_more = self.stopped.difference(&other.stopped).any(|node| !other.is_down(node));
        downs_more || stops_more
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} s", self.outage_s)?;
        let actions =
            [("stop on", &self.stopped), ("fenced", &self.fenced), ("reset", &self.reset)];
        for (action, nodes) in actions {
            if !nodes.is_empty() {
                write!(f, "; {action} {}", Vec::from_iter(nodes.iter().cloned()).join(", "))?;
            }
        }
        if !self.has_recovered {
            f.write_str("; not recovered")?;
        }
        Ok(())
    }
}

/// How Systole did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It stopped, fenced or reset something that Pacemaker left alone, and its client gained nothing.
    NeedlessAction,
    /// Its outage was longer, or only Pacemaker recovered.
    Worse,
    Equal,
    /// Its outage was shorter, or it was equal and only Pacemaker acted.
    Better,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::NeedlessAction => "NEEDLESS ACTION",
            Verdict::Worse => "WORSE",
            Verdict::Equal => "equal",
            Verdict::Better => "better",
        })
    }
}

pub(super) struct Comparison {
    pub(super) seed: u64,
    pub(super) kind: Kind,
    pub(super) systole: Outcome,
    pub(super) pacemaker: Outcome,
}

impl Comparison {
    pub(super) fn verdict(&self) -> Verdict {
        let gain_s = self.pacemaker.outage_s - self.systole.outage_s;
        let is_stuck = self.pacemaker.has_recovered && !self.systole.has_recovered;

        if gain_s > TOLERANCE_S && !is_stuck {
            Verdict::Better
        } else if self.systole.exceeds(&self.pacemaker) {
            Verdict::NeedlessAction
        } else if gain_s < -TOLERANCE_S || is_stuck {
            Verdict::Worse
        } else if self.pacemaker.exceeds(&self.systole) {
            Verdict::Better
        } else {
            Verdict::Equal
        }
    }
}

/// A table with a row for each kind. Pacemaker's figures are in brackets.
pub(super) fn summary(comparisons: &[Comparison]) -> String {
    let mut table = String::from(
        "| disturbance | runs | with a stop | with a fence | with a reset | outage in all | better | worse | needless action |\n\
         |---|---|---|---|---|---|---|---|---|\n",
    );
    for kind in Kind::ALL {
        let rows: Vec<&Comparison> = comparisons.iter().filter(|row| row.kind == kind).collect();
        if !rows.is_empty() {
            table += &summary_row(kind.name(), &rows);
        }
    }
    table + &summary_row("all", &Vec::from_iter(comparisons))
}

fn summary_row(name: &str, rows: &[&Comparison]) -> String {
    let with = |nodes: fn(&Outcome) -> &BTreeSet<String>| {
        let ours = rows.iter().filter(|row| !nodes(&row.systole).is_empty()).count();
        let theirs = rows.iter().filter(|row| !nodes(&row.pacemaker).is_empty()).count();
        format!("{ours} ({theirs})")
    };
    let judged = |verdict| rows.iter().filter(|row| row.verdict() == verdict).count();
    let our_outage_s = rows.iter().fold(0.0, |sum, row| sum + row.systole.outage_s);
    let their_outage_s = rows.iter().fold(0.0, |sum, row| sum + row.pacemaker.outage_s);

    format!(
        "| {name} | {} | {} | {} | {} | {our_outage_s:.0} s ({their_outage_s:.0} s) | {} | {} | {} |\n",
        rows.len(),
        with(|outcome| &outcome.stopped),
        with(|outcome| &outcome.fenced),
        with(|outcome| &outcome.reset),
        judged(Verdict::Better),
        judged(Verdict::Worse),
        judged(Verdict::NeedlessAction),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(outage_s: f64, stopped: &[&str], fenced: &[&str]) -> Outcome {
        let set = |nodes: &[&str]| nodes.iter().map(ToString::to_string).collect();
        Outcome {
            stopped: set(stopped),
            fenced: set(fenced),
            reset: BTreeSet::new(),
            outage_s,
            has_recovered: true,
        }
    }

    fn verdict(systole: Outcome, pacemaker: Outcome) -> Verdict {
        Comparison { seed: 0, kind: Kind::Cut, systole, pacemaker }.verdict()
    }

    #[test]
    fn a_fence_of_our_own_needs_a_shorter_outage() {
        let fence = || outcome(5.0, &[], &["a"]);
        assert_eq!(verdict(fence(), outcome(5.5, &[], &[])), Verdict::NeedlessAction);
        assert_eq!(verdict(fence(), outcome(5.0, &["a"], &[])), Verdict::NeedlessAction);
        assert_eq!(verdict(fence(), outcome(5.0, &[], &["b"])), Verdict::NeedlessAction);
        assert_eq!(verdict(fence(), outcome(7.0, &[], &[])), Verdict::Better);
    }

    #[test]
    fn a_stop_is_milder_than_a_fence() {
        assert_eq!(verdict(outcome(1.0, &["a"], &[]), outcome(1.0, &[], &["a"])), Verdict::Better);
    }

    #[test]
    fn the_same_actions_are_judged_by_the_outage() {
        let fence = |outage_s| outcome(outage_s, &[], &["a"]);
        assert_eq!(verdict(fence(3.0), fence(2.5)), Verdict::Equal);
        assert_eq!(verdict(fence(4.0), fence(2.5)), Verdict::Worse);

        let stuck = Outcome { has_recovered: false, ..fence(0.0) };
        assert_eq!(verdict(stuck, fence(2.5)), Verdict::Worse);
    }
}
