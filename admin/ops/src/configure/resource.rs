//! Finds resources, and changes resources, groups and clones.
//!
//! Most functions only build an [`Operation`] from a CIB, which the caller previews or sends. The exceptions are those
//! that take a [`Cluster`], such as [`clean_up`], which send requests to the daemon.

mod arrange;
pub mod hold;
mod known;
pub mod placement;
mod restart;
pub mod words;

use std::collections::BTreeSet;

use admin_base::rules::is_clone_option;
use anyhow::bail;
use cib_model::Role;
use cib_store::Operation;
use cib_xml::{Doc, Node, quoted};
use crm_api::Request;
use crm_scheduler::overview::{NodeView, Overview, RscView};

use crate::Cluster;
pub use crate::shared::edit::KINDS;
use crate::shared::edit::{self, add_pairs, merge, pair, unknown};
use crate::state::status;
use crate::syntax::entry::intervals::monitors_of;
use crate::syntax::entry::{self, monitors};
pub use arrange::{ungroup, unwrap};
pub(crate) use restart::restart_to_the_end;
pub use restart::{restart, restart_rolling};

/// The `resources` section.
pub fn resources(cib: &Doc) -> Option<Node<'_>> {
    cib_model::section(cib.root(), "resources")
}

/// Finds the resource `id`.
///
/// # Errors
/// If it does not exist; the error lists the existing resources.
pub fn find<'a>(cib: &'a Doc, id: &str) -> anyhow::Result<Node<'a>> {
    let all = || {
        let all = resources(cib).into_iter().flat_map(|r| r.descendants());
        all.filter(|n| KINDS.contains(&n.name()))
    };
    if let Some(found) = all().find(|n| n.attr("id") == Some(id)) {
        return Ok(found);
    }
    if let Some(members) = tagged(cib, id) {
        bail!("'{id}' is a tag, but this needs one resource: it has {}", members.join(", "));
    }
    let names: Vec<&str> = all().filter_map(|n| n.attr("id")).collect();
    Err(unknown("resource", id, &names))
}

/// The members of the tag `id`, if there is one.
pub fn tagged<'a>(cib: &'a Doc, id: &str) -> Option<Vec<&'a str>> {
    let tag = cib_model::section(cib.root(), "tags")?
        .children()
        .find(|tag| tag.attr("id") == Some(id))?;
    Some(tag.children().filter_map(|member| member.attr("id")).collect())
}

/// Replaces each tag by its members.
pub fn untagged(cib: &Doc, ids: &[String]) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for id in ids.iter().flat_map(|id| tagged(cib, id).unwrap_or_else(|| vec![id])) {
        if !all.iter().any(|known| known == id) {
            all.push(id.to_owned());
        }
    }
    all
}

/// Like [`find`], for a constraint. A tag is represented by its first member.
///
/// # Errors
/// If there is neither such a resource nor such a tag.
pub fn find_constrained<'a>(cib: &'a Doc, id: &str) -> anyhow::Result<Node<'a>> {
    let members = tagged(cib, id).unwrap_or_default();
    match members.into_iter().find_map(|member| find(cib, member).ok()) {
        Some(first) => Ok(first),
        None => find(cib, id),
    }
}

/// The names of a resource or its descendants in the executors and the operation history. Includes deleted
/// resources that are still tracked.
pub fn executor_names(view: &Overview, id: &str) -> BTreeSet<String> {
    let is_named = |rsc: &&RscView| *rsc.id == *id || *rsc.shown_id == *id || *rsc.def.id == *id;
    let executor_name = |rsc: &RscView| {
        // The instances of an anonymous clone have no instance number in the executor.
        let default = if rsc.unique { &rsc.id } else { &rsc.def.id };
        rsc.history_id.as_deref().unwrap_or(default).to_owned()
    };

    let primitives = status::primitives(view, view.resources.iter().filter(is_named));
    primitives.into_iter().map(executor_name).collect()
}

