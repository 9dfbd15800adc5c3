//! `pcs resource` and `pcs stonith`.

use admin_base::agents::Agent;
use anyhow::{Context, bail, ensure};
use cib_model::parse_interval_ms;
use cib_xml::{Node, NodeId};

use super::flags::Flags;
use crate::agents::{Agents, Operations};
use crate::state::{ImportState, Parts, REFERENCES, members, role};
use crate::words::{Words, is_pair, name_of, shown, value_of};

/// Keywords that clone a new resource. `master` and the dashed forms are from pcs 0.9.
const CLONES: [&str; 5] = ["clone", "promotable", "master", "--clone", "--master"];

fn is_keyword(word: &str) -> bool {
    ["op", "meta", "bundle", "group"].contains(&word) || CLONES.contains(&word)
}

/// The operations after `op`: each is an action with its pairs.
fn operations(words: &mut Words<'_>, into: &mut Operations) -> anyhow::Result<()> {
    let is_action = |word: &str| !is_pair(word) && !is_keyword(word);
    ensure!(words.peek().is_some_and(is_action), "'op' has no action");
    while let Some(action) = words.take_if(is_action) {
        let pairs = words.pairs()?;
        ensure!(!pairs.is_empty(), "the operation '{}' has no options", shown(action));
        into.push((action.to_owned(), pairs));
    }
    Ok(())
}

/// Adds pairs to those that an earlier part of the command has set.
fn extend(pairs: &mut Vec<String>, words: &mut Words<'_>) -> anyhow::Result<()> {
    pairs.extend(words.pairs()?);
    *pairs = Words::new(pairs).pairs()?;
    Ok(())
}

/// A clone to create.
struct CloneSpec<'a> {
    /// One of [`CLONES`].
    kind: &'a str,
    id: Option<&'a str>,
    meta: Vec<String>,
}

pub(super) fn create(
    found: &mut ImportState,
    words: &mut Words<'_>,
    flags: &mut Flags,
    agents: &mut Agents,
    is_device: bool,
) -> anyhow::Result<()> {
    let (id, name) = (words.take("the id")?, words.take("the agent")?);
    let agent = match is_device {
        true => agents.resolve(&format!("stonith:{}", name.trim_start_matches("stonith:")))?,
        false => agents.resolve(name)?,
    };
    let mut parts = Parts { params: words.pairs()?, ..Parts::default() };
    let (mut cloning, mut bundle) = (None::<CloneSpec<'_>>, None);
    let (mut group, mut position) = (flags.value("--group")?, Position::of(flags)?);
    while let Some(keyword) = words.take_if(is_keyword) {
        match (keyword, &mut cloning) {
            ("op", _) => operations(words, &mut parts.operations)?,
            ("meta", Some(cloning)) => {
                if !flags.future && !cloning.kind.ends_with("master") {
                    found.note(&format!(
                        "the options after '{} … meta' are set on the clone, as in pcs 0.12; earlier versions set \
                         them on {id} itself",
                        cloning.kind
                    ));
                }
                extend(&mut cloning.meta, words)?;
            }
            ("meta", None) => extend(&mut parts.meta, words)?,
            ("bundle", _) if bundle.is_none() => bundle = Some(words.take("the bundle")?),
            ("group", _) if group.is_none() => {
                group = Some(words.take("the group")?.to_owned());
                if let Some(side) =
                    words.keyword(&["before", "after"]).filter(|_| position.is_none())
                {
                    let neighbor = words.take("the neighbor")?.to_owned();
                    position = Some(Position { neighbor, is_after: side == "after" });
                }
            }
            (kind, None) if CLONES.contains(&kind) => {
                let id = words.take_if(|word| !is_pair(word) && !is_keyword(word));
                cloning = Some(CloneSpec { kind, id, meta: words.pairs()? });
            }
            _ => bail!("'{keyword}' contradicts an earlier part of the command"),
        }
    }
    words.end()?;
    let places = [cloning.is_some(), bundle.is_some(), group.is_some()];
    ensure!(
        places.iter().filter(|is| **is).count() < 2,
        "only one of clone, bundle and group is allowed"
    );
    ensure!(position.is_none() || group.is_some(), "--before and --after need --group");
    // pcs 0.9 gives the meta attributes to the master resource.
    if let Some(cloning) = cloning.as_mut().filter(|cloning| cloning.kind == "--master") {
        cloning.meta.append(&mut parts.meta);
    }
    let operations = std::mem::take(&mut parts.operations);
    let element = found.with_agent("primitive", id, &agent)?;
    found.parts(element, &parts)?;
    operations
        .iter()
        .try_for_each(|(action, pairs)| operation(found, element, action, pairs).map(drop))?;
    let only_monitor = flags.take("--no-default-ops") || agent.class == "stonith";
    default_operations(found, element, &agent, agents, only_monitor)?;

    let mut outermost = element;
    if let Some(cloning) = cloning {
        outermost = clone(found, element, cloning)?;
    } else if let Some(group) = group {
        add_to_group(found, &group, &[id], position.as_ref())?;
    } else if let Some(name) = bundle {
        let bundle = found.resource(name)?;
        ensure!(bundle.name() == "bundle", "{name} is not a bundle");
        ensure!(members(bundle).is_empty(), "the bundle {name} already has a resource");
        found.move_to(bundle.id(), element, None);
    }
    if flags.take("--disabled") { disable(found, outermost) } else { Ok(()) }
}

/// Adds an operation with the default interval of pcs.
fn operation(
    found: &mut ImportState,
    resource: NodeId,
    action: &str,
    pairs: &[String],
) -> anyhow::Result<NodeId> {
    let mut pairs = pairs.to_vec();
    if action == "monitor" && value_of(&pairs, "interval").is_none() {
        pairs.push("interval=60s".to_owned());
    }
    let interval = value_of(&pairs, "interval").unwrap_or("0s");
    ensure!(
        !has_operation(found, resource, action, parse_interval_ms(Some(interval))),
        "the resource already has a {action} operation with the interval {interval}"
    );
    found.operation(resource, action, &pairs)
}

fn operations_of<'a>(
    found: &'a ImportState,
    resource: NodeId,
    action: &'a str,
) -> impl Iterator<Item = Node<'a>> {
    let all = found.doc.node(resource).children_named("operations").flat_map(Node::children);
    all.filter(move |op| op.attr("name") == Some(action))
}

