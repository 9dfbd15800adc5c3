//! Selects each instance's definition during a rolling update.
//!
//! Only parameters differ between instances. A switched instance therefore restarts or reloads as after any
//! other change, and placement and recovery need no special cases.

use std::sync::Arc;

use cib_model::{BundleDef, ResourceDef};

use super::Status;
use crate::base::{NodeIx, RscIx};

fn find<'a>(defs: &'a [Arc<ResourceDef>], id: &str) -> Option<&'a Arc<ResourceDef>> {
    defs.iter().find_map(|def| if *def.id == *id { Some(def) } else { find(&def.children, id) })
}

impl Status {
    /// Whether the resource is, or is part of, a clone or bundle that is being updated.
    pub(crate) fn is_staged(&self, rsc: RscIx) -> bool {
        self.model.update.as_ref().is_some_and(|update| {
            let id = &self[self.top_of(rsc, true)].id;
            update.resources.iter().any(|def| def.id == *id)
        })
    }

    /// The name of the instance that a resource belongs to on a node, if it is being updated.
    pub(crate) fn staged_instance(&self, rsc: RscIx, node: Option<NodeIx>) -> Option<String> {
        if !self.is_staged(rsc) {
            return None;
        }
        let top = self.top_of(rsc, true);
        let id = &self[top].id;
        if self.is_bundle(top) {
            let mut replicas = self[top].bundle.replicas.iter();
            let replica = replicas
                .find(|r| [Some(r.container), r.ip, r.remote, r.child].contains(&Some(rsc)))?;
            Some(format!("{id}:{}", replica.offset))
        } else if self.is_unique_clone(Some(top)) {
            (rsc != top).then(|| format!("{id}:{}", self[rsc].number))
        } else {
            Some(format!("{id}@{}", self[node?].name))
        }
    }

    pub(super) fn is_switched(&self, rsc: RscIx, node: Option<NodeIx>) -> bool {
        let found = self.model.update.as_ref().zip(self.staged_instance(rsc, node));
        found.is_some_and(|(update, name)| update.switched.contains(&name))
    }

    /// Whether a failure may be due to a new definition. It must then not stop the other instances.
    pub(super) fn is_on_trial(&self, rsc: RscIx, node: NodeIx) -> bool {
        let found = self.model.update.as_ref().zip(self.staged_instance(rsc, Some(node)));
        found.is_some_and(|(update, name)| update.touched.contains(&name))
    }

    /// Whether an instance has yet to show that it is healthy with the new definition.
    pub(crate) fn is_unproven(&self, rsc: RscIx, node: NodeIx) -> bool {
        let found = self.model.update.as_ref().zip(self.staged_instance(rsc, Some(node)));
        found.is_some_and(|(update, name)| update.unproven.contains(&name))
    }

    /// The new definition of a configured resource.
    pub(super) fn staged_def(&self, rsc: RscIx) -> Option<&Arc<ResourceDef>> {
        find(&self.model.update.as_ref()?.resources, &self[rsc].def.id)
    }

    /// The new container settings, if this replica uses them.
    pub(super) fn staged_bundle(&self, bundle: RscIx, offset: i32) -> Option<BundleDef> {
        let switched = &self.model.update.as_ref()?.switched;
        let new = self.staged_def(bundle)?.bundle.as_deref()?;
        switched.contains(&format!("{}:{offset}", self[bundle].id)).then(|| new.clone())
    }
}
