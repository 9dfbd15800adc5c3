//! Detects a hung server or storage, and a server that refuses connections. Each check has its own thread,
//! because it may hang too. The member decides what follows.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::liveness::{Silence, is_write_stalled, storage_timeout};
use database_replication::{Rejection, Reports, SharedStall};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::unistd::{Pid, gettid};

use super::activity::Sample;
use super::config::Config;
use super::journal::Journal;
use super::processes::{children, is_ready};
use super::sql::{Connection, Error};
use super::{diagnosis, mounts};

const INTERVAL: Duration = Duration::from_secs(2);
const STORAGE_INTERVAL: Duration = Duration::from_secs(1);
/// A write that is pending for this long is reported.
const STALL_TIME: Duration = Duration::from_secs(4);
/// PostgreSQL's tools ignore files with this prefix.
const PROBE_FILE: &str = "pgsql_tmp.systole";
/// The number of sessions, and how many of them may be applications. As a superuser, the agent gets a reserved connection
/// slot, but an application does not.
const SESSIONS: &str = "
    select count(*), current_setting('max_connections')::int
                     - current_setting('superuser_reserved_connections')::int
                     - coalesce(current_setting('reserved_connections', true)::int, 0)
    from pg_stat_activity where backend_type = 'client backend'";

/// What the probe of the storage waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Write,
    /// A write that waits for a flush of the file system that has the WAL.
    FlushWithWal,
    Read,
}

impl Access {
    fn noun(self) -> &'static str {
        if self == Access::Read { "read" } else { "write" }
    }
}

struct PendingAccess {
    thread: Pid,
    directory: PathBuf,
    since: Instant,
    access: Access,
    device: Option<u64>,
    /// The number of such accesses that the device had completed at the last look, and when that number last changed.
    completed: (Option<u64>, Instant),
    stall: SharedStall,
    is_excused: bool,
}

struct State {
    config: Config,
    postmaster: Option<i32>,
    /// The postmaster has completed its startup.
    has_opened: bool,
    silence: Option<Silence>,
    pending: Option<PendingAccess>,
    /// When a stalled write was last seen to wait for a frozen file system, and its directory.
    frozen: Option<(Instant, PathBuf)>,
    /// The end of the flushed WAL, and when it last changed.
    flushed: (u64, Instant),
    unkillable: Option<String>,
    rejection: Option<Rejection>,
    write_error: Option<String>,
    refusal: Option<String>,
}

#[derive(Clone)]
pub(super) struct Watchdog(Arc<Mutex<State>>);

