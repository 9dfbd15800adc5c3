//! Writes files with modes that do not depend on the umask.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;

/// Writes a world-readable file, creating its parent directories.
pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let what = || format!("cannot write {}", path.display());
    path.parent().map(fs::create_dir_all).transpose().with_context(what)?;
    fs::write(path, content).with_context(what)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).with_context(what)
}

/// Copies a file. An executable stays executable.
pub(super) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    write(to, fs::read(from).with_context(|| format!("cannot read {}", from.display()))?)?;
    if fs::metadata(from)?.permissions().mode() & 0o100 != 0 {
        fs::set_permissions(to, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Copies a directory recursively, including hidden files.
pub(super) fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        let copy = if entry.file_type()?.is_dir() { copy_directory } else { copy };
        copy(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}
