//! What the elements of a service mean. They are read once, when the service is made.

use std::collections::BTreeMap;

use cib_model::container::{Engine, Mount, RunOptions, VOLUMES};
use cib_model::parameter;
use cib_xml::Node;
use common_text::words::{Dialect, split};
use crm_api::secret::MARK;
use serde_json::Value;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `podman` or `docker`.
    pub runtime: String,
    /// The attributes of the bundle's `<podman>` or `<docker>`.
    pub attributes: BTreeMap<String, String>,
    pub parameters: BTreeMap<String, String>,
    /// The parameters whose values are secrets, also those that a rule governs.
    pub secrets: Vec<String>,
    pub image: String,
    pub replicas: usize,
    pub is_disabled: bool,
    /// The mounts of paths on the host, and of named volumes of the runtime.
    pub mounts: Vec<Mount>,
    /// The published ports, as `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
    pub ports: Vec<String>,
    /// The remaining arguments for the runtime.
    pub other_options: Vec<String>,
    /// The paths, and the names of the runtime's volumes, that hold its data. Each has the node whose disk has it,
    /// if it is on one node only.
    pub data: BTreeMap<String, Option<String>>,
    /// The floating address.
    pub address: Option<String>,
    /// The resources that start before this one.
    pub needs: Vec<String>,
    /// The only nodes that the service may run on; empty if there is no such limit.
    pub nodes: Vec<String>,
    /// The resources that it runs with or avoids, each with the score.
    pub colocations: Vec<(String, i32)>,
}

impl Settings {
    /// `service` contains the bundle with this id, its address and its constraints.
    pub(super) fn read(id: &str, service: Node<'_>) -> Settings {
        let address = service.child("primitive").and_then(|address| parameter(address, "ip"));
        let mut settings =
            Settings { replicas: 1, address: address.map(str::to_owned), ..Settings::default() };

        if let Some(bundle) = service.child("bundle") {
            settings.read_mappings(bundle);
            settings.read_container(bundle);
            settings.read_pairs(bundle);
        }
        settings.read_constraints(id, service);
        settings
    }

    fn read_mappings(&mut self, bundle: Node<'_>) {
        for mapping in bundle.children_named("storage").flat_map(Node::children) {
            let text = |name| mapping.attr(name).unwrap_or_default().to_owned();
            self.mounts.push(Mount {
                source: text("source-dir"),
                target: text("target-dir"),
                options: text("options"),
            });
        }

        for mapping in bundle.children_named("network").flat_map(Node::children) {
            let Some(host) = mapping.attr("port").or(mapping.attr("range")) else { continue };
            self.ports.push(format!("{host}:{}", mapping.attr("internal-port").unwrap_or(host)));
        }
    }

    fn read_container(&mut self, bundle: Node<'_>) {
        let Some(container) = runtime_element(bundle) else { return };
        container.name().clone_into(&mut self.runtime);
        container.attr("image").unwrap_or_default().clone_into(&mut self.image);
        self.replicas = container.attr("replicas").and_then(|text| text.parse().ok()).unwrap_or(1);
        for (name, value) in container.attrs() {
            self.attributes.insert(name.to_owned(), value.to_owned());
        }

        let options = RunOptions::parse(&option_words(container));
        self.mounts.extend(options.mounts.into_iter().filter(|mount| !mount.source.is_empty()));
        self.ports.extend(options.ports);
        self.other_options = options.others;
    }

    fn read_pairs(&mut self, bundle: Node<'_>) {
        let pairs = |kind| bundle.children_named(kind).flat_map(Node::children);
        for name in pairs("instance_attributes").filter_map(|pair| pair.attr("name")) {
            if let Some(value) = parameter(bundle, name) {
                self.parameters.insert(name.to_owned(), value.to_owned());
            }
        }

        let marked = bundle.descendants().filter(|pair| pair.attr("value") == Some(MARK));
        self.secrets = marked.filter_map(|pair| pair.attr("name")).map(str::to_owned).collect();

        let role = pairs("meta_attributes").find(|pair| pair.attr("name") == Some("target-role"));
        let role = role.and_then(|pair| pair.attr("value"));
        self.is_disabled = role.is_some_and(|role| role.eq_ignore_ascii_case("stopped"));

        for volume in volume_list(self.parameters.get(VOLUMES)) {
            for fields in volume.values() {
                let Some(source) = data_source(fields) else { continue };
                let node = self.data.entry(source.to_owned()).or_default();
                *node = fields["node"].as_str().map(str::to_owned).or(node.take());
            }
        }
    }

    fn read_constraints(&mut self, id: &str, service: Node<'_>) {
        for order in service.children_named("rsc_order") {
            if order.attr("then") == Some(id) {
                self.needs.extend(order.attr("first").map(str::to_owned));
            }
        }

        for test in service.children_named("rsc_location").flat_map(Node::descendants) {
            if test.attr("attribute") == Some("#uname") && test.attr("operation") == Some("ne") {
                self.nodes.extend(test.attr("value").map(str::to_owned));
            }
        }

        for colocation in service.children_named("rsc_colocation") {
            let score = colocation.attr("score").and_then(cib_model::parse_score);
            if colocation.attr("rsc") == Some(id)
                && let (Some(other), Some(score)) = (colocation.attr("with-rsc"), score)
            {
                self.colocations.push((other.to_owned(), score));
            }
        }
    }
}

pub(super) fn runtime_element(bundle: Node<'_>) -> Option<Node<'_>> {
    bundle.children().find(|child| Engine::named(child.name()).is_some())
}

/// The arguments in a `<podman>` or `<docker>`.
pub(super) fn option_words(container: Node<'_>) -> Vec<String> {
    split(container.attr("options").unwrap_or_default(), Dialect::Parameter).unwrap_or_default()
}

/// The elements of the parameter `volumes`. Each maps its kind to its fields, which only the agent knows in full.
pub(super) fn volume_list(json: Option<&String>) -> Vec<BTreeMap<String, Value>> {
    json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

pub(super) fn data_source(fields: &Value) -> Option<&str> {
    fields["path"].as_str().or(fields["name"].as_str())
}
