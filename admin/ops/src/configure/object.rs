//! Configuration objects by kind and id: resources, constraints, tags, alerts and so on.

use anyhow::Context;
use cib_model::container::{self, Engine};
use cib_store::Operation;
use cib_xml::{Doc, Node, NodeId};

use crate::configure::resource;
use crate::shared::edit::{change, difference, unknown};
use crate::syntax::entry;
use crate::syntax::text::{self, Object};

/// The objects of these kinds; all objects if `kinds` is empty.
pub fn list(cib: &Doc, kinds: &[&str]) -> Vec<Object> {
    let is_wanted = |kind: &str| kinds.is_empty() || kinds.contains(&kind);
    text::objects(cib).into_iter().filter(|object| is_wanted(&object.kind)).collect()
}

/// Builds the operation that adds an object.
///
/// # Errors
/// If the description is invalid or the id is taken.
pub fn create(cib: &Doc, kind: &str, words: &[String]) -> anyhow::Result<Operation> {
    let words: Vec<String> =
        std::iter::once(kind.to_owned()).chain(words.iter().cloned()).collect();
    Ok(difference(cib, &text::with_entry(cib, &words)?))
}

/// Finds an object's element.
///
/// # Errors
/// If the object does not exist; the error lists the existing ones.
pub fn find<'a>(cib: &'a Doc, kind: &str, id: &str) -> anyhow::Result<Node<'a>> {
    let (section, element) =
        entry::place(kind).with_context(|| format!("unknown object type '{kind}'"))?;
    let all = || {
        let section = cib_model::section(cib.root(), section);
        let all = section.into_iter().flat_map(|section| section.descendants());
        all.filter(|node| node.name() == element)
    };
    let name = |node: &Node<'a>| node.attr("uname").or(node.attr("id"));
    if let Some(found) = all().find(|node| name(node) == Some(id)) {
        return Ok(found);
    }
    let names: Vec<&str> = all().filter_map(|node| name(&node)).collect();
    Err(unknown(kind, id, &names))
}

/// The section of an element.
fn section_of(element: Node<'_>) -> String {
    let up = std::iter::successors(Some(element), |node| node.parent());
    let section = up.take_while(|node| node.name() != "configuration").last();
    section.map_or_else(String::new, |section| section.name().to_owned())
}

fn edited(
    cib: &Doc,
    object: Node<'_>,
    words: &[String],
    how: fn(&mut Doc, NodeId, Node<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<Operation> {
    change(cib, |doc| entry::change(doc, &section_of(object), object.id(), words, how))
}

/// Builds the operation that updates an object from tokens. An empty value removes a setting.
///
/// # Errors
/// If a token is invalid.
pub fn update(cib: &Doc, object: Node<'_>, words: &[String]) -> anyhow::Result<Operation> {
    if object.name() == "bundle" {
        return edited(cib, object, &with_keywords(object, words), entry::update);
    }
    edited(cib, object, words, entry::update)
}

/// Lets a bundle take leading `NAME=VALUE` tokens as a primitive does: each gets the keyword of its part.
fn with_keywords(bundle: Node<'_>, words: &[String]) -> Vec<String> {
    const OF_RUNTIME: [&str; 6] =
        ["image", "network", "options", "replicas", "replicas-per-host", "run-command"];
    let runtime = Engine::of_bundle(bundle).map_or(Engine::Podman, |(engine, _)| engine).name();

    let (leading, rest) =
        words.split_at(words.iter().take_while(|word| word.contains('=')).count());
    let keyword_of = |word: &String| match word.split('=').next().unwrap_or_default() {
        name if OF_RUNTIME.contains(&name) => Some(runtime),
        name if container::is_bundle_parameter(name) || name == container::STOP_TIMEOUT => {
            Some("params")
        }
        _ => None,
    };

    let mut all = Vec::new();
    for keyword in [None, Some("params"), Some(runtime)] {
        let own: Vec<String> =
            leading.iter().filter(|word| keyword_of(word) == keyword).cloned().collect();
        if own.is_empty() {
            continue;
        }
        all.extend(keyword.map(str::to_owned));
        all.extend(own);
    }
    all.extend_from_slice(rest);
    all
}

/// Like [`update`], but an operation with a different interval is added as a new one.
///
/// # Errors
/// If a token is invalid.
pub fn add(cib: &Doc, object: Node<'_>, words: &[String]) -> anyhow::Result<Operation> {
    edited(cib, object, words, entry::add)
}

/// Builds the operation that removes parts of an object, such as an operation or a recipient.
///
/// # Errors
/// If there is no such part.
pub fn remove(cib: &Doc, object: Node<'_>, words: &[String]) -> anyhow::Result<Operation> {
    edited(cib, object, words, entry::remove)
}

/// Builds the operation that deletes an object and all references to it.
///
/// # Errors
/// If the object does not exist.
pub fn delete(cib: &Doc, kind: &str, id: &str) -> anyhow::Result<Operation> {
    let found = find(cib, kind, id)?;
    if section_of(found) == "resources" && kind != "template" {
        return resource::delete(cib, id);
    }
    change(cib, |doc| {
        crm_procedures::references::delete(doc, found.id());
        Ok(())
    })
}
