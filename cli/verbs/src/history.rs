//! `systole history`: configuration changes, the transitions that they caused, and undo.
//!
//! Reads the local daemon's history log directly, so it works while the daemon is down.

mod list;
mod place;
mod record;
mod replay;
mod show;
mod undo;

use std::path::PathBuf;

use admin_ops::records::history::Context;
use admin_ops::syntax::diff::between;
use anyhow::Context as _;
use clap::Subcommand;
use serde_json::json;

use crate::history::record::Record;
use crate::print_json;
use crate::session::Session;

/// A change is identified by the configuration version that it produced (`0.12`), a transition by its number
/// and its DC's run (`17-3fa2`). Every node keeps its own log, readable by root only; after a power loss the
/// last entries may be missing.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The daemon's state directory (default: /var/lib/pacemaker)
    #[arg(long, global = true)]
    state_dir: Option<PathBuf>,
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Subcommand)]
enum Verb {
    /// List changes and transitions, grouped under their incidents, newest last
    List(list::Args),
    /// Show one change or transition in detail
    Show {
        /// Id of the change or transition; a transition's number is enough
        id: String,
    },
    /// Show the differences between two configurations
    Compare {
        /// Id of a change or transition
        from: String,
        /// Id of another change or transition, or `now` for the running cluster
        #[arg(default_value = "now")]
        to: String,
    },
    /// Recompute a transition's plan from its saved input and compare the results
    Replay(replay::Args),
    /// Undo a change, after previewing its effects
    Undo(undo::Args),
}

pub(crate) fn run(args: Args, json: bool, force: bool) -> anyhow::Result<i32> {
    let record = args.state_dir.as_deref().map_or_else(Record::of_daemon, Record::of);
    common_fs::format::STATE.check(&record.state_dir)?;

    match args.verb.unwrap_or_else(|| Verb::List(list::Args::default())) {
        Verb::List(args) => list::run(&record, &context(), &args, json)?,
        Verb::Show { id } => show::run(&record.find(&id)?, &context(), json),
        Verb::Compare { from, to } => compare(&record, &from, &to, json)?,
        Verb::Replay(args) => return replay::run(&record, &context(), &args, json),
        Verb::Undo(args) => return undo::run(&record, &args, json, force),
    }
    Ok(0)
}

/// Incidents and node names, if the daemon is running.
fn context() -> Context {
    Session::connect(false).and_then(|mut session| Context::of(&mut session)).unwrap_or_default()
}

fn compare(record: &Record, from: &str, to: &str, json: bool) -> anyhow::Result<()> {
    let configuration =
        |id: &str| place::configuration(record, id).with_context(|| format!("cannot compare {id}"));
    let (old, new) = (configuration(from)?, configuration(to)?);
    let changes = between(&old, &new);
    if json {
        print_json(&json!({ "from": from, "to": to, "changes": changes }));
    } else if changes.is_empty() {
        outln!("The configurations of {from} and {to} are identical.");
    } else {
        outln!("Changes from {from} to {to}:");
        changes.iter().for_each(|line| outln!("  {line}"));
    }
    Ok(())
}
