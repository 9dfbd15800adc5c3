//! Looks for an agent's program without blocking the runtime.
//!
//! An agent may be on a file system that hangs, and the main loop's timers and sockets need the runtime's threads.
//! So a lookup runs on a thread of its own, and ends for its caller when the operation is killed. A path occupies at
//! most one thread, however often its operations are repeated.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

type Turn = Arc<tokio::sync::Mutex<()>>;

/// The paths with a lookup in progress.
static TURNS: Mutex<BTreeMap<PathBuf, Turn>> = Mutex::new(BTreeMap::new());

/// Whether a file exists. After an error, `kill` must not be awaited again.
pub(crate) async fn exists(path: &Path, kill: &mut oneshot::Receiver<()>) -> io::Result<bool> {
    ask(path, Path::exists, kill).await
}

async fn ask(
    path: &Path,
    question: impl FnOnce(&Path) -> bool + Send + 'static,
    kill: &mut oneshot::Receiver<()>,
) -> io::Result<bool> {
    let answer = async {
        let turn = turn_of(path).lock_owned().await;
        let path = path.to_owned();
        let work = move || {
            let _turn = turn;
            question(&path)
        };
        tokio::task::spawn_blocking(work).await
    };

    tokio::select! {
        answer = answer => Ok(answer?),
        _ = kill => Err(io::Error::other(format!("the file system of {} has not responded", path.display()))),
    }
}

fn turn_of(path: &Path) -> Turn {
    let mut turns = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
    turns.retain(|_, turn| Arc::strong_count(turn) > 1);
    Arc::clone(turns.entry(path.to_owned()).or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::kill_on;

    /// The runtime has one thread, so a lookup that blocked it would never be killed.
    #[tokio::test]
    async fn a_hung_lookup_can_be_killed_and_holds_up_only_its_own_path() {
        let hung = Path::new("/hung");
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        let (begin, begun) = oneshot::channel();
        let hangs = move |_: &Path| begin.send(()).is_ok() && resumed.recv().is_ok();

        let (result, _) =
            kill_on(begun, |mut kill| async move { ask(hung, hangs, &mut kill).await }).await;
        assert_eq!(result.unwrap_err().to_string(), "the file system of /hung has not responded");
        assert!(turn_of(hung).try_lock().is_err(), "a further lookup would take another thread");

        let (_never, mut kill) = oneshot::channel();
        assert!(exists(Path::new("/"), &mut kill).await.unwrap());
        drop(resume);
        assert!(!exists(hung, &mut kill).await.unwrap());
    }
}
