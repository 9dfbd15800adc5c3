//! Readiness checks: each member tests whether it could run the resources that it may have to take over.
//!
//! `crm/health/src/failover.rs` derives the [`Check`]s from the CIB and interprets their results. The [`Checker`] decides
//! when each check runs, and replicates the results to all members. It also replicates the [`Records`] of
//! real starts and drills, which are stronger evidence than a check.
//!
//! Invariant: results and records are kept outside the CIB and the node attributes. They cannot cause a
//! transition, count as a failure, or appear in the output of the compatible tools.
//!
//! Two further facts about a host are node attributes, because they exist only while something is wrong: which of its
//! ports the other nodes cannot reach ([`paths`]), and what it is short of ([`shortage`]).

#![forbid(unsafe_code)]

mod check;
mod checker;
mod evidence;
pub mod paths;
mod replica;
pub mod shortage;
mod starts;
#[cfg(test)]
mod tests;

pub use check::{CHECKS_MAX, Check, CheckId, Fingerprint, Requirement, Verdict, short_reason};
pub use checker::{CHECK_TIMEOUT, Checker, Effect, Input};
pub use evidence::{Definition, DrillFinding, Failure, Finding, Record, Records, Trial};
pub use replica::{Message, NodeResults, Results};
pub use starts::Starts;
