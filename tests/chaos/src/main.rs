//! `cargo xtask chaos`: rounds of random faults on real daemons.

#![forbid(unsafe_code)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail, ensure};
use tests_chaos::{Report, Script, Split, database_faults, keep_directory, run, shrink, split};

const USAGE: &str = "usage: cargo xtask chaos (--minutes N | --rounds N | --pauses | --splits N | --database N) \
                     [--hosts 2|3|5] [--seed S] [--replay FILE] [--tries N] [--keep DIRECTORY] [--keep-all]";
/// Attempts to find a shorter list of faults that still fails.
const TRIES: usize = 8;

struct Options {
    minutes: Option<u64>,
    rounds: Option<u64>,
    hosts: Vec<usize>,
    seed: u64,
    replay: Option<PathBuf>,
    tries: usize,
    keep: PathBuf,
    keep_all: bool,
    pauses: bool,
    splits: Option<u64>,
    /// The number of faults for a database.
    database: Option<u64>,
}

fn options(mut args: impl Iterator<Item = String>) -> anyhow::Result<Options> {
    let fresh = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |time| time.as_secs());
    let mut options = Options {
        minutes: None,
        rounds: None,
        hosts: vec![3, 2, 5],
        seed: fresh * 1000,
        replay: None,
        tries: TRIES,
        keep: "target/chaos".into(),
        keep_all: false,
        pauses: false,
        splits: None,
        database: None,
    };
    while let Some(arg) = args.next() {
        if arg == "--keep-all" {
            options.keep_all = true;
            continue;
        }
        // Each host is paused, with and without its agents, and must rejoin in time.
        if arg == "--pauses" {
            options.pauses = true;
            continue;
        }
        let value = args.next().with_context(|| format!("{arg} needs a value\n{USAGE}"))?;
        let number = || value.parse::<u64>().with_context(|| format!("{arg} {value}\n{USAGE}"));
        match arg.as_str() {
            "--minutes" => options.minutes = Some(number()?),
            "--rounds" => options.rounds = Some(number()?),
            // Two nodes are partitioned this many times, and one of them must survive each time.
            "--splits" => options.splits = Some(number()?),
            "--database" => options.database = Some(number()?),
            "--hosts" => {
                let hosts = number()?;
                ensure!((2..=9).contains(&hosts), "{hosts} hosts are not between 2 and 9");
                options.hosts = vec![hosts as usize];
            }
            "--seed" => options.seed = number()?,
            "--replay" => options.replay = Some(value.into()),
            "--tries" => options.tries = number()? as usize,
            "--keep" => options.keep = value.into(),
            _ => bail!("{arg} is not an option\n{USAGE}"),
        }
    }
    if options.replay.is_some() && options.minutes.is_none() {
        options.rounds.get_or_insert(1);
    }
    if options.pauses && options.minutes.is_none() {
        let hosts = options.hosts[0] as u64;
        options.rounds.get_or_insert(2 * hosts);
    }
    if options.rounds == Some(0) {
        options.hosts.iter().for_each(|hosts| print!("{}", Script::draw(*hosts, options.seed)));
    }
    let limited = options.minutes.is_some() || options.rounds.is_some();
    let kinds = [limited, options.splits.is_some(), options.database.is_some()];
    ensure!(kinds.iter().filter(|is_chosen| **is_chosen).count() == 1, "{USAGE}");
    Ok(options)
}

/// Sums over all rounds.
#[derive(Default)]
struct Total {
    rounds: u64,
    failed: u64,
    faults: usize,
    fences: usize,
    acknowledged: usize,
    longest: Duration,
}

impl Total {
    fn add(&mut self, script: &Script, report: &Report) {
        self.rounds += 1;
        self.failed += u64::from(report.has_failed());
        self.faults += script.faults.len();
        self.fences += report.fences;
        self.acknowledged += report.acknowledged;
        self.longest = self.longest.max(report.settled);
    }
}

fn tell(round: u64, seed: u64, script: &Script, report: &Report) {
    let verdict =
        report.violations.iter().chain(&report.slow).next().map_or("passed", String::as_str);
    println!(
        "round {round}: seed {seed}, {} hosts, {} faults, {} fences, {} changes, runs again after \
         {:.1} s and {} starts by hand (longest pause of the machine {:.1} s): {verdict}",
        script.hosts,
        script.faults.len(),
        report.fences,
        report.acknowledged,
        report.settled.as_secs_f64(),
        report.started,
        report.stall.as_secs_f64(),
    );
    if let Some(pauses) = report.pauses {
        println!(
            "  changes took up to {:.2} s longer during the pauses, and the host was back after up to \
             {:.2} s",
            pauses.change.as_secs_f64(),
            pauses.back.as_secs_f64()
        );
    }
}

