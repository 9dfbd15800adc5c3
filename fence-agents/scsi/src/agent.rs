//! The fence agent, with the options, actions, keys, output and exit codes of `fence_scsi`.
//!
//! A cluster may mix this agent and `fence_scsi`. Differences:
//! - `off` fails if the disk is not and cannot be reserved, because the node could still write;
//! - `status` reports a node as off only if it cannot write to any disk;
//! - `monitor` checks that the disks respond;
//! - multipath devices, partitions and NVMe namespaces are also supported.

mod disks;
mod inspect;
mod keys;
mod options;

use std::io::Write;

use fence_agents_options::{RawOptions, metadata, usage};

use crate::request::Key;
use crate::reserve::Access;
use disks::SharedDisk;
pub use inspect::can_persist;
use options::{AGENT, Action, Options, SPECS};

/// The names of the agent.
pub const NAMES: &[&str] = &["fence_scsi", "fence_systole_scsi"];

const SUCCESS: i32 = 0;
const FAILURE: i32 = 1;
const STATUS_OFF: i32 = 2;

/// Runs the agent as `name` with the command line `args` (without the name); with no arguments,
/// options are read from standard input. Returns the exit code: 0 success, 1 failure, and for the
/// action status 0 on, 2 off.
pub fn run(name: &str, args: &[String]) -> i32 {
    let result = RawOptions::read(SPECS, args).and_then(|given| {
        for warning in given.warnings() {
            eprintln!("{name}: {warning}");
        }
        act(name, &Options::read(&given)?)
    });
    result.unwrap_or_else(|reason| {
        eprintln!("{name}: Failed: {reason}");
        FAILURE
    })
}

fn act(name: &str, options: &Options) -> Result<i32, String> {
    match options.action {
        Action::Help => print(&usage(name, &AGENT)),
        Action::Version => print(&format!("{name} {}", env!("CARGO_PKG_VERSION"))),
        Action::Metadata => print(&metadata(name, &AGENT)),
        // One node's disks do not show which other nodes can be fenced.
        Action::List => print("N/A"),
        Action::Inspect => print(&inspect::run(options)?.encode()),
        Action::ValidateAll => options.check()?,
        Action::Monitor => {
            on_each(&disks::all(options)?, SharedDisk::check_responding)?;
        }
        Action::Status => {
            let (keys, disks) = (keys::all_of_target(options)?, disks::all(options)?);
            let access = on_each(&disks, |disk| {
                keys.iter().map(|key| disk.access(*key)).collect::<Result<Vec<_>, _>>()
            })?;
            let is_off = access.iter().flatten().all(|access| *access == Access::CutOff);
            print(if is_off { "Status: OFF" } else { "Status: ON" });
            return Ok(if is_off { STATUS_OFF } else { SUCCESS });
        }
        Action::On => {
            unfence(options)?;
            print("Success: Powered ON");
        }
        Action::Off => {
            let (victim, disks) = (keys::all_of_target(options)?, disks::all(options)?);
            let own = keys::own(options)?;
            std::thread::sleep(options.delay);
            fence(&disks, own, &victim)?;
            print("Success: Powered OFF");
        }
    }
    Ok(SUCCESS)
}

/// Registers this node with all disks.
fn unfence(options: &Options) -> Result<(), String> {
    let (key, disks) = (keys::of_target(options)?, disks::all(options)?);
    let former = keys::last();
    keys::remember(key, &disks)?;
    let admit = || on_each(&disks, |disk| disk.admit(key, former, options.persistent));
    let mut admissions = admit()?;
    // Otherwise resources may be writing, and would get errors while the registrations are replaced.
    let is_idle = former.is_none() || admissions.iter().all(|found| !found.was_registered);
    let stale =
        disks.iter().zip(&admissions).filter_map(|(disk, found)| Some((disk, found.stale_over?)));
    let stale: Vec<_> = stale.filter(|_| is_idle).collect();
    if !stale.is_empty() {
        for (disk, path) in stale {
            disk.remove_own(path, key);
        }
        // Re-register on all disks, because two names may be paths to the same disk.
        admissions = admit()?;
    }
    for (disk, admission) in disks.iter().zip(&admissions) {
        disk.warn_of_skipped(admission);
    }
    Ok(())
}

/// Continues after a failure, so that the victim loses as much access as possible. But the loser of a race on one disk
/// must not take the next one from the winner.
fn fence(disks: &[SharedDisk], own: Key, victim: &[Key]) -> Result<(), String> {
    let mut failures = Vec::new();
    for disk in disks {
        if let Err(reason) = victim.iter().try_for_each(|key| disk.cut_off(own, *key)) {
            failures.push(format!("{}: {reason}", disk.name()));
            if disk.access(own) != Ok(Access::Writes) {
                break;
            }
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

/// Runs an operation on each disk, and continues after failures.
fn on_each<T>(
    disks: &[SharedDisk],
    act: impl Fn(&SharedDisk) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let (mut done, mut failures) = (Vec::new(), Vec::new());
    for disk in disks {
        match act(disk) {
            Ok(result) => done.push(result),
            Err(reason) => failures.push(format!("{}: {reason}", disk.name())),
        }
    }
    if failures.is_empty() { Ok(done) } else { Err(failures.join("; ")) }
}

/// Prints a line, ignoring a closed pipe.
fn print(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}
