//! Fence agent that detects a node writing a crash dump, with the options, actions and exit codes of
//! `fence_kdump`.
//!
//! After a crash, the dump kernel runs nothing else, and `fence_kdump_send` announces this every few seconds.
//! Such a node counts as fenced without losing the dump. The messages are unauthenticated; the fencer only
//! runs this agent for nodes that the cluster has lost.
//!
//! Differences from `fence_kdump`:
//! - `monitor` checks that a crash kernel is loaded, not only that memory is reserved for one;
//! - the agent can wait for several nodes at once;
//! - IPv4 and IPv6 addresses can be mixed.

#![forbid(unsafe_code)]

mod listen;
mod options;

use std::fs::read_to_string;
use std::io::{Write, stdout};

use fence_agents_options::{RawOptions, metadata, usage};

use options::{AGENT, Action, Options};

/// The names of the agent.
pub const NAMES: &[&str] = &["fence_kdump", "fence_systole_kdump"];

const SUCCESS: i32 = 0;
const FAILURE: i32 = 1;

/// Reports whether a crash kernel is loaded.
const CRASH_KERNEL: &str = "/sys/kernel/kexec_crash_loaded";

/// Runs the agent as `name` with the command line `args` (without the name); with no arguments,
/// options are read from standard input. Returns the exit code: 0 success, 1 failure.
pub fn run(name: &str, args: &[String]) -> i32 {
    let result = RawOptions::read(AGENT.specs, args).and_then(|given| {
        for warning in given.warnings() {
            eprintln!("{name}: {warning}");
        }
        act(name, &Options::read(&given)?)
    });
    match result {
        Ok(()) => SUCCESS,
        Err(reason) => {
            eprintln!("{name}: Failed: {reason}");
            FAILURE
        }
    }
}

fn act(name: &str, options: &Options) -> Result<(), String> {
    match options.action {
        Action::Help => print(&usage(name, &AGENT)),
        Action::Version => print(&format!("{name} {}", env!("CARGO_PKG_VERSION"))),
        Action::Metadata => print(&metadata(name, &AGENT)),
        Action::ValidateAll => {}
        Action::Monitor => return find_crash_kernel(),
        Action::Off => {
            let from = listen::wait_for_dump(options)?;
            print(&format!("Success: {from} is writing a crash dump"));
        }
    }
    Ok(())
}

fn find_crash_kernel() -> Result<(), String> {
    if read_to_string(CRASH_KERNEL).is_ok_and(|text| text.trim() == "1") {
        return Ok(());
    }
    let reason = "no crash kernel is loaded on this node, so it cannot write a dump: install and start \
        kdump, and reserve memory for it with crashkernel= on the kernel command line";
    Err(reason.to_owned())
}

/// Prints a line, ignoring a closed pipe.
fn print(text: &str) {
    let _ = writeln!(stdout(), "{text}");
}
