//! Recovering from a loss or a mistake: backups, the undo of a change, and nodes that are gone for good.
//!
//! These tasks must take the data of workloads into account, so this group may use all others, and none uses it.

pub mod abandon;
pub mod agent_state;
pub mod backup;
pub mod expected_data;
pub mod undo;
