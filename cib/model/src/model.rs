//! The typed model of a whole CIB.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use cib_xml::{Doc, Node};

use crate::attrs::{Attrs, Str};
use crate::constraint::Constraint;
use crate::nvpair::Blocks;
use crate::options::Options;
use crate::reader::{Note, Reader};
use crate::resource::{OpDef, ResourceDef, ResourceKind};
use crate::rule::{NextChange, RuleInput};
use crate::status::{HistorySource, NodeState};
use crate::text::{eq_ci, is_true, scan_int};
use crate::time::Time;
use crate::timeouts::ServiceTimeouts;
use crate::update::Staged;

/// The two types of configured nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeType {
    /// A full member.
    Member,
    /// A remote node.
    Remote,
}

/// One `<node>`.
#[derive(Clone, Debug)]
pub struct NodeDef {
    pub id: Str,
    pub name: Str,
    /// `None` if the type is unknown.
    pub kind: Option<NodeType>,
    /// A score added for every resource on this node.
    pub score: i32,
    /// Permanent attributes.
    pub attrs: Blocks,
    /// The node's capacities.
    pub utilization: Blocks,
}

/// One `<ticket_state>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TicketState {
    pub id: Str,
    pub granted: bool,
    pub standby: bool,
    /// When the ticket was last granted, in seconds since the epoch.
    pub last_granted: Option<i64>,
    /// All attributes.
    pub attrs: Vec<(Str, Str)>,
}

/// The start of the ids of the option blocks that record procedures.
pub const PROCEDURE_PREFIX: &str = "systole-procedure-";

/// The configuration in a CIB as typed data.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub options: Options,
    pub nodes: Vec<NodeDef>,
    /// Nodes created by resources, in order of appearance.
    pub resource_nodes: Vec<Str>,
    /// Resources in configuration order; connections of guest nodes are added at the end.
    pub resources: Vec<Arc<ResourceDef>>,
    /// Names of templates.
    pub templates: Vec<Str>,
    /// Tags and the ids they refer to.
    pub tags: Vec<(Str, Vec<Str>)>,
    /// Constraints in configuration order.
    pub constraints: Vec<Constraint>,
    /// Defaults of resources' meta-attributes.
    pub rsc_defaults: Blocks,
    /// Defaults of operations' meta-attributes.
    pub op_defaults: Blocks,
    /// Whether any device or resource requires unfencing.
    pub unfencing: bool,
    /// When a rule's outcome changes next.
    pub next_change: NextChange,
    /// The rolling update in progress.
    pub update: Option<Staged>,
    /// Whether planned work is in progress.
    pub has_procedure: bool,
    /// Problems in the configuration.
    notes: Vec<Note>,
}

/// A CIB as typed data. Dereferences to its [`Configuration`].
#[derive(Clone, Debug)]
pub struct Model {
    /// The time at which the options were evaluated.
    pub now: Time,
    /// Feature set of the writer.
    pub feature_set: Option<Str>,
    /// Whether the partition has quorum.
    pub have_quorum: bool,
    /// Whether `no-quorum-policy=fence` applies although the partition has no quorum.
    pub no_quorum_panic: bool,
    /// Whether the members that are shutting down take quorum with them.
    pub is_quorum_ending: bool,
    /// Id of the DC.
    pub dc_uuid: Option<Str>,
    /// Shared, because successive CIBs usually have the same configuration.
    pub(crate) configuration: Arc<Configuration>,
    /// States of nodes, in document order.
    pub node_states: Vec<NodeState>,
    pub tickets: Vec<TicketState>,
    /// What the services say that they need; see [`Model::timeout`].
    pub service_timeouts: ServiceTimeouts,
    /// Problems in the CIB.
    pub notes: Vec<Note>,
}

impl Deref for Model {
    type Target = Configuration;

    fn deref(&self) -> &Configuration {
        &self.configuration
    }
}

impl DerefMut for Model {
    /// Copy-on-write: clones a configuration that is shared with other models.
    fn deref_mut(&mut self) -> &mut Configuration {
        Arc::make_mut(&mut self.configuration)
    }
}

