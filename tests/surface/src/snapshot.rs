//! The snapshot files. An existing file is never modified.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

use crate::Surface;

/// Compares a part of the surface with `releases/*/PART.txt`. If it is compatible and `SURFACE_RELEASE` names
/// a release that has no such file yet, records it there.
///
/// # Panics
/// If something that a release has was removed or changed. The message names each item.
#[track_caller]
pub fn check(part: &str, current: &Surface) {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
    let record = std::env::var("SURFACE_RELEASE").ok();
    if let Err(problem) = check_in(&releases, part, current, record.as_deref()) {
        panic!("{problem}\nSee tests/surface/README.md.");
    }
}

fn check_in(
    releases: &Path,
    part: &str,
    current: &Surface,
    record: Option<&str>,
) -> Result<(), String> {
    let name = format!("{part}.txt");
    let unusable = |path: &Path, why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
    let mut compared = 0;
    for release in fs::read_dir(releases).map_err(|error| unusable(releases, &error))? {
        let path = release.map_err(|error| unusable(releases, &error))?.path().join(&name);
        let text = match fs::read_to_string(&path) {
            // The part was introduced by a later release.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            other => other.map_err(|error| unusable(&path, &error))?,
        };
        let released = Surface::parse(&text).map_err(|error| unusable(&path, &error))?;
        let breaks = current.breaks_since(&released);
        if !breaks.is_empty() {
            return Err(format!(
                "incompatible with {}:\n  {}",
                path.display(),
                breaks.join("\n  ")
            ));
        }
        compared += 1;
    }
    match record.map(|release| releases.join(release)) {
        Some(directory) if !directory.join(&name).exists() => fs::create_dir_all(&directory)
            .and_then(|()| File::create_new(directory.join(&name)))
            .and_then(|mut file| file.write_all(current.to_string().as_bytes()))
            .map_err(|error| unusable(&directory, &error)),
        None if compared == 0 => Err(format!("no release has {name}")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_cannot_hide_a_break() {
        let releases = tempfile::tempdir().unwrap();
        let check = |text, record| {
            check_in(releases.path(), "part", &Surface::parse(text).unwrap(), record)
        };
        let read = |release| fs::read_to_string(releases.path().join(release).join("part.txt"));
        assert!(check("a: flag", None).is_err(), "a missing snapshot is an error");
        check("a: flag", Some("1")).unwrap();
        for record in [None, Some("1"), Some("2")] {
            assert!(check("b: flag", record).unwrap_err().contains("a: removed"));
        }
        assert!(read("2").is_err());
        check("a: flag\nb: flag", Some("1")).unwrap();
        assert_eq!(read("1").unwrap(), "a: flag\n");
        check("a: flag\nb: flag", Some("2")).unwrap();
        assert!(check("a: flag", None).unwrap_err().contains("b: removed"));
    }
}
