//! `pcs constraint`

use anyhow::{Context, bail, ensure};
use cib_xml::{Node, NodeId};

use super::flags::Flags;
use super::{rules, unsupported};
use crate::state::{ImportState, resources_of, role};
use crate::words::{Words, is_pair, name_of, shown, value_of};

const ROLES: [&str; 6] = ["Started", "Stopped", "Promoted", "Unpromoted", "Master", "Slave"];
const ACTIONS: [&str; 4] = ["start", "stop", "promote", "demote"];
/// Subcommands that show or delete constraints.
const OTHER_VERBS: [&str; 5] = ["config", "show", "list", "delete", "remove"];

pub(super) fn read(
    found: &mut ImportState,
    words: &mut Words<'_>,
    flags: &Flags,
    kind: &str,
) -> anyhow::Result<()> {
    let new = match kind {
        _ if words.peek().is_none_or(|word| OTHER_VERBS.contains(&word)) => return unsupported(),
        "location" => return location(found, words, flags),
        "order" | "colocation" | "ticket" if words.peek() == Some("set") => {
            sets(found, words, kind)?
        }
        "order" => order(found, words)?,
        "colocation" if words.accept("add") => colocation(found, words)?,
        "ticket" if words.accept("add") => ticket(found, words)?,
        _ => return unsupported(),
    };
    check(found, new, flags)
}

/// Adds an element, with the id from its options or one derived from `stem`.
pub(super) fn define(
    found: &mut ImportState,
    parent: NodeId,
    name: &str,
    options: &[String],
    stem: &str,
) -> anyhow::Result<NodeId> {
    let id = value_of(options, "id").map_or_else(|| found.free_id(stem), str::to_owned);
    found.define(parent, name, &id)
}

fn constraint(
    found: &mut ImportState,
    kind: &str,
    options: &[String],
    stem: &str,
) -> anyhow::Result<NodeId> {
    let section = found.section("constraints");
    define(found, section, &format!("rsc_{kind}"), options, stem)
}

/// Rejects what pcs rejects: unknown resources and, without `--force`, resources in clones and duplicates.
fn check(found: &ImportState, new: NodeId, flags: &Flags) -> anyhow::Result<()> {
    let new = found.doc.node(new);
    for id in resources_of(new) {
        found.ensure_known(id)?;
        let mut around =
            std::iter::successors(found.find(id).and_then(Node::parent), |node| node.parent());
        let outer = around.find(|node| matches!(node.name(), "clone" | "master" | "bundle"));
        if let Some(outer) = outer.filter(|_| !flags.force && new.name() != "rsc_ticket") {
            let name = outer.attr("id").unwrap_or_default();
            bail!(
                "{id} is part of the {} {name}; specify that resource instead, or add --force",
                outer.name()
            );
        }
    }
    if flags.force || new.attr("node").is_some() {
        return Ok(());
    }
    let first = resources_of(new).next().or(new.attr("rsc-pattern")).unwrap_or_default();
    let own = duplicate_key(new);
    match found
        .constraints_on(first)
        .find(|other| other.name() == new.name() && duplicate_key(*other) == own)
    {
        Some(other) => {
            bail!(
                "the constraint duplicates the constraint {}",
                other.attr("id").unwrap_or_default()
            )
        }
        None => Ok(()),
    }
}

/// The key by which pcs detects duplicate constraints of one kind. Excludes the score.
fn duplicate_key(constraint: Node<'_>) -> Vec<&str> {
    let attr = |name, default| constraint.attr(name).unwrap_or(default);
    let mut all: Vec<&str> = ["rsc", "rsc-pattern", "with-rsc", "first", "then", "ticket"]
        .map(|name| attr(name, ""))
        .into();
    all.extend(["rsc-role", "with-rsc-role"].map(|name| role(attr(name, "Started"))));
    all.extend(["first-action", "then-action"].map(|name| attr(name, "start")));
    for part in constraint.children().flat_map(Node::descendants).filter(|part| part.is_element()) {
        all.push(part.name());
        match part.name() {
            "resource_set" => {}
            "resource_ref" => all.extend(part.attr("id")),
            "rule" => all.push(part.attr("boolean-op").unwrap_or("and")),
            _ => {
                let mut own: Vec<_> = part.attrs().filter(|(name, _)| *name != "id").collect();
                own.sort_unstable();
                all.extend(own.into_iter().flat_map(<[&str; 2]>::from));
            }
        }
    }
    all
}

fn is_score(word: &str) -> bool {
    let points = word.strip_prefix(['-', '+']).unwrap_or(word);
    points == "INFINITY" || points.parse::<u32>().is_ok()
}

