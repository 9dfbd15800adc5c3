//! Tells from their metadata that files are unchanged, which is much cheaper than reading them.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// A file system's times are this coarse at worst, so a younger file could change again without a new time.
const GRANULARITY_S: i64 = 2;

/// The inode and the time of its last change; `None` for a file that does not exist.
type Stamp = Option<(u64, i64, i64)>;

pub(super) struct Stamps {
    follows_links: bool,
    all: Vec<(PathBuf, Stamp)>,
    has_young_file: bool,
}

impl Stamps {
    pub(super) fn new(follows_links: bool) -> Stamps {
        Stamps { follows_links, all: Vec::new(), has_young_file: false }
    }

    /// Call before a file or directory is read. Returns its metadata.
    pub(super) fn note(&mut self, path: &Path) -> io::Result<Metadata> {
        let metadata = self.metadata(path);
        let stamp = stamp_of(&metadata);

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_s = now.as_secs().cast_signed();
        self.has_young_file |=
            stamp.is_some_and(|(_, changed_s, _)| (now_s - changed_s).abs() <= GRANULARITY_S);
        self.all.push((path.to_owned(), stamp));
        metadata
    }

    pub(super) fn are_current(&self) -> bool {
        !self.has_young_file
            && self.all.iter().all(|(path, stamp)| stamp_of(&self.metadata(path)) == *stamp)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        if self.follows_links { path.metadata() } else { path.symlink_metadata() }
    }
}

fn stamp_of(metadata: &io::Result<Metadata>) -> Stamp {
    metadata.as_ref().ok().map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
}
