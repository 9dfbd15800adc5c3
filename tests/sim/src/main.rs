//! Runs seeds of the simulator: `tests-sim [--nodes N,…] [--seeds COUNT] [--from SEED] [--chaos
//! SECONDS] [--script NAME] [--trace]`. Without `--from`, fresh seeds are used and printed. A failing run is
//! shrunk and printed as text, which `--replay FILE` reruns while printing the events. Without `--nodes`,
//! each seed runs on 2, 3 and 5 nodes, and about one in three also on another size up to 9.
//!
//! `--list FILE` runs the seeds in a file, which has such arguments on each line. `--record FILE` appends
//! a line for each run that fails.
//!
//! `--mutant NAME` enables a deliberate defect and runs until a checker detects it, at most 300
//! times; `--mutants` does this for each defect. Both need the feature `mutants`.

#![forbid(unsafe_code)]

use std::cell::RefCell;
use std::io::Write;
use std::panic::{UnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use membership_base::mutant::{self, Mutant};
use tests_sim::{Case, HUNTERS, Report, SCRIPTS, Scenario, Script};

/// The number of runs within which a mutant must be detected.
const MUTANT_RUNS: u64 = 300;

/// Immediate consequences of a step are handled recursively, which may exceed the default stack.
const STACK: usize = 64 << 20;

/// The number of failing runs that are shrunk.
const SHORTENED: u64 = 3;

/// Cluster sizes for all seeds, and additional ones for every fourth seed.
const SIZES: [&[u32]; 2] = [&[2, 3, 5], &[4, 6, 7, 9]];

/// A scripted run, with its name.
type NamedScript = (&'static str, Script);

struct Options {
    nodes: Vec<u32>,
    seeds: u64,
    from: u64,
    chaos_ms: u64,
    trace: bool,
    mutants: Vec<Mutant>,
    script: Option<NamedScript>,
    replay: Option<String>,
    list: Option<String>,
    record: Option<String>,
}

fn options(mut args: impl Iterator<Item = String>) -> Result<Options, String> {
    let fresh = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |d| d.as_secs() * 1000);
    let mut out = Options {
        nodes: Vec::new(),
        seeds: 150,
        from: fresh,
        chaos_ms: 40_000,
        trace: false,
        mutants: Vec::new(),
        script: None,
        replay: None,
        list: None,
        record: None,
    };
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--trace" => {
                out.trace = true;
                continue;
            }
            "--mutants" => {
                // The model checker in `fates.rs` finds these.
                let of_model = [
                    Mutant::ReadingProves,
                    Mutant::StaleProof,
                    Mutant::EndlessGrace,
                    Mutant::MarginWithoutContact,
                    Mutant::ShortPromise,
                    Mutant::WitnessVotesTwice,
                    Mutant::UnheardYielding,
                ];
                out.mutants = Mutant::ALL
                    .iter()
                    .copied()
                    .filter(|mutant| !of_model.contains(mutant))
                    .collect();
                continue;
            }
            _ => {}
        }
        let value = args.next().ok_or_else(|| format!("{arg} needs a value"))?;
        let number =
            |text: &str| text.parse::<u64>().map_err(|_| format!("{arg}: not a number: {text}"));
        match arg.as_str() {
            "--nodes" => {
                out.nodes = value
                    .split(',')
                    .map(|n| n.parse().map_err(|_| format!("{arg}: not a number: {n}")))
                    .collect::<Result<_, _>>()?;
            }
            "--seeds" => out.seeds = number(&value)?,
            "--from" => out.from = number(&value)?,
            "--chaos" => out.chaos_ms = number(&value)? * 1000,
            "--script" => {
                let found = SCRIPTS.iter().find(|(name, _)| *name == value);
                out.script = Some(*found.ok_or_else(|| format!("unknown script: {value}"))?);
            }
            "--mutant" => out.mutants.push(named(&value)?),
            "--replay" => out.replay = Some(value),
            "--list" => out.list = Some(value),
            "--record" => out.record = Some(value),
            _ => return Err(format!("unknown option: {arg}")),
        }
    }
    if !out.mutants.is_empty() && !mutant::BUILT_IN {
        return Err("this build has no mutants: build it with --features mutants".into());
    }
    Ok(out)
}

fn named(name: &str) -> Result<Mutant, String> {
    let found = Mutant::ALL.iter().find(|mutant| mutant.name() == name);
    let names: Vec<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
    found.copied().ok_or_else(|| format!("unknown mutant: {name} (known: {})", names.join(", ")))
}