/// Searches for a shorter list that still fails, and stores it in the round's directory.
fn shorten(script: &Script, tries: usize, directory: &Path) -> anyhow::Result<()> {
    let scratch = directory.join("shorter");
    let shorter =
        shrink(&script.faults, tries, |faults| match run(&script.with(faults), &scratch, false) {
            Ok(report) => report.has_failed(),
            Err(error) => {
                eprintln!("a shorter list could not be tried: {error:#}");
                false
            }
        });
    let path = directory.join("shortest");
    std::fs::write(&path, script.with(&shorter).to_string())?;
    println!(
        "  shortest list that failed: {} of {} faults, cargo xtask chaos --replay {}",
        shorter.len(),
        script.faults.len(),
        path.display()
    );
    Ok(())
}

fn chaos(options: &Options) -> anyhow::Result<bool> {
    let replay = match &options.replay {
        Some(path) => {
            let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
            let script = text.parse::<Script>().map_err(anyhow::Error::msg);
            Some(script.with_context(|| path.display().to_string())?)
        }
        None => None,
    };
    let begun = Instant::now();
    let time = options.minutes.map(|minutes| Duration::from_secs(60 * minutes));
    let mut total = Total::default();
    for round in 1.. {
        let over = time.is_some_and(|time| begun.elapsed() >= time);
        if over || options.rounds.is_some_and(|rounds| round > rounds) {
            break;
        }
        let seed = options.seed + round - 1;
        let script = if options.pauses {
            let (hosts, turn) = (options.hosts[0], (round - 1) as usize);
            Script::pauses(hosts, turn / 2 % hosts + 1, turn % 2 == 1)
        } else {
            let hosts = options.hosts[(seed % options.hosts.len() as u64) as usize];
            replay.clone().unwrap_or_else(|| Script::draw(hosts, seed))
        };
        let directory = keep_directory(&options.keep, script.hosts, seed);
        let report = run(&script, &directory, options.keep_all)
            .with_context(|| format!("round {round}, seed {seed}"))?;
        tell(round, seed, &script, &report);
        total.add(&script, &report);
        if report.has_failed() {
            println!("  logs, CIBs and all violations: {}", directory.display());
            shorten(&script, options.tries, &directory)?;
        }
    }
    println!(
        "{} rounds, {} faults, {} fences, {} acknowledged changes, everything ran again after at \
         most {:.1} s",
        total.rounds,
        total.faults,
        total.fences,
        total.acknowledged,
        total.longest.as_secs_f64()
    );
    println!("{} passed, {} failed", total.rounds - total.failed, total.failed);
    Ok(total.failed == 0)
}

/// Formats the minimum, median and maximum.
fn spread(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let Some(last) = times.len().checked_sub(1) else { return "never".to_owned() };
    let [lowest, middle, highest] = [0, last / 2, last].map(|at| times[at].as_secs_f64());
    format!("{middle:.1} s ({lowest:.1} to {highest:.1})")
}

fn splits(options: &Options, count: u64) -> anyhow::Result<bool> {
    let mut splits = Vec::new();
    let keep = options.keep.join(format!("splits-seed-{}", options.seed));
    let done = split(count, options.seed, (&keep, options.keep_all), |number, split| {
        let survivors: Vec<String> = split.survivors.iter().map(|n| format!("node{n}")).collect();
        println!(
            "split {number}, {}: survivors {survivors:?}, a node was off after {:.1} s, everything \
             ran after {:.1} s, all in all {:.1} s: {}",
            split.decision,
            split.fenced.as_secs_f64(),
            split.recovered.as_secs_f64(),
            split.took.as_secs_f64(),
            split.violations.first().map_or("passed", String::as_str)
        );
        splits.push(split.clone());
    });
    let passed = splits.iter().filter(|split| split.violations.is_empty()).count();
    let times = |time: fn(&Split) -> Duration| spread(splits.iter().map(time).collect());
    println!(
        "{} splits of two nodes: everything ran on the survivor after {}, and a split took {}",
        splits.len(),
        times(|split| split.recovered),
        times(|split| split.took)
    );
    println!("{passed} passed, {} failed", splits.len() - passed);
    if done.is_err() || passed < splits.len() {
        println!("logs, CIBs and all violations: {}", keep.display());
    }
    done.map(|()| passed == splits.len())
}

fn main() -> ExitCode {
    let run = |options: Options| match (options.splits, options.database) {
        (Some(count), _) => splits(&options, count),
        (_, Some(count)) => database_faults(options.hosts[0], count, options.seed).map(|()| true),
        _ => chaos(&options),
    };
    match options(std::env::args().skip(1)).and_then(run) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("chaos: {error:#}");
            ExitCode::from(64)
        }
    }
}
