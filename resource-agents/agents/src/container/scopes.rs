//! Orders a container's systemd scopes before the cluster daemon.
//!
//! At shutdown systemd stops units in reverse order, and unordered ones all at once. Without this ordering it
//! would kill the container while the cluster is still stopping its dependents.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use std::{fs, io};

use crate::ocf::Failure;

/// systemd keeps scopes here, and removes their drop-ins when they end.
const TRANSIENT: &str = "/run/systemd/transient";
const DROP_IN: &str = "[Unit]\nBefore=systole.service systole-remote.service\n";

pub(super) fn order_before_daemon(id: &str) -> Result<(), Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::generic(format!("Cannot order the container before the cluster daemon: {error}"))
    };
    if write_drop_ins(Path::new(TRANSIENT), id).map_err(|error| failed(&error))? == 0 {
        eprintln!("drop_in_dependency has no effect: the container has no systemd scope");
        return Ok(());
    }
    match reload() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(failed(&format!("systemctl daemon-reload: {status}"))),
        Err(error) => Err(failed(&format!("systemctl: {error}"))),
    }
}

/// A request fails while systemd restarts.
fn reload() -> io::Result<ExitStatus> {
    let mut retries_left = 10;
    loop {
        let status = Command::new("systemctl").arg("daemon-reload").status()?;
        if status.success() || retries_left == 0 {
            return Ok(status);
        }
        retries_left -= 1;
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Returns the number of scopes that the container has.
fn write_drop_ins(transient: &Path, id: &str) -> io::Result<usize> {
    let mut count = 0;
    for prefix in ["libpod", "libpod-conmon", "docker"] {
        if transient.join(format!("{prefix}-{id}.scope")).exists() {
            let directory = transient.join(format!("{prefix}-{id}.scope.d"));
            fs::create_dir_all(&directory)?;
            common_fs::volatile::write(directory.join("50-systole.conf"), DROP_IN)?;
            count += 1;
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_existing_scopes_get_a_drop_in() {
        let transient = tempfile::tempdir().unwrap();
        let path = |name: &str| transient.path().join(name);
        for scope in ["libpod-ab12.scope", "libpod-conmon-ab12.scope", "libpod-ff.scope"] {
            fs::write(path(scope), "").unwrap();
        }
        assert_eq!(write_drop_ins(transient.path(), "ab12").unwrap(), 2);
        let text = fs::read_to_string(path("libpod-conmon-ab12.scope.d/50-systole.conf"));
        assert!(text.unwrap().contains("Before=systole.service"));
        assert!(!path("docker-ab12.scope.d").exists() && !path("libpod-ff.scope.d").exists());
    }
}