fn has_operation(found: &ImportState, resource: NodeId, action: &str, interval_ms: u32) -> bool {
    operations_of(found, resource, action)
        .any(|op| parse_interval_ms(op.attr("interval")) == interval_ms)
}

/// Adds the agent's recommended operations for actions that the command did not specify.
fn default_operations(
    found: &mut ImportState,
    resource: NodeId,
    agent: &Agent,
    agents: &mut Agents,
    only_monitor: bool,
) -> anyhow::Result<()> {
    let has =
        |found: &ImportState, action: &str| operations_of(found, resource, action).next().is_some();
    let Some(advised) = agents.advised(agent) else {
        if !has(found, "monitor") {
            let id = found.doc.node(resource).attr("id").unwrap_or_default().to_owned();
            found.note(&format!(
                "{id} is monitored every 10 seconds: the file specifies no interval, and this machine has \
                 no metadata of {agent} with a default"
            ));
            operation(found, resource, "monitor", &["interval=10s".to_owned()])?;
        }
        return Ok(());
    };
    let is_wanted = |action: &str| match action {
        "meta-data" | "status" | "validate-all" => false,
        _ => (action == "monitor" || !only_monitor) && !has(found, action),
    };
    let wanted: Operations =
        advised.iter().filter(|(action, _)| is_wanted(action)).cloned().collect();
    for (action, mut pairs) in wanted {
        // Operations are identified by interval, so pcs increments it until it is unique.
        let usual = if action == "monitor" { "60s" } else { "0s" };
        let advised_ms = parse_interval_ms(value_of(&pairs, "interval").or(Some(usual)));
        let mut free = (advised_ms..=u32::MAX).step_by(1000);
        let free = free.find(|ms| !has_operation(found, resource, &action, *ms));
        if let Some(ms) = free.filter(|ms| *ms != advised_ms) {
            pairs.retain(|pair| name_of(pair) != "interval");
            pairs.push(format!("interval={}s", ms / 1000));
        }
        operation(found, resource, &action, &pairs)?;
    }
    if !has(found, "monitor") {
        operation(found, resource, "monitor", &[])?;
    }
    Ok(())
}

