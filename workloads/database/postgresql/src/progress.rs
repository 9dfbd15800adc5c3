//! Persists a member's [`Progress`] on a thread, so that no failover waits for an fsync.
//!
//! One copy is in the database's directory, and one beside the node's CIB. The second one outlasts a revert of the
//! database's volume.

use std::fs::File;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use common_fs::shortage;
use database_replication::Progress;
use serde::{Deserialize, Serialize};

use super::activity::Sample;
use super::checksummed;
use super::directory::write_file;
use super::journal::Journal;

const FILE: &str = "progress.json";
/// The name of the writing thread.
const THREAD: &str = "progress";
/// The minimum time between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(50);
/// The same for new positions beside the CIB, whose own writes should not queue behind them.
const NODE_WRITE_PAUSE: Duration = Duration::from_secs(1);
/// How long a stop waits for the last writes. The disk of the CIB may hang, and no standby is promoted before the stop has
/// ended. Files that miss these writes are no older than after a power cut.
const FINISH_TIME: Duration = Duration::from_secs(2);

/// The content of either file.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Saved {
    /// Increases with each change, so it tells which copy is newer. Release 0.2.0 neither reads nor writes it.
    #[serde(default)]
    counter: u64,
    #[serde(flatten)]
    progress: Progress,
}

/// One of the two files.
struct Replica {
    path: PathBuf,
    /// For messages.
    name: String,
    written: Saved,
    has_failed: bool,
}

impl Replica {
    fn new(directory: &Path, name: String) -> Replica {
        Replica { path: directory.join(FILE), name, written: Saved::default(), has_failed: false }
    }

    /// A damaged file counts as missing, because the other members also remember this one's position.
    fn read(&mut self, journal: &Journal) -> anyhow::Result<()> {
        let text = match crate::untrusted::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            read => read.with_context(|| format!("cannot read {}", self.name))?,
        };

        match checksummed::decode(&text).and_then(|value| serde_json::from_value(value).ok()) {
            Some(saved) => self.written = saved,
            None => journal.note(&format!("{} is damaged, and is written anew", self.name)),
        }
        Ok(())
    }

    fn lacks(&self, saved: &Saved) -> bool {
        self.written.counter != saved.counter || self.written.progress != saved.progress
    }

    fn write(&mut self, saved: &Saved, journal: &Journal) {
        let text = checksummed::encode(saved).map_err(anyhow::Error::from);
        let result = text.and_then(|text| write_file(&self.path, &text));
        match &result {
            Ok(()) => self.written = saved.clone(),
            Err(_) if self.has_failed => {}
            Err(error) => {
                journal.note(&format!("cannot write {}: {}", self.name, error.root_cause()))
            }
        }
        self.has_failed = result.is_err();
    }
}

/// The copy beside the CIB.
struct NodeReplica {
    replica: Replica,
    tried_at: Option<Instant>,
    /// The path of the replica leads through this descriptor.
    _directory: File,
}

impl NodeReplica {
    fn open(directory: File, journal: &Journal) -> NodeReplica {
        let path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let mut replica = Replica::new(&path, format!("the copy of {FILE} beside the CIB"));
        if let Err(error) = replica.read(journal) {
            journal.note(&format!("{error:#}"));
        }
        NodeReplica { replica, tried_at: None, _directory: directory }
    }

    fn is_due(&self, progress: &Progress, now: Instant) -> bool {
        let Replica { written, has_failed, .. } = &self.replica;
        let is_urgent = !has_failed && !progress.only_advances(&written.progress);
        is_urgent || self.tried_at.is_none_or(|at| now >= at + NODE_WRITE_PAUSE)
    }
}

pub(super) struct ProgressFiles {
    latest: Saved,
    in_volume: Replica,
    on_node: Option<NodeReplica>,
    journal: Journal,
}

impl ProgressFiles {
    /// Reads both copies. The instance also runs without a `node_directory`, and then detects less.
    pub(super) fn open(
        home: &Path,
        node_directory: anyhow::Result<File>,
        journal: Journal,
    ) -> anyhow::Result<ProgressFiles> {
        let mut in_volume = Replica::new(home, home.join(FILE).display().to_string());
        in_volume.read(&journal)?;
        let mut latest = in_volume.written.clone();

        let on_node = match node_directory {
            Ok(directory) => Some(NodeReplica::open(directory, &journal)),
            Err(error) => {
                journal.note(&format!("a revert of this node's data may go unnoticed: {error:#}"));
                None
            }
        };
        if let Some(NodeReplica { replica, .. }) = &on_node
            && replica.written.counter > latest.counter
        {
            journal.note(&format!("{} is older than {}", in_volume.name, replica.name));
            latest = replica.written.clone();
        }
        Ok(ProgressFiles { latest, in_volume, on_node, journal })
    }

    pub(super) fn latest(&self) -> &Progress {
        &self.latest.progress
    }

    /// Writes the copies that are outdated and due. Returns whether there was one.
    fn save(&mut self, progress: Progress, now: Instant) -> bool {
        if progress != self.latest.progress {
            self.latest = Saved { counter: self.latest.counter.saturating_add(1), progress };
        }

        let mut has_written = false;
        if self.in_volume.lacks(&self.latest) {
            self.in_volume.write(&self.latest, &self.journal);
            has_written = true;
        }
        if let Some(on_node) = &mut self.on_node
            && on_node.replica.lacks(&self.latest)
            && on_node.is_due(&self.latest.progress, now)
        {
            on_node.tried_at = Some(now);
            on_node.replica.write(&self.latest, &self.journal);
            has_written = true;
        }
        has_written
    }

