//! The CIB on disk: durable, verified, with backups. A corrupt file is renamed and reported.
//!
//! Changes are appended to `cib.journal`; [`disk::Save`] determines when `cib.xml` is rewritten, by an atomic
//! rename. The digest file is replaced first and contains the digests of both the new and the previous file,
//! so a crash at any point leaves a file with a matching digest. The journal is truncated last, and
//! identifies the file that it extends.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cib_store::Loss;
use cib_store::disk::{self, Change, Recovered, ReplayResult, Save, Tail};
use cib_xml::{Doc, Style};
use common_fs::bounded;
use common_fs::durable::{self, Access, Staged};
use crm_runner::fs::if_exists;
use nix::fcntl::{FallocateFlags, fallocate};
use tracing::{error, info};

use crate::storage::directory::{Directory, Owner};

/// The changes since `cib.xml` was written.
const JOURNAL: &str = "cib.journal";

/// The size limit for the files. The ring could not send a larger CIB to another node.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The number of superseded CIBs that wait in memory while the disk is full.
const SUPERSEDED_MAX: usize = 16;

/// The number of backups.
const BACKUPS: u32 = 20;

/// Free space in bytes that a node needs in addition to the size of its CIB before it joins: the
/// cluster's CIB may have grown.
const ROOM_TO_GROW: usize = 1 << 20;

/// The space in bytes that is preallocated for the journal, so that about two thousand small
/// changes can still be stored when the disk is full.
const JOURNAL_RESERVE: libc::off_t = 1 << 20;

/// If the CIB changes several times within this period, only the state before the first change is
/// backed up. Otherwise a stream of changes would replace all older backups.
const BACKUP_PAUSE: Duration = Duration::from_secs(1);

/// The directory with `cib.xml`, its journal and its backups.
pub struct CibFiles {
    dir: PathBuf,
    state: Mutex<State>,
    /// Backups that are due before the next save. The list has its own lock, because the main loop
    /// adds to it, and must not wait for a write in progress.
    superseded: Mutex<Vec<Arc<Superseded>>>,
}

/// A local CIB that another node's has replaced. It is backed up before `cib.xml` is overwritten.
struct Superseded {
    doc: Doc,
    reason: String,
    /// Set if this CIB had acknowledged changes that its replacement lacks.
    loss: Option<Loss>,
}

#[derive(Default)]
struct State {
    /// When the last backup was made.
    backed_up: Option<Instant>,
    /// The digest of `cib.xml`.
    digest: Option<String>,
    /// The journal; open once this daemon has written `cib.xml`.
    journal: Option<(File, Tail)>,
}

/// The CIB that was found on disk.
pub struct Loaded {
    /// The CIB to start with.
    pub doc: Doc,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

impl CibFiles {
    /// Opens the files in `dir`, which is created if necessary.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn open(dir: &Path) -> io::Result<CibFiles> {
        durable::create_directories(dir, 0o777)?;
        Ok(CibFiles { dir: dir.to_owned(), state: Mutex::default(), superseded: Mutex::default() })
    }

    /// The directory with the files.
    pub fn directory(&self) -> &Path {
        &self.dir
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Reads the CIB: `cib.xml`, or else the newest intact backup, or else an empty CIB. Changes that a crash
    /// left in the journal are checkpointed into `cib.xml`. A CIB that may be older than the one that was
    /// stored is [marked](disk::mark_damaged).
    ///
    /// # Errors
    /// If a file exists but cannot be read, or a corrupt one cannot be renamed: starting with another CIB
    /// would lose it.
    pub fn load(&self) -> io::Result<Loaded> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let journal = read_if_exists(&self.path(JOURNAL))?.unwrap_or_default();
        let mut warnings = Vec::new();

        let path = self.path("cib.xml");
        match read_checked(&path, &journal) {
            Ok(Some(found)) => return self.finish_loading(&mut state, found, warnings),
            Ok(None) => {}
            Err(ReadError::Io(error)) => return Err(error),
            Err(ReadError::Damaged(reason)) => {
                let aside = self.unused_path("cib.xml.damaged");
                durable::rename(&path, &aside)?;
                let (path, aside) = (path.display(), aside.display());
                warnings.push(format!("{path} is damaged ({reason}); it was saved as {aside}"));
            }
        }

        for name in self.backups()? {
            if let Ok(Some(mut found)) = read_checked(&self.path(&name), &journal) {
                found.is_damaged = true;
                warnings.push(format!("starting with the backup {}", self.path(&name).display()));
                return self.finish_loading(&mut state, found, warnings);
            }
        }

        if !warnings.is_empty() {
            warnings.push(
                "no backup is readable: starting with an empty CIB until another node sends its copy"
                .to_owned(),
            );
        }
        if !journal.is_empty() {
            warnings.push(self.back_up_journal()?);
        }

        let mut doc = cib_store::empty_cib();
        if !warnings.is_empty() {
            disk::mark_damaged(&mut doc);
            self.replace(&mut state, &doc)?;
        }
        Ok(Loaded { doc, warnings })
    }

