//! Checks a configuration against the schema, and with the scheduler.

use std::collections::BTreeSet;
use std::sync::Arc;

use cib_model::Model;
use cib_schema::{Dropped, Step};
use cib_xml::Doc;
use crm_scheduler::{PlanFlags, Topic, schedule_model};

use crate::dates::Date;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Warning,
    /// The configuration is invalid.
    Error,
}

/// The results of all checks.
#[derive(Debug, Default)]
pub struct Verification {
    /// In the order in which they were found.
    pub problems: Vec<(Severity, String)>,
    /// Settings that are valid but have no effect.
    pub ineffective: Vec<String>,
    /// The reason why the checks were aborted.
    pub unusable: Option<String>,
    /// Whether fencing or startup fencing is disabled.
    pub assumes_unseen_nodes_down: bool,
}

impl Verification {
    pub fn of(mut doc: Doc) -> Verification {
        let mut found = Verification::default();
        let name = doc.root().name();
        if name != "cib" {
            found.unusable =
                Some(format!("Input is not a CIB (outermost element is {name} not cib)"));
            return found;
        }
        crate::input::complete(&mut doc);
        let invalid = cib_model::invalid_values(doc.root());
        let ineffective = cib_model::without_effect(doc.root(), None);
        found.ineffective = crate::messages::added(&invalid, ineffective);
        let violations = cib_schema::validate_strictly(&doc);
        found.problems.extend(violations.iter().map(|one| (Severity::Error, one.to_string())));
        if violations.is_empty() && found.upgrade(&mut doc) {
            found.schedule(doc);
        }
        found.problems.extend(invalid.into_iter().map(|text| (Severity::Error, text)));
        found
    }

    pub fn is_invalid(&self) -> bool {
        self.unusable.is_some() || self.problems.iter().any(|one| one.0 == Severity::Error)
    }

    /// All results as errors and warnings.
    pub fn into_messages(self) -> impl Iterator<Item = (Severity, String)> {
        let unusable = self.unusable.map(|text| (Severity::Error, text));
        let ineffective = self.ineffective.into_iter().map(|text| (Severity::Warning, text));
        self.problems.into_iter().chain(unusable).chain(ineffective)
    }

    /// Upgrades the configuration to the latest schema. Returns whether that succeeded.
    fn upgrade(&mut self, doc: &mut Doc) -> bool {
        let upgraded = cib_schema::upgrade_with_progress(doc, None, &mut |step| match step {
            Step::Dropped(Dropped::Resource(what)) => {
                self.problems.push((Severity::Error, format!("Ignoring {what}")));
            }
            Step::Dropped(Dropped::Unsupported(what)) => {
                self.ineffective.push(format!("Ignoring {what}"));
            }
            _ => {}
        });
        if upgraded.is_err() {
            self.unusable = Some(format!(
                "The cluster will NOT be able to use this configuration.\nPlease manually update the \
                 configuration to conform to the {} syntax.",
                cib_schema::LATEST
            ));
        }
        upgraded.is_ok()
    }

    /// Adds the scheduler's messages about the configuration.
    fn schedule(&mut self, doc: Doc) {
        let now = Date::now().time();
        let model = Arc::new(Model::from_doc(&Arc::new(doc), now));
        let fences = ["fencing-enabled", "startup-fencing"].iter().all(|o| model.options.flag(o));
        self.assumes_unseen_nodes_down = !fences;
        let mut plan = schedule_model(model, now, PlanFlags::default(), 0);
        plan.check_operations();
        let mut seen = BTreeSet::new();
        for problem in plan.problems() {
            if problem.topic == Topic::Configuration && seen.insert(problem.text.clone()) {
                let severity = if problem.error { Severity::Error } else { Severity::Warning };
                self.problems.push((severity, problem.text));
            }
        }
    }
}