    /// Writes what [`ProgressFiles::save`] has postponed.
    fn close(mut self) {
        if let Some(on_node) = &mut self.on_node
            && on_node.replica.lacks(&self.latest)
        {
            on_node.replica.write(&self.latest, &self.journal);
        }
    }
}

/// Whether a supervisor has exited, apart from its writing thread, which hangs on a disk. That thread ends with its system
/// call, and never touches the data, so the instance counts as stopped.
pub(super) fn is_all_that_remains(supervisor: i32) -> bool {
    let name = |thread| common_fs::processes::read_text(supervisor, &format!("task/{thread}/comm"));
    let is_writer = |thread| name(thread).is_ok_and(|name| name.trim_end() == THREAD);

    let threads = Sample::of_threads(supervisor);
    !threads.is_empty()
        && threads.iter().all(|(thread, sample)| sample.has_exited() || is_writer(*thread))
}

pub(super) struct ProgressWriter {
    latest: Arc<Mutex<Progress>>,
    wake: SyncSender<()>,
    /// Is disconnected when the thread has ended.
    ended: Receiver<()>,
}

impl ProgressWriter {
    pub(super) fn start(mut files: ProgressFiles) -> std::io::Result<Self> {
        let latest = Arc::new(Mutex::new(files.latest().clone()));
        let shared = Arc::clone(&latest);
        let (wake, woken) = sync_channel(1);
        let (running, ended) = sync_channel(0);

        shortage::try_thread(Some(THREAD), move || {
            for () in woken {
                let progress = shared.lock().unwrap_or_else(PoisonError::into_inner).clone();
                if files.save(progress, Instant::now()) {
                    std::thread::sleep(WRITE_PAUSE);
                }
            }
            files.close();
            drop(running);
        })?;
        Ok(ProgressWriter { latest, wake, ended })
    }

    /// Never blocks. A write that has failed or was postponed is retried by the next call.
    pub(super) fn update(&self, progress: &Progress) {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone_from(progress);
        // If the queue is full, the thread has yet to read the value.
        let _ = self.wake.try_send(());
    }

    /// Waits for the last write, for at most [`FINISH_TIME`].
    pub(super) fn finish(self) {
        drop(self.wake);
        let _ = self.ended.recv_timeout(FINISH_TIME);
    }
}

#[cfg(test)]
mod tests {
    use database_replication::Position;
    use tempfile::TempDir;

    use super::*;
    use crate::config::Place;

    struct Disks {
        volume: TempDir,
        node: TempDir,
    }

    impl Disks {
        fn new() -> Disks {
            Disks { volume: TempDir::new().unwrap(), node: TempDir::new().unwrap() }
        }

        fn open(&self) -> ProgressFiles {
            let home = self.volume.path().to_owned();
            let user = crate::account::look_up("nobody").unwrap().unwrap();
            let place = Place { id: "db".to_owned(), user, data: home.join("data"), home };
            let node_directory = Ok(File::open(self.node.path()).unwrap());
            ProgressFiles::open(&place.home, node_directory, Journal::of(&place)).unwrap()
        }
    }

    fn at(offset: u64) -> Progress {
        Progress { reached: Position { timeline: 2, offset }, ..Progress::default() }
    }

    /// Reads a file as release 0.2.0 does.
    fn content(directory: &TempDir) -> Progress {
        let text = std::fs::read(directory.path().join(FILE)).unwrap();
        serde_json::from_value(checksummed::decode(&text).unwrap()).unwrap()
    }

    #[test]
    fn the_newer_copy_wins_whichever_is_reverted_or_damaged() {
        let disks = Disks::new();
        // The snapshot is from release 0.2.0, and a rewind has since lowered the position.
        let snapshot = checksummed::encode(&at(900)).unwrap();
        write_file(&disks.volume.path().join(FILE), &snapshot).unwrap();
        let mut files = disks.open();
        assert_eq!(files.latest(), &at(900));
        files.save(at(200), Instant::now());

        for directory in [&disks.volume, &disks.node] {
            for text in [snapshot.as_str(), "{"] {
                write_file(&directory.path().join(FILE), text).unwrap();
                let mut files = disks.open();
                assert_eq!(files.latest(), &at(200));

                files.save(at(200), Instant::now());
                assert_eq!(content(directory), at(200));
            }
        }
    }

    #[test]
    fn only_higher_offsets_are_postponed_beside_the_cib() {
        let disks = Disks::new();
        let mut files = disks.open();
        let began = Instant::now();
        files.save(at(100), began);
        files.save(at(200), began);
        assert_eq!((content(&disks.volume), content(&disks.node)), (at(200), at(100)));

        let later = began + NODE_WRITE_PAUSE;
        for progress in [at(200), Progress { has_lost_log: true, ..at(200) }, at(200), at(50)] {
            files.save(progress.clone(), later);
            assert_eq!(content(&disks.node), progress);
        }

        files.save(at(300), later);
        files.close();
        assert_eq!(content(&disks.node), at(300));
    }

    #[test]
    #[ignore = "needs root"]
    fn the_user_writes_through_the_descriptor_below_a_private_directory() {
        let private = TempDir::new().unwrap();
        let closed = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        std::fs::set_permissions(private.path(), closed).unwrap();
        let disks = Disks { node: TempDir::new_in(private.path()).unwrap(), ..Disks::new() };
        let user = crate::account::look_up("nobody").unwrap().unwrap();
        nix::unistd::chown(disks.node.path(), Some(user.uid), None).unwrap();

        let mut files = disks.open();
        crate::untrusted::as_user(&user, || files.save(at(100), Instant::now())).unwrap();
        assert_eq!(content(&disks.node), at(100));
    }
}
