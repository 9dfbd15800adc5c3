//! Location, order and colocation constraints.

use std::collections::BTreeMap;

use anyhow::bail;
use cib_store::Operation;
use cib_xml::{Doc, Node, quoted};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::ErrorKind;
use crate::configure::resource::{find_constrained, is_promotable};
use crate::shared::edit::{self, free_id};

/// A constraint to be created.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum NewConstraint {
    /// A resource prefers or avoids a node.
    Location {
        /// The resource.
        resource: String,
        /// The node.
        node: String,
        /// A number, `INFINITY` or `-INFINITY`.
        score: String,
    },
    /// Orders the actions of two resources.
    Order {
        /// The resource to act on first.
        first: String,
        /// The resource to act on afterwards.
        then: String,
        /// `start`, `stop`, `promote` or `demote`.
        #[serde(default = "start")]
        first_action: String,
        /// The action on the second resource; by default the same as the first, or `start` after `promote` and
        /// `stop` after `demote` if the resource is not promotable.
        then_action: Option<String>,
        /// `Mandatory`, `Optional` or `Serialize`.
        #[serde(default = "mandatory")]
        strength: String,
        /// Whether the reverse order applies when stopping.
        #[serde(default = "yes")]
        symmetrical: bool,
    },
    /// Resources run together, or apart.
    Colocation {
        /// The dependent resource.
        resource: String,
        /// The resource to place it with.
        with: String,
        /// A number, `INFINITY` or `-INFINITY`.
        score: String,
        /// The role of the dependent resource, if it matters.
        role: Option<String>,
        /// The role of the primary resource, if it matters.
        with_role: Option<String>,
    },
}

fn start() -> String {
    "start".to_owned()
}

fn mandatory() -> String {
    "Mandatory".to_owned()
}

fn yes() -> bool {
    true
}

/// The id for a new constraint: `stem`, with a numeric suffix if that id is taken.
///
/// If a constraint with such an id has the same values for the attributes in `key`, its id is returned, so
/// that a repeated command is rejected instead of adding a duplicate.
pub fn default_id(cib: &Doc, stem: &str, key: &[(&str, Option<&str>)]) -> String {
    let is_derived = |id: &&str| {
        let number = id.strip_prefix(stem).and_then(|rest| rest.strip_prefix('-'));
        *id == stem || number.is_some_and(|number| number.parse::<u32>().is_ok())
    };
    let all = cib_model::section(cib.root(), "constraints").into_iter().flat_map(Node::children);
    let same = all.filter(|known| key.iter().all(|(name, value)| known.attr(name) == *value));
    let existing = same.filter_map(|known| known.attr("id")).find(is_derived);
    existing.map_or_else(|| free_id(cib, stem), str::to_owned)
}

/// Builds the operation that adds a constraint; `id` overrides its default id.
///
/// # Errors
/// If the id is taken.
pub fn create(cib: &Doc, new: &NewConstraint, id: Option<&str>) -> anyhow::Result<Operation> {
    let mut constraint = new.element(cib)?;
    if let Some(id) = id {
        constraint.set_attr(constraint.root_id(), "id", id);
    }
    let id = constraint.root().attr("id").unwrap_or_default();
    if cib.root().find_id(id).is_some() {
        return Err(ErrorKind::Exists.error(format!("'{id}' already exists")));
    }
    Ok(edit::create("constraints", &constraint))
}

/// Like [`create`], but changes the score or kind of a constraint that is otherwise the same.
///
/// # Errors
/// If the id is taken by another constraint, or nothing would change.
pub fn create_or_change(
    cib: &Doc,
    new: &NewConstraint,
    id: Option<&str>,
) -> anyhow::Result<Operation> {
    const STRENGTH: [&str; 3] = ["score", "kind", "symmetrical"];
    let element = new.element(cib)?;
    let wanted = element.root();

    let subject = |constraint: Node<'_>| -> BTreeMap<String, String> {
        let attributes =
            constraint.attrs().filter(|(name, _)| *name != "id" && !STRENGTH.contains(name));
        let is_default =
            |(name, value): &(&str, &str)| name.ends_with("-action") && *value == "start";
        attributes
            .filter(|pair| !is_default(pair))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    };
    let is_same = |known: &Node<'_>| {
        let is_meant =
            known.attr("id").is_some_and(|own| id.map_or(!own.starts_with("cli-"), |id| id == own));
        is_meant
            && known.name() == wanted.name()
            && known.children().next().is_none()
            && subject(*known) == subject(wanted)
    };
    let mut all =
        cib_model::section(cib.root(), "constraints").into_iter().flat_map(Node::children);
    let differs =
        |known: &Node<'_>| STRENGTH.iter().any(|name| known.attr(name) != wanted.attr(name));
    let Some(known) = all.find(is_same).filter(differs) else { return create(cib, new, id) };

    edit::change(cib, |doc| {
        for name in STRENGTH {
            match wanted.attr(name) {
                Some(value) => doc.set_attr(known.id(), name, value),
                None => _ = doc.remove_attr(known.id(), name),
            }
        }
        Ok(())
    })
}

