//! Snapshot tests of explanations. Each file in `tests/explain` has a one-sentence description, a small
//! cluster, questions, and after `----` the answers. `UPDATE_EXPECT=1` rewrites the answers; review the diff
//! before committing.

#![allow(clippy::disallowed_methods, reason = "golden files")]

use crate::support::small;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cib_model::{Model, Time};
use crm_scheduler::explain::{action_lines, explain, explain_plan};

fn answer(input: &str) -> String {
    let is_question = |line: &&str| line.starts_with("explain");
    let cluster: Vec<&str> =
        input.lines().filter(|l| !l.starts_with('#') && !is_question(l)).collect();
    let now = Time::from_epoch(small::NOW);
    let model = Arc::new(Model::from_doc(&small::cib(&cluster.join("\n")).into(), now));
    let mut out = String::new();
    for question in input.lines().filter(is_question) {
        let words: Vec<&str> = question.split_whitespace().skip(1).collect();
        let text = match words[..] {
            [] => action_lines(&explain_plan(&model, now)),
            [resource, ref node @ ..] => {
                match explain(&model, now, resource, node.first().copied()) {
                    Ok(explanation) => explanation.to_string(),
                    Err(error) => format!("{error}\n"),
                }
            }
        };
        out.push_str(&format!("> {question}\n{text}\n"));
    }
    out
}

#[test]
fn explanations_match_the_snapshots() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/explain");
    let entries = std::fs::read_dir(&directory).expect("there are explanations");
    let mut files: Vec<PathBuf> =
        entries.map(|e| e.expect("a directory can be read").path()).collect();
    files.sort();
    assert!(files.len() >= 30, "{} explanations", files.len());
    for file in files {
        let text = std::fs::read_to_string(&file).expect("a file can be read");
        let (input, _) = text.split_once("----\n").unwrap_or((&text, ""));
        expect_test::expect_file![file].assert_eq(&format!("{input}----\n{}", answer(input)));
    }
}
