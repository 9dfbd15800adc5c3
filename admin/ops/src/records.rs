//! The record of the past: changes and transitions, incidents, outages, fences and logs.
//!
//! It never writes to the cluster. It may use `shared`, `syntax`, `state` and `configure`.

pub mod fence_history;
pub mod history;
pub mod incident;
pub mod logs;
pub mod outage;