/// Validates a score.
///
/// # Errors
/// If `score` is neither an integer nor `INFINITY`.
pub fn check_score(score: &str) -> anyhow::Result<()> {
    let word = score.trim_start_matches(['-', '+']);
    if word == "INFINITY" || word.parse::<u32>().is_ok() {
        return Ok(());
    }
    bail!("'{score}' is not a valid score; use an integer, INFINITY or -INFINITY")
}

/// The resources that a constraint names.
pub fn resources<'a>(constraint: Node<'a>) -> Vec<&'a str> {
    let named = ["rsc", "with-rsc", "first", "then"].map(|name| constraint.attr(name));
    let in_sets = constraint.descendants().filter(|node| node.name() == "resource_ref");
    named.into_iter().flatten().chain(in_sets.filter_map(|node| node.attr("id"))).collect()
}

/// The ids of the location constraints that name a node, directly or in a rule.
pub fn on_node<'a>(cib: &'a Doc, node: &str) -> Vec<&'a str> {
    let names = |part: Node<'_>| {
        let in_rule = part.attr("value").filter(|_| part.attr("attribute") == Some("#uname"));
        part.attr("node").or(in_rule).is_some_and(|name| name.eq_ignore_ascii_case(node))
    };
    let all = cib_model::section(cib.root(), "constraints").into_iter().flat_map(Node::children);
    all.filter(|one| one.descendants().any(names)).filter_map(|one| one.attr("id")).collect()
}

impl NewConstraint {
    /// Builds the constraint's element, with its [`default_id`].
    ///
    /// # Errors
    /// If a resource does not exist, or the score is invalid.
    pub fn element(&self, cib: &Doc) -> anyhow::Result<Doc> {
        let (kind, [one, other], mut attributes) = match self {
            NewConstraint::Location { resource, node, score } => {
                find_constrained(cib, resource)?;
                let attributes =
                    vec![("rsc", Some(&**resource)), ("node", Some(node)), ("score", Some(score))];
                ("location", [resource, node], attributes)
            }
            NewConstraint::Order {
                first,
                then,
                first_action,
                then_action,
                strength,
                symmetrical,
            } => {
                find_constrained(cib, first)?;
                let default_action =
                    default_then_action(first_action, find_constrained(cib, then)?);
                let attributes = vec![
                    ("first", Some(&**first)),
                    ("first-action", Some(first_action)),
                    ("then", Some(then)),
                    ("then-action", Some(then_action.as_deref().unwrap_or(default_action))),
                    ("kind", Some(strength)),
                    ("symmetrical", (!symmetrical).then_some("false")),
                ];
                ("order", [first, then], attributes)
            }
            NewConstraint::Colocation { resource, with, score, role, with_role } => {
                find_constrained(cib, resource)?;
                find_constrained(cib, with)?;
                let attributes = vec![
                    ("rsc", Some(&**resource)),
                    ("with-rsc", Some(with)),
                    ("score", Some(score)),
                    ("rsc-role", role.as_deref()),
                    ("with-rsc-role", with_role.as_deref()),
                ];
                ("colocation", [resource, with], attributes)
            }
        };
        // Constraints that differ only in their scores get the same id.
        let (score, key): (Vec<_>, Vec<_>) =
            attributes.iter().copied().partition(|(name, _)| *name == "score");
        score.iter().filter_map(|(_, score)| *score).try_for_each(check_score)?;
        let id = default_id(cib, &format!("{kind}-{one}-{other}"), &key);
        attributes.insert(0, ("id", Some(&id)));
        let set: Vec<_> =
            attributes.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        Ok(edit::element(&format!("rsc_{kind}"), &set))
    }
}

/// The same action as the first, or the corresponding one that the second resource has.
fn default_then_action<'a>(first_action: &'a str, then: Node<'_>) -> &'a str {
    match first_action {
        "promote" if !is_promotable(then) => "start",
        "demote" if !is_promotable(then) => "stop",
        same => same,
    }
}

/// Builds the operation that deletes a constraint and all references to it.
///
/// # Errors
/// If no constraint has this id.
pub fn delete(cib: &Doc, id: &str) -> anyhow::Result<Operation> {
    let xpath = format!("/cib/configuration/constraints/*[@id={}]", quoted(id));
    let Some(constraint) = cib.xpath_elements(&xpath)?.pop() else {
        return Err(edit::no_such(format!(
            "there is no constraint '{id}'; see 'systole constraint list'"
        )));
    };
    edit::change(cib, |doc| {
        crm_procedures::references::delete(doc, constraint);
        Ok(())
    })
}
