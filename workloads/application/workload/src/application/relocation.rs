//! Puts an application's data on one storage resource, as `app deploy --replicated` orders it.
//!
//! The data is in use on the storage from one change of the CIB on. That change also rewrites the previous definition
//! and the revisions, so that neither an undo nor a rollback returns to the outdated original.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cib_model::container::copy::{PlainContainer, Storage, Transfer, image_volume_name};
use cib_model::container::{Flag, Mount, Occurrence, VOLUMES};
use cib_xml::{Doc, Node, NodeId};
use common_text::words::joined;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use super::history::Replicated;
use super::history::{History, PATHS_MAX};
use super::settings::{data_source, option_words, runtime_element, volume_list};
use super::{CONSTRAINT_PREFIX, Definition, Service};

/// What one deployment has to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relocation {
    pub storage: Storage,
    /// The paths in the storage's directory that the new definition uses.
    pub paths: BTreeSet<String>,
    /// The node that has the origins and the containers.
    pub node: String,
    pub transfers: Vec<Transfer>,
    pub containers: Vec<PlainContainer>,
}

/// Whether one of two paths contains the other. The name of a volume overlaps only with itself.
pub fn overlap(one: &str, other: &str) -> bool {
    Path::new(one).starts_with(other) || Path::new(other).starts_with(one)
}

/// The directory for the data at a path of the volumes that a service's image declares.
pub fn image_volume_path(storage: &Storage, service: &str, target: &str) -> String {
    format!("{}/images/{}", storage.directory, image_volume_name(service, target))
}

impl Relocation {
    /// Whether a node has anything to do.
    pub fn has_jobs(&self) -> bool {
        !self.transfers.is_empty() || !self.containers.is_empty()
    }

    /// Where the source of a mount is copied to.
    fn destination_of(&self, source: &str) -> Option<String> {
        self.transfers.iter().find_map(|transfer| {
            let rest = source.strip_prefix(transfer.origin.source())?;
            (rest.is_empty() || rest.starts_with('/')).then(|| transfer.destination.clone() + rest)
        })
    }

    /// The paths of a service's image volumes whose data is copied. Only its new version mounts them.
    fn copied_image_volumes<'a>(&self, id: &str, wanted: &'a Definition) -> Vec<&'a str> {
        let Some(service) = wanted.get(id) else { return Vec::new() };
        let mut targets = service.image_volumes_on(&self.storage);
        targets.retain(|target| {
            let path = image_volume_path(&self.storage, id, target);
            self.transfers.iter().any(|transfer| transfer.destination == path)
        });
        targets
    }

    /// The services that must be stopped during the copy, the dependents first.
    pub fn users<'a>(&self, previous: &'a Definition, wanted: &Definition) -> Vec<&'a Service> {
        let is_copied = |mount: &Mount| {
            self.transfers.iter().any(|transfer| overlap(&mount.source, transfer.origin.source()))
        };
        let is_user = |service: &&Service| {
            service.settings().mounts.iter().any(is_copied)
                || !self.copied_image_volumes(&service.id, wanted).is_empty()
        };
        previous.services.iter().rev().filter(is_user).collect()
    }

    /// An earlier definition, with the copies in place of their origins.
    pub fn applied_to(&self, earlier: &Definition, wanted: &Definition) -> Definition {
        let mut services = Vec::new();
        for service in &earlier.services {
            let mut moved = self.with_new_sources(service);
            for target in self.copied_image_volumes(&service.id, wanted) {
                moved = moved.with_image_volume(&self.storage, target);
            }
            services.push(if moved == *service { moved } else { self.tie(&moved, service) });
        }
        Definition { services }
    }

    fn with_new_sources(&self, service: &Service) -> Service {
        let mounts = &service.settings().mounts;
        if mounts.iter().all(|mount| self.destination_of(&mount.source).is_none()) {
            return service.clone();
        }

        let mut doc = service.doc();
        let mut mappings = Vec::new();
        for mapping in doc.root().descendants() {
            let destination = mapping.attr("source-dir").and_then(|path| self.destination_of(path));
            mappings.extend(destination.map(|destination| (mapping.id(), destination)));
        }
        for (mapping, destination) in mappings {
            doc.set_attr(mapping, "source-dir", &destination);
        }

        edit_options(&mut doc, |words| {
            for found in Occurrence::all(words).iter().filter(|found| found.flag == Flag::Volume) {
                let mount = Mount::parse(&found.value);
                if let Some(source) = self.destination_of(&mount.source) {
                    found.set(words, &Mount { source, ..mount }.to_string());
                }
            }
        });

        let mut volumes = volume_list(service.settings().parameters.get(VOLUMES));
        for volume in &mut volumes {
            let source = volume.values().find_map(data_source);
            if let Some(path) = source.and_then(|source| self.destination_of(source)) {
                *volume = [("host".to_owned(), json!({"path": path}))].into();
            }
        }
        set_volumes(&mut doc, &service.id, &volumes);
        Service::canonical(&service.id, &doc)
    }

    /// Ties a service to the storage, instead of the node on which its data was `before`.
    fn tie(&self, service: &Service, before: &Service) -> Service {
        let (id, storage) = (service.id.as_str(), self.storage.id.as_str());
        let mut doc = service.doc();
        let root = doc.root_id();

        let is_freed = service.data_nodes().is_empty() && !before.data_nodes().is_empty();
        let pin = doc.root().find_id(&format!("{CONSTRAINT_PREFIX}{id}.nodes")).map(Node::id);
        if is_freed && let Some(pin) = pin {
            doc.detach(pin);
        }

        let with = format!("{CONSTRAINT_PREFIX}{id}.with.{storage}");
        let after = format!("{CONSTRAINT_PREFIX}{id}.after.{storage}");
        if doc.root().find_id(&with).is_none() {
            let sides = [("id", &*with), ("rsc", id), ("with-rsc", storage), ("score", "INFINITY")];
            doc.append_with(root, "rsc_colocation", &sides);
        }
        if doc.root().find_id(&after).is_none() {
            let sides = [("id", &*after), ("first", storage), ("then", id), ("kind", "Mandatory")];
            doc.append_with(root, "rsc_order", &sides);
        }
        Service::canonical(id, &doc)
    }

    /// Notes that the storage has the current data from now on.
    pub(crate) fn record(&self, history: &mut History, wanted: &Definition, now_s: i64) {
        let earlier = history.replicated.take();
        let earlier = earlier.filter(|earlier| earlier.storage.id == self.storage.id);
        let mut paths = earlier.map(|earlier| earlier.paths).unwrap_or_default();

        // The oldest are forgotten first. A destination with data would still not be replaced.
        paths.retain(|path, _| !self.is_filled_anew(path));
        for path in &self.paths {
            paths.entry(path.clone()).or_insert(now_s);
        }
        while paths.len() > PATHS_MAX {
            let oldest = paths.iter().min_by_key(|(_, since_s)| **since_s);
            let Some(oldest) = oldest.map(|(path, _)| path.clone()) else { break };
            paths.remove(&oldest);
        }
        history.replicated = Some(Replicated { storage: self.storage.clone(), paths });

        for revision in &mut history.revisions {
            revision.definition = self.applied_to(&revision.definition, wanted);
        }
    }

    fn is_filled_anew(&self, path: &str) -> bool {
        let destination = format!("{}/{path}", self.storage.directory);
        self.transfers.iter().any(|transfer| transfer.destination == destination)
    }
}