impl Configuration {
    /// Reads the configuration of a `<cib>` element.
    pub(crate) fn read(root: Node<'_>, now: Time) -> Configuration {
        let config = root.child("configuration");
        let section = |name: &str| config.and_then(|c| c.child(name));
        let reader = Reader::new(root, now);
        let blocks = |name: &str| {
            section(name)
                .map(|n| Blocks::read(&reader, n, "meta_attributes", ""))
                .unwrap_or_default()
        };
        let mut next_change = None;
        let mut configuration = Configuration {
            options: read_options(&reader, section("crm_config"), now, &mut next_change),
            nodes: section("nodes").map(|n| read_nodes(&reader, n)).unwrap_or_default(),
            resource_nodes: Vec::new(),
            resources: Vec::new(),
            templates: Vec::new(),
            tags: section("tags").map(read_tags).unwrap_or_default(),
            constraints: Vec::new(),
            rsc_defaults: blocks("rsc_defaults"),
            op_defaults: blocks("op_defaults"),
            unfencing: [section("resources"), section("rsc_defaults")]
                .into_iter()
                .flatten()
                .any(wants_unfencing),
            next_change,
            update: Staged::read(&reader, root),
            has_procedure: section("crm_config")
                .into_iter()
                .flat_map(Node::children)
                .any(|block| block.attr("id").is_some_and(|id| id.starts_with(PROCEDURE_PREFIX))),
            notes: Vec::new(),
        };
        configuration.read_resources(&reader);
        if let Some(constraints) = section("constraints") {
            for node in constraints.children() {
                Constraint::read(&reader, node, &mut configuration.constraints);
            }
        }
        configuration.notes = reader.into_notes();
        configuration
    }

    fn read_resources(&mut self, reader: &Reader<'_>) {
        let mut guests: Vec<Arc<ResourceDef>> = Vec::new();
        for node in reader.resources.into_iter().flat_map(Node::children) {
            if node.name() == "template" {
                self.templates.extend(node.attr("id").map(Str::from));
                continue;
            }
            let Some(def) = ResourceDef::read(reader, node) else { continue };
            if def.is_remote_connection() {
                self.add_resource_node(&def.id);
            } else {
                let holders: Vec<&ResourceDef> = match def.kind {
                    ResourceKind::Primitive => vec![&def],
                    ResourceKind::Group => def.children.iter().map(|c| &**c).collect(),
                    _ => Vec::new(),
                };
                let made: Vec<ResourceDef> =
                    holders.into_iter().filter_map(guest_connection).collect();
                for guest in made {
                    self.add_resource_node(&guest.id);
                    guests.push(Arc::new(guest));
                }
            }
            self.resources.push(Arc::new(def));
        }
        self.resources.append(&mut guests);
    }

    fn add_resource_node(&mut self, name: &Str) {
        if !self.resource_nodes.contains(name) {
            self.resource_nodes.push(name.clone());
        }
    }
}

impl Model {
    /// Reads a whole CIB. `now` is used for rules in cluster options and for times without a date. The
    /// document is retained so that rarely used history fields can be read lazily. A CIB with an older schema
    /// is upgraded first, so that all planners see the same input.
    pub fn from_doc(doc: &Arc<Doc>, now: Time) -> Model {
        let doc = &cib_schema::latest(doc);
        Model::new(Arc::new(Configuration::read(doc.root(), now)), doc, now)
    }

    /// Reads everything except the configuration, which must come from the same CIB.
    pub(crate) fn new(configuration: Arc<Configuration>, doc: &Arc<Doc>, now: Time) -> Model {
        let root = doc.root();
        let reader = Reader::new(root, now);
        let owned = |name: &str| root.attr(name).map(Str::from);
        let mut model = Model {
            now,
            feature_set: owned("crm_feature_set"),
            have_quorum: is_true(root.attr("have-quorum")),
            no_quorum_panic: root.attr("no-quorum-panic").and_then(scan_int).unwrap_or(0) != 0,
            is_quorum_ending: crate::write::is_quorum_ending(root),
            dc_uuid: owned("dc-uuid"),
            notes: configuration.notes.clone(),
            configuration,
            node_states: Vec::new(),
            tickets: Vec::new(),
            service_timeouts: ServiceTimeouts::default(),
        };
        let source = HistorySource::new(doc);
        for node in root.child("status").into_iter().flat_map(Node::children) {
            match node.name() {
                "node_state" => model.node_states.push(NodeState::read(&reader, &source, node)),
                "tickets" => model.tickets.extend(node.children().filter_map(read_ticket)),
                _ => {}
            }
        }
        model.service_timeouts = ServiceTimeouts::read(&model.node_states);
        model.notes.extend(reader.into_notes());
        model
    }

