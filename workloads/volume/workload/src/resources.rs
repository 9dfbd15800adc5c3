//! The resources and constraints of a volume.
//!
//! ```text
//! NAME-disk-clone ─► NAME-drbd-clone, promoted ─► NAME ─► its users
//! writes the file    DRBD's own agent             the file system
//! ```

use std::collections::BTreeSet;

use cib_model::section;
use cib_store::{Operation, Target};
use cib_xml::{Doc, Node, NodeId, path_of};
use crm_api::secret::MARK;
use crm_procedures::edit::{self, xml_id};

use crate::definition::{
    self, Definition, FileSystem, SECRET, clone_id, disk_id, drbd_device, drbd_id,
};

/// The ids of the fence handler's constraints begin with this.
pub(crate) const FENCE_PREFIX: &str = crm_procedures::split::DRBD_FENCE_PREFIX;

/// An action, its timeout, its interval, and its role.
type Op = (&'static str, &'static str, &'static str, Option<&'static str>);

const DISK_OPS: &[Op] = &[
    ("start", "90s", "0s", None),
    ("stop", "60s", "0s", None),
    ("reload-agent", "90s", "0s", None),
    ("monitor", "60s", "60s", None),
];

/// The timeouts are those that the agent advises. Only a monitor updates the promotion score of a secondary, so it
/// runs more often than advised.
const DRBD_OPS: &[Op] = &[
    ("start", "240s", "0s", None),
    ("stop", "100s", "0s", None),
    ("promote", "90s", "0s", None),
    ("demote", "90s", "0s", None),
    ("notify", "90s", "0s", None),
    ("monitor", "60s", "10s", Some("Unpromoted")),
    ("monitor", "60s", "29s", Some("Promoted")),
];

/// A mount replays the journal, and an unmount writes the cache.
const MOUNT_OPS: &[Op] =
    &[("start", "120s", "0s", None), ("stop", "120s", "0s", None), ("monitor", "60s", "30s", None)];

/// A failed start or promotion is tried again, so that the volume recovers without a command.
const RETRY: (&str, &str) = ("failure-timeout", "120s");

/// The promotable primitives of DRBD's agent, each with the name of its DRBD resource.
pub fn drbd_primitives(cib: &Doc) -> Vec<(&str, &str)> {
    let is_drbd = |primitive: &Node<'_>| {
        let template = primitive.attr("template").and_then(|id| edit::resource(cib, id));
        let agent = template.unwrap_or(*primitive);
        agent.attr("provider") == Some("linbit") && agent.attr("type") == Some("drbd")
    };

    let tops = section(cib.root(), "resources").into_iter().flat_map(Node::children);
    let clones = tops.filter(|top| matches!(top.name(), "clone" | "master") && is_promotable(*top));
    let primitives = clones.flat_map(Node::descendants).filter(|one| one.name() == "primitive");
    let ids = primitives.filter(is_drbd).filter_map(|primitive| primitive.attr("id"));
    ids.filter_map(|id| Some((id, edit::parameter(cib, id, "drbd_resource")?))).collect()
}

/// The definitions that can be read.
pub fn definitions(cib: &Doc) -> Vec<Definition> {
    drbd_primitives(cib)
        .into_iter()
        .filter_map(|(_, name)| Definition::of(cib, name).ok())
        .collect()
}

fn is_promotable(clone: Node<'_>) -> bool {
    let mut pairs = clone.children_named("meta_attributes").flat_map(Node::children);
    let says_so = |pair: Node<'_>| {
        pair.attr("name") == Some("promotable") && cib_model::is_true(pair.attr("value"))
    };
    clone.name() == "master" || pairs.any(says_so)
}

/// What the commands call a DRBD primitive: the name of its volume, or else its id.
pub fn volume_name<'a>(cib: &Doc, id: &'a str) -> &'a str {
    id.strip_suffix("-drbd").filter(|name| definition::exists(cib, name)).unwrap_or(id)
}

fn constraints(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    section(cib.root(), "constraints").into_iter().flat_map(Node::children)
}

