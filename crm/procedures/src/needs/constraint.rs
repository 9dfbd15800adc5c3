//! A constraint that a service needs, and whether a CIB has one with that meaning.

mod sets;

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{INFINITY, Role, parse_bool, parse_score, section};
use cib_xml::{Doc, Node};

use crate::edit;

#[derive(Clone, Debug)]
pub struct Constraint {
    pub id: String,
    /// Its entry in the text format, which `systole config add` takes.
    pub words: Vec<String>,
    /// What it ensures, as a clause.
    pub purpose: String,
    /// Whether a service without it is broken. The others are only protected where they exist, because a service
    /// that was written by hand, or by another release, can do without them.
    pub is_required: bool,
    /// The resource that it restricts, and the one that it refers to.
    resources: (String, Option<String>),
    meaning: Meaning,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Meaning {
    /// `None` is any role.
    With { roles: [Option<Role>; 2], score: i32 },
    /// The first action, and the one that follows it.
    After { actions: [String; 2], is_mandatory: bool, is_symmetrical: bool },
    /// A rule that bans nodes. Each test is an attribute, an operation and a value.
    Ban { role: Option<Role>, needs_all: bool, tests: BTreeSet<[String; 3]> },
    /// A location whose content is up to the operator.
    Any,
}

impl Constraint {
    /// The need for a constraint like this element. `None` unless it is a plain colocation or order, or a rule that
    /// bans nodes. Only one that the scheduler must obey is required.
    pub fn like(element: Node<'_>) -> Option<Constraint> {
        let id = element.attr("id")?;
        let (resource, other) = sides(element)?;
        let meaning = Meaning::of(element)?;

        let words = match (&meaning, other) {
            (Meaning::With { .. }, Some(other)) => {
                ["colocation", id, resource, "with", other].into()
            }
            (Meaning::After { .. }, Some(other)) => ["order", id, other, "then", resource].into(),
            _ => vec!["location", id, resource],
        };
        let mut words = Vec::from_iter(words.into_iter().map(str::to_owned));
        words.extend(options(element));
        words.extend(element.child("rule").map(rule_words).unwrap_or_default());

        Some(Constraint {
            id: id.to_owned(),
            words,
            purpose: meaning.describe(resource, other.unwrap_or_default()),
            is_required: meaning.is_mandatory(),
            resources: (resource.to_owned(), other.map(str::to_owned)),
            meaning,
        })
    }

    /// A location that the operator may adjust, but not delete. `settings` are the words after the resource.
    pub fn adjustable_location(
        id: &str,
        resource: &str,
        settings: &str,
        purpose: &str,
    ) -> Constraint {
        let words = ["location", id, resource].into_iter().chain(settings.split_whitespace());
        Constraint {
            id: id.to_owned(),
            words: words.map(str::to_owned).collect(),
            purpose: purpose.to_owned(),
            is_required: false,
            resources: (resource.to_owned(), None),
            meaning: Meaning::Any,
        }
    }

    /// The same, but only protected where it exists.
    #[must_use]
    pub fn optional(self) -> Constraint {
        Constraint { is_required: false, ..self }
    }

    /// Whether it keeps this resource on the node of another one.
    pub fn colocates(&self, resource: &str) -> bool {
        self.resources.0 == resource && matches!(self.meaning, Meaning::With { .. })
    }

    pub(super) fn element_in<'a>(&self, cib: &'a Doc) -> Option<Node<'a>> {
        section(cib.root(), "constraints")?.find_id(&self.id)
    }
}

/// The resource that a constraint restricts, and the one that it refers to.
fn sides(constraint: Node<'_>) -> Option<(&str, Option<&str>)> {
    match constraint.name() {
        "rsc_colocation" => Some((constraint.attr("rsc")?, Some(constraint.attr("with-rsc")?))),
        "rsc_order" => Some((constraint.attr("then")?, Some(constraint.attr("first")?))),
        "rsc_location" => Some((constraint.attr("rsc")?, None)),
        _ => None,
    }
}