/// The attribute for a resource or a pattern: `NAME`, `resource%NAME` or `regexp%PATTERN`.
fn subject(word: &str) -> anyhow::Result<(&str, &str)> {
    match word.split_once('%').unwrap_or(("", word)) {
        ("" | "resource", name) => Ok(("rsc", name)),
        ("regexp", pattern) => Ok(("rsc-pattern", pattern)),
        _ => bail!("'{}' is neither a resource nor regexp%PATTERN", shown(word)),
    }
}

fn location(found: &mut ImportState, words: &mut Words<'_>, flags: &Flags) -> anyhow::Result<()> {
    if words.accept("add") {
        let (id, subject) = (words.take("the id")?, subject(words.take("the resource")?)?);
        let node = words.take("the node")?;
        let (score, options) = (words.take_if(is_score), words.pairs()?);
        let score = score.or(value_of(&options, "score")).unwrap_or("INFINITY");
        let new = preference(found, Some(id), subject, node.trim_start_matches("node="), score)?;
        found.set_written(new, &options)?;
        return check(found, new, flags);
    }
    let subject = subject(words.take("the resource")?)?;
    let how = words.keyword(&["prefers", "avoids", "rule"]);
    let how = how.context("'prefers', 'avoids' or 'rule' is missing")?;
    if how == "rule" {
        let new = rule(found, words, subject)?;
        return check(found, new, flags);
    }
    ensure!(words.peek().is_some(), "the node is missing");
    let mut nodes = Vec::new();
    for word in words.take_while(|_| true) {
        let (node, score) = word.split_once('=').unwrap_or((word, "INFINITY"));
        ensure!(is_score(score), "'{}' is not a score", shown(score));
        ensure!(!nodes.contains(&node), "{node} is listed twice");
        nodes.push(node);
        let score = match score.strip_prefix('-') {
            _ if how == "prefers" => score.to_owned(),
            Some(positive) => positive.to_owned(),
            None => format!("-{}", score.trim_start_matches('+')),
        };
        let new = preference(found, None, subject, node, &score)?;
        check(found, new, flags)?;
    }
    Ok(())
}

/// Adds a location constraint for a node, replacing any with the same resource and node, or the same id.
fn preference(
    found: &mut ImportState,
    id: Option<&str>,
    subject: (&str, &str),
    node: &str,
    score: &str,
) -> anyhow::Result<NodeId> {
    let same = found.constraints_on(subject.1).filter(|known| {
        known.attr("node") == Some(node) && known.attr(subject.0) == Some(subject.1)
    });
    let named = id.and_then(|id| found.find(id)).filter(|known| known.name() == "rsc_location");
    let mut old: Vec<NodeId> = same.chain(named).map(Node::id).collect();
    old.sort_unstable();
    old.dedup();
    let next = old.last().and_then(|old| found.doc.node(*old).next_sibling()).map(Node::id);
    old.iter().for_each(|old| found.doc.detach(*old));
    let own = found.free_id(&format!("location-{}-{node}-{score}", subject.1));
    let id = id.unwrap_or(&own);
    let (new, section) =
        (found.entry("constraints", "rsc_location", id)?, found.section("constraints"));
    found.set(new, &[subject, ("node", node), ("score", score)]);
    found.move_to(section, new, next.filter(|next| !old.contains(next)));
    for old in old {
        let old = found.doc.node(old);
        if !found.is_new(old.id()) && !old.attrs().eq(found.doc.node(new).attrs()) {
            let name = old.attr("id").unwrap_or_default();
            found.note(&format!(
                "the new constraint replaces the cluster's constraint {name}, as in pcs"
            ));
        }
    }
    Ok(new)
}

/// Parses the arguments of `pcs constraint location RESOURCE rule`.
fn rule(
    found: &mut ImportState,
    words: &mut Words<'_>,
    subject: (&str, &str),
) -> anyhow::Result<NodeId> {
    const CONSTRAINT_OPTIONS: [&str; 2] = ["constraint-id", "resource-discovery"];
    const RULE_OPTIONS: [&str; 4] = ["id", "role", "score", "score-attribute"];
    let options = words.take_while(|word| {
        is_pair(word) && [&CONSTRAINT_OPTIONS[..], &RULE_OPTIONS].concat().contains(&name_of(word))
    });
    let (outer, inner): (Vec<String>, Vec<String>) = options
        .into_iter()
        .map(str::to_owned)
        .partition(|word| CONSTRAINT_OPTIONS.contains(&name_of(word)));
    let outer: Vec<String> =
        outer.iter().map(|word| word.trim_start_matches("constraint-").to_owned()).collect();
    let new = constraint(found, "location", &outer, &format!("location-{}", subject.1))?;
    found.set(new, &[subject]);
    found.set_written(new, &outer)?;
    let id = found.id(new, value_of(&inner, "id").unwrap_or_default(), "rule");
    let rule = rules::read(found, new, &id, words)?;
    found.set_written(rule, &inner)?;
    if value_of(&inner, "score").or(value_of(&inner, "score-attribute")).is_none() {
        found.set(rule, &[("score", "INFINITY")]);
    }
    Ok(new)
}

