//! What has passed, on which commit, when, and how long it took.
//!
//! The file has a line for each result: the commit, the Unix time, the duration in seconds, and the id of the job or
//! build. Lines are appended as they come, so an interrupted run loses none.
//!
//! A second file has a line for each failure: the commit and the id. No run removes one, so a repetition hides nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;

use crate::target;

pub(super) struct Record {
    pub(super) file: PathBuf,
}

/// The latest result for each id.
pub(super) type Results = BTreeMap<String, Pass>;

pub(super) struct Pass {
    pub(super) id: String,
    pub(super) commit: String,
    pub(super) ended: SystemTime,
    pub(super) duration: Duration,
}

impl Pass {
    pub(super) fn now(id: &str, commit: &str, duration: Duration) -> Pass {
        Pass { id: id.to_owned(), commit: commit.to_owned(), ended: SystemTime::now(), duration }
    }

    fn parse(line: &str) -> Option<Pass> {
        let [commit, ended, duration, id] = Vec::from_iter(line.split(' '))[..] else {
            return None;
        };
        Some(Pass {
            id: id.to_owned(),
            commit: commit.to_owned(),
            ended: UNIX_EPOCH.checked_add(Duration::from_secs(ended.parse().ok()?))?,
            duration: Duration::try_from_secs_f64(duration.parse().ok()?).ok()?,
        })
    }
}

impl fmt::Display for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ended = self.ended.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        write!(f, "{} {ended} {:.1} {}", self.commit, self.duration.as_secs_f64(), self.id)
    }
}

impl Record {
    pub(super) fn of_profile(profile: &str) -> Record {
        Record { file: target().join(format!("full-test-{profile}.txt")) }
    }

    /// All results, oldest first. A damaged line is no result, so its test runs again.
    pub(super) fn passes(&self) -> anyhow::Result<Vec<Pass>> {
        Ok(read(&self.file)?.lines().filter_map(Pass::parse).collect())
    }

    pub(super) fn results(&self) -> anyhow::Result<Results> {
        Ok(self.passes()?.into_iter().map(|pass| (pass.id.clone(), pass)).collect())
    }

    pub(super) fn add(&self, pass: &Pass) -> anyhow::Result<()> {
        append(&self.file, &pass.to_string())
    }

    fn failures_file(&self) -> PathBuf {
        self.file.with_extension("failures.txt")
    }

    pub(super) fn add_failure(&self, id: &str, commit: &str) -> anyhow::Result<()> {
        append(&self.failures_file(), &format!("{commit} {id}"))
    }

    /// The commit of each failure, oldest first, by id.
    pub(super) fn failures(&self) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
        let mut failures: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (commit, id) in
            read(&self.failures_file())?.lines().filter_map(|line| line.split_once(' '))
        {
            failures.entry(id.to_owned()).or_default().push(commit.to_owned());
        }
        Ok(failures)
    }

    pub(super) fn forget(&self, ids: &BTreeSet<String>) -> anyhow::Result<()> {
        let others = self.passes()?.into_iter().filter(|pass| !ids.contains(&pass.id));
        let text: String = others.map(|pass| format!("{pass}\n")).collect();
        fs::write(&self.file, text).with_context(|| format!("cannot write {}", self.file.display()))
    }
}

fn read(file: &Path) -> anyhow::Result<String> {
    match fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        text => text.with_context(|| format!("cannot read {}", file.display())),
    }
}

fn append(file: &Path, line: &str) -> anyhow::Result<()> {
    let opened = File::options().create(true).append(true).open(file);
    opened
        .and_then(|mut opened| opened.write_all(format!("{line}\n").as_bytes()))
        .with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_commit_and_duration_until_they_are_forgotten() {
        let directory = tempfile::tempdir().unwrap();
        let record = Record { file: directory.path().join("record") };
        record.add(&Pass::now("docs", "1111", Duration::from_secs(90))).unwrap();
        record.add(&Pass::now("vip::moves", "2222", Duration::from_millis(1500))).unwrap();

        let results = record.results().unwrap();
        assert_eq!(results["docs"].commit, "1111");
        assert_eq!(results["vip::moves"].duration, Duration::from_millis(1500));
        assert!(results["docs"].ended <= SystemTime::now());

        record.forget(&["docs".to_owned()].into()).unwrap();
        assert_eq!(Vec::from_iter(record.results().unwrap().into_keys()), ["vip::moves"]);
    }

    #[test]
    fn a_damaged_line_is_no_result() {
        for line in ["", "1111 docs", "1111 cluster lab vip::moves", "1111 5 -1 docs"] {
            assert!(Pass::parse(line).is_none(), "{line}");
        }
    }
}
