//! Runs code in other namespaces. Namespaces are per thread, so each call uses a temporary thread; the
//! caller's namespaces never change.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use nix::sched::{CloneFlags, setns, unshare};

use crate::{Context, Error};

/// Runs `work` on a new thread and returns its result; a panic there is resumed here.
pub(crate) fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| match scope.spawn(work).join() {
        Ok(result) => result,
        Err(panic) => std::panic::resume_unwind(panic),
    })
}

/// A network namespace, kept alive by this handle.
#[derive(Debug, Clone)]
pub struct NetworkNamespace(Arc<File>);

impl NetworkNamespace {
    /// The calling thread's network namespace.
    pub(crate) fn current() -> Result<Self, Error> {
        let file = File::open("/proc/thread-self/ns/net");
        Ok(Self(Arc::new(file.context(|| "open the network namespace".into())?)))
    }

    /// The network namespace of process `pid`.
    pub(crate) fn of_process(pid: i32) -> Result<Self, Error> {
        let file = File::open(format!("/proc/{pid}/ns/net"));
        Ok(Self(Arc::new(file.context(|| format!("open the network namespace of {pid}"))?)))
    }

    /// Creates an empty network namespace.
    pub(crate) fn create() -> Result<Self, Error> {
        on_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET).context(|| "create a network namespace".into())?;
            Self::current()
        })
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }

    /// Moves the calling thread into this namespace permanently. Only for dedicated threads.
    pub fn enter(&self) -> Result<(), Error> {
        setns(self.fd(), CloneFlags::CLONE_NEWNET).context(|| "enter a network namespace".into())
    }

    /// Runs `work` in this namespace. Sockets that it opens remain in the namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, Error> {
        on_thread(|| {
            self.enter()?;
            Ok(work())
        })
    }
}
