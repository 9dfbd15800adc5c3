//! What a database needs from the configuration. `systole database create` writes these constraints.

use cib_xml::{Doc, Node};
use common_text::command;
use crm_procedures::edit;
use crm_procedures::needs::{Constraint, Expected, Needs, Setting};
use crm_service::Remedy;
use database_replication::names;

use crate::primitives::databases;

/// The id of the resource with the address for readers.
pub fn read_address_id(id: &str) -> String {
    format!("{id}-read-address")
}

/// The id of the constraint that keeps a database on its nodes.
pub fn nodes_id(id: &str) -> String {
    format!("{id}-nodes")
}

/// The nodes that the database was limited to.
pub fn listed_nodes(cib: &Doc, id: &str) -> Option<Vec<String>> {
    let expressions = cib.root().find_id(&nodes_id(id))?.descendants();
    let named = expressions.filter(|element| element.attr("attribute") == Some("#uname"));
    let nodes: Vec<String> =
        named.filter_map(|element| Some(element.attr("value")?.to_owned())).collect();
    (!nodes.is_empty()).then_some(nodes)
}

/// Keeps a database on these nodes, or without any, on the cluster nodes.
pub fn on_nodes(id: &str, clone: &str, nodes: &[String]) -> Constraint {
    let others = Vec::from_iter(nodes.iter().map(|node| format!("#uname ne {node}")));
    let banned = if nodes.is_empty() { "#kind ne cluster" } else { &others.join(" and ") };
    let settings = format!("resource-discovery=never rule score=-INFINITY {banned}");
    let purpose = format!("{id} stays on its nodes");
    Constraint::adjustable_location(&nodes_id(id), clone, &settings, &purpose)
}

/// Keeps the address for writers with the primary.
pub fn of_address(id: &str, clone: &str) -> Vec<Constraint> {
    let address = &names::address(id);
    let with = [("score", "INFINITY"), ("with-rsc-role", "Promoted")];
    let start = [("first-action", "promote"), ("then-action", "start")];
    // Clients are served until the server shuts down, and are told of that.
    let stop = [("first-action", "demote"), ("then-action", "stop"), ("kind", "Optional")];
    vec![
        colocation(address, "with-primary", clone, &with),
        order(address, "after-promotion", clone, &start),
        order(address, "after-demotion", clone, &stop),
    ]
}

/// Keeps the address for readers with a server that has current rows, and if possible with a standby.
///
/// The rules are known only by their ids, so those of every release meet the need.
pub fn of_read_address(id: &str, clone: &str) -> Vec<Constraint> {
    let address = &read_address_id(id);
    let reads = names::read_score(id);
    let location = |suffix: &str, rule: &str, purpose: &str| {
        let purpose = format!("{address} {purpose}");
        Constraint::adjustable_location(&format!("{address}-{suffix}"), address, rule, &purpose)
    };
    vec![
        colocation(address, "with-instance", clone, &[("score", "INFINITY")]),
        location(
            "only-current",
            &format!("rule score=-INFINITY not_defined {reads}"),
            "serves no outdated rows",
        ),
        location(
            "on-standby",
            &format!("rule score-attribute={reads} defined {reads}"),
            "prefers a standby",
        ),
    ]
}

fn colocation(address: &str, suffix: &str, clone: &str, options: &[(&str, &str)]) -> Constraint {
    let id = format!("{address}-{suffix}");
    let sides = [("id", &*id), ("rsc", address), ("with-rsc", clone)];
    like("rsc_colocation", &[&sides, options].concat())
}

fn order(address: &str, suffix: &str, clone: &str, options: &[(&str, &str)]) -> Constraint {
    let id = format!("{address}-{suffix}");
    let sides = [("id", &*id), ("first", clone), ("then", address), ("symmetrical", "false")];
    like("rsc_order", &[&sides, options].concat())
}

fn like(kind: &str, attributes: &[(&str, &str)]) -> Constraint {
    Constraint::like(Doc::with_attrs(kind, attributes).root()).expect("it names both resources")
}

