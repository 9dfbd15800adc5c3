//! `systole compare`: compares Systole's plans with those of a local Pacemaker.
//!
//! Pacemaker saves its scheduler inputs. Each input is replanned twice: by Systole in this process, and by
//! Pacemaker's `crm_simulate`. Neither queries nor modifies the running cluster.

mod difference;
mod inputs;
pub(crate) mod pacemaker;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use admin_base::dates::Date;
use admin_base::print::stdout_is_closed;
use admin_ops::time;
use anyhow::ensure;
use crm_scheduler::{PlanFlags, schedule};
use serde::Serialize;

use self::difference::{Difference, differences};
use self::inputs::Input;
use crate::{cib, text_of};

/// Exit status if a plan differs, or could not be compared.
const DIFFERS: i32 = 1;
/// Default duration of `--follow`, in seconds.
const DAY: &str = "86400";
/// Poll interval for new inputs.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Directory in which Pacemaker saves its scheduler inputs
    #[arg(long, value_name = "DIRECTORY", default_value = "/var/lib/pacemaker/pengine")]
    inputs: PathBuf,
    /// Maximum number of existing inputs to compare; the newest are chosen
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    limit: usize,
    /// Keep comparing newly saved inputs for this time (default: one day)
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = DAY)]
    follow: Option<u64>,
}

/// Comparison result for one input.
#[derive(Serialize)]
struct Comparison {
    input: String,
    at_ms: u64,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "lowercase")]
enum Outcome {
    Same,
    Different { differences: Vec<Difference> },
    Failed { error: String },
}

/// Number of inputs per outcome.
#[derive(Default, Serialize)]
struct Summary {
    same: u64,
    different: u64,
    failed: u64,
}

pub(crate) fn run(args: &Args, json: bool) -> anyhow::Result<i32> {
    let program = pacemaker::program()?;
    if !json {
        outln!(
            "Running the schedulers of Pacemaker ({}) and Systole on the same inputs. Only the actions and \
             their nodes are compared, not their order and parameters.",
            program.display()
        );
    }
    let (began, max_wait) = (Instant::now(), Duration::from_secs(args.follow.unwrap_or_default()));
    let mut summary = Summary::default();
    let mut last: Option<Input> = None;
    // Pacemaker keeps thousands of inputs. The limit does not apply to new ones.
    let mut limit = args.limit;
    loop {
        let mut found = inputs::after(&args.inputs, last.as_ref(), SystemTime::now())?;
        last = found.last().cloned().or(last);
        found.drain(..found.len().saturating_sub(limit));
        limit = usize::MAX;
        for input in found.iter().take_while(|_| !stdout_is_closed()) {
            let compared = Comparison::of(input, &program);
            summary.add(&compared.outcome);
            tell(&compared, json)?;
        }
        if began.elapsed() >= max_wait || stdout_is_closed() {
            break;
        }
        thread::sleep(PAUSE);
    }
    ensure!(
        last.is_some(),
        "no scheduler inputs found in {}: Pacemaker saves them on its DC; find that node with 'crmadmin \
         --dc_lookup'",
        args.inputs.display()
    );
    tell(&summary, json)?;
    Ok(if summary.different + summary.failed == 0 { 0 } else { DIFFERS })
}

/// The names of those of the newest `limit` inputs whose plans differ or cannot be compared.
pub(crate) fn differing(directory: &Path, limit: usize) -> anyhow::Result<Vec<String>> {
    let program = pacemaker::program()?;
    let all = inputs::after(directory, None, SystemTime::now())?;
    let paths = all.iter().rev().take(limit).map(|input| &input.path);
    let differing =
        paths.filter(|path| !compare(path, &program).is_ok_and(|found| found.is_empty()));
    Ok(differing.filter_map(|path| Some(path.file_name()?.display().to_string())).collect())
}

/// Prints one line of JSON, or human-readable text.
fn tell(what: &(impl Serialize + fmt::Display), json: bool) -> anyhow::Result<()> {
    match json {
        true => outln!("{}", serde_json::to_string(what)?),
        false => outln!("{what}"),
    }
    Ok(())
}

impl Comparison {
    fn of(input: &Input, program: &Path) -> Comparison {
        let outcome = match compare(&input.path, program) {
            Ok(differences) if differences.is_empty() => Outcome::Same,
            Ok(differences) => Outcome::Different { differences },
            Err(error) => Outcome::Failed { error: text_of(&error) },
        };
        Comparison { input: input.path.display().to_string(), at_ms: input.saved_ms(), outcome }
    }
}

/// Plans an input with both schedulers and compares the results.
fn compare(input: &Path, program: &Path) -> anyhow::Result<Vec<Difference>> {
    let text = cib::read(input)?;
    let doc = Arc::new(cib::parse(input, &text)?);
    let graph = pacemaker::graph(program, &text)?;
    // Both use the time of the original plan.
    let noted = doc.root().attr("execution-date").and_then(|seconds| seconds.parse().ok());
    let now = noted.map_or_else(Date::now, Date::local).time();
    // Plan as for real execution. Ignore changed secrets, as crm_simulate does.
    let flags = PlanFlags { sanitized: true, ..PlanFlags::for_explanation() };
    Ok(differences(&schedule(&doc, now, flags, 0), &graph))
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.input.rsplit('/').next().unwrap_or_default();
        write!(f, "{}  {name}: ", time(self.at_ms))?;
        match &self.outcome {
            Outcome::Same => f.write_str("same"),
            Outcome::Different { differences } => {
                f.write_str("DIFFERENT")?;
                differences.iter().try_for_each(|difference| write!(f, "\n  {difference}"))
            }
            Outcome::Failed { error } => write!(f, "NOT COMPARED: {error}"),
        }
    }
}

impl Summary {
    fn add(&mut self, outcome: &Outcome) {
        match outcome {
            Outcome::Same => self.same += 1,
            Outcome::Different { .. } => self.different += 1,
            Outcome::Failed { .. } => self.failed += 1,
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { same, different, failed } = self;
        write!(f, "Same: {same}, different: {different}, not compared: {failed}.")
    }
}
