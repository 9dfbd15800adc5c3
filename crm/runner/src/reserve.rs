//! Preallocated files, for records that must be written although their file system is full.
//!
//! A file is overwritten and renamed. If it were deleted to make room, another process could take the space.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crm_node::RESERVED_RECORDS;

const FILE_SIZE: usize = 8192;

pub(crate) struct Reserve {
    directory: PathBuf,
    /// The files are numbered from 0, and this many are allocated.
    ready: AtomicUsize,
}

impl Reserve {
    pub(crate) fn new(directory: PathBuf) -> Reserve {
        let reserve = Reserve { directory, ready: AtomicUsize::new(0) };
        reserve.refill();
        reserve
    }

    /// Allocates the missing files, as far as there is room.
    pub(crate) fn refill(&self) {
        for number in self.ready.load(Relaxed)..RESERVED_RECORDS {
            if self.overwrite(number, &[0; FILE_SIZE]).is_err() {
                return;
            }
            self.ready.store(number + 1, Relaxed);
        }
    }

    /// Atomically replaces `path`, which must be on the same file system.
    pub(crate) fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        let last = self.ready.load(Relaxed).checked_sub(1).ok_or(io::ErrorKind::StorageFull)?;
        let file = self.overwrite(last, contents)?;
        self.ready.store(last, Relaxed);
        common_fs::volatile::rename(file, path)
    }

    fn overwrite(&self, number: usize, contents: &[u8]) -> io::Result<PathBuf> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let path = self.directory.join(number.to_string());
        let mut options = File::options();
        let mut file = options.write(true).create(true).truncate(false).mode(0o600).open(&path)?;
        file.write_all(contents)?;
        file.set_len(contents.len() as u64)?;
        Ok(path)
    }
}
