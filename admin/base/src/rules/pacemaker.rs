//! The rules that Pacemaker has too: the schema, the scheduler's messages, and settings that are ignored.

use std::sync::Arc;

use cib_model::Ignored;
use cib_schema::{Dropped, Step};
use cib_xml::Doc;
use crm_scheduler::{PlanFlags, Topic, schedule_model};
use crm_service::{Class, Code};

use super::{Finding, Input, impossible};

/// The result of validating a CIB, and of upgrading it to the latest schema.
pub(super) struct Validated {
    /// Upgraded if it is valid.
    pub(super) cib: Arc<Doc>,
    /// Why no cluster could use it at all.
    pub(super) unusable: Option<String>,
    violations: Vec<String>,
    /// What the upgrade has removed.
    dropped: Vec<Finding>,
}

impl Validated {
    pub(super) fn of(mut cib: Doc) -> Validated {
        let name = cib.root().name();
        if name != "cib" {
            let unusable =
                Some(format!("Input is not a CIB (outermost element is {name} not cib)"));
            return Validated {
                cib: Arc::new(cib),
                unusable,
                violations: Vec::new(),
                dropped: Vec::new(),
            };
        }

        crate::input::complete(&mut cib);
        let violations =
            Vec::from_iter(cib_schema::validate_strictly(&cib).iter().map(ToString::to_string));
        let mut dropped = Vec::new();
        let mut unusable = None;
        if violations.is_empty() && !upgrade(&mut cib, &mut dropped) {
            unusable = Some(format!(
                "The cluster will NOT be able to use this configuration.\nPlease manually update the \
                 configuration to conform to the {} syntax.",
                cib_schema::LATEST
            ));
        }
        Validated { cib: Arc::new(cib), unusable, violations, dropped }
    }

    pub(super) fn is_valid(&self) -> bool {
        self.unusable.is_none() && self.violations.is_empty()
    }
}

/// Returns whether the upgrade succeeded.
fn upgrade(cib: &mut Doc, dropped: &mut Vec<Finding>) -> bool {
    let result = cib_schema::upgrade_with_progress(cib, None, &mut |step| {
        let (class, what) = match step {
            Step::Dropped(Dropped::Resource(what)) => (Class::Invalid, what),
            Step::Dropped(Dropped::Unsupported(what)) => (Class::Ignored, what),
            _ => return,
        };
        dropped.push(Finding::new(class, format!("Ignoring {what}")));
    });
    result.is_ok()
}

pub(super) fn schema(input: &Input<'_>) -> Vec<Finding> {
    let Validated { unusable, violations, dropped, .. } = input.validated();
    let errors = violations.iter().chain(unusable).map(|text| Finding::new(Class::Invalid, text));
    errors.chain(dropped.iter().cloned()).collect()
}

/// The scheduler's messages about the configuration.
pub(super) fn scheduler(input: &Input<'_>) -> Vec<Finding> {
    let Some(model) = input.valid_model() else { return Vec::new() };
    let mut plan = schedule_model(Arc::clone(model), model.now, PlanFlags::default(), 0);
    plan.check_operations();

    let mut found = Vec::new();
    for problem in plan.problems() {
        found.push(match problem.topic {
            Topic::State => continue,
            Topic::NoFenceDevice => Finding::new(Class::Incomplete, problem.text),
            Topic::UnfencedNode => Finding::new(Class::Doubtful, problem.text).with_repair(
                "start the node, or see whether the cluster has quorum and a device for it",
            ),
            Topic::Configuration if problem.error => Finding::new(Class::Invalid, problem.text),
            Topic::Configuration | Topic::UnknownAction => {
                Finding::new(Class::Doubtful, problem.text)
            }
        });
    }
    found
}

fn ignored_because<'a>(
    input: &'a Input<'_>,
    is_wanted: impl Fn(Ignored) -> bool,
) -> impl Iterator<Item = &'a String> {
    input.ignored_settings().iter().filter(move |(_, why)| is_wanted(**why)).map(|(text, _)| text)
}

pub(super) fn invalid_values(input: &Input<'_>) -> Vec<Finding> {
    let texts = ignored_because(input, |why| matches!(why, Ignored::InvalidValue(_)));
    texts.map(|text| Finding::new(Class::Invalid, text)).collect()
}

pub(super) fn unsupported(input: &Input<'_>) -> Vec<Finding> {
    let texts = ignored_because(input, |why| why == Ignored::Unsupported);
    texts.map(|text| impossible(text).with_code(Code::ConfigurationError)).collect()
}

pub(super) fn ignored(input: &Input<'_>) -> Vec<Finding> {
    let texts = Vec::from_iter(ignored_because(input, |why| why == Ignored::Idle));
    if texts.is_empty() {
        return Vec::new();
    }

    let pairs = cib_model::ignored_pairs(input.cib.root());
    let finding = |text: &String| {
        Finding::new(Class::Ignored, text).about_pair(pairs.get(text).map(String::as_str))
    };
    texts.into_iter().map(finding).collect()
}
