//! The hardware watchdog, which resets this host unless it is fed.
//!
//! Uses the Linux interface ("The Linux Watchdog driver API" in the kernel documentation): any write feeds
//! the device, and writing `V` before closing disarms it. It therefore stays armed if the daemon is killed or
//! crashes. It is configured with SBD's variables.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use crm_node::Exit;
use crm_settings::environment::Environment;
use fence_agents_sbd::Timeouts;
use membership_transport::SilenceLimit;
use nix::sys::stat;
use tracing::{error, info, warn};

use crate::self_fence::host::{self, TimeoutAction};

/// The shortest timeout: the daemon feeds the device about once a second.
const TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Maximum time beyond the token timeout until an isolated node stops feeding its watchdog.
pub(crate) const SILENCE_NOTICED: Duration = Duration::from_secs(2);
/// A warning is logged once the watchdog has not been fed for this long.
const UNFED_LOGGED: Duration = Duration::from_secs(2);
/// Created by `systemctl enable sbd` and `pcs stonith sbd enable`.
const SBD_ENABLED: [&str; 2] = [
    "/etc/systemd/system/corosync.service.requires/sbd.service",
    "/etc/systemd/system/pacemaker.service.requires/sbd.service",
];

/// Indicates whether a crash kernel is loaded.
const CRASH_KERNEL: &str = "/sys/kernel/kexec_crash_loaded";

/// How long the ring may tolerate silent members, so that an isolated node still stops feeding its watchdog
/// in time. `leeway` is the SBD disks' leeway, if there are any. Otherwise the limit follows from the reset
/// time announced to the peers, which is based on the initial `token` timeout.
pub(crate) fn silence_limit(leeway: Option<Duration>, token: Duration) -> SilenceLimit {
    match leeway {
        Some(leeway) => SilenceLimit {
            time: leeway.saturating_sub(SILENCE_NOTICED),
            remedy: "initialize the SBD disks with a longer msgwait timeout",
        },
        None => SilenceLimit {
            time: token,
            remedy: "restart the daemons one at a time to allow more time for their watchdogs",
        },
    }
}

mod ioctl {
    nix::ioctl_readwrite!(set_timeout, b'W', 6, libc::c_int);
}

/// Whether SBD is in use.
pub(crate) fn sbd_is_enabled() -> bool {
    SBD_ENABLED.iter().any(|path| fs::symlink_metadata(path).is_ok())
}

/// Keeps only the effective SBD variables: the SBD package sets them even if SBD is not in use. The watchdog
/// in `corosync.conf` always applies, unless SBD configures another one.
pub(crate) fn resolve_settings(
    environment: &mut Environment,
    has_sbd: bool,
    in_conf: &membership_conf::Watchdog,
) {
    if !has_sbd {
        if environment.get("SBD_DEVICE").is_some() {
            warn!("SBD_DEVICE has no effect: run 'systemctl enable sbd' to use the disks");
        }
        for name in ["SBD_DEVICE", "SBD_WATCHDOG_DEV", "SBD_TIMEOUT_ACTION"] {
            environment.set(name, "");
        }
    }
    if let (None, Some(path)) = (environment.get("SBD_WATCHDOG_DEV"), &in_conf.device) {
        environment.set("SBD_WATCHDOG_DEV", path);
        // Override the timeout that the SBD package always sets.
        if let Some(seconds) = in_conf.timeout_s {
            environment.set("SBD_WATCHDOG_TIMEOUT", &seconds.to_string());
        }
    }
}

/// Prepares for crashing the kernel. A dump takes longer than the watchdog timeout, so the watchdog is
/// disarmed if a crash kernel is loaded. Without one, the host hangs after the crash, and only the watchdog
/// resets it.
pub(crate) fn let_dump_finish(watchdog: &mut Option<Watchdog>) {
    disarm_for_dump(watchdog, Path::new(CRASH_KERNEL));
}

fn disarm_for_dump(watchdog: &mut Option<Watchdog>, crash_kernel: &Path) {
    if is_loaded(crash_kernel) {
        watchdog.take().into_iter().for_each(Watchdog::disarm);
    }
}

/// Like `let_dump_finish`, for the watchdog that a crashed daemon left armed.
pub(crate) fn disarm_inherited(environment: &Environment) {
    let path = Device::path(environment, environment.get("SBD_DEVICE").is_some());
    let path = path.filter(|_| is_loaded(Path::new(CRASH_KERNEL)));
    let opened = path.map(|path| File::options().write(true).open(path));
    if let Some(Err(error)) = opened.map(|device| device?.write_all(b"V")) {
        error!("the watchdog cannot be disarmed and may interrupt the crash dump: {error}");
    }
}

