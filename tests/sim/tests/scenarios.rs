//! Text scenarios: each file in `tests/scenarios` is named after the property that it tests, and contains a
//! script in the language of `play` and, after `----`, the expected events. `UPDATE_EXPECT=1` rewrites the
//! events, but not the script's `expect` lines: review the diff before you commit it. `ONLY=TEXT` runs the
//! files whose names contain the text, and `TRACE=1` also prints each node's activity (with `--nocapture`).

use std::path::{Path, PathBuf};

use tests_sim::{Told, play};

/// The minimum number of scenarios, to detect lost files.
const STORIES_MIN: usize = 60;

/// Immediate consequences of a step are handled recursively, which may exceed a test's stack.
fn with_room(story: &str) -> Told {
    let story = story.to_owned();
    let run = std::thread::Builder::new().stack_size(256 << 20);
    let run = run.spawn(move || play(&story)).expect("a thread can be started");
    run.join().expect("the story can be played")
}

#[test]
fn text_scenarios_match_their_expected_traces() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let entries = std::fs::read_dir(&directory).expect("there are stories");
    let mut files: Vec<PathBuf> =
        entries.map(|e| e.expect("a directory can be read").path()).collect();
    files.sort();
    assert!(files.len() >= STORIES_MIN, "only {} stories", files.len());
    let only = std::env::var("ONLY").unwrap_or_default();
    let mut wrong = Vec::new();
    for file in files {
        let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if !name.contains(&only) {
            continue;
        }
        let text = std::fs::read_to_string(&file).expect("a file can be read");
        let (story, _) = text.split_once("----\n").unwrap_or((&text, ""));
        assert!(story.contains(" expect "), "{name} expects nothing");
        let Told { log, wrong: unmet } = with_room(story);
        wrong.extend(unmet.iter().map(|why| format!("{name}: {why}\n{log}")));
        expect_test::expect_file![file].assert_eq(&format!("{story}----\n{log}"));
    }
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}