impl Watchdog {
    pub(super) fn start(config: &Config, journal: Journal) -> std::io::Result<Watchdog> {
        let state = State {
            config: config.clone(),
            postmaster: None,
            has_opened: false,
            silence: None,
            pending: None,
            frozen: None,
            flushed: (0, Instant::now()),
            unkillable: None,
            rejection: None,
            write_error: None,
            refusal: None,
        };
        let watchdog = Watchdog(Arc::new(Mutex::new(state)));
        let (server, storage) = (watchdog.clone(), watchdog.clone());
        shortage::try_thread(None, move || server.check_server(&journal))?;
        shortage::try_thread(None, move || storage.check_storage())?;
        Ok(watchdog)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn configure(&self, config: &Config) {
        self.state().config = config.clone();
    }

    pub(super) fn watch(&self, postmaster: Option<i32>) {
        let mut state = self.state();
        state.postmaster = postmaster;
        state.refusal = None;
        state.rejection = None;
        state.silence = None;
        state.unkillable = None;
        state.has_opened = false;
    }

    /// Why the running server did not serve the latest new connection.
    pub(super) fn refusal(&self) -> Option<String> {
        self.state().refusal.clone()
    }

    pub(super) fn rejection(&self) -> Option<Rejection> {
        self.state().rejection.clone()
    }

    pub(super) fn silence(&self) -> Option<Silence> {
        self.state().silence
    }

    pub(super) fn note_flushed(&self, offset: u64) {
        let mut state = self.state();
        if state.flushed.0 != offset {
            state.flushed = (offset, Instant::now());
        }
    }

    pub(super) fn note_unkillable(&self, reason: String) {
        self.state().unkillable = Some(reason);
    }

    /// The early warning of [`Watchdog::hang`].
    pub(super) fn storage_stall(&self) -> Option<String> {
        if let Some(directory) = self.frozen_directory() {
            return Some(format!(
                "the storage of {} completes no write, because its file system is frozen, as for a snapshot",
                directory.display()
            ));
        }

        let (directory, access) = self.stalled_access(STALL_TIME)?;
        Some(format!(
            "the storage of {} completes no {}: check its disk",
            directory.display(),
            access.noun()
        ))
    }

    /// Whether any check has found something that the member should know.
    pub(super) fn has_findings(&self) -> bool {
        let has_stall = self.storage_stall().is_some();
        let state = self.state();
        has_stall || state.silence.is_some() || state.refusal.is_some() || state.rejection.is_some()
    }

    /// Call while the storage is stalled.
    pub(super) fn note_reports(&self, reports: &Reports) {
        if let Some(pending) = &mut self.state().pending {
            pending.is_excused = pending.stall.is_excused(pending.since.elapsed(), reports);
        }
    }

    fn is_excused(&self) -> bool {
        self.state().pending.as_ref().is_some_and(|pending| pending.is_excused)
    }

    /// Why the instance counts as hung.
    pub(super) fn hang(&self) -> Option<String> {
        if self.is_excused() {
            return None;
        }

        let is_frozen = self.frozen_directory().is_some();
        let limit = storage_timeout(self.state().config.response_timeout, is_frozen);
        let Some((directory, access)) = self.stalled_access(limit) else {
            return self.state().unkillable.clone();
        };
        Some(format!(
            "the storage has not completed a {} in {} s, in {}",
            access.noun(),
            limit.as_secs(),
            directory.display()
        ))
    }

    pub(super) fn write_error(&self) -> Option<String> {
        self.state().write_error.clone()
    }

    /// The directory in which a freeze stalls a write. The answer outlasts the thaw by a moment, in which the server
    /// has yet to catch up, and so looks stalled by itself.
    fn frozen_directory(&self) -> Option<PathBuf> {
        let state = &mut *self.state();
        if let Some(pending) = &state.pending
            && pending.since.elapsed() >= STALL_TIME.min(state.config.response_timeout)
            && awaits_thaw(pending.thread)
        {
            state.frozen = Some((Instant::now(), pending.directory.clone()));
        }

        let (seen_at, directory) = state.frozen.as_ref()?;
        (seen_at.elapsed() < STALL_TIME).then(|| directory.clone())
    }

    fn stalled_access(&self, limit: Duration) -> Option<(PathBuf, Access)> {
        let state = &mut *self.state();
        let pending = state.pending.as_mut()?;

        // The first look only sets the baseline, so that an access which ends at once costs no look at the device.
        let completed = pending.device.and_then(|device| completed(device, pending.access));
        let earlier = std::mem::replace(&mut pending.completed.0, completed);
        if earlier.is_some() && earlier != completed {
            pending.completed.1 = Instant::now();
        }

        let mut idle = pending.completed.1.elapsed();
        if pending.access == Access::FlushWithWal {
            idle = idle.min(state.flushed.1.elapsed());
        }
        let is_stalled = is_write_stalled(pending.since.elapsed(), idle, limit);
        is_stalled.then(|| (pending.directory.clone(), pending.access))
    }

    /// Waits for the next check of a running server.
    fn next(&self, interval: Duration) -> (Config, i32) {
        loop {
            sleep(interval);
            let state = self.state();
            if let Some(pid) = state.postmaster {
                return (state.config.clone(), pid);
            }
        }
    }

    /// Only a new connection exercises the postmaster. A rejection, e.g. for too many clients, also counts as
    /// a response.
    fn check_server(&self, journal: &Journal) {
        let mut capacity = None;
        loop {
            let (config, pid) = self.next(INTERVAL);
            let before = Sample::of(pid);
            let was_ready = is_ready(&config.place.data);
            let answer = try_connection(&config, pid, &mut capacity);

            let is_silent = matches!(answer, Err(Error::TimedOut));
            let has_run = Sample::of(pid).has_run_since(&before);
            let is_storage_stalled = self.storage_stall().is_some();
            // The journal may be on the stalled storage.
            if is_silent && !is_storage_stalled {
                let seconds = config.response_timeout.as_secs();
                journal.note(&format!("the server has not answered a connection in {seconds} s"));
            }

            // Refusals are normal while a server starts or stops.
            let should_accept = was_ready && is_ready(&config.place.data);
            let mut state = self.state();
            if state.postmaster != Some(pid) {
                continue;
            }

            let timeouts = state.silence.map_or(0, |silence| silence.timeouts).saturating_add(1);
            state.silence = is_silent.then_some(Silence { timeouts, has_run, is_storage_stalled });

            // A server may be shutting down on someone else's order, or have lost the file with its status.
            state.has_opened |= was_ready;
            state.rejection = match &answer {
                Err(error) if state.has_opened => diagnosis::rejection(error),
                _ => None,
            };
            state.refusal = match answer {
                Err(error) if should_accept || state.rejection.is_some() => Some(error.to_string()),
                _ => None,
            };
        }
    }

    fn check_storage(&self) {
        loop {
            let (config, _) = self.next(STORAGE_INTERVAL);
            let result = self.probe_everywhere(&config);

            let mut state = self.state();
            state.pending = None;
            state.write_error = result.err();
        }
    }

    /// Writes to each directory of the instance. Once for each file system, flushes that and reads it back.
    fn probe_everywhere(&self, config: &Config) -> Result<(), String> {
        let wal = config.place.data.join("pg_wal");
        let device_of = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
        self.begin(&wal, None, Access::Write);
        let wal_device = device_of(&wal);

        let mut flushed = Vec::new();
        for directory in mounts::directories(&config.place) {
            self.begin(&directory, None, Access::Write);
            let device = device_of(&directory);
            let is_new = !flushed.contains(&device);
            flushed.push(device);

            let probe = || {
                self.begin(&directory, device, Access::Write);
                let file = write_probe(&directory)?;
                if !is_new {
                    return Ok(());
                }

                let flush = if device == wal_device { Access::FlushWithWal } else { Access::Write };
                self.begin(&directory, device, flush);
                file.sync_data()?;

                self.begin(&directory, device, Access::Read);
                read_from_storage(&file)
            };
            if let Err(error) = probe()
                && is_storage_fault(&error)
            {
                return Err(format!("storage failure in {}: {error}", directory.display()));
            }
        }
        Ok(())
    }

    fn begin(&self, directory: &Path, device: Option<u64>, access: Access) {
        let since = Instant::now();
        self.state().pending = Some(PendingAccess {
            thread: gettid(),
            directory: directory.to_owned(),
            since,
            access,
            device,
            completed: (None, since),
            stall: SharedStall::default(),
            is_excused: false,
        });
    }
}

/// Whether a thread of this process sleeps at the lock with which the kernel keeps writers out of a frozen file system.
/// No system call tells whether a file system is frozen.
fn awaits_thaw(thread: Pid) -> bool {
    let place = fs::read_to_string(format!("/proc/self/task/{thread}/wchan")).unwrap_or_default();
    // The second name is that before Linux 5.7.
    place.starts_with("percpu_rwsem_wait") || place.starts_with("__sb_start_write")
}

/// The number of reads or writes that a device has completed. `None` for a file system without a block device of its own,
/// such as NFS, Btrfs or ZFS.
fn completed(device: u64, access: Access) -> Option<u64> {
    let path = format!("/sys/dev/block/{}:{}/stat", libc::major(device), libc::minor(device));
    let statistics = common_fs::bounded::read_to_string(path, common_fs::SETTINGS_MAX).ok()?;
    let column = if access == Access::Read { 0 } else { 4 };
    statistics.split_whitespace().nth(column)?.parse().ok()
}

/// Reads a file that has been flushed, and not its copy in the page cache.
fn read_from_storage(file: &fs::File) -> std::io::Result<()> {
    // A file system that ignores the advice answers from its cache, which proves nothing and does no harm.
    let _ = posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    file.read_at(&mut [0], 0).map(drop)
}

fn write_probe(directory: &Path) -> std::io::Result<fs::File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true);

    // A file with a name would be in the way when a tablespace is dropped or copied.
    let mut file = if directory.parent().is_some_and(|parent| parent.ends_with("pg_tblspc")) {
        options.custom_flags(libc::O_TMPFILE).open(directory)?
    } else {
        options.create(true).truncate(false).open(directory.join(PROBE_FILE))?
    };
    file.write_all(b"Systole checks with this file that the storage works.\n")?;
    Ok(file)
}

