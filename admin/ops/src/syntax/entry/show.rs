//! Formats an element as tokens. Anything inexpressible is omitted; the caller detects that.

use cib_xml::Node;

use super::rule;
use super::shape::{List, Pairs, Positional, Syntax};

/// One line for the element and one per part. `members` are its child resources.
pub(super) fn lines(
    shape: &'static Syntax,
    element: Node<'_>,
    members: &[String],
) -> Vec<Vec<String>> {
    let mut lines = Vec::new();
    add(shape, element, members, &mut lines);
    lines
}

fn add(
    shape: &'static Syntax,
    element: Node<'_>,
    members: &[String],
    lines: &mut Vec<Vec<String>>,
) {
    let mut line = vec![shape.word.to_owned()];
    let mut by_name: Vec<&str> = shape.named.to_vec();
    let mut first = shape.first.iter().peekable();
    while let Some(next) = first.next() {
        let word = match next {
            Positional::Agent => agent(element),
            Positional::Attribute(name) => element.attr(name).map(str::to_owned),
            Positional::Filler(filler) => {
                let follows = matches!(first.peek(), Some(Positional::Attribute(name)) if element.attr(name).is_some());
                follows.then(|| (*filler).to_owned())
            }
        };
        // After a missing positional value, the rest would be ambiguous, so write them by name.
        let Some(word) = word else {
            by_name.extend(first.filter_map(|first| match first {
                Positional::Attribute(name) => Some(*name),
                _ => None,
            }));
            break;
        };
        line.push(word);
    }
    line.extend(listed(shape, element, members));
    let attributes = by_name.iter().filter_map(|name| Some((name, element.attr(name)?)));
    line.extend(attributes.map(|(name, value)| format!("{name}={value}")));
    let own = match shape.pairs {
        Pairs::None => None,
        Pairs::Own => Some(element),
        // Further blocks, and blocks with a rule, are parts.
        Pairs::In(block) => element.child(block).filter(|block| block.child("rule").is_none()),
    };
    line.extend(own.into_iter().flat_map(pairs));
    // A pure wrapper element is implied by its children.
    let is_holder = line.len() == 1 && shape.element == "network";
    if !is_holder || element.children().next().is_none() {
        lines.push(line);
    }
    for part in shape.parts {
        let holder = part.within.map_or(Some(element), |name| element.child(name));
        let found = holder.into_iter().flat_map(|holder| holder.children_named(part.element));
        let found = found.filter(|found| own.is_none_or(|own| own.id() != found.id()));
        let implied = |found: &Node<'_>| {
            part.implied.is_none_or(|(name, value)| found.attr(name) == Some(value))
        };
        found.filter(implied).for_each(|found| add(part, found, &[], lines));
    }
}

/// The tokens that belong to no attribute.
fn listed(shape: &Syntax, element: Node<'_>, members: &[String]) -> Vec<String> {
    let all = |name: &'static str, attribute: &'static str| {
        let found = element.children_named(name).filter_map(move |child| child.attr(attribute));
        found.map(str::to_owned).collect()
    };
    match shape.list {
        List::None => Vec::new(),
        List::References(name) => all(name, "id"),
        List::Names(name) => all(name, "name"),
        List::Expression => rule::words(element),
        List::Members => members.to_vec(),
    }
}

fn pairs(block: Node<'_>) -> Vec<String> {
    let pairs = block.children_named("nvpair");
    let pairs = pairs.filter_map(|pair| Some((pair.attr("name")?, pair.attr("value")?)));
    pairs.map(|(name, value)| format!("{name}={value}")).collect()
}

/// The name of a resource's agent, or `@TEMPLATE`.
pub fn agent(element: Node<'_>) -> Option<String> {
    if let Some(template) = element.attr("template") {
        return Some(format!("@{template}"));
    }
    let (class, name) = (element.attr("class")?, element.attr("type")?);
    Some(match element.attr("provider") {
        Some(provider) => format!("{class}:{provider}:{name}"),
        None => format!("{class}:{name}"),
    })
}
