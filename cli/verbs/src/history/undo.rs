//! `systole history undo`: reverts one change.

use admin_ops::recovery::undo::undone;
use anyhow::{Context, bail};
use crm_history::Entry;

use crate::agent_state::AgentState;
use crate::apply::{ConfirmOptions, restore};
use crate::history::record::Record;
use crate::session::Session;

/// Reverts one change and keeps later ones. Exit status: 0 reverted or nothing to do, 10 changes
/// pending (dry run), 11 declined.
#[derive(clap::Args)]
pub(super) struct Args {
    /// Id of the change
    id: String,
    #[command(flatten)]
    asking: ConfirmOptions,
    #[command(flatten)]
    agent_state: AgentState,
}

pub(super) fn run(record: &Record, args: &Args, json: bool, force: bool) -> anyhow::Result<i32> {
    let Entry::Change(change) = record.find(&args.id)? else {
        bail!("{} is a transition; only a configuration change can be undone", args.id);
    };
    let mut session = Session::connect(json)?;
    session.force = force;
    let now = session.cib()?;
    let after = undone(&now, &change)
        .with_context(|| format!("cannot undo change {}; nothing was changed", args.id))?;
    restore(&mut session, &now, after, &args.asking, &args.agent_state)
}
