//! Configuration changes in readable form.

use std::collections::BTreeMap;

use cib_model::{HIDDEN, is_secret_name};
use cib_xml::{Doc, Node};

/// The changes of a patchset, one per line.
pub fn words(patch: &Doc) -> Vec<String> {
    patch.root().children_named("change").filter_map(line).collect()
}

/// The [`details`] of a recorded change; `None` if it was too large to be recorded.
pub fn of_record(change: &crm_history::Change) -> Option<Vec<String>> {
    let doc = |xml: &Option<String>| xml.as_deref().and_then(|xml| Doc::parse(xml).ok());
    let reverse = doc(&change.reverse).unwrap_or_else(|| Doc::new("diff"));
    doc(&change.patch).map(|patch| details(&patch, &reverse))
}

/// Like [`words`], with the content of added and removed elements, and old values. `reverse` is the inverse
/// patchset.
pub fn details(patch: &Doc, reverse: &Doc) -> Vec<String> {
    let (former, removed) = (former(reverse), removed(reverse));
    let mut lines = Vec::new();
    for change in patch.root().children_named("change") {
        let path = change.attr("path").unwrap_or_default();
        match change.attr("operation") {
            Some("modify") => lines.extend(modified(change, former.get(path).copied())),
            Some("create") => {
                lines.extend(line(change));
                change.children().for_each(|element| content(element, 1, &mut lines));
            }
            Some("delete") => {
                lines.extend(line(change));
                if let Some(&element) = removed.get(path) {
                    content(element, 1, &mut lines);
                }
            }
            _ => lines.extend(line(change)),
        }
    }
    lines
}

/// A patchset's changes of one kind, reversed so that the first change per path wins when collected into a
/// map.
fn changes_of<'a>(patch: &'a Doc, operation: &str) -> impl Iterator<Item = Node<'a>> + use<'a> {
    let all = patch.root().children_named("change");
    let all: Vec<Node<'a>> = all.filter(|c| c.attr("operation") == Some(operation)).collect();
    all.into_iter().rev()
}

/// The elements that the patchset modifies, in their resulting state, by path.
fn former(reverse: &Doc) -> BTreeMap<&str, Node<'_>> {
    changes_of(reverse, "modify")
        .filter_map(|c| Some((c.attr("path")?, c.child("change-result")?.children().next()?)))
        .collect()
}

/// The elements that the patchset creates, by path.
fn removed(reverse: &Doc) -> BTreeMap<String, Node<'_>> {
    let created = changes_of(reverse, "create").filter_map(|change| {
        let element = change.children().next()?;
        let id = element.attr("id").map(|id| format!("[@id='{id}']")).unwrap_or_default();
        Some((format!("{}/{}{id}", change.attr("path")?, element.name()), element))
    });
    created.collect()
}

fn short(path: &str) -> &str {
    path.strip_prefix("/cib/configuration/").unwrap_or(path)
}

/// Describes one change; `None` if there is nothing to report.
fn line(change: Node<'_>) -> Option<String> {
    let path = short(change.attr("path").unwrap_or_default());
    Some(match change.attr("operation")? {
        "create" => format!("+ {} in {path}", describe(change.children().next()?)),
        "delete" => format!("- {path}"),
        "move" => format!("~ {path}: moved"),
        "modify" => modified(change, None)?,
        _ => return None,
    })
}

fn modified(change: Node<'_>, former: Option<Node<'_>>) -> Option<String> {
    let path = short(change.attr("path").unwrap_or_default());
    let list = change.child("change-list")?;
    let result = change.child("change-result").and_then(|r| r.children().next());
    let name = result.and_then(|r| r.attr("name"));
    let shown = |value| if name.is_some_and(is_secret_name) { HIDDEN } else { value };
    let attrs: Vec<String> = list
        .children_named("change-attr")
        .filter_map(|a| {
            let attr = a.attr("name")?;
            let was = former.map(|f| match f.attr(attr) {
                Some(value) => format!(" (was {})", shown(value)),
                None => " (was not set)".to_owned(),
            });
            let was = was.unwrap_or_default();
            Some(match a.attr("value") {
                Some(value) => format!("{attr}={}{was}", shown(value)),
                None => format!("no {attr}{was}"),
            })
        })
        .collect();
    let about = name.map(|n| format!(" ({n})")).unwrap_or_default();
    Some(format!("~ {path}{about}: {}", attrs.join(", ")))
}

fn describe(element: Node<'_>) -> String {
    let attr = |name: &str| element.attr(name);
    match (attr("name"), attr("value"), attr("id")) {
        (Some(name), Some(_), _) if is_secret_name(name) => format!("{name}={HIDDEN}"),
        (Some(name), Some(value), _) => format!("{name}={value}"),
        (_, _, Some(id)) => format!("{} {id}", element.name()),
        _ => element.name().to_owned(),
    }
}

/// An element's attributes and children, indented.
fn content(element: Node<'_>, depth: usize, lines: &mut Vec<String>) {
    let indent = "  ".repeat(depth);
    let own = element.attrs().filter(|(name, _)| *name != "id");
    let attrs: Vec<String> = own.map(|(name, value)| format!("{name}={value}")).collect();
    if depth == 1 && !attrs.is_empty() && element.name() != "nvpair" {
        lines.push(format!("{indent}{}", attrs.join(" ")));
    }
    for child in element.children() {
        if child.name() == "nvpair" {
            lines.push(format!("{indent}{}", describe(child)));
            continue;
        }
        let attrs = child.attrs().filter(|(name, _)| *name != "id");
        let attrs: String = attrs.map(|(name, value)| format!(" {name}={value}")).collect();
        let id = child.attr("id").unwrap_or_default();
        lines.push(format!("{indent}{} {id}{attrs}", child.name()));
        content(child, depth + 1, lines);
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::patch::{self, Positions};

    use super::*;

    const OLD: &str = "<cib><configuration><resources><primitive id=\"a\" type=\"x\">\
        <instance_attributes id=\"i\"><nvpair id=\"n\" name=\"ip\" value=\"1\"/>\
        </instance_attributes></primitive></resources></configuration></cib>";

    fn told(from: &str, to: &str) -> Vec<String> {
        let (old, new) = (Doc::parse(OLD).unwrap(), Doc::parse(&OLD.replace(from, to)).unwrap());
        let patch = patch::make(&old, &new, Positions::Ignore).unwrap();
        details(&patch, &patch::make(&new, &old, Positions::Ignore).unwrap())
    }

    #[test]
    fn details_show_old_values_and_removed_elements() {
        let at = "resources/primitive[@id='a']/instance_attributes[@id='i']/nvpair[@id='n']";
        let value = told("value=\"1\"", "value=\"2\"");
        assert_eq!(value, [format!("~ {at} (ip): value=2 (was 1)")]);
        let gone = told(&OLD[31..OLD.len() - 34], "");
        let expected =
            ["- resources/primitive[@id='a']", "  type=x", "  instance_attributes i", "    ip=1"];
        assert_eq!(gone, expected);
    }

    #[test]
    fn secrets_are_not_shown() {
        let pair = "<nvpair id=\"n\" name=\"ip\" value=\"1\"/>";
        let told = told(pair, "<nvpair id=\"m\" name=\"passwd\" value=\"s3cret\"/>").concat();
        assert!(told.contains("passwd=****") && !told.contains("s3cret"), "{told}");
    }
}