/// Builds a `<primitive>` from tokens: parameters `NAME=VALUE`, then any number of `op ACTION NAME=VALUE …`,
/// `meta NAME=VALUE …` and `utilization NAME=VALUE …`. Unless the tokens define a monitor, it gets one; with a
/// template, [`create`] decides that.
///
/// # Errors
/// If the agent name or a token is invalid.
pub fn primitive(id: &str, agent: &str, words: &[String], disabled: bool) -> anyhow::Result<Doc> {
    Place::Alone.primitive(id, agent, words, disabled)
}

/// The parent of a new resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// At the top level.
    Alone,
    /// At the end of this group, which is created if it does not exist.
    Group(&'a str),
    /// Into the containers of this bundle.
    Bundle(&'a str),
    /// Into a clone.
    Clone,
    /// Into a promotable clone.
    Promotable,
}

impl Place<'_> {
    /// Like [`primitive`], with the default operations for this place.
    ///
    /// # Errors
    /// As [`primitive`].
    pub fn primitive(
        self,
        id: &str,
        agent: &str,
        words: &[String],
        disabled: bool,
    ) -> anyhow::Result<Doc> {
        let mut all = vec![id.to_owned(), agent.to_owned()];
        all.extend(words::interpreted(words, agent.starts_with("stonith:")));
        let mut new = entry::element("primitive", &all)?;
        let root = new.root_id();

        if disabled {
            let role = ["meta", "target-role=Stopped"].map(str::to_owned);
            entry::change(&mut new, "resources", root, &role, entry::update)?;
        }

        // A template (`@NAME`) may define the monitor. Every member verifies a fence device, so a monitor would only
        // add logins.
        let needs_monitor = !agent.starts_with('@') && !agent.starts_with("stonith:");
        // In the other places, the roles to monitor depend on the configuration, so `create` adds the monitors.
        if matches!(self, Place::Alone | Place::Promotable) && needs_monitor {
            monitors::add_missing(&mut new, root, None, self == Place::Promotable)?;
        }
        Ok(new)
    }

    /// Whether the primitive `new` would be promotable in this place.
    fn is_promotable(self, cib: &Doc, new: &Doc) -> anyhow::Result<bool> {
        Ok(match self {
            Place::Alone => false,
            Place::Promotable => true,
            Place::Clone => cib_model::is_promotable(in_new_clone(new, false)?.root()),
            Place::Group(id) | Place::Bundle(id) => {
                find(cib, id).is_ok_and(cib_model::is_promotable)
            }
        })
    }
}

/// The template that a primitive is made from.
fn template_of<'a>(cib: &'a Doc, primitive: Node<'_>) -> Option<Node<'a>> {
    let id = primitive.attr("template")?;
    resources(cib)?.children_named("template").find(|template| template.attr("id") == Some(id))
}

/// Rewrites the words of a command that changes a resource, as [`words::interpreted`] does.
pub fn interpreted_for(resource: Node<'_>, given: &[String]) -> Vec<String> {
    if resource.name() == "bundle" {
        return given.to_vec();
    }
    let agent = template_of(resource.doc(), resource).unwrap_or(resource);
    words::interpreted(given, agent.attr("class") == Some("stonith"))
}

/// Builds the operation that creates a resource from [`primitive`], with the monitors and safe values that it lacks.
///
/// # Errors
/// If the resource already exists.
pub fn create(cib: &Doc, new: &Doc, place: Place<'_>) -> anyhow::Result<Operation> {
    let mut completed = new.clone();
    let template = template_of(cib, new.root());
    monitors::add_missing(&mut completed, new.root_id(), template, place.is_promotable(cib, new)?)?;

    let creation = put(cib, &completed, place)?;
    known::complete(cib, &completed, place, creation)
}