fn fence_constraints<'a>(cib: &'a Doc, primitive: &'a str) -> impl Iterator<Item = Node<'a>> {
    let clone = edit::outermost(cib, primitive);
    constraints(cib).filter(move |constraint| {
        constraint.attr("rsc") == Some(clone)
            && constraint.attr("id").is_some_and(|id| id.starts_with(FENCE_PREFIX))
    })
}

/// See [`Copies::keepers`](crate::copies::Copies::keepers).
pub(crate) fn keepers(cib: &Doc, primitive: &str) -> Option<BTreeSet<String>> {
    let expressions = fence_constraints(cib, primitive).flat_map(Node::descendants);
    let of_names = expressions.filter(|expression| expression.attr("attribute") == Some("#uname"));
    let nodes: BTreeSet<String> =
        of_names.filter_map(|expression| Some(expression.attr("value")?.to_owned())).collect();
    (!nodes.is_empty()).then_some(nodes)
}

/// The constraint that the fence handler would place, and that it removes after a sync.
pub(crate) fn place_fence(name: &str, keeper: &str) -> Operation {
    let [_, drbd] = clones(name);
    add("constraints", &fence(name, &drbd, keeper))
}

/// DRBD 9's handler finds out whether it is banned by looking for a rule with this id in the output of `crm_mon`.
fn fence(name: &str, clone: &str, keeper: &str) -> Doc {
    let id = format!("{FENCE_PREFIX}-{name}-{clone}");
    let rule_id = format!("{FENCE_PREFIX}-{name}-rule-{clone}");
    only_on_with_rule(&id, &rule_id, clone, &[keeper], Some("Promoted"))
}

pub(crate) fn lift_fence(cib: &Doc, name: &str) -> Operation {
    edit::all(fence_constraints(cib, &drbd_id(name)).map(delete))
}

fn delete(element: Node<'_>) -> Operation {
    Operation::DeleteAll { xpath: path_of(element) }
}

fn add(section: &str, element: &Doc) -> Operation {
    Operation::Create { target: Target::Section(section.to_owned()), xml: element.to_compact_xml() }
}

fn append_pairs(doc: &mut Doc, owner: (NodeId, &str), kind: &str, pairs: &[(&str, &str)]) {
    let (element, id) = owner;
    let block_id = format!("{id}-{kind}");
    let block = doc.append_with(element, kind, &[("id", &block_id)]);
    for (name, value) in pairs {
        let id = format!("{block_id}-{name}");
        doc.append_with(block, "nvpair", &[("id", &id), ("name", name), ("value", value)]);
    }
}

fn primitive(
    id: &str,
    agent: [&str; 2],
    parameters: &[(&str, &str)],
    meta: &[(&str, &str)],
    ops: &[Op],
) -> Doc {
    let [provider, kind] = agent;
    let attributes = [("id", id), ("class", "ocf"), ("provider", provider), ("type", kind)];
    let mut doc = Doc::with_attrs("primitive", &attributes);
    let root = doc.root_id();
    append_pairs(&mut doc, (root, id), "instance_attributes", parameters);
    append_pairs(&mut doc, (root, id), "meta_attributes", meta);

    let operations = doc.append_element(root, "operations");
    for (name, timeout, interval, role) in ops {
        let op_id = format!("{id}-{name}-interval-{interval}");
        let attributes =
            [("id", &*op_id), ("name", name), ("interval", interval), ("timeout", timeout)];
        let op = doc.append_with(operations, "op", &attributes);
        if let Some(role) = role {
            doc.set_attr(op, "role", role);
        }
    }
    doc
}

fn cloned(id: &str, primitive: &Doc, meta: &[(&str, &str)]) -> Operation {
    let mut doc = Doc::with_attrs("clone", &[("id", id)]);
    let root = doc.root_id();
    doc.append_copy(root, primitive.root());
    let common = [("clone-max", "2"), ("interleave", "true")];
    append_pairs(&mut doc, (root, id), "meta_attributes", &[&common, meta].concat());
    add("resources", &doc)
}

