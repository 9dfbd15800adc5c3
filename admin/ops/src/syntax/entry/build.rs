//! Builds an element from tokens. Nested elements have no ids yet: see [`super::ids`].

use admin_base::rules::hint;
use anyhow::{bail, ensure};
use cib_xml::{Doc, NodeId};

use super::shape::{List, Pairs, Positional, Syntax};
use super::{intervals, rule};
use crate::shared::agents;

/// An element under construction.
struct OpenElement {
    shape: &'static Syntax,
    node: NodeId,
    /// Number of positional tokens read.
    first: usize,
    /// Whether an unnamed token can still be positional.
    takes_first: bool,
    /// Tokens of the rule expression.
    expression: Vec<String>,
}

impl OpenElement {
    fn new(shape: &'static Syntax, node: NodeId) -> OpenElement {
        OpenElement { shape, node, first: 0, takes_first: true, expression: Vec::new() }
    }

    /// Whether the next token is the id, which may be any word.
    fn expects_id(&self) -> bool {
        self.first == 0 && self.shape.first.first() == Some(&Positional::Attribute("id"))
    }
}

/// Builds the element that the tokens describe, and lists its child resources.
pub(super) fn build(
    shape: &'static Syntax,
    words: &[String],
) -> anyhow::Result<(Doc, Vec<String>)> {
    let (mut doc, members) = parts(shape, words, true)?;
    let root = doc.root_id();
    intervals::set_missing_intervals(&mut doc, root);
    sort(&mut doc, root, shape);
    Ok((doc, members))
}

/// Builds a partial element with only what the tokens specify; positional tokens are optional.
pub(super) fn parts(
    shape: &'static Syntax,
    words: &[String],
    has_first: bool,
) -> anyhow::Result<(Doc, Vec<String>)> {
    let mut doc = Doc::new(shape.element);
    let mut members = Vec::new();
    let mut top = OpenElement::new(shape, doc.root_id());
    if !has_first {
        // The id cannot be changed.
        top.first = usize::from(shape.first.first() == Some(&Positional::Attribute("id")));
        top.takes_first = false;
    }
    let mut open = vec![top];
    for word in words {
        // A part belongs to the innermost element that accepts it.
        let is_id = open.last().is_some_and(OpenElement::expects_id);
        let part = open.iter().enumerate().rev().filter(|_| !is_id);
        let part = part.filter_map(|(level, at)| Some((level, at.shape.part(word)?))).next();
        if let Some((level, part)) = part {
            close(&mut doc, open.drain(level + 1..))?;
            let node = begin(&mut doc, open[level].node, part);
            open.push(OpenElement::new(part, node));
        } else if let Some(at) = open.last_mut() {
            take(&mut doc, at, word, &mut members)?;
        }
    }
    close(&mut doc, open.drain(..))?;
    Ok((doc, members))
}

/// Sorts an element's parts into table order, regardless of token order.
fn sort(doc: &mut Doc, element: NodeId, shape: &Syntax) {
    let rank = |name: &str| {
        let mut parts = shape.parts.iter();
        parts
            .position(|part| part.within.unwrap_or(part.element) == name)
            .map_or(0, |rank| rank + 1)
    };
    let children = doc.node(element).children().map(|child| (rank(child.name()), child.id()));
    let mut children: Vec<(usize, NodeId)> = children.collect();
    children.sort_by_key(|(rank, _)| *rank);
    for (_, child) in children {
        doc.detach(child);
        doc.attach(element, child, None);
    }
}

/// Closes completed elements.
fn close(doc: &mut Doc, open: impl Iterator<Item = OpenElement>) -> anyhow::Result<()> {
    for at in open {
        if at.shape.list == List::Expression {
            rule::parse(doc, at.node, &at.expression)?;
        }
        if at.shape.element == "op" {
            ensure!(at.first > 0, "'op' must be followed by an action, such as monitor");
        }
    }
    Ok(())
}