/// Builds the operation that adds a primitive as it is.
///
/// # Errors
/// If the resource already exists.
pub fn put(cib: &Doc, new: &Doc, place: Place<'_>) -> anyhow::Result<Operation> {
    let id = new.root().attr("id").unwrap_or_default();
    match place {
        Place::Alone => Ok(edit::create("resources", new)),
        Place::Clone => Ok(edit::create("resources", &in_new_clone(new, false)?)),
        Place::Promotable => Ok(edit::create("resources", &in_new_clone(new, true)?)),
        Place::Group(_) | Place::Bundle(_) if find(cib, id).is_ok() => {
            bail!("resource '{id}' already exists");
        }
        Place::Group(group) => {
            ensure_may_be_group(cib, group, &[id])?;
            Ok(merge("resources", &wrap_in("group", group, new)))
        }
        Place::Bundle(bundle) => {
            ensure_bundle_accepts_resource(cib, bundle)?;
            Ok(merge("resources", &wrap_in("bundle", bundle, new)))
        }
    }
}

/// Requires that `group` names a group, or nothing yet.
fn ensure_may_be_group(cib: &Doc, group: &str, members: &[impl AsRef<str>]) -> anyhow::Result<()> {
    if members.iter().any(|member| member.as_ref() == group) {
        bail!(
            "a resource and its group cannot both be named '{group}': choose another name for one of them"
        );
    }
    if find(cib, group).is_ok_and(|found| found.name() != "group") {
        bail!("{group} is not a group: choose another name for the group");
    }
    Ok(())
}

/// Requires a bundle that has no resource yet, and whose containers the cluster can connect to.
fn ensure_bundle_accepts_resource(cib: &Doc, bundle: &str) -> anyhow::Result<()> {
    let element = find(cib, bundle)?;
    if element.name() != "bundle" {
        bail!("'{bundle}' is not a bundle");
    }
    if let Some(inner) = element.child("primitive").and_then(|inner| inner.attr("id")) {
        bail!("the bundle {bundle} already has a resource: {inner}");
    }

    let network = element.child("network");
    let has = |name| network.is_some_and(|network| network.attr(name).is_some());
    if !has("ip-range-start") && !has("control-port") {
        bail!(
            "the cluster could not reach a resource inside {bundle}, and would stop its containers: \
             give the bundle an ip-range-start or a control-port first"
        );
    }
    Ok(())
}

/// Wraps a resource in an element.
fn wrap_in(kind: &str, id: &str, inner: &Doc) -> Doc {
    let mut element = edit::element(kind, &[("id", id)]);
    element.append_copy(element.root_id(), inner.root());
    element
}

/// Wraps a new primitive in a clone, which takes the options that have no effect on a primitive.
fn in_new_clone(new: &Doc, promotable: bool) -> anyhow::Result<Doc> {
    let is_for_clone = |name: &str| {
        cib_model::CLONE_META
            .iter()
            .any(|option| option.name == name || option.former == Some(name))
    };
    let mut inner = new.clone();
    let pairs = take_meta(&mut inner, is_for_clone);
    wrap_in_clone(inner.root(), &pairs, promotable)
}

/// Removes the selected meta-attributes from a resource, and returns them as `NAME=VALUE`.
fn take_meta(resource: &mut Doc, is_selected: impl Fn(&str) -> bool) -> Vec<String> {
    let before = resource.clone();
    let mut pairs = Vec::new();

    for block in before.root().children_named("meta_attributes") {
        let (moved, kept): (Vec<_>, Vec<_>) =
            block.children().partition(|pair| pair.attr("name").is_some_and(&is_selected));
        for pair in &moved {
            let [name, value] = ["name", "value"].map(|key| pair.attr(key).unwrap_or_default());
            pairs.push(format!("{name}={value}"));
            resource.detach(pair.id());
        }
        if kept.is_empty() && !moved.is_empty() {
            resource.detach(block.id());
        }
    }
    pairs
}

/// Wraps `inner` in a clone.
fn wrap_in_clone(inner: Node<'_>, pairs: &[String], promotable: bool) -> anyhow::Result<Doc> {
    let id = format!("{}-clone", inner.attr("id").unwrap_or_default());
    let mut doc = edit::element("clone", &[("id", &id)]);
    let root = doc.root_id();
    doc.append_copy(root, inner);

    let mut pairs = pairs.to_vec();
    if promotable {
        pairs.retain(|pair| !pair.starts_with("promotable="));
        pairs.push("promotable=true".to_owned());
    }
    add_pairs(&mut doc, root, "meta_attributes", &id, &pairs)?;
    Ok(doc)
}

