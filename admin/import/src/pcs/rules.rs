//! Rules in pcs commands. The condition syntax is nearly that of Systole's text format.

use admin_ops::syntax::entry;
use anyhow::ensure;
use cib_xml::{Node, NodeId};

use crate::state::ImportState;
use crate::words::{COMPARISONS, Dialect, TYPES, Words, split};

/// Adds the rule that all remaining words describe.
pub(super) fn read(
    found: &mut ImportState,
    parent: NodeId,
    id: &str,
    words: &mut Words<'_>,
) -> anyhow::Result<NodeId> {
    let words = match words.take_while(|_| true)[..] {
        // Since pcs 0.11.8, the rule may be one argument.
        [whole] => split(whole, Dialect::Plain)?,
        ref all => all.iter().map(|word| (*word).to_owned()).collect(),
    };
    ensure!(!words.is_empty(), "the rule has no condition");
    let parsed = entry::condition(&translated(&words))?;
    let rule = found.define(parent, "rule", id)?;
    copy(found, rule, unwrapped(parsed.root()));
    Ok(rule)
}

/// Translates to the parenthesized tokens that [`entry::condition`] expects. In pcs, a type is a separate
/// token, and `and` does not bind more tightly than `or`.
fn translated(words: &[String]) -> Vec<String> {
    let tokens = words.iter().flat_map(|word| word.split_inclusive(['(', ')'])).flat_map(|part| {
        let at = part.strip_suffix(['(', ')']).map_or(part.len(), str::len);
        [&part[..at], &part[at..]].into_iter().filter(|token| !token.is_empty())
    });
    let mut out = vec!["(".to_owned()];
    // For each open parenthesis: where its content begins, and the last operator in it.
    let mut open = vec![(1, None)];
    for token in tokens {
        match (token, out.last_mut(), open.last_mut()) {
            ("(", ..) => open.push((out.len() + 1, None)),
            (")", ..) => _ = open.pop(),
            ("and" | "or", _, Some((begin, last))) => {
                let previous = last.replace(token);
                if previous.is_some_and(|previous| previous != token) {
                    out.insert(*begin, "(".to_owned());
                    out.push(")".to_owned());
                }
            }
            (_, Some(how), _) if TYPES.contains(&token) && COMPARISONS.contains(&how.as_str()) => {
                *how = format!("{how}:{token}");
                continue;
            }
            _ => {}
        }
        out.push(token.to_owned());
    }
    out.push(")".to_owned());
    out
}

/// Strips wrapper rules that contain only a single nested rule.
fn unwrapped(mut rule: Node<'_>) -> Node<'_> {
    while let Some(inner) = rule.child("rule").filter(|_| rule.children().count() == 1) {
        rule = inner;
    }
    rule
}

/// Copies attributes and children, assigning ids to the children.
fn copy(found: &mut ImportState, to: NodeId, from: Node<'_>) {
    from.attrs().for_each(|(name, value)| found.doc.set_attr(to, name, value));
    for child in from.children().map(unwrapped) {
        let only = child
            .children()
            .next()
            .filter(|_| child.name() == "rule" && child.children().count() == 1);
        let child = only.unwrap_or(child);
        let new = found.part(to, child.name());
        if child.name() == "rule" {
            // Schemas before 3.9 require a score here, although it has no effect.
            found.set(new, &[("score", "0")]);
        }
        copy(found, new, child);
    }
}
