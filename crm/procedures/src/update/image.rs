//! The container images of an update or deployment. Each eligible node pulls them, and reports the result in a
//! private node attribute: see [`Pulled`].

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::{APPLICATION, BUNDLE, Engine, Pulled, REGISTRY_CREDENTIALS};
use cib_xml::{Doc, Node};
use crm_api::secret::MARK;
use serde::{Deserialize, Serialize};

pub use crate::facts::Pulls;
use crate::task::{Call, FAILED, Reply, Task};

/// The action of the container agent.
pub const PULL: &str = "pull";

/// Identifies the `index`th image of an update or deployment.
pub fn key(update: &str, index: usize) -> String {
    format!("{update}-{index}")
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Image {
    /// The clone or bundle.
    pub target: String,
    /// The name that the operator has given.
    pub name: String,
    /// The container agent's parameter `runtime`.
    pub runtime: String,
    /// The digest that all nodes have resolved the name to.
    pub digest: Option<String>,
    /// The nodes that have to pull the image.
    pub nodes: Vec<String>,
    /// The name is the one in use, so only the registry can tell what it stands for now.
    pub is_repeated: bool,
    /// Nothing else changes, so an update without a digest would restart nothing.
    pub is_only_change: bool,
    /// The nodes must have the image already.
    pub is_local: bool,
    /// More parameters for the agent: the registry's login, or all those of an application's service.
    pub params: Vec<(String, String)>,
}

/// An image's name and tag.
pub fn without_digest(image: &str) -> &str {
    image.split_once('@').map_or(image, |(name, _)| name)
}

/// The progress of an image's pulls.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// With a node that has no result yet.
    Waiting(String),
    Failed(String),
    /// All nodes have the same image, with this digest unless it is in no registry.
    Done(Option<String>),
}

impl Image {
    /// The name with the digest, if that is known.
    pub fn reference(&self) -> String {
        match &self.digest {
            Some(digest) if !self.name.contains('@') => format!("{}@{digest}", self.name),
            _ => self.name.clone(),
        }
    }

    /// The pull on each node.
    pub fn tasks(&self, key: &str, timeout_ms: u32) -> Vec<Task> {
        let call = Call {
            agent: "container".into(),
            action: PULL,
            parameters: self.pull_params(),
            timeout_s: timeout_ms.div_ceil(1000).into(),
        };
        let task = |node: &String| Task {
            node: node.clone(),
            key: key.to_owned(),
            queue: key.to_owned(),
            call: call.clone(),
            reply: Reply::Line,
        };
        self.nodes.iter().map(task).collect()
    }

    /// The parameters of the agent's `pull` action.
    pub fn pull_params(&self) -> Vec<(String, String)> {
        let mut own = vec![("image", self.reference()), ("runtime", self.runtime.clone())];
        for (name, is_set) in
            [("CRM_meta_repeated", self.is_repeated), ("CRM_meta_local", self.is_local)]
        {
            own.extend(is_set.then(|| (name, "true".to_owned())));
        }

        let mut params = self.params.clone();
        params.retain(|(name, _)| own.iter().all(|(own, _)| own != name));
        params.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
        params
    }

    /// The warnings in the nodes' results, each with the nodes that have it.
    pub fn warnings(&self, key: &str, pulls: &Pulls) -> Vec<String> {
        let mut nodes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for node in &self.nodes {
            let Some(result) = pulls.get(&(node.clone(), key.to_owned())) else { continue };
            for warning in Pulled::parse(result).warnings {
                nodes.entry(warning).or_default().push(node);
            }
        }
        nodes
            .iter()
            .map(|(text, nodes)| format!("{} on {}: {text}", self.target, nodes.join(", ")))
            .collect()
    }