/// The attributes that the text format writes as `NAME=VALUE`.
fn options(element: Node<'_>) -> impl Iterator<Item = String> {
    const POSITIONAL: [&str; 6] = ["id", "rsc", "with-rsc", "first", "then", "boolean-op"];
    let named = element.attrs().filter(|(name, _)| !POSITIONAL.contains(name));
    named.map(|(name, value)| format!("{name}={value}"))
}

fn rule_words(rule: Node<'_>) -> Vec<String> {
    let mut words = vec!["rule".to_owned()];
    words.extend(options(rule));
    for (number, test) in tests(rule).enumerate() {
        if number > 0 {
            words.push(rule.attr("boolean-op").unwrap_or("and").to_owned());
        }
        words.extend(test);
    }
    words
}

fn tests(rule: Node<'_>) -> impl Iterator<Item = [String; 3]> {
    let fields = |test: Node<'_>| {
        ["attribute", "operation", "value"].map(|name| test.attr(name).unwrap_or_default().into())
    };
    rule.children().map(fields)
}

/// `Started` restricts nothing.
fn role(text: Option<&str>) -> Option<Role> {
    text.and_then(Role::parse).filter(|role| *role != Role::Started)
}

fn flag(element: Node<'_>, name: &str) -> Option<bool> {
    element.attr(name).and_then(parse_bool)
}

/// `None` if an order, or one of its sets, has neither a kind nor a score.
fn is_mandatory(order: Node<'_>) -> Option<bool> {
    match order.attr("kind") {
        Some(kind) => Some(kind == "Mandatory"),
        None => order.attr("score").map(|score| parse_score(score) != Some(0)),
    }
}

impl Meaning {
    fn of(constraint: Node<'_>) -> Option<Meaning> {
        let score = constraint.attr("score").and_then(parse_score);
        match constraint.name() {
            "rsc_colocation" => {
                // With another attribute, the two resources need not share a node.
                if constraint.attr("node-attribute").is_some_and(|name| name != "#uname") {
                    return None;
                }
                let roles = ["rsc-role", "with-rsc-role"].map(|name| role(constraint.attr(name)));
                Some(Meaning::With { roles, score: score? })
            }
            "rsc_order" => {
                let first = constraint.attr("first-action").unwrap_or("start");
                let then = constraint.attr("then-action").unwrap_or(first);
                Some(Meaning::After {
                    actions: [first.into(), then.into()],
                    is_mandatory: is_mandatory(constraint).unwrap_or(true),
                    is_symmetrical: flag(constraint, "symmetrical").unwrap_or(true),
                })
            }
            _ => {
                let rule = constraint.child("rule")?;
                let is_plain = rule.children().all(|test| test.name() == "expression");
                if rule.attr("score").and_then(parse_score) != Some(-INFINITY) || !is_plain {
                    return None;
                }
                let tests = BTreeSet::from_iter(tests(rule));
                let needs_all = tests.len() < 2 || rule.attr("boolean-op") != Some("or");
                let role = role(rule.attr("role").or(constraint.attr("role")));
                Some(Meaning::Ban { role, needs_all, tests })
            }
        }
    }

    fn is_mandatory(&self) -> bool {
        match self {
            Meaning::With { score, .. } => score.abs() == INFINITY,
            Meaning::After { is_mandatory, .. } => *is_mandatory,
            Meaning::Ban { .. } => true,
            Meaning::Any => false,
        }
    }

