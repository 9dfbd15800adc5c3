//! The steps that differ if a volume is configured already, and has lost both copies.
//!
//! Its resources and their constraints stay. The file system is paused until the new disks are filled, so no user of
//! the volume sees them empty. The former disks are not touched, wherever they may be.

use std::collections::BTreeSet;

use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_procedures::edit;
use crm_procedures::observation::Observation;
use crm_procedures::pause::Pause;
use crm_procedures::step::{Cause, Failure};
use serde::{Deserialize, Serialize};

use super::{Order, staging_id};
use crate::definition::{Definition, disk_id, drbd_device};
use crate::procedures::{copies, ensure_managed, find, pause, unavailable};
use crate::resources;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lost {
    former: Definition,
    /// The failures from before the switch to the new disks.
    pub(super) earlier_failures: BTreeSet<String>,
}

impl Lost {
    pub(super) fn new(former: Definition) -> Lost {
        Lost { former, earlier_failures: BTreeSet::new() }
    }

    /// Each node must have tried its disk, and found that it is not the volume's.
    pub(super) fn check(&self, seen: &Observation<'_>, order: &Order) -> Result<(), Failure> {
        let cib = &seen.facts.cib;
        let name = &order.name;
        let refused = |reason: String| Err(Cause::Refused.because(reason));

        order.check_values().map_err(|reason| Cause::Invalid.because(reason))?;
        if find(seen, name)? != self.former {
            return refused(format!("another command has changed {name}; try again"));
        }
        if let Some(reason) = self.former.nodes().iter().find_map(|node| unavailable(seen, node)) {
            return refused(reason);
        }
        ensure_managed(seen, &resources::tops(cib, name))?;

        let disk = disk_id(name);
        if let Some(intact) = seen.instances_of(&disk).find(|instance| instance.is_up) {
            return refused(format!(
                "{} still has its copy of {name}; see {}",
                intact.node,
                command!("systole volume status {}", name)
            ));
        }
        // A volume that is merely disabled must keep its disks.
        if seen.failures_of(&disk).next().is_none() && !seen.busy.contains(&disk) {
            return refused(format!(
                "no node has found a disk of {name} missing; see {}",
                command!("systole explain {}", disk)
            ));
        }

        // The cluster promotes it only beside the volume that it is kept together with.
        let leader = resources::leader(cib, name);
        let first = &order.candidates[0].node;
        match copies(seen, leader).primary() {
            _ if leader == name => Ok(()),
            Some((node, _)) if node == first => Ok(()),
            Some((node, _)) => refused(format!(
                "{name} is mounted together with {leader}, which is on {node}: put the data there"
            )),
            None => {
                refused(format!("{name} is mounted together with {leader}: bring that back first"))
            }
        }
    }

    /// Keeps all of the volume's resources stopped.
    pub(super) fn pause(&self, cib: &Doc) -> Pause {
        pause(cib, &resources::tops(cib, &self.former.name))
    }

    /// Lets DRBD start on the new disks. The file system stays paused.
    pub(super) fn switch_to(&mut self, seen: &Observation<'_>, volume: &Definition) -> Operation {
        let cib = &seen.facts.cib;
        let name = &volume.name;
        let tops = resources::tops(cib, name);
        self.earlier_failures = tops.iter().flat_map(|id| seen.failure_ids(id)).collect();

        edit::all([
            define(cib, volume),
            resources::lift_fence(cib, name),
            pause(cib, &resources::clones(name)).end,
        ])
    }

    /// Undoes all changes of the configuration. DRBD must be stopped.
    pub(super) fn switch_back(&self, cib: &Doc) -> Operation {
        let name = &self.former.name;
        edit::all([
            resources::unpin(cib, name),
            resources::remove(cib, &[staging_id(name)]),
            define(cib, &self.former),
            self.pause(cib).end,
        ])
    }
}

fn define(cib: &Doc, volume: &Definition) -> Operation {
    let device = drbd_device(volume.minor);
    let mount = edit::resource(cib, &volume.name)
        .map(|mount| edit::set_in_resource(mount, "instance_attributes", "device", &device));
    edit::all(mount.into_iter().chain([resources::redefine(cib, volume)]))
}
