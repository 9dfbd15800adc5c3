//! Hosts that run containers with Podman, each with its own images and containers.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use crate::{Lab, LabBuilder};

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

/// The subdirectories in which Podman and Docker store containers.
const DIRECTORIES: [&str; 2] = ["storage/vfs-containers", "docker/containers"];

/// Removes the containers' empty control groups from the machine. Drop it after the hosts have exited.
#[derive(Default)]
pub struct ControlGroups(Mutex<Vec<String>>);

impl ControlGroups {
    /// Remembers the containers that exist now.
    pub fn note(&self, lab: &Lab) {
        let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // The engines have a directory per container, and listing through them is much slower.
        for node in lab.nodes() {
            for name in DIRECTORIES {
                let Ok(directory) = lab.disk(node, &Path::new(CONTAINERS).join(name)) else {
                    continue;
                };
                let all = fs::read_dir(directory).into_iter().flatten().flatten();
                ids.extend(all.map(|entry| entry.file_name().to_string_lossy().into_owned()));
            }
        }
    }
}

impl Drop for ControlGroups {
    fn drop(&mut self) {
        let ids = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        for controller in fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten() {
            let parent = controller.path().join("libpod_parent");
            for id in ids.iter() {
                let _ = fs::remove_dir(parent.join(format!("libpod-{id}")));
                let _ = fs::remove_dir(parent.join(format!("libpod-conmon-{id}")));
                let _ = fs::remove_dir(controller.path().join("docker").join(id));
            }
        }
    }
}
