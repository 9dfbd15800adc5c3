//! Named values in a CIB: cluster options, node attributes, defaults.

use cib_store::{ErrorKind, Operation, StoreError, Target};
use cib_xml::{Doc, NodeId, quoted};

use crate::cib::{Cib, deleting, merging};

/// The location of a named value.
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// `crm_config`, `nodes`, `status`, `rsc_defaults`, `op_defaults` or `tickets`.
    pub section: String,
    /// Id of the node, for `nodes` and `status`.
    pub node: Option<String>,
    /// Whether that node is a remote one.
    pub remote: bool,
    /// The kind of block, if not the usual one: `utilization`.
    pub set_type: Option<String>,
    /// Only in the block of this id.
    pub set_name: Option<String>,
}

impl Place {
    fn cib_section(&self) -> &str {
        if self.section == "tickets" { "status" } else { &self.section }
    }
}

/// A named value that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// Id of the nvpair.
    pub id: String,
    pub name: String,
    pub value: String,
}

/// An error reading or changing a named value.
#[derive(Clone, Debug)]
pub enum Failure {
    /// Several values have this name.
    Several(Vec<Pair>),
    /// The CIB rejected the operation.
    Cib(StoreError),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure::Cib(error)
    }
}

impl From<ErrorKind> for Failure {
    fn from(kind: ErrorKind) -> Failure {
        Failure::Cib(kind.into())
    }
}

fn search(place: &Place, id: Option<&str>, name: Option<&str>) -> Result<String, StoreError> {
    let section = place.cib_section();
    let base = cib_store::section_path(section)
        .ok_or(StoreError::new(ErrorKind::Invalid, format!("section {section} does not exist")))?;
    let mut path = format!("/{base}");
    let mut set = place.set_type.clone().unwrap_or("instance_attributes".into());
    match place.section.as_str() {
        "crm_config" => set = "cluster_property_set".into(),
        "rsc_defaults" | "op_defaults" => set = "meta_attributes".into(),
        "tickets" => path.push_str("//tickets"),
        _ => {
            let node = place.node.as_deref().ok_or(StoreError::from(ErrorKind::Invalid))?;
            let element = if section == "status" { "node_state" } else { "node" };
            if section == "status" {
                set = "transient_attributes".into();
            }
            path.push_str(&format!("//{element}[@id={}]", quoted(node)));
        }
    }
    path.push_str(&format!("//{set}"));
    if let Some(name) = &place.set_name {
        path.push_str(&format!("[@id={}]", quoted(name)));
    }
    path.push_str("//nvpair");
    let mut tests = Vec::new();
    tests.extend(id.map(|id| format!("@id={}", quoted(id))));
    tests.extend(name.map(|name| format!("@name={}", quoted(name))));
    if !tests.is_empty() {
        path.push_str(&format!("[{}]", tests.join(" and ")));
    }
    Ok(path)
}

/// The values at `place`, with this id or name if given.
///
/// # Errors
/// If there is none, or the CIB cannot be read.
pub fn find(
    cib: &mut dyn Cib,
    place: &Place,
    id: Option<&str>,
    name: Option<&str>,
) -> Result<Vec<Pair>, StoreError> {
    select(cib, search(place, id, name)?)
}

/// The nvpairs that an XPath expression selects.
///
/// # Errors
/// If there is none, or the CIB cannot be read.
pub fn select(cib: &mut dyn Cib, xpath: String) -> Result<Vec<Pair>, StoreError> {
    let target = Target::XPath(xpath);
    let op = Operation::Query { target, no_children: false, paths: false };
    let found = cib.apply(&op, false)?.output.ok_or(StoreError::from(ErrorKind::NoSuchItem))?;
    let root = found.root();
    let pair = |n: cib_xml::Node<'_>| Pair {
        id: n.attr("id").unwrap_or_default().into(),
        name: n.attr("name").unwrap_or_default().into(),
        value: n.attr("value").unwrap_or_default().into(),
    };
    Ok(match root.name() {
        "nvpair" => vec![pair(root)],
        _ => root.children_named("nvpair").map(pair).collect(),
    })
}

fn one(mut pairs: Vec<Pair>) -> Result<Pair, Failure> {
    match pairs.len() {
        1 => Ok(pairs.remove(0)),
        _ => Err(Failure::Several(pairs)),
    }
}

/// The operation that sets a value: updates an existing one, or creates it with its enclosing elements.
///
/// # Errors
/// If several values match, or the CIB cannot be read.
pub fn setting(
    cib: &mut dyn Cib,
    place: &Place,
    id: Option<&str>,
    name: Option<&str>,
    value: &str,
) -> Result<Operation, Failure> {
    let known = match find(cib, place, id, name) {
        Ok(pairs) => Some(one(pairs)?.id),
        Err(error) if error.kind == ErrorKind::NoSuchItem => None,
        Err(error) => return Err(error.into()),
    };
    let (mut doc, pair);
    match known {
        Some(id) => {
            doc = nvpair(&id, name);
            pair = doc.root_id();
        }
        None => {
            let set = place.set_name.clone().unwrap_or_else(|| block_name(place));
            let generated = || sanitize(&format!("{set}-{}", name.unwrap_or_default()));
            let id = id.map_or_else(generated, str::to_owned);
            let block;
            (doc, block) = scaffold(place, &set);
            pair = doc.append_with(block, "nvpair", &[("id", &id), ("name", name.unwrap_or(&id))]);
        }
    }
    doc.set_attr(pair, "value", value);
    Ok(merging(place.cib_section(), doc.to_compact_xml()))
}

