//! Finds, checks and arms the watchdog that `fencing-watchdog-device` selects.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::stat::{major, minor};

use crate::self_fence::host;
use crate::self_fence::watchdog::{Armed, TIMEOUT_MIN, is_nowayout};

/// The kernel's list of watchdogs. Old drivers are not in it, and only provide [`FIRST_DEVICE`].
const CLASS: &str = "/sys/class/watchdog";
const FIRST_DEVICE: &str = "/dev/watchdog";

/// The longest timeout to try if a driver refuses the preferred one.
const TIMEOUT_MAX_S: u64 = 60;

const LOAD_DRIVER: &str = "load the driver of the host's watchdog, or else run 'modprobe softdog', and have \
    it loaded at boot: 'echo softdog >/etc/modules-load.d/softdog.conf'";
const NOWAYOUT: &str = "cannot be disarmed, so stopping the daemon would reset the host: load its driver with \
    nowayout=0";

/// Opens watchdogs on the cluster's request.
#[derive(Default)]
pub(crate) struct WatchdogSearch {
    /// Watchdogs that turned out to be impossible to disarm once they were open. They are fed unconditionally.
    stuck: Vec<Armed>,
}

impl WatchdogSearch {
    pub(crate) fn feed_stuck(&mut self) {
        for watchdog in &mut self.stuck {
            watchdog.feed(true);
        }
    }

    /// Arms the first usable watchdog. `selection` is `auto` or a path.
    ///
    /// # Errors
    /// If there is none: the problem of each candidate, with its remedy.
    pub(crate) fn arm(&mut self, selection: &str, timeout: Duration) -> Result<Armed, String> {
        if host::is_container() {
            let reason =
                "the daemon runs in a container, where a watchdog would reset the whole machine";
            return Err(reason.to_owned());
        }
        let paths = match selection {
            "auto" => candidates(Path::new(CLASS), Path::new(FIRST_DEVICE)),
            path => vec![PathBuf::from(path)],
        };
        if paths.is_empty() {
            return Err(format!("the host has no watchdog device: {LOAD_DRIVER}"));
        }

        let mut problems = Vec::new();
        for path in paths {
            match self.arm_device(&path, timeout) {
                Ok(watchdog) => return Ok(watchdog),
                Err(problem) => problems.push(format!("{} {problem}", path.display())),
            }
        }
        Err(problems.join("; "))
    }

    fn arm_device(&mut self, path: &Path, timeout: Duration) -> Result<Armed, String> {
        let Ok(meta) = fs::metadata(path) else {
            return Err(format!("does not exist: {LOAD_DRIVER}"));
        };
        if !is_watchdog(&meta) {
            return Err("is not a watchdog device".to_owned());
        }
        if is_nowayout(&meta) || self.stuck.iter().any(|stuck| Path::new(stuck.name()) == path) {
            return Err(NOWAYOUT.to_owned());
        }

        let mut watchdog = Armed::open(path, true).map_err(|error| {
            if error.raw_os_error() == Some(Errno::EBUSY as i32) {
                return "is in use: stop the program that holds it; for systemd, set RuntimeWatchdogSec=0 in \
                    /etc/systemd/system.conf and run 'systemctl daemon-reexec'"
                    .to_owned();
            }
            format!("cannot be opened ({error}): {LOAD_DRIVER}")
        })?;
        // Without CONFIG_WATCHDOG_SYSFS, only an attempt shows this.
        if watchdog.refuses_to_stop() {
            self.stuck.push(watchdog);
            return Err(NOWAYOUT.to_owned());
        }

        let problem = if !watchdog.survives_crash() {
            "would be disarmed by a crash of the daemon (the driver lacks Magic Close): use another driver, \
             such as softdog"
        } else if !timeouts_to_try(timeout).any(|timeout| watchdog.adopt_timeout(timeout).is_ok()) {
            "accepts no suitable timeout: use another driver, such as softdog"
        } else {
            return Ok(watchdog);
        };
        watchdog.disarm();
        Err(problem.to_owned())
    }
}

/// The watchdog devices, those with hardware first: `softdog` cannot reset a kernel that hangs with its
/// interrupts off.
fn candidates(class: &Path, first_device: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(class).into_iter().flatten().flatten();
    let mut found: Vec<(bool, PathBuf)> = Vec::new();
    for entry in entries {
        let is_software = !entry.path().join("device").exists();
        found.push((is_software, first_device.with_file_name(entry.file_name())));
    }
    found.sort();

    if found.is_empty() && first_device.exists() {
        return vec![first_device.to_owned()];
    }
    found.into_iter().map(|(_, path)| path).collect()
}

/// Whether the kernel lists this device as a watchdog. Other devices must not be opened, let alone written to.
fn is_watchdog(meta: &fs::Metadata) -> bool {
    /// The number of [`FIRST_DEVICE`].
    const FIRST: (u64, u64) = (10, 130);

    let (major, minor) = (major(meta.rdev()), minor(meta.rdev()));
    let class = fs::read_link(format!("/sys/dev/char/{major}:{minor}/subsystem"));
    let is_listed = class.is_ok_and(|class| class.ends_with("watchdog"));
    meta.file_type().is_char_device() && (is_listed || (major, minor) == FIRST)
}

/// Longer timeouts come first: they only delay a recovery, while a shorter one may reset a paused host.
fn timeouts_to_try(preferred: Duration) -> impl Iterator<Item = Duration> {
    let preferred = preferred.as_secs();
    let longer = preferred..=preferred.max(TIMEOUT_MAX_S);
    let shorter = (TIMEOUT_MIN.as_secs()..preferred).rev();
    longer.chain(shorter).map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hardware_is_preferred_and_an_old_driver_is_the_last_resort() {
        let directory = tempfile::tempdir().unwrap();
        let class = directory.path().join("class");
        let first = directory.path().join("watchdog");
        assert!(candidates(&class, &first).is_empty());

        fs::write(&first, "").unwrap();
        assert_eq!(candidates(&class, &first), std::slice::from_ref(&first));

        fs::create_dir_all(class.join("watchdog0")).unwrap();
        fs::create_dir_all(class.join("watchdog1/device")).unwrap();
        let expected = ["watchdog1", "watchdog0"].map(|name| directory.path().join(name));
        assert_eq!(candidates(&class, &first), expected);
    }

    #[test]
    fn other_files_are_not_opened() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("watchdog");
        let mut search = WatchdogSearch::default();
        let mut problem = |path: &Path| search.arm_device(path, TIMEOUT_MIN).unwrap_err();
        assert!(problem(&file).contains("modprobe softdog"));

        fs::write(&file, "").unwrap();
        assert_eq!(problem(&file), "is not a watchdog device");
    }

    #[test]
    fn a_refused_timeout_is_raised_before_it_is_lowered() {
        let all = timeouts_to_try(Duration::from_secs(5)).map(|timeout| timeout.as_secs());
        let all: Vec<u64> = all.collect();
        assert_eq!(all[..2], [5, 6]);
        assert_eq!(all[all.len() - 3..], [60, 4, 3]);
    }
}
