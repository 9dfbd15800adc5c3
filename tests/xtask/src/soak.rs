//! `cargo xtask soak`: searches for defects with new seeds.
//!
//! A search is one shell command that contains its seed, so the same command replays a finding.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail, ensure};

use crate::steps::Steps;
use crate::{PROFILE, built, gate, in_repository, nextest, packages, run};

/// More than any search uses in one turn.
const SEEDS_PER_TURN: u64 = 1000;

struct Search {
    name: &'static str,
    needs_root: bool,
    command: fn(u64) -> String,
}

const SEARCHES: [Search; 13] = [
    Search {
        name: "cluster",
        needs_root: false,
        command: |seed| {
            format!("{} --from {seed} --seeds 50 --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "procedures",
        needs_root: false,
        command: |seed| {
            let runs = format!("--script procedures --nodes 2,3,5 --from {seed} --seeds 100");
            format!("{} {runs} --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "verdicts",
        needs_root: false,
        command: |seed| {
            let runs = format!("--script verdicts --nodes 2,3,5 --from {seed} --seeds 50");
            format!("{} {runs} --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "volumes",
        needs_root: false,
        command: |seed| {
            let runs = format!("--script volumes --nodes 2,3 --from {seed} --seeds 20");
            format!("{} {runs} --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "deployments",
        needs_root: false,
        command: |seed| {
            let runs = format!("--script deployment --nodes 3,5 --from {seed} --seeds 25");
            format!("{} {runs} --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "forecasts",
        needs_root: false,
        command: |seed| {
            let runs = format!("--script forecasts --nodes 3 --from {seed} --seeds 42");
            format!("{} {runs} --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "drills",
        needs_root: false,
        command: |seed| {
            let runs = format!("--script drills --nodes 3 --from {seed} --seeds 50");
            format!("{} {runs} --record {}", program("tests-sim"), gate::SEEDS)
        },
    },
    Search {
        name: "database",
        needs_root: false,
        command: |seed| format!("{} --from {seed} --seeds 500", program("tests-database")),
    },
    Search {
        name: "replanning",
        needs_root: false,
        command: |seed| {
            let clusters = tests("-p crm-scheduler --test integration clusters_with_faults");
            format!("SEEDS={seed}..{} {clusters}", seed + 500)
        },
    },
    Search {
        name: "properties",
        needs_root: false,
        command: |seed| {
            let ring = format!("SEEDS={seed}-{} {}", seed + 30, tests("-p membership-totem"));
            let plans =
                tests("-p crm-scheduler -p cli-systole --test integration -- random:: plans::");
            format!("export PROPTEST_RNG_SEED={seed}; {ring} && {plans}")
        },
    },
    Search {
        name: "fuzz",
        needs_root: false,
        command: |seed| {
            format!(
                "SYSTOLE_FUZZ_SEED={seed} SYSTOLE_FUZZ_MUTATIONS=5000 {}",
                tests("-p tests-fuzz")
            )
        },
    },
    Search {
        name: "chaos",
        needs_root: true,
        command: |seed| format!("{} --seed {seed} --rounds 3", program("tests-chaos")),
    },
    Search {
        name: "database-chaos",
        needs_root: true,
        command: |seed| format!("{} --seed {seed} --database 10", program("tests-chaos")),
    },
];

fn program(name: &str) -> String {
    format!("'{}'", built(PROFILE).join(name).to_string_lossy().replace('\'', r"'\''"))
}

fn tests(selection: &str) -> String {
    format!(
        "SYSTOLE_TESTS=all cargo test --quiet --profile {PROFILE} -p tests-features {selection}"
    )
}

/// Runs the named searches, or all, in turn. The one that is running when the time is up is completed.
pub(crate) fn search(minutes: &str, names: &[&str]) -> anyhow::Result<()> {
    let minutes: u32 =
        minutes.parse().with_context(|| format!("--minutes {minutes} is not a whole number"))?;
    let mut searches = select(names)?;
    let mut steps = Steps::new();

    if let Err(reason) = packages::can_install() {
        for search in searches.extract_if(.., |search| search.needs_root) {
            steps.skip(search.name, &reason);
        }
        ensure!(!searches.is_empty(), "no search can run: {reason}");
    } else if searches.iter().any(|search| search.needs_root) {
        packages::install(&packages::BASIC)?;
        packages::install(&packages::CHAOS)?;
    }
    nextest::build()?;

    let end = Instant::now() + Duration::from_mins(minutes.into());
    let mut seed = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * SEEDS_PER_TURN;
    for search in searches.iter().cycle() {
        let command = (search.command)(seed);
        steps.run(search.name, || {
            println!("{command}");
            let result = run(in_repository("sh").args(["-c", &command]));
            result.ok().with_context(|| format!("replay it with: {command}"))
        });

        seed += SEEDS_PER_TURN;
        if Instant::now() >= end {
            break;
        }
    }
    steps.finish()
}

fn select(names: &[&str]) -> anyhow::Result<Vec<&'static Search>> {
    let all = SEARCHES.map(|search| search.name);
    if let Some(unknown) = names.iter().find(|name| !all.contains(name)) {
        bail!("there is no search '{unknown}'; the searches are {}", all.join(", "));
    }
    Ok(SEARCHES.iter().filter(|search| names.is_empty() || names.contains(&search.name)).collect())
}