thread_local! {
    /// The message and position of this thread's last panic.
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Stores panic messages for the report of the run.
fn keep_panics() {
    std::panic::set_hook(Box::new(move |info| PANIC.set(info.to_string())));
}

/// Turns a panic of a run into a violation, so that the other runs continue.
fn contained(run: impl FnOnce() -> Report + UnwindSafe) -> Report {
    catch_unwind(run).unwrap_or_else(|_| Report {
        violation: Some(PANIC.take()),
        digest: 0,
        counts: Default::default(),
    })
}

/// Runs a job, with or without a mutant.
fn run_with(mutant: Option<Mutant>, job: &Job) -> Report {
    mutant::set(mutant);
    contained(|| job.script.map_or(tests_sim::run as Script, |(_, script)| script)(&job.scenario))
}

/// Calls `each` for the jobs on all processors until it returns true.
fn on_all_processors(jobs: &[Job], each: impl Fn(usize, &Job) -> bool + Sync) {
    let (next, stop) = (AtomicU64::new(0), AtomicU64::new(0));
    let work = || {
        while stop.load(Ordering::Relaxed) == 0 {
            let ix = next.fetch_add(1, Ordering::Relaxed) as usize;
            let Some(job) = jobs.get(ix) else { break };
            if each(ix, job) {
                stop.store(1, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let thread = std::thread::Builder::new().stack_size(STACK);
            if let Err(error) = thread.spawn_scoped(scope, work) {
                eprintln!("tests-sim: cannot start a thread: {error}");
            }
        }
    });
}

/// A run of a seed.
struct Job {
    scenario: Scenario,
    script: Option<NamedScript>,
}

impl Job {
    /// The arguments that run this job alone.
    fn arguments(&self) -> String {
        let Scenario { nodes, seed, chaos_ms, .. } = self.scenario;
        let script = self.script.map_or(String::new(), |(name, _)| format!(" --script {name}"));
        format!("--nodes {nodes} --from {seed} --seeds 1 --chaos {}{script}", chaos_ms / 1000)
    }
}

/// The jobs of a list of seeds.
fn listed(text: &str) -> Result<Vec<Job>, String> {
    let mut jobs = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let words: Vec<&str> = line.split('#').next().unwrap_or("").split_whitespace().collect();
        if words.is_empty() {
            continue;
        }
        if !words.contains(&"--from") {
            return Err(format!("line {number}: without --from, the seeds differ in each run"));
        }
        let options = options(words.into_iter().map(str::to_owned));
        jobs.extend(scenarios(&options.map_err(|error| format!("line {number}: {error}"))?));
    }
    if jobs.is_empty() { Err("it lists no seeds".into()) } else { Ok(jobs) }
}

/// Appends a job to a list of seeds.
fn record(file: &str, job: &Job) -> std::io::Result<()> {
    let mut list = std::fs::OpenOptions::new().append(true).create(true).open(file)?;
    list.write_all(format!("{}\n", job.arguments()).as_bytes())
}

/// The runs for detecting a mutant: random ones, and for each seed a script.
fn hunts(options: &Options, mutant: Mutant) -> Vec<Job> {
    // Other runs have no procedures, and rarely the right quirk at the right time.
    let own_script = match mutant {
        Mutant::NoClaims | Mutant::NoUndo => Some("procedures"),
        Mutant::FenceDuringRepair | Mutant::RepairInSplit => Some("bad-storage"),
        Mutant::UntrackedMigration => Some("remote-life"),
        Mutant::NoServiceTimeouts | Mutant::NoForcedStop => Some("slow-stops"),
        Mutant::WrongCleanup | Mutant::WrongResumption => Some("past"),
        Mutant::ForecastPoweredBmc
        | Mutant::ForecastWithoutRace
        | Mutant::ForecastDeadWitness
        | Mutant::TimerProvesStart
        | Mutant::ForecastWithoutReset => Some("forecasts"),
        Mutant::NoYielding => Some("splits"),
        Mutant::PreviewWithoutMembers => Some("previews"),
        Mutant::MigrationUnguarded => Some("reversed-migrations"),
        Mutant::TrustedCopy => Some("volumes"),
        Mutant::BlindGuard
        | Mutant::HiddenOutage
        | Mutant::ReadyWithoutFence
        | Mutant::ReadyWithoutQuorum => Some("verdicts"),
        Mutant::ContradictedDevice
        | Mutant::NoRaceMargin
        | Mutant::ReadingEndsRace
        | Mutant::KilledCheck
        | Mutant::ReadingFences
        | Mutant::LateWatchdog => Some("bad-devices"),
        _ => None,
    };
    if let Some(wanted) = own_script {
        let script = SCRIPTS.into_iter().find(|(name, _)| *name == wanted);
        let scenario = |seed| Scenario { nodes: 3, seed, chaos_ms: 0, trace: options.trace };
        let seeds = options.from..options.from + MUTANT_RUNS;
        return seeds.map(|seed| Job { scenario: scenario(seed), script }).collect();
    }

    let sizes = if options.nodes.is_empty() { SIZES[0] } else { &options.nodes[..] };
    let each = MUTANT_RUNS.div_ceil(sizes.len() as u64 + 1);
    let mut jobs = Vec::new();
    for seed in options.from..options.from + each {
        let &Options { chaos_ms, trace, .. } = options;
        let of = |nodes| Scenario { nodes, seed, chaos_ms, trace };
        jobs.extend(sizes.iter().map(|nodes| Job { scenario: of(*nodes), script: None }));
        let script = SCRIPTS[(seed % HUNTERS as u64) as usize];
        jobs.push(Job { scenario: of(5), script: Some(script) });
    }
    jobs
}

fn scenarios(options: &Options) -> Vec<Job> {
    let &Options { from, seeds, chaos_ms, trace, script, .. } = options;
    let of = |seed, nodes| Scenario { nodes, seed, chaos_ms, trace };
    let sizes = |seed: u64| match options.nodes.is_empty() {
        false => options.nodes.clone(),
        true => {
            let also = SIZES[1][(seed / 4 % SIZES[1].len() as u64) as usize];
            // With these seeds, four nodes have a witness, so one half of an even split can stay quorate.
            let also =
                if seed % 16 == 2 { Some(4) } else { seed.is_multiple_of(4).then_some(also) };
            SIZES[0].iter().copied().chain(also).collect()
        }
    };
    let all =
        (from..from + seeds).flat_map(|seed| sizes(seed).into_iter().map(move |n| of(seed, n)));
    all.map(|scenario| Job { scenario, script }).collect()
}

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("tests-sim: {error}");
        ExitCode::from(64)
    })
}