    fn first_result<'a>(&self, key: &str, pulls: &'a Pulls) -> Option<&'a String> {
        pulls.get(&(self.nodes.first()?.clone(), key.to_owned()))
    }

    /// Once the pulls are done: the id of the image on each node that was asked.
    pub fn ids<'a>(&self, key: &str, pulls: &'a Pulls) -> Vec<&'a str> {
        let results =
            self.nodes.iter().filter_map(|node| pulls.get(&(node.clone(), key.to_owned())));
        results.filter_map(|result| result.split_whitespace().next()).collect()
    }

    /// Once the pulls are done: the volumes of the image on which its service mounts nothing.
    pub fn unmounted_volumes(&self, key: &str, pulls: &Pulls) -> BTreeSet<String> {
        let result = self.first_result(key, pulls);
        result.into_iter().flat_map(|result| Pulled::parse(result).volumes).collect()
    }

    pub fn progress(&self, key: &str, pulls: &Pulls) -> Progress {
        let (name, mut found, mut missing) = (&self.name, Vec::new(), None);
        for node in &self.nodes {
            let Some(result) = pulls.get(&(node.clone(), key.to_owned())) else {
                missing.get_or_insert(node);
                continue;
            };
            if let Some(reason) = result.strip_prefix(FAILED) {
                let is_service = self.params.iter().any(|(name, _)| name == APPLICATION);
                let what = if is_service {
                    format!("run {}", self.target)
                } else {
                    format!("pull {name}")
                };
                return Progress::Failed(format!("{node} cannot {what}: {reason}"));
            }
            found.push((node, Pulled::parse(result)));
        }
        if let Some(node) = missing {
            return Progress::Waiting(node.clone());
        }
        let Some((one, first)) = found.first() else { return Progress::Done(None) };
        // Nodes of different architectures have different ids, but share the digest of the image index.
        let is_common =
            |digest: &&String| found.iter().all(|(_, own)| own.digests.contains(digest));
        if let Some(digest) = first.digests.iter().find(is_common) {
            return Progress::Done(Some(digest.clone()));
        }

        // Docker's two image stores give one image different ids.
        let is_same = |own: &Pulled| {
            own.id == first.id || (own.content.is_some() && own.content == first.content)
        };
        match found.iter().find(|(_, own)| !is_same(own)) {
            None => Progress::Done(None),
            Some((other, _)) => Progress::Failed(format!(
                "{name} is a different image on {one} and {other}; use a registry, or load the same \
                 image on all nodes"
            )),
        }
    }
}

/// If an element names an image: the attribute with the name, and the runtime.
fn setting(element: Node<'_>) -> Option<(&'static str, &str)> {
    if Engine::named(element.name()).is_some() {
        return Some(("image", element.name()));
    }
    let block = element.parent().filter(|_| element.attr("name") == Some("image"))?;
    let primitive = block.parent().filter(|_| block.name() == "instance_attributes")?;
    let resources = cib_model::section(element.doc().root(), "resources");
    let template = primitive.attr("template").and_then(|id| resources?.find_id(id));
    let agent = template.unwrap_or(primitive);
    match (agent.attr("provider")?, agent.attr("type")?) {
        ("heartbeat", runtime) if Engine::named(runtime).is_some() => Some(("value", runtime)),
        ("systole", "container") => {
            let mut pairs = primitive.descendants().chain(agent.descendants());
            let runtime = pairs.find(|pair| pair.attr("name") == Some("runtime"));
            Some(("value", runtime.and_then(|pair| pair.attr("value")).unwrap_or("auto")))
        }
        _ => None,
    }
}

/// The images of a clone or bundle in a CIB.
pub(crate) fn used_by(target: Node<'_>) -> Vec<Image> {
    let image = |element| {
        let (attribute, runtime) = setting(element)?;
        Some(Image {
            target: target.attr("id")?.to_owned(),
            name: element.attr(attribute)?.to_owned(),
            runtime: runtime.to_owned(),
            params: login(element),
            ..Image::default()
        })
    };
    target.descendants().filter_map(image).collect()
}

/// The parameters with which a pull gets the login of the bundle or primitive around an element.
fn login(element: Node<'_>) -> Vec<(String, String)> {
    let mut ancestors = std::iter::successors(element.parent(), |inner| inner.parent());
    let Some(owner) = ancestors.find(|outer| matches!(outer.name(), "bundle" | "primitive")) else {
        return Vec::new();
    };

    let mut pairs = owner.children_named("instance_attributes").flat_map(Node::children);
    if !pairs.any(|pair| {
        pair.attr("name") == Some(REGISTRY_CREDENTIALS) && pair.attr("value") == Some(MARK)
    }) {
        return Vec::new();
    }
    let params = [(BUNDLE, owner.attr("id").unwrap_or_default()), (REGISTRY_CREDENTIALS, MARK)];
    params.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Adds the digest to the image's name in the definitions.
pub(crate) fn pin(definitions: &mut Doc, image: &Image) {
    let target =
        super::definition::targets(definitions).find(|t| t.attr("id") == Some(&image.target));
    let places = target.into_iter().flat_map(Node::descendants).filter_map(|element| {
        let attribute = if element.attr("name") == Some("image") { "value" } else { "image" };
        (element.attr(attribute) == Some(&image.name)).then_some((element.id(), attribute))
    });
    for (element, attribute) in places.collect::<Vec<_>>() {
        definitions.set_attr(element, attribute, &image.reference());
    }
}

/// Restores the digests that `wanted` omits from the images of clones and bundles. Otherwise, applying the same file
/// again would restart all instances. Does nothing in a cluster that has had no rolling update.
pub fn keep_digests(live: &Doc, wanted: &mut Doc) {
    if cib_model::update::holder(live.root()).is_none() {
        return;
    }
    for used in super::definition::targets(live).flat_map(used_by) {
        if let Some((name, digest)) = used.name.split_once('@') {
            let (name, digest) = (name.to_owned(), Some(digest.to_owned()));
            pin(wanted, &Image { name, digest, ..used });
        }
    }
}