pub(super) fn primitive(found: &ImportState, id: &str) -> anyhow::Result<NodeId> {
    let resource = found.resource(id)?;
    ensure!(resource.name() == "primitive", "{id} is a {}, not a primitive", resource.name());
    Ok(resource.id())
}

/// `pcs resource update`
pub(super) fn update(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let id = words.take("the resource")?;
    let mut parts = Parts { params: words.pairs()?, ..Parts::default() };
    while let Some(keyword) = words.keyword(&["op", "meta"]) {
        match keyword {
            "op" => operations(words, &mut parts.operations)?,
            _ => extend(&mut parts.meta, words)?,
        }
    }
    let resource = found.resource(id)?;
    if matches!(resource.name(), "clone" | "master") {
        ensure!(
            parts.operations.is_empty(),
            "a clone has no operations; specify the cloned resource"
        );
        return found.update(
            resource.id(),
            "meta_attributes",
            &[parts.params, parts.meta].concat(),
        );
    }
    let resource = primitive(found, id)?;
    found.update(resource, "instance_attributes", &parts.params)?;
    found.update(resource, "meta_attributes", &parts.meta)?;
    for (action, pairs) in &parts.operations {
        // Replace the first operation with this action and role entirely.
        let own = value_of(pairs, "role").map(role);
        let old =
            operations_of(found, resource, action).find(|op| op.attr("role").map(role) == own);
        let (old, next) = (old.map(Node::id), old.and_then(Node::next_sibling).map(Node::id));
        old.into_iter().for_each(|old| found.doc.detach(old));
        let (new, all) = (operation(found, resource, action, pairs)?, found.operations(resource));
        found.move_to(all, new, next);
    }
    found.mark_changed(resource);
    Ok(())
}

/// `pcs resource op add`
pub(super) fn add_operation(
    found: &mut ImportState,
    words: &mut Words<'_>,
    flags: &Flags,
) -> anyhow::Result<()> {
    fn kind(op: Node<'_>) -> Option<(&str, Option<&str>)> {
        let mut pairs =
            op.descendants().filter(|pair| pair.attr("name") == Some("OCF_CHECK_LEVEL"));
        let own = (
            role(op.attr("role").unwrap_or("Started")),
            pairs.next().and_then(|p| p.attr("value")),
        );
        (op.attr("name") == Some("monitor")).then_some(own)
    }
    let resource = primitive(found, words.take("the resource")?)?;
    let action = words.take_if(|word| !is_pair(word)).context("the action is missing")?;
    let new = operation(found, resource, action, &words.pairs()?)?;
    let alike = operations_of(found, resource, action)
        .filter(|op| kind(*op) == kind(found.doc.node(new)))
        .count();
    ensure!(
        flags.force || alike == 1,
        "the resource already has such a {action} operation; --force adds another"
    );
    found.mark_changed(resource);
    Ok(())
}

pub(super) fn disable(found: &mut ImportState, resource: NodeId) -> anyhow::Result<()> {
    found.update(resource, "meta_attributes", &["target-role=Stopped".to_owned()])
}

/// `pcs resource enable` and `disable`
pub(super) fn set_enabled(
    found: &mut ImportState,
    words: &mut Words<'_>,
    is_enabled: bool,
) -> anyhow::Result<()> {
    ensure!(words.peek().is_some(), "the resource is missing");
    for id in words.take_while(|_| true) {
        let resource = found.resource(id)?;
        if !is_enabled {
            disable(found, resource.id())?;
            continue;
        }
        // A clone or bundle and the resource in it are enabled together.
        let wraps = |node: &Node<'_>| matches!(node.name(), "clone" | "master" | "bundle");
        let mut all = if wraps(&resource) { members(resource) } else { Vec::new() };
        all.extend(resource.parent().filter(wraps).into_iter().chain([resource]).map(Node::id));
        for resource in all {
            found.update(resource, "meta_attributes", &["target-role=".to_owned()])?;
        }
    }
    Ok(())
}