    /// Completes [`CibFiles::load`] for the CIB that was found: reports the problems of its journal,
    /// and checkpoints it.
    fn finish_loading(
        &self,
        state: &mut State,
        mut found: Recovered,
        mut warnings: Vec<String>,
    ) -> io::Result<Loaded> {
        let path = self.path(JOURNAL);
        let is_fully_replayed =
            matches!(found.journal, ReplayResult::Changes { unreadable: 0, .. });
        let has_content = fs::metadata(&path).is_ok_and(|journal| journal.len() > 0);
        let belongs_to_other_cib = found.journal == ReplayResult::Foreign;
        let has_lost_changes = found.is_damaged && has_content && !is_fully_replayed;

        if belongs_to_other_cib || has_lost_changes {
            warnings.push(self.back_up_journal()?);
        } else if let ReplayResult::Changes { unreadable, .. } = found.journal
            && unreadable > 0
        {
            warnings.push(format!(
                "skipping an incomplete change in the last {unreadable} bytes of {}: the node probably lost \
                 power during the write",
                path.display()
            ));
        }
        if found.is_damaged {
            disk::mark_damaged(&mut found.stored);
        }

        // A failure is not fatal: the next full write of the CIB includes these changes.
        if let Err(error) = self.checkpoint(state, &found) {
            warnings.push(format!(
                "cannot checkpoint the changes in {} to cib.xml yet: {error}",
                path.display()
            ));
        }
        Ok(Loaded { doc: found.cib(), warnings })
    }

    /// Checkpoints the recovered changes into `cib.xml`, and removes the journal.
    fn checkpoint(&self, state: &mut State, found: &Recovered) -> io::Result<()> {
        state.digest = Some(found.digest.clone());

        let has_changes = matches!(found.journal, ReplayResult::Changes { made: 1.., .. });
        if found.is_damaged || has_changes {
            self.replace(state, &found.stored)?;
        }

        state.journal = None;
        durable::remove(&self.path(JOURNAL))
    }

    /// Copies a journal that cannot be replayed to its end, and returns a warning. The original stays until
    /// `cib.xml` records the damage.
    fn back_up_journal(&self) -> io::Result<String> {
        let path = self.path(JOURNAL);
        let aside = self.unused_path("cib.journal.lost");
        Staged::write(&aside, File::open(&path)?, Access::PRIVATE)?.commit()?;
        Ok(format!(
            "{} contains changes that are unreadable or belong to another cib.xml; they were not applied, \
             and the file was saved as {}",
            path.display(),
            aside.display()
        ))
    }

