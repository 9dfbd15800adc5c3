//! Procedures: planned work of several steps, such as a restart or a switchover.
//!
//! A client [orders] a procedure, and its node stores a [`Record`] in the CIB. From then on, the DC
//! [advances](engine) it, so it depends on neither the client nor any one node. Each of the [`kinds`] only
//! chooses its next step, and how to undo it. Claims, checks, time limits and storage are common. A
//! [`workload`] supplies its own kinds.
//!
//! An [`update`], a [`reboot`] and a [`takeover`] have records of their own, because nodes with another release,
//! or with Pacemaker, take part in them. The [`registry`] gives them the same claims and the same progress.
//!
//! Invariants:
//! - a procedure begins only if its [`claims`] overlap with no other's;
//! - no disruptive step is taken while the [`guard`] objects;
//! - a step's edit and its record are one write, and its request follows that write;
//! - every wait has a time limit, after which the procedure is undone;
//! - success is reported only for an observed result.

#![forbid(unsafe_code)]

pub mod claims;
pub mod demands;
pub mod edit;
pub mod engine;
pub mod event;
mod facts;
pub mod fence_waits;
pub mod guard;
pub mod job;
pub mod kinds;
pub mod needs;
pub mod observation;
pub mod orders;
pub mod pause;
mod progress;
pub mod reboot;
pub mod record;
pub mod redundancy;
pub mod references;
pub mod registry;
pub mod replicated;
pub mod reprobes;
pub mod restarts;
pub mod split;
pub mod step;
pub mod takeover;
pub mod task;
pub mod update;
pub mod workload;

pub use facts::Facts;
pub use progress::{Progress, State};
pub use record::{Intent, Record};
pub use workload::Workloads;
