//! Constraints in the text of pcs. Until 0.11.5, it has one line for each of them:
//!
//! ```text
//! promote db then start web (kind:Optional) (non-symmetrical) (id:db-first)
//! set vip cache sequential=false (id:a) set db (id:b) setoptions score=20 (id:together)
//! ```
//!
//! Since 0.11.6, options and sets have lines of their own:
//!
//! ```text
//! promote resource 'db' then start resource 'web' (id: db-first)
//!   symmetrical=0 kind=Optional
//! ```

use std::slice::from_ref;

use anyhow::{Context, bail, ensure};
use cib_xml::NodeId;

use super::lines::{Line, distinct, id_at_end, words};
use super::{attribute, attributes, each, rules};
use crate::state::ImportState;
use crate::words::{name_of, value_of};

/// A resource set.
#[derive(Default)]
struct Set {
    /// `NAME=VALUE`, including the id.
    attributes: Vec<String>,
    members: Vec<String>,
}

/// Location constraints. Until pcs 0.11.5, they are listed by resource.
pub(super) fn locations(found: &mut ImportState, statements: &[Line]) {
    for line in statements {
        let rsc = match line.split() {
            ("Resource", name) if !line.inner.is_empty() => ("rsc", name),
            ("Resource pattern", pattern) if !line.inner.is_empty() => ("rsc-pattern", pattern),
            _ => {
                each(found, from_ref(line), location);
                continue;
            }
        };
        each(found, &line.inner, |found, line| locations_of(found, rsc, line));
    }
}

/// `Enabled on:` and `Disabled on:` with nodes, or `Constraint: ID` with rules.
fn locations_of(found: &mut ImportState, rsc: (&str, &str), line: &Line) -> anyhow::Result<()> {
    if rsc.1.is_empty() {
        return no_set();
    }
    let (kind, text) = line.split();
    if line.label() == "Constraint" {
        let (id, mut own) = head_and_attributes(text)?;
        own.push(format!("id={id}"));
        return place(found, rsc, own, &line.inner);
    }
    ensure!(matches!(kind, "Enabled on" | "Disabled on"), "this is not supported here");

    // Until pcs 0.10.1, each node follows the label on the same line.
    let mut nodes = Vec::new();
    if !text.is_empty() {
        nodes.push(text);
    }
    for node in &line.inner {
        nodes.push(node.leaf()?.strip_prefix("Node: ").ok_or_else(|| node.unexpected())?);
    }
    ensure!(!nodes.is_empty(), "the node is missing");

    for text in nodes {
        let (node, mut own) = head_and_attributes(text)?;
        own.push(format!("node={node}"));
        place(found, rsc, own, &[])?;
    }
    Ok(())
}

/// `[ROLE] resource 'ID' prefers node 'NODE' with score SCORE`, or without a node but with rules.
fn location(found: &mut ImportState, line: &Line) -> anyhow::Result<()> {
    let (text, id) = id_at_end(&line.text);
    let (mut who, mut own) = (text, vec![format!("id={id}")]);
    for (words, sign) in [(" prefers node '", ""), (" avoids node '", "-")] {
        if let Some((before, place)) = text.rsplit_once(words) {
            let (node, score) =
                place.split_once("' with score ").context("the constraint has no score")?;
            who = before;
            own.extend([format!("node={node}"), format!("score={sign}{score}")]);
        }
    }
    let pattern = who.split_once("resource pattern '").map(|found| ("rsc-pattern", found));
    let named = pattern.or_else(|| Some(("rsc", who.split_once("resource '")?)));
    let (kind, (role, name)) = named.context("the constraint specifies no resource")?;
    let name = name.strip_suffix('\'').context("the resource name has no closing quote")?;
    if !role.is_empty() {
        own.push(attribute("role", role.trim_end()));
    }

    let mut conditions: &[Line] = &[];
    for part in &line.inner {
        if part.text == "Rules:" && conditions.is_empty() {
            conditions = &part.inner;
        } else {
            own.extend(attributes(part.leaf()?)?);
        }
    }
    place(found, (kind, name), own, conditions)
}

