//! Making sure that nodes can be fenced: watchdogs, drills, the audit of the fence devices, and the preview of a
//! fence.
//!
//! It may use `shared`, `writing` and `configure`.

pub mod audit;
pub mod drill;
pub mod fence_preview;
pub mod watchdog;
