//! A deterministic simulator for `database-replication`.
//!
//! The real members run against models of PostgreSQL (`server.rs`) and of the cluster (`world/manager.rs`). `tests/sim` checks
//! the guarantees that the model of the cluster assumes. A run is determined by its seed.

#![forbid(unsafe_code)]

mod check;
mod faults;
mod host;
pub mod model;
mod server;
mod world;

pub use faults::forgetting::Damage;
pub use faults::restoring::run_restores;
pub use faults::special::run_special;
pub use faults::stalls::Stall;
pub use faults::{Fault, run};
pub use world::{Mutant, World};
