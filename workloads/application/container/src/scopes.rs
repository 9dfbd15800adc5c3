//! Orders the systemd units that containers need before the cluster daemon.
//!
//! At shutdown systemd stops units in reverse order, and unordered ones all at once. Without this ordering it
//! would kill the container while the cluster is still stopping its dependents.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use cib_model::agent_log::WARNING;

/// Exists only if systemd runs. Its contents last until the next boot.
const UNITS: &str = "/run/systemd/system";
const DROP_IN: &str = "[Unit]\nBefore=systole.service systole-remote.service\n";

/// Differs from the drop-in of a unit that is a resource.
const DROP_IN_NAME: &str = "50-systole-containers.conf";
/// Docker's daemon stops its containers when it is stopped itself. Podman's DNS server is in a `run-` scope.
const ORDERED: [&str; 5] =
    ["libpod-.scope", "docker-.scope", "run-.scope", "docker.service", "containerd.service"];

/// Call before a container is created. A failure is only logged: the container can run without the ordering.
pub(super) fn order_before_daemon() {
    let result = write_drop_ins(Path::new(UNITS))
        .and_then(|are_new| if are_new { reload() } else { Ok(()) });
    if let Err(error) = result {
        eprintln!(
            "{WARNING}a shutdown of the host may kill containers before the cluster has stopped them: {error}"
        );
    }
}

fn reload() -> io::Result<()> {
    let status = Command::new("systemctl").arg("daemon-reload").status()?;
    if status.success() {
        Ok(())
    } else {
        Err(io::Error::other(format!("systemctl daemon-reload: {status}")))
    }
}

/// A drop-in for a prefix applies to all scopes whose names begin with it, so only the first start after a boot
/// has to reload systemd. Returns whether anything was written.
fn write_drop_ins(units: &Path) -> io::Result<bool> {
    if !units.is_dir() {
        return Ok(false);
    }

    let mut are_new = false;
    for unit in ORDERED {
        let directory = units.join(format!("{unit}.d"));
        let path = directory.join(DROP_IN_NAME);
        if !fs::read_to_string(&path).is_ok_and(|text| text == DROP_IN) {
            fs::create_dir_all(&directory)?;
            common_fs::volatile::write(path, DROP_IN)?;
            are_new = true;
        }
    }
    Ok(are_new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_ins_are_written_once_and_only_under_systemd() {
        let units = tempfile::tempdir().unwrap();
        assert!(!write_drop_ins(&units.path().join("absent")).unwrap());

        assert!(write_drop_ins(units.path()).unwrap());
        assert!(!write_drop_ins(units.path()).unwrap());
        let text =
            fs::read_to_string(units.path().join("docker.service.d/50-systole-containers.conf"));
        assert!(text.unwrap().contains("Before=systole.service"));
    }
}
