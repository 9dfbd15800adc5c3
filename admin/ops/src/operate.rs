//! Daily and planned work: actions on resources and nodes, rolling updates and reboots, and the refusals that protect
//! quorum during such work.
//!
//! It may use `shared`, `syntax`, `state`, `writing`, `configure` and `fence`.

pub mod command;
pub mod intervention;
pub mod objections;
pub mod quorum;
pub mod reboot;
pub mod reload;
pub mod update;
