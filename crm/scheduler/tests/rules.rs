//! The rules of the policy engine. Each file in `tests/rules/AREA` is named after a rule, and contains a
//! description, a small cluster, the rule's expectations (`expect ...`), and after `----` the whole plan.
//!
//! The expectations are not generated and must hold for every plan; `UPDATE_EXPECT=1` rewrites only the
//! plans, so review the diff before committing. `SAVE_CIBS=DIRECTORY` also writes the CIB of each cluster, for
//! use with any `crm_simulate`.
//!
//! - `expect RESOURCE on NODE ...`, `expect RESOURCE promoted on NODE ...`, `expect RESOURCE promoted
//!   nowhere`, `expect RESOURCE stopped`: the resource's exact final location
//! - `expect do ACTION`: the action is planned; `expect no WORDS`: no planned action starts with these words
//! - `expect ACTION before ACTION`: both are planned, in this order
//! - `expect ACTION regardless of ACTION`: both are planned, and neither waits for the other
//! - `expect nothing to do`; `expect because TEXT`: a change has this reason
//! - `expect problem TEXT`: this configuration problem is reported
//! - `expect detained TEXT`: a node's shutdown is blocked for this reason
//!
//! The plan is that of production mode. The expectations hold in compatibility mode too, unless they begin with
//! `expect in production:` or `expect in crm_simulate:`.

#![allow(clippy::disallowed_methods, reason = "golden files")]

use crate::support::plan;
use crate::support::small;

use std::path::{Path, PathBuf};

use cib_model::Time;
use crm_graph::Outside;
use crm_scheduler::{PlanFlags, schedule};
use plan::PlanText;

/// The minimum number of rules, to notice if some are lost.
const CASES_MIN: usize = 250;

fn files(directory: &Path, all: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).expect("there are rules") {
        let path = entry.expect("a directory can be read").path();
        match path.is_dir() {
            true => files(&path, all),
            false => all.push(path),
        }
    }
    all.sort();
}

fn expectations<'a>(input: &'a str, mode: &str) -> Vec<&'a str> {
    let mut found = Vec::new();
    for line in input.lines().filter_map(|line| line.strip_prefix("expect ")) {
        match line.strip_prefix("in ").and_then(|rest| rest.split_once(": ")) {
            None => found.push(line),
            Some((only, expected)) if only == mode => found.push(expected),
            Some((only, _)) => assert!(matches!(only, "production" | "crm_simulate"), "{line}"),
        }
    }
    found
}

fn cluster(input: &str) -> String {
    let lines = input.lines().filter(|l| !l.starts_with('#') && !l.starts_with("expect "));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn rule_files_meet_their_expectations() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/rules");
    let mut all = Vec::new();
    files(&directory, &mut all);
    assert!(all.len() >= CASES_MIN, "only {} rules", all.len());
    let cibs = std::env::var_os("SAVE_CIBS").map(PathBuf::from);
    let mut wrong = Vec::new();
    for file in all {
        let name = file.strip_prefix(&directory).unwrap_or(&file).display().to_string();
        let text = std::fs::read_to_string(&file).expect("a file can be read");
        let (input, _) = text.split_once("----\n").unwrap_or((&text, ""));
        let cib = small::cib(&cluster(input));
        if let Some(cibs) = &cibs {
            let xml = cib.root().to_xml(cib_xml::Style::Pretty);
            let name = name.replace('/', "--").replace(".txt", ".xml");
            std::fs::write(cibs.join(name), xml).expect("a file can be written");
        }

        let production = PlanText::of(cib.clone(), PlanFlags::for_live_cluster());
        let compatible = PlanText::of(cib, PlanFlags::default());
        for (mode, plan) in [("production", &production), ("crm_simulate", &compatible)] {
            let expectations = expectations(input, mode);
            assert!(!expectations.is_empty(), "{name} expects nothing in {mode}");
            for expected in expectations {
                if let Err(why) = plan.meets(expected) {
                    wrong.push(format!(
                        "{name}: expected {expected} in {mode}: {why}\n{}",
                        plan.text()
                    ));
                }
            }
        }
        expect_test::expect_file![file].assert_eq(&format!("{input}----\n{}", production.text()));
    }
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}

/// The graph exposes the dependencies of an omitted pseudo-action to the controller.
#[test]
fn omitted_pseudo_action_lists_its_dependencies() {
    let cib = small::cib(
        "node a\nnode b lost\nnode c lost\nno-quorum\nfencing\nprimitive db\nprimitive web\n\
         group site web\nrunning db a\nrunning web b\norder db-first db site",
    );
    let now = Time::from_epoch(small::NOW);
    let plan = schedule(&cib.into(), now, PlanFlags::default(), 1).transition;
    let outside = |key: &str| -> &Outside {
        let found = plan.outside.iter().find(|outside| outside.action.key == key);
        found.unwrap_or_else(|| panic!("no {key} in {:?}", plan.outside))
    };
    let (marker, stop) = (outside("site_stopped_0"), outside("web_stop_0"));
    assert!(marker.inputs.contains(&stop.action.id), "{marker:?}");
    assert_eq!(stop.action.on_node.as_deref(), Some("b"));
    assert!(plan.synapses.iter().any(|s| s.inputs.contains(&marker.action.id)), "db waits for it");
}
