//! Prints how long the runs take, and the commit and age of their results.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use super::durations::Durations;
use super::groups::{GROUPS, SHARDS};
use super::plan::{Job, Plan};
use super::record::{Record, Results};

/// A line for the release run and for each shard, and then the tests that have needed a repetition.
pub(super) fn print_shards(plan: &Plan, record: &Record) -> anyhow::Result<()> {
    let durations = Durations::read()?;
    let results = record.results()?;

    let mut runs = vec![("release run", plan.release_run())];
    runs.extend(SHARDS.iter().map(|shard| (shard.name, plan.shard(shard))));
    for (name, jobs) in runs {
        let forecast = durations.forecast(&jobs)?;
        let warning = if forecast.exceeds_budget() { " (too long)" } else { "" };
        println!("{name:15}{forecast}{warning}; {}", summary(&jobs, &results, SystemTime::now()));
    }

    let repeated = repetitions(record)?;
    if !repeated.is_empty() {
        println!("\nThese have passed only when they were repeated; find the cause of each:");
        println!("{}", repeated.join("\n"));
    }
    Ok(())
}

/// A line for each job that has passed after a failure.
pub(super) fn repetitions(record: &Record) -> anyhow::Result<Vec<String>> {
    let results = record.results()?;
    let mut lines = Vec::new();
    for (id, commits) in record.failures()? {
        if let Some(pass) = results.get(&id) {
            lines.push(format!(
                "{id} failed on {}, and passed on {}",
                commits.join(", "),
                pass.commit
            ));
        }
    }
    Ok(lines)
}

/// Each group with all of its tests, and then the shards.
pub(super) fn print_groups(plan: &Plan, record: &Record) -> anyhow::Result<()> {
    let results = record.results()?;
    for group in GROUPS {
        let shard = SHARDS.iter().find(|shard| shard.groups.contains(&group.name));
        let run = shard.map_or("release run", |shard| shard.name);
        let jobs = plan.select(&[group.name])?;

        println!("{:15}{}", group.name, group.contents);
        println!("{:15}{run}; {}", "", summary(&jobs, &results, SystemTime::now()));
    }

    println!();
    print_shards(plan, record)
}

pub(super) fn print_jobs(jobs: &[&Job], record: &Record) -> anyhow::Result<()> {
    let durations = Durations::read()?;
    let results = record.results()?;

    println!("{:17}{:18}name", "seconds", "passed on");
    for job in jobs {
        let id = job.id();
        let commit = results.get(&id).map_or("-", |pass| pass.commit.as_str());
        println!("{}  {commit:18}{id}", durations.of(job)?);
    }

    let summary = summary(jobs, &results, SystemTime::now());
    println!("\nWith the builds: {}; {summary}", durations.forecast(jobs)?);
    Ok(())
}

/// The age is that of the oldest result, so that one repeated test does not make a shard look fresh.
fn summary(jobs: &[&Job], results: &Results, now: SystemTime) -> String {
    let passes = Vec::from_iter(jobs.iter().filter_map(|job| results.get(&job.id())));
    let Some(oldest) = passes.iter().map(|pass| pass.ended).min() else {
        return "no result".to_owned();
    };

    let commits = BTreeSet::from_iter(passes.iter().map(|pass| pass.commit.as_str()));
    let commits = Vec::from_iter(commits).join(", ");
    let age = age(now.duration_since(oldest).unwrap_or_default());
    if passes.len() == jobs.len() {
        format!("passed on {commits}, {age} ago")
    } else {
        format!("unfinished: {} of {} passed on {commits}, {age} ago", passes.len(), jobs.len())
    }
}

fn age(time: Duration) -> String {
    let minutes = time.as_secs() / 60;
    let hours = minutes / 60;
    match hours {
        ..2 => format!("{minutes} min"),
        2..48 => format!("{hours} hours"),
        _ => format!("{} days", hours / 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::full::record::Pass;

    #[test]
    fn a_summary_has_all_commits_and_the_age_of_the_oldest_result() {
        let plan = Plan::read().unwrap();
        let jobs = plan.select(&["docs", "model"]).unwrap();
        let now = SystemTime::now();
        let result = |id: &str, commit, hours: u64| {
            let ended = now - Duration::from_secs(hours * 3600);
            (id.to_owned(), Pass { ended, ..Pass::now(id, commit, Duration::ZERO) })
        };

        let mut results = Results::new();
        assert_eq!(summary(&jobs, &results, now), "no result");

        results.extend([result("docs", "2222", 1)]);
        assert_eq!(summary(&jobs, &results, now), "unfinished: 1 of 2 passed on 2222, 60 min ago");

        results.extend([result("model", "1111", 80)]);
        assert_eq!(summary(&jobs, &results, now), "passed on 1111, 2222, 3 days ago");
    }
}
