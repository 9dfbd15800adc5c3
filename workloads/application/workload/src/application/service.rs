//! One service of an application, with a copy of its elements to store it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::container::{COMPLETION, JOB, Mount};
pub use cib_model::parameter;
use cib_xml::{Doc, Node, NodeId};
use crm_api::secret::Place;
use crm_procedures::edit::{self, set_in_resource};
use serde::{Deserialize, Serialize};

use super::settings::{Settings, runtime_element};

/// The beginning of the ids of an application's constraints.
pub const CONSTRAINT_PREFIX: &str = "app-";

/// The id of a service's floating address.
pub fn address_id(bundle: &str) -> String {
    format!("{bundle}-address")
}

/// The beginning of the ids of the colocations between storage resources that a service brings along.
pub fn storage_tie_prefix(bundle: &str) -> String {
    format!("{CONSTRAINT_PREFIX}{bundle}.storage-tie.")
}

/// The colocations between storage resources, each with the service that it belongs to.
pub fn storage_ties(cib: &Doc) -> impl Iterator<Item = (&str, Node<'_>)> {
    constraints(cib).filter_map(|constraint| {
        let rest = constraint.attr("id")?.strip_prefix(CONSTRAINT_PREFIX)?;
        Some((rest.split_once(".storage-tie.")?.0, constraint))
    })
}

fn constraints(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    cib_model::section(cib.root(), "constraints").into_iter().flat_map(Node::children)
}

fn is_constraint(element: &Node<'_>) -> bool {
    element.name().starts_with("rsc_")
}

/// The resource that a constraint restricts, and the one that it depends on.
fn sides<'a>(constraint: Node<'a>) -> (Option<&'a str>, Option<&'a str>) {
    match constraint.name() {
        "rsc_order" if constraint.attr("first-action") == Some("stop") => {
            (constraint.attr("first"), constraint.attr("then"))
        }
        "rsc_order" => (constraint.attr("then"), constraint.attr("first")),
        _ => (constraint.attr("rsc"), constraint.attr("with-rsc")),
    }
}

