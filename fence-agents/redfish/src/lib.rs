//! Redfish: the fence agent for BMCs with that interface, with the options, actions, output and exit codes
//! of `fence_redfish`.
//!
//! Layers, innermost first: what the BMC's resources mean (`system`, pure); requests over HTTPS (`client`);
//! the device that the fence agent switches (`bmc`).
//!
//! Invariants:
//! - the host is off only if the BMC says `Off`, and it is switched off without a shutdown;
//! - the password is sent to the configured address only, whatever the BMC redirects or refers to;
//! - each answer has a maximum length.
//!
//! Differences from `fence_redfish`:
//! - of several systems behind one BMC, none is chosen by chance: `systems_uri`, or the plug, has to name it,
//!   unless only one of them is physical;
//! - a busy BMC is retried, and a reboot that leaves the host off is not reported as one;
//! - a self-signed certificate is only accepted with `ssl_insecure`, even if this system trusts it;
//! - `ssl_insecure=0` means that the certificate is verified;
//! - a BMC that does not allow basic authentication gets a session, which ends with the agent.
//!
//! Reference: Redfish Specification (DSP0266), cited below as "DSP0266".

#![forbid(unsafe_code)]

mod bmc;
mod client;
mod error;
mod options;
mod system;

use bmc::Bmc;
use options::{AGENT, Options};

/// The names of the agent.
pub const NAMES: &[&str] = &["fence_redfish", "fence_systole_redfish"];

/// Runs the agent as `name` with the command line `args` (without the name); with no arguments,
/// options are read from standard input. Returns the exit code: 0 success, 1 failure, and for the
/// action status 0 on, 2 off.
pub fn run(name: &str, args: &[String]) -> i32 {
    fence_agents_power::run(name, args, &AGENT, |given, limits, password| {
        Bmc::new(Options::read(given)?, limits, &password)
    })
}
