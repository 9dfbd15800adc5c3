//! Hosts that run containers with Podman, each with its own images and containers.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::LabBuilder;

/// Each host's directory for images and containers.
pub const CONTAINERS: &str = "/var/lib/containers";

/// For hosts without systemd and without the right to raise limits.
const SETTINGS: &str = "[containers]\n\
    default_ulimits = [\"nofile=1024:4096\", \"nproc=4096:4096\"]\n\
    [engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"file\"\nruntime = \"runc\"\n";

impl LabBuilder {
    /// Lets the hosts run containers. Writes their Podman wrapper script to `directory` on this machine.
    ///
    /// # Errors
    /// If the script cannot be written.
    pub fn podman(self, directory: &Path) -> anyhow::Result<LabBuilder> {
        let wrapper = directory.join("podman");
        let script = format!(
            "#!/bin/sh\nCONTAINERS_CONF={CONTAINERS}/containers.conf exec /usr/bin/podman \
             --root {CONTAINERS}/storage --runroot /run/pod --tmpdir /run/libpod --storage-driver vfs \
             \"$@\"\n"
        );
        fs::write(&wrapper, script)?;
        fs::set_permissions(&wrapper, Permissions::from_mode(0o755))?;
        let lab = self.tool("podman", wrapper).persistent(CONTAINERS);
        Ok(lab.content(format!("{CONTAINERS}/containers.conf"), SETTINGS))
    }
}
