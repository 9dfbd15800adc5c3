//! The commit that a result is recorded for.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::output;

/// Follows a commit's id if the tree differs from that commit.
pub(super) const DIRTY: &str = "-dirty";
const ID_LENGTH: usize = 10;

/// The commit's id, with [`DIRTY`] if there are changes.
pub(super) fn current(repository: &Path) -> String {
    let Ok(id) = head(repository) else { return format!("unknown{DIRTY}") };
    let is_clean = changes(repository).is_ok_and(|changes| changes.is_empty());
    if is_clean { id } else { format!("{id}{DIRTY}") }
}

/// The commit's id. Fails if there are changes.
pub(super) fn clean(repository: &Path) -> anyhow::Result<String> {
    let changes = changes(repository)?;
    ensure!(
        changes.is_empty(),
        "a release is one commit, but the tree has changes; commit or remove them:\n{}",
        changes.trim_end()
    );
    head(repository)
}

/// Git's own abbreviation can grow, and `git describe` changes when the commit is tagged.
fn head(repository: &Path) -> anyhow::Result<String> {
    let id = git(repository, &["rev-parse", "HEAD"])?;
    Ok(id.get(..ID_LENGTH).context("git has printed no commit")?.to_owned())
}

/// Untracked files count, because tests and packages take up whole directories.
fn changes(repository: &Path) -> anyhow::Result<String> {
    git(repository, &["--no-optional-locks", "status", "--porcelain", "--untracked-files=normal"])
}

fn git(repository: &Path, words: &[&str]) -> anyhow::Result<String> {
    let mut git = Command::new("git");
    // In a hook, these name the repository of the hook.
    git.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
    output(git.current_dir(repository).args(words))
}

#[cfg(test)]
pub(super) fn scratch_repository() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    git(directory.path(), &["init"]).unwrap();

    let author = ["-c", "user.name=Test", "-c", "user.email=test@example.org"];
    let commit = ["commit", "--allow-empty", "--no-gpg-sign", "--no-verify", "--message=First"];
    git(directory.path(), &[&author[..], &commit].concat()).unwrap();
    directory
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_keeps_the_id_and_a_new_file_makes_the_tree_dirty() {
        let directory = scratch_repository();
        let repository = directory.path();
        let id = clean(repository).unwrap();

        git(repository, &["tag", "--no-sign", "v1.0.0"]).unwrap();
        assert_eq!(current(repository), id);

        std::fs::write(repository.join("notes.txt"), "").unwrap();
        assert_eq!(current(repository), format!("{id}-dirty"));
        assert!(clean(repository).unwrap_err().to_string().contains("notes.txt"));
    }
}