/// `[ACTION] RESOURCE then [ACTION] RESOURCE [OPTIONS]`
fn order(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<NodeId> {
    let first_action = words.take_if(|word| ACTIONS.contains(&word)).unwrap_or("start");
    let first = words.take("the first resource")?;
    ensure!(words.accept("then"), "'then' is missing");
    let then_action = words.take_if(|word| ACTIONS.contains(&word)).unwrap_or("start");
    let then = words.take("the second resource")?;
    let mut options = words.pairs()?;
    while let Some(word) = words.keyword(&["symmetrical", "nonsymmetrical"]) {
        options.push(format!("symmetrical={}", word == "symmetrical"));
        options.extend(words.pairs()?);
    }
    let group = |id| found.find(id)?.parent().filter(|parent| parent.name() == "group");
    ensure!(
        group(first).is_none() || group(first) != group(then),
        "{first} and {then} are in the same group, which already orders them"
    );
    let suffix = value_of(&options, "kind").or(value_of(&options, "score")).unwrap_or("mandatory");
    let new = constraint(found, "order", &options, &format!("order-{first}-{then}-{suffix}"))?;
    found.set(
        new,
        &[
            ("first", first),
            ("first-action", first_action),
            ("then", then),
            ("then-action", then_action),
        ],
    );
    found.set_written(new, &options)?;
    Ok(new)
}

/// `[ROLE] RESOURCE`. A resource may have the same name as a role.
fn with_role<'a>(words: &mut Words<'a>) -> anyhow::Result<(&'a str, &'a str)> {
    let has_role =
        words.ahead(1).is_some_and(|next| next != "with" && !is_pair(next) && !is_score(next));
    let role = if has_role { words.keyword(&ROLES) } else { None };
    Ok((role.unwrap_or_default(), words.take("a resource")?))
}

/// `[ROLE] RESOURCE with [ROLE] RESOURCE [SCORE] [OPTIONS]`; pcs 0.9 does not need `with`.
fn colocation(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<NodeId> {
    let (rsc_role, rsc) = with_role(words)?;
    words.accept("with");
    let (with_role, with) = with_role(words)?;
    let (score, options) = (words.take_if(is_score), words.pairs()?);
    let score = score.or(value_of(&options, "score")).unwrap_or("INFINITY");
    let new =
        constraint(found, "colocation", &options, &format!("colocation-{rsc}-{with}-{score}"))?;
    found.set(
        new,
        &[
            ("rsc", rsc),
            ("rsc-role", rsc_role),
            ("with-rsc", with),
            ("with-rsc-role", with_role),
            ("score", score),
        ],
    );
    found.set_written(new, &options)?;
    Ok(new)
}

/// `TICKET [ROLE] RESOURCE [OPTIONS]`
fn ticket(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<NodeId> {
    let ticket = words.take("the ticket")?;
    let ((role, rsc), options) = (with_role(words)?, words.pairs()?);
    let new = constraint(found, "ticket", &options, &format!("ticket-{ticket}-{rsc}"))?;
    found.set(new, &[("ticket", ticket), ("rsc", rsc), ("rsc-role", role)]);
    found.set_written(new, &options)?;
    Ok(new)
}

/// `set RESOURCE... [OPTIONS] [set ...] [setoptions OPTIONS]`
fn sets(found: &mut ImportState, words: &mut Words<'_>, kind: &str) -> anyhow::Result<NodeId> {
    let mut sets: Vec<(Vec<&str>, Vec<&str>)> = Vec::new();
    while words.accept("set") {
        let all = words.take_while(|word| word != "set" && word != "setoptions");
        sets.push(all.into_iter().partition(|word| is_pair(word)));
    }
    let options = if words.accept("setoptions") { words.pairs()? } else { Vec::new() };
    let first = sets.iter().flat_map(|(_, members)| members).take(3).copied();
    let stem = [kind, "set"].into_iter().chain(first).collect::<Vec<_>>().join("-");
    let new = constraint(found, kind, &options, &stem)?;
    found.set_written(new, &options)?;
    if kind == "colocation" && value_of(&options, "score").is_none() {
        found.set(new, &[("score", "INFINITY")]);
    }
    for (at, (options, members)) in sets.iter().enumerate() {
        let options: Vec<String> = options.iter().map(|word| (*word).to_owned()).collect();
        let id = found.id(new, value_of(&options, "id").unwrap_or_default(), &format!("set-{at}"));
        let set = found.define(new, "resource_set", &id)?;
        found.set_written(set, &options)?;
        for member in members {
            found.element(set, "resource_ref", &[("id", member)]);
        }
    }
    Ok(new)
}
