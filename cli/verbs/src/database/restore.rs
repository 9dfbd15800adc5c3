//! `systole database restore`, `initialize` and `discard`.

use std::io::IsTerminal;
use std::time::Duration;

use admin_ops::workloads::database::{self, Initialization, Restore};
use anyhow::{Context, ensure};
use common_text::{command, single_line};

use crate::apply::prompt_yes_no;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::print_done;
use crate::session::Session;

/// How long the standbys may take to copy the restored data.
const COPY_TIME: Duration = Duration::from_secs(86_400);
/// How long an empty database may take to be created and copied.
const CREATION_TIME: Duration = Duration::from_secs(600);

#[derive(clap::Args)]
pub(crate) struct RestoreArgs {
    /// The database
    name: String,
    /// A shell command that fills $PGDATA, such as 'pgbackrest --stanza=main restore'
    #[arg(long)]
    command: String,
    /// The node that runs the command, and becomes the primary (default: the primary)
    #[arg(long)]
    node: Option<String>,
    /// Do not wait until the standbys are streaming again
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(clap::Args)]
pub(crate) struct InitializeArgs {
    /// The database
    name: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(clap::Args)]
pub(crate) struct DiscardArgs {
    /// The database
    name: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(clap::Args)]
struct Confirmation {
    /// Do not ask for confirmation
    #[arg(long, conflicts_with = "only_show")]
    yes: bool,
    /// Only show what would happen
    #[arg(long = "dry-run")]
    only_show: bool,
}

impl Confirmation {
    /// Returns the exit status if the command ends here.
    fn ask(&self, json: bool, name: &str, question: &str) -> anyhow::Result<Option<i32>> {
        if self.only_show {
            print_done(json, "outstanding", &[name], "Nothing was changed.");
            return Ok(Some(CHANGES_PENDING));
        }
        if self.yes {
            return Ok(None);
        }

        ensure!(
            !json && std::io::stdin().is_terminal(),
            "not a terminal: use --yes to proceed or --dry-run to preview"
        );
        if prompt_yes_no(&format!("\n{question}"))? {
            return Ok(None);
        }
        outln!("Nothing was changed.");
        Ok(Some(DECLINED))
    }
}

/// Returns the exit status.
pub(super) fn restore(session: &mut Session, args: &RestoreArgs) -> anyhow::Result<i32> {
    let RestoreArgs { name, command, node, .. } = args;
    let json = session.json;
    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
    let consent = session.consent(Duration::ZERO);

    let restore = Restore::plan(session, name, command, node.as_deref(), consent)?;
    for sentence in restore.describe() {
        tell(&sentence);
    }
    if let Some(status) = args.confirmation.ask(json, name, &format!("Restore {name}?"))? {
        return Ok(status);
    }

    restore.run(session, consent, tell)?;
    if args.no_wait {
        tell(&format!(
            "{} shows the progress of the standbys",
            command!("systole database status {}", name)
        ));
    } else {
        database::wait_until_ready(session, name, COPY_TIME, tell)
            .with_context(|| format!("{name} was restored, but its standbys are not ready"))?;
    }

    let kept = database::kept_data(session, name)?;
    for (node, directories) in &kept {
        tell(&format!("{node} keeps the old data in {}", directories.join(", ")));
    }

    let mut text = format!("{name} was restored");
    if !kept.is_empty() || args.no_wait {
        let discard = command!("systole database discard {}", name);
        text += &format!(". To delete the old data, run {discard}");
    }
    print_done(json, "changed", &[name], &text);
    Ok(0)
}

/// Returns the exit status.
pub(super) fn initialize(session: &mut Session, args: &InitializeArgs) -> anyhow::Result<i32> {
    let name = &args.name;
    let json = session.json;
    let force = session.force;
    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));

    let initialization = Initialization::plan(session, name, force)?;
    for sentence in initialization.describe() {
        tell(&sentence);
    }
    if let Some(status) = args.confirmation.ask(json, name, "Give up the former data?")? {
        return Ok(status);
    }

    initialization.run(session, force)?;
    database::wait_until_ready(session, name, CREATION_TIME, tell)?;
    print_done(json, "created", &[name], &format!("{name} runs with an empty database"));
    Ok(0)
}

/// Returns the exit status.
pub(super) fn discard(session: &mut Session, args: &DiscardArgs) -> anyhow::Result<i32> {
    let name = &args.name;
    let json = session.json;

    let kept = database::discardable(session, name)?;
    if kept.is_empty() {
        print_done(
            json,
            "unchanged",
            &[name],
            &format!("No running instance of {name} keeps old data"),
        );
        return Ok(0);
    }
    for (node, directories) in &kept {
        for directory in directories {
            progress!(json, "{node}: {}", single_line(directory));
        }
    }
    if let Some(status) = args.confirmation.ask(json, name, "Delete this data for good?")? {
        return Ok(status);
    }

    database::discard(session, name, &kept)?;
    print_done(json, "removed", &[name], &format!("The old data of {name} was deleted"));
    Ok(0)
}
