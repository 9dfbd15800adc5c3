//! The findings that a change adds.

use std::collections::BTreeSet;
use std::rc::Rc;

use cib_xml::Doc;

use super::agents::{Agents, Answers, Unasked};
use super::{Finding, Input, RULES, Rule, Surroundings};

/// A change of the configuration that has yet to be made.
pub struct Change<'a> {
    pub before: &'a Doc,
    pub after: &'a Doc,
    pub writer: Writer,
    pub agents: &'a dyn Agents,
    pub surroundings: &'a Surroundings,
}

/// Who makes a change. That decides which findings refuse it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// A verb, the API or the console: every finding of a class that is refused.
    Native,
    /// A verb with `--force`: none. No agent is asked either.
    Forced,
    /// The restore of a configuration that has run before: only those of the essential rules, because a setting
    /// without effect must not delay a recovery.
    Restore,
    /// A compatible tool. It runs only the essential rules.
    Tool,
}

/// The findings that a change adds.
#[derive(Debug, Default)]
pub struct Review {
    pub refusals: Vec<Finding>,
    pub warnings: Vec<Finding>,
}

impl Review {
    /// The reasons not to make the change, if there are any.
    pub fn refusal(&self, separator: &str) -> Option<String> {
        let reasons = Vec::from_iter(self.refusals.iter().map(Finding::to_string));
        (!reasons.is_empty()).then(|| reasons.join(separator))
    }

    pub fn warning_texts(&self) -> Vec<String> {
        self.warnings.iter().map(Finding::to_string).collect()
    }

    /// A native change, of which nothing but the two CIBs is known.
    pub fn of(before: &Doc, after: &Doc, agents: &dyn Agents) -> Review {
        let surroundings = &Surroundings::default();
        Change { before, after, writer: Writer::Native, agents, surroundings }.review()
    }
}

impl Change<'_> {
    pub fn review(&self) -> Review {
        self.review_by(|rule| self.writer != Writer::Tool || rule.is_essential)
    }

    /// The review by some of the rules.
    pub fn review_by(&self, is_wanted: impl Fn(&Rule) -> bool) -> Review {
        let agents = if self.writer == Writer::Forced { &Unasked } else { self.agents };
        let answers = Rc::new(Answers::new(agents));
        let old =
            Input::with(self.before, Some(self.after), Rc::clone(&answers), self.surroundings);
        let new = Input::with(self.after, Some(self.before), answers, self.surroundings);

        let mut review = Review::default();
        if self.writer != Writer::Forced {
            review.refusals.extend(crate::takeover::abandoned(self.before, self.after));
        }
        if self.writer == Writer::Native {
            review.refusals.extend(super::storage::withdrawn(self.before, self.after));
        }

        let mut rules = Vec::from_iter(RULES.iter().filter(|rule| is_wanted(rule)));
        rules.sort_by_key(|rule| rule.is_slow);
        let mut seen = BTreeSet::new();
        for rule in rules {
            // The store has its own refusal of a violation of the schema, which cannot be forced.
            if rule.is_slow && (!review.refusals.is_empty() || !new.validated().is_valid()) {
                break;
            }

            for finding in added(rule, &old, &new) {
                if !seen.insert(finding.identity()) {
                    continue;
                }
                let is_refused = finding.class.is_refused() || rule.is_refusing;
                if is_refused && self.heeds(rule, &old) {
                    review.refusals.push(finding);
                } else {
                    review.warnings.push(finding);
                }
            }
        }

        super::drop_explained(&mut review.warnings, &review.refusals);
        review
    }

    /// Whether a rule can refuse the change.
    fn heeds(&self, rule: &Rule, old: &Input<'_>) -> bool {
        match self.writer {
            // A CIB that violates its schema was never scheduled, so its repair would seem to add all other errors.
            Writer::Native if rule.is_slow => old.validated().is_valid(),
            Writer::Native => true,
            Writer::Restore | Writer::Tool => rule.is_essential,
            Writer::Forced => false,
        }
    }
}

/// What a rule finds in `new`, but not in `old`. Usually it finds nothing, and `old` need not be read.
fn added(rule: &Rule, old: &Input<'_>, new: &Input<'_>) -> Vec<Finding> {
    let mut found = (rule.find)(new);
    if !found.is_empty() {
        let known = BTreeSet::from_iter((rule.find)(old).iter().map(Finding::identity));
        found.retain(|finding| !known.contains(&finding.identity()));
    }
    found
}
