//! Planned work of several steps.

#![forbid(unsafe_code)]

pub mod reboot;
pub mod takeover;
pub mod update;
