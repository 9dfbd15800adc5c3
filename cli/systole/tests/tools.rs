//! Transcript tests, in `tools/` and `verbs/`, of Pacemaker's tools and the `systole` verbs without a
//! cluster.
//!
//! A transcript starts with a description. `--- NAME` starts a file, which ends with `---`. A line after `$`
//! is a shell command, run in a directory with these files and with the tools first in `PATH`. Its output
//! follows, with any non-zero exit status in brackets. `UPDATE_EXPECT=1` rewrites the output.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

const SYSTOLE: &str = env!("CARGO_BIN_EXE_systole");

/// A directory with the tools under their names.
pub(crate) fn tools() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let names = Command::new(SYSTOLE).arg("--tool-names").output().unwrap().stdout;
    for name in String::from_utf8(names).unwrap().lines().chain(["systole"]) {
        symlink(SYSTOLE, directory.path().join(name)).unwrap();
    }
    directory
}

/// A command's output, and its exit status if it fails.
pub(crate) fn run(command: &str, directory: &Path, tools: &Path) -> String {
    let done = Command::new("sh")
        .args(["-c", &format!("exec 2>&1; {command}")])
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", tools.display()))
        .env("CIB_shadow_dir", directory)
        .env("SYSTOLE_RUN_DIR", "/nonexistent")
        .env("TZ", "UTC")
        .current_dir(directory)
        .output()
        .unwrap();
    let mut text = String::from_utf8(done.stdout).unwrap();
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    match done.status.code() {
        Some(0) => text,
        code => format!("{text}[{}]\n", code.unwrap()),
    }
}

/// Reruns a transcript and returns it with the current output.
fn replay(transcript: &str, tools: &Path) -> String {
    let directory = tempfile::tempdir().unwrap();
    let (mut text, mut file, mut in_output) = (String::new(), None, false);
    for line in transcript.split_inclusive('\n') {
        let content = line.trim_end_matches('\n');
        match (&mut file, content.strip_prefix("--- "), content.strip_prefix("$ ")) {
            (Some((name, content)), ..) if line == "---\n" => {
                fs::write(directory.path().join::<&String>(name), content).unwrap();
                file = None;
            }
            (Some((_, content)), ..) => *content += line,
            (None, Some(name), _) => file = Some((name.to_owned(), String::new())),
            (None, None, Some(command)) => {
                text += line;
                text += &run(command, directory.path(), tools);
                in_output = true;
                continue;
            }
            (None, None, None) if in_output => continue,
            (None, None, None) => {}
        }
        text += line;
    }
    text
}

#[test]
fn tools_and_verbs_match_transcripts() {
    let tools = tools();
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let directories = ["tools", "verbs"].map(|name| fs::read_dir(directory.join(name)).unwrap());
    let mut files: Vec<PathBuf> =
        directories.into_iter().flatten().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() > 5);
    for path in files {
        let expected = fs::read_to_string(&path).unwrap();
        let now = replay(&expected, tools.path());
        expect_test::expect_file![path].assert_eq(&now);
    }
}