/// Insertion position in a group.
struct Position {
    neighbor: String,
    is_after: bool,
}

impl Position {
    fn of(flags: &mut Flags) -> anyhow::Result<Option<Position>> {
        Ok(match (flags.value("--before")?, flags.value("--after")?) {
            (Some(_), Some(_)) => bail!("only one of --before and --after is allowed"),
            (Some(neighbor), None) => Some(Position { neighbor, is_after: false }),
            (None, after) => after.map(|neighbor| Position { neighbor, is_after: true }),
        })
    }
}

/// `pcs resource group add`
pub(super) fn group(
    found: &mut ImportState,
    words: &mut Words<'_>,
    flags: &mut Flags,
) -> anyhow::Result<()> {
    let (id, ids) = (words.take("the group")?, words.take_while(|_| true));
    ensure!(!ids.is_empty(), "no resources are specified");
    add_to_group(found, id, &ids, Position::of(flags)?.as_ref())
}

fn add_to_group(
    found: &mut ImportState,
    id: &str,
    ids: &[&str],
    position: Option<&Position>,
) -> anyhow::Result<()> {
    let group = match found.find(id).filter(|known| known.name() == "group").map(Node::id) {
        Some(known) => known,
        None => found.entry("resources", "group", id)?,
    };
    let mut neighbor = None;
    if let Some(Position { neighbor: name, is_after }) = position {
        let member = found.resource(name)?;
        ensure!(member.parent().map(Node::id) == Some(group), "{name} is not in the group {id}");
        ensure!(!ids.contains(&name.as_str()), "{name} cannot be put next to itself");
        neighbor = Some((member.id(), *is_after));
    }
    for (at, name) in ids.iter().enumerate() {
        ensure!(!ids[..at].contains(name), "{name} is listed twice");
        let member = primitive(found, name)?;
        let old = found.doc.node(member).parent().context("the resource has no parent")?;
        ensure!(matches!(old.name(), "resources" | "group"), "{name} is in a {}", old.name());
        ensure!(old.id() != group || position.is_some(), "{name} is already in the group {id}");
        let old = old.id();
        found.doc.detach(member);
        let before = match neighbor {
            Some((previous, true)) => {
                neighbor = Some((member, true));
                found.doc.node(previous).next_sibling().map(Node::id)
            }
            other => other.map(|(next, _)| next),
        };
        found.move_to(group, member, before);
        remove_if_empty(found, old)?;
    }
    Ok(())
}

/// pcs deletes a group that has lost its last member. An import only does that to one that the file has created.
fn remove_if_empty(found: &mut ImportState, parent: NodeId) -> anyhow::Result<()> {
    let group = found.doc.node(parent);
    if group.name() != "group" || group.child("primitive").is_some() {
        return Ok(());
    }
    let name = group.attr("id").unwrap_or_default();
    ensure!(
        found.is_new(parent),
        "the command would delete the cluster's group {name}, which has no other member"
    );
    let outermost = group.parent().filter(|outer| outer.name() != "resources").unwrap_or(group);
    let ids = [name, outermost.attr("id").unwrap_or_default()];
    let is_used = |id: &str| {
        let mut tagged = found.doc.elements_with_id(id).filter(|node| node.name() == "obj_ref");
        found.constraints_on(id).next().is_some() || tagged.next().is_some()
    };
    ensure!(
        !ids.into_iter().any(is_used),
        "the command would delete the group {name}, which a constraint or tag refers to"
    );
    found.doc.detach(outermost.id());
    Ok(())
}

/// `pcs resource clone|promotable RESOURCE [ID]`, and `pcs resource master [ID] RESOURCE` of pcs 0.9.
pub(super) fn clone_existing(
    found: &mut ImportState,
    words: &mut Words<'_>,
    kind: &str,
) -> anyhow::Result<()> {
    let first = words.take("the resource")?;
    let (inner, id) = match words.take_if(|word| !is_pair(word) && !is_keyword(word)) {
        Some(second) if kind == "master" => (second, Some(first)),
        second => (first, second),
    };
    let mut meta = words.pairs()?;
    while words.accept("meta") {
        extend(&mut meta, words)?;
    }
    let element = found.resource(inner)?.id();
    let clone = clone(found, element, CloneSpec { kind, id, meta })?;
    let id = found.doc.node(clone).attr("id").unwrap_or_default().to_owned();
    redirect(found, inner, &id);
    Ok(())
}

