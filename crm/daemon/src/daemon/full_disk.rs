//! Opens the stored CIB, and waits while its disk is full.
//!
//! A daemon whose full disk holds up a change leaves the cluster and exits. If its successors exited too, the service
//! manager would give up, and the node would stay out after space has been freed.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use sd_notify::NotifyState;
use tracing::{error, warn};

use crate::Options;
use crate::heartbeat::{BEAT, Heartbeat, notify_manager};
use crate::self_fence::fail_fast::CrashMarker;
use crate::storage::cib::{CibFiles, Loaded};
use crate::storage::lock;

/// A file in the runtime directory with the number of recent exits for a failed write.
const EXITS: &str = "disk-exits";
/// Exits that are further apart are unrelated.
const RECENT: Duration = Duration::from_secs(300);
/// The disk may have room for this node's CIB, but not for the cluster's. From this many exits on, a pause keeps the
/// daemon below its unit's limit of five starts in five minutes.
const PAUSE_FROM: u32 = 3;
const PAUSE: Duration = Duration::from_secs(150);

pub(super) struct Storage {
    pub(super) locks: [File; 2],
    pub(super) files: CibFiles,
    pub(super) loaded: Loaded,
}

/// Returns once the CIB can be written. Cancel-safe.
pub(super) async fn open(options: &Options) -> anyhow::Result<Storage> {
    let locks = with_space(|| lock::take(options)).await?;
    let is_unit = sd_notify::watchdog_enabled().is_some();
    if is_unit {
        pause_after_exits(&options.run_dir).await;
    }

    let directory = options.state_dir.join("cib");
    let unusable = || format!("cannot use the directory {}", directory.display());
    let files = with_space(|| CibFiles::open(&directory).with_context(unusable)).await?;

    let loaded = with_space(|| files.load().context("cannot read the CIB")).await?;
    for text in &loaded.warnings {
        error!("{text}");
    }

    // After a crash, resources may be running, and a node that stayed away would be fenced.
    if !CrashMarker::exists(&options.run_dir) {
        let unwritable = || format!("cannot write the CIB to {}", directory.display());
        with_space(|| files.try_to_write(&loaded.doc).with_context(unwritable)).await?;
    }
    Ok(Storage { locks, files, loaded })
}

/// Repeats a step for as long as it fails for lack of space.
async fn with_space<T>(step: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut waiting = None;
    loop {
        let error = match step() {
            Err(error) if is_full(&error) => error,
            result => return result,
        };
        let reason = format!("{error:#}; this node joins the cluster once the disk has free space");
        waiting.get_or_insert_with(|| Waiting::announce(&reason)).tick().await;
    }
}

fn is_full(error: &anyhow::Error) -> bool {
    let cause = match error.downcast_ref() {
        Some(common_fs::format::Error::Write { cause, .. }) => Some(cause),
        _ => error.downcast_ref::<io::Error>(),
    };
    cause.is_some_and(lacks_space)
}

pub(super) fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Call before an exit for a failed write.
pub(super) fn count_exit(run_dir: &Path) {
    let path = run_dir.join(EXITS);
    let count = recent_exits(&path).unwrap_or(0).saturating_add(1);
    if let Err(error) = common_fs::volatile::write(&path, count.to_string()) {
        warn!("cannot write {}: {error}", path.display());
    }
}

fn recent_exits(path: &Path) -> Option<u32> {
    let age = path.metadata().ok()?.modified().ok()?.elapsed().ok()?;
    if age > RECENT {
        return None;
    }
    common_fs::bounded::read_to_string(path, 16).ok()?.parse().ok()
}

async fn pause_after_exits(run_dir: &Path) {
    let path = run_dir.join(EXITS);
    let count = recent_exits(&path).unwrap_or(0);
    if count < PAUSE_FROM {
        return;
    }

    let mut waiting = Waiting::announce(&format!(
        "this node has left {count} times because it could not write the CIB, and waits {} s; to join sooner, \
         repair the disk and delete {}",
        PAUSE.as_secs(),
        path.display()
    ));
    let began = tokio::time::Instant::now();
    while began.elapsed() < PAUSE && path.exists() {
        waiting.tick().await;
    }
}

/// Keeps the service manager informed during a wait.
struct Waiting(Heartbeat);

impl Waiting {
    fn announce(reason: &str) -> Waiting {
        error!("{reason}");
        notify_manager(NotifyState::Status(reason));
        // A pending start job would time out, and hold up the boot until then.
        notify_manager(NotifyState::Ready);
        Waiting(Heartbeat::new())
    }

    async fn tick(&mut self) {
        self.0.beat();
        tokio::time::sleep(BEAT).await;
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        notify_manager(NotifyState::Status(""));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_lack_of_space_is_waited_for() {
        for (errno, waits) in [(libc::ENOSPC, true), (libc::EDQUOT, true), (libc::EACCES, false)] {
            let step = || Err::<(), _>(io::Error::from_raw_os_error(errno)).context("cannot write");
            assert_eq!(tokio::time::timeout(RECENT, with_space(step)).await.is_err(), waits);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_exits_are_slowed_down() {
        let directory = tempfile::tempdir().unwrap();
        for expected_s in [0, 0, 150, 150] {
            count_exit(directory.path());
            let began = tokio::time::Instant::now();
            pause_after_exits(directory.path()).await;
            assert_eq!(began.elapsed().as_secs(), expected_s);
        }
    }
}
