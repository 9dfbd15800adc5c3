//! Helpers for building CIB changes.

use admin_base::rules::hint;
use anyhow::{anyhow, bail};
use cib_model::{is_secret_name, redaction};
use cib_store::{Operation, StoreError, Target};
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node, NodeId, Style};

use crate::ErrorKind;

pub use admin_base::rules::KINDS;
pub use crm_procedures::edit::{NOTHING, after, all, free_id, xml_id};

/// Maximum number of existing names listed in an error.
const NAMES_MAX: usize = 30;

/// A not-found error, with the matching exit status.
pub fn no_such(reason: impl Into<String>) -> anyhow::Error {
    ErrorKind::NotFound.error(reason)
}

/// An error for an unknown name; `known` lists the existing names.
pub fn unknown(what: &str, name: &str, known: &[&str]) -> anyhow::Error {
    let hint = hint(name, known.iter().copied());
    let remedy = match known {
        _ if !hint.is_empty() => hint,
        [] => "; none are defined".to_owned(),
        known if known.len() > NAMES_MAX => {
            let more = known.len() - NAMES_MAX;
            format!("; available: {} and {more} more", known[..NAMES_MAX].join(", "))
        }
        known => format!("; available: {}", known.join(", ")),
    };
    no_such(format!("{what} '{name}' does not exist{remedy}"))
}

/// An error with an exit status that has no [`ErrorKind`], or that another program has chosen.
pub fn refusal(code: i32, reason: impl Into<String>) -> anyhow::Error {
    crm_ipc::Error::Failed { code, reason: reason.into() }.into()
}

/// Converts a store error, keeping its exit status.
pub fn refused(error: StoreError) -> anyhow::Error {
    refusal(error.exit_code(), error.to_string())
}

/// Builds a version-independent operation from the changes that `edit` makes to a CIB.
///
/// # Errors
/// Any error from `edit`.
pub fn change(
    cib: &Doc,
    edit: impl FnOnce(&mut Doc) -> anyhow::Result<()>,
) -> anyhow::Result<Operation> {
    let mut after = cib.clone();
    edit(&mut after)?;
    Ok(difference(cib, &after))
}

/// A version-independent operation that turns `before` into `after`.
pub fn difference(before: &Doc, after: &Doc) -> Operation {
    let Some(mut patchset) = patch::make(before, after, Positions::Ignore) else {
        return NOTHING;
    };
    if let Some(version) = patchset.root().child("version").map(Node::id) {
        patchset.detach(version);
    }
    Operation::Patch { xml: patchset.root().to_xml(Style::Compact) }
}

/// Combines several changes into one; each is planned on the result of the previous ones.
///
/// # Errors
/// If any change is invalid.
pub fn each<T>(
    cib: &Doc,
    items: &[T],
    plan: impl Fn(&Doc, &T) -> anyhow::Result<Operation>,
) -> anyhow::Result<Operation> {
    let (mut cib, mut steps) = (cib.clone(), Vec::new());
    for item in items {
        let operation = plan(&cib, item)?;
        cib = after(&cib, &operation).map_err(refused)?;
        steps.push(operation);
    }
    Ok(all(steps))
}

/// An operation that adds `element` to a section; it fails if the id is taken.
pub fn create(section: &str, element: &Doc) -> Operation {
    let target = Target::Section(section.to_owned());
    Operation::Create { target, xml: element.root().to_xml(Style::Compact) }
}

/// An operation that deletes the matches of `xpath`.
///
/// # Errors
/// If nothing matches; `what` names the missing object.
pub fn delete(cib: &Doc, xpath: &str, what: &str) -> anyhow::Result<Operation> {
    let found = cib.xpath(xpath).map_err(|e| anyhow!("{e}"))?;
    if found.is_empty() {
        return Err(no_such(format!("there is no {what}")));
    }
    Ok(Operation::DeleteAll { xpath: xpath.to_owned() })
}

/// An operation that merges `element` into a section.
pub fn merge(section: &str, element: &Doc) -> Operation {
    Operation::Modify {
        target: Target::Section(section.to_owned()),
        xml: element.root().to_xml(Style::Compact),
        allow_create: true,
        score: false,
    }
}

/// A new element with these attributes.
pub(crate) fn element(name: &str, attributes: &[(&str, &str)]) -> Doc {
    let mut doc = Doc::new(name);
    attributes.iter().for_each(|(name, value)| doc.set_attr(doc.root_id(), name, value));
    doc
}

/// Adds an element with these attributes.
pub(crate) fn append(
    doc: &mut Doc,
    parent: NodeId,
    name: &str,
    attributes: &[(&str, &str)],
) -> NodeId {
    let element = doc.append_element(parent, name);
    attributes.iter().for_each(|(name, value)| doc.set_attr(element, name, value));
    element
}

/// Parses `name=value`.
///
/// # Errors
/// If `text` does not have that form.
pub fn pair(text: &str) -> anyhow::Result<(&str, &str)> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name, value)),
        _ => bail!("'{text}' is not of the form NAME=VALUE"),
    }
}

/// Adds a block of name-value pairs under `parent`, with ids derived from `prefix`.
///
/// # Errors
/// If an item is not a `name=value` pair.
pub fn add_pairs(
    doc: &mut Doc,
    parent: NodeId,
    block: &str,
    prefix: &str,
    pairs: &[String],
) -> anyhow::Result<()> {
    if pairs.is_empty() {
        return Ok(());
    }
    let element = append(doc, parent, block, &[("id", &format!("{prefix}-{block}"))]);
    fill(doc, element, pairs)
}

/// Adds name-value pairs to a block, with ids derived from the block's.
///
/// # Errors
/// If an item is not a `name=value` pair.
pub fn fill(doc: &mut Doc, block: NodeId, pairs: &[String]) -> anyhow::Result<()> {
    let set = doc.node(block).attr("id").unwrap_or_default().to_owned();
    for text in pairs {
        let (name, value) = pair(text)?;
        let id = xml_id(&format!("{set}-{name}"));
        append(doc, block, "nvpair", &[("id", &id), ("name", name), ("value", value)]);
    }
    Ok(())
}

/// The name-value pairs of all blocks called `block` under `parent`.
pub fn pairs_of(parent: Node<'_>, block: &str) -> Vec<(String, String)> {
    let pairs = parent.children_named(block).flat_map(|b| b.children_named("nvpair"));
    pairs.filter_map(|p| Some((p.attr("name")?.to_owned(), p.attr("value")?.to_owned()))).collect()
}

/// As [`pairs_of`], without the values of secrets.
pub fn shown_pairs_of(parent: Node<'_>, block: &str) -> Vec<(String, String)> {
    redacted(pairs_of(parent, block))
}

/// Names and values, without the secrets in them.
pub fn redacted<T: FromIterator<(String, String)>>(
    pairs: impl IntoIterator<Item = (String, String)>,
) -> T {
    let shown = |(name, value): (String, String)| {
        let value = redaction::value(&name, &value);
        (name, value)
    };
    pairs.into_iter().map(shown).collect()
}

/// The CIB with the values of all secrets masked.
pub fn without_secrets(mut cib: Doc) -> Doc {
    redaction::document(&mut cib, &is_secret_name);
    cib
}
