//! Moves resources, by constraints that the tool creates and removes.

use admin_base::cib::{deleting, merging};
use admin_base::dates::{Date, Duration};
use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::preference::{self, Preference};
use cib_model::moves::{ban_id, prefer_id, rule_ids};
use cib_model::{ResourceKind, Role, clock_offset};
use cib_store::Operation;
use cib_xml::{Doc, quoted};

use super::{CommandContext, usage};
use crate::output::Out;

/// The present time by the clock of the DC, which evaluates a constraint's lifetime.
fn dc_time(cib: &Doc) -> Date {
    if clock_offset::spread_s(cib.root()) > 0
        && let Some(node) = admin_base::live::local_name()
    {
        let ahead_s = clock_offset::dc_ahead_s(cib.root(), &node);
        return Date::local(Date::now().epoch().saturating_add(ahead_s));
    }
    Date::now()
}

/// The constraint's expiry time, if any.
fn lifetime(work: &CommandContext<'_>, out: &mut Out) -> Result<Option<String>, ToolError> {
    let Some(text) = work.given.get("lifetime") else { return Ok(None) };
    let Some(duration) = Duration::parse(text) else {
        out.error(&format!(
            "Invalid duration specified: {text}\nDurations are written as in ISO 8601, for \
             example PT30M"
        ));
        return usage("Invalid --lifetime");
    };
    let end = dc_time(&work.cluster.doc).plus(duration, 1).text(true);
    out.line(&format!("Migration will take effect until: {end}"));
    Ok(Some(end))
}

fn ban_on(
    work: &mut CommandContext<'_>,
    rsc: &str,
    node: &str,
    promoted: bool,
    out: &mut Out,
) -> Result<(), ToolError> {
    let steps = banning(work, rsc, node, promoted, out)?;
    work.commit(steps)
}

fn banning(
    work: &CommandContext<'_>,
    rsc: &str,
    node: &str,
    promoted: bool,
    out: &mut Out,
) -> Result<Vec<Operation>, ToolError> {
    let end = lifetime(work, out)?;
    let id = ban_id(rsc, node);
    let doing = if promoted { "being promoted" } else { "running" };
    out.line(&format!(
        "WARNING: Creating rsc_location constraint '{id}' with a score of \
         -INFINITY for resource {rsc} on {node}.\n\tThis will prevent {rsc} from {doing} on \
         {node} until the constraint is removed using the clear option or by editing the CIB \
         with an appropriate tool.\n\tThis will be the case even if {node} is the last node in \
         the cluster"
    ));
    let role = role(work, promoted);
    let constraint = Preference { ban: true, rsc, node, role, end: end.as_deref() };
    // A ban with a lifetime has a rule instead of a node, so the two forms cannot be merged.
    let earlier = work.cluster.doc.root().find_id(&id);
    let is_other_form = earlier.is_some_and(|ban| ban.child("rule").is_some() != end.is_some());
    let mut steps = Vec::from_iter(is_other_form.then(|| removing(&id, None)));
    steps.push(merging("constraints", constraint.to_xml()));
    Ok(steps)
}

