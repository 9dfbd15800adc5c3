//! Replicated volumes as a [`Workload`]: a file system on a DRBD device with two copies.
//!
//! DRBD replicates, its generation identifiers decide which copy is newer, and its own agent and fence handler run
//! it. This crate only sets that up and changes it ([`procedures`]), and says what the [`copies`] are worth.
//!
//! Invariants:
//! - a device with a signature is initialized only on an explicit order for that signature;
//! - a procedure erases only what it has made itself, and only before any service could have written to it;
//! - a copy is replaced only while the other one is current, unless the operator accepts the loss;
//! - a disk that has been replaced is never attached again.

#![forbid(unsafe_code)]

mod access;
pub mod copies;
pub mod definition;
pub mod deleted;
pub mod drbd_config;
pub mod job;
mod needs;
pub mod placement;
pub mod procedures;
pub mod report;
pub mod request;
pub mod resources;
pub mod size;
mod summary;

use std::collections::BTreeMap;

use std::collections::BTreeSet;

use cib_model::Attrs;
use cib_store::Requester;
use cib_xml::Doc;
use crm_api::secret::Place;
use crm_procedures::kinds::Reader;
use crm_procedures::needs::Needs;
use crm_procedures::replicated::Replicated;
use crm_procedures::task::{Call, Observer};
use crm_procedures::workload::ServerPort;
use crm_procedures::workload::{Access, Replication, Workload};
use crm_service::{Service, Survival};

use self::report::Report;

/// The name of the built-in agent.
pub const AGENT: &str = "volume";
/// Its action that reports the state of DRBD, and that action's parameter: a JSON object with the name of the DRBD
/// resource for each primitive.
pub const OBSERVE: &str = "observe";
pub const OBSERVED: &str = "CRM_meta_observed";

/// The node attribute with a copy's report has this prefix and the id of the DRBD primitive.
const REPORT_PREFIX: &str = "#volume-report-";

/// A failed disk goes unnoticed for this long. A cut link does not: the fence handler's constraint shows it first.
const OBSERVE_EVERY_MS: u64 = 2000;
/// `drbdsetup` waits for a state change in progress, which may include a fence.
const OBSERVE_TIMEOUT_S: u64 = 60;

const KINDS: &[Reader] = &[
    Reader::of::<procedures::Create>(),
    Reader::of::<procedures::Delete>(),
    Reader::of::<procedures::Promote>(),
    Reader::of::<procedures::Reclaim>(),
    Reader::of::<procedures::Replace>(),
    Reader::of::<procedures::Resize>(),
];

/// The promotable clones of `ocf:linbit:drbd`, whether `systole volume` has made them or not.
pub struct Volumes;

impl Workload for Volumes {
    fn kinds(&self) -> &'static [Reader] {
        KINDS
    }

    fn needs(&self, cib: &Doc) -> Vec<Needs> {
        needs::all(cib)
    }

    fn is_unused_secret(&self, cib: &Doc, place: &Place) -> bool {
        place.parameter() == definition::SECRET
            && definition::name_of_disk(place.resource()).is_some()
            && cib.root().find_id(place.resource()).is_none()
    }

    fn access<'a>(&self, cib: &'a Doc, who: &'a Requester) -> Option<Box<dyn Access + 'a>> {
        Some(Box::new(access::VolumeAccess { cib, who }))
    }

    fn replication(&self) -> Option<&dyn Replication> {
        Some(self)
    }
}

impl Replication for Volumes {
    fn services<'a>(&self, cib: &'a Doc) -> Vec<&'a str> {
        resources::drbd_primitives(cib).into_iter().map(|(id, _)| id).collect()
    }

    fn report_prefix(&self) -> &'static str {
        REPORT_PREFIX
    }

    fn observer(&self, cib: &Doc) -> Option<Observer> {
        let names = BTreeMap::from_iter(resources::drbd_primitives(cib));
        if names.is_empty() {
            return None;
        }

        let unreadable = Report::Unknown.encode();
        let unknown = names.keys().map(|id| ((*id).to_owned(), unreadable.clone())).collect();
        let names = serde_json::to_string(&names).expect("it consists of strings");
        let call = Call {
            agent: AGENT.into(),
            action: OBSERVE,
            parameters: vec![(OBSERVED.to_owned(), names)],
            timeout_s: OBSERVE_TIMEOUT_S,
        };
        Some(Observer { call, interval_ms: OBSERVE_EVERY_MS, unknown })
    }

    fn summarize(&self, cib: &Doc, service: &Replicated, _: i64) -> Service {
        summary::summarize(cib, service)
    }

    fn foresee(&self, cib: &Doc, service: &Replicated, survivors: &BTreeSet<&str>) -> Survival {
        copies::Copies::read(cib, service).foresee(survivors)
    }

    fn port(&self, cib: &Doc, id: &str, node: &str, _: &Attrs) -> Option<ServerPort> {
        let volume =
            definition::Definition::of(cib, id.strip_suffix(&definition::drbd_id(""))?).ok()?;
        let address = Some(volume.disk_on(node)?.address);
        Some(ServerPort { number: volume.port, address, is_for_clients: false })
    }

    fn interrupted_by<'a>(&self, _: &'a str, _: &str) -> Option<&'a str> {
        None
    }
}
