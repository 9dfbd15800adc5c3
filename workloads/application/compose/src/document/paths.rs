//! Paths in a Compose file.

use std::path::{Component, Path, PathBuf};

/// Resolves a path in the Compose file, removing `.` and `..`.
pub(crate) fn absolute(directory: &Path, path: &str) -> String {
    let path = match path.strip_prefix("~/").or((path == "~").then_some("")) {
        Some(rest) => Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(rest),
        None => directory.join(path),
    };

    let mut resolved = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => drop(resolved.pop()),
            part => resolved.push(part),
        }
    }
    resolved.display().to_string()
}