fn role(work: &CommandContext<'_>, promoted: bool) -> Option<&'static str> {
    preference::role(&work.cluster.doc, promoted)
}

fn promoted_only(work: &CommandContext<'_>) -> bool {
    work.given.has("promoted")
}

/// Nodes where a resource is active or promoted.
fn promoted_nodes(work: &CommandContext<'_>, ix: usize) -> Vec<usize> {
    let cluster = &work.cluster;
    let children = cluster.rsc(ix).children.iter().map(|c| cluster.rsc(*c));
    children.filter(|c| c.state == Role::Promoted).filter_map(|c| c.current).collect()
}

/// Bans a resource from its current node.
fn ban_here(work: &mut CommandContext<'_>, out: &mut Out) -> Result<(), ToolError> {
    let at = work.rsc()?;
    let name = work.name.clone();
    let promoted = promoted_only(work);
    let rsc = work.cluster.rsc(at);
    let active = active_nodes(work, at);
    if let [node] = active[..] {
        let node = work.cluster.node(node).name.to_string();
        return ban_on(work, &name, &node, promoted, out);
    }
    let count = active.len();
    if rsc.promotable {
        let promoted_on = promoted_nodes(work, at);
        if let [node] = promoted_on[..] {
            let node = work.cluster.node(node).name.to_string();
            return ban_on(work, &name, &node, promoted, out);
        }
        return usage(&format!(
            "Resource '{name}' not moved: active in {count} locations (promoted in {}).\nTo \
             prevent '{name}' from running on a specific location, specify a node.To prevent \
             '{name}' from being promoted at a specific location, specify a node and the \
             --promoted option.",
            promoted_on.len()
        ));
    }
    usage(&format!(
        "Resource '{name}' not moved: active in {count} locations.\nTo prevent '{name}' from \
         running on a specific location, specify a node."
    ))
}

/// Nodes on which the resource counts as active.
fn active_nodes(work: &CommandContext<'_>, ix: usize) -> Vec<usize> {
    let rsc = work.cluster.rsc(ix);
    if rsc.def.kind == ResourceKind::Clone {
        let online = |n: &usize| {
            let node = work.cluster.node(*n);
            node.online && !node.unclean
        };
        return rsc.nodes.iter().copied().filter(online).collect();
    }
    rsc.nodes.clone()
}

pub(super) fn ban(work: &mut CommandContext<'_>, out: &mut Out) -> Result<(), ToolError> {
    match work.node_name() {
        None => ban_here(work, out),
        Some(node) => {
            let name = work.name.clone();
            ban_on(work, &name, &node, promoted_only(work), out)
        }
    }
}

pub(super) fn move_to(work: &mut CommandContext<'_>, out: &mut Out) -> Result<(), ToolError> {
    let Some(dest) = work.node else { return ban_here(work, out) };
    let mut at = work.rsc()?;
    let mut name = work.name.clone();
    let mut promoted = promoted_only(work);
    if promoted && !work.cluster.rsc(at).promotable {
        let top = work.cluster.top(at, false);
        if work.cluster.rsc(top).promotable {
            at = top;
            let parent = work.cluster.rsc(top).id.to_string();
            out.line(&format!("Using parent '{parent}' for move instead of '{name}'"));
            name = parent;
        } else {
            out.line(&format!("Ignoring --promoted option: {name} is not promotable"));
            promoted = false;
        }
    }
    let mut active = active_nodes(work, at);
    if work.cluster.rsc(at).promotable {
        let on = promoted_nodes(work, at);
        if promoted || !on.is_empty() {
            active = on;
        }
    }
    let is_clone = work.cluster.rsc(at).def.kind == ResourceKind::Clone;
    if active.len() > 1 && !is_clone {
        return Err(ToolError::silent(exit::MULTIPLE));
    }
    let current = if let [one] = active[..] { Some(one) } else { None };
    if current == Some(dest) && !work.force {
        return Err(ToolError::silent(exit::EXISTS));
    }
    let dest_name = work.cluster.node(dest).name.to_string();
    let mut steps =
        vec![removing(&prefer_id(&name), None), removing(&ban_id(&name, &dest_name), None)];
    let end = lifetime(work, out)?;
    let role = role(work, promoted);
    let constraint =
        Preference { ban: false, rsc: &name, node: &dest_name, role, end: end.as_deref() };
    steps.push(merging("constraints", constraint.to_xml()));
    if work.force && current != Some(dest) {
        match current {
            Some(current) => {
                let node = work.cluster.node(current).name.to_string();
                steps.extend(banning(work, &name, &node, promoted, out)?);
            }
            None if active.len() > 1 => {
                let state = if promoted { "promoted" } else { "active" };
                let count = active.len();
                out.line(&format!(
                    "Resource '{name}' is currently {state} in {count} locations. One may now \
                     move to {dest_name}"
                ));
                out.line(&format!(
                    "To prevent '{name}' from being {state} at a specific location, specify a \
                     node"
                ));
            }
            None => {}
        }
    }
    work.commit(steps)
}

/// Deletes a location constraint if it exists; with `node`, only if it names that node.
fn removing(id: &str, node: Option<&str>) -> Operation {
    let mut doc = Doc::new("constraints");
    let location = doc.append_with(doc.root_id(), "rsc_location", &[("id", id)]);
    if let Some(node) = node {
        doc.set_attr(location, "node", node);
    }
    deleting("constraints", doc.to_compact_xml())
}

/// Removes constraints made by this tool, for one node or for all.
fn clearing(work: &CommandContext<'_>, node: Option<&str>) -> Vec<Operation> {
    let rsc = &work.name;
    let nodes: Vec<&str> = match node {
        Some(node) => vec![node],
        None => work.cluster.view.nodes.iter().map(|n| &*n.name).collect(),
    };
    let prefer = prefer_id(rsc);
    let [rule, ..] = rule_ids(&prefer, rsc).unwrap_or_default();
    let mut steps = Vec::new();
    for node in nodes {
        steps.push(Operation::delete_xpath(format!(
            "/cib/configuration/constraints/rsc_location[@id={}]\
             [rule[@id={}]/expression[@attribute='#uname' and @value={}]]",
            quoted(&prefer),
            quoted(&rule),
            quoted(node)
        )));
        steps.push(removing(&ban_id(rsc, node), None));
        steps.push(removing(&prefer, (!work.force).then_some(node)));
    }
    steps
}

/// Ids of all location constraints, sorted.
fn location_ids(doc: &Doc) -> Vec<String> {
    let mut ids: Vec<String> = doc
        .root()
        .descendants()
        .filter(|n| n.name() == "rsc_location")
        .filter_map(|n| n.attr("id"))
        .map(str::to_string)
        .collect();
    ids.sort();
    ids
}

pub(super) fn clear(work: &mut CommandContext<'_>, out: &mut Out) -> Result<(), ToolError> {
    let before = location_ids(&work.cluster.doc);
    let node = work.node_name();
    let steps = match work.given.has("expired") {
        true => clearing_expired(work, node.as_deref()),
        false => clearing(work, node.as_deref()),
    };
    work.commit(steps)?;
    let after = work.cib.read().map_err(|e| {
        ToolError::new(e.exit_code(), format!("Could not get modified CIB: {}", e.kind.text()))
    })?;
    let after = location_ids(&after);
    for id in before.iter().filter(|id| !after.contains(id)) {
        out.line(&format!("Removing constraint: {id}"));
    }
    Ok(())
}

fn clearing_expired(work: &CommandContext<'_>, node: Option<&str>) -> Vec<Operation> {
    let now = dc_time(&work.cluster.doc).epoch();
    let mut over = Vec::new();
    for location in work.cluster.doc.root().descendants().filter(|n| n.name() == "rsc_location") {
        let (Some(id), rsc) = (location.attr("id"), location.attr("rsc").unwrap_or_default())
        else {
            continue;
        };
        let Some([.., date_id]) = rule_ids(id, rsc) else { continue };
        if !work.name.is_empty() && rsc != work.name {
            continue;
        }
        if promoted_only(work) && !matches!(location.attr("role"), Some("Promoted" | "Master")) {
            continue;
        }
        let below: Vec<_> = location.descendants().collect();
        let on = |name: &str| {
            location.attr("node") == Some(name)
                || below
                    .iter()
                    .any(|n| n.attr("attribute") == Some("#uname") && n.attr("value") == Some(name))
        };
        if node.is_some_and(|n| !on(n)) {
            continue;
        }
        let date = below
            .iter()
            .find(|n| n.name() == "date_expression" && n.attr("id") == Some(&date_id))
            .and_then(|n| n.attr("end"))
            .and_then(Date::parse);
        if date.is_some_and(|end| end.epoch() < now) {
            over.push(removing(id, None));
        }
    }
    over
}