impl Service {
    /// Whether the volumes of its image belong on the storage.
    pub fn keeps_image_volumes_on(&self, storage: &Storage) -> bool {
        let mut colocations = self.settings().colocations.iter();
        self.replicas() == 1 && !self.is_job() && colocations.any(|(id, _)| *id == storage.id)
    }

    /// The targets of the mounts that [`Service::with_image_volume`] has added, in that order.
    pub fn image_volumes_on(&self, storage: &Storage) -> Vec<&str> {
        let is_own =
            |mount: &&Mount| mount.source == image_volume_path(storage, &self.id, &mount.target);
        self.settings().mounts.iter().filter(is_own).map(|mount| mount.target.as_str()).collect()
    }

    /// The same service with a directory of the storage at this path, unless it mounts something there.
    ///
    /// A deployment learns of such paths from the nodes, and the next one from this definition. Both use this
    /// function, so that they arrive at the same bytes.
    #[must_use]
    pub fn with_image_volume(&self, storage: &Storage, target: &str) -> Service {
        if self.settings().mounts.iter().any(|mount| mount.target == target) {
            return self.clone();
        }
        let path = image_volume_path(storage, &self.id, target);

        let mut doc = self.doc();
        edit_options(&mut doc, |words| words.push(format!("--volume={path}:{target}")));
        let mut volumes = volume_list(self.settings().parameters.get(VOLUMES));
        volumes.push([("host".to_owned(), json!({"path": path, "seed": target}))].into());
        set_volumes(&mut doc, &self.id, &volumes);
        Service::canonical(&self.id, &doc)
    }
}

fn edit_options(doc: &mut Doc, edit: impl FnOnce(&mut Vec<String>)) {
    let Some(container) = doc.root().child("bundle").and_then(runtime_element) else { return };
    let element = container.id();
    let before = option_words(container);

    let mut words = before.clone();
    edit(&mut words);
    if words != before {
        doc.set_attr(element, "options", &joined(&words));
    }
}

fn set_volumes(doc: &mut Doc, id: &str, volumes: &[BTreeMap<String, Value>]) {
    let block = doc.root().child("bundle").and_then(|bundle| bundle.child("instance_attributes"));
    let Some(block) = block.filter(|_| !volumes.is_empty()) else { return };
    let json = serde_json::to_string(volumes).expect("all keys are strings");

    let existing = block.children().find(|pair| pair.attr("name") == Some(VOLUMES)).map(Node::id);
    let first: Option<NodeId> = block.children().next().map(Node::id);
    let block = block.id();
    if let Some(pair) = existing {
        doc.set_attr(pair, "value", &json);
        return;
    }

    // The reader of the file replaces the pairs with such ids. Other pairs may be appended before or after this call.
    let pair_id = format!("{id}.compose.{VOLUMES}");
    let pair = Doc::with_attrs("nvpair", &[("id", &pair_id), ("name", VOLUMES), ("value", &json)]);
    let pair = doc.copy_detached(pair.root());
    doc.attach(block, pair, first);
}
