//! Rides out a moment in which the host has no process, thread, memory or file descriptor to spare.
//!
//! Such an error says nothing about a service, and usually passes within seconds. The functions that wait are for
//! agents and worker threads, and never for a main loop of the daemon.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::process::{Child, Command, Output};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::thread::{self, Builder, JoinHandle};
use std::time::{Duration, Instant};

const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

/// Short enough to add little to an operation, and long enough not to load the host further.
const PAUSE: Duration = Duration::from_millis(100);
/// Longer than the usual timeout of an operation, which should decide.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// The threads and descriptors that a host must have to spare. An agent that has failed for lack of them has just
/// returned its own, so one of each would prove nothing. This many are enough for a script with a few pipes.
const HEADROOM: usize = 8;
const PROBE_STACK_BYTES: usize = 64 << 10;

/// Whether creating a process, a thread or a descriptor has failed only because the host has too few.
pub fn is_cause_of(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::OutOfMemory)
        || matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// The error with which the host refuses a few more threads or descriptors at this moment, if it does.
pub fn present() -> Option<io::Error> {
    try_headroom(HEADROOM).err().filter(is_cause_of)
}

/// The same for a single thread or descriptor, which is cheap enough to ask regularly.
pub fn acute() -> Option<io::Error> {
    try_headroom(1).err().filter(is_cause_of)
}

fn try_headroom(count: usize) -> io::Result<()> {
    let files: io::Result<Vec<File>> = (0..count).map(|_| File::open("/dev/null")).collect();
    drop(files?);

    // The threads exist together, because each waits for the lock.
    let gate = RwLock::new(());
    thread::scope(|scope| {
        let _closed = gate.write();
        for _ in 0..count {
            let thread = Builder::new().stack_size(PROBE_STACK_BYTES);
            thread.spawn_scoped(scope, || drop(gate.read()))?;
        }
        Ok(())
    })
}

/// Repeats `attempt` while it fails for a shortage, for at most two minutes.
pub fn outlast<T>(mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(error) if is_cause_of(&error) && began.elapsed() < WAIT_MAX => thread::sleep(PAUSE),
            result => return result,
        }
    }
}

/// [`Command::spawn`] that outlasts a shortage.
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    outlast(|| command.spawn())
}

/// [`Command::output`] that outlasts a shortage.
pub fn output(command: &mut Command) -> io::Result<Output> {
    outlast(|| command.output())
}

/// [`Builder::spawn`] that outlasts a shortage.
pub fn try_thread<T: Send + 'static>(
    name: Option<&str>,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    // A failed attempt drops its closure, so the work is kept outside of it.
    let slot = Arc::new(Mutex::new(Some(work)));
    outlast(|| {
        let mut builder = Builder::new();
        if let Some(name) = name {
            builder = builder.name(name.to_owned());
        }

        let slot = Arc::clone(&slot);
        builder.spawn(move || {
            let work = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
            work.expect("only one attempt creates a thread")()
        })
    })
}

/// [`thread::spawn`] that outlasts a shortage.
///
/// # Panics
/// If the shortage does not end.
pub fn thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    try_thread(None, work).expect("the host has had no thread to spare for minutes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shortage_is_waited_out() {
        const EAGAIN: i32 = 11;
        const ENOMEM: i32 = 12;
        const ENOENT: i32 = 2;

        let mut errors = [EAGAIN, ENOMEM, ENFILE, EMFILE, ENOENT, EAGAIN].into_iter();
        let result: io::Result<()> =
            outlast(|| Err(io::Error::from_raw_os_error(errors.next().unwrap())));
        assert_eq!(result.unwrap_err().kind(), ErrorKind::NotFound);
    }

    #[test]
    fn an_ordinary_host_has_no_shortage() {
        assert!(present().is_none());
        assert_eq!(thread(|| 7).join().unwrap(), 7);
    }
}