/// A constraint that bans a resource, or only its promotion, from all other nodes.
fn only_on(id: &str, resource: &str, nodes: &[&str], role: Option<&str>) -> Doc {
    only_on_with_rule(id, &format!("{id}-rule"), resource, nodes, role)
}

fn only_on_with_rule(
    id: &str,
    rule_id: &str,
    resource: &str,
    nodes: &[&str],
    role: Option<&str>,
) -> Doc {
    let mut doc = Doc::with_attrs("rsc_location", &[("id", id), ("rsc", resource)]);
    let root = doc.root_id();
    let rule = doc.append_with(root, "rule", &[("id", rule_id), ("score", "-INFINITY")]);
    match role {
        Some(role) => doc.set_attr(rule, "role", role),
        // The other nodes need not have DRBD's agent.
        None => doc.set_attr(root, "resource-discovery", "never"),
    }

    for (number, node) in nodes.iter().enumerate() {
        let id = format!("{rule_id}-{number}");
        let test = [("id", &*id), ("attribute", "#uname"), ("operation", "ne"), ("value", node)];
        doc.append_with(rule, "expression", &test);
    }
    doc
}

/// The two clones.
pub fn clones(name: &str) -> [String; 2] {
    [disk_id(name), drbd_id(name)].map(|id| clone_id(&id))
}

/// The constraint that keeps one of a volume's resources on the nodes with a copy.
pub(crate) fn node_list(resource: &str, nodes: [&str; 2]) -> Doc {
    only_on(&format!("{resource}-nodes"), resource, &nodes, None)
}

/// Adds everything below the file system.
pub(crate) fn add_device(volume: &Definition) -> Operation {
    let name = volume.name.as_str();
    let [disks, drbd] = clones(name);

    let own = volume.parameters();
    let mut parameters = Vec::from_iter(own.iter().map(|(name, value)| (*name, value.as_str())));
    parameters.push((SECRET, MARK));
    let disk =
        primitive(&disk_id(name), ["systole", crate::AGENT], &parameters, &[RETRY], DISK_OPS);

    // By default, some versions of the agent promote a disk that is only consistent. One that has failed and works
    // again is, although it lacks writes.
    let scores = ("adjust_master_score", "0 10 1000 10000");
    let parameters = [("drbd_resource", name), ("unfence_if_all_uptodate", "true"), scores];
    let device = primitive(&drbd_id(name), ["linbit", "drbd"], &parameters, &[RETRY], DRBD_OPS);
    let meta = [("promotable", "true"), ("promoted-max", "1"), ("notify", "true")];

    let resources = [cloned(&disks, &disk, &[]), cloned(&drbd, &device, &meta)];
    edit::all(resources.into_iter().chain(device_constraints(volume).iter().map(add_constraint)))
}

fn add_constraint(element: &Doc) -> Operation {
    add("constraints", element)
}

/// The constraints of everything below the file system.
pub(crate) fn device_constraints(volume: &Definition) -> Vec<Doc> {
    let [disks, drbd] = clones(&volume.name);
    let mut all = vec![node_list(&disks, volume.nodes()), node_list(&drbd, volume.nodes())];
    all.extend(use_constraints(&disks, &drbd));
    all
}

/// Adds a file system resource on the volume.
pub(crate) fn add_mount(
    volume: &Definition,
    id: &str,
    directory: &str,
    kind: FileSystem,
) -> Operation {
    let device = drbd_device(volume.minor);
    let parameters =
        [("device", device.as_str()), ("directory", directory), ("fstype", kind.name())];
    // It does not move back when a node returns.
    let meta = [RETRY, ("resource-stickiness", "100")];
    let mut mount = primitive(id, ["heartbeat", "Filesystem"], &parameters, &meta, MOUNT_OPS);

    // An idle shell ignores SIGTERM, and would be killed only after half of the timeout. Older agents lack the parameter.
    let stop_id = format!("{id}-stop-interval-0s");
    if let Some(stop) = mount.root().find_id(&stop_id).map(|op| op.id()) {
        append_pairs(
            &mut mount,
            (stop, &stop_id),
            "instance_attributes",
            &[("term_signals", "TERM HUP")],
        );
    }

    let constraints = mount_constraints(volume, id);
    edit::all([add("resources", &mount)].into_iter().chain(constraints.iter().map(add_constraint)))
}