    /// Resources made from template `id`, in configuration order.
    pub fn template_users(&self, id: &str) -> Vec<Str> {
        fn walk(defs: &[Arc<ResourceDef>], id: &str, into: &mut Vec<Str>) {
            for def in defs {
                if def.template.as_deref() == Some(id) {
                    into.push(def.id.clone());
                }
                walk(&def.children, id, into);
            }
        }
        let mut users = Vec::new();
        walk(&self.resources, id, &mut users);
        users
    }
}

/// The connection resource of the guest node that a primitive runs, if it does.
fn guest_connection(def: &ResourceDef) -> Option<ResourceDef> {
    // Ignore rules, because a node's existence must not depend on the time.
    let mut found = Attrs::new();
    for block in def.meta.0.iter().rev() {
        for pair in &block.pairs {
            found.set_str(&pair.name, &pair.value);
        }
    }
    let name = found.get("remote-node")?;
    Some(remote_connection(
        name,
        Some(&def.id),
        (found.get("remote-allow-migrate"), found.get("is-managed")),
        found.get("remote-connect-timeout").or(Some("60s")),
        (found.get("remote-addr"), found.get("remote-port")),
    ))
}

/// The connection resource of a node created by another resource (`container`). Sets `allow_migrate`,
/// `is_managed`, start timeout, address and port if given.
pub(crate) fn remote_connection(
    name: &str,
    container: Option<&str>,
    (allow_migrate, is_managed): (Option<&str>, Option<&str>),
    start_timeout: Option<&str>,
    (address, port): (Option<&str>, Option<&str>),
) -> ResourceDef {
    let mut def = ResourceDef::primitive(name, "ocf", "pacemaker", "remote");
    let mut meta = vec![("internal_rsc", "true")];
    meta.extend(container.map(|c| ("container", c)));
    meta.extend(allow_migrate.map(|v| ("allow-migrate", v)));
    meta.extend(is_managed.map(|v| ("is-managed", v)));
    def.meta = Blocks::of(&meta);
    let mut params = Vec::new();
    params.extend(address.map(|a| ("addr", a)));
    params.extend(port.map(|p| ("port", p)));
    if !params.is_empty() {
        def.params = Blocks::of(&params);
    }
    def.ops.push(OpDef::implicit_op(name, "monitor", "30s", Some("30s")));
    def.ops.extend(start_timeout.map(|t| OpDef::implicit_op(name, "start", "0", Some(t))));
    def
}

impl ResourceDef {
    /// The connection to the node inside a bundle's container.
    pub fn bundle_connection(
        name: &str,
        container: &str,
        address: &str,
        port: &str,
    ) -> ResourceDef {
        remote_connection(name, Some(container), (None, None), None, (Some(address), Some(port)))
    }
}

/// Whether some parameter or other setting of a resource has this value.
pub fn has_resource_value(cib: Node<'_>, value: &str) -> bool {
    let resources = crate::section(cib, "resources");
    let mut all = resources.into_iter().flat_map(Node::descendants);
    all.any(|element| element.attr("value") == Some(value))
}

/// The cluster options of a `<cib>` element at `now`, evaluated as in [`Model::from_doc`].
pub fn cluster_options(cib: Node<'_>, now: Time) -> Options {
    let reader = Reader::new(cib, now);
    let config = crate::section(cib, "crm_config");
    read_options(&reader, config, now, &mut None)
}

/// Whether rules in a CIB may depend on the time.
pub fn depends_on_time(cib: Node<'_>) -> bool {
    cib.doc().names().any(|name| name == "date_expression")
}

