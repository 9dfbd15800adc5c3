//! Self-fencing of this host, on request of its peers or after a fatal error.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::bail;
use crm_logging::Log;
use crm_settings::environment::Environment;
use fence_agents_sbd::Fence;
use nix::sys::reboot::{RebootMode, reboot};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tracing::error;

/// The initial PID namespace (`PROC_PID_INIT_INO` of the kernel).
const HOST_NAMESPACE: &str = "pid:[4026531836]";
/// Timeout for syncing files before a reset. It is short because the peers rely on this host being down.
const SYNC_TIME: Duration = Duration::from_secs(2);

/// The self-fence action: `SBD_TIMEOUT_ACTION`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeoutAction {
    /// Whether to write files to disk when the daemon stops feeding the watchdog.
    pub(crate) flushes: bool,
    pub(crate) fence: Fence,
}

impl TimeoutAction {
    /// # Errors
    /// If the value is invalid.
    pub(crate) fn configured(environment: &Environment) -> anyhow::Result<TimeoutAction> {
        let mut action = TimeoutAction { flushes: true, fence: Fence::Reset };
        let text = environment.get("SBD_TIMEOUT_ACTION").unwrap_or_default();
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            match word {
                "flush" => action.flushes = true,
                "noflush" => action.flushes = false,
                "reboot" => action.fence = Fence::Reset,
                "crashdump" => action.fence = Fence::Crashdump,
                "off" => action.fence = Fence::Off,
                _ => bail!(
                    "SBD_TIMEOUT_ACTION is '{text}': expected reboot, crashdump or off, optionally \
                     preceded by flush or noflush and a comma"
                ),
            }
        }
        Ok(action)
    }
}

/// Starts a sync of all files without waiting for it.
pub(crate) fn flush() {
    within(Duration::ZERO, nix::unistd::sync);
}

/// Self-fences immediately, as configured by `PCMK_panic_action`. There is no graceful shutdown, because the
/// peers are taking over this host's resources. `before_crash` is called before crashing the kernel. Returns
/// only on failure.
pub(crate) fn panic(
    environment: &Environment,
    log: &Log,
    before_crash: impl FnOnce(),
) -> nix::Error {
    let action = environment.word("PCMK_panic_action");
    if action.is_some_and(|action| action.starts_with("sync-")) {
        // Flush the last log lines, which contain the reason.
        log.finish();
        within(SYNC_TIME, nix::unistd::sync);
    }
    self_fence(on_panic(environment), before_crash)
}

/// With SBD, its action is the default.
fn on_panic(environment: &Environment) -> Fence {
    match environment.word("PCMK_panic_action") {
        Some(action) if action.ends_with("crash") => Fence::Crashdump,
        Some(action) if action.ends_with("off") => Fence::Off,
        Some(_) => Fence::Reset,
        // An invalid value was already reported at startup.
        None => TimeoutAction::configured(environment).map_or(Fence::Reset, |action| action.fence),
    }
}

/// Self-fences immediately. `before_crash` is called before crashing the kernel. Returns only on failure.
pub(crate) fn self_fence(fence: Fence, before_crash: impl FnOnce()) -> nix::Error {
    if fence == Fence::Crashdump
        && let Err(reason) = sysrq("c", before_crash)
    {
        error!("cannot trigger a kernel crash ({reason}): rebooting the host instead");
    }
    // reboot(2) first shuts down all devices, including the watchdog. That may be slow, and processes keep
    // running meanwhile.
    let mode = if fence == Fence::Off {
        let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
        RebootMode::RB_POWER_OFF
    } else {
        let _ = sysrq("b", || {});
        RebootMode::RB_AUTOBOOT
    };
    let Err(error) = reboot(mode);
    error
}

/// Calls `before`, then triggers a SysRq command: proc(5), "/proc/sysrq-trigger".
fn sysrq(key: &str, before: impl FnOnce()) -> Result<(), String> {
    if is_container() {
        return Err("a container shares the kernel with its host".to_owned());
    }
    trigger(Path::new("/proc/sysrq-trigger"), key, before).map_err(|error| error.to_string())
}

/// Calls `before` only if the file is writable, because it may disable the fallback that would reset the
/// host.
fn trigger(file: &Path, key: &str, before: impl FnOnce()) -> io::Result<()> {
    let mut file = File::options().write(true).open(file)?;
    before();
    file.write_all(key.as_bytes())
}

/// Whether this host is a container, which does not own the kernel or the watchdog.
pub fn is_container() -> bool {
    is_within_host(fs::read_link("/proc/self/ns/pid").ok().as_deref())
}

/// Without `/proc`, this cannot be determined.
fn is_within_host(pid_namespace: Option<&Path>) -> bool {
    pid_namespace != Some(Path::new(HOST_NAMESPACE))
}

/// Runs work that may hang, and waits for it with a timeout.
fn within(limit: Duration, work: impl FnOnce() + Send + 'static) {
    let (done, is_done) = mpsc::channel();
    let thread = std::thread::Builder::new().name("systole-sync".to_owned());
    let started = thread.spawn(move || {
        work();
        // The receiver may have timed out.
        let _ = done.send(());
    });
    if started.is_ok() {
        let _ = is_done.recv_timeout(limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_pid_namespace_counts_as_a_container() {
        assert!(!is_within_host(Some(Path::new(HOST_NAMESPACE))));
        assert!(is_within_host(Some(Path::new("pid:[4026532000]"))) && is_within_host(None));
    }

    #[test]
    fn self_fence_action_follows_the_configuration() {
        let action = |text: &str| {
            let mut environment = Environment::default();
            environment.read(text);
            let action = TimeoutAction::configured(&environment);
            (action.ok().map(|action| (action.flushes, action.fence)), on_panic(&environment))
        };
        let sbd = |value: &str| action(&format!("SBD_TIMEOUT_ACTION={value}"));
        assert_eq!(action(""), (Some((true, Fence::Reset)), Fence::Reset));
        assert_eq!(sbd("noflush"), (Some((false, Fence::Reset)), Fence::Reset));
        assert_eq!(sbd("flush, crashdump"), (Some((true, Fence::Crashdump)), Fence::Crashdump));
        assert_eq!(sbd("off"), (Some((true, Fence::Off)), Fence::Off));
        assert_eq!(sbd("explode"), (None, Fence::Reset));
        let both = action("SBD_TIMEOUT_ACTION=off\nPCMK_panic_action=sync-crash");
        assert_eq!(both, (Some((true, Fence::Off)), Fence::Crashdump));
        let ends = ["off", "Sync-Off", "sync-reboot", "halt"]
            .map(|value| action(&format!("PCMK_panic_action={value}")).1);
        assert_eq!(ends, [Fence::Off, Fence::Off, Fence::Reset, Fence::Reset]);
    }

    #[test]
    fn crash_is_prepared_only_if_sysrq_is_writable() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("trigger");
        assert!(trigger(&file, "c", || panic!("the watchdog is still needed")).is_err());
        fs::write(&file, "").unwrap();
        let mut is_prepared = false;
        trigger(&file, "c", || is_prepared = fs::read(&file).unwrap().is_empty()).unwrap();
        assert!(is_prepared && fs::read(&file).unwrap() == b"c");
    }

    #[test]
    fn hung_disk_does_not_block_the_reset() {
        let (_never, hangs) = mpsc::channel::<()>();
        // Does not return if the limit has no effect.
        within(Duration::from_millis(1), move || _ = hangs.recv());
        let (done, is_done) = mpsc::channel();
        within(Duration::from_secs(60), move || _ = done.send(()));
        assert!(is_done.try_recv().is_ok(), "it is waited for");
    }
}