/// The constraints of the file system resource with this id.
pub(crate) fn mount_constraints(volume: &Definition, id: &str) -> [Doc; 3] {
    let [_, drbd] = clones(&volume.name);
    let with = format!("{id}-with-{drbd}");
    let after = format!("{id}-after-{drbd}");
    let colocation = [
        ("id", &*with),
        ("rsc", id),
        ("with-rsc", &drbd),
        ("with-rsc-role", "Promoted"),
        ("score", "INFINITY"),
    ];
    let order = [
        ("id", &*after),
        ("first", &drbd),
        ("first-action", "promote"),
        ("then", id),
        ("then-action", "start"),
    ];
    [
        node_list(id, volume.nodes()),
        Doc::with_attrs("rsc_colocation", &colocation),
        Doc::with_attrs("rsc_order", &order),
    ]
}

/// Lets a resource run only where another one does, and after it.
pub fn add_user(used: &str, user: &str) -> Operation {
    // Another member of the same group may have added them.
    edit::all(
        use_constraints(used, user).map(|element| edit::modify("constraints", &element, true)),
    )
}

pub(crate) fn use_constraints(used: &str, user: &str) -> [Doc; 2] {
    let with = xml_id(&format!("{user}-with-{used}"));
    let after = xml_id(&format!("{user}-after-{used}"));
    let colocation = [("id", &*with), ("rsc", user), ("with-rsc", used), ("score", "INFINITY")];
    let order = [("id", &*after), ("first", used), ("then", user)];
    [Doc::with_attrs("rsc_colocation", &colocation), Doc::with_attrs("rsc_order", &order)]
}

/// Mounts a volume only where another one is. The scheduler would otherwise promote them independently, and a
/// resource that needs both could run nowhere.
pub fn keep_together(name: &str, leader: &str) -> Operation {
    let [_, own] = clones(name);
    let [_, other] = clones(leader);
    let id = format!("{own}-with-{other}");
    let attributes = [
        ("id", &*id),
        ("rsc", &own),
        ("rsc-role", "Promoted"),
        ("with-rsc", &other),
        ("with-rsc-role", "Promoted"),
        ("score", "INFINITY"),
    ];
    edit::modify("constraints", &Doc::with_attrs("rsc_colocation", &attributes), true)
}

/// The volume that this one is [kept together](keep_together) with, directly or not; otherwise itself.
pub fn leader<'a>(cib: &'a Doc, name: &'a str) -> &'a str {
    let followed = |name: &&'a str| {
        let [_, own] = clones(name);
        let mut ties = constraints(cib).filter(|constraint| constraint.attr("rsc") == Some(&own));
        ties.find_map(|tie| tie.attr("with-rsc")?.strip_suffix("-drbd-clone"))
    };
    // An operator could close a circle.
    std::iter::successors(Some(name), followed).take(64).last().unwrap_or(name)
}

fn pin_id(name: &str) -> String {
    format!("{name}-first-primary")
}

/// Lets only one node be promoted, until [`unpin`].
pub(crate) fn pin(name: &str, node: &str) -> Operation {
    let [_, drbd] = clones(name);
    add("constraints", &only_on(&pin_id(name), &drbd, &[node], Some("Promoted")))
}

pub(crate) fn unpin(cib: &Doc, name: &str) -> Operation {
    edit::all(cib.root().find_id(&pin_id(name)).map(delete))
}

/// Stores a changed size or other disks.
pub(crate) fn redefine(cib: &Doc, volume: &Definition) -> Operation {
    let name = &volume.name;
    let mut operations = Vec::new();
    if let Some(disk) = edit::resource(cib, &disk_id(name)) {
        for (parameter, value) in volume.parameters() {
            operations.push(edit::set_in_resource(disk, "instance_attributes", parameter, &value));
        }
    }

    for resource in clones(name).iter().chain([name]).filter(|id| edit::resource(cib, id).is_some())
    {
        operations.push(edit::modify("constraints", &node_list(resource, volume.nodes()), true));
    }
    edit::all(operations)
}

