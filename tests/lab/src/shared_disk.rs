//! Disks shared by all hosts, including SBD disks.

use std::process::Command;

use anyhow::ensure;

use crate::LabBuilder;
use crate::cluster::systole;

/// A block device of this machine.
pub struct SharedDisk {
    path: String,
    _file: tempfile::NamedTempFile,
}

impl SharedDisk {
    /// Creates an empty disk of 1 MiB.
    pub fn new() -> anyhow::Result<SharedDisk> {
        Self::with_size(1 << 20)
    }

    /// Creates an empty disk of `size` bytes.
    pub fn with_size(size: u64) -> anyhow::Result<SharedDisk> {
        let file = tempfile::NamedTempFile::new()?;
        file.as_file().set_len(size)?;
        let mut attach = Command::new("losetup");
        let output = attach.args(["-f", "--show", "--direct-io=on"]).arg(file.path()).output()?;
        ensure!(output.status.success(), "losetup: {}", String::from_utf8_lossy(&output.stderr));
        let path = String::from_utf8(output.stdout)?.trim().to_owned();
        Ok(SharedDisk { path, _file: file })
    }

    /// The device path on the machine and on all hosts.
    pub fn path(&self) -> &str {
        &self.path
    }
}

impl Drop for SharedDisk {
    fn drop(&mut self) {
        let _ = Command::new("losetup").args(["-d", &self.path]).status();
    }
}

impl LabBuilder {
    /// Initializes these disks for SBD and makes the hosts watch them. No watchdog is used, because the only
    /// one belongs to the machine. A fence takes 6 s (`msgwait`) if the host does not acknowledge it.
    pub fn watch_disks(self, disks: &[SharedDisk]) -> anyhow::Result<LabBuilder> {
        let devices: Vec<&str> = disks.iter().map(SharedDisk::path).collect();
        for disk in &devices {
            let mut create = Command::new(systole());
            let output =
                create.args(["sbd", "-d", disk, "create", "-1", "3", "-2", "1"]).output()?;
            let reason = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "{disk} cannot be initialized: {reason}");
        }
        let devices = devices.join(";");
        let settings = format!("SBD_DEVICE=\"{devices}\"\nSBD_WATCHDOG_DEV=/dev/null\n");
        Ok(self
            .persistent("/etc/default")
            .content("/etc/default/sbd", settings)
            .persistent("/etc/systemd/system")
            .link(
                "/etc/systemd/system/corosync.service.requires/sbd.service",
                "/lib/systemd/system/sbd.service",
            ))
    }
}