/// Called on exit. If resources may still be running, they will soon run elsewhere too, so the watchdog stays
/// armed to reset the host.
pub(crate) fn leave(watchdog: Option<Watchdog>, exit: &Exit) {
    watchdog.into_iter().filter(|_| !exit.needs_restart()).for_each(Watchdog::disarm);
}

fn is_loaded(crash_kernel: &Path) -> bool {
    fs::read_to_string(crash_kernel).is_ok_and(|text| text.trim() == "1")
}

/// A configured watchdog device.
#[derive(Debug)]
pub(crate) struct Device {
    path: PathBuf,
    pub(crate) timeout: Duration,
    /// Whether to write files to disk when the daemon stops feeding it.
    flushes: bool,
}

impl Device {
    /// The watchdog device from the environment. With disks, as in `sbd`, running without one requires
    /// `/dev/null`.
    fn path(environment: &Environment, has_disks: bool) -> Option<&str> {
        let default = has_disks.then_some("/dev/watchdog");
        environment.get("SBD_WATCHDOG_DEV").or(default).filter(|path| *path != "/dev/null")
    }

    /// The configured watchdog, if it protects this host. The timeout on the SBD disks, if any, takes
    /// precedence.
    ///
    /// # Errors
    /// If it cannot work as configured.
    pub(crate) fn configured(
        environment: &Environment,
        on_disks: Option<Duration>,
    ) -> anyhow::Result<Option<Device>> {
        let Some(path) = Device::path(environment, on_disks.is_some()) else { return Ok(None) };
        let flushes = TimeoutAction::configured(environment)?.flushes;
        let timeout = match (on_disks, environment.get("SBD_WATCHDOG_TIMEOUT")) {
            (Some(timeout), _) => timeout,
            (None, Some(text)) => Duration::from_secs(text.trim().parse().with_context(|| {
                format!("SBD_WATCHDOG_TIMEOUT is '{text}': expected a number of seconds")
            })?),
            (None, None) => Duration::from_secs(Timeouts::default().watchdog_s.into()),
        };
        if timeout < TIMEOUT_MIN {
            bail!(
                "the watchdog timeout is {} s, but the watchdog is fed about once a second: set \
                 SBD_WATCHDOG_TIMEOUT (or watchdog_timeout in corosync.conf), or the disks' watchdog \
                 timeout, to at least {} s",
                timeout.as_secs(),
                TIMEOUT_MIN.as_secs()
            );
        }
        let path = PathBuf::from(path);
        // The watchdog would reset the machine that this and other containers run on.
        if host::is_container() {
            warn!(
                "not using {}: the daemon runs in a container, and the watchdog would reset the whole \
                 machine",
                path.display()
            );
            return Ok(None);
        }
        let kind = fs::metadata(&path).map(|meta| meta.file_type());
        match kind.with_context(|| {
            format!(
                "cannot use the watchdog {} (SBD_WATCHDOG_DEV, or watchdog_device in corosync.conf); \
                 load its driver, for example softdog",
                path.display()
            )
        })? {
            kind if kind.is_char_device() => Ok(Some(Device { path, timeout, flushes })),
            _ => bail!(
                "{} (SBD_WATCHDOG_DEV, or watchdog_device in corosync.conf) is not a watchdog device",
                path.display()
            ),
        }
    }

    /// Arms the watchdog.
    ///
    /// # Errors
    /// If it is in use, or does not support this timeout.
    fn arm(&self) -> anyhow::Result<Armed> {
        let Device { path, timeout, flushes } = self;
        let name = path.display().to_string();
        let device = File::options().write(true).open(path).with_context(|| {
            format!(
                "cannot open the watchdog {name}; another program, such as sbd, may be using it"
            )
        })?;
        let mut watchdog = Armed {
            device,
            name,
            timeout: *timeout,
            flushes: *flushes,
            fed: Instant::now(),
            is_logged: false,
            is_shortened: false,
            is_exact: true,
        };
        let wanted = libc::c_int::try_from(timeout.as_secs()).unwrap_or(libc::c_int::MAX);
        let mut seconds = wanted;
        if let Err(error) = watchdog.set_timeout(&mut seconds) {
            watchdog.disarm();
            bail!("cannot set the timeout of {}: {error}", watchdog.name);
        }
        if seconds > wanted {
            watchdog.disarm();
            bail!(
                "{} resets this host only after {seconds} s: set SBD_WATCHDOG_TIMEOUT (or watchdog_timeout \
                 in corosync.conf) to that value",
                watchdog.name
            );
        }
        info!("{} restarts this host if it is not fed for {seconds} s", watchdog.name);
        if watchdog.stays_armed() {
            warn!(
                "{} cannot be disarmed, so stopping this daemon restarts the host: load its driver \
                 with nowayout=0",
                watchdog.name
            );
        }
        Ok(watchdog)
    }
}

