//! What the service of a workload needs from the configuration.
//!
//! Each workload states its [`Needs`] once, as a function of the CIB. Creation writes them, every native write asks
//! for each [`Breach`], and the health reports what is [`unmet`].
//!
//! Invariants:
//! - a need is about meaning, not spelling: a constraint with another id, or on the enclosing group, meets it;
//! - a change is only blamed for what it breaks, so a damaged service can be repaired or deleted step by step.

mod constraint;

use std::collections::BTreeMap;

use cib_xml::Doc;
use common_text::{CommandLine, command};
use crm_service::{Class, Code, Command, Finding, Remedy};

pub use self::constraint::Constraint;
use self::constraint::Index;
use crate::edit;

/// The needs of one database, volume or application.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    /// Such as `database`.
    pub noun: &'static str,
    pub name: String,
    /// The resources that only work together. The first one stands for the service.
    pub parts: Vec<String>,
    pub constraints: Vec<Constraint>,
    pub settings: Vec<Setting>,
    /// The addresses that must be on the node on which the first part is promoted.
    pub primary_addresses: Vec<String>,
    /// The right way to get rid of a constraint, as a clause.
    pub how_to_change: String,
    /// The right way to get rid of the parts, as a clause.
    pub how_to_delete: String,
}

/// A value that no general command may change.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Such as `data_dir`. It identifies the setting among those of the service.
    pub name: String,
    pub value: String,
    /// What the value has to be, if the CIB tells.
    pub expected: Option<Expected>,
    /// What a change would cause, and the right way to make it.
    pub how_to_change: String,
}

#[derive(Clone, Debug)]
pub struct Expected {
    pub value: String,
    pub remedy: Remedy,
}

impl Setting {
    fn is_wrong(&self) -> bool {
        self.expected.as_ref().is_some_and(|expected| expected.value != self.value)
    }

    /// Whether the change from `self` to `new` breaks something. A return to the expected value never does.
    fn is_broken_by(&self, new: &Setting) -> bool {
        new.value != self.value && (new.expected.is_none() || new.is_wrong())
    }
}

/// What a CIB lacks of a service's needs.
pub struct Unmet<'a> {
    pub needs: &'a Needs,
    pub constraints: Vec<&'a Constraint>,
    pub settings: Vec<&'a Setting>,
}

/// For each of these services, the required constraints that the CIB lacks, and the wrong settings.
pub fn unmet<'a>(all: &'a [Needs], cib: &Doc) -> Vec<Unmet<'a>> {
    if all.is_empty() {
        return Vec::new();
    }

    let index = Index::of(cib);
    let is_lacking = |constraint: &&Constraint| constraint.is_required && index.lacks(constraint);
    let unmet = |needs: &'a Needs| Unmet {
        needs,
        constraints: needs.constraints.iter().filter(is_lacking).collect(),
        settings: needs.settings.iter().filter(|setting| setting.is_wrong()).collect(),
    };
    all.iter().map(unmet).collect()
}

impl Unmet<'_> {
    /// The commands that add the missing constraints; `None` if there are none.
    pub fn remedy(&self, cib: &Doc) -> Option<Remedy> {
        let mut commands = Vec::new();
        for constraint in &self.constraints {
            // What has its id now means something else, and may contradict it.
            if constraint.element_in(cib).is_some() {
                commands.push(command!("systole constraint delete {}", constraint.id));
            }
            let lead = ["systole", "config", "add"].map(str::to_owned);
            commands.push(CommandLine::new(lead.iter().chain(&constraint.words)));
        }

        let mut commands = commands.into_iter().map(Command::from);
        let first = Remedy::run("run", commands.next()?);
        Some(commands.fold(first, |remedy, command| remedy.then(", and", command)))
    }

    /// One finding for all constraints, because one edit usually removes them together, and one for each setting.
    pub fn findings(&self, cib: &Doc) -> Vec<Finding> {
        let title = self.needs.title();
        let mut found = Vec::new();

        if let Some(remedy) = self.remedy(cib) {
            let what = format!("{title} lacks {}", described(&self.constraints));
            let finding = Finding::new(Class::Unsafe, what).with_code(Code::ConstraintMissing);
            found.push(finding.with_remedy(remedy));
        }
        for Setting { name, value, expected, .. } in &self.settings {
            let Some(expected) = expected else { continue };
            let what = format!("{title} needs {} as {name}, but has {value}", expected.value);
            let finding = Finding::new(Class::Unsafe, what).with_code(Code::SettingChanged);
            found.push(finding.with_remedy(expected.remedy.clone()));
        }
        found.into_iter().map(|finding| finding.of(self.needs.subject())).collect()
    }
}

