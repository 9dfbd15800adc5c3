//! `cargo xtask previous`: builds an earlier version, and upgrades a cluster of it to this one.

use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::{in_repository, output, plain_cargo, quiet, run, target};

/// The commit of the last release.
pub(crate) const LAST_RELEASE: &str = "61645839";

/// Whether an end-to-end test needs the program of an earlier version.
pub(crate) fn is_upgrade_test(name: &str) -> bool {
    let modules = ["releases::", "san::", "volumes::"];
    modules.iter().any(|module| name.starts_with(module))
        && name.contains("_of_an_earlier_version_")
}

/// Builds a commit. `test` then runs the upgrade tests with the given environment variable.
pub(crate) fn upgrade_from(
    name: &str,
    test: impl FnOnce((&str, &Path)) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let earlier = build(name)?;
    test(("SYSTOLE_PREVIOUS", &earlier)).with_context(|| {
        format!(
            "a cluster of {name} was not upgraded to this version. If nodes or tools of the two did \
             not understand each other, a message has changed that {name} sends: see 'Change a \
             message' in manual/src/developers/extending.md"
        )
    })
}

/// Builds the `systole` of a commit and returns its path. Optimizing would not change its messages or files.
pub(crate) fn build(name: &str) -> anyhow::Result<PathBuf> {
    let mut find = in_repository("git");
    let commit = output(find.args(["rev-parse", "--verify", &format!("{name}^{{commit}}")]));
    let commit = commit.with_context(|| {
        format!("there is no commit {name}; a shallow clone needs 'git fetch --unshallow'")
    })?;

    let prefix = target().join("previous").join(commit.trim());
    let program = prefix.join("bin/systole");
    if program.exists() {
        return Ok(program);
    }

    let source = target().join("previous/source");
    check_out(commit.trim(), &source)?;
    let mut install = plain_cargo(&["install", "--locked", "--debug", "--path", "cli/systole"]);
    run(install.current_dir(&source).arg("--root").arg(&prefix))?;
    Ok(program)
}

/// Checks out a commit in a directory, which is kept for reuse.
fn check_out(commit: &str, to: &Path) -> anyhow::Result<()> {
    let mut git = in_repository("git");
    if to.exists() {
        return quiet(
            git.current_dir(to).args(["checkout", "--quiet", "--force", "--detach", commit]),
        );
    }
    // Git may still list the directory if it was deleted.
    quiet(git.args(["worktree", "add", "--quiet", "--force", "--detach"]).arg(to).arg(commit))
}
