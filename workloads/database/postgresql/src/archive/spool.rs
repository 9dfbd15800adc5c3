//! The WAL files that await archiving: marked in `pg_wal`, or saved where no repair can remove them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use common_fs::durable::{self, Access, Staged};
use database_replication::Record;
use database_replication::archive::{Listing, timeline_of};
use nix::fcntl::{Flock, FlockArg};

use crate::config::Place;
use crate::directory::{Marker, space, system, write_file};
use crate::untrusted;
use crate::wal::Wal;

/// Saving must not take the space that the server needs to run.
const FREE_MIN: u64 = 128 << 20;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Spool {
    wal: PathBuf,
    /// Named after the system identifier, so that a later database never archives these files.
    pub(super) directory: PathBuf,
}

impl Spool {
    pub(super) fn of(place: &Place, system: &str) -> Spool {
        Spool {
            wal: place.data.join("pg_wal"),
            directory: place.home.join("unarchived").join(system),
        }
    }

    /// Keeps a repair from changing a file that a task is reading.
    pub(super) fn lock(&self) -> io::Result<Flock<File>> {
        durable::create_directories(&self.directory, 0o700)?;
        Flock::lock(File::open(&self.directory)?, FlockArg::LockExclusive)
            .map_err(|(_, errno)| errno.into())
    }

    fn mark(&self, name: &str, suffix: &str) -> PathBuf {
        self.wal.join(format!("archive_status/{name}{suffix}"))
    }

    fn marked(&self, suffix: &str) -> anyhow::Result<BTreeSet<String>> {
        names(&self.wal.join("archive_status"), suffix)
    }

    pub(super) fn list(&self) -> anyhow::Result<Listing> {
        // A task may move a file in either direction meanwhile. One that was missed would count as archived.
        let mut ready = self.marked(".ready")?;
        let saved = names(&self.directory, "")?;
        ready.extend(self.marked(".ready")?);

        Ok(Listing { ready, saved, done: self.marked(".done")?, present: names(&self.wal, "")? })
    }

    /// The value of `%p`. Like the server's, it may be relative to the data directory.
    pub(super) fn source(&self, name: &str) -> PathBuf {
        let saved = self.directory.join(name);
        if saved.exists() { saved } else { Path::new("pg_wal").join(name) }
    }

    pub(super) fn save(&self, name: &str) -> anyhow::Result<()> {
        let original = self.wal.join(name);
        // A crash can leave the mark of a file that was archived and recycled.
        if original.try_exists()? {
            if space(&self.directory).is_some_and(|(free, _)| free < FREE_MIN) {
                bail!(
                    "{} has no room for unarchived WAL: free some space",
                    self.directory.display()
                );
            }
            copy(&original, &self.directory.join(name))?;
        }
        self.mark_done(name)
    }

    pub(super) fn save_skipped(&self, name: &str) -> anyhow::Result<()> {
        let timeline = timeline_of(name).context("this is no history file")?;
        let wal = Wal::list(self.wal.parent().context("pg_wal is in a directory")?, 1)?;
        if wal.history(timeline).fork().is_some() {
            return self.save(name);
        }
        write_file(&self.directory.join(name), &wal.history_of_unused(timeline)?)?;
        self.mark_done(name)
    }

    pub(super) fn hand_over(&self, name: &str) -> anyhow::Result<()> {
        let saved = self.directory.join(name);

        // Without this mark, no checkpoint recycles the file.
        durable::remove(&self.mark(name, ".done"))?;
        copy(&saved, &self.wal.join(name))?;
        durable::replace(&self.mark(name, ".ready"), "", Access::PRIVATE)?;
        Ok(durable::remove(&saved)?)
    }

    pub(super) fn discard(&self, name: &str) -> anyhow::Result<()> {
        self.mark_done(name)?;
        Ok(durable::remove(&self.directory.join(name))?)
    }

    /// Marks files that have no mark as archived.
    pub(super) fn withhold<'a>(
        &self,
        names: impl Iterator<Item = &'a String>,
    ) -> anyhow::Result<()> {
        for name in names {
            durable::replace(&self.mark(name, ".done"), "", Access::PRIVATE)?;
        }
        Ok(())
    }

    fn mark_done(&self, name: &str) -> anyhow::Result<()> {
        let ready = self.mark(name, ".ready");
        match durable::rename(&ready, &self.mark(name, ".done")) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.with_context(|| format!("cannot rename {}", ready.display())),
        }
    }
}

/// Saves the pending WAL. A rewind or a new copy must not begin unless this succeeds.
pub(crate) fn save_pending(place: &Place) -> anyhow::Result<()> {
    let Some(system) = system(&place.data) else { return Ok(()) };
    let marker = Marker::read(place)?;
    // An interrupted repair has saved it already, and other data is only moved aside.
    if marker.is_unusable || marker.system.as_ref().is_some_and(|own| *own != system) {
        return Ok(());
    }

    // A timeline from a promotion by hand must not enter the archive: the cluster may use the same number.
    let record = marker.record.as_ref().and_then(|text| text.parse::<Record>().ok());
    let latest = record.map_or(u32::MAX, |record| record.timeline);

    let spool = Spool::of(place, &system);
    let _lock = spool.lock()?;
    for name in spool.marked(".ready")? {
        if !marker.is_tainted || timeline_of(&name) <= Some(latest) {
            spool.save(&name)?;
        }
    }
    Ok(())
}

/// Clears the marks that a rewind has copied from the primary, which archives those files itself.
pub(crate) fn forget_copied_marks(place: &Place) -> anyhow::Result<()> {
    let spool = Spool::of(place, &system(&place.data).unwrap_or_default());
    for name in spool.marked(".ready")? {
        spool.mark_done(&name)?;
    }
    Ok(())
}

/// Marks the files that are not pending as archived. The server would otherwise archive them when it recycles them.
pub(crate) fn keep_out_of_archive(place: &Place) -> anyhow::Result<()> {
    let spool = Spool::of(place, &system(&place.data).unwrap_or_default());
    let Listing { present, ready, done, .. } = spool.list()?;
    spool.withhold(present.difference(&(&ready | &done)))
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    untrusted::open(from)
        .and_then(|file| Staged::write(to, file, Access::PRIVATE)?.commit())
        .with_context(|| {
            format!("cannot copy the unarchived {} to {}", from.display(), to.display())
        })
}

/// The names of WAL files that appear in a directory with this suffix. They are safe in a shell command.
fn names(directory: &Path, suffix: &str) -> anyhow::Result<BTreeSet<String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries.with_context(|| format!("cannot list {}", directory.display()))?,
    };

    let mut names = BTreeSet::new();
    for entry in entries {
        let file_name = entry?.file_name();
        let Some(name) = file_name.to_str().and_then(|name| name.strip_suffix(suffix)) else {
            continue;
        };
        if timeline_of(name).is_some()
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '.')
        {
            names.insert(name.to_owned());
        }
    }
    Ok(names)
}