/// The watchdog of this host. It is not opened until the host may keep running: if an earlier daemon left
/// resources running and the watchdog armed, it must be able to expire.
#[derive(Debug)]
pub(crate) enum Watchdog {
    Unused(Device),
    Armed(Armed),
}

impl Watchdog {
    /// Arms the watchdog if necessary, and feeds it if `may_live`.
    ///
    /// # Errors
    /// If it cannot be armed.
    pub(crate) fn feed(&mut self, may_live: bool) -> anyhow::Result<()> {
        match self {
            Watchdog::Unused(device) if may_live => *self = Watchdog::Armed(device.arm()?),
            Watchdog::Unused(_) => {}
            Watchdog::Armed(armed) => armed.feed(may_live),
        }
        Ok(())
    }

    /// Makes the watchdog reset the host as soon as possible, unless it is fed again. Returns the time until
    /// the reset.
    pub(crate) fn expire_soon(&mut self) -> Option<Duration> {
        match self {
            Watchdog::Unused(_) => None,
            Watchdog::Armed(armed) => Some(armed.expire_soon()),
        }
    }

    pub(crate) fn disarm(self) {
        if let Watchdog::Armed(mut armed) = self {
            armed.disarm();
        }
    }
}

/// An armed watchdog.
#[derive(Debug)]
pub(crate) struct Armed {
    device: File,
    name: String,
    timeout: Duration,
    flushes: bool,
    /// Time of the last feed.
    fed: Instant,
    /// Whether the warning about not feeding has been logged.
    is_logged: bool,
    /// Whether the effective timeout is shorter than `timeout`, and whether the driver supports that.
    is_shortened: bool,
    is_exact: bool,
}

/// The remaining timeout in whole seconds.
fn seconds_left(timeout: Duration, unfed: Duration) -> Option<libc::c_int> {
    let left = timeout.saturating_sub(unfed).as_secs();
    libc::c_int::try_from(left).ok().filter(|left| *left > 0)
}

impl Armed {
    /// Whether the kernel reports that the watchdog cannot be disarmed.
    fn stays_armed(&self) -> bool {
        let Ok(meta) = self.device.metadata() else { return false };
        let (major, minor) = (stat::major(meta.rdev()), stat::minor(meta.rdev()));
        let setting = fs::read_to_string(format!("/sys/dev/char/{major}:{minor}/nowayout"));
        setting.is_ok_and(|text| text.trim() == "1")
    }

    /// Sets the timeout; on return, `seconds` is the effective value.
    fn set_timeout(&self, seconds: &mut libc::c_int) -> nix::Result<()> {
        // SAFETY: the descriptor is open, and the kernel writes the effective timeout to `seconds`.
        unsafe { ioctl::set_timeout(self.device.as_raw_fd(), seconds) }.map(drop)
    }

    fn expire_soon(&mut self) -> Duration {
        let mut seconds = 1;
        let set = self.set_timeout(&mut seconds);
        // Some drivers do not restart the countdown by themselves.
        let fed = self.write(b"\0");
        if let (Ok(()), Ok(()), Ok(seconds)) = (set, fed, u64::try_from(seconds)) {
            self.timeout = Duration::from_secs(seconds).min(self.timeout);
        }
        self.fed = Instant::now();
        self.timeout
    }

    /// Shortens the timeout to the remaining time. Closing the device feeds it, so a daemon crash would
    /// otherwise restart the full countdown.
    fn shorten(&mut self, unfed: Duration) {
        let left = seconds_left(self.timeout, unfed).filter(|_| self.is_exact);
        let Some(wanted) = left else { return };
        let mut seconds = wanted;
        if self.set_timeout(&mut seconds).is_ok() {
            self.is_shortened = true;
            // Each attempt also feeds the device, so stop if the driver rounds up.
            self.is_exact = seconds <= wanted;
        }
    }

    fn feed(&mut self, may_live: bool) {
        if !may_live {
            let unfed = self.fed.elapsed();
            self.shorten(unfed);
            // Do not warn about the brief pause of a normal membership change.
            if unfed >= UNFED_LOGGED && !std::mem::replace(&mut self.is_logged, true) {
                warn!(
                    "{} will restart this host in {} s unless the node rejoins the other nodes or stops \
                     all resources: the node has no quorum, or cannot be fenced by disk",
                    self.name,
                    self.timeout.saturating_sub(unfed).as_secs()
                );
                // The sync includes the log, which has the reason.
                if self.flushes {
                    host::flush();
                }
            }
            return;
        }
        if self.is_shortened {
            let mut seconds =
                libc::c_int::try_from(self.timeout.as_secs()).unwrap_or(libc::c_int::MAX);
            self.is_shortened = self.set_timeout(&mut seconds).is_err();
        }
        (self.fed, self.is_logged) = (Instant::now(), false);
        if let Err(error) = self.write(b"\0") {
            error!("{} cannot be fed and will restart this host: {error}", self.name);
        }
    }

