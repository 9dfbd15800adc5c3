//! The terms in which a cluster is judged, shared by the core and the workloads.
//!
//! A [`Problem`] is anything that is wrong, and a [`Finding`] a flaw of a configuration or a host. A [`Service`]
//! summarizes a replicated service, such as a database, without the terms of its engine. A workload supplies that
//! summary, and the core judges only the summary.

#![forbid(unsafe_code)]

mod code;
pub mod expiry;
mod finding;
pub mod loss;
mod problem;
mod remedy;
mod service;

pub use code::{Code, Severity};
pub use finding::{Class, Finding};
pub use problem::{Group, Problem, Reference, Subject, grouped, sentence};
pub use remedy::{Command, Remedy, Sacrifice, Step, StepKind};
pub use service::{BID_SCORE, Freshness, Member, Mode, Service, Survival, UNREADY, Writes};
