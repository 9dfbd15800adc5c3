//! Constraints and fencing levels in the syntax of crm.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use cib_model::parse_bool;
use cib_xml::{Node, NodeId};

use super::prefixes::label;
use super::rules::{self, score};
use crate::state::{ImportState, resources_of};
use crate::words::{Words, is_pair, one_of, shown};

fn ensure_known(found: &ImportState, constraint: NodeId) -> anyhow::Result<()> {
    resources_of(found.doc.node(constraint)).try_for_each(|id| found.ensure_known(id))
}

/// `location ID RESOURCE|/PATTERN/|{ SETS } [OPTIONS] SCORE: NODE`, or with rules in place of the node
pub(super) fn location(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let (id, subject) = (words.take("the id")?, words.take("the resource")?);
    let members = if subject == "{" { words.take_while(|word| word != "}") } else { Vec::new() };
    ensure!(subject != "{" || words.accept("}"), "'}}' is missing");
    let mut options = words.pairs()?;
    options.extend(words.prefixed("$role=").map(|role| format!("role={role}")));
    let add = |found: &mut ImportState, id: &str| {
        let new = found.entry("constraints", "rsc_location", id)?;
        match subject.strip_prefix('/').and_then(|pattern| pattern.strip_suffix('/')) {
            Some(pattern) => found.set(new, &[("rsc-pattern", pattern)]),
            None if subject == "{" => sets(found, new, &members, "role")?,
            None => found.set(new, &[("rsc", subject)]),
        }
        found.set_written(new, &options)?;
        ensure_known(found, new).map(|()| new)
    };
    if let Some(points) = label(words) {
        let new = add(found, id)?;
        found.set(new, &[("node", words.take("the node")?), ("score", &score(points)?)]);
        return found.set_written(new, &words.pairs()?);
    }
    let mut count = 0;
    // Since Pacemaker 3, a constraint may have only one rule. One constraint per rule is equivalent.
    while words.accept("rule") {
        count += 1;
        let new =
            add(found, &if count == 1 { id.to_owned() } else { format!("{id}-part-{count}") })?;
        rules::read(found, words, new)?;
    }
    words.end()?;
    ensure!(count > 0, "the constraint has neither 'SCORE: NODE' nor a rule");
    Ok(())
}

/// `colocation ID SCORE: RESOURCES [node-attribute=NAME]`
pub(super) fn colocation(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let new = found.entry("constraints", "rsc_colocation", words.take("the id")?)?;
    let points = score(label(words).context("'SCORE:' is missing")?)?;
    resources(found, words, new, &["rsc", "with-rsc"], "role")?;
    found.set(new, &[("score", &points)]);
    Ok(())
}

/// `order ID [KIND:|SCORE:] RESOURCES [symmetrical=BOOLEAN]`
pub(super) fn order(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let new = found.entry("constraints", "rsc_order", words.take("the id")?)?;
    if let Some(word) = label(words) {
        let kind = match one_of(word, &["Mandatory", "Optional", "Serialize"]) {
            Some(kind) => kind,
            None if score(word)? == "0" => "Optional",
            None => "Mandatory",
        };
        found.set(new, &[("kind", kind)]);
    }
    resources(found, words, new, &["first", "then"], "action")
}

/// `rsc_ticket ID TICKET: RESOURCES [loss-policy=POLICY]`
pub(super) fn ticket(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let new = found.entry("constraints", "rsc_ticket", words.take("the id")?)?;
    found.set(new, &[("ticket", label(words).context("'TICKET:' is missing")?)]);
    resources(found, words, new, &["rsc"], "role")
}

/// Reads a constraint's resources and options. Exactly `names.len()` plain resources become these attributes;
/// anything else becomes sets. `suffix` names the qualifier after a resource's colon.
fn resources(
    found: &mut ImportState,
    words: &mut Words<'_>,
    constraint: NodeId,
    names: &[&str],
    suffix: &str,
) -> anyhow::Result<()> {
    let is_option = |word: &&str| is_pair(word) && !is_flag(word);
    let (options, members): (Vec<&str>, Vec<&str>) =
        words.take_while(|_| true).into_iter().partition(is_option);
    if members.len() == names.len() && !members.iter().any(|word| word.contains(['(', '[', '='])) {
        for (name, word) in names.iter().zip(members) {
            let (id, qualifier) = qualified(word, suffix);
            found.set(constraint, &[(name, id), (&format!("{name}-{suffix}"), &qualifier)]);
        }
    } else {
        sets(found, constraint, &members, suffix)?;
    }
    found.set_written(constraint, &options.into_iter().map(str::to_owned).collect::<Vec<_>>())?;
    ensure_known(found, constraint)
}

fn is_flag(word: &str) -> bool {
    word.starts_with("sequential=") || word.starts_with("require-all=")
}

/// A resource, and its role or action; empty if there is none.
fn qualified<'a>(word: &'a str, suffix: &str) -> (&'a str, String) {
    let (id, qualifier) = word.split_once(':').unwrap_or((word, ""));
    (id, if suffix == "action" { qualifier.to_ascii_lowercase() } else { qualifier.to_owned() })
}

