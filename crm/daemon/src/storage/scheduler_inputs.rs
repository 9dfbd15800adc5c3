//! Scheduler inputs on disk, under the names that other programs expect: `pe-input-N.bz2`, `pe-warn-N.bz2`
//! after a warning (about fencing, for instance), and `pe-error-N.bz2` after an error. Each series counts
//! from 0 to the maximum set by its cluster option, then wraps; `SERIES.last` contains the next number. An
//! input that is identical to the previous one is not written again: its plan refers to the same file.
//!
//! The files contain the complete CIB, so only root and the cluster user may read them.

mod packer;

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use cib_store::Version;
use cib_xml::{Doc, Style};

pub(crate) use self::packer::Packer;
use crate::storage::directory::{Directory, Owner};

/// The series that an input belongs to, depending on its plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Series {
    Error,
    Warn,
    Input,
}

impl Series {
    const ALL: [Series; 3] = [Series::Error, Series::Warn, Series::Input];

    fn name(self) -> &'static str {
        match self {
            Series::Error => "pe-error",
            Series::Warn => "pe-warn",
            Series::Input => "pe-input",
        }
    }

    /// The cluster option with the number of files to keep.
    pub(crate) fn option(self) -> &'static str {
        match self {
            Series::Error => "pe-error-series-max",
            Series::Warn => "pe-warn-series-max",
            Series::Input => "pe-input-series-max",
        }
    }

    /// The default of that option.
    pub(crate) fn default_max(self) -> i64 {
        match self {
            Series::Error => -1,
            Series::Warn => 5000,
            Series::Input => 4000,
        }
    }
}

/// Allocates file numbers. Accesses the disk only during construction.
pub(crate) struct Numbers {
    dir: PathBuf,
    /// The next number of each series.
    next: [u64; 3],
    last: Option<(Version, PathBuf)>,
}

/// An input to be written.
pub(crate) struct New {
    pub(crate) path: PathBuf,
    /// The `.last` file of the series, and the number to write to it.
    last: (PathBuf, u64),
    /// For [`Numbers::take_back`].
    series: Series,
    before: (u64, Option<(Version, PathBuf)>),
}

impl Numbers {
    pub(crate) fn read(dir: &Path) -> Numbers {
        let next = Series::ALL.map(|series| {
            let text = fs::read_to_string(last_file(dir, series)).unwrap_or_default();
            text.trim().parse().unwrap_or(0)
        });
        Numbers { dir: dir.to_owned(), next, last: None }
    }

    /// The file of a plan's input, and whether it has to be written; `None` if the series is not
    /// kept.
    pub(crate) fn file(
        &mut self,
        version: Version,
        series: Series,
        max: i64,
    ) -> Option<(PathBuf, Option<New>)> {
        if max == 0 {
            self.last = None;
            return None;
        }
        if let Some((of, path)) = &self.last
            && *of == version
        {
            return Some((path.clone(), None));
        }
        let limit = u64::try_from(max).unwrap_or(u64::MAX);
        let next = &mut self.next[series as usize];
        let next_before = *next;
        let number = if *next < limit { *next } else { 0 };
        *next = if number + 1 < limit { number + 1 } else { 0 };
        let path = self.dir.join(format!("{}-{number}.bz2", series.name()));
        let last = (last_file(&self.dir, series), *next);
        let before = (next_before, self.last.replace((version, path.clone())));
        Some((path.clone(), Some(New { path, last, series, before })))
    }

    /// Releases the number of the latest input, which was not written.
    pub(crate) fn take_back(&mut self, new: New) {
        (self.next[new.series as usize], self.last) = new.before;
    }
}

fn last_file(dir: &Path, series: Series) -> PathBuf {
    dir.join(format!("{}.last", series.name()))
}

