//! `systole history undo`: reverts one change.

use admin_ops::records::history::Context;
use admin_ops::recovery::undo::undone;
use admin_ops::syntax::diff::is_of_procedure;
use anyhow::{Context as _, bail, ensure};
use crm_history::{Change, Entry};

use crate::agent_state::AgentState;
use crate::apply::{ConfirmOptions, restore};
use crate::history::list::who;
use crate::history::record::Record;
use crate::session::Session;

/// Reverts one change and keeps later ones. Exit status: 0 reverted or nothing to do, 10 changes
/// pending (dry run), 11 declined.
#[derive(clap::Args)]
pub(super) struct Args {
    /// Id of the change (default: the latest one that a person has made)
    id: Option<String>,
    #[command(flatten)]
    asking: ConfirmOptions,
    #[command(flatten)]
    agent_state: AgentState,
}

pub(super) fn run(record: &Record, args: &Args, json: bool, force: bool) -> anyhow::Result<i32> {
    let named = args.id.as_deref().map(|id| find(record, id)).transpose()?;
    let mut session = Session::connect(json)?;
    session.force = force;

    let change = match named {
        Some(change) => change,
        None => {
            let change = latest(record, &Context::of(&mut session)?)?;
            progress!(json, "Undoing change {}: {}", change.id, who(&change));
            change
        }
    };
    let now = session.cib()?;
    let after = undone(&now, &change)
        .with_context(|| format!("cannot undo change {}; nothing was changed", change.id))?;
    restore(&mut session, &now, after, &args.asking, &args.agent_state)
}

fn find(record: &Record, id: &str) -> anyhow::Result<Change> {
    let Entry::Change(change) = record.find(id)? else {
        bail!("{id} is a transition; only a configuration change can be undone");
    };
    Ok(change)
}

/// # Errors
/// If a procedure came last. The user then means that, and not the change before it.
fn latest(record: &Record, context: &Context) -> anyhow::Result<Change> {
    let is_meant = |entry: &Entry| matches!(entry, Entry::Change(change) if is_of_procedure(change) || !context.is_bookkeeping(change));
    let Some(Entry::Change(change)) = record.matching(0, 1, is_meant)?.pop() else {
        bail!("this node's history has no change to undo");
    };
    ensure!(
        !is_of_procedure(&change),
        "the latest change is the work of a command such as 'database set' or 'app deploy': take it back with that \
         command, or give an id from 'systole history list --changes'"
    );
    Ok(change)
}