/// A full disk is reported separately, a job may have removed the directory, and not all file systems have
/// unnamed files. A lack of descriptors or memory is the host's.
fn is_storage_fault(error: &std::io::Error) -> bool {
    !shortage::is_cause_of(error)
        && !matches!(
            error.kind(),
            ErrorKind::StorageFull
                | ErrorKind::QuotaExceeded
                | ErrorKind::NotFound
                | ErrorKind::NotADirectory
                | ErrorKind::Unsupported
        )
}

/// Checks that an application could connect. Only the connection itself can time out.
///
/// `capacity` remembers a postmaster with its number of slots for applications. The first query of a session costs more
/// than the session itself, and is needless while the server has fewer processes than that.
fn try_connection(
    config: &Config,
    postmaster: i32,
    capacity: &mut Option<(i32, usize)>,
) -> Result<(), Error> {
    let connection = Connection::open(config, config.response_timeout)?;

    let has_room = capacity
        .is_some_and(|(pid, slots)| pid == postmaster && children(postmaster).len() <= slots);
    let mut is_full = false;
    if !has_room
        && let Ok(rows) = connection.query(SESSIONS, INTERVAL)
        && let [sessions, slots] = &rows.concat()[..]
        && let (Ok(sessions), Ok(slots)) = (sessions.parse::<usize>(), slots.parse())
    {
        *capacity = Some((postmaster, slots));
        is_full = sessions > slots;
    }
    connection.close();

    if is_full {
        return Err(Error::Failed("all connection slots are in use or reserved".to_owned()));
    }
    Ok(())
}
