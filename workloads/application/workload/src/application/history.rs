//! The revisions of an application. They are in a block of cluster options, so backups include them.

use std::collections::BTreeMap;

use cib_model::container::copy::Storage;
use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};

use super::{Definition, LOCAL_IMAGE, Service};

/// The beginning of a block's id; the application's name follows.
pub const PREFIX: &str = "systole-application-";
/// How many revisions are kept, including the present one.
pub const REVISIONS_MAX: usize = 5;
/// Older revisions are dropped while a history has more bytes of JSON.
const SIZE_MAX: usize = 512 << 10;
/// The most paths whose nodes are remembered.
pub(super) const PATHS_MAX: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// Oldest first.
    pub revisions: Vec<Revision>,
    /// The node whose disk has the data in each path. This outlasts the application, as the data does.
    pub data: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicated: Option<Replicated>,
    /// Whether an import has changed the application since the latest revision.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced: bool,
    /// The files of the latest deployment from each node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub project_files: BTreeMap<String, ProjectFiles>,
    /// The image of each removed service, as `NAME@DIGEST` or `NAME=ID`, and the engine. A service that returns to its
    /// data keeps them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removed_images: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
}

/// The files of a project on one node, whose changes have no effect by themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProjectFiles {
    /// What a deployment has read, each with a fingerprint.
    pub inputs: BTreeMap<String, String>,
    /// The paths whose data is on the storage, each with the key of its copy in [`Replicated::paths`].
    pub originals: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    pub number: u64,
    /// In seconds since the epoch.
    pub at_s: i64,
    /// How it came about, such as `deployed`.
    pub origin: String,
    pub definition: Definition,
    /// The merged Compose file, with secrets and the values of the environment masked; null if it is not known.
    #[serde(skip_serializing_if = "serde_json::Value::is_null")]
    pub file: serde_json::Value,
}

/// What later deployments remember. It outlasts the application, as the data does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replicated {
    pub storage: Storage,
    /// The paths in the storage's directory that have the current data, each with the time since when, in seconds
    /// since the epoch. Nothing is copied there again.
    pub paths: BTreeMap<String, i64>,
}

impl Replicated {
    /// Since when a path in the storage's directory has the current data.
    pub fn since_s(&self, path: &str) -> Option<i64> {
        let mut paths = self.paths.iter();
        let enclosing = paths.find(|(own, _)| std::path::Path::new(path).starts_with(own));
        enclosing.map(|(_, since_s)| *since_s)
    }
}

/// The blocks, each with the name of its application.
pub fn blocks(cib: &Doc) -> impl Iterator<Item = (&str, Node<'_>)> {
    let all = cib_model::section(cib.root(), "crm_config").into_iter().flat_map(Node::children);
    all.filter_map(|block| Some((block.attr("id")?.strip_prefix(PREFIX)?, block)))
}

impl History {
    /// Empty if the application has never been deployed, or if its block is damaged.
    pub fn read(cib: &Doc, application: &str) -> History {
        let block = blocks(cib).find(|(name, _)| *name == application);
        let json = block.and_then(|(_, block)| block.child("nvpair")?.attr("value"));
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// The latest revision, unless an import has replaced it.
    pub(crate) fn current(&self) -> Option<&Revision> {
        if self.is_replaced { None } else { self.revisions.last() }
    }

    /// Notes that an import has replaced the latest revision, so that nothing is compared with it any more.
    pub fn note_import(cib: &mut Doc, application: &str) {
        let mut history = History::read(cib, application);
        if history.current().is_some() {
            history.is_replaced = true;
            history.write(cib, application);
        }
    }

    /// Adds a revision, unless the latest one has the same definition.
    pub(crate) fn add(&mut self, definition: &Definition, origin: &str, at_s: i64) {
        self.is_replaced = false;
        let latest = self.revisions.last();
        if definition.services.is_empty()
            || latest.is_some_and(|latest| latest.definition == *definition)
        {
            return;
        }

        let number = latest.map_or(1, |latest| latest.number.saturating_add(1));
        self.revisions.push(Revision {
            number,
            at_s,
            origin: origin.to_owned(),
            definition: definition.clone(),
            file: serde_json::Value::Null,
        });
        while self.revisions.len() > REVISIONS_MAX
            || (self.revisions.len() > 2 && self.to_json().len() > SIZE_MAX)
        {
            self.revisions.remove(0);
        }
    }

    /// Records what the latest revision was made from.
    pub(crate) fn note_files(
        &mut self,
        file: &serde_json::Value,
        project_files: Option<&(String, ProjectFiles)>,
    ) {
        let Some(latest) = self.revisions.last_mut() else {
            self.project_files.clear();
            return;
        };
        if !file.is_null() {
            latest.file = file.clone();
        }
        self.project_files.extend(project_files.cloned());
    }

    /// An application without data leaves no history behind.
    pub(crate) fn has_data(&self) -> bool {
        !self.data.is_empty() || self.replicated.is_some()
    }

    pub(crate) fn note_engine(&mut self, definition: &Definition) {
        if self.has_data()
            && let Some(service) = definition.services.first()
        {
            self.engine = Some(service.runtime());
        }
    }

    /// Keeps the images of the services that `wanted` lacks.
    pub(crate) fn note_removed(&mut self, previous: &Definition, wanted: &Definition) {
        self.removed_images.retain(|id, _| wanted.get(id).is_none());
        if wanted.services.is_empty() {
            self.note_engine(previous);
        }

        let has_data = |service: &Service| !service.data_sources().is_empty();
        if !self.has_data() && !previous.services.iter().any(has_data) {
            return;
        }
        for service in previous.services.iter().filter(|one| wanted.get(&one.id).is_none()) {
            let with_digest = Some(service.image()).filter(|image| image.contains('@'));
            if let Some(pin) = with_digest.or(service.parameter(LOCAL_IMAGE))
                && self.removed_images.len() < PATHS_MAX
            {
                self.removed_images.insert(service.id.clone(), pin);
            }
        }
    }

    /// Records where a definition that has run has its data. That may no longer be on any one node.
    pub fn remember(&mut self, definition: &Definition) {
        for source in definition.services.iter().flat_map(Service::data_sources) {
            self.data.remove(&source);
        }
        self.remember_new(definition);
    }

    /// For a definition that is only tried: it may write to new paths, but a failure leaves other data where it was.
    pub(crate) fn remember_new(&mut self, definition: &Definition) {
        for (path, node) in definition.services.iter().flat_map(Service::data_nodes) {
            if self.data.len() < PATHS_MAX {
                self.data.entry(path).or_insert(node);
            }
        }
    }

    fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    pub(crate) fn write(&self, cib: &mut Doc, application: &str) {
        let Some(options) = cib_model::section(cib.root(), "crm_config").map(Node::id) else {
            return;
        };
        let old = blocks(cib).find(|(name, _)| *name == application).map(|(_, block)| block.id());
        if let Some(old) = old {
            cib.detach(old);
        }
        if *self == History::default() {
            return;
        }

        let id = format!("{PREFIX}{application}");
        let block = cib.append_with(options, "cluster_property_set", &[("id", &id)]);
        // Commands may contain passwords. All releases mask a value with "secret" in its name.
        let name = format!("{id}.secret-revisions");
        cib.append_with(
            block,
            "nvpair",
            &[("id", &name), ("name", &name), ("value", &self.to_json())],
        );
    }
}
