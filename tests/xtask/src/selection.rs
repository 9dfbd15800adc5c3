//! The names of the end-to-end tests, and `cargo xtask end-to-end`, which runs those of the gate or others by name.

use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow};

use crate::{PROFILE, built, nextest, packages, root, run};

/// A test's name on each line that is not a comment.
pub(crate) const LIST: &str = ".ci/end-to-end.txt";

/// Those of them that do not run on Corosync.
const OWN_RING: &str = ".ci/own-ring.txt";
/// Makes the lab run all clusters on Corosync.
pub(crate) const ON_COROSYNC: (&str, &str) = ("SYSTOLE_TESTS_ON_COROSYNC", "1");

/// Precedes every end-to-end test.
const ATTRIBUTES: &str = "#[test]\n#[ignore = \"needs root and packages\"]\n";

/// All end-to-end tests. They are read from the source, so that a run can be planned before anything is built.
pub(crate) fn all_tests() -> anyhow::Result<Vec<String>> {
    let mut names = tests_below(&root().join("tests/lab/tests"), "")?;
    names.sort();
    Ok(names)
}

/// `parents` is the module path of the directory, with a trailing `::` unless it is empty.
fn tests_below(directory: &Path, parents: &str) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let module = format!("{parents}{}::", path.file_stem().unwrap_or_default().display());

        if path.is_dir() {
            names.extend(tests_below(&path, &module)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path)?;
            let tests = tests_in(&source).with_context(|| {
                format!("{}: each test must begin with\n{ATTRIBUTES}fn", path.display())
            })?;
            names.extend(tests.iter().map(|test| format!("{module}{test}")));
        }
    }
    Ok(names)
}

/// `None` if a test has another form. It would be left out of the full run, or make `cargo test` need root.
fn tests_in(source: &str) -> Option<Vec<&str>> {
    let mut names = Vec::new();
    for (start, _) in source.match_indices("#[test]") {
        let function = source[start..].strip_prefix(ATTRIBUTES)?.strip_prefix("fn ")?;
        names.push(function.split_once('(')?.0);
    }
    Some(names)
}

pub(crate) fn names_in(file: &str) -> anyhow::Result<Vec<String>> {
    let text =
        fs::read_to_string(root().join(file)).with_context(|| format!("cannot read {file}"))?;
    let names = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(names.map(str::to_owned).collect())
}

/// The listed tests that run on Corosync too.
pub(crate) fn for_corosync() -> anyhow::Result<Vec<String>> {
    let (mut names, own_ring) = (names_in(LIST)?, names_in(OWN_RING)?);
    names.retain(|name| !own_ring.contains(name));
    Ok(names)
}

/// Runs the listed tests against the test build. With `words`, runs those that nextest selects by them.
pub(crate) fn command(words: &[&str]) -> anyhow::Result<()> {
    packages::can_install()
        .and_then(|()| packages::is_set_up())
        .map_err(|reason| anyhow!(reason))?;
    nextest::prepare()?;

    let is_on_corosync = words.first() == Some(&"--on-corosync");
    let words = &words[usize::from(is_on_corosync)..];
    let profile = if words.is_empty() { "ci" } else { "full" };
    let mut tests = nextest::end_to_end(profile, "all()", &built(PROFILE));
    tests.envs(is_on_corosync.then_some(ON_COROSYNC));

    if !words.is_empty() {
        return run(tests.args(words));
    }
    let names = if is_on_corosync { for_corosync()? } else { names_in(LIST)? };
    run(tests.args(["--", "--exact"]).args(names))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// nextest accepts the name of an unknown test.
    #[test]
    fn every_listed_test_exists() {
        let listed = names_in(LIST).unwrap();
        for name in names_in(OWN_RING).unwrap() {
            assert!(listed.contains(&name), "{name} is only in {OWN_RING}");
        }

        let all = all_tests().unwrap();
        for name in listed.iter().map(String::as_str).chain(crate::debian::SHARED_TESTS) {
            assert!(all.iter().any(|test| test == name), "there is no test {name}");
        }
    }

    #[test]
    fn a_test_that_is_not_ignored_is_refused() {
        let source = format!("{ATTRIBUTES}fn moves() {{}}\n\nfn helper() {{}}\n");
        assert_eq!(tests_in(&source).unwrap(), ["moves"]);
        assert_eq!(tests_in(&format!("{source}#[test]\nfn plain() {{}}\n")), None);
    }
}
