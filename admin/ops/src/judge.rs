//! Judging the cluster: what is wrong with its configuration, and what would happen after a fault.
//!
//! It does not change the configuration. It may use `shared`, `state`, `writing` (for previews) and `fence`.

pub mod check;
pub mod faults;
pub mod forecast;
pub mod readiness;
pub mod service;
pub mod verify;
