//! Decision logic for a replicated database, in terms of log positions, timelines and voters.
//!
//! Each instance has a [`Member`], which a driver steps with the state of its server. The members share one
//! durable [`Record`], which is updated by compare-and-swap, and each publishes a [`Report`]. The cluster's
//! scheduler chooses the node to promote, and guarantees that the former primary is stopped or fenced by
//! then.
//!
//! Invariants:
//! - No acknowledged commit is lost, unless the durability is `async` or an operator accepts the loss.
//! - At most one primary acknowledges commits.
//! - The recorded quorum may be weaker than the one that the primary enforces, never stronger.
//! - A timeline is recorded before it begins, so no two primaries use the same number.
//! - A member that is known to have lost log neither leads nor vouches for another one.
//! - Data with acknowledged commits that the primary lacks is only changed on an operator's order.

#![forbid(unsafe_code)]

pub mod archive;
mod backlog;
mod database;
pub mod diverged;
pub mod election;
mod exposure;
mod left_behind;
mod lineage;
pub mod list;
pub mod liveness;
mod local;
pub mod login;
pub mod losses;
mod member;
mod members;
pub mod monitor;
mod moved_data;
pub mod names;
mod pace;
pub mod passwords;
mod policy;
mod position;
mod profile;
mod progress;
mod record;
mod report;
mod request;
pub mod restarts;
pub mod restore_command;
pub mod room;
mod shared_stall;
pub mod shutdown;
pub mod slots;
pub mod stakes;
mod stopwatch;
mod summary;
mod survey;
mod survival;
pub mod vacuum;
mod voters;

pub use backlog::Backlog;
pub use database::{Database, best_standby};
pub use lineage::Lineage;
pub use local::{Data, Files, Job, JobError, Link, Local, Log, Repair, Role, Server};
pub use local::{Rejection, Replay, Staged, Symptoms};
pub use member::{Action, DRAIN_TIME, Decision, Health, Member, Shared};
pub use members::Members;
pub use moved_data::MovedData;
pub use pace::Pace;
pub use policy::{Durability, OUTSIDE, Policy, Rejoin};
pub use position::{History, Position};
pub use profile::Profile;
pub use progress::Progress;
pub use record::{Quorum, Record};
pub use report::{Answer, Archiving, Commits, Details, Outcome, Report, Reports, State};
pub use request::{Request, RestoreOrder};
pub use shared_stall::SharedStall;
pub use survey::Survey;
