//! Replaces this node's `corosync.conf` and key with those of the cluster, without losing an operator's edit.

use std::path::{Path, PathBuf};

use common_fs::durable::{Access, Staged};

/// The number of edits that are kept. Beyond it, the file is not replaced.
const EDITS_MAX: usize = 20;

/// New files that are on disk, but not in place yet. Dropping them changes nothing.
#[derive(Default)]
pub(crate) struct NewFiles {
    /// In the order of installation.
    staged: Vec<(PathBuf, Staged)>,
    saved_edit: Option<PathBuf>,
}

impl NewFiles {
    /// Stages a copy of `file`, and its new text. The copy of an edit stays until the operator deletes it.
    pub(crate) fn add_configuration(
        &mut self,
        file: &Path,
        text: &str,
        is_edited: bool,
    ) -> Result<(), String> {
        let old = common_fs::read(file).map_err(|error| error.to_string())?;
        let mut copy = file.with_added_extension("previous");
        if is_edited {
            copy = place_for_edit(file, &old)?;
            self.saved_edit = Some(copy.clone());
        }

        self.add(&copy, &common_fs::encode_for(file, &old), Access::PRIVATE)?;
        self.add(file, &common_fs::encode_for(file, text), Access::KeptOr(0o644))
    }

    pub(crate) fn add_key(&mut self, file: &Path, key: &[u8]) -> Result<(), String> {
        self.add(file, key, Access::Mode(0o400))
    }

    fn add(&mut self, path: &Path, content: &[u8], access: Access) -> Result<(), String> {
        let staged = Staged::write(path, content, access)
            .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        self.staged.push((path.to_owned(), staged));
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }

    /// Stops at the first error, so that a file is never replaced without its copy.
    pub(crate) fn install(self) -> Result<(), String> {
        for (path, staged) in self.staged {
            staged
                .commit()
                .map_err(|error| format!("cannot replace {}: {error}", path.display()))?;
        }

        if let Some(copy) = self.saved_edit {
            tracing::warn!(
                "this node's edited corosync.conf was replaced by the cluster's, and saved as {}; to apply the \
                 edit, make it on all nodes and run `systole cluster reload`",
                copy.display()
            );
        }
        Ok(())
    }
}

/// The edited versions of `file` that the cluster has replaced, and that the operator has not deleted yet.
pub fn saved_edits(file: &Path) -> Vec<PathBuf> {
    places_for_edits(file).filter(|path| path.exists()).collect()
}

fn places_for_edits(file: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=EDITS_MAX).map(|number| file.with_added_extension(format!("edited-{number}")))
}

/// A configuration manager may make the same edit again and again, so an identical copy is reused.
fn place_for_edit(file: &Path, text: &str) -> Result<PathBuf, String> {
    for path in places_for_edits(file) {
        if !path.exists() || common_fs::read(&path).is_ok_and(|saved| saved == text) {
            return Ok(path);
        }
    }

    let file = file.display();
    Err(format!(
        "its {file} was edited, and {EDITS_MAX} edits are saved already; delete {file}.edited-*"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace(file: &Path, old: &str, is_edited: bool) -> Result<(), String> {
        std::fs::write(file, old).unwrap();
        let mut files = NewFiles::default();
        files.add_configuration(file, "cluster", is_edited)?;
        files.install()
    }

    #[test]
    fn no_edit_is_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("corosync.conf");
        let read = |path: &PathBuf| std::fs::read_to_string(path).unwrap();

        replace(&file, "outdated", false).unwrap();
        assert_eq!(read(&file), "cluster");
        assert_eq!(read(&file.with_added_extension("previous")), "outdated");

        let edits: Vec<String> = (0..EDITS_MAX).map(|number| format!("edit {number}")).collect();
        for edit in edits.iter().chain(&edits[..1]) {
            replace(&file, edit, true).unwrap();
        }
        assert!(replace(&file, "one more", true).unwrap_err().contains("delete"));
        assert_eq!(read(&file), "one more");
        assert_eq!(saved_edits(&file).iter().map(read).collect::<Vec<_>>(), edits);
    }
}
