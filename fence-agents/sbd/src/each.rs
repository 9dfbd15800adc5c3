//! Runs an operation on all disks in parallel, with a timeout.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use common_text::environment::{FILES, assignments};

use crate::disk::Error;

/// The maximum number of disks, as with `sbd`.
pub const DISKS_MAX: usize = 3;
/// Timeout per disk.
const WORK_MAX: Duration = Duration::from_secs(10);

/// The disks in a list, as in `SBD_DEVICE` and in the options of the fence agent.
pub fn disks_named(list: &str) -> Vec<PathBuf> {
    let names = list.split([';', ',']).map(str::trim);
    names.filter(|name| !name.is_empty()).map(PathBuf::from).collect()
}

/// The disks of this node, from its environment files.
///
/// # Errors
/// If one of them cannot be read.
pub fn configured_disks() -> Result<Vec<PathBuf>, common_fs::Error> {
    let mut text = String::new();
    for file in FILES {
        text.extend([common_fs::read_optional(file)?.unwrap_or_default(), "\n".to_owned()]);
    }
    let last = assignments(&text).filter(|(name, _)| *name == "SBD_DEVICE").last();
    Ok(disks_named(last.map_or("", |(_, list)| list)))
}

/// Runs `work` on all disks in parallel. A hung disk costs at most the timeout. Results are in disk order.
pub fn on_each<T: Send + 'static>(
    disks: &[PathBuf],
    work: impl Fn(&Path) -> Result<T, Error> + Send + Sync + 'static,
) -> Vec<Result<T, String>> {
    on_enough(disks.len(), disks, work)
}

/// Like [`on_each`], but returns as soon as enough disks have succeeded.
pub fn on_enough<T: Send + 'static>(
    enough: usize,
    disks: &[PathBuf],
    work: impl Fn(&Path) -> Result<T, Error> + Send + Sync + 'static,
) -> Vec<Result<T, String>> {
    run(enough, Duration::ZERO, disks, work)
}

/// Like [`on_each`], but hardly waits for the rest once a majority has succeeded.
pub(crate) fn on_majority<T: Send + 'static>(
    disks: &[PathBuf],
    work: impl Fn(&Path) -> Result<T, Error> + Send + Sync + 'static,
) -> Vec<Result<T, String>> {
    run(disks.len() / 2 + 1, Duration::from_millis(500), disks, work)
}

fn run<T: Send + 'static>(
    enough: usize,
    time_for_rest: Duration,
    disks: &[PathBuf],
    work: impl Fn(&Path) -> Result<T, Error> + Send + Sync + 'static,
) -> Vec<Result<T, String>> {
    let work = Arc::new(work);
    let (done, results) = channel();
    for (at, path) in disks.iter().cloned().enumerate() {
        let (work, done) = (Arc::clone(&work), done.clone());
        let call = move || {
            let result = work(&path).map_err(|error| error.to_string());
            // The receiver is gone after a timeout.
            let _ = done.send((at, result));
        };
        // Ignore a failed spawn; the other disks may still work.
        let _ = common_fs::shortage::try_thread(Some("sbd-disk"), call);
    }
    drop(done);

    let mut until = Instant::now() + WORK_MAX;
    let mut found: Vec<Result<T, String>> =
        disks.iter().map(|_| Err("the disk is not responding".to_owned())).collect();
    while let Ok((at, result)) =
        results.recv_timeout(until.saturating_duration_since(Instant::now()))
    {
        found[at] = result;
        if found.iter().filter(|result| result.is_ok()).count() >= enough {
            until = until.min(Instant::now() + time_for_rest);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn hung_disk_does_not_block_when_enough_succeed() {
        let (answer, never) = channel::<()>();
        let never = Mutex::new(never);
        let paths = ["hangs", "works"].map(PathBuf::from);
        let work = move |path: &Path| {
            if path.ends_with("hangs") {
                let _ = never.lock().map(|never| never.recv());
            }
            Ok(())
        };
        assert_eq!(
            on_enough(1, &paths, work),
            [Err("the disk is not responding".to_owned()), Ok(())]
        );
        drop(answer);
    }
}