fn named_in(constraint: Node<'_>) -> impl Iterator<Item = &str> {
    let sides = ["rsc", "with-rsc", "first", "then"]
        .into_iter()
        .filter_map(move |side| constraint.attr(side));
    let members = constraint.descendants().filter(|element| element.name() == "resource_ref");
    sides.chain(members.filter_map(|member| member.attr("id")))
}

fn with_members(cib: &Doc, tops: &[String]) -> BTreeSet<String> {
    let elements = tops.iter().filter_map(|id| edit::resource(cib, id)).flat_map(Node::descendants);
    let resources = elements.filter(|element| matches!(element.name(), "clone" | "primitive"));
    resources.filter_map(|resource| Some(resource.attr("id")?.to_owned())).collect()
}

/// Removes resources, every constraint that names them, and all other references to them.
pub(crate) fn remove(cib: &Doc, tops: &[String]) -> Operation {
    let ids = with_members(cib, tops);
    let own =
        constraints(cib).filter(|constraint| named_in(*constraint).any(|id| ids.contains(id)));
    let resources = tops.iter().filter_map(|id| edit::resource(cib, id));
    let targets = Vec::from_iter(own.chain(resources).map(Node::id));

    // The constraints come first, so that no step leaves a reference behind.
    let removed = crm_procedures::references::with_dependents(cib, &targets);
    edit::all(removed.into_iter().rev().map(|element| delete(cib.node(element))))
}

/// The file system and the clones, as far as they exist.
pub(crate) fn tops(cib: &Doc, name: &str) -> Vec<String> {
    let mut all = vec![name.to_owned()];
    all.extend(clones(name));
    all.retain(|id| edit::resource(cib, id).is_some());
    all
}

/// The other resources that depend on a volume, or share a group or resource set with it.
pub fn users(cib: &Doc, name: &str) -> BTreeSet<String> {
    let own = with_members(cib, &tops(cib, name));
    let is_own = |id: &str| own.contains(id);

    let mut found = Vec::new();
    for constraint in constraints(cib) {
        let is_needed =
            ["with-rsc", "first"].iter().filter_map(|side| constraint.attr(side)).any(is_own);
        let is_in_set =
            constraint.child("resource_set").is_some() && named_in(constraint).any(is_own);
        if is_needed || is_in_set {
            found.extend(named_in(constraint));
        }
    }
    found.push(edit::outermost(cib, name));

    // A volume that is kept together with this one does not need its data.
    found.retain(|id| {
        !id.strip_suffix("-drbd-clone").is_some_and(|other| definition::exists(cib, other))
    });
    found.into_iter().filter(|id| *id != name && !is_own(id)).map(str::to_owned).collect()
}

/// The directory and the type of a volume's file system.
pub fn mount<'a>(cib: &'a Doc, name: &str) -> Option<(&'a str, FileSystem)> {
    let kind = edit::parameter(cib, name, "fstype")?.parse().ok()?;
    Some((edit::parameter(cib, name, "directory")?, kind))
}

/// The volume that is mounted at exactly this directory.
pub fn mounted_at(cib: &Doc, directory: &str) -> Option<Definition> {
    let is_there =
        |volume: &Definition| mount(cib, &volume.name).is_some_and(|(own, _)| own == directory);
    definitions(cib).into_iter().find(is_there)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_fence_has_the_ids_that_the_handler_looks_for() {
        let ban = fence("data", "data-drbd-clone", "a");
        let rule = ban.root().child("rule").unwrap();
        assert_eq!(ban.root().attr("id"), Some("drbd-fence-by-handler-data-data-drbd-clone"));
        assert_eq!(rule.attr("id"), Some("drbd-fence-by-handler-data-rule-data-drbd-clone"));
    }
}