    /// Whether it demands at least as much as `wanted`.
    fn implies(&self, wanted: &Meaning) -> bool {
        match (self, wanted) {
            (Meaning::With { roles, score }, Meaning::With { roles: wanted, score: least }) => {
                let has_role = wanted[1].is_none() || roles[1] == wanted[1];
                let is_strong = score.signum() == least.signum() && score.abs() >= least.abs();
                (roles[0].is_none() || roles[0] == wanted[0]) && has_role && is_strong
            }
            (
                Meaning::After { actions, is_mandatory, is_symmetrical },
                Meaning::After {
                    actions: wanted,
                    is_mandatory: must_hold,
                    is_symmetrical: must_reverse,
                },
            ) => actions == wanted && is_mandatory >= must_hold && is_symmetrical >= must_reverse,
            (
                Meaning::Ban { role, needs_all, tests },
                Meaning::Ban { role: wanted_role, needs_all: wanted_all, tests: wanted },
            ) => {
                // A rule bans more nodes if fewer tests must all pass, or if any of more tests may.
                let bans_more = match (needs_all, wanted_all) {
                    (true, true) => tests.is_subset(wanted),
                    (false, false) => tests.is_superset(wanted),
                    (false, true) => !tests.is_disjoint(wanted),
                    (true, false) => false,
                };
                (role.is_none() || role == wanted_role) && bans_more
            }
            _ => false,
        }
    }

    fn describe(&self, resource: &str, other: &str) -> String {
        match self {
            Meaning::With { score, .. } if *score < 0 => format!("{resource} avoids {other}"),
            Meaning::With { roles: [_, Some(Role::Promoted)], .. } => {
                format!("{resource} stays with the promoted {other}")
            }
            Meaning::With { .. } => format!("{resource} stays with {other}"),
            Meaning::After { actions: [first, then], .. } => {
                format!("{first} {other}, then {then} {resource}")
            }
            Meaning::Ban { .. } | Meaning::Any => format!("{resource} stays on its nodes"),
        }
    }
}

/// The constraints of a CIB, by the outermost resources that they name.
pub(super) struct Index<'a> {
    cib: &'a Doc,
    by_resource: BTreeMap<&'a str, Vec<Node<'a>>>,
}

impl<'a> Index<'a> {
    pub(super) fn of(cib: &'a Doc) -> Index<'a> {
        let mut by_resource: BTreeMap<&str, Vec<Node<'a>>> = BTreeMap::new();
        for constraint in section(cib.root(), "constraints").into_iter().flat_map(Node::children) {
            let restricted = sides(constraint).map(|(resource, _)| resource);
            for resource in restricted.into_iter().chain(set_members(constraint)) {
                by_resource.entry(edit::outermost(cib, resource)).or_default().push(constraint);
            }
        }
        Index { cib, by_resource }
    }

    /// Whether the resources of a constraint exist, and nothing has its meaning.
    pub(super) fn lacks(&self, wanted: &Constraint) -> bool {
        let (resource, other) = &wanted.resources;
        let exists = |id: &String| edit::resource(self.cib, id).is_some();
        exists(resource) && other.iter().all(exists) && !self.meets(wanted)
    }

    pub(super) fn meets(&self, wanted: &Constraint) -> bool {
        let top = edit::outermost(self.cib, &wanted.resources.0);
        let other = wanted.resources.1.as_deref().map(|id| edit::outermost(self.cib, id));
        // A group colocates and orders its members.
        if other == Some(top) {
            return true;
        }

        let mut candidates = self.by_resource.get(top).into_iter().flatten();
        candidates.any(|candidate| self.is_as_good(*candidate, wanted, other))
    }

    fn is_as_good(&self, candidate: Node<'a>, wanted: &Constraint, other: Option<&str>) -> bool {
        let top_of = |id: &'a str| edit::outermost(self.cib, id);
        match (sides(candidate), &wanted.meaning) {
            (Some(_), Meaning::Any) => candidate.attr("id") == Some(&wanted.id),
            (Some((_, named)), meaning) => {
                named.map(top_of) == other
                    && Meaning::of(candidate).is_some_and(|own| own.implies(meaning))
            }
            (None, meaning) => other.is_some_and(|other| {
                let resource = edit::outermost(self.cib, &wanted.resources.0);
                sets::demand(candidate, (resource, other), meaning, top_of)
            }),
        }
    }
}

fn set_members(constraint: Node<'_>) -> impl Iterator<Item = &str> {
    let references = constraint.children_named("resource_set").flat_map(Node::children);
    references.filter_map(|reference| reference.attr("id"))
}