    /// Durably stores a CIB, or changes to the last stored one: once this returns, they survive a power
    /// failure. Changes may only follow a full CIB that was stored here.
    ///
    /// # Errors
    /// If the disk is full or fails; the previously stored data remains intact.
    pub fn save(&self, save: &Save) -> io::Result<()> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        self.save_superseded()?;
        match save {
            Save::Whole(stored) => self.replace(&mut state, stored),
            Save::Changes(changes) => append(&mut state, changes),
        }
    }

    /// Checkpoints the journal into `cib.xml`, for programs that read it while no daemon runs, including
    /// Pacemaker.
    ///
    /// # Errors
    /// If the disk is full or fails. The next daemon then does the checkpoint.
    pub fn finish(&self) -> io::Result<()> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let journal = read_if_exists(&self.path(JOURNAL))?.unwrap_or_default();
        match read_checked(&self.path("cib.xml"), &journal) {
            Ok(Some(found)) if found.journal != ReplayResult::Foreign && !found.is_damaged => {
                self.checkpoint(&mut state, &found)?;
                self.write_for_pacemaker(&found.stored)
            }
            Err(ReadError::Io(error)) => Err(error),
            // The next daemon reports the corruption.
            Ok(_) | Err(ReadError::Damaged(_)) => Ok(()),
        }
    }

    /// Writes the files as Pacemaker expects them: with a single digest, and owned by its user.
    fn write_for_pacemaker(&self, stored: &Doc) -> io::Result<()> {
        const TEMPORARY: &str = "cib.xml.spare";
        let files = disk::to_bytes(stored);
        let owner = Owner::look_up();
        let directory = Directory::open(&self.dir)?;

        // `cib.last` has the number of the last backup. It is written again for its new owner.
        let mut contents = vec![("cib.xml", files.xml), ("cib.xml.sig", files.sig)];
        let last =
            bounded::read_to_string(self.path("cib.last"), FILE_BYTES_MAX).unwrap_or_default();
        if let Ok(number) = last.trim().parse::<u32>() {
            contents.push(("cib.last", number.to_string().into_bytes()));
        }

        for (name, bytes) in contents {
            let mut file = directory.create(TEMPORARY)?;
            file.write_all(&bytes)?;
            // This fails without root privileges, but Pacemaker would not run in such a setup.
            let _ = owner.give(&file);
            file.sync_all()?;
            directory.rename(TEMPORARY, name)?;
        }
        File::open(&self.dir)?.sync_all()
    }

    /// Replaces `cib.xml`, and empties the journal.
    fn replace(&self, state: &mut State, stored: &Doc) -> io::Result<()> {
        let files = disk::to_bytes(stored);
        let path = self.path("cib.xml");
        let new = Staged::write(&path, &files.xml[..], Access::PRIVATE)?;
        self.back_up(state, &path)?;

        let digests = disk::sign(&files, state.digest.as_deref());
        durable::replace(&self.path("cib.xml.sig"), digests, Access::PRIVATE)?;

        // The journal belongs to the old `cib.xml`. It is closed only now, so that it can still take
        // changes if one of the steps above has failed.
        state.journal = None;
        new.commit()?;

        let digest = String::from_utf8_lossy(&files.sig).into_owned();
        state.digest = Some(digest.clone());

        let journal = open_to_write(&self.path(JOURNAL))?;
        // Not every file system can reserve space.
        let _ = fallocate(&journal, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, JOURNAL_RESERVE);
        journal.sync_all()?;
        durable::sync_directory(&self.dir)?;
        state.journal = Some((journal, Tail::new(&digest)));
        Ok(())
    }

    /// Checks for disk space by writing and deleting a file somewhat larger than the CIB. A node that fails
    /// this could not store acknowledged changes, and should not join.
    ///
    /// # Errors
    /// If the disk is full or fails.
    pub fn try_to_write(&self, doc: &Doc) -> io::Result<()> {
        let path = self.path("cib.xml.spare");
        let mut bytes = disk::to_bytes(doc).xml;
        bytes.resize(bytes.len() + ROOM_TO_GROW, b' ');
        let written = write_synced(&path, &bytes);
        let removed = fs::remove_file(&path);
        written.and(removed)
    }

    /// Queues a backup of a superseded CIB, which the next [`CibFiles::save`] writes first.
    pub fn set_aside(&self, doc: Doc, reason: String, loss: Option<Loss>) {
        let mut waiting = self.superseded();
        if waiting.len() >= SUPERSEDED_MAX {
            return error!(
                "{reason}; the local CIB cannot be saved, because the disk is still full"
            );
        }
        waiting.push(Arc::new(Superseded { doc, reason, loss }));
    }

    fn superseded(&self) -> MutexGuard<'_, Vec<Arc<Superseded>>> {
        self.superseded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the queued backups. `cib.xml` is not overwritten until this has succeeded.
    fn save_superseded(&self) -> io::Result<()> {
        loop {
            let Some(first) = self.superseded().first().cloned() else { return Ok(()) };
            let Superseded { doc, reason, loss } = &*first;
            let path = match loss {
                Some(loss) => self.path(&loss.file_name()),
                None => self.unused_path("cib.xml.lost"),
            };
            durable::replace(&path, doc.root().to_xml(Style::Pretty), Access::PRIVATE)?;
            self.superseded().remove(0);

            let text = format!("{reason}; the local CIB was saved as {}", path.display());
            match loss {
                Some(_) => error!("{text}"),
                None => info!("{text}"),
            }
        }
    }

    /// The first of the paths `NAME-1`, `NAME-2`, … that does not exist.
    fn unused_path(&self, name: &str) -> PathBuf {
        let is_unused = |n: &u32| !self.path(&format!("{name}-{n}")).exists();
        let n = (1..).find(is_unused).unwrap_or(0);
        self.path(&format!("{name}-{n}"))
    }

    /// Backs up the current `cib.xml` and its digest as hard links, `cib-N.raw` and `cib-N.raw.sig`.
    /// The number N wraps around at [`BACKUPS`], and the last one is stored in `cib.last`.
    fn back_up(&self, state: &mut State, path: &Path) -> io::Result<()> {
        if state.backed_up.is_some_and(|at| at.elapsed() < BACKUP_PAUSE) {
            return Ok(());
        }
        let Ok(last) = if_exists(bounded::read_to_string(self.path("cib.last"), FILE_BYTES_MAX))
        else {
            return Ok(());
        };
        if !path.exists() {
            return Ok(());
        }

        let last: u32 = last.unwrap_or_default().trim().parse().unwrap_or(0);
        let next = last.wrapping_add(1) % BACKUPS;
        for (from, to) in [
            (path.to_owned(), self.path(&format!("cib-{next}.raw"))),
            (self.path("cib.xml.sig"), self.path(&format!("cib-{next}.raw.sig"))),
        ] {
            if_exists(fs::remove_file(&to))?;
            if_exists(fs::hard_link(&from, &to))?;
        }

        let mut counter = Directory::open(&self.dir)?.create("cib.last")?;
        counter.write_all(next.to_string().as_bytes())?;
        state.backed_up = Some(Instant::now());
        Ok(())
    }

    /// The names of the backups, newest first.
    fn backups(&self) -> io::Result<Vec<String>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with("cib-") && name.ends_with(".raw") {
                found.push((entry.metadata()?.modified()?, name));
            }
        }
        found.sort();
        Ok(found.into_iter().rev().map(|(_, name)| name).collect())
    }
}