/// Replaces a resource by another element, in one operation.
fn replace_by(old: &[&str], new: &Doc) -> Operation {
    let mut operations = Vec::new();
    for id in old {
        let xpath = format!("/cib/configuration/resources//*[@id={}]", quoted(id));
        operations.push(Operation::DeleteAll { xpath });
    }
    operations.push(merge("resources", new));
    Operation::Transaction(operations)
}

/// Builds the operation that clones a resource or group.
///
/// # Errors
/// If the resource does not exist, or is part of another one.
pub fn wrap(cib: &Doc, id: &str, pairs: &[String], promotable: bool) -> anyhow::Result<Operation> {
    let inner = find(cib, id)?;
    if let Some(parent) = inner.parent()
        && parent.name() != "resources"
    {
        bail!("{id} is already part of {}", parent.attr("id").unwrap_or("something"));
    }

    // Clone options had no effect on the resource. Move them to the clone, unless the command sets them.
    let mut inner = Doc::from_node(inner);
    let mut options = take_meta(&mut inner, is_clone_option);
    let name = |pair: &str| pair.split('=').next().map(str::to_owned);
    options.retain(|option| !pairs.iter().any(|given| name(given) == name(option)));
    options.extend(pairs.iter().map(|pair| words::respelled(pair)));

    let mut clone = wrap_in_clone(inner.root(), &options, promotable)?;
    if cib_model::is_promotable(clone.root()) {
        monitor_both_roles(cib, &mut clone)?;
    }
    Ok(replace_by(&[id], &clone))
}

/// Gives each monitored primitive in a new promotable clone a monitor for each role.
fn monitor_both_roles(cib: &Doc, clone: &mut Doc) -> anyhow::Result<()> {
    let primitives = clone.root().descendants().filter(|element| element.name() == "primitive");
    let primitives: Vec<_> = primitives.map(|one| (one.id(), template_of(cib, one))).collect();

    for (primitive, template) in primitives {
        let is_monitored = {
            let sources = std::iter::once(clone.node(primitive)).chain(template);
            sources.flat_map(monitors_of).next().is_some()
        };
        if is_monitored {
            monitors::add_missing(clone, primitive, template, true)?;
        }
    }
    Ok(())
}

/// Whether a resource is, or is part of, a promotable clone or bundle.
pub fn is_promotable(resource: Node<'_>) -> bool {
    cib_model::is_promotable(resource)
}

/// Builds the operation that puts primitives into a group.
///
/// # Errors
/// If a resource does not exist or is not a primitive.
pub fn group(cib: &Doc, group: &str, ids: &[String]) -> anyhow::Result<Operation> {
    ensure_may_be_group(cib, group, ids)?;

    let mut doc = edit::element("group", &[("id", group)]);
    let root = doc.root_id();
    for id in ids {
        let element = find(cib, id)?;
        if element.name() != "primitive" {
            bail!("{id} is a {}: only primitives can be in a group", element.name());
        }
        doc.append_copy(root, element);
    }
    let old: Vec<&str> = ids.iter().map(String::as_str).collect();
    Ok(replace_by(&old, &doc))
}

/// Builds the operation that deletes a resource and all references to it.
///
/// # Errors
/// If the resource does not exist, or is a fence device used by a fencing level.
pub fn delete(cib: &Doc, id: &str) -> anyhow::Result<Operation> {
    let element = find(cib, id)?;

    // Deleting the last member also deletes its group or clone.
    let mut top = element;
    while let Some(parent) = top.parent().filter(|p| KINDS.contains(&p.name())) {
        if parent.children().filter(|c| KINDS.contains(&c.name())).count() > 1 {
            break;
        }
        top = parent;
    }

    let deleted = top.descendants().filter(|n| KINDS.contains(&n.name()));
    for id in deleted.filter_map(|n| n.attr("id")) {
        ensure_not_in_fencing_level(cib, id)?;
    }

    edit::change(cib, |doc| {
        crm_procedures::references::delete(doc, top.id());
        Ok(())
    })
}

