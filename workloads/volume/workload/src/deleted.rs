//! The definitions of deleted volumes, which the CIB keeps so that their disks can be taken back.

use cib_store::Operation;
use cib_xml::{Doc, Node};
use crm_procedures::edit;
use serde::{Deserialize, Serialize};

use crate::definition::{Definition, FileSystem, check_path, disk_id};
use crate::resources;

/// The id of their block of cluster properties.
const BLOCK: &str = "systole-deleted-volumes";
/// The oldest are forgotten.
const KEPT_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    pub volume: Definition,
    pub directory: String,
    pub file_system: FileSystem,
    /// The only node whose copy may be promoted, if the fence handler had barred the other.
    pub keeper: Option<String>,
}

fn id(name: &str) -> String {
    format!("systole-deleted-volume-{name}")
}

fn remove(id: &str) -> Operation {
    Operation::DeleteAll {
        xpath: format!("/cib/configuration/crm_config/cluster_property_set/nvpair[@id='{id}']"),
    }
}

/// Whether both nodes have refused the probe of the volume's disk, as they do without its secret. That is the state of
/// a deleted volume whose resources an old configuration has brought back.
pub(crate) fn lacks_secret(cib: &Doc, name: &str) -> bool {
    const INVALID_PARAMETER: &str = "2";
    has_failed_on_both(cib, name, "monitor", INVALID_PARAMETER)
}

/// Whether both nodes have found that their disk is missing, blank or another one, although the volume was not deleted.
pub(crate) fn lacks_disks(cib: &Doc, name: &str) -> bool {
    const GENERIC_ERROR: &str = "1";
    has_failed_on_both(cib, name, "start", GENERIC_ERROR) && Deleted::find(cib, name).is_none()
}

fn has_failed_on_both(cib: &Doc, name: &str, action: &str, code: &str) -> bool {
    let key = format!("{}_{action}_0", disk_id(name));
    let is_failure = |operation: Node<'_>| {
        operation.attr("operation_key") == Some(&key) && operation.attr("rc-code") == Some(code)
    };

    let Ok(volume) = Definition::of(cib, name) else { return false };
    let Some(status) = cib.root().child("status") else { return false };
    volume.nodes().into_iter().all(|node| {
        let state = status.children().find(|state| state.attr("uname") == Some(node));
        state.is_some_and(|state| state.descendants().any(is_failure))
    })
}

impl Deleted {
    /// What `volume reclaim` takes back. The record is newer than a restored configuration, unless it belongs to an
    /// earlier volume of the same name.
    pub(crate) fn to_reclaim(cib: &Doc, name: &str) -> Option<Deleted> {
        match (Deleted::find(cib, name), Deleted::describe(cib, name)) {
            (Some(recorded), Some(configured)) if !recorded.shares_disk(&configured) => {
                Some(configured)
            }
            (recorded, configured) => recorded.or(configured),
        }
    }

    fn shares_disk(&self, other: &Deleted) -> bool {
        let marks = other.volume.disks.each_ref().map(|disk| disk.mark);
        self.volume.disks.iter().any(|disk| marks.contains(&disk.mark))
    }

    /// What is to be kept of a configured volume.
    pub(crate) fn describe(cib: &Doc, name: &str) -> Option<Deleted> {
        let (directory, file_system) = resources::mount(cib, name)?;
        let keeper = resources::keepers(cib, &crate::definition::drbd_id(name))
            .and_then(|mut nodes| nodes.pop_first());
        Some(Deleted {
            volume: Definition::of(cib, name).ok()?,
            directory: directory.to_owned(),
            file_system,
            keeper,
        })
    }

    /// The last volume of this name.
    pub fn find(cib: &Doc, name: &str) -> Option<Deleted> {
        let found: Deleted =
            serde_json::from_str(cib.root().find_id(&id(name))?.attr("value")?).ok()?;

        // Whoever may set properties could have written it.
        let parameters = found.volume.parameters();
        Definition::read(|wanted| Some(&parameters.iter().find(|(name, _)| *name == wanted)?.1))
            .ok()?;
        check_path(&found.directory).ok()?;
        (found.volume.name == name).then_some(found)
    }

    pub(crate) fn keep(&self, cib: &Doc) -> Operation {
        let id = id(&self.volume.name);
        let value = serde_json::to_string(self).expect("all keys are strings");
        let mut block = Doc::with_attrs("cluster_property_set", &[("id", BLOCK)]);
        block.append_with(
            block.root_id(),
            "nvpair",
            &[("id", &id), ("name", &id), ("value", &value)],
        );

        let kept = cib.root().find_id(BLOCK).into_iter().flat_map(|block| block.children());
        let kept: Vec<&str> = kept.filter_map(|pair| pair.attr("id")).collect();
        let surplus = kept.into_iter().rev().skip(KEPT_MAX - 1).map(remove);
        edit::all(surplus.chain([edit::modify("crm_config", &block, true)]))
    }

    pub(crate) fn forget(&self) -> Operation {
        remove(&id(&self.volume.name))
    }
}
