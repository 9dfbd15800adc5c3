//! Process setup that all daemons share: the async runtime, signals and memory protection.

use std::time::Duration;

use anyhow::Context;
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::warn;

/// Half of the time after which the runtime ends an idle thread for blocking work.
const KEEP_THREAD_EVERY: Duration = Duration::from_secs(5);

/// A runtime with worker threads besides the main loop's.
pub(crate) fn with_workers() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(2).thread_name("systole-worker");
    builder
}

/// Runs a main loop to its end.
pub(crate) fn block_on<T>(
    mut builder: Builder,
    main: impl AsyncFnOnce(Signals) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    crm_runner::inherited::adjust();
    let runtime = builder.enable_all().build().context("cannot start the runtime")?;
    let result = runtime.block_on(async {
        crm_runner::tasks::spawn(keep_blocking_thread());
        main(Signals::catch().context("cannot install signal handlers")?).await
    });
    // Do not wait for threads that are still reading agent output.
    runtime.shutdown_background();
    result
}

/// Keeps one thread for blocking work alive. While the host can create none, the runtime would otherwise leave such
/// work undone, or panic if it has no worker threads.
async fn keep_blocking_thread() {
    loop {
        tokio::task::spawn_blocking(|| ());
        tokio::time::sleep(KEEP_THREAD_EVERY).await;
    }
}

/// Protects the memory, which contains secrets, from other users' debuggers and core dumps.
pub(crate) fn protect_memory() {
    if let Err(error) = nix::sys::prctl::set_dumpable(false) {
        warn!("other processes of this user may be able to read the daemon's memory: {error}");
    }
}

/// The signals that the daemon handles from startup.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// As in Pacemaker's daemons, `SIGUSR1` enables verbose logging and `SIGUSR2` disables it.
    more: Signal,
    less: Signal,
    /// Pacemaker's daemons dump their recorded messages on one of these, and scripts send the other after log
    /// rotation. They must not terminate this daemon.
    _ignored: [Signal; 2],
}

/// The action requested by a signal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signalled {
    Shutdown,
    /// Enable or disable verbose logging.
    Verbose(bool),
}

impl Signals {
    fn catch() -> std::io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            more: signal(SignalKind::user_defined1())?,
            less: signal(SignalKind::user_defined2())?,
            _ignored: [signal(SignalKind::hangup())?, signal(SignalKind::from_raw(libc::SIGTRAP))?],
        })
    }

    /// Waits for a signal that is not ignored.
    pub(crate) async fn next(&mut self) -> Signalled {
        tokio::select! {
            // If SIGUSR1 and SIGUSR2 are both pending, verbose logging ends up disabled.
            biased;
            _ = self.terminate.recv() => Signalled::Shutdown,
            _ = self.interrupt.recv() => Signalled::Shutdown,
            _ = self.more.recv() => Signalled::Verbose(true),
            _ = self.less.recv() => Signalled::Verbose(false),
        }
    }

    /// Waits for a shutdown signal.
    pub(crate) async fn end(&mut self) {
        while self.next().await != Signalled::Shutdown {}
    }
}
