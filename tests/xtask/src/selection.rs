//! `cargo xtask end-to-end`: the end-to-end tests that run on every landing, or others by name.

use anyhow::{Context, anyhow};

use crate::{PROFILE, built, nextest, packages, root, run};

/// A test's name on each line that is not a comment.
const LIST: &str = ".ci/end-to-end.txt";

fn listed() -> anyhow::Result<Vec<String>> {
    let text = std::fs::read_to_string(root().join(LIST))
        .with_context(|| format!("cannot read {LIST}"))?;
    let names = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(names.map(str::to_owned).collect())
}

/// Runs the listed tests against the test build. With `words`, runs those that nextest selects by them.
pub(crate) fn command(words: &[&str]) -> anyhow::Result<()> {
    packages::can_install()
        .and_then(|()| packages::is_set_up())
        .map_err(|reason| anyhow!(reason))?;
    nextest::prepare()?;

    if !words.is_empty() {
        return run(nextest::end_to_end("full", "all()", &built(PROFILE)).args(words));
    }
    run(nextest::end_to_end("ci", "all()", &built(PROFILE)).args(["--", "--exact"]).args(listed()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ATTRIBUTES: &str = "#[test]\n#[ignore = \"needs root and packages\"]\n";

    /// nextest accepts the name of an unknown test.
    #[test]
    fn every_listed_test_exists() {
        for name in listed().unwrap().iter().map(String::as_str).chain(crate::debian::SHARED_TESTS)
        {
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
