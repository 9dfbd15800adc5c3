//! The text of an element on its own, for descriptions of changes. It need not parse back.

use cib_xml::Node;

use super::shape::{self, Pairs, Syntax};
use super::show;
use crate::shared::edit::KINDS;

/// The tokens of an entry; `None` if the element is not one.
pub(crate) fn of_entry(section: &str, element: Node<'_>) -> Option<Vec<String>> {
    let members = element.children().filter(|child| KINDS.contains(&child.name()));
    let members: Vec<String> =
        members.filter_map(|child| child.attr("id")).map(str::to_owned).collect();
    Some(show::lines(&shape::of(section, element.name())?.shape, element, &members).concat())
}

/// The syntax of the elements with this name anywhere inside an entry.
fn parts(syntax: &'static Syntax, name: &str) -> Vec<&'static Syntax> {
    let own = syntax.parts.iter().copied().filter(|part| part.element == name);
    own.chain(syntax.parts.iter().flat_map(|part| parts(part, name))).collect()
}

/// The keyword for an element inside an entry; `None` if the syntax only has the element's content.
pub(crate) fn keyword<'a>(section: &str, entry: &str, name: &'a str) -> Option<&'a str> {
    let Some(kind) = shape::of(section, entry) else { return Some(name) };
    match parts(&kind.shape, name)[..] {
        _ if matches!(kind.shape.pairs, Pairs::In(block) if block == name) => None,
        [] if kind.shape.parts.iter().any(|part| part.within == Some(name)) => None,
        [part, ..] if part.implied.is_none() => Some(part.word),
        _ => Some(name),
    }
}

/// The tokens of an element inside an entry. Without a syntax, these are its name and attributes.
pub(crate) fn of_part(section: &str, entry: &str, element: Node<'_>) -> Vec<String> {
    let name = element.name();
    if let ("nvpair", Some(name)) = (name, element.attr("name")) {
        return vec![format!("{name}={}", element.attr("value").unwrap_or_default())];
    }
    let inside = element.children().flat_map(|child| of_part(section, entry, child));
    if keyword(section, entry, name).is_none() && element.children().next().is_some() {
        return inside.collect();
    }
    let mut known = shape::of(section, entry).into_iter().flat_map(|kind| parts(&kind.shape, name));
    match known
        .find(|part| part.implied.is_none_or(|(key, value)| element.attr(key) == Some(value)))
    {
        Some(part) => show::lines(part, element, &[]).concat(),
        None => {
            let head = [Some(name), element.attr("id")].into_iter().flatten().map(str::to_owned);
            let attrs = element.attrs().filter(|(key, _)| *key != "id");
            head.chain(attrs.map(|(key, value)| format!("{key}={value}"))).chain(inside).collect()
        }
    }
}
