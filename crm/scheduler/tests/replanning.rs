//! The constraints hold however often the DC replans.
//!
//! Real controllers execute the plans, and `specification.rs` checks the agents' calls. `clusters_with_faults` has
//! failing agents, node losses and changes. The other tests run each CIB once undisturbed, and then with transitions
//! aborted at random points; `checks.rs` also compares those runs with earlier plans.
//!
//! `SEEDS=FROM..TO` selects other generated clusters, and `RUNS=COUNT` more disturbed runs. `ONLY=NAME` runs
//! one case, prints its events, and leaves its last CIB in `target/tmp/replanning.xml`.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "cases are files, and their events are printed"
)]

mod checks;
mod cib;
mod cluster;
mod configuration;
mod generate;
mod slow_calls;
mod specification;
use crate::support::small;

use std::path::{Path, PathBuf};

use cib_xml::Doc;
use crm_scheduler::PlanFlags;

use self::cib::Active;
use self::cluster::Run;
use self::specification::{Rule, Violation};

/// The number of disturbed runs of each CIB.
fn runs() -> u64 {
    std::env::var("RUNS").map_or(2, |runs| runs.parse().expect("RUNS is a number"))
}

/// Generated clusters that have failed.
const REGRESSIONS: [u64; 13] = [63, 259, 264, 276, 286, 309, 314, 359, 896, 1076, 1423, 1688, 1785];

/// Cases that are not compared with earlier plans, each with the reason.
const EXCEPTIONS: [(&str, &str); 4] = [
    (
        "colo_promoted_w_native",
        "a history has only a monitor, so its cancellation erases the state",
    ),
    ("colo_unpromoted_w_native", "the same"),
    ("a-swap-begins-with-the-target-that-has-room", "crm_simulate begins with the other one"),
    ("on_fail_demote4", "two unrelated stops are only ordered through a fence that has ended"),
];

fn is_selected(name: &str) -> bool {
    std::env::var("ONLY").ok().is_none_or(|only| only == name)
}

/// Which violations are accepted.
#[derive(Clone, Copy)]
enum Accepted<'a> {
    /// Those in `pinned.txt`.
    Pinned,
    /// Each line has the name of a conformance case, and its rules. The plans of compatibility mode, which are
    /// Pacemaker's for these cases, must have the violation too.
    Inherited(&'a str),
}

fn is_pinned(name: &str, violation: &Violation) -> bool {
    let line = format!("{name}: {:?} of {}", violation.rule, violation.subject);
    include_str!("replanning/pinned.txt").lines().any(|pinned| pinned == line)
}

fn is_listed(list: &str, name: &str, rule: Rule) -> bool {
    let rule = format!("{rule:?}");
    let mut cases = list.lines().filter_map(|line| line.split_once(' '));
    cases.any(|(case, rules)| case == name && rules.split(' ').any(|listed| listed == rule))
}

/// Runs a CIB whose running resources are `active`. Returns the undisturbed run, and appends violations to
/// `faults`.
fn check(
    name: &str,
    cib: &Doc,
    active: &Active,
    accepted: Accepted<'_>,
    faults: &mut Vec<String>,
) -> Run {
    let compares_plans = EXCEPTIONS.iter().all(|(exception, _)| *exception != name);
    let calm = cluster::run(cib, active, PlanFlags::for_live_cluster(), None);
    let faults_of = |label: &str, run: &Run| -> Vec<String> {
        let mut all = own_violations(name, cib, active, accepted, run);
        if compares_plans {
            all.extend_from_slice(&run.faults);
            all.extend(checks::same_outcome(&calm, run));
        }
        all.iter().map(|fault| format!("{label}: {fault}")).collect()
    };

    let mut found = faults_of("undisturbed", &calm);
    let mut shown = calm.log.clone();
    for seed in 1..=runs() {
        if !found.is_empty() || calm.steps.is_empty() {
            break;
        }
        let run = cluster::run(cib, active, PlanFlags::for_live_cluster(), Some(seed));
        found = faults_of(&format!("run {seed}"), &run);
        if !found.is_empty() {
            shown.extend(run.log);
        }
    }

    show(name, &shown, cib);
    faults
        .extend(found.first().map(|fault| format!("{name}: {fault}")).inspect(|f| println!("{f}")));
    calm
}

/// Prints the events of a selected case, and saves its CIB.
fn show(name: &str, log: &[String], cib: &Doc) {
    if std::env::var_os("ONLY").is_some() {
        println!("== {name}\n{}", log.join("\n"));
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("replanning.xml");
        std::fs::write(file, cib.root().to_xml(cib_xml::Style::Pretty)).unwrap();
    }
}

/// The violations of a run, without the accepted ones.
fn own_violations(
    name: &str,
    cib: &Doc,
    active: &Active,
    accepted: Accepted<'_>,
    run: &Run,
) -> Vec<String> {
    if run.violations.is_empty() {
        return Vec::new();
    }
    let Accepted::Inherited(list) = accepted else { return unpinned(name, run) };

    let mut reference = inherited_at_rest(run);
    reference.extend(cluster::run(cib, active, PlanFlags::default(), None).violations);
    reference.retain(|violation| is_listed(list, name, violation.rule));
    subtract(name, run, &reference)
}