/// Rejects deleting a fence device used by a level: that level would then fail, unnoticed until the node must
/// be fenced.
fn ensure_not_in_fencing_level(cib: &Doc, id: &str) -> anyhow::Result<()> {
    let levels = cib_model::section(cib.root(), "fencing-topology");
    let mut levels = levels.into_iter().flat_map(|all| all.children_named("fencing-level"));
    let uses_device = |level: &Node<'_>| {
        level.attr("devices").is_some_and(|all| all.split(',').any(|device| device.trim() == id))
    };
    let Some(level) = levels.find(uses_device) else { return Ok(()) };

    let attr = |name| level.attr(name).unwrap_or_default();
    let target = ["target", "target-pattern", "target-value"].map(attr).concat();
    bail!(
        "{id} is in level {} of {target}: delete that level first, with 'systole stonith level delete' or \
         'systole edit'",
        attr("index")
    )
}

/// Updates a resource's name-value pairs in place, or adds them to its first block; an empty value removes a
/// pair. Blocks with a rule are untouched, as they apply only to some nodes or times.
///
/// Returns `None` if there is nothing to change.
///
/// # Errors
/// If there is no such resource, or an item of `pairs` is malformed.
pub fn set(
    cib: &Doc,
    id: &str,
    block: &str,
    pairs: &[String],
) -> anyhow::Result<Option<Operation>> {
    let element = find(cib, id)?;
    let mut operations = Vec::new();
    for text in pairs {
        let (name, value) = pair(text)?;
        operations.push(crm_procedures::edit::set_in_resource(element, block, name, value));
    }

    let operation = edit::all(operations);
    Ok(if operation == edit::NOTHING { None } else { Some(operation) })
}

/// Builds the operation that sets one meta-attribute, or removes it if the value is empty.
pub(crate) fn set_meta(cib: &Doc, id: &str, name: &str, value: &str) -> anyhow::Result<Operation> {
    Ok(set(cib, id, "meta_attributes", &[format!("{name}={value}")])?.unwrap_or(edit::NOTHING))
}

/// Builds the operation that sets a resource's target role, or removes it.
///
/// # Errors
/// If there is no such resource.
pub fn set_target_role(cib: &Doc, id: &str, role: Option<Role>) -> anyhow::Result<Operation> {
    set_meta(cib, id, "target-role", &role.map(|role| format!("{role:?}")).unwrap_or_default())
}

/// Builds the operation that enables a resource. As with pcs, a clone or bundle and the resource inside it are
/// enabled together.
///
/// # Errors
/// If there is no such resource.
pub fn enable(cib: &Doc, id: &str) -> anyhow::Result<Operation> {
    let resource = find(cib, id)?;
    let mut ids = vec![id];

    let is_wrapper = |element: &Node<'_>| matches!(element.name(), "clone" | "master" | "bundle");
    if is_wrapper(&resource) {
        let inner = resource.children().filter(|child| KINDS.contains(&child.name()));
        ids.extend(inner.filter_map(|child| child.attr("id")));
    }
    ids.extend(resource.parent().filter(is_wrapper).and_then(|wrapper| wrapper.attr("id")));

    edit::each(cib, &ids, |cib, id| set_target_role(cib, id, None))
}

