//! How this host is ended: by the other nodes' will, or because it cannot go on.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::bail;
use crm_settings::environment::Environment;
use fence_agents_sbd::Fence;
use nix::sys::reboot::{RebootMode, reboot};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tracing::error;

use crate::log::Log;

/// The initial PID namespace (`PROC_PID_INIT_INO` of the kernel).
const HOST_NAMESPACE: &str = "pid:[4026531836]";
/// How long a host that is to be restarted may take to write its files. Every further moment is a
/// risk: the others count on this host to be down.
const SYNC_TIME: Duration = Duration::from_secs(2);

/// How this host ends itself: `SBD_TIMEOUT_ACTION`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeoutAction {
    /// Whether to write files to disk when the daemon stops feeding the watchdog.
    pub(crate) flushes: bool,
    pub(crate) fence: Fence,
}

impl TimeoutAction {
    /// # Errors
    /// If it is not understood.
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
                    "SBD_TIMEOUT_ACTION is '{text}': write reboot, crashdump or off, after flush or \
                     noflush and a comma if you like"
                ),
            }
        }
        Ok(action)
    }
}

/// Has all files written, without waiting for that.
pub(crate) fn flush() {
    within(Duration::ZERO, nix::unistd::sync);
}

/// Ends the host at once, as `PCMK_panic_action` says. Nothing is shut down in an orderly way:
/// the other nodes take over the resources of this one, so every moment counts. `before_crash` is
/// called if the kernel is about to be crashed. Returns only if that is not possible.
pub(crate) fn panic(
    environment: &Environment,
    log: &Log,
    before_crash: impl FnOnce(),
) -> nix::Error {
    let action = environment.word("PCMK_panic_action");
    if action.is_some_and(|action| action.starts_with("sync-")) {
        // The last lines are those that say why.
        log.finish();
        within(SYNC_TIME, nix::unistd::sync);
    }
    end(on_panic(environment), before_crash)
}

/// With SBD, its setting counts unless there is another one.
fn on_panic(environment: &Environment) -> Fence {
    match environment.word("PCMK_panic_action") {
        Some(action) if action.ends_with("crash") => Fence::Crashdump,
        Some(action) if action.ends_with("off") => Fence::Off,
        Some(_) => Fence::Reset,
        // What is wrong with it was said at the start.
        None => TimeoutAction::configured(environment).map_or(Fence::Reset, |action| action.fence),
    }
}

/// Ends this host at once. `before_crash` is called if its kernel is about to be crashed. Returns only if
/// that is not possible.
pub(crate) fn end(fence: Fence, before_crash: impl FnOnce()) -> nix::Error {
    if fence == Fence::Crashdump
        && let Err(reason) = command_kernel("c", before_crash)
    {
        error!("the kernel cannot be crashed ({reason}): the host is restarted instead");
    }
    // reboot(2) first shuts down all devices, among them the watchdog. That may take long, and
    // programs go on meanwhile.
    let mode = if fence == Fence::Off {
        let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
        RebootMode::RB_POWER_OFF
    } else {
        let _ = command_kernel("b", || {});
        RebootMode::RB_AUTOBOOT
    };
    let Err(error) = reboot(mode);
    error
}

/// Has the kernel do something at once, after `before`: proc(5), "/proc/sysrq-trigger".
fn command_kernel(key: &str, before: impl FnOnce()) -> Result<(), String> {
    if is_container() {
        return Err("a container shares it with its host".to_owned());
    }
    trigger(Path::new("/proc/sysrq-trigger"), key, before).map_err(|error| error.to_string())
}

/// Calls `before` only if the file can be written to: it may take away what else would end the host.
fn trigger(file: &Path, key: &str, before: impl FnOnce()) -> io::Result<()> {
    let mut file = File::options().write(true).open(file)?;
    before();
    file.write_all(key.as_bytes())
}

/// Whether this is not the whole machine. Its kernel and its watchdog belong to others then.
pub(crate) fn is_container() -> bool {
    is_within_host(fs::read_link("/proc/self/ns/pid").ok().as_deref())
}

/// Without `/proc`, nobody knows.
fn is_within_host(pid_namespace: Option<&Path>) -> bool {
    pid_namespace != Some(Path::new(HOST_NAMESPACE))
}

/// Does something that may hang, and waits for it for a limited time.
fn within(limit: Duration, work: impl FnOnce() + Send + 'static) {
    let (done, is_done) = mpsc::channel();
    let thread = std::thread::Builder::new().name("systole-sync".to_owned());
    let started = thread.spawn(move || {
        work();
        // Nobody waits any longer if it took too long.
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
    fn only_what_is_known_to_be_the_whole_machine_is_taken_for_it() {
        assert!(!is_within_host(Some(Path::new(HOST_NAMESPACE))));
        assert!(is_within_host(Some(Path::new("pid:[4026532000]"))) && is_within_host(None));
    }

    #[test]
    fn a_host_ends_itself_as_configured() {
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
    fn a_crash_is_only_prepared_if_the_kernel_can_be_told_to() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("trigger");
        assert!(trigger(&file, "c", || panic!("the watchdog is still needed")).is_err());
        fs::write(&file, "").unwrap();
        let mut is_prepared = false;
        trigger(&file, "c", || is_prepared = fs::read(&file).unwrap().is_empty()).unwrap();
        assert!(is_prepared && fs::read(&file).unwrap() == b"c");
    }

    #[test]
    fn a_disk_that_hangs_does_not_keep_the_host_from_being_restarted() {
        let (_never, hangs) = mpsc::channel::<()>();
        // Does not return if the limit has no effect.
        within(Duration::from_millis(1), move || _ = hangs.recv());
        let (done, is_done) = mpsc::channel();
        within(Duration::from_secs(60), move || _ = done.send(()));
        assert!(is_done.try_recv().is_ok(), "it is waited for");
    }
}
