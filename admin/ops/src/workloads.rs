//! The commands of each workload: applications, databases and replicated volumes.
//!
//! A workload's decisions and procedures are in its own directory in `workloads/`. This group may use all others
//! except `recovery`.

pub mod application;
pub mod database;
pub mod volume;
