//! Helpers to build changes of the CIB.

use anyhow::{anyhow, bail};
use cib_model::{HIDDEN, is_secret_name};
use cib_store::{Operation, StoreError, Target};
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node, NodeId, Style};
use cli_tools::checks::hint;
use crm_api::exit;

use crate::change::after;

pub use cli_tools::checks::KINDS;

/// How many of the existing names an error lists.
const NAMES_MAX: usize = 30;

/// An error for something that does not exist, with the exit status that says so.
pub fn no_such(reason: impl Into<String>) -> anyhow::Error {
    refusal(exit::NOSUCH, reason)
}

/// An error for a name that nothing has; `known` are those that there are.
pub fn unknown(what: &str, name: &str, known: &[&str]) -> anyhow::Error {
    let hint = hint(name, known.iter().copied());
    let remedy = match known {
        _ if !hint.is_empty() => hint,
        [] => "; there is none yet".to_owned(),
        known if known.len() > NAMES_MAX => {
            let more = known.len() - NAMES_MAX;
            format!("; there are {} and {more} more", known[..NAMES_MAX].join(", "))
        }
        known => format!("; there are {}", known.join(", ")),
    };
    no_such(format!("{what} '{name}' does not exist{remedy}"))
}

/// An error with its exit status.
pub fn refusal(code: i32, reason: impl Into<String>) -> anyhow::Error {
    crm_ipc::Error::Failed { code, reason: reason.into() }.into()
}

/// What a store says about a change that is not possible, with its exit status.
pub fn refused(error: StoreError) -> anyhow::Error {
    refusal(error.exit_code(), error.to_string())
}

/// The operation that makes the changes of `edit` to a CIB, whatever its version is by then.
///
/// # Errors
/// Those of `edit`.
pub fn change(
    cib: &Doc,
    edit: impl FnOnce(&mut Doc) -> anyhow::Result<()>,
) -> anyhow::Result<Operation> {
    let mut after = cib.clone();
    edit(&mut after)?;
    Ok(difference(cib, &after))
}

/// The operation that leads from `before` to `after`, whatever the version is by then.
pub fn difference(before: &Doc, after: &Doc) -> Operation {
    let Some(mut patchset) = patch::make(before, after, Positions::Ignore) else {
        return Operation::Transaction(Vec::new());
    };
    if let Some(version) = patchset.root().child("version").map(Node::id) {
        patchset.detach(version);
    }
    Operation::Patch { xml: patchset.root().to_xml(Style::Compact) }
}

/// Several changes as a single one, each planned with those before it made.
///
/// # Errors
/// If one of them is not possible.
pub fn each<T>(
    cib: &Doc,
    items: &[T],
    plan: impl Fn(&Doc, &T) -> anyhow::Result<Operation>,
) -> anyhow::Result<Operation> {
    let (mut cib, mut steps) = (cib.clone(), Vec::new());
    for item in items {
        let operation = plan(&cib, item)?;
        cib = after(&cib, &operation).map_err(refused)?;
        match operation {
            Operation::Transaction(more) => steps.extend(more),
            one => steps.push(one),
        }
    }
    Ok(Operation::Transaction(steps))
}

/// Adding `element` to a section; refused if its id is taken.
pub fn create(section: &str, element: &Doc) -> Operation {
    let target = Target::Section(section.to_owned());
    Operation::Create { target, xml: element.root().to_xml(Style::Compact) }
}

/// Removing what the expression finds.
///
/// # Errors
/// If that is nothing: there is no `what`.
pub fn delete(cib: &Doc, xpath: &str, what: &str) -> anyhow::Result<Operation> {
    let found = cib.xpath(xpath).map_err(|e| anyhow!("{e}"))?;
    if found.is_empty() {
        return Err(no_such(format!("there is no {what}")));
    }
    Ok(Operation::DeleteAll { xpath: xpath.to_owned() })
}

/// Merging `element` into a section, as an operation.
pub fn merge(section: &str, element: &Doc) -> Operation {
    Operation::Modify {
        target: Target::Section(section.to_owned()),
        xml: element.root().to_xml(Style::Compact),
        allow_create: true,
        score: false,
    }
}

/// A name and a value, written `name=value`.
///
/// # Errors
/// If it is not written like that.
pub fn pair(text: &str) -> anyhow::Result<(&str, &str)> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name, value)),
        _ => bail!("'{text}' is not of the form NAME=VALUE"),
    }
}

/// Adds a block of name-value pairs under `parent`, ids made from `prefix`.
///
/// # Errors
/// If one of them is not a `name=value` pair.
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
    let element = doc.append_element(parent, block);
    doc.set_attr(element, "id", &format!("{prefix}-{block}"));
    fill(doc, element, pairs)
}

/// Adds name-value pairs to a block, ids made from its own.
///
/// # Errors
/// If one of them is not a `name=value` pair.
pub fn fill(doc: &mut Doc, block: NodeId, pairs: &[String]) -> anyhow::Result<()> {
    let set = doc.node(block).attr("id").unwrap_or_default().to_owned();
    for text in pairs {
        let (name, value) = pair(text)?;
        let nvpair = doc.append_element(block, "nvpair");
        doc.set_attr(nvpair, "id", &xml_id(&format!("{set}-{name}")));
        doc.set_attr(nvpair, "name", name);
        doc.set_attr(nvpair, "value", value);
    }
    Ok(())
}

/// `text` with what an XML id cannot hold replaced.
pub fn xml_id(text: &str) -> String {
    text.chars().map(|c| if c.is_alphanumeric() || "-_.".contains(c) { c } else { '.' }).collect()
}

/// An id that nothing in the CIB has, made from `stem`.
pub fn free_id(cib: &Doc, stem: &str) -> String {
    let mut names = std::iter::once(stem.to_owned()).chain((2..).map(|n| format!("{stem}-{n}")));
    // There is always another number.
    names.find(|name| cib.root().find_id(name).is_none()).unwrap_or_default()
}

/// The name-value pairs of all blocks called `block` under `parent`.
pub fn pairs_of(parent: Node<'_>, block: &str) -> Vec<(String, String)> {
    let pairs = parent.children_named(block).flat_map(|b| b.children_named("nvpair"));
    pairs.filter_map(|p| Some((p.attr("name")?.to_owned(), p.attr("value")?.to_owned()))).collect()
}

/// As [`pairs_of`], without the values of secrets.
pub fn shown_pairs_of(parent: Node<'_>, block: &str) -> Vec<(String, String)> {
    let mut pairs = pairs_of(parent, block);
    for (_, value) in pairs.iter_mut().filter(|(name, _)| is_secret_name(name)) {
        HIDDEN.clone_into(value);
    }
    pairs
}
