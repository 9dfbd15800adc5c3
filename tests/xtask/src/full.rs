//! `cargo xtask test --full` and `--release-run`: all repeatable tests. Random searches are in `soak.rs`.
//!
//! Every test belongs to a group, and runs either in the release run or in one shard. The release run counts only
//! results of the present commit. Elsewhere a result stays valid when the source changes, so whoever makes a fix
//! decides which groups run again.

mod checks;
mod commit;
mod durations;
mod groups;
mod plan;
mod record;
mod report;
mod runner;
mod slots;

use std::fs;

use anyhow::{Context, anyhow, bail, ensure};

use self::durations::Durations;
use self::plan::{Job, Plan};
use self::record::{Record, Results};
use self::runner::Runner;
use crate::steps::Missing;
use crate::{PROFILE, RELEASE, USAGE, conformance, root};

const OPTIONS: [&str; 7] = [
    "--full",
    "--list",
    "--no-skip",
    "--release-run",
    "--resume",
    "--save-durations",
    "--test-build",
];

struct Options<'a> {
    /// The selected groups and shards.
    names: Vec<&'a str>,
    /// The build profile of the programs under test. Each has a record of its own.
    profile: &'static str,
    missing: Missing,
    /// Leave out what has passed.
    resumes: bool,
}

/// `words` are those after `cargo xtask test`.
pub(crate) fn command(words: &[&str]) -> anyhow::Result<()> {
    let (flags, names): (Vec<&str>, Vec<&str>) = words.iter().partition(|w| w.starts_with('-'));
    if let Some(unknown) = flags.iter().find(|flag| !OPTIONS.contains(flag)) {
        bail!("unknown option {unknown}\n{USAGE}");
    }

    let options = Options {
        names,
        profile: if flags.contains(&"--test-build") { PROFILE } else { RELEASE },
        missing: if flags.contains(&"--no-skip") { Missing::Fail } else { Missing::Skip },
        resumes: flags.contains(&"--resume"),
    };
    let is_release_run = flags.contains(&"--release-run");
    if is_release_run && (!options.names.is_empty() || options.profile != RELEASE) {
        bail!("--release-run has fixed contents, and takes neither a name nor --test-build");
    }

    let plan = Plan::read()?;
    let record = Record::of_profile(options.profile);
    let jobs = if is_release_run { plan.release_run() } else { plan.select(&options.names)? };

    if flags.contains(&"--save-durations") {
        save_durations(&plan, &record)
    } else if !flags.contains(&"--list") {
        let outcome = if is_release_run {
            release_run(jobs, &record, &options)
        } else {
            full_run(jobs, &record, &options)
        };
        println!();
        report::print_shards(&plan, &record)?;
        outcome
    } else if is_release_run || !options.names.is_empty() {
        report::print_jobs(&jobs, &record)
    } else {
        report::print_groups(&plan, &record)
    }
}

/// Fails unless the tree is a commit that has passed its release run.
pub(crate) fn ensure_release_run_passed() -> anyhow::Result<()> {
    let plan = Plan::read()?;
    let record = Record::of_profile(RELEASE);
    ensure_passed_on(&commit::clean(&root())?, plan.release_run(), &record.results()?)?;
    report::print_shards(&plan, &record)
}

fn full_run(mut jobs: Vec<&Job>, record: &Record, options: &Options<'_>) -> anyhow::Result<()> {
    if options.resumes {
        let results = record.results()?;
        jobs.retain(|job| !results.contains_key(&job.id()));
    }

    let runner = Runner::new(record, options.profile, options.missing);
    runner.run(&jobs).context("add --resume to run only the tests that have not passed")
}

fn release_run(jobs: Vec<&Job>, record: &Record, options: &Options<'_>) -> anyhow::Result<()> {
    let commit = commit::clean(&root())?;
    // Fail before anything is built.
    conformance::suites(&root(), &[conformance::SCHEDULER])
        .map_err(|reason| anyhow!("a release run needs the scheduler's cases: {reason}"))?;

    let mut open = jobs.clone();
    if options.resumes {
        open = not_passed_on(&commit, open, &record.results()?);
    }

    let runner = Runner::new(record, options.profile, options.missing).only_on_one_commit();
    runner.run(&open).context("add --resume to run only what has not passed on this commit")?;

    ensure_passed_on(&commit, jobs, &record.results()?)?;
    println!("The release run has passed on {commit}");
    Ok(())
}

fn not_passed_on<'a>(commit: &str, mut jobs: Vec<&'a Job>, results: &Results) -> Vec<&'a Job> {
    jobs.retain(|job| results.get(&job.id()).is_none_or(|pass| pass.commit != commit));
    jobs
}

fn ensure_passed_on(commit: &str, jobs: Vec<&Job>, results: &Results) -> anyhow::Result<()> {
    let total = jobs.len();
    let open = not_passed_on(commit, jobs, results);
    ensure!(
        open.is_empty(),
        "commit {commit} has not passed its release run: {} of {total} tests and steps are open, such as \
         '{}'. Run 'cargo xtask test --release-run --resume'",
        open.len(),
        open[0].id()
    );
    Ok(())
}

fn save_durations(plan: &Plan, record: &Record) -> anyhow::Result<()> {
    let mut durations = Durations::read()?;
    durations.refresh(&plan.all(), &record.passes()?);

    fs::write(root().join(durations::FILE), durations.to_string())
        .with_context(|| format!("cannot write {}", durations::FILE))?;
    report::print_shards(plan, record)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::record::Pass;
    use super::*;

    fn all_passed_on(commit: &str, jobs: &[&Job]) -> Results {
        jobs.iter().map(|job| (job.id(), Pass::now(&job.id(), commit, Duration::ZERO))).collect()
    }

    #[test]
    fn a_release_needs_every_result_on_its_own_commit() {
        let plan = Plan::read().unwrap();
        let jobs = plan.release_run();
        let mut results = all_passed_on("1111", &jobs);
        ensure_passed_on("1111", jobs.clone(), &results).unwrap();

        let error = ensure_passed_on("2222", jobs.clone(), &results).unwrap_err().to_string();
        assert!(error.contains("2222 has not passed") && error.contains("--resume"), "{error}");

        results.remove("conformance");
        let error = ensure_passed_on("1111", jobs, &results).unwrap_err().to_string();
        assert!(error.contains(": 1 of ") && error.contains("'conformance'"), "{error}");
    }

    #[test]
    fn a_resumed_release_run_repeats_results_of_other_commits_and_of_changed_trees() {
        let plan = Plan::read().unwrap();
        let jobs = plan.release_run();
        let mut results = all_passed_on("2222", &jobs);
        results.extend(all_passed_on("1111", &jobs[..1]));
        results.extend(all_passed_on("2222-dirty", &jobs[1..2]));

        let open = not_passed_on("2222", jobs.clone(), &results);
        assert_eq!(Vec::from_iter(open.iter().map(|job| job.id())), [jobs[0].id(), jobs[1].id()]);
    }

    #[test]
    fn the_release_run_cannot_be_narrowed() {
        for word in ["database", "--test-build"] {
            let error = command(&["--release-run", "--list", word]).unwrap_err().to_string();
            assert!(error.contains("fixed contents"), "{error}");
        }
    }
}
