//! The kinds of procedures that apply to any resource or node. The [workloads](crate::workload) add their own.

pub mod drill;
pub mod fence_drill;
mod restart;
mod restore;
mod work;

use cib_store::Operation;
use cib_xml::{Doc, Node};
use crm_api::Request;

pub use self::fence_drill::FenceDrill;
pub use self::restart::Restart;
pub use self::restore::Restore;
pub(crate) use self::work::RawWork;
pub use self::work::{Reader, Stored, Work};
use crate::edit;
use crate::observation::Observation;
use crate::step::{Cause, Failure};

pub(crate) const GENERAL: &[Reader] =
    &[Reader::of::<FenceDrill>(), Reader::of::<Restart>(), Reader::of::<Restore>()];

/// The expiry of a pause that is only tried on a copy of the CIB.
pub const NEVER: &str = "9999-01-01 00:00:00Z";

/// The expiry of a pause for a stop with this time limit. It takes effect only if no DC ends the pause, as when a
/// command that takes the steps itself is interrupted.
pub fn expiry(seen: &Observation<'_>, limit_s: u64) -> String {
    const YEAR_S: u64 = 365 * 86_400;
    seen.facts.now.plus(limit_s.min(YEAR_S).cast_signed() + 5).text()
}

pub fn write(operation: Operation) -> Request {
    Request::Cib { operation, force: false }
}

pub fn find_resource<'a>(cib: &'a Doc, id: &str) -> Result<Node<'a>, Failure> {
    edit::resource(cib, id).ok_or_else(|| Cause::Failed.because(format!("{id} does not exist")))
}