    fn disarm(&mut self) {
        if let Err(error) = self.write(b"V") {
            error!("{} cannot be disarmed and will restart this host: {error}", self.name);
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.device.write_all(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_require_a_watchdog_unless_it_is_disabled() {
        let mut environment = Environment::default();
        assert_eq!(Device::path(&environment, false), None);
        assert_eq!(Device::path(&environment, true), Some("/dev/watchdog"));
        environment.set("SBD_WATCHDOG_DEV", "/dev/watchdog1");
        assert_eq!(Device::path(&environment, true), Some("/dev/watchdog1"));
        environment.set("SBD_WATCHDOG_DEV", "/dev/null");
        assert_eq!(Device::path(&environment, true), None);
    }

    #[test]
    fn sbd_settings_apply_if_enabled_and_corosync_watchdog_always() {
        let settled = |has_sbd, device: Option<&str>, timeout_s| {
            let mut environment = Environment::default();
            environment.read(
                "SBD_DEVICE=/dev/sdx\nSBD_WATCHDOG_DEV=/dev/watchdog\nSBD_WATCHDOG_TIMEOUT=5\n",
            );
            let device = device.map(str::to_owned);
            resolve_settings(
                &mut environment,
                has_sbd,
                &membership_conf::Watchdog { device, timeout_s },
            );
            let has_disks = environment.get("SBD_DEVICE").is_some();
            assert_eq!(has_disks, has_sbd);
            let timeout = environment.get("SBD_WATCHDOG_TIMEOUT").unwrap_or("none");
            let device = Device::path(&environment, has_disks).unwrap_or("none");
            format!("{device}, {timeout}")
        };
        let second = Some("/dev/watchdog1");
        assert_eq!(settled(false, None, Some(9)), "none, 5");
        assert_eq!(settled(false, second, None), "/dev/watchdog1, 5");
        assert_eq!(settled(false, second, Some(9)), "/dev/watchdog1, 9");
        assert_eq!(settled(true, second, Some(9)), "/dev/watchdog, 5");
    }

    /// An armed watchdog backed by an empty file.
    fn armed(device: &Path) -> Option<Watchdog> {
        Some(Watchdog::Armed(Armed {
            device: File::create(device).unwrap(),
            name: "a file".to_owned(),
            timeout: Duration::from_secs(5),
            flushes: false,
            fed: Instant::now(),
            is_logged: false,
            is_shortened: false,
            is_exact: true,
        }))
    }

    /// Without a crash kernel, the host hangs after a crash.
    #[test]
    fn watchdog_is_disarmed_for_a_crash_only_with_a_crash_kernel() {
        let directory = tempfile::tempdir().unwrap();
        let (device, loaded) = (directory.path().join("watchdog"), directory.path().join("loaded"));
        for (text, disarmed) in [(None, false), (Some("0\n"), false), (Some("1\n"), true)] {
            text.into_iter().for_each(|text| fs::write(&loaded, text).unwrap());
            let mut watchdog = armed(&device);
            disarm_for_dump(&mut watchdog, &loaded);
            assert_eq!(watchdog.is_none(), disarmed, "{text:?}");
            assert_eq!(fs::read_to_string(&device).unwrap() == "V", disarmed, "{text:?}");
        }
    }

    #[test]
    fn a_daemon_that_leaves_something_running_leaves_the_watchdog_armed() {
        let directory = tempfile::tempdir().unwrap();
        let device = directory.path().join("watchdog");
        let failed =
            |left: &[&str]| Exit::Failed { left: left.iter().map(ToString::to_string).collect() };
        for (exit, disarmed) in [
            (Exit::Left, true),
            (Exit::CannotWrite, true),
            (Exit::Forced, false),
            (failed(&[]), true),
            (failed(&["database"]), false),
        ] {
            leave(armed(&device), &exit);
            assert_eq!(fs::read_to_string(&device).unwrap() == "V", disarmed, "{exit:?}");
        }
    }

    #[test]
    fn unfed_watchdog_is_shortened_to_the_remaining_timeout() {
        let left = |unfed_ms| seconds_left(Duration::from_secs(5), Duration::from_millis(unfed_ms));
        assert_eq!([0, 900, 3900].map(left), [Some(5), Some(4), Some(1)]);
        assert_eq!([4100, 9000].map(left), [None, None], "it must not be fed again");
    }

    #[test]
    fn silence_is_limited_by_the_disks_or_else_by_the_first_token_timeout() {
        let seconds = Duration::from_secs;
        let limit = |leeway: Option<u64>| silence_limit(leeway.map(seconds), seconds(10)).time;
        assert_eq!([None, Some(5), Some(2)].map(limit), [10, 3, 0].map(seconds));
    }
}