fn run() -> Result<ExitCode, String> {
    let options = options(std::env::args().skip(1))?;
    keep_panics();
    if let Some(file) = &options.replay {
        return Ok(replay(file));
    }
    let good = if !options.mutants.is_empty() {
        mutants(&options)
    } else if let Some(file) = &options.list {
        let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
        let jobs = text.and_then(|text| listed(&text)).map_err(|e| format!("{file}: {e}"))?;
        println!("seeds of {file}");
        seeds(&jobs, options.record.as_deref())
    } else {
        println!("seeds {} to {}", options.from, options.from + options.seeds.saturating_sub(1));
        let have_passed = seeds(&scenarios(&options), options.record.as_deref());
        are_forecasts_definite() && have_passed
    };
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs a printed case again and prints the events.
fn replay(file: &str) -> ExitCode {
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let case = match text.and_then(|text| Case::parse(&text)) {
        Ok(case) => case,
        Err(error) => {
            eprintln!("tests-sim: {file}: {error}");
            return ExitCode::from(64);
        }
    };
    let violation = with_room(|| contained(|| case.narrate()).violation);
    println!("{}", violation.as_deref().unwrap_or("no violation"));
    if violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs `work` on a thread with a large stack.
fn with_room<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK).spawn_scoped(scope, work);
        let done = thread.expect("a thread can be started").join();
        done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Shrinks a failing run.
fn shortened(scenario: &Scenario) -> Case {
    let scenario = Scenario { trace: false, ..scenario.clone() };
    Case::of(&scenario).shrink(|case| contained(|| case.run()).violation.is_some())
}

/// Runs all jobs, and appends those that fail to `list`. Returns whether all have passed.
fn seeds(jobs: &[Job], list: Option<&str>) -> bool {
    let (ran, failed) = (AtomicU64::new(0), AtomicU64::new(0));
    let totals: [AtomicU64; 5] = Default::default();
    on_all_processors(jobs, |_, job| {
        let report = run_with(None, job);
        ran.fetch_add(1, Ordering::Relaxed);
        for (total, count) in totals.iter().zip(report.counts) {
            total.fetch_add(count, Ordering::Relaxed);
        }
        if let Some(violation) = report.violation {
            let nth = failed.fetch_add(1, Ordering::Relaxed);
            let Scenario { nodes, seed, .. } = job.scenario;
            println!(
                "failed: seed {seed} on {nodes} nodes: {violation}\n  replay: cargo run --profile ci -p \
                 tests-sim -- {} --trace",
                job.arguments()
            );
            match list.map(|file| (file, record(file, job))) {
                Some((file, Ok(()))) => println!("  added to {file}"),
                Some((file, Err(error))) => println!("  cannot add it to {file}: {error}"),
                None => {}
            }
            if nth < SHORTENED && job.script.is_none() {
                println!("seed {seed} on {nodes} nodes, shortened:\n{}", shortened(&job.scenario));
            }
        }
        false
    });
    let failed = failed.load(Ordering::Relaxed);
    let [packets, agents, fences, writes, faults] = totals.map(AtomicU64::into_inner);
    println!(
        "{packets} datagrams, {agents} agent runs, {fences} fences, {writes} acknowledged \
         changes, {faults} faults"
    );
    let passed = ran.load(Ordering::Relaxed).saturating_sub(failed);
    let forecasts = tests_sim::Tally::so_far();
    if forecasts.compared > 0 {
        println!("{forecasts}");
    }
    println!("{passed} passed, {failed} failed");
    failed == 0 && passed == jobs.len() as u64
}

/// Only a range of seeds is a fair sample. A list keeps the hard cases, for many of which "unknown" is the right forecast.
fn are_forecasts_definite() -> bool {
    let has_too_many_unknown = tests_sim::Tally::so_far().has_too_many_unknown();
    if has_too_many_unknown {
        println!(
            "failed: more than 2 % of the forecasts were unknown; --trace shows their reasons"
        );
    }
    !has_too_many_unknown
}

/// Tries each mutant; returns whether the checkers have detected all of them.
fn mutants(options: &Options) -> bool {
    println!("seeds from {}", options.from);
    let mut survived = 0;
    for mutant in &options.mutants {
        let name = mutant.name();
        let jobs =
            if options.script.is_some() { scenarios(options) } else { hunts(options, *mutant) };
        match hunt(*mutant, &jobs) {
            Some(Found { ix, violation }) => {
                let Scenario { nodes, seed, .. } = &jobs[ix].scenario;
                let run = ix + 1;
                println!("{name:28} run {run:3}, seed {seed} on {nodes} nodes: {violation}");
            }
            None => {
                survived += 1;
                println!("failed: {name} survived {} runs", jobs.len());
            }
        }
    }
    println!("{} passed, {survived} failed", options.mutants.len() - survived);
    survived == 0
}

struct Found {
    /// Index of the run.
    ix: usize,
    violation: String,
}

/// The first run that detects a mutant. Runs that also fail without the mutant do not count.
fn hunt(mutant: Mutant, jobs: &[Job]) -> Option<Found> {
    let first: Mutex<Option<Found>> = Mutex::new(None);
    on_all_processors(jobs, |ix, job| {
        let Some(violation) = run_with(Some(mutant), job).violation else { return false };
        if run_with(None, job).violation.is_some() {
            return false;
        }
        let mut first = first.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if first.as_ref().is_none_or(|known| ix < known.ix) {
            *first = Some(Found { ix, violation });
        }
        true
    });
    first.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_job_is_read_back_as_the_same_job() {
        let script = SCRIPTS[0].0;
        let text = format!("# a comment\n\n--nodes 4,5 --from 7 --seeds 1 --script {script} # why");
        let arguments = |jobs: Vec<Job>| jobs.iter().map(Job::arguments).collect::<Vec<_>>();
        let lines = arguments(listed(&text).unwrap());
        assert_eq!(lines[1], format!("--nodes 5 --from 7 --seeds 1 --chaos 40 --script {script}"));
        assert_eq!(arguments(listed(&lines.join("\n")).unwrap()), lines);
    }

    #[test]
    fn a_list_without_fixed_seeds_is_refused() {
        assert!(listed("--from 1\n--seeds 3").err().unwrap().starts_with("line 2: without --from"));
        assert!(listed("# nothing").is_err());
    }

    #[test]
    fn a_panic_is_a_violation_with_its_message_and_location() {
        keep_panics();
        let report = contained(|| panic!("an invariant of the ring is broken"));
        let violation = report.violation.unwrap_or_default();
        assert!(violation.contains("an invariant of the ring is broken"), "{violation}");
        assert!(violation.contains(file!()), "{violation}");
    }
}
