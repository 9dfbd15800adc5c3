//! Finds, checks and arms the watchdog that `fencing-watchdog-device` selects.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crm_api::watchdog::Device;
use nix::errno::Errno;
use nix::sys::stat::{major, minor};

use crate::self_fence::host;
use crate::self_fence::watchdog::{Armed, TIMEOUT_MIN};
use crate::self_fence::watchdog_drivers::{FIRST_NUMBER, Sysfs};

/// The longest timeout to try if a driver refuses the preferred one.
const TIMEOUT_MAX_S: u64 = 60;

const LOAD_DRIVER: &str = "load the driver of the host's watchdog, or else run 'modprobe softdog', and have \
    it loaded at boot: 'echo softdog >/etc/modules-load.d/softdog.conf'";
const NOWAYOUT: &str = "cannot be disarmed, so stopping the daemon would reset the host: load its driver with \
    nowayout=0";
const STUCK: &str = "is armed now and cannot be disarmed, so the next stop of the daemon resets the host: load its \
    driver with nowayout=0, and reboot";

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
        self.first_usable(selection, |search, path| search.arm_device(path, timeout))
    }

    /// Like `arm`, but leaves no watchdog armed. So it opens only one that sysfs shows can be disarmed.
    pub(crate) fn test(&mut self, selection: &str, timeout: Duration) -> Result<Device, String> {
        self.first_usable(selection, |search, path| {
            if Sysfs::of_host().can_disarm(search.examine(path)?).is_none() {
                let timeout_s = u32::try_from(timeout.as_secs()).unwrap_or(u32::MAX);
                return Ok(Device {
                    path: path.display().to_string(),
                    identity: String::new(),
                    timeout_s,
                    short_timeout_s: None,
                });
            }

            let mut watchdog = search.arm_device(path, timeout)?;
            let description = watchdog.describe();
            watchdog.disarm();
            Ok(description)
        })
    }

    fn first_usable<T>(
        &mut self,
        selection: &str,
        attempt: impl Fn(&mut Self, &Path) -> Result<T, String>,
    ) -> Result<T, String> {
        if host::is_container() {
            let reason =
                "the daemon runs in a container, where a watchdog would reset the whole machine";
            return Err(reason.to_owned());
        }
        let paths = match selection {
            "auto" => Sysfs::of_host().candidates(),
            path => vec![PathBuf::from(path)],
        };
        if paths.is_empty() {
            return Err(format!("the host has no watchdog device: {LOAD_DRIVER}"));
        }

        let mut problems = Vec::new();
        for path in paths {
            match attempt(self, &path) {
                Ok(watchdog) => return Ok(watchdog),
                Err(problem) => problems.push(format!("{} {problem}", path.display())),
            }
        }
        Err(problems.join("; "))
    }

    /// The checks that need not open the device. Returns its number.
    fn examine(&self, path: &Path) -> Result<u64, String> {
        let Ok(meta) = fs::metadata(path) else {
            return Err(format!("does not exist: {LOAD_DRIVER}"));
        };
        if !is_watchdog(&meta) {
            return Err("is not a watchdog device".to_owned());
        }
        if Sysfs::of_host().can_disarm(meta.rdev()) == Some(false) {
            return Err(NOWAYOUT.to_owned());
        }
        if Sysfs::of_host().has_no_action(meta.rdev()) {
            return Err(
                "does nothing when it expires: load ipmi_watchdog with action=reset".to_owned()
            );
        }
        if self.stuck.iter().any(|stuck| Path::new(stuck.name()) == path) {
            return Err(STUCK.to_owned());
        }
        Ok(meta.rdev())
    }

    fn arm_device(&mut self, path: &Path, timeout: Duration) -> Result<Armed, String> {
        self.examine(path)?;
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
            return Err(STUCK.to_owned());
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

/// Whether the kernel lists this device as a watchdog. Other devices must not be opened, let alone written to.
fn is_watchdog(meta: &fs::Metadata) -> bool {
    let (major, minor) = (major(meta.rdev()), minor(meta.rdev()));
    let class = fs::read_link(format!("/sys/dev/char/{major}:{minor}/subsystem"));
    let is_listed = class.is_ok_and(|class| class.ends_with("watchdog"));
    meta.file_type().is_char_device() && (is_listed || (major, minor) == FIRST_NUMBER)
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
