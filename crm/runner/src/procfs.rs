//! The identity of the host's current boot.

use std::{fs, io};

use common_fs::processes::Process;

/// Identifies the current boot of the host: a machine by the kernel's boot id, a host made of namespaces by
/// the start time of its process 1.
pub fn boot_id() -> io::Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let init =
        Process::find(1)?.ok_or_else(|| io::Error::other("/proc does not list process 1"))?;
    Ok(format!("{} {}", boot.trim(), init.started))
}
