//! Access control for volumes.
//!
//! Only the lack of a promotion score keeps a stale copy from being promoted. So the scores and reports of a
//! volume need write access to its DRBD primitive, besides that to the node's attributes.

use cib_store::Requester;
use cib_store::acl::{self, Access};
use cib_xml::Doc;
use crm_api::Request;
use crm_procedures::{edit, workload};

use crate::REPORT_PREFIX;
use crate::resources::{drbd_primitives, volume_name};

/// The rights of a user whom ACLs restrict.
pub(crate) struct VolumeAccess<'a> {
    pub(crate) cib: &'a Doc,
    pub(crate) who: &'a Requester,
}

impl VolumeAccess<'_> {
    /// Whether the user may write every volume that has an affected attribute.
    fn may_change(&self, is_affected: impl Fn(&str) -> bool) -> bool {
        let mut primitives = Vec::new();
        for (id, _) in drbd_primitives(self.cib) {
            // DRBD that was configured by hand keeps Pacemaker's rules.
            let is_volume = volume_name(self.cib, id) != id;
            let attributes = [format!("master-{id}"), format!("{REPORT_PREFIX}{id}")];
            if is_volume && attributes.iter().any(|name| is_affected(name)) {
                primitives.extend(edit::resource(self.cib, id));
            }
        }
        // Evaluating the rules is costly, and most requests concern no volume.
        if primitives.is_empty() {
            return true;
        }

        let access = acl::access(self.cib, self.who);
        primitives.iter().all(|primitive| access[primitive.id().index()] == Access::Write)
    }
}

impl workload::Access for VolumeAccess<'_> {
    fn check(&self, request: &Request) -> Result<(), &'static str> {
        const WRITE: &str = "change the promotion score or the report of a volume: it requires write \
            access to the volume's DRBD primitive";

        let is_permitted = match request {
            Request::UpdateAttributes(updates) => self.may_change(|name| {
                // The scheduler also reads the score of a single clone instance.
                updates.iter().any(|update| update.name.split(':').next() == Some(name))
            }),
            Request::ClearAttributes { prefix, .. } => {
                self.may_change(|name| name.starts_with(prefix))
            }
            _ => true,
        };
        if is_permitted { Ok(()) } else { Err(WRITE) }
    }

    fn grants_attribute(&self, _: &str) -> bool {
        false
    }

    fn visible(&self, _: &str, _: &str) -> Option<String> {
        None
    }
}