/// A place in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beside<'a> {
    Before(&'a str),
    After(&'a str),
}

/// Extends an operation that appends `ids` to a group, so that it puts them beside another member instead.
///
/// # Errors
/// If `place` does not name another member of the group.
pub fn put_beside(
    cib: &Doc,
    append: &Operation,
    group: &str,
    ids: &[String],
    place: Beside<'_>,
) -> anyhow::Result<Operation> {
    let mut after = crate::writing::preview::after(cib, append)?;
    let parent = find(&after, group)?;
    let members = parent.children().filter(|child| child.name() == "primitive");
    let (moved, others): (Vec<Node<'_>>, Vec<Node<'_>>) =
        members.partition(|member| ids.iter().any(|id| member.attr("id") == Some(id)));

    let (Beside::Before(name) | Beside::After(name)) = place;
    let names = Vec::from_iter(others.iter().filter_map(|member| member.attr("id")));
    let Some(at) = names.iter().position(|other| *other == name) else {
        return Err(unknown(&format!("in the group {group}, the other member"), name, &names));
    };
    let next_index = match place {
        Beside::Before(_) => at,
        Beside::After(_) => at + 1,
    };
    let next = others.get(next_index).map(|member| member.id());

    let parent = parent.id();
    let moved = Vec::from_iter(moved.into_iter().map(Node::id));
    for member in moved {
        after.detach(member);
        after.attach(parent, member, next);
    }
    Ok(edit::difference(cib, &after))
}

/// Builds the operation that removes the `move` and `ban` constraints. In a group, those of all its parts.
///
/// # Errors
/// If there are none.
pub fn clear(cib: &Doc, id: &str) -> anyhow::Result<Operation> {
    let parts = placement::moving_together(cib, id).into_iter();
    let tests = Vec::from_iter(parts.map(|part| format!("@rsc={}", quoted(part))));
    let xpath = format!(
        "/cib/configuration/constraints/rsc_location[{}][starts-with(@id,'cli-')]",
        tests.join(" or ")
    );
    let what =
        format!("constraint created by 'move' or 'ban' for {id}; see 'systole constraint list'");
    edit::delete(cib, &xpath, &what)
}

/// Clears failures and reprobes the given resources (default: those with failures), on one node or all.
///
/// # Errors
/// If there is no such resource, or the cluster rejects the request.
pub fn clean_up(
    cluster: &mut Cluster,
    ids: impl IntoIterator<Item = impl AsRef<str>>,
    node: Option<String>,
) -> anyhow::Result<()> {
    let mut ids = ids.into_iter().peekable();
    if ids.peek().is_none() {
        return clean_up_failed(cluster, node);
    }
    for name in tracked_names(&cluster.cib()?, ids)? {
        cluster.ask(Request::ForgetResource { node: node.clone(), resource: Some(name) })?;
    }
    Ok(())
}

/// Says that the causes of failed starts are gone, so that the forecast no longer holds them against the nodes. Without
/// `ids`, that goes for all resources. What the failovers of a database have lost is dismissed only if `ids` names it.
///
/// # Errors
/// If a resource is unknown, the node is offline, or the cluster rejects the request.
pub fn declare_repaired(
    cluster: &mut Cluster,
    ids: &[String],
    node: Option<String>,
) -> anyhow::Result<()> {
    cluster.ensure_live()?;
    let mut nodes = cluster.info()?.nodes.into_iter();
    if let Some((_, name, _)) =
        nodes.find(|(_, name, is_member)| !is_member && node.as_ref() == Some(name))
    {
        return Err(crate::ErrorKind::Refused.error(format!(
            "{name} is offline, and keeps the record of its failures itself: repeat this once it is back"
        )));
    }

    if ids.is_empty() {
        return cluster.ask(Request::ForgetFailedStarts { node, resource: None }).map(drop);
    }

    let cib = cluster.cib()?;
    for name in tracked_names(&cib, ids.iter())? {
        if let Some(dismissal) = database_workload::losses::dismiss(&cib, &name) {
            cluster.write(dismissal)?;
        }
        cluster.ask(Request::ForgetFailedStarts { node: node.clone(), resource: Some(name) })?;
    }
    Ok(())
}

/// Clears all failures, and probes all resources again.
///
/// # Errors
/// If the cluster rejects the request.
pub fn refresh_all(cluster: &mut Cluster, node: Option<String>) -> anyhow::Result<()> {
    cluster.ask(Request::ForgetResource { node, resource: None }).map(drop)
}

/// Cleans up the resources that have failures, on one node or all.
fn clean_up_failed(cluster: &mut Cluster, only_node: Option<String>) -> anyhow::Result<()> {
    let view = status::view_of(cluster.cib()?);
    let is_selected = |node: &NodeView| {
        node.online && only_node.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&node.name))
    };

    // If no online node matches, leave the request to the daemon. It refuses an unknown node, and releases the
    // shutdown locks of one that is offline.
    if !cluster.is_live() || !view.nodes.iter().any(is_selected) {
        return refresh_all(cluster, only_node);
    }

    for (node_index, node) in view.nodes.iter().enumerate() {
        if !is_selected(node) {
            continue;
        }
        for id in failed_resources(&view, node_index) {
            cluster.ask(Request::ForgetResource {
                node: Some(node.name.to_string()),
                resource: Some(id.to_owned()),
            })?;
        }
    }
    Ok(())
}