/// Adds a location constraint for a node, or one per rule: Pacemaker 3 allows only one rule per constraint.
fn place(
    found: &mut ImportState,
    rsc: (&str, &str),
    mut own: Vec<String>,
    conditions: &[Line],
) -> anyhow::Result<()> {
    let section = found.section("constraints");
    own.push(format!("{}={}", rsc.0, rsc.1));
    if conditions.is_empty() {
        let has_node = own.iter().any(|text| text.starts_with("node="));
        ensure!(has_node, "the constraint has neither a node nor a rule");
        return element(found, section, "rsc_location", &own, &[]).map(drop);
    }
    for (at, rule) in conditions.iter().enumerate() {
        let mut own = own.clone();
        let id = own.iter_mut().find(|text| text.starts_with("id=") && text.len() > 3);
        if let Some(id) = id.filter(|_| at > 0) {
            id.push_str(&format!("-{at}"));
        }
        let constraint = element(found, section, "rsc_location", &own, &[])?;
        rules::read(found, constraint, rule)?;
    }
    Ok(())
}

/// Rejects a location constraint on a resource set.
pub(super) fn no_set() -> anyhow::Result<()> {
    bail!(
        "pcs does not fully show a location constraint for several resources; add it with 'systole \
         constraint location'"
    )
}

/// Constraints between resources, or between resources and tickets.
pub(super) fn relations(found: &mut ImportState, kind: &str, statements: &[Line]) {
    for line in statements {
        let with_sets = line.text == "Resource Sets:";
        let lines = if with_sets { &line.inner[..] } else { from_ref(line) };
        each(found, lines, |found, line| relation(found, kind, line));
    }
}

fn relation(found: &mut ImportState, kind: &str, line: &Line) -> anyhow::Result<()> {
    if line.text.starts_with("set ") {
        return sets(found, kind, &sets_on_line(line.leaf()?)?);
    }
    if let ("Set Constraint", id) = line.split() {
        let parts = sets_below(found, kind, id, line)?;
        return sets(found, kind, &parts);
    }
    let (joint, names) = match kind {
        "rsc_colocation" => (" with ", ["rsc", "rsc-role", "with-rsc", "with-rsc-role"]),
        "rsc_order" => (" then ", ["first", "first-action", "then", "then-action"]),
        _ => (" depends on ticket ", ["rsc", "rsc-role", "ticket", ""]),
    };
    let (head, mut own) = head_and_attributes(&line.text)?;
    let (one, other) = head.split_once(joint).unwrap_or((head.as_str(), ""));
    for (side, [name, more]) in [(one, [names[0], names[1]]), (other, [names[2], names[3]])] {
        // `[WORD] ID`, or `[WORD] resource 'ID'`.
        let (word, id) = side.rsplit_once(' ').unwrap_or(("", side));
        let word = word.strip_suffix("resource").unwrap_or(word).trim_end();
        ensure!(!word.contains(' '), "'{side}' is not a single resource");
        if !side.is_empty() {
            own.push(format!("{name}={}", id.trim_matches('\'')));
        }
        if !word.is_empty() {
            own.push(attribute(more, word));
        }
    }
    for part in &line.inner {
        own.extend(attributes(part.leaf()?)?);
    }
    let has = |name: &str| value_of(&own, name).is_some();
    ensure!(has(names[0]) && has(names[2]), "expected two resources joined by '{}'", joint.trim());
    let section = found.section("constraints");
    element(found, section, kind, &own, &[]).map(drop)
}

/// Splits text into its leading words, and the bracketed or `NAME=VALUE` rest as attributes.
fn head_and_attributes(text: &str) -> anyhow::Result<(String, Vec<String>)> {
    let (words, mut head, mut own) = (words(text)?, Vec::new(), Vec::new());
    for word in &words {
        let Some(inner) = word.strip_prefix('(').and_then(|word| word.strip_suffix(')')) else {
            match word.split_once('=') {
                Some((name, value)) => own.push(attribute(name, value)),
                None => head.push(word.as_str()),
            }
            continue;
        };
        match inner.split_once([':', '=']) {
            // pcs also prints this default if the CIB has no kind.
            Some(("kind", "Mandatory")) => {}
            Some(("Options", more)) => own.extend(attributes(more)?),
            Some((name, value)) => own.push(attribute(name, value.trim())),
            None if inner == "non-symmetrical" => own.push("symmetrical=false".to_owned()),
            // Early versions of pcs 0.9 print the kind and the score without their names.
            None if inner == "Mandatory" => {}
            None if matches!(inner, "Optional" | "Serialize") => own.push(format!("kind={inner}")),
            None if is_score(inner) => own.push(format!("score={inner}")),
            None => bail!("'{word}' is not supported here"),
        }
    }
    Ok((head.join(" "), own))
}

