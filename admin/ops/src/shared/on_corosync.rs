//! Whether the local daemon runs on Corosync.

use std::path::Path;

/// Exists if the unit uses Corosync for membership.
pub const ON_COROSYNC: &str = "/usr/lib/systemd/system/systole.service.d/on-corosync.conf";

/// Whether this host's daemon uses Corosync for membership, with the package's unit or with another one.
pub fn is_on_corosync() -> bool {
    if Path::new(ON_COROSYNC).exists() {
        return true;
    }

    let read = |path: &Path| {
        common_fs::bounded::read_to_string(path, common_fs::SETTINGS_MAX).unwrap_or_default()
    };
    let Ok(pid) = read(&crm_ipc::run_dir().join("systole.lock")).trim().parse::<u32>() else {
        return false;
    };
    let command = read(Path::new(&format!("/proc/{pid}/cmdline")));
    command.split('\0').any(|word| word == "--on-corosync")
}