/// An nvpair without a value.
fn nvpair(id: &str, name: Option<&str>) -> Doc {
    let mut doc = Doc::with_attrs("nvpair", &[("id", id)]);
    if let Some(name) = name {
        doc.set_attr(doc.root_id(), "name", name);
    }
    doc
}

fn block_name(place: &Place) -> String {
    match (place.section.as_str(), &place.node, &place.set_type) {
        ("crm_config", ..) => "cib-bootstrap-options".into(),
        ("tickets", ..) => "status-tickets".into(),
        (section, Some(node), None) => format!("{section}-{node}"),
        (section, Some(node), Some(kind)) => format!("{section}-{node}-{kind}"),
        (section, None, _) => format!("{section}-options"),
    }
}

/// The enclosing elements of a new nvpair, and the innermost of them.
fn scaffold(place: &Place, set: &str) -> (Doc, NodeId) {
    let node = place.node.as_deref().unwrap_or_default();
    let kind = place.set_type.as_deref().unwrap_or("instance_attributes");
    let (id, remote) = ([("id", node)], [("type", "remote"), ("id", node), ("uname", node)]);
    let (mut doc, inner, kind) = match place.section.as_str() {
        "crm_config" => (Doc::new("crm_config"), None, "cluster_property_set"),
        "rsc_defaults" | "op_defaults" => (Doc::new(&place.section), None, "meta_attributes"),
        "tickets" => (Doc::new("status"), Some(("tickets", &[][..])), kind),
        "status" => {
            (Doc::with_attrs("node_state", &id), Some(("transient_attributes", &id[..])), kind)
        }
        _ if place.remote => (Doc::new("nodes"), Some(("node", &remote[..])), kind),
        _ => (Doc::with_attrs("node", &id), None, kind),
    };
    let root = doc.root_id();
    let parent = inner.map_or(root, |(name, attrs)| doc.append_with(root, name, attrs));
    let block = doc.append_with(parent, kind, &[("id", set)]);
    (doc, block)
}

/// Replaces characters that are not allowed in an XML id by dots, or at its start by an underscore.
pub fn sanitize(id: &str) -> String {
    let valid = |(ix, c): (usize, char)| match c {
        _ if c.is_alphabetic() || c == '_' => c,
        _ if ix == 0 => '_',
        _ if c.is_alphanumeric() || matches!(c, '-' | ':' | '\u{b7}') => c,
        _ => '.',
    };
    id.chars().enumerate().map(valid).collect()
}

/// The operation that deletes a value, and the id of its nvpair unless that was given.
///
/// # Errors
/// Unless exactly one value matches.
pub fn deletion(
    cib: &mut dyn Cib,
    place: &Place,
    id: Option<&str>,
    name: Option<&str>,
) -> Result<(Operation, Option<String>), Failure> {
    let found = match id {
        Some(_) => None,
        None => Some(one(find(cib, place, None, name)?)?.id),
    };
    let xml = nvpair(id.or(found.as_deref()).unwrap_or_default(), name).to_compact_xml();
    Ok((deleting(place.cib_section(), xml), found))
}

/// The id of a node by its name, and whether it is a remote or guest one.
///
/// # Errors
/// If there is no such node, or the CIB cannot be read.
pub fn node_id(cib: &mut dyn Cib, uname: &str) -> Result<(String, bool), StoreError> {
    let doc = cib.read()?;
    let node = cib_model::section(doc.root(), "nodes").and_then(|n| {
        n.children_named("node")
            .find(|n| n.attr("uname").is_some_and(|u| u.eq_ignore_ascii_case(uname)))
    });
    if let Some(node) = node {
        let remote = node.attr("type") == Some("remote");
        return Ok((node.attr("id").unwrap_or_default().to_string(), remote));
    }
    let mut remote = cib_model::remote_nodes(doc.root());
    let state = doc.root().child("status").and_then(|s| {
        s.children_named("node_state")
            .find(|n| n.attr("remote_node") == Some("true") && n.attr("id") == Some(uname))
    });
    if remote.any(|node| node.name == uname) || state.is_some() {
        return Ok((uname.to_string(), true));
    }
    Err(ErrorKind::NoSuchItem.into())
}

/// The default node for an agent's attributes: the node that it runs for, or its container's host if the
/// resource has `container-attribute-target=host`. `None` outside of agents.
pub fn node_of_agent() -> Option<String> {
    let meta = |name: &str| crate::cib::env(&format!("OCF_RESKEY_CRM_meta_{name}"));
    let target = meta("container_attribute_target");
    let uses_host = target.is_some_and(|target| target.eq_ignore_ascii_case("host"));
    meta("physical_host").filter(|_| uses_host).or_else(|| meta("on_node"))
}

/// The local node name: from an agent's environment, or else the host name.
pub fn local_node() -> String {
    for name in ["OCF_RESKEY_CRM_meta_on_node", "OCF_RESKEY_CRM_meta_physical_host"] {
        if let Some(node) = crate::cib::env(name) {
            return node;
        }
    }
    if crate::cib::env("CIB_file").is_none()
        && crate::cib::env("CIB_shadow").is_none()
        && let Ok(crm_api::Response::Info(info)) = crate::live::ask(&crm_api::Request::Info)
    {
        return info.name;
    }
    nix::unistd::gethostname().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default()
}