/// pcs redirects a resource's constraints to its new clone, except for tickets and sets.
fn redirect(found: &mut ImportState, inner: &str, clone: &str) {
    let all = found.constraints_on(inner).filter(|constraint| constraint.name() != "rsc_ticket");
    let places = all.flat_map(|constraint| REFERENCES.map(|name| (constraint, name)));
    let places = places.filter(|(constraint, name)| constraint.attr(name) == Some(inner));
    let places: Vec<(NodeId, &str)> =
        places.map(|(constraint, name)| (constraint.id(), name)).collect();
    for (constraint, name) in places {
        found.doc.set_attr(constraint, name, clone);
        found.mark_changed(constraint);
        if !found.is_new(constraint) {
            let id = found.doc.node(constraint).attr("id").unwrap_or_default().to_owned();
            found.note(&format!(
                "the constraint {id} now refers to {clone} instead of {inner}, as in pcs"
            ));
        }
    }
}

fn clone(found: &mut ImportState, inner: NodeId, cloning: CloneSpec<'_>) -> anyhow::Result<NodeId> {
    let CloneSpec { kind, id, mut meta } = cloning;
    let node = found.doc.node(inner);
    let name = node.attr("id").unwrap_or_default();
    let mut around = std::iter::successors(Some(node), |node| node.parent());
    if let Some(outer) = around.find(|node| matches!(node.name(), "clone" | "master" | "bundle")) {
        bail!(
            "{name} is already part of the {} {}",
            outer.name(),
            outer.attr("id").unwrap_or_default()
        );
    }
    if !kind.ends_with("clone") {
        meta.push("promotable=true".to_owned());
    }
    let suffix = if kind.ends_with("master") { "master" } else { "clone" };
    let id = id.map_or_else(|| found.free_id(&format!("{name}-{suffix}")), str::to_owned);
    let old = node.parent().context("the resource has no parent")?.id();
    let clone = found.entry("resources", "clone", &id)?;
    found.pairs(clone, "meta_attributes", &Words::new(&meta).pairs()?)?;
    found.move_to(clone, inner, None);
    remove_if_empty(found, old)?;
    Ok(clone)
}

/// Parses the arguments of `pcs resource bundle create ID`.
pub(crate) fn bundle(
    found: &mut ImportState,
    id: &str,
    words: &mut Words<'_>,
) -> anyhow::Result<NodeId> {
    const PARTS: [&str; 5] = ["container", "network", "port-map", "storage-map", "meta"];
    let (mut engine, mut ports, mut volumes) = (None, Vec::new(), Vec::new());
    let [mut container, mut network, mut meta] = [const { Vec::new() }; 3];
    while let Some(part) = words.keyword(&PARTS) {
        match part {
            "container" => {
                if engine.is_none() {
                    engine = words.keyword(&["docker", "podman", "rkt"]);
                }
                extend(&mut container, words)?;
            }
            "network" => extend(&mut network, words)?,
            "port-map" => ports.push(words.pairs()?),
            "storage-map" => volumes.push(words.pairs()?),
            _ => extend(&mut meta, words)?,
        }
    }
    words.end()?;
    let bundle = found.entry("resources", "bundle", id)?;
    found.pairs(bundle, "meta_attributes", &meta)?;
    let element = found.element(bundle, engine.context("no container engine is specified")?, &[]);
    found.set_written(element, &container)?;
    for (outer, own, name, stem, all) in [
        ("network", network, "port-mapping", "port-map", ports),
        ("storage", Vec::new(), "storage-mapping", "storage-map", volumes),
    ] {
        if own.is_empty() && all.is_empty() {
            continue;
        }
        let outer = found.element(bundle, outer, &[]);
        found.set_written(outer, &own)?;
        for (at, pairs) in all.iter().enumerate() {
            let mapping = super::constraints::define(
                found,
                outer,
                name,
                pairs,
                &format!("{id}-{stem}-{at}"),
            )?;
            found.set_written(mapping, pairs)?;
        }
    }
    Ok(bundle)
}