/// The resources that have a failed operation, a fail count or a count of monitor retries on a node.
fn failed_resources(view: &Overview, node_index: usize) -> BTreeSet<&str> {
    let mut ids = BTreeSet::new();
    for failure in view.failed.iter().filter(|failure| failure.node == node_index) {
        if let Some((id, ..)) = failure.op.key().and_then(cib_model::parse_op_key) {
            ids.insert(id);
        }
    }

    for (name, _) in &view.nodes[node_index].attrs {
        // A fail count is named `fail-count-RESOURCE#OPERATION_INTERVAL`.
        if let Some(rest) = name.strip_prefix("fail-count-") {
            ids.extend(rest.split('#').next());
        } else if let Some(id) = name.strip_prefix(cib_model::monitor_retries::ATTRIBUTE) {
            ids.insert(id);
        }
    }
    ids
}

/// The [`executor_names`] of resources, all of which must be configured or still tracked.
pub fn tracked_names(
    cib: &Doc,
    ids: impl IntoIterator<Item = impl AsRef<str>>,
) -> anyhow::Result<BTreeSet<String>> {
    let view = status::view_of(cib.clone());

    let mut names = BTreeSet::new();
    for id in ids {
        let tracked = executor_names(&view, id.as_ref());
        if tracked.is_empty() {
            // Fails unless the resource is at least configured.
            find(cib, id.as_ref())?;
        }
        names.extend(tracked);
    }
    Ok(names)
}

/// Whether the configuration keeps the resource stopped.
pub fn is_stopped(rsc: &RscView) -> bool {
    rsc.meta
        .iter()
        .any(|(name, value)| &**name == "target-role" && value.eq_ignore_ascii_case("stopped"))
}

#[cfg(test)]
mod tests {
    use cib_xml::Style;
    use crm_procedures::pause::Pause;

    use super::*;
    use crate::writing::preview;

    #[test]
    fn builds_primitive_from_tokens() {
        let words: Vec<String> =
            "ip=10.0.0.1 op monitor interval=1s timeout=5s meta migration-threshold=3"
                .split(' ')
                .map(str::to_owned)
                .collect();
        let doc = primitive("vip", "ocf:systole:vip", &words, false).unwrap();
        assert_eq!(
            doc.root().to_xml(Style::Compact),
            "<primitive id=\"vip\" class=\"ocf\" provider=\"systole\" type=\"vip\">\
             <instance_attributes id=\"vip-instance_attributes\"><nvpair \
             id=\"vip-instance_attributes-ip\" name=\"ip\" value=\"10.0.0.1\"/>\
             </instance_attributes><meta_attributes id=\"vip-meta_attributes\"><nvpair \
             id=\"vip-meta_attributes-migration-threshold\" name=\"migration-threshold\" \
             value=\"3\"/></meta_attributes><operations><op id=\"vip-monitor-1s\" \
             name=\"monitor\" interval=\"1s\" timeout=\"5s\"/></operations></primitive>"
        );
    }

