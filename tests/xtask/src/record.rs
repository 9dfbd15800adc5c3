//! What has passed in the full run, and on which commit.
//!
//! The file has a line for each result: the commit, the group, and for a single test its program and its name. Lines
//! are appended as they come, so an interrupted run loses none.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;

use anyhow::Context;

pub(crate) struct Record {
    pub(crate) file: PathBuf,
    /// The commit that new results are for.
    pub(crate) commit: String,
}

/// The results of one group.
#[derive(Default)]
pub(crate) struct Passed {
    pub(crate) is_complete: bool,
    /// A filter of nextest for each test.
    pub(crate) tests: Vec<String>,
    commits: BTreeSet<String>,
}

impl Passed {
    pub(crate) fn commits(&self) -> String {
        Vec::from_iter(self.commits.iter().cloned()).join(", ")
    }
}

impl Record {
    pub(crate) fn of(&self, group: &str) -> anyhow::Result<Passed> {
        let mut passed = Passed::default();
        for line in self.read()?.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                [commit, name, program, test] if name == group => {
                    passed.tests.push(format!("(binary_id(={program}) & test(={test}))"));
                    passed.commits.insert(commit.to_owned());
                }
                [commit, name] if name == group => {
                    passed.is_complete = true;
                    if passed.tests.is_empty() {
                        passed.commits.insert(commit.to_owned());
                    }
                }
                _ => {}
            }
        }
        Ok(passed)
    }

    pub(crate) fn add_test(&self, group: &str, program: &str, test: &str) -> anyhow::Result<()> {
        self.append(&format!("{} {group} {program} {test}\n", self.commit))
    }

    pub(crate) fn add_group(&self, group: &str) -> anyhow::Result<()> {
        self.append(&format!("{} {group}\n", self.commit))
    }

    pub(crate) fn forget(&self, group: &str) -> anyhow::Result<()> {
        let text = self.read()?;
        let others =
            text.split_inclusive('\n').filter(|line| line.split_whitespace().nth(1) != Some(group));
        fs::write(&self.file, others.collect::<String>())
            .with_context(|| format!("cannot write {}", self.file.display()))
    }

    fn read(&self) -> anyhow::Result<String> {
        match fs::read_to_string(&self.file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            text => text.with_context(|| format!("cannot read {}", self.file.display())),
        }
    }

    fn append(&self, line: &str) -> anyhow::Result<()> {
        let file = File::options().create(true).append(true).open(&self.file);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot write {}", self.file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_commits_until_their_group_runs_again() {
        let directory = tempfile::tempdir().unwrap();
        let at = |commit: &str| Record {
            file: directory.path().join("record"),
            commit: commit.to_owned(),
        };
        at("1111").add_group("docs").unwrap();
        at("1111").add_test("cluster", "lab", "first").unwrap();

        let fixed = at("2222");
        let interrupted = fixed.of("cluster").unwrap();
        assert!(!interrupted.is_complete);
        assert_eq!(interrupted.tests, ["(binary_id(=lab) & test(=first))"]);

        fixed.add_test("cluster", "lab", "second").unwrap();
        fixed.add_group("cluster").unwrap();
        assert!(fixed.of("cluster").unwrap().is_complete);
        assert_eq!(fixed.of("cluster").unwrap().commits(), "1111, 2222");

        fixed.forget("cluster").unwrap();
        assert_eq!(fixed.of("cluster").unwrap().commits(), "");
        assert_eq!(fixed.of("docs").unwrap().commits(), "1111");
    }
}