/// Adds the element of a part.
fn begin(doc: &mut Doc, parent: NodeId, part: &Syntax) -> NodeId {
    let parent = part.within.map_or(parent, |name| child(doc, parent, name));
    // A bundle's network element may already have been created for its ports.
    let is_single = part.element == "network";
    let there = doc.node(parent).child(part.element).filter(|_| is_single).map(|node| node.id());
    let node = there.unwrap_or_else(|| doc.append_element(parent, part.element));
    if let Some((name, value)) = part.implied {
        doc.set_attr(node, name, value);
    }
    node
}

fn child(doc: &mut Doc, parent: NodeId, name: &str) -> NodeId {
    let there = doc.node(parent).child(name).map(|node| node.id());
    there.unwrap_or_else(|| doc.append_element(parent, name))
}

/// Adds a token to its element.
fn take(
    doc: &mut Doc,
    at: &mut OpenElement,
    word: &str,
    members: &mut Vec<String>,
) -> anyhow::Result<()> {
    if at.shape.list == List::Expression {
        at.expression.push(word.to_owned());
        return Ok(());
    }
    // Filler words are optional.
    if let Some(Positional::Filler(filler)) = at.shape.first.get(at.first)
        && at.takes_first
    {
        at.first += 1;
        if word == *filler {
            return Ok(());
        }
    }
    let pair = word.split_once('=').filter(|(name, _)| !name.is_empty());
    let first = at.shape.first.get(at.first).filter(|_| at.takes_first);
    match (first, pair) {
        (Some(Positional::Agent), _) => {
            set_agent(doc, at.node, word)?;
            at.first += 1;
        }
        (_, Some((name, value))) if at.shape.has(name, at.first) => {
            doc.set_attr(at.node, name, value)
        }
        // A misspelled option would otherwise be passed to the agent as an unknown parameter.
        (_, Some((name, _))) if at.shape.element == "op" && !similar(at.shape, name).is_empty() => {
            bail!("{}", unknown(at.shape, name))
        }
        (_, Some((name, value))) => {
            let set = match at.shape.pairs {
                Pairs::Own => at.node,
                Pairs::In(block) => child(doc, at.node, block),
                Pairs::None => bail!("{}", unknown(at.shape, name)),
            };
            let nvpair = doc.append_element(set, "nvpair");
            doc.set_attr(nvpair, "name", name);
            doc.set_attr(nvpair, "value", value);
        }
        (Some(Positional::Attribute(name)), None) => {
            doc.set_attr(at.node, name, word);
            at.first += 1;
        }
        _ => match at.shape.list {
            List::Members => members.push(word.to_owned()),
            List::References(element) | List::Names(element) => {
                let attribute = if matches!(at.shape.list, List::Names(_)) { "name" } else { "id" };
                let reference = doc.append_element(at.node, element);
                doc.set_attr(reference, attribute, word);
            }
            _ if at.shape.pairs != Pairs::None => bail!("'{word}' is not of the form NAME=VALUE"),
            _ => bail!("'{word}' is not expected after '{}'", at.shape.word),
        },
    }
    Ok(())
}

fn similar(shape: &Syntax, name: &str) -> String {
    hint(name, shape.named.iter().copied())
}

fn unknown(shape: &Syntax, name: &str) -> String {
    let remedy = match similar(shape, name) {
        hint if hint.is_empty() && matches!(shape.word, "clone" | "group") => {
            "; for a parameter, name the resource inside, and for a meta-attribute, put 'meta' first".to_owned()
        }
        hint if hint.is_empty() => format!("; valid options: {}", shape.named.join(", ")),
        hint => hint,
    };
    format!("'{}' has no option '{name}'{remedy}", shape.word)
}

/// Sets class, provider and type, or the template reference.
fn set_agent(doc: &mut Doc, node: NodeId, word: &str) -> anyhow::Result<()> {
    if let Some(template) = word.strip_prefix('@') {
        doc.set_attr(node, "template", template);
        return Ok(());
    }
    let agent = agents::named(word)?;
    doc.set_attr(node, "class", &agent.class);
    if let Some(provider) = &agent.provider {
        doc.set_attr(node, "provider", provider);
    }
    doc.set_attr(node, "type", &agent.name);
    Ok(())
}
