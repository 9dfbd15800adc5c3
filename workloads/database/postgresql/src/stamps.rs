//! Notices that files have changed, without reading them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The device, inode and length of a file, and the time of its last change, which includes its permissions.
type Stamp = (u64, u64, u64, i64, i64);

/// The state of some files or directories. A missing one has no stamp.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamps(Vec<Option<Stamp>>);

impl Stamps {
    pub(super) fn of(paths: &[PathBuf]) -> Stamps {
        let stamp = |path| {
            let found = fs::metadata(path).ok()?;
            Some((found.dev(), found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
        };
        Stamps(paths.iter().map(stamp).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_appears_grows_or_vanishes_is_noticed() {
        let directory = tempfile::tempdir().unwrap();
        let paths = [directory.path().join("file")];
        let missing = Stamps::of(&paths);

        fs::write(&paths[0], "a").unwrap();
        let written = Stamps::of(&paths);
        assert!(written != missing && written == Stamps::of(&paths));

        fs::write(&paths[0], "ab").unwrap();
        assert_ne!(Stamps::of(&paths), written);
        fs::remove_file(&paths[0]).unwrap();
        assert_eq!(Stamps::of(&paths), missing);
    }
}
