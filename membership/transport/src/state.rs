//! Persistent state: the reserved ring number, the incarnation and the last effective configuration.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use common_fs::durable::{self, Access};
use membership_base::Incarnation;

/// Upper bound that no real cluster reaches.
const RING_SEQ_MAX: u64 = 1 << 61;
const GENERATION_MAX: u64 = 1 << 61;
/// Generation bonus for an edited file; exceeds any difference between nodes stopped one after another.
const EDITED: u64 = 1 << 50;

/// The file's content: four numbers, and a 1 while `is_edited` holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) ring_seq: u64,
    pub(crate) incarnation: Incarnation,
    /// The generation of the configuration.
    pub(crate) generation: u64,
    /// The configuration's id; 0 if none was recorded.
    pub(crate) configuration: u64,
    /// The file was edited while the daemon was stopped, and no quorate partition has used it since.
    pub(crate) is_edited: bool,
}

impl Saved {
    /// Records the configuration at startup. A file edited since the last run takes precedence over unedited
    /// ones, unless their nodes are quorate.
    pub(crate) fn start_with(self, configuration: u64) -> Saved {
        let changed = self.configuration != 0 && self.configuration != configuration;
        let generation = self.generation + if changed { EDITED } else { 0 };
        Saved { generation, configuration, is_edited: self.is_edited || changed, ..self }
    }

    /// Records that `generation` is effective in a quorate partition. A differing local configuration must
    /// rank lower, because this node may not get the new file before the next view, in which it counts as
    /// previously quorate.
    pub(crate) fn confirm(self, generation: u64, is_effective: bool) -> Saved {
        if is_effective {
            return Saved { generation, is_edited: false, ..self };
        }
        Saved { generation: self.generation.min(generation.saturating_sub(1)), ..self }
    }
}

/// The file has one line of numbers. A larger one is damaged.
const BYTES_MAX: u64 = 4096;

fn path_of(dir: &Path) -> PathBuf {
    dir.join("ring-state")
}

/// Reads the saved values; a file that is missing or damaged counts as zero, and so does an
/// implausible number.
pub(crate) fn load(dir: &Path) -> Saved {
    let text = common_fs::bounded::read_to_string(path_of(dir), BYTES_MAX).unwrap_or_default();
    let mut words = text.split_whitespace().map(str::parse);
    let mut next = || words.next().and_then(Result::ok).unwrap_or(0);
    let (ring_seq, incarnation) = (next(), next());
    let (generation, configuration) = (next(), next());
    if ring_seq > RING_SEQ_MAX || incarnation > Incarnation::MAX.0 {
        tracing::error!(
            file = %path_of(dir).display(),
            ring_seq,
            incarnation,
            "ignoring an implausibly high number in this file; if the ring is not encrypted, a forged \
             packet may have caused it"
        );
    }
    let within = |value, max| if value > max { 0 } else { value };
    Saved {
        ring_seq: within(ring_seq, RING_SEQ_MAX),
        incarnation: Incarnation(within(incarnation, Incarnation::MAX.0)),
        generation: within(generation, GENERATION_MAX),
        configuration,
        is_edited: next() == 1,
    }
}

/// Writes durably by atomically replacing the file.
pub(crate) fn save(dir: &Path, saved: Saved) -> io::Result<()> {
    let Saved { ring_seq, incarnation, generation, configuration, is_edited } = saved;
    let edited = if is_edited { " 1" } else { "" };
    let text = format!("{ring_seq} {incarnation} {generation} {configuration}{edited}\n");

    durable::create_directories(dir, 0o777)?;
    match durable::replace(&path_of(dir), &text, Access::PRIVATE) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
            ) =>
        {
            overwrite(&path_of(dir), &text).map_err(|_| error)
        }
        result => result,
    }
}

/// Needs no new block. The line fits into one sector, which a disk writes whole.
fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    const SECTOR: usize = 512;
    let mut file = File::options().write(true).custom_flags(libc::O_NOFOLLOW).open(path)?;
    file.write_all(format!("{text:SECTOR$}").as_bytes())?;
    file.sync_all()
}

/// The incarnation that was begun last with this state directory.
pub fn last_incarnation(dir: &Path) -> Incarnation {
    load(dir).incarnation
}

/// Begins a new incarnation of this node; it is on disk before it is used anywhere.
pub(crate) fn begin_incarnation(dir: &Path) -> io::Result<Incarnation> {
    let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let saved = load(dir);
    let incarnation = saved.incarnation.next(clock);
    save(dir, Saved { incarnation, ..saved })?;
    Ok(incarnation)
}

/// Writes on a separate thread, because a disk may take seconds. Only the latest values are queued.
pub(crate) struct Writer {
    /// `None` once the thread has taken the values.
    latest: Arc<Mutex<Option<Saved>>>,
    bell: Sender<()>,
}

impl Writer {
    pub(crate) fn start(dir: PathBuf) -> io::Result<Writer> {
        let (bell, rings) = channel();
        let latest = Arc::new(Mutex::new(None));
        let next = Arc::clone(&latest);
        thread::Builder::new().name("ring-state".to_owned()).spawn(move || {
            while rings.recv().is_ok() {
                let saved = next.lock().unwrap_or_else(PoisonError::into_inner).take();
                let Some(saved) = saved else { continue };
                if let Err(error) = save(&dir, saved) {
                    tracing::warn!(%error, dir = %dir.display(), "cannot save the ring sequence number");
                }
            }
        })?;
        Ok(Writer { latest, bell })
    }

    pub(crate) fn save(&self, saved: Saved) {
        let unseen = self.latest.lock().unwrap_or_else(PoisonError::into_inner).replace(saved);
        if unseen.is_none() {
            // Fails only if the thread has exited.
            let _ = self.bell.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_persists_and_incarnation_increases() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("deep");
        assert_eq!(load(&inner), Saved::default());
        let first = begin_incarnation(&inner).unwrap();
        assert!(first > Incarnation(1_000_000_000_000_000), "{first}: microseconds");
        assert_eq!(load(&inner).incarnation, first);
        let incarnation = Incarnation(Incarnation::MAX.0 - 1);
        let far =
            Saved { ring_seq: 7, incarnation, generation: 3, configuration: 5, is_edited: true };
        save(&inner, far).unwrap();
        assert_eq!(begin_incarnation(&inner).unwrap(), Incarnation(Incarnation::MAX.0));
        let saved = load(&inner);
        assert_eq!(saved.ring_seq, 7);
        assert_eq!([5, 6].map(|file| saved.start_with(file).generation), [3, 3 + EDITED]);
        assert_eq!(Saved::default().start_with(6).generation, 0);
        std::fs::write(path_of(&inner), "rubbish").unwrap();
        assert_eq!(load(&inner), Saved::default());
    }

    #[test]
    fn old_configuration_ranks_below_effective_one() {
        let returned = Saved { generation: 100, configuration: 1, ..Saved::default() };
        assert_eq!(returned.confirm(300, true).generation, 300);
        assert_eq!(returned.confirm(300, false).generation, 100);
        // The file was edited while the node was down.
        assert_eq!(returned.start_with(2).confirm(300, false).generation, 299);
    }
}
