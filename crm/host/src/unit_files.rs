//! The names of unit files.

use std::path::Path;

/// The sorted names in a directory.
pub(crate) fn names_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names =
        Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    names.sort();
    names
}

/// The template of an instance, such as `getty@.service`.
pub(crate) fn template_of(unit: &str) -> Option<String> {
    let (stem, rest) = unit.split_once('@')?;
    Some(format!("{stem}@.{}", rest.rsplit_once('.')?.1))
}