impl Needs {
    pub fn title(&self) -> String {
        format!("the {} {}", self.noun, self.name)
    }

    /// The resource that its problems are about.
    pub fn subject(&self) -> &str {
        self.parts.first().unwrap_or(&self.name)
    }

    fn breach(&self, what: String, way: &str) -> Finding {
        Finding::new(Class::Impossible, what).with_repair(way).of(self.subject())
    }
}

/// What the change from `before` to `after` breaks. Deleting a service as a whole breaks nothing.
pub(crate) fn breaches(
    needs_of: impl Fn(&Doc) -> Vec<Needs>,
    before: &Doc,
    after: &Doc,
) -> Vec<Breach> {
    let former = needs_of(before);
    if former.is_empty() {
        return Vec::new();
    }

    let present = needs_of(after);
    let present = BTreeMap::from_iter(present.iter().map(|one| ((one.noun, &one.name), one)));
    let old_index = Index::of(before);
    let new_index = Index::of(after);

    let mut found = Vec::new();
    for needs in &former {
        let mut findings = Vec::from_iter(partial_deletion(needs, before, after));
        if let Some(new) = present.get(&(needs.noun, &needs.name)) {
            findings.extend(lost_constraints(needs, &old_index, &new_index));
            findings.extend(changed_settings(needs, new));
        } else {
            findings.extend(disguise(needs, after));
        }

        let breach = |finding| Breach { noun: needs.noun, name: needs.name.clone(), finding };
        found.extend(findings.into_iter().map(breach));
    }
    found
}

/// A need that a change breaks, with the service that has it.
pub struct Breach {
    pub noun: &'static str,
    pub name: String,
    pub finding: Finding,
}

fn partial_deletion(needs: &Needs, before: &Doc, after: &Doc) -> Option<Finding> {
    let former = needs.parts.iter().filter(|part| edit::resource(before, part).is_some());
    let (kept, deleted): (Vec<&str>, Vec<&str>) =
        former.map(String::as_str).partition(|part| edit::resource(after, part).is_some());
    if kept.is_empty() || deleted.is_empty() {
        return None;
    }

    let what = format!("{} cannot work without {}", needs.title(), deleted.join(" and "));
    Some(needs.breach(what, &needs.how_to_delete))
}

/// The resources of a service stay, but would no longer be recognized as that service, and so lose all protection.
fn disguise(needs: &Needs, after: &Doc) -> Option<Finding> {
    edit::resource(after, needs.parts.first()?)?;
    let what = format!("{} would no longer be part of {}", needs.subject(), needs.title());
    Some(needs.breach(what, &needs.how_to_change))
}

fn lost_constraints(needs: &Needs, before: &Index<'_>, after: &Index<'_>) -> Option<Finding> {
    let is_lost = |constraint: &&Constraint| before.meets(constraint) && after.lacks(constraint);
    let lost = Vec::from_iter(needs.constraints.iter().filter(is_lost));
    if lost.is_empty() {
        return None;
    }

    let what = format!("{} would lose {}", needs.title(), described(&lost));
    Some(needs.breach(what, &needs.how_to_change))
}

fn changed_settings(old: &Needs, new: &Needs) -> Vec<Finding> {
    let mut found = Vec::new();
    for setting in &old.settings {
        let Some(changed) = new.settings.iter().find(|other| other.name == setting.name) else {
            continue;
        };
        if setting.is_broken_by(changed) {
            let Setting { name, value, how_to_change, .. } = changed;
            let what =
                format!("{name} of {} would change from {} to {value}", old.title(), setting.value);
            found.push(old.breach(what, how_to_change));
        }
    }
    found
}

/// Such as `the constraint c (a runs only with b)`.
fn described(constraints: &[&Constraint]) -> String {
    let noun = if constraints.len() == 1 { "the constraint" } else { "the constraints" };
    let each = constraints.iter().map(|one| format!("{} ({})", one.id, one.purpose));
    format!("{noun} {}", Vec::from_iter(each).join(", "))
}
