//! Shared code for power fence agents: options, actions, output and exit codes. An agent adds its own options
//! and a [`Device`] that reads and switches the power.
//!
//! Invariant: an action succeeds only once the device reports the requested state. An accepted command is not
//! enough.
//!
//! Interface: `FenceAgentAPI.md` of the fence-agents project.

#![forbid(unsafe_code)]

mod limits;
mod run;
mod settings;
mod switching;

pub use limits::{Limit, Limits};
pub use run::run;
pub use settings::{ACTIONS, Password, SPECS};
pub use switching::{Command, Device, Power};