/// Whether access control is on (`enable-acl`). Rules on option blocks are ignored, because all members must
/// get the same result at any time.
pub fn has_access_control(cib: Node<'_>) -> bool {
    let reader = Reader::new(cib, Time::from_epoch(0));
    let config = crate::section(cib, "crm_config");
    let mut blocks = option_blocks(&reader, config);
    blocks.0.iter_mut().for_each(|block| block.rule = None);
    let mut set = Attrs::new();
    blocks.unpack(&RuleInput::default(), &mut set, &mut None);
    Options::new(set).flag("enable-acl")
}

/// The port for access from other hosts; 0 if there is none.
pub fn remote_port(cib: Node<'_>) -> u16 {
    cib.attr("remote-tls-port").and_then(|port| port.trim().parse().ok()).unwrap_or(0)
}

fn option_blocks(reader: &Reader<'_>, config: Option<Node<'_>>) -> Blocks {
    let Some(config) = config else { return Blocks::default() };
    Blocks::read(reader, config, "cluster_property_set", "cib-bootstrap-options")
}

fn read_options(
    reader: &Reader<'_>,
    config: Option<Node<'_>>,
    now: Time,
    next: &mut NextChange,
) -> Options {
    let mut set = Attrs::new();
    let input = RuleInput { now: Some(now), ..RuleInput::default() };
    option_blocks(reader, config).unpack(&input, &mut set, next);
    Options::new(set)
}

pub(crate) fn read_nodes(reader: &Reader<'_>, nodes: Node<'_>) -> Vec<NodeDef> {
    let mut defs = Vec::new();
    for node in nodes.children_named("node") {
        let Some(id) = node.attr("id") else {
            reader.error("Ignoring <node> entry in configuration without id".into());
            continue;
        };
        let kind = match node.attr("type") {
            None => Some(NodeType::Member),
            Some(t) if eq_ci(t, "member") || eq_ci(t, "normal") || t == "ping" => {
                Some(NodeType::Member)
            }
            Some(t) if eq_ci(t, "remote") => Some(NodeType::Remote),
            Some(_) => None,
        };
        defs.push(NodeDef {
            id: id.into(),
            name: node.attr("uname").unwrap_or(id).into(),
            kind,
            score: node.attr("score").and_then(crate::score::parse_score).unwrap_or(0),
            attrs: Blocks::read(reader, node, "instance_attributes", ""),
            utilization: Blocks::read(reader, node, "utilization", ""),
        });
    }
    defs
}

pub(crate) fn read_tags(tags: Node<'_>) -> Vec<(Str, Vec<Str>)> {
    let mut out: Vec<(Str, Vec<Str>)> = Vec::new();
    for tag in tags.children_named("tag") {
        let Some(id) = tag.attr("id") else { continue };
        let refs = tag.children_named("obj_ref").filter_map(|r| r.attr("id"));
        let at = out.iter().position(|(name, _)| &**name == id).unwrap_or_else(|| {
            out.push((id.into(), Vec::new()));
            out.len() - 1
        });
        for reference in refs {
            if !out[at].1.iter().any(|r| &**r == reference) {
                out[at].1.push(reference.into());
            }
        }
    }
    out.retain(|(_, refs)| !refs.is_empty());
    out
}

fn read_ticket(node: Node<'_>) -> Option<TicketState> {
    let id = node.attr("id").filter(|id| !id.is_empty())?;
    Some(TicketState {
        id: id.into(),
        granted: is_true(node.attr("granted")),
        standby: is_true(node.attr("standby")),
        last_granted: node.attr("last-granted").and_then(scan_int),
        attrs: node
            .attrs()
            .filter(|(n, _)| *n != "id")
            .map(|(n, v)| (n.into(), v.into()))
            .collect(),
    })
}

fn wants_unfencing(section: Node<'_>) -> bool {
    section.descendants().filter(|n| n.name() == "meta_attributes").any(|set| {
        set.children_named("nvpair").any(|p| {
            matches!(p.attr("name"), Some("provides" | "requires"))
                && p.attr("value") == Some("unfencing")
        })
    })
}
