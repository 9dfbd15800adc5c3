//! Code that exists for the previous release is deleted in the next one.

use std::fs;
use std::path::Path;

/// The beginning of the comment that marks such code. The release follows.
const MARK: &str = concat!("Fallback", " for 0.");

/// Adds each marked line below `directory` that does not name `release`.
fn find_outdated(directory: &Path, release: &str, found: &mut Vec<String>) {
    for entry in fs::read_dir(directory).expect("it can be listed") {
        let path = entry.expect("it can be listed").path();
        if path.is_dir() {
            if !path.ends_with("target") && !path.ends_with(".git") {
                find_outdated(&path, release, found);
            }
            continue;
        }

        let text = fs::read_to_string(&path).unwrap_or_default();
        for (number, line) in (1..).zip(text.lines()) {
            if line.contains(MARK) && !line.contains(&format!("for {release}:")) {
                found.push(format!("{}:{number}", path.display()));
            }
        }
    }
}

#[test]
fn every_fallback_is_for_the_previous_release() {
    let changelog = include_str!("../../../CHANGELOG.md");
    let headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    let previous = headings.filter_map(|heading| heading.split(' ').next()).nth(1).unwrap();

    let mut outdated = Vec::new();
    find_outdated(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), previous, &mut outdated);
    assert!(
        outdated.is_empty(),
        "delete these fallbacks, and their tests:\n{}",
        outdated.join("\n")
    );
}