pub(crate) fn all(cib: &Doc) -> Vec<Needs> {
    databases(cib).map(|(id, primitive)| of(cib, id, primitive)).collect()
}

fn of(cib: &Doc, id: &str, primitive: Node<'_>) -> Needs {
    let clone = edit::outermost(cib, id);
    let mut constraints = vec![on_nodes(id, clone, &[])];
    constraints.extend(of_address(id, clone));
    constraints.extend(of_read_address(id, clone));

    let delete = command!("systole database delete {}", id);
    Needs {
        noun: "database",
        name: id.to_owned(),
        parts: vec![id.to_owned()],
        constraints,
        settings: settings(id, clone, primitive),
        primary_addresses: vec![names::address(id)],
        how_to_change: format!(
            "add your own constraints beside those, as with {}, and give up an address with {}",
            command!("systole import FILE"),
            command!("systole resource delete ADDRESS")
        ),
        how_to_delete: format!("delete it with {delete}"),
    }
}

fn settings(id: &str, clone: &str, primitive: Node<'_>) -> Vec<Setting> {
    let given = |name| cib_model::parameter(primitive, name).filter(|value| !value.is_empty());
    let user = given("user").unwrap_or("postgres");
    let data_dir = match given("data_dir") {
        Some(path) => path.trim_end_matches('/').to_owned(),
        None => format!("~{user}/systole/{id}/data"),
    };

    let stop = command!("systole resource disable {} --wait", clone);
    let start = command!("systole resource enable {}", clone);
    let offline = |consequence: &str, work: &str| {
        format!(
            "{consequence}. Stop the database with {stop}, {work} on each node, repeat this change with --force, \
             and run {start}"
        )
    };
    let setting = |name: &str, value: &str, how_to_change| Setting {
        name: name.to_owned(),
        value: value.to_owned(),
        expected: None,
        how_to_change,
    };

    let moved = offline(
        "this does not move the data, and a larger disk can be mounted in its place without a stop",
        "move the directory",
    );
    let owned = offline("the files belong to the present user", "give them to the new one");
    let mut all = vec![setting("data_dir", &data_dir, moved), setting("user", user, owned)];
    if let Some(version) = given("version") {
        let how_to_change = "this upgrades no data, and a node that is added or rebuilt would get the wrong programs. \
                             For the right way, see \"Major upgrade\" in the manual";
        all.push(setting("version", version, how_to_change.to_owned()));
    }
    all.push(one_primary(clone, primitive));
    all
}

/// The servers replicate from exactly one primary.
fn one_primary(clone: &str, primitive: Node<'_>) -> Setting {
    let mut lineage = std::iter::successors(primitive.parent(), |element| element.parent());
    let parent = lineage.find(|element| matches!(element.name(), "clone" | "master"));
    let configuration = lineage.find(|element| element.name() == "configuration");
    let defaults = configuration.and_then(|all| all.child("rsc_defaults"));
    let meta = |names: &[&str]| {
        let own = parent?.children_named("meta_attributes");
        // A set with a rule is most likely meant for other resources.
        let inherited =
            defaults.into_iter().flat_map(Node::children).filter(|set| set.child("rule").is_none());
        let mut pairs = own.chain(inherited).flat_map(Node::children);
        pairs
            .find(|pair| pair.attr("name").is_some_and(|name| names.contains(&name)))?
            .attr("value")
    };

    let is_promotable = parent.is_some_and(|parent| parent.name() == "master")
        || cib_model::is_true(meta(&["promotable"]));
    let count =
        if is_promotable { meta(&["promoted-max", "master-max"]).unwrap_or("1") } else { "0" };
    let restore = match parent {
        Some(_) => command!("systole resource meta {} promotable=true promoted-max=1", clone),
        None => command!("systole resource promotable {}", clone),
    };
    Setting {
        name: "the number of primaries".to_owned(),
        value: count.to_owned(),
        expected: Some(Expected {
            value: "1".to_owned(),
            remedy: Remedy::run("run", restore.into()),
        }),
        how_to_change: "it must stay a promotable clone with one promoted instance".to_owned(),
    }
}