enum ReadError {
    Io(io::Error),
    Damaged(String),
}

fn read_if_exists(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match if_exists(bounded::read(path, FILE_BYTES_MAX)) {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
            let remedy = "move its directory aside to get the CIB from the other nodes";
            Err(io::Error::new(error.kind(), format!("{}: {error}; {remedy}", path.display())))
        }
        result => result,
    }
}

/// Reads a CIB, verifies its digest, and replays the journal if it belongs to that CIB. Returns
/// `None` if the file does not exist.
fn read_checked(path: &Path, journal: &[u8]) -> Result<Option<Recovered>, ReadError> {
    let Some(xml) = read_if_exists(path).map_err(ReadError::Io)? else { return Ok(None) };

    let mut sig_path = path.as_os_str().to_owned();
    sig_path.push(".sig");
    let sigs = read_if_exists(Path::new(&sig_path)).map_err(ReadError::Io)?.unwrap_or_default();

    let found = disk::recover(&xml, &sigs, journal);
    found.map(Some).map_err(|error| ReadError::Damaged(error.to_string()))
}

/// Appends changes to the journal, and syncs it.
fn append(state: &mut State, changes: &[Change]) -> io::Result<()> {
    let Some((mut file, mut tail)) = state.journal.take() else {
        return Err(io::Error::other("cannot append to the journal before the CIB is written"));
    };
    file.write_all(&tail.append(changes))?;
    file.sync_data()?;
    // Keep the journal only on success: after a failure, its last line may be incomplete.
    state.journal = Some((file, tail));
    Ok(())
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = open_to_write(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Opens an empty, owner-only file with no other hard links. An existing file that meets these conditions is
/// reused: creating and deleting files costs more than writing them.
fn open_to_write(path: &Path) -> io::Result<File> {
    // Do not follow symlinks: the directory belongs to another user.
    let options = || -> OpenOptions {
        let mut options = File::options();
        options.write(true).mode(0o600).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
        options
    };

    match options().open(path) {
        Ok(file) => {
            let found = file.metadata()?;
            let is_own = found.uid() == nix::unistd::geteuid().as_raw();
            let is_private = is_own && found.mode() & 0o7777 == 0o600;
            if found.is_file() && found.nlink() == 1 && is_private {
                file.set_len(0)?;
                return Ok(file);
            }
            fs::remove_file(path)?;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        // The path is a symlink, or a FIFO without a reader.
        Err(error) if matches!(error.raw_os_error(), Some(libc::ELOOP | libc::ENXIO)) => {
            fs::remove_file(path)?;
        }
        Err(error) => return Err(error),
    }
    options().create_new(true).open(path)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::Arc;

    use membership_base::View;

    use super::*;

    fn cib(epoch: u32) -> Doc {
        let text = format!(
            "<cib admin_epoch=\"0\" epoch=\"{epoch}\" num_updates=\"0\" \
             validate-with=\"pacemaker-4.0\"><configuration><crm_config/><nodes/><resources/>\
             <constraints/></configuration><status/></cib>"
        );
        Doc::parse(&text).unwrap()
    }

    fn save(files: &CibFiles, doc: &Doc) -> io::Result<()> {
        files.save(&Save::Whole(Arc::new(doc.clone())))
    }

    #[test]
    fn an_endless_file_is_refused_by_name_and_kept() {
        for name in ["cib.xml", "cib.xml.sig", JOURNAL] {
            let directory = tempfile::tempdir().unwrap();
            let files = CibFiles::open(directory.path()).unwrap();
            save(&files, &cib(1)).unwrap();
            fs::remove_file(files.path(name)).unwrap();
            std::os::unix::fs::symlink("/dev/zero", files.path(name)).unwrap();

            let error = files.load().err().unwrap().to_string();

            assert!(
                error.contains(&format!("{name}: the input is larger than 256 MiB")),
                "{error}"
            );
            assert!(files.path(name).is_symlink());
        }
    }

    /// The writes of a single-member cluster: a full CIB followed by `count` changes.
    fn changes(count: u32) -> Vec<Save> {
        let node = membership_base::NodeId(1);
        let mut store = cib_store::Store::new(cib_store::Setup {
            local: node,
            uname: "node1".to_owned(),
            incarnation: membership_base::Incarnation(1),
            votes: [(node, 1)].into(),
            expected_votes: 1,
            doc: cib_store::empty_cib(),
            part_max: usize::MAX,
        });
        let members = vec![node];
        let view = View { id: 1, members, quorate: true, exclusive: true, ..View::default() };
        let mut inputs = VecDeque::from([cib_store::Input::View(view)]);
        inputs.extend((1..=count).map(|id| cib_store::Input::Request {
            id: id.into(),
            who: cib_store::Requester {
                user: "root".to_owned(),
                ..cib_store::Requester::default()
            },
            op: cib_store::Operation::BumpEpoch,
            force: false,
            now_seconds: 0,
        }));
        let mut written = Vec::new();
        while let Some(input) = inputs.pop_front() {
            store.handle(membership_base::Instant(0), input);
            while let Some(effect) = store.poll_effect() {
                match effect {
                    cib_store::Effect::Broadcast(message) => {
                        inputs.push_front(cib_store::Input::Delivered { sender: node, message });
                    }
                    cib_store::Effect::Persist { save, version } => {
                        written.push(save);
                        inputs.push_front(cib_store::Input::Persisted { version });
                    }
                    _ => {}
                }
            }
        }
        written
    }

    fn epoch(loaded: &Loaded) -> &str {
        loaded.doc.root().attr("epoch").unwrap()
    }

    #[test]
    fn write_check_leaves_existing_files_untouched() {
        let directory = tempfile::tempdir().unwrap();
        let files = CibFiles::open(directory.path()).unwrap();
        let doc = cib_store::empty_cib();
        save(&files, &doc).unwrap();
        let before = fs::read(directory.path().join("cib.xml")).unwrap();
        files.try_to_write(&doc).unwrap();
        assert_eq!(fs::read(directory.path().join("cib.xml")).unwrap(), before);
        assert!(!directory.path().join("cib.xml.spare").exists());
        fs::create_dir(directory.path().join("cib.xml.spare")).unwrap();
        assert!(files.try_to_write(&doc).is_err());
    }

    #[test]
    fn save_and_load_round_trip() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        assert_eq!(epoch(&files.load().unwrap()), "0");
        for n in 1..30 {
            save(&files, &cib(n)).unwrap();
            let loaded = files.load().unwrap();
            assert_eq!(epoch(&loaded), n.to_string());
            assert!(loaded.warnings.is_empty());
        }
    }

    #[test]
    fn changes_are_appended_and_survive_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        let written = changes(5);
        assert!(matches!(written[0], Save::Whole(_)) && written.len() == 6);
        for save in &written {
            files.save(save).unwrap();
        }
        let path = dir.path().join("cib.xml");
        let before = fs::read_to_string(&path).unwrap();
        assert!(before.contains("epoch=\"0\""), "it is behind: {before}");
        let mode = fs::metadata(dir.path().join(JOURNAL)).unwrap().mode();
        assert_eq!(mode & 0o777, 0o600);
        // Load without a clean shutdown of the writing daemon.
        let loaded = CibFiles::open(dir.path()).unwrap().load().unwrap();
        assert_eq!((epoch(&loaded), loaded.warnings.len()), ("5", 0));
        assert!(fs::read_to_string(&path).unwrap().contains("epoch=\"5\""));
        assert!(!dir.path().join(JOURNAL).exists());
    }

    #[test]
    fn a_daemon_that_exits_leaves_a_complete_cib_xml_and_no_journal() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        changes(3).iter().for_each(|save| files.save(save).unwrap());
        files.finish().unwrap();
        let read = |name: &str| fs::read(dir.path().join(name)).unwrap();
        let found = disk::recover(&read("cib.xml"), &read("cib.xml.sig"), &[]).unwrap();
        assert_eq!(found.stored.root().attr("epoch"), Some("3"));
        assert_eq!(read("cib.xml.sig"), found.digest.as_bytes(), "Pacemaker accepts no other one");
        assert!(!dir.path().join(JOURNAL).exists());
    }

    #[test]
    fn nothing_is_appended_before_the_whole_cib_was_written_or_after_a_failure() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        let written = changes(3);
        assert!(files.save(&written[1]).is_err());
        files.save(&written[0]).unwrap();
        files.save(&written[1]).unwrap();
        // Make journal writes fail.
        let full = File::options().write(true).open("/dev/full").unwrap();
        if let Some((journal, _)) = &mut files.state.lock().unwrap().journal {
            *journal = full;
        }
        assert!(files.save(&written[2]).is_err());
        assert!(files.save(&written[3]).is_err());
        assert_eq!(epoch(&files.load().unwrap()), "1");
    }

    #[test]
    fn a_journal_stays_until_its_changes_are_in_cib_xml() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        changes(2).iter().for_each(|save| files.save(save).unwrap());
        let obstacle = dir.path().join("cib-1.raw");
        let _ = fs::remove_file(&obstacle);
        fs::create_dir(&obstacle).unwrap();
        assert!(files.finish().is_err());
        let loaded = files.load().unwrap();
        assert_eq!(epoch(&loaded), "2");
        assert!(loaded.warnings[0].contains("cannot checkpoint"), "{:?}", loaded.warnings);
        fs::remove_dir(&obstacle).unwrap();
        let loaded = files.load().unwrap();
        assert_eq!((epoch(&loaded), loaded.warnings.len()), ("2", 0));
        assert!(!dir.path().join(JOURNAL).exists());
    }

    #[test]
    fn journal_of_another_cib_is_backed_up_and_reported() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        changes(2).iter().for_each(|save| files.save(save).unwrap());
        let journal = fs::read(dir.path().join(JOURNAL)).unwrap();
        // An operator replaces the file.
        fs::remove_file(dir.path().join("cib.xml.sig")).unwrap();
        fs::write(dir.path().join("cib.xml"), cib(9).root().to_xml(Style::Pretty)).unwrap();
        let loaded = CibFiles::open(dir.path()).unwrap().load().unwrap();
        assert_eq!(epoch(&loaded), "9");
        assert!(loaded.warnings[0].contains("cib.journal.lost-1"), "{:?}", loaded.warnings);
        assert_eq!(fs::read(dir.path().join("cib.journal.lost-1")).unwrap(), journal);
    }

    #[test]
    fn damage_is_remembered_over_restarts_and_a_torn_write_is_not_damage() {
        type Damage = fn(&mut Vec<u8>);
        let cases: [(&str, Damage, bool); 7] = [
            ("cib.xml", |bytes| bytes[20] ^= 1, true),
            ("cib.xml.sig", |bytes| bytes.fill(0), true),
            (JOURNAL, |bytes| bytes[3] ^= 1, true),
            (JOURNAL, |bytes| *bytes.iter_mut().nth_back(9).unwrap() ^= 1, true),
            (JOURNAL, |bytes| *bytes.last_mut().unwrap() ^= 1, true),
            (JOURNAL, |bytes| bytes.fill(0), true),
            (JOURNAL, |bytes| bytes.truncate(bytes.len() - 9), false),
        ];
        for (case, (name, damage, is_damage)) in cases.into_iter().enumerate() {
            let dir = tempfile::tempdir().unwrap();
            let files = CibFiles::open(dir.path()).unwrap();
            save(&files, &cib(0)).unwrap();
            changes(3).iter().for_each(|save| files.save(save).unwrap());
            let mut bytes = fs::read(files.path(name)).unwrap();
            damage(&mut bytes);
            fs::write(files.path(name), &bytes).unwrap();

            for _ in 0..2 {
                let loaded = CibFiles::open(dir.path()).unwrap().load().unwrap();
                let xml = loaded.doc.root().to_xml(Style::Compact);
                assert_eq!(xml.contains("Damaged"), is_damage, "case {case}: {xml}");
            }
            if name == JOURNAL && is_damage {
                assert_eq!(fs::read(files.path("cib.journal.lost-1")).unwrap(), bytes);
            }
        }
    }

    #[test]
    fn a_crash_between_the_two_renames_loses_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        save(&files, &cib(1)).unwrap();
        let old = fs::read(dir.path().join("cib.xml")).unwrap();
        save(&files, &cib(2)).unwrap();
        fs::write(dir.path().join("cib.xml"), old).unwrap();
        assert_eq!(epoch(&files.load().unwrap()), "1");
    }

    #[test]
    fn a_backup_is_never_written_to_and_a_stream_of_changes_leaves_one() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        let backups = |of: &CibFiles| of.backups().unwrap().len();
        for n in 1..10 {
            save(&files, &cib(n)).unwrap();
        }
        assert_eq!(backups(&files), 1);
        let first = fs::read_to_string(dir.path().join("cib-1.raw")).unwrap();
        assert!(first.contains("epoch=\"1\""), "{first}");
        let later = CibFiles::open(dir.path()).unwrap();
        (10..20).for_each(|n| save(&later, &cib(n)).unwrap());
        assert_eq!(backups(&later), 2);
        let second = fs::read_to_string(dir.path().join("cib-2.raw")).unwrap();
        assert!(second.contains("epoch=\"9\""), "{second}");
        assert_eq!(fs::read_to_string(dir.path().join("cib-1.raw")).unwrap(), first);
    }

    #[test]
    fn operator_supplied_file_does_not_become_readable_to_others() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cib.xml");
        fs::write(&path, cib(1).root().to_xml(Style::Pretty)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        for n in 2..6 {
            save(&files, &cib(n)).unwrap();
            let mode = fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "after change {n}");
        }
    }

    #[test]
    fn planted_symlinks_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (victim, directory) = (dir.path().join("victim"), dir.path().join("cib"));
        let files = CibFiles::open(&directory).unwrap();
        save(&files, &cib(1)).unwrap();
        let put_links = || {
            fs::write(&victim, "untouched").unwrap();
            let own = std::os::unix::fs::PermissionsExt::from_mode(0o600);
            fs::set_permissions(&victim, own).unwrap();
            for name in
                ["cib.xml.spare", "cib.xml.sig.spare", "cib.last", "cib.xml.lost-1", JOURNAL]
            {
                let _ = fs::remove_file(directory.join(name));
                std::os::unix::fs::symlink(&victim, directory.join(name)).unwrap();
            }
        };
        put_links();
        let later = CibFiles::open(&directory).unwrap();
        later.load().unwrap();
        save(&later, &cib(2)).unwrap();
        put_links();
        files.set_aside(cib(3), String::new(), None);
        files.save_superseded().unwrap();
        assert_eq!(fs::read_to_string(&victim).unwrap(), "untouched");
        assert_eq!(epoch(&files.load().unwrap()), "2");
    }

    #[test]
    fn corrupt_file_is_renamed_and_a_backup_is_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let files = CibFiles::open(dir.path()).unwrap();
        save(&files, &cib(1)).unwrap();
        save(&files, &cib(2)).unwrap();
        let path = dir.path().join("cib.xml");
        let damaged = fs::read_to_string(&path).unwrap().replace("epoch=\"2\"", "epoch=\"9\"");
        fs::write(&path, &damaged).unwrap();
        let loaded = files.load().unwrap();
        assert_eq!(epoch(&loaded), "1");
        assert!(loaded.warnings[0].contains("damaged"), "{:?}", loaded.warnings);
        let kept = fs::read_to_string(dir.path().join("cib.xml.damaged-1")).unwrap();
        assert_eq!(kept, damaged);
    }
}
