//! `cargo xtask end-to-end`: the end-to-end tests that run on every landing, or others by name.

use anyhow::{Context, anyhow};

use crate::{PROFILE, built, nextest, packages, root, run};

/// A test's name on each line that is not a comment.
const LIST: &str = ".ci/end-to-end.txt";

/// Those of them that do not run on Corosync.
const OWN_RING: &str = ".ci/own-ring.txt";
/// Makes the lab run all clusters on Corosync.
pub(crate) const ON_COROSYNC: (&str, &str) = ("SYSTOLE_TESTS_ON_COROSYNC", "1");

fn names_in(file: &str) -> anyhow::Result<Vec<String>> {
    let text = std::fs::read_to_string(root().join(file))
        .with_context(|| format!("cannot read {file}"))?;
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

    const ATTRIBUTES: &str = "#[test]\n#[ignore = \"needs root and packages\"]\n";

    /// nextest accepts the name of an unknown test.
    #[test]
    fn every_listed_test_exists() {
        let listed = names_in(LIST).unwrap();
        for name in names_in(OWN_RING).unwrap() {
            assert!(listed.contains(&name), "{name} is only in {OWN_RING}");
        }

        for name in listed.iter().map(String::as_str).chain(crate::debian::SHARED_TESTS) {
            let (module, test) = name.rsplit_once("::").unwrap();
            let file = format!("tests/lab/tests/{}.rs", module.replace("::", "/"));
            let source = std::fs::read_to_string(root().join(file)).unwrap();
            assert!(source.contains(&format!("{ATTRIBUTES}fn {test}()")), "{name}");
        }
    }

    /// CI has root, and would not notice a test that makes `cargo test` fail for other users.
    #[test]
    fn cargo_test_ignores_every_end_to_end_test() {
        let mut paths = vec![root().join("tests/lab/tests")];
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
                continue;
            }

            let rest = std::fs::read_to_string(&path).unwrap().replace(ATTRIBUTES, "");
            assert!(!rest.contains("#[test]"), "{}: each test needs\n{ATTRIBUTES}", path.display());
        }
    }
}