/// `a b ( c d ) [ e f ] g:promote`. Resources in parentheses are not sequential; in square brackets, only one
/// is required. A new set also begins where the role or action changes.
fn sets(
    found: &mut ImportState,
    constraint: NodeId,
    words: &[&str],
    suffix: &str,
) -> anyhow::Result<()> {
    let tokens = words.iter().flat_map(|word| {
        let (open, rest) = word.split_at(usize::from(word.starts_with(['(', '['])));
        let (name, close) = rest.split_at(rest.len() - usize::from(rest.ends_with([')', ']'])));
        [open, name, close].into_iter().filter(|token| !token.is_empty())
    });
    let (mut current, mut count) = (None::<(NodeId, String)>, 0);
    let (mut closer, mut sequential, mut require_all) = (None, true, true);
    for token in tokens {
        match token {
            "(" | "[" if closer.is_none() => {
                closer = Some(if token == "(" { ")" } else { "]" });
                (current, sequential, require_all) = (None, false, require_all && token == "(");
            }
            _ if closer == Some(token) && current.is_some() => {
                (current, closer, sequential, require_all) = (None, None, true, true);
            }
            "(" | "[" | ")" | "]" => bail!("the brackets are empty or do not match"),
            _ if token.contains('=') => {
                let flag = token.split_once('=').filter(|_| is_flag(token));
                let flag = flag.and_then(|(name, value)| Some((name, parse_bool(value)?)));
                ensure!(
                    current.is_some() || closer.is_some(),
                    "'{}' belongs to no set",
                    shown(token)
                );
                match flag
                    .with_context(|| format!("'{}' is not an option of a set", shown(token)))?
                {
                    ("sequential", value) => sequential = value,
                    (_, value) => require_all = value,
                }
            }
            _ => {
                let (id, qualifier) = qualified(token, suffix);
                let set = match current.as_ref().filter(|(_, known)| *known == qualifier) {
                    Some((set, _)) => *set,
                    None => {
                        let own = found.id(constraint, "", &format!("set-{count}"));
                        count += 1;
                        found.element(
                            constraint,
                            "resource_set",
                            &[("id", &own), (suffix, &qualifier)],
                        )
                    }
                };
                found.element(set, "resource_ref", &[("id", id)]);
                current = Some((set, qualifier));
            }
        }
        if let Some((set, _)) = current {
            for (name, is_on) in [("sequential", sequential), ("require-all", require_all)] {
                match is_on {
                    true => _ = found.doc.remove_attr(set, name),
                    false => found.doc.set_attr(set, name, "false"),
                }
            }
        }
    }
    ensure!(closer.is_none(), "the brackets do not match");
    ensure!(count > 0, "no resources are specified");
    Ok(())
}

/// `fencing_topology [TARGET DEVICES...]...`; devices without a target apply to every node. Other existing
/// levels are kept.
pub(super) fn topology(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let is_target = |word: &str| {
        word.ends_with(':') || word.starts_with("pattern:") || word.starts_with("attr:")
    };
    let section = found.section("fencing-topology");
    let has_levels =
        found.doc.node(section).children().any(|level| !found.replaces || found.is_new(level.id()));
    ensure!(!has_levels, "a fencing topology is already defined");
    let mut named = BTreeSet::new();
    while words.peek().is_some() {
        let nodes = found.node_names();
        let targets = match words.take_if(is_target) {
            Some(word) => vec![target(word)?],
            None => nodes.iter().map(|name| vec![("target", name.as_str())]).collect(),
        };
        ensure!(!targets.is_empty(), "levels for all nodes need a cluster, or 'node' statements");
        let levels = words.take_while(|word| !is_target(word));
        ensure!(!levels.is_empty(), "a target has no devices");
        levels
            .iter()
            .flat_map(|devices| devices.split(','))
            .try_for_each(|id| found.ensure_known(id))?;
        for target in targets {
            for (index, devices) in (1..).zip(&levels) {
                ensure!(index <= 9, "a target can have at most 9 levels");
                let level = found.level("", &target, &index.to_string(), devices)?;
                ensure!(named.insert(level), "a target is listed twice");
            }
        }
    }
    let others = found.doc.node(section).children().filter(|level| !named.contains(&level.id()));
    let others: Vec<&str> = others.filter_map(|level: Node<'_>| level.attr("id")).collect();
    if !others.is_empty() {
        found.note(&format!("the cluster's other fencing levels are kept: {}", others.join(", ")));
    }
    Ok(())
}

/// `NODE:`, `pattern:PATTERN` or `attr:NAME=VALUE`
fn target(word: &str) -> anyhow::Result<Vec<(&str, &str)>> {
    Ok(match word.split_once(':') {
        Some(("pattern", pattern)) if !pattern.is_empty() => vec![("target-pattern", pattern)],
        Some(("attr", pair)) if !pair.is_empty() => {
            let (name, value) = pair.split_once('=').context("'attr:' needs NAME=VALUE")?;
            vec![("target-attribute", name), ("target-value", value)]
        }
        _ => vec![("target", word.trim_end_matches(':'))],
    })
}
