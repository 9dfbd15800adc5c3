//! Limits the processes of a host. Needs cgroup v1.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::Lab;

/// The processes leave the group when it is dropped.
pub struct ControlGroup(PathBuf);

impl ControlGroup {
    /// Moves all processes of a host into a new group of this controller, after writing a value to one of its files.
    pub fn of(lab: &Lab, host: &str, file: &str, value: &str) -> anyhow::Result<ControlGroup> {
        static COUNT: AtomicU32 = AtomicU32::new(0);

        let controller = file.split('.').next().unwrap_or(file);
        let name = format!("lab-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let group = ControlGroup(Path::new("/sys/fs/cgroup").join(controller).join(name));
        fs::create_dir(&group.0)?;
        fs::write(group.0.join(file), value)?;

        for (pid, _) in lab.processes(host)? {
            // An agent may have ended meanwhile.
            let _ = fs::write(group.0.join("cgroup.procs"), pid.to_string());
        }
        Ok(group)
    }

    pub fn read(&self, file: &str) -> anyhow::Result<String> {
        Ok(fs::read_to_string(self.0.join(file))?)
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        for pid in self.read("cgroup.procs").unwrap_or_default().lines() {
            let _ = fs::write(self.0.with_file_name("cgroup.procs"), pid);
        }
        let _ = fs::remove_dir(&self.0);
    }
}
