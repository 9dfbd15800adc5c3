//! Location, order and colocation constraints.

use anyhow::bail;
use cib_store::Operation;
use cib_xml::{Doc, Node, quoted};

use crate::ErrorKind;
use crate::edit::{self, free_id};
use crate::resource::find;

/// An order constraint between two resources.
#[derive(Clone, Copy, Debug)]
pub struct Order<'a> {
    /// The resource to act on first.
    pub first: &'a str,
    /// `start`, `stop`, `promote` or `demote`.
    pub first_action: &'a str,
    /// The resource to act on afterwards.
    pub then: &'a str,
    /// The action of `then`.
    pub then_action: &'a str,
    /// `Mandatory`, `Optional` or `Serialize`.
    pub kind: &'a str,
    /// Whether the reverse order applies when stopping.
    pub symmetrical: bool,
}

/// A colocation constraint.
#[derive(Clone, Copy, Debug)]
pub struct Colocation<'a> {
    /// The dependent resource.
    pub rsc: &'a str,
    /// Role of `rsc`, if restricted.
    pub role: Option<&'a str>,
    /// The resource to place it with.
    pub with_rsc: &'a str,
    /// Role of `with_rsc`, if restricted.
    pub with_role: Option<&'a str>,
    /// A number, `INFINITY` or `-INFINITY`.
    pub score: &'a str,
}

fn element(name: &str, attributes: &[(&str, &str)]) -> Doc {
    let mut doc = Doc::new(name);
    let root = doc.root_id();
    for (name, value) in attributes {
        doc.set_attr(root, name, value);
    }
    doc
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
pub fn create(cib: &Doc, mut constraint: Doc, id: Option<&str>) -> anyhow::Result<Operation> {
    if let Some(id) = id {
        constraint.set_attr(constraint.root_id(), "id", id);
    }
    let id = constraint.root().attr("id").unwrap_or_default();
    if cib.root().find_id(id).is_some() {
        return Err(ErrorKind::Exists.error(format!("'{id}' already exists")));
    }
    Ok(edit::create("constraints", &constraint))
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

/// Builds a location constraint.
///
/// # Errors
/// If there is no such resource, or the score is invalid.
pub fn location(cib: &Doc, rsc: &str, node: &str, score: &str) -> anyhow::Result<Doc> {
    find(cib, rsc)?;
    check_score(score)?;
    let key = [("rsc", Some(rsc)), ("node", Some(node))];
    let id = default_id(cib, &format!("location-{rsc}-{node}"), &key);
    let attributes = [("id", id.as_str()), ("rsc", rsc), ("node", node), ("score", score)];
    Ok(element("rsc_location", &attributes))
}

/// Builds an order constraint.
///
/// # Errors
/// If either resource does not exist.
pub fn order(cib: &Doc, order: &Order<'_>) -> anyhow::Result<Doc> {
    find(cib, order.first)?;
    find(cib, order.then)?;
    let key = [
        ("first", Some(order.first)),
        ("first-action", Some(order.first_action)),
        ("then", Some(order.then)),
        ("then-action", Some(order.then_action)),
        ("kind", Some(order.kind)),
        ("symmetrical", (!order.symmetrical).then_some("false")),
    ];
    let id = default_id(cib, &format!("order-{}-{}", order.first, order.then), &key);
    let mut attributes = vec![("id", id.as_str())];
    attributes.extend(key.into_iter().filter_map(|(name, value)| Some((name, value?))));
    Ok(element("rsc_order", &attributes))
}

/// Builds a colocation constraint.
///
/// # Errors
/// If either resource does not exist, or the score is invalid.
pub fn colocation(cib: &Doc, colocation: &Colocation<'_>) -> anyhow::Result<Doc> {
    find(cib, colocation.rsc)?;
    find(cib, colocation.with_rsc)?;
    check_score(colocation.score)?;
    let key = [
        ("rsc", Some(colocation.rsc)),
        ("with-rsc", Some(colocation.with_rsc)),
        ("rsc-role", colocation.role),
        ("with-rsc-role", colocation.with_role),
    ];
    let stem = format!("colocation-{}-{}", colocation.rsc, colocation.with_rsc);
    let id = default_id(cib, &stem, &key);
    let mut attributes = vec![
        ("id", id.as_str()),
        ("rsc", colocation.rsc),
        ("with-rsc", colocation.with_rsc),
        ("score", colocation.score),
    ];
    attributes.extend(colocation.role.map(|role| ("rsc-role", role)));
    attributes.extend(colocation.with_role.map(|role| ("with-rsc-role", role)));
    Ok(element("rsc_colocation", &attributes))
}

/// Builds the operation that deletes a constraint.
///
/// # Errors
/// If no constraint has this id.
pub fn delete(cib: &Doc, id: &str) -> anyhow::Result<Operation> {
    let xpath = format!("/cib/configuration/constraints/*[@id={}]", quoted(id));
    edit::delete(cib, &xpath, &format!("constraint '{id}'; see 'systole constraint list'"))
}