fn unpinned(name: &str, run: &Run) -> Vec<String> {
    let own = run.violations.iter().filter(|violation| !is_pinned(name, violation));
    own.map(ToString::to_string).collect()
}

/// The faults of a run's final state that compatibility mode would not repair either.
fn inherited_at_rest(run: &Run) -> Vec<Violation> {
    let is_at_rest = |violation: &Violation| {
        matches!(violation.rule, Rule::Together | Rule::Orphaned | Rule::Convergence)
    };
    if !run.violations.iter().any(is_at_rest) {
        return Vec::new();
    }
    let continued = cluster::run(&cib::prepared(&run.cib), &run.active, PlanFlags::default(), None);
    continued.violations.into_iter().filter(is_at_rest).collect()
}

fn subtract(name: &str, run: &Run, reference: &[Violation]) -> Vec<String> {
    let mut own = Vec::new();
    for violation in &run.violations {
        let is_same =
            |other: &Violation| other.rule == violation.rule && other.subject == violation.subject;
        if reference.iter().any(is_same) {
            println!("as in compatibility mode: {name}: {violation}");
        } else {
            own.push(violation.to_string());
        }
    }
    own
}

fn check_all(directory: &Path, at_least: usize, accepted: Accepted<'_>, parse: fn(&str) -> Doc) {
    let cases = files(directory);
    let count = cases.len();
    assert!(count >= at_least, "only {count} cases");

    let mut faults = Vec::new();
    for (name, text) in tests_effort::sample(cases.iter().filter(|(name, _)| is_selected(name))) {
        let doc = cib::prepared(&parse(text));
        check(name, &doc, &cib::active(&doc), accepted, &mut faults);
    }
    assert!(faults.is_empty(), "{} of {count} cases fail", faults.len());
}

/// The files below a directory, each with its name and contents.
fn files(directory: &Path) -> Vec<(String, String)> {
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let read = |path: &PathBuf| match path.is_dir() {
        true => files(path),
        false => {
            let name = path.file_stem().unwrap().to_string_lossy().into_owned();
            vec![(name, std::fs::read_to_string(path).unwrap())]
        }
    };
    paths.iter().flat_map(read).collect()
}

#[test]
fn rule_files() {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/rules");
    check_all(&rules, 250, Accepted::Pinned, |text| {
        let input = text.lines().take_while(|line| *line != "----");
        let input = input.filter(|line| !line.starts_with('#') && !line.starts_with("expect "));
        small::cib(&input.collect::<Vec<_>>().join("\n"))
    });
}

#[test]
#[ignore = "needs the conformance suites"]
fn conformance_cases() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let beside = root.join("../../../shared/conformance/scheduler/xml");
    let cases = std::env::var_os("SCHEDULER_INPUTS").map_or(beside, Into::into);
    let list = std::fs::read_to_string(root.join("tests/replanning/inherited.txt")).unwrap();
    check_all(&cases, 600, Accepted::Inherited(&list), |xml| Doc::parse(xml).unwrap());
}

/// The seeds in `SEEDS`, or else the usual ones.
fn seeds(usual: impl Iterator<Item = u64>) -> Vec<u64> {
    let Ok(range) = std::env::var("SEEDS") else { return tests_effort::sample(usual).collect() };
    let (from, to) = range.split_once("..").expect("SEEDS is FROM..TO");
    (from.parse().unwrap()..to.parse().unwrap()).collect()
}

#[test]
fn clusters_with_faults() {
    let mut failing = Vec::new();
    for seed in seeds((0..40).chain([333, 587, 659, 916, 1482, 2968, 3111, 3380, 3607, 3663, 3835]))
        .into_iter()
        .filter(|seed| is_selected(&seed.to_string()))
    {
        let run = cluster::run_with_faults(seed);
        show(&seed.to_string(), &run.log, &run.cib);

        let name = format!("{seed} (with faults)");
        if let Some(violation) = unpinned(&name, &run).first() {
            println!("{name}: {violation}");
            failing.push(seed);
        }
    }
    assert!(failing.is_empty(), "these seeds fail: {failing:?}");
}

#[test]
fn generated_clusters() {
    let mut faults = Vec::new();
    for seed in seeds((0..60).chain(REGRESSIONS)) {
        if is_selected(&seed.to_string()) {
            generate::live(seed, |name, cib, active| {
                let known = faults.len();
                let run = check(name, cib, active, Accepted::Pinned, &mut faults);
                Some(run).filter(|_| faults.len() == known)
            })
            .unwrap_or_else(|fault| faults.push(fault));
        }
    }
    assert!(faults.is_empty(), "{} clusters fail:\n{}", faults.len(), faults.join("\n"));
}
