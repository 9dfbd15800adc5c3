//! The hardware watchdog, which resets this host unless it is fed.
//!
//! Uses the Linux interface ("The Linux Watchdog driver API" in the kernel documentation): any write feeds
//! the device, and writing `V` before closing disarms it. It therefore stays armed if the daemon is killed or
//! crashes. A host configures its own with SBD's variables; `watchdog_search` finds the one that the cluster
//! asks for.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use crm_api::watchdog::Device as Description;
use crm_node::{Exit, Feeder};
use crm_settings::environment::Environment;
use fence_agents_sbd::{Fence, Timeouts};
use membership_base::timers;
use membership_transport::SilenceLimit;
use nix::errno::Errno;
use tracing::{error, info, warn};

use crate::clock::Clock;
use crate::self_fence::feed_thread::FeedThread;
use crate::self_fence::host::{self, TimeoutAction};
use crate::self_fence::watchdog_drivers::{IPMI_IDENTITY, Sysfs};

/// The shortest timeout: a busy daemon may not feed the device for a second or two.
pub(crate) const TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The shortest timeout for the last seconds of a node without quorum.
const SHORT_TIMEOUT_MIN_S: u64 = 2;
/// How many longer ones to try if the driver refuses it.
const SHORT_TIMEOUT_TRIES: usize = 4;
/// Maximum time beyond the token timeout until an isolated node has a view without quorum.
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

/// How long the ring may tolerate silent members, so that a node without its SBD disks is not reset meanwhile.
pub(crate) fn silence_limit(leeway: Duration) -> SilenceLimit {
    SilenceLimit {
        time: leeway.saturating_sub(SILENCE_NOTICED),
        remedy: "initialize the SBD disks with a longer msgwait timeout",
    }
}

/// From `linux/watchdog.h`.
mod ioctl {
    /// `struct watchdog_info`.
    #[derive(Default)]
    #[repr(C)]
    pub(super) struct Info {
        pub(super) options: u32,
        pub(super) firmware_version: u32,
        pub(super) identity: [u8; 32],
    }

    pub(super) const MAGIC_CLOSE: u32 = 0x0100;
    pub(super) const DISABLE: libc::c_int = 1;
    pub(super) const ENABLE: libc::c_int = 2;