/// Whether the import of an earlier release has made a constraint between two of these services.
fn is_from_earlier_import(constraint: Node<'_>, services: &[&str]) -> bool {
    let (Some(dependent), Some(other)) = sides(constraint) else { return false };
    let (id, attributes) = match constraint.name() {
        "rsc_order" => (format!("order-{other}-{dependent}"), 3),
        _ if constraint.attr("score") == Some("INFINITY") => {
            (format!("colocation-{dependent}-{other}"), 4)
        }
        _ => return false,
    };
    services.contains(&other)
        && constraint.attr("id") == Some(&id)
        && constraint.attrs().count() == attributes
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub struct Service {
    /// The id of the bundle.
    pub id: String,
    /// A `<service>` with the bundle, the address and the constraints. A changed byte can restart containers, so it
    /// is edited, and never written anew from the settings.
    xml: String,
    #[serde(skip_serializing)]
    settings: Arc<Settings>,
}

/// A service in a revision, or in the record of a deployment.
#[derive(Deserialize)]
struct Stored {
    id: String,
    xml: String,
}

impl From<Stored> for Service {
    fn from(Stored { id, xml }: Stored) -> Service {
        let settings = Arc::new(Settings::read(&id, parse(&xml).root()));
        Service { id, xml, settings }
    }
}

/// A damaged service has no elements.
fn parse(xml: &str) -> Doc {
    Doc::parse(xml).unwrap_or_else(|_| Doc::new("service"))
}

impl Service {
    fn new(id: &str, doc: &Doc) -> Service {
        let settings = Arc::new(Settings::read(id, doc.root()));
        Service { id: id.to_owned(), xml: doc.to_compact_xml(), settings }
    }

    /// A service from elements that were edited, in the form that [`Service::of`] gives them.
    pub(super) fn canonical(id: &str, edited: &Doc) -> Service {
        let mut elements = Vec::from_iter(edited.root().children());
        elements.sort_by_key(|element| element.attr("id").filter(|_| is_constraint(element)));

        let mut doc = Doc::new("service");
        let root = doc.root_id();
        for element in elements {
            append_canonical(&mut doc, root, element);
        }
        Service::new(id, &doc)
    }

    /// `services` are the ids of all bundles of the application.
    pub(crate) fn of(cib: &Doc, id: &str, services: &[&str]) -> Option<Service> {
        let bundle = edit::resource(cib, id).filter(|found| found.name() == "bundle")?;
        let is_from_import = parameter(bundle, cib_model::container::APPLICATION).is_none();
        let address = address_id(id);

        let is_own = |constraint: &Node<'_>| {
            let has_prefix =
                constraint.attr("id").is_some_and(|own| own.starts_with(CONSTRAINT_PREFIX));
            match sides(*constraint).0 {
                Some(dependent) if dependent == id => {
                    has_prefix || (is_from_import && is_from_earlier_import(*constraint, services))
                }
                dependent => has_prefix && dependent == Some(&address),
            }
        };
        let mut own: Vec<Node<'_>> = constraints(cib).filter(is_own).collect();
        own.extend(storage_ties(cib).filter(|(owner, _)| *owner == id).map(|(_, tie)| tie));
        own.sort_by_key(|constraint| constraint.attr("id"));

        let mut doc = Doc::new("service");
        let root = doc.root_id();
        append_canonical(&mut doc, root, bundle);
        // A resource of that name may also be the operator's.
        if own.iter().any(|constraint| sides(*constraint).0 == Some(&address))
            && let Some(address) = edit::resource(cib, &address)
        {
            append_canonical(&mut doc, root, address);
        }
        for constraint in own {
            append_canonical(&mut doc, root, constraint);
        }
        Some(Service::new(id, &doc))
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The elements. A damaged service has none.
    pub fn doc(&self) -> Doc {
        parse(&self.xml)
    }

    /// An attribute of the bundle's `<podman>` or `<docker>`.
    pub fn setting(&self, name: &str) -> Option<String> {
        self.settings.attributes.get(name).cloned()
    }

    pub fn parameter(&self, name: &str) -> Option<String> {
        self.settings.parameters.get(name).cloned()
    }

    pub fn runtime(&self) -> String {
        self.settings.runtime.clone()
    }

    pub fn image(&self) -> String {
        self.settings.image.clone()
    }

    pub fn replicas(&self) -> usize {
        self.settings.replicas
    }

    pub fn is_job(&self) -> bool {
        self.parameter(COMPLETION).as_deref() == Some(JOB)
    }

    /// A service without replicas is kept as a job that only `systole app run` starts.
    pub fn is_on_demand(&self) -> bool {
        self.is_job() && self.replicas() == 0
    }

    pub fn is_disabled(&self) -> bool {
        self.settings.is_disabled
    }

    pub fn address(&self) -> Option<String> {
        self.settings.address.clone()
    }

    pub fn needs(&self) -> Vec<String> {
        self.settings.needs.clone()
    }

    pub fn nodes(&self) -> Vec<String> {
        self.settings.nodes.clone()
    }

    pub fn ports(&self) -> Vec<String> {
        self.settings.ports.clone()
    }

    pub fn colocations(&self) -> Vec<(String, i32)> {
        self.settings.colocations.clone()
    }

    /// Whether it mounts this path, or this volume of the runtime.
    pub fn uses(&self, source: &str) -> bool {
        self.settings.mounts.iter().any(|mount| mount.source == source)
    }

    /// The source, target and options of each mount of a host's path.
    pub fn mounts(&self) -> Vec<[String; 3]> {
        self.settings.mounts.iter().filter(|mount| mount.is_from_host()).map(fields).collect()
    }

    /// As [`Service::mounts`], for the volumes that the runtime manages.
    pub fn runtime_mounts(&self) -> Vec<[String; 3]> {
        self.settings.mounts.iter().filter(|mount| !mount.is_from_host()).map(fields).collect()
    }

    /// The same service without its constraints on resources that `exists` does not accept.
    pub(crate) fn referring_only_to(&self, exists: impl Fn(&str) -> bool) -> Service {
        let mut doc = self.doc();
        let constraints = doc.root().children().filter(is_constraint);
        let dangling: Vec<NodeId> = constraints
            .filter(|constraint| sides(*constraint).1.is_some_and(|other| !exists(other)))
            .map(Node::id)
            .collect();
        if dangling.is_empty() {
            return self.clone();
        }

        for constraint in dangling {
            doc.detach(constraint);
        }
        Service::new(&self.id, &doc)
    }

    /// What no other service may use at the same time.
    pub(crate) fn exclusive_uses(&self) -> BTreeSet<String> {
        let Settings { mounts, ports, .. } = self.settings();
        let written = mounts.iter().filter(|mount| !mount.is_read_only());
        let paths = written.map(|mount| mount.source.clone());
        let ports = ports.iter().filter_map(|port| Some(port.rsplit(':').nth(1)?.to_owned()));
        let host_network = self.setting("network").filter(|mode| mode == "host");
        paths.chain(ports).chain(self.address()).chain(host_network).collect()
    }

    /// The paths, and the names of the runtime's volumes, that hold its data.
    pub fn data_sources(&self) -> BTreeSet<String> {
        self.settings.data.keys().cloned().collect()
    }

    /// Those of the [`Service::data_sources`] that are on one node's disk, each with that node.
    pub fn data_nodes(&self) -> BTreeMap<String, String> {
        let data = self.settings.data.iter();
        data.filter_map(|(source, node)| Some((source.clone(), node.clone()?))).collect()
    }

    /// Whether the containers of this definition and another one differ.
    pub fn restarts_for(&self, other: &Service) -> bool {
        let own = self.doc();
        let others = other.doc();
        let bundles = own.root().child("bundle").zip(others.root().child("bundle"));
        self.runtime() != other.runtime()
            || bundles.is_some_and(|(one, other)| crm_procedures::update::differ(one, other))
    }

    /// The secrets that the service refers to.
    pub fn secrets(&self) -> Vec<Place> {
        self.settings.secrets.iter().filter_map(|name| Place::new(&self.id, name).ok()).collect()
    }

    /// The same service with another image.
    #[must_use]
    pub fn with_image(&self, image: &str) -> Service {
        let mut doc = self.doc();
        if let Some(element) = doc.root().child("bundle").and_then(runtime_element).map(Node::id) {
            doc.set_attr(element, "image", image);
        }
        Service::new(&self.id, &doc)
    }

    /// The same service with the location constraints of another version, unless it has its own.
    pub(super) fn on_nodes_of(&self, other: &Service) -> Service {
        let mut doc = self.doc();
        let root = doc.root_id();
        if self.nodes().is_empty() {
            for location in other.doc().root().children_named("rsc_location") {
                doc.append_copy(root, location);
            }
        }
        Service::new(&self.id, &doc)
    }

    /// The same service, stopped or allowed to run.
    #[must_use]
    pub fn enabled(&self, is_enabled: bool) -> Service {
        if is_enabled != self.is_disabled() {
            return self.clone();
        }

        let mut cib = cib_store::empty_cib();
        self.put(&mut cib, &[]);
        let role = if is_enabled { "" } else { "Stopped" };
        let edit = edit::resource(&cib, &self.id)
            .map(|bundle| set_in_resource(bundle, "meta_attributes", "target-role", role));
        let edited = edit.and_then(|edit| edit::after(&cib, &edit).ok());
        let Some(bundle) = edited.as_ref().and_then(|cib| edit::resource(cib, &self.id)) else {
            return self.clone();
        };

        let mut doc = Doc::new("service");
        let root = doc.root_id();
        append_canonical(&mut doc, root, bundle);
        for element in self.doc().root().children().filter(|element| element.name() != "bundle") {
            doc.append_copy(root, element);
        }
        Service::new(&self.id, &doc)
    }

    /// Writes the service to a CIB, and deletes what only its other `versions` have.
    pub fn put(&self, cib: &mut Doc, versions: &[&Service]) {
        let doc = self.doc();
        for version in versions {
            for element in version.doc().root().children() {
                let id = element.attr("id").unwrap_or_default();
                if doc.root().find_id(id).is_none() {
                    delete(cib, id);
                }
            }
        }
        self.add(cib, |_| true);
    }

    /// Writes the constraints of which `is_wanted` accepts the other resource, if there is one, and deletes such
    /// constraints of the `earlier` version.
    pub(crate) fn put_constraints(
        &self,
        cib: &mut Doc,
        earlier: Option<&Service>,
        is_wanted: impl Fn(Option<&str>) -> bool,
    ) {
        let is_meant = |element: &Node<'_>| {
            let (dependent, other) = sides(*element);
            is_constraint(element) && dependent == Some(&self.id) && is_wanted(other)
        };

        let doc = self.doc();
        if let Some(earlier) = earlier.map(Service::doc) {
            let ids =
                earlier.root().children().filter(is_meant).filter_map(|element| element.attr("id"));
            for id in ids.filter(|id| doc.root().find_id(id).is_none()) {
                delete(cib, id);
            }
        }
        self.add(cib, is_meant);
    }

    /// Adds or replaces the elements that `is_wanted` accepts.
    pub(crate) fn add(&self, cib: &mut Doc, is_wanted: impl Fn(&Node<'_>) -> bool) {
        for element in self.doc().root().children().filter(is_wanted) {
            let section = if is_constraint(&element) { "constraints" } else { "resources" };
            if let Some(section) = cib_model::section(cib.root(), section).map(Node::id) {
                replace_or_append(cib, section, element);
            }
        }
    }
}

/// Copies an element without what has no meaning, so that equal services have equal text: the order of attributes
/// and of different kinds of children, and empty blocks.
fn append_canonical(doc: &mut Doc, parent: NodeId, element: Node<'_>) {
    let mut attrs: Vec<(&str, &str)> = element.attrs().collect();
    attrs.sort_by_key(|(name, _)| (*name != "id", *name));
    let copy = doc.append_with(parent, element.name(), &attrs);

    let is_empty_block = |child: &Node<'_>| {
        child.name().ends_with("_attributes")
            && child.attr("id").is_some()
            && child.children().next().is_none()
    };
    let mut children: Vec<Node<'_>> =
        element.children().filter(|child| child.is_element() && !is_empty_block(child)).collect();
    if element.name() == "bundle" {
        children.sort_by_key(|child| child.name());
    }
    for child in children {
        append_canonical(doc, copy, child);
    }
}

fn fields(mount: &Mount) -> [String; 3] {
    [&mount.source, &mount.target, &mount.options].map(String::clone)
}

fn replace_or_append(doc: &mut Doc, parent: NodeId, element: Node<'_>) {
    let old =
        doc.node(parent).children().find(|old| old.attr("id") == element.attr("id")).map(Node::id);
    let copy = doc.copy_detached(element);
    doc.attach(parent, copy, old);
    if let Some(old) = old {
        doc.detach(old);
    }
}

/// Deletes a constraint, or a resource together with everything that refers to it.
pub fn delete(cib: &mut Doc, id: &str) {
    let ties = storage_ties(cib).filter(|(owner, _)| *owner == id);
    for tie in Vec::from_iter(ties.map(|(_, tie)| tie.id())) {
        cib.detach(tie);
    }

    let sections = ["resources", "constraints"].map(|name| cib_model::section(cib.root(), name));
    let found =
        sections.into_iter().flatten().find_map(|section| section.find_id(id)).map(Node::id);
    if let Some(element) = found {
        crm_procedures::references::delete(cib, element);
    }
}
