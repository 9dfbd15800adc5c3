//! What a client can ask of its node: to begin, cancel or complete a procedure.

use cib_model::Time;
use cib_store::acl::{self, Scope};
use cib_store::{Operation, Requester, Version};
use cib_xml::Doc;
use crm_api::{ProcedureOrder, Request, exit};
use membership_base::Feature;

use crate::kinds::{RawWork, Restore};
use crate::progress::Progress;
use crate::record::{self, Intent, PROCEDURES_MAX, Record};
use crate::step::Cause;
use crate::workload::Workloads;
use crate::{edit, registry};

/// Maximum size of an intent, in bytes of JSON. The record is rewritten with each step.
const INTENT_MAX: usize = 1 << 20;

/// An exit status and a reason.
pub type Refusal = (i32, String);

/// The order that begins a procedure.
pub fn begin(intent: &Intent) -> ProcedureOrder {
    ProcedureOrder::Begin(serde_json::to_string(intent).expect("all keys are strings"))
}

fn parse(workloads: Workloads, json: &str) -> Result<Intent, Refusal> {
    if json.len() > INTENT_MAX {
        let reason =
            format!("the procedure has {} bytes, but the limit is {INTENT_MAX}", json.len());
        return Err((exit::DATAERR, reason));
    }

    let raw = serde_json::from_str::<Intent<RawWork>>(json).ok();
    match raw.and_then(|raw| raw.resolve(workloads)) {
        Some(intent) if intent.work.kind().is_new() => Ok(intent),
        Some(_) => Err((exit::DATAERR, "a procedure must begin with its first step".to_owned())),
        None => {
            let reason = "the daemon does not know this procedure; restart it if it was upgraded";
            Err((exit::DATAERR, reason.to_owned()))
        }
    }
}

/// A noun phrase for the procedure that an order begins; `None` if the order is invalid.
pub fn title(workloads: Workloads, json: &str) -> Option<String> {
    Some(parse(workloads, json).ok()?.work.kind().title())
}

/// What all members must support before an order is stored.
pub fn feature(workloads: Workloads, order: &ProcedureOrder) -> Option<Feature> {
    let ProcedureOrder::Begin(json) = order else { return None };
    parse(workloads, json).ok()?.work.kind().feature()
}

/// The record with an id; `None` if it cannot be read.
fn find(workloads: Workloads, cib: &Doc, id: &str) -> Result<Option<Record>, Refusal> {
    let found = record::read(workloads, cib).find(|(known, _)| *known == id);
    let missing = || format!("procedure {id} is not in progress; see 'systole procedure list'");
    found.map(|(_, record)| record).ok_or_else(|| (exit::NOSUCH, missing()))
}

/// The requests that a user with ACLs must be allowed to make in order to give an order.
///
/// # Errors
/// If the order is invalid, or concerns another user's procedure.
pub fn rights(
    workloads: Workloads,
    cib: &Doc,
    user: &str,
    order: &ProcedureOrder,
) -> Result<Vec<Request>, Refusal> {
    let denied =
        |what| (exit::INSUFFICIENT_PRIVILEGES, format!("user {user} is not permitted to {what}"));
    match order {
        // The reason could reveal a part of the configuration.
        ProcedureOrder::Begin(json) => parse(workloads, json)?
            .work
            .kind()
            .rights(cib)
            .map_err(|_| denied("begin this procedure")),
        ProcedureOrder::Cancel(id) | ProcedureOrder::Complete(id) => {
            match find(workloads, cib, id)? {
                Some(record) if record.user == user => Ok(Vec::new()),
                _ => Err(denied("end another user's procedure")),
            }
        }
    }
}

/// The write that executes an authorized order, and the progress after it. The write fails with `NoSuchItem` if
/// it races with another one.
///
/// # Errors
/// If the order is invalid, or conflicts with another procedure.
pub fn execute(
    workloads: Workloads,
    cib: &Doc,
    now: Time,
    who: &Requester,
    order: &ProcedureOrder,
) -> Result<(Operation, Option<Progress>), Refusal> {
    let record = match order {
        ProcedureOrder::Begin(json) => {
            let record = admit(workloads, cib, now, who, parse(workloads, json)?)?;
            return Ok((
                edit::if_same_configuration(cib, record.create()),
                Some(record.progress()),
            ));
        }
        ProcedureOrder::Cancel(id) => {
            let Some(mut record) = find(workloads, cib, id)? else {
                return Ok((record::delete(id), None));
            };
            let reason = format!("{} cancelled it", who.user);
            record.failure.get_or_insert(Cause::Cancelled.because(reason));
            record
        }
        ProcedureOrder::Complete(id) => {
            let refusal = || (exit::USAGE, format!("only the cluster can complete procedure {id}"));
            let mut record = find(workloads, cib, id)?.ok_or_else(refusal)?;
            let restore = record.intent.work.downcast_mut::<Restore>().ok_or_else(refusal)?;
            restore.is_complete = true;
            record
        }
    };
    Ok((record.replace(now.seconds), Some(record.progress())))
}

fn admit(
    workloads: Workloads,
    cib: &Doc,
    now: Time,
    who: &Requester,
    intent: Intent,
) -> Result<Record, Refusal> {
    if record::blocks(cib).count() >= PROCEDURES_MAX {
        let reason =
            format!("{PROCEDURES_MAX} procedures are in progress; see 'systole procedure list'");
        return Err((exit::UNSAFE, reason));
    }

    let (admin_epoch, epoch) = Version::of(cib).config();
    let mut record = Record::new(&format!("{admin_epoch}.{epoch}"), &who.user, now.seconds, intent);
    record.has_partial_view = acl::scope(cib, who) == Scope::Part;

    match registry::conflict(workloads, cib, now, &record.claims, None) {
        Some(conflict) => Err((exit::UNSAFE, conflict.reason)),
        None => Ok(record),
    }
}