fn is_score(text: &str) -> bool {
    let points = text.trim_start_matches(['-', '+']);
    points == "INFINITY" || points.parse::<u32>().is_ok()
}

/// `set ID … NAME=VALUE (id:ID) set … setoptions NAME=VALUE (id:ID)`. The first result is the constraint
/// itself.
fn sets_on_line(text: &str) -> anyhow::Result<Vec<Set>> {
    let (mut sets, mut is_own) = (vec![Set::default()], false);
    for word in &words(text)? {
        let id = if word.starts_with('(') { id_at_end(word).1 } else { "" };
        match word.as_str() {
            "set" => sets.push(Set::default()),
            "setoptions" => is_own = true,
            word => {
                let last = sets.len() - 1;
                // The second consecutive id is the constraint's.
                let has_id = sets[last].attributes.iter().any(|text| text.starts_with("id="));
                let set = &mut sets[if is_own || has_id && !id.is_empty() { 0 } else { last }];
                if !id.is_empty() {
                    set.attributes.push(format!("id={id}"));
                } else if let Some((name, value)) = word.split_once('=') {
                    set.attributes.push(attribute(name, value));
                } else {
                    ensure!(!is_own, "'{word}' is not an option");
                    set.members.push(word.to_owned());
                }
            }
        }
    }
    Ok(sets)
}

/// `Set Constraint: ID` with `Resource Set: ID` below. The first result is the constraint itself.
fn sets_below(
    found: &mut ImportState,
    kind: &str,
    id: &str,
    line: &Line,
) -> anyhow::Result<Vec<Set>> {
    let new = |id: &str| Set { attributes: vec![format!("id={id}")], members: Vec::new() };
    let mut sets = vec![new(id)];
    for part in &line.inner {
        let ("Resource Set", id) = part.split() else {
            sets[0].attributes.extend(attributes(part.leaf()?)?);
            continue;
        };
        let mut set = new(id);
        for part in &part.inner {
            let text = part.leaf()?;
            match part.split() {
                ("Resources", names) => {
                    let names = names.split(", ").map(|name| name.trim_matches('\'').to_owned());
                    set.members.extend(names);
                }
                _ => set.attributes.extend(attributes(text)?),
            }
        }
        let is_ordered = set.attributes.iter().all(|text| text != "sequential=false");
        if kind != "rsc_ticket" && is_ordered && set.members.len() > 1 && set.members.is_sorted() {
            found.notes.push(format!(
                "line {}: check the order of {}: many versions of pcs sort the resources of a set by name",
                part.number,
                set.members.join(" ")
            ));
        }
        sets.push(set);
    }
    Ok(sets)
}

fn sets(found: &mut ImportState, kind: &str, sets: &[Set]) -> anyhow::Result<()> {
    let parts = sets.split_first().filter(|(_, sets)| !sets.is_empty());
    let (own, sets) = parts.context("no resources are specified")?;
    let section = found.section("constraints");
    let all: Vec<String> = sets.iter().flat_map(|set| set.members.iter().cloned()).collect();
    let constraint = element(found, section, kind, &own.attributes, &all)?;
    for Set { attributes, members } in sets {
        let set = element(found, constraint, "resource_set", attributes, members)?;
        for member in members {
            found.element(set, "resource_ref", &[("id", member)]);
        }
    }
    Ok(())
}

/// Adds an element with these attributes. A missing id is derived from them and from the element's resources.
fn element(
    found: &mut ImportState,
    parent: NodeId,
    name: &str,
    attributes: &[String],
    members: &[String],
) -> anyhow::Result<NodeId> {
    // pcs prints some ids only on request.
    let attributes: Vec<String> =
        attributes.iter().filter(|text| *text != "id=").cloned().collect();
    let attributes = distinct(&attributes)?;

    let others = attributes.iter().filter(|text| name_of(text) != "id");
    let values = others.filter_map(|text| Some(text.split_once('=')?.1));
    let members = members.iter().map(String::as_str);
    let stem = [name].into_iter().chain(values).chain(members).collect::<Vec<_>>().join("-");
    let id = found.id(parent, value_of(&attributes, "id").unwrap_or_default(), &stem);

    let element = found.define(parent, name, &id)?;
    found.set_written(element, &attributes)?;
    Ok(element)
}