    #[test]
    fn cleanup_uses_executor_names_of_all_members() {
        let primitive =
            |id: &str| format!("<primitive id=\"{id}\" class=\"ocf\" provider=\"t\" type=\"x\"/>");
        let clone = |id, unique, inner: String| {
            format!(
                "<clone id=\"{id}\"><meta_attributes id=\"{id}-m\"><nvpair id=\"{id}-n\" \
                 name=\"globally-unique\" value=\"{unique}\"/></meta_attributes>{inner}</clone>"
            )
        };
        let group = |id, members: [&str; 2]| {
            format!("<group id=\"{id}\">{}</group>", members.map(primitive).concat())
        };
        let node = |id| format!("<node id=\"{id}\" uname=\"n{id}\"/>");
        let state = |id| {
            format!(
                "<node_state id=\"{id}\" uname=\"n{id}\" in_ccm=\"true\" crmd=\"online\" \
                 join=\"member\" expected=\"member\"/>"
            )
        };
        let resources = [
            primitive("p"),
            group("g", ["a", "b"]),
            clone("c", "false", group("h", ["d", "e"])),
            clone("u", "true", primitive("f")),
        ];
        let xml = format!(
            "<cib crm_feature_set=\"3.19.0\" validate-with=\"pacemaker-3.9\" epoch=\"1\" \
             num_updates=\"0\" admin_epoch=\"0\" have-quorum=\"1\"><configuration><crm_config/>\
             <nodes>{}</nodes><resources>{}</resources><constraints/></configuration>\
             <status>{}</status></cib>",
            ["1", "2"].map(node).concat(),
            resources.concat(),
            ["1", "2"].map(state).concat(),
        );
        let view = status::view_of(Doc::parse(&xml).unwrap());
        for (id, expected) in [
            ("p", &["p"][..]),
            ("g", &["a", "b"]),
            ("a", &["a"]),
            ("c", &["d", "e"]),
            ("h", &["d", "e"]),
            ("d", &["d"]),
            ("u", &["f:0", "f:1"]),
            ("f", &["f:0", "f:1"]),
            ("f:1", &["f:1"]),
            ("nothing", &[]),
        ] {
            let names: Vec<String> = executor_names(&view, id).into_iter().collect();
            assert_eq!(names, expected, "{id}");
        }
    }

    #[test]
    fn restart_stop_expires_and_preserves_target_role() {
        let cib = Doc::parse(
            "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
             <configuration><crm_config/><nodes/><resources><primitive id=\"db\" class=\"ocf\" \
             provider=\"t\" type=\"x\"><meta_attributes id=\"m\"><nvpair id=\"n\" name=\"target-role\" \
             value=\"Started\"/></meta_attributes></primitive></resources><constraints/></configuration>\
             <status/></cib>",
        );
        let cib = cib.unwrap();
        let stopped = |end: &str| {
            let after =
                preview::after(&cib, &Pause::of(find(&cib, "db").unwrap(), end).begin).unwrap();
            assert_eq!(preview::schema_problems(&after), [""; 0]);
            assert!(after.root().find_id("n").is_some_and(|n| n.attr("value") == Some("Started")));
            is_stopped(&status::view_of(after).resources[0])
        };
        assert!(stopped("9999-01-01 00:00:00Z"));
        assert!(!stopped("2000-01-01 00:00:00Z"));
    }

    #[test]
    fn instance_ban_expires() {
        let cib = Doc::parse(
            "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
             <configuration><crm_config/><nodes><node id=\"1\" uname=\"a\"/><node id=\"2\" uname=\"b\"/>\
             </nodes><resources><clone id=\"web\"><primitive id=\"httpd\" class=\"ocf\" provider=\"t\" \
             type=\"x\"/></clone></resources><constraints/></configuration><status/></cib>",
        );
        let cib = cib.unwrap();
        let banned = |end: &str| -> Vec<String> {
            let ban = Pause::on_node("web", "a", end).begin;
            let after = preview::after(&cib, &ban).unwrap();
            assert_eq!(preview::schema_problems(&after), [""; 0]);
            let view = status::view_of(after);
            view.bans.iter().map(|ban| view.nodes[ban.node].name.to_string()).collect()
        };
        assert_eq!(banned("9999-01-01 00:00:00Z"), ["a"]);
        assert_eq!(banned("2000-01-01 00:00:00Z"), [""; 0]);
    }

    #[test]
    fn errors_name_the_invalid_token() {
        for (agent, words, expected) in [
            ("ocf:a", vec![], "is not a valid agent name"),
            ("Dummy", vec!["ip".to_owned()], "'ip' is not of the form"),
            ("Dummy", vec!["op".to_owned()], "followed by an action"),
        ] {
            let error = primitive("r", agent, &words, false).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
