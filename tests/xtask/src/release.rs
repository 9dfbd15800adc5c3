//! `cargo xtask release`: all files of a release, in one directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::{book, full, output, package, root, target};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHECKSUMS: &str = "SHA256SUMS";

/// Makes the files in `target/dist`, and the release notes beside it. The commit must have passed its release run.
///
/// With a tag, the version and the changelog must also be those of a release.
pub(crate) fn make(tag: Option<&str>) -> anyhow::Result<()> {
    if let Some(tag) = tag {
        let changelog = read_changelog()?;
        let (heading, _) = newest_section(&changelog)?;
        check_tag(tag, VERSION, heading)?;
    }
    full::ensure_release_run_passed()?;

    make_files(&[])
}

/// Makes the same files from any tree, with an existing build. `options` are those of `package`.
pub(crate) fn try_packaging(options: &[String]) -> anyhow::Result<()> {
    make_files(options)?;
    println!("This was a trial of the packaging, without a release run: do not publish them");
    Ok(())
}

fn make_files(options: &[String]) -> anyhow::Result<()> {
    let changelog = read_changelog()?;
    let (_, notes) = newest_section(&changelog)?;

    let directory = target().join("dist");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    book::render()?;
    package::make_all(options, &directory)?;
    write_checksums(&directory)?;

    fs::write(target().join("release-notes.md"), notes)?;
    println!("The files are in target/dist, and their notes in target/release-notes.md");
    Ok(())
}

fn read_changelog() -> anyhow::Result<String> {
    fs::read_to_string(root().join("CHANGELOG.md")).context("cannot read CHANGELOG.md")
}

/// The heading and the text of the changelog's first section.
fn newest_section(changelog: &str) -> anyhow::Result<(&str, &str)> {
    let section = changelog.split("\n## ").nth(1).context("CHANGELOG.md has no section")?;
    let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
    Ok((heading, text.trim_start()))
}

fn check_tag(tag: &str, version: &str, heading: &str) -> anyhow::Result<()> {
    if version.contains('-') {
        bail!("{version} is a development version: set the release's version in Cargo.toml");
    }
    ensure!(
        tag == format!("v{version}"),
        "the tag is '{tag}', but Cargo.toml has the version {version}: tag the commit as v{version}"
    );
    ensure!(
        heading.starts_with(&format!("{version} (")),
        "CHANGELOG.md begins with '{heading}': change that heading to '{version} (YYYY-MM-DD)'"
    );
    Ok(())
}

/// Writes the list that `sha256sum --check` reads.
fn write_checksums(directory: &Path) -> anyhow::Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name());
    }
    names.sort();

    let sums = output(Command::new("sha256sum").args(names).current_dir(directory))?;
    fs::write(directory.join(CHECKSUMS), sums)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notes_are_the_newest_section_with_its_subsections() {
        let changelog =
            "# Changelog\n\n## 1.1.0 (2030-02-01)\n\n### Fixed\n\n- A.\n\n## 1.0.0\n\n- B.\n";
        let section = newest_section(changelog).unwrap();
        assert_eq!(section, ("1.1.0 (2030-02-01)", "### Fixed\n\n- A.\n"));
    }

    #[test]
    fn a_tag_must_agree_with_the_version_and_the_changelog() {
        let dated = "1.1.0 (2030-02-01)";
        check_tag("v1.1.0", "1.1.0", dated).unwrap();

        for (tag, version, heading, remedy) in [
            ("v1.1.0-dev", "1.1.0-dev", dated, "set the release's version"),
            ("v1.2.0", "1.1.0", dated, "tag the commit as v1.1.0"),
            ("v1.1.0", "1.1.0", "Unreleased", "change that heading"),
            ("v1.1.0", "1.1.0", "1.1.0", "change that heading"),
        ] {
            let error = check_tag(tag, version, heading).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }
}
