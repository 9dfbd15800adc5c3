//! The user's editor.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use tempfile::TempPath;

/// A temporary file for editing, deleted on drop. Only the owner can read it, as it may contain passwords.
pub(crate) struct Draft {
    path: TempPath,
}

impl Draft {
    /// Writes the text to a new file. Editors recognize the format by the extension.
    pub(crate) fn new(extension: &str, text: &str) -> anyhow::Result<Draft> {
        let mut builder = tempfile::Builder::new();
        let mut file = builder.prefix("systole-").suffix(extension).tempfile()?;
        let written = file.write_all(text.as_bytes());
        written.with_context(|| format!("cannot write {}", file.path().display()))?;
        Ok(Draft { path: file.into_temp_path() })
    }

    /// Opens the file in $VISUAL, else $EDITOR, else vi.
    pub(crate) fn edit(&self) -> anyhow::Result<()> {
        let editor = ["VISUAL", "EDITOR"].into_iter().find_map(std::env::var_os);
        let editor = editor.unwrap_or_else(|| "vi".into());
        // By convention, the variable may include options.
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "exec $0 \"$1\""]).arg(&editor).arg(&self.path);
        let status = command.status().context("cannot run /bin/sh")?;
        ensure!(status.success(), "{} failed; nothing was changed", editor.display());
        Ok(())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps the file and returns its path.
    pub(crate) fn keep(self) -> anyhow::Result<PathBuf> {
        Ok(self.path.keep()?)
    }

    /// On error, keeps the file and reports its path.
    pub(crate) fn end<T>(self, result: anyhow::Result<T>) -> anyhow::Result<T> {
        let Err(error) = result else { return result };
        let path = self.keep()?;
        Err(error.context(format!("your version was saved as {}", path.display())))
    }
}
