//! Fence agent for Redfish BMCs, with the options, actions, output and exit codes of `fence_redfish`.
//!
//! Layers, innermost first: interpretation of the BMC's resources (`system`, `response`; pure); HTTPS requests
//! (`transport`) and their authentication (`client`); the power device (`bmc`).
//!
//! Invariants:
//! - the host counts as off only if the BMC reports `Off`, and it is powered off without a shutdown;
//! - the password is sent only to the configured address, regardless of redirects and links;
//! - response sizes are bounded.
//!
//! Differences from `fence_redfish`:
//! - with several systems behind one BMC, `systems_uri` or the plug must name the target, unless only one
//!   system is a host that can be reset;
//! - the power-off is sent even if the BMC reports `Off`, and `power_wait` defaults to 2 s;
//! - a busy BMC is retried, and a reboot that leaves the host off is not reported as a reboot;
//! - a self-signed certificate is only accepted with `ssl_fingerprint` or `ssl_insecure`, even if this system trusts it;
//! - `ssl_insecure=0` means that the certificate is verified;
//! - a BMC without basic authentication gets a session, which is closed when the agent exits.
//!
//! Reference: Redfish Specification (DSP0266), cited below as "DSP0266".

#![forbid(unsafe_code)]

mod account;
mod bmc;
mod client;
mod error;
mod options;
mod preference;
mod response;
mod source_address;
mod system;
mod tls;
mod transport;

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
