//! Shared code for power fence agents: options, actions, output and exit codes. An agent adds its own options
//! and a [`Device`] that reads and switches the power.
//!
//! Invariants:
//! - an action succeeds only once the device reports the requested state; an accepted command is not enough;
//! - a fence succeeds only after the device has received the command; a reading of "off" is not enough;
//! - the agent logs out however it ends, except by SIGKILL.
//!
//! Interface: `FenceAgentAPI.md` of the fence-agents project.

#![forbid(unsafe_code)]

mod limits;
mod run;
mod settings;
mod switching;
mod termination;

pub use cib_model::fence_obstacle::{DEVICE_ID, Obstacle, PIN};
pub use limits::{Limit, Limits};
pub use run::run;
pub use settings::{ACTIONS, Password, SPECS};
pub use switching::{Command, Device, Power, Refusal, Retry};
pub use termination::Logout;
