//! Logs out when the agent is terminated. BMCs have few sessions, and keep an abandoned one for a minute or longer.

use std::sync::mpsc;
use std::thread::Builder;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};

/// Ends a device's session, and prevents further requests. It runs on its own thread, possibly during a request.
pub type Logout = Box<dyn FnOnce() + Send>;

/// The cluster sends SIGKILL 2 s after SIGTERM.
const LOGOUT_TIME: Duration = Duration::from_millis(1500);

/// Makes SIGTERM and SIGINT run `logout`, and then `exit`. The caller must be the only thread of the process.
pub(crate) fn watch(logout: Logout, exit: impl FnOnce(Signal) + Send + 'static) {
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]);
    if signals.thread_block().is_err() {
        return;
    }

    let watcher = Builder::new().spawn(move || {
        let Ok(signal) = signals.wait() else { return };
        let (finished, has_finished) = mpsc::channel();
        let _ = Builder::new().spawn(move || {
            logout();
            finished.send(())
        });
        let _ = has_finished.recv_timeout(LOGOUT_TIME);
        exit(signal);
    });

    // Fencing matters more than the logout.
    if watcher.is_err() {
        let _ = signals.thread_unblock();
    }
}