/// Writes an input as it was at `now_s` seconds since the epoch.
pub(crate) fn write(
    new: &New,
    cib: &Doc,
    now_s: i64,
    owner: &Owner,
    packer: &mut Packer,
) -> io::Result<()> {
    let dir = new.path.parent().unwrap_or(Path::new("/"));
    let is_new = !dir.is_dir();
    if is_new {
        fs::DirBuilder::new().recursive(true).mode(0o750).create(dir)?;
    }
    // The directory's owner may have planted symlinks.
    let directory = Directory::open(dir)?;
    if is_new {
        directory.give(owner)?;
    }
    let mut doc = cib.clone();
    let root = doc.root_id();
    doc.set_attr(root, "execution-date", &now_s.to_string());
    let name = file_name(&new.path);
    let part = format!("{name}.part");
    let xml = doc.root().to_xml(Style::Pretty);
    let mut file = directory.create(&part)?;
    file.write_all(&packer.pack(&xml)?)?;
    owner.give(&file)?;
    directory.rename(&part, &name)?;
    let mut last = directory.create(&file_name(&new.last.0))?;
    last.write_all(new.last.1.to_string().as_bytes())?;
    owner.give(&last)
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn version(num_updates: u64) -> Version {
        Version { admin_epoch: 0, epoch: 1, num_updates }
    }

    fn name(file: &Path) -> &str {
        file.file_name().unwrap().to_str().unwrap()
    }

    #[test]
    fn input_is_compressed_timestamped_and_private() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("pengine");
        let mut numbers = Numbers::read(&dir);
        let (path, new) = numbers.file(version(1), Series::Warn, -1).unwrap();
        let cib = Doc::parse("<cib epoch=\"1\"/>").unwrap();
        write(&new.unwrap(), &cib, 42, &Owner::default(), &mut Packer::default()).unwrap();
        assert_eq!(name(&path), "pe-warn-0.bz2");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let mut text = String::new();
        bzip2::read::BzDecoder::new(fs::File::open(&path).unwrap())
            .read_to_string(&mut text)
            .unwrap();
        assert!(text.contains("execution-date=\"42\""), "{text}");
        let mut again = Numbers::read(&dir);
        let (path, _) = again.file(version(2), Series::Warn, -1).unwrap();
        assert_eq!(name(&path), "pe-warn-1.bz2");
    }

    #[test]
    fn planted_symlinks_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (victim, directory) = (dir.path().join("victim"), dir.path().join("pengine"));
        fs::write(&victim, "untouched").unwrap();
        fs::create_dir(&directory).unwrap();
        for name in ["pe-warn-0.part", "pe-warn-0.bz2.part", "pe-warn-0.bz2", "pe-warn.last"] {
            std::os::unix::fs::symlink(&victim, directory.join(name)).unwrap();
        }
        let (_, new) = Numbers::read(&directory).file(version(1), Series::Warn, -1).unwrap();
        let cib = Doc::parse("<cib epoch=\"1\"/>").unwrap();
        write(&new.unwrap(), &cib, 42, &Owner::default(), &mut Packer::default()).unwrap();
        assert_eq!(fs::read_to_string(&victim).unwrap(), "untouched");
        assert_eq!(fs::read_to_string(directory.join("pe-warn.last")).unwrap(), "1");
    }

    #[test]
    fn series_wraps_and_identical_inputs_are_written_once() {
        let mut numbers = Numbers::read(Path::new("/nonexistent"));
        let mut file = |v, max| {
            let (path, new) = numbers.file(version(v), Series::Input, max)?;
            Some((name(&path).to_owned(), new.is_some()))
        };
        let is = |number: u32, new| Some((format!("pe-input-{number}.bz2"), new));
        assert_eq!(file(1, 2), is(0, true));
        assert_eq!(file(1, 2), is(0, false));
        assert_eq!(file(2, 2), is(1, true));
        assert_eq!(file(3, 2), is(0, true));
        assert_eq!(file(4, 0), None);
        assert_eq!(file(5, 1), is(0, true));
    }

    #[test]
    fn released_number_is_reused() {
        let mut numbers = Numbers::read(Path::new("/nonexistent"));
        let mut file = |v| numbers.file(version(v), Series::Input, -1).unwrap();
        let (first, _) = file(1);
        let (refused, new) = file(2);
        numbers.take_back(new.unwrap());
        let mut file = |v| numbers.file(version(v), Series::Input, -1).unwrap();
        let (again, new) = file(1);
        assert!(again == first && new.is_none());
        let (again, new) = file(2);
        assert!(again == refused && new.is_some());
    }
}