    nix::ioctl_read!(get_support, b'W', 0, Info);
    nix::ioctl_read!(set_options, b'W', 4, libc::c_int);
    nix::ioctl_readwrite!(set_timeout, b'W', 6, libc::c_int);
    nix::ioctl_readwrite!(set_pretimeout, b'W', 8, libc::c_int);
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
/// armed to reset the host. The daemon must then wait for the returned thread, in case the watchdog does not fire.
pub(crate) fn leave(watchdog: Option<Watchdog>, exit: &Exit) -> Option<FeedThread> {
    let Some(Watchdog::Armed(mut armed)) = watchdog else { return None };
    if !exit.needs_restart() {
        armed.disarm();
    }
    armed.thread
}

/// Does the work of a watchdog that has expired without effect. The peers are about to start this host's
/// resources, so nothing is synced first.
fn reset_in_place_of(name: &str) {
    error!(
        "{name} has expired without restarting this host: restarting it now; use another watchdog"
    );
    let error = host::self_fence(Fence::Reset, || {});
    error!("cannot restart this host ({error}): power it off, or its resources will run twice");
}

fn is_loaded(crash_kernel: &Path) -> bool {
    fs::read_to_string(crash_kernel).is_ok_and(|text| text.trim() == "1")
}

/// A configured watchdog device.
#[derive(Debug)]
pub(crate) struct Device {
    path: PathBuf,
    pub(crate) timeout: Duration,
    /// The default of SBD, if `timeout` was only derived from the token timeout.
    fallback: Option<Duration>,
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
        grace_period: Duration,
    ) -> anyhow::Result<Option<Device>> {
        let Some(path) = Device::path(environment, on_disks.is_some()) else { return Ok(None) };
        let flushes = TimeoutAction::configured(environment)?.flushes;
        let mut fallback = None;
        let timeout = match (on_disks, environment.get("SBD_WATCHDOG_TIMEOUT")) {
            (Some(timeout), _) => timeout,
            (None, Some(text)) => Duration::from_secs(text.trim().parse().with_context(|| {
                format!("SBD_WATCHDOG_TIMEOUT is '{text}': expected a number of seconds")
            })?),
            (None, None) => {
                let of_sbd = Duration::from_secs(Timeouts::default().watchdog_s.into());
                fallback = Some(of_sbd);
                timers::watchdog_timeout(grace_period).max(of_sbd)
            }
        };
        if timeout < TIMEOUT_MIN {
            bail!(
                "the watchdog timeout is {} s, which is too short for a busy host: set \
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
            kind if kind.is_char_device() => Ok(Some(Device { path, timeout, fallback, flushes })),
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
        let name = self.path.display();
        let mut watchdog = Armed::open(&self.path, self.flushes).with_context(|| {
            format!(
                "cannot open the watchdog {name}; another program, such as sbd, may be using it"
            )
        })?;

        let mut result = watchdog.adopt_timeout(self.timeout);
        if let Some(fallback) = self.fallback
            && (result.is_err() || watchdog.timeout > self.timeout)
        {
            result = watchdog.adopt_timeout(fallback);
        }
        if let Err(error) = result {
            watchdog.disarm();
            bail!("cannot set the timeout of {name}: {error}");
        }
        let seconds = watchdog.timeout.as_secs();
        if watchdog.timeout > self.timeout {
            watchdog.disarm();
            bail!(
                "{name} resets this host only after {seconds} s: set SBD_WATCHDOG_TIMEOUT (or \
                 watchdog_timeout in corosync.conf) to that value"
            );
        }

        info!("{name} restarts this host if it is not fed for {seconds} s");
        if watchdog
            .device
            .metadata()
            .is_ok_and(|meta| Sysfs::of_host().can_disarm(meta.rdev()) == Some(false))
        {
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
    /// Arms the watchdog if necessary, and continues as [`Armed::lease`].
    ///
    /// # Errors
    /// If it cannot be armed.
    pub(crate) fn arm(&mut self, clock: &Clock) -> anyhow::Result<Description> {
        match self {
            Watchdog::Unused(device) => {
                let mut armed = device.arm()?;
                let description = armed.lease(clock)?;
                *self = Watchdog::Armed(armed);
                Ok(description)
            }
            Watchdog::Armed(armed) => armed.lease(clock),
        }
    }

    /// With SBD disks: arms the watchdog if necessary, and feeds it if `may_live`.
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
    /// Without SBD disks, this thread has a duplicate of `device`, and does all the feeding.
    thread: Option<FeedThread>,
}

/// The remaining timeout in whole seconds.
fn seconds_left(timeout: Duration, unfed: Duration) -> Option<libc::c_int> {
    let left = timeout.saturating_sub(unfed).as_secs();
    libc::c_int::try_from(left).ok().filter(|left| *left > 0)
}

impl Armed {
    /// Opens the device, which arms it with the driver's own timeout.
    pub(crate) fn open(path: &Path, flushes: bool) -> io::Result<Armed> {
        Ok(Armed {
            device: File::options().write(true).open(path)?,
            name: path.display().to_string(),
            timeout: Duration::ZERO,
            flushes,
            fed: Instant::now(),
            is_logged: false,
            is_shortened: false,
            is_exact: true,
            thread: None,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    fn support(&self) -> Option<ioctl::Info> {
        let mut info = ioctl::Info::default();
        // SAFETY: the descriptor is open, and the kernel writes one `watchdog_info`.
        unsafe { ioctl::get_support(self.device.as_raw_fd(), &raw mut info) }.ok()?;
        Some(info)
    }

    fn set_option(&self, mut option: libc::c_int) -> nix::Result<()> {
        // SAFETY: the descriptor is open, and the kernel reads one integer.
        unsafe { ioctl::set_options(self.device.as_raw_fd(), &raw mut option) }.map(drop)
    }

    /// Whether the watchdog stays armed if the device is closed without the magic character.
    pub(crate) fn survives_crash(&self) -> bool {
        // `ipmi_watchdog` does, but advertises no options at all.
        self.support().is_some_and(|info| info.options & ioctl::MAGIC_CLOSE != 0)
            || self.description().identity == IPMI_IDENTITY
    }

    /// Stops and restarts the watchdog, and returns whether the kernel has refused that (`nowayout`).
    pub(crate) fn refuses_to_stop(&mut self) -> bool {
        match self.set_option(ioctl::DISABLE) {
            // A device that stayed stopped must not be relied on either.
            Ok(()) => self.set_option(ioctl::ENABLE).is_err(),
            Err(error) => error == Errno::EBUSY,
        }
    }

    /// Sets a timeout, and returns the one that the driver has chosen for it.
    fn request_timeout(&mut self, timeout: Duration) -> nix::Result<Duration> {
        let mut seconds = libc::c_int::try_from(timeout.as_secs()).map_err(|_| Errno::EINVAL)?;
        self.set_timeout(&mut seconds)?;
        u64::try_from(seconds).map(Duration::from_secs).map_err(|_| Errno::EINVAL)
    }

    /// Makes the driver's choice for this timeout the regular one.
    pub(crate) fn adopt_timeout(&mut self, timeout: Duration) -> nix::Result<()> {
        // `hpwdt` would panic 9 s before the timeout. Most drivers have no such setting.
        let mut none = 0;
        // SAFETY: the descriptor is open, and the kernel reads one integer.
        let _ = unsafe { ioctl::set_pretimeout(self.device.as_raw_fd(), &raw mut none) };

        self.timeout = self.request_timeout(timeout)?;
        Ok(())
    }

    /// Describes the watchdog. This tries out short timeouts, and ends with a feed.
    pub(crate) fn describe(&mut self) -> Description {
        let regular = self.timeout;
        let shorter = (SHORT_TIMEOUT_MIN_S..regular.as_secs()).take(SHORT_TIMEOUT_TRIES);
        let short = shorter
            .map(Duration::from_secs)
            .find(|timeout| self.request_timeout(*timeout) == Ok(*timeout));
        self.is_shortened = true;
        self.renew(regular);

        let short_timeout_s = short.and_then(|timeout| u32::try_from(timeout.as_secs()).ok());
        Description { short_timeout_s, ..self.description() }
    }

    /// Feeds the watchdog for the last time, and writes files to disk.
    pub(crate) fn starve(&mut self) {
        self.thread = None;
        self.ping();
        host::flush();
    }

    /// Like `describe`, without feeding it.
    pub(crate) fn description(&self) -> Description {
        let identity = self.support().map(|info| info.identity).unwrap_or_default();
        let identity = identity.split(|byte| *byte == 0).next().unwrap_or_default();
        Description {
            path: self.name.clone(),
            identity: String::from_utf8_lossy(identity).into_owned(),
            timeout_s: u32::try_from(self.timeout.as_secs()).unwrap_or(u32::MAX),
            short_timeout_s: None,
        }
    }

    /// Describes the watchdog, and hands its feeding over to a thread that follows [`Armed::feed_until`].
    ///
    /// # Errors
    /// If the thread cannot be started. The watchdog is then disarmed.
    pub(crate) fn lease(&mut self, clock: &Clock) -> anyhow::Result<Description> {
        self.thread = None;
        let description = self.describe();
        let feeder = Feeder::new(clock.now(), &description);

        let thread = self.device.try_clone().and_then(|device| {
            let mut own = Armed { device, name: self.name.clone(), thread: None, ..*self };
            let name = self.name.clone();
            let renew = move |timeout| own.renew(timeout);
            FeedThread::start(clock.clone(), feeder, renew, move || reset_in_place_of(&name))
        });
        match thread {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => {
                self.disarm();
                bail!("cannot start the thread that feeds {}: {error}", self.name);
            }
        }
        Ok(description)
    }

    pub(crate) fn feed_until(&self, reset_by: membership_base::Instant) {
        if let Some(thread) = &self.thread {
            thread.feed_until(reset_by);
        }
    }

    /// Restarts the countdown with the regular or the short timeout. Feeding with a longer one than that would
    /// break the node's promise.
    fn renew(&mut self, timeout: Duration) {
        let is_short = timeout < self.timeout;
        if is_short != self.is_shortened {
            match self.request_timeout(timeout) {
                Ok(_) => self.is_shortened = is_short,
                Err(_) if is_short => return,
                Err(error) => error!("cannot restore the timeout of {}: {error}", self.name),
            }
        }
        self.ping();
    }

    /// Announces the reset.
    pub(crate) fn warn(&self, left: Duration) {
        warn!(
            "{} will restart this host in {} s unless the node rejoins the other nodes or stops \
             all resources: the node has no quorum, or cannot be fenced by disk",
            self.name,
            left.as_secs()
        );
        // The sync includes the log, which has the reason.
        if self.flushes {
            host::flush();
        }
    }

    fn ping(&mut self) {
        if let Err(error) = self.write(b"\0") {
            error!("{} cannot be fed and will restart this host: {error}", self.name);
        }
    }

    /// Sets the timeout; on return, `seconds` is the effective value.
    fn set_timeout(&self, seconds: &mut libc::c_int) -> nix::Result<()> {
        // SAFETY: the descriptor is open, and the kernel writes the effective timeout to `seconds`.
        unsafe { ioctl::set_timeout(self.device.as_raw_fd(), seconds) }.map(drop)
    }

    fn expire_soon(&mut self) -> Duration {
        self.thread = None;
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

    pub(crate) fn feed(&mut self, may_live: bool) {
        if !may_live {
            let unfed = self.fed.elapsed();
            self.shorten(unfed);
            // Do not warn about the brief pause of a normal membership change.
            if unfed >= UNFED_LOGGED && !std::mem::replace(&mut self.is_logged, true) {
                self.warn(self.timeout.saturating_sub(unfed));
            }
            return;
        }
        if self.is_shortened {
            let mut seconds =
                libc::c_int::try_from(self.timeout.as_secs()).unwrap_or(libc::c_int::MAX);
            self.is_shortened = self.set_timeout(&mut seconds).is_err();
        }
        (self.fed, self.is_logged) = (Instant::now(), false);
        self.ping();
    }

    pub(crate) fn disarm(&mut self) {
        // A later feed would cancel the magic character.
        self.thread = None;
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
            thread: None,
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
            (Exit::Rejoin, true),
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
    fn silence_is_limited_by_the_disks() {
        let limit = |leeway| silence_limit(Duration::from_secs(leeway)).time.as_secs();
        assert_eq!([5, 2].map(limit), [3, 0]);
    }
}
