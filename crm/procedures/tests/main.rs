//! The integration tests.

mod reboot;
mod takeover;
mod update;
