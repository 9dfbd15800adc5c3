//! `systole procedure`: planned work of any kind.

use std::time::Duration;

use admin_ops::operate::intervention::{self, Action};
use admin_ops::writing::procedure::{self, ProcedureState};
use anyhow::ensure;
use common_text::single_line;

use crate::session::Session;
use crate::{print_done, print_json, print_list};

#[derive(clap::Subcommand)]
pub(crate) enum Verb {
    /// List the procedures in progress, and the results of the latest ones
    List,
    /// Wait until a procedure ends or pauses, and fail unless it succeeds
    Follow {
        /// The procedure, as listed
        procedure: String,
    },
    /// Continue a paused update or a failed reboot
    Resume {
        /// The procedure, as listed
        procedure: String,
    },
    /// Take no further step, and undo what can be undone
    Cancel {
        /// The procedure, as listed
        procedure: String,
    },
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List => list(session),
        Verb::Follow { procedure } => follow(session, procedure),
        Verb::Resume { procedure } => act(session, procedure, Action::Resume, "changed"),
        Verb::Cancel { procedure } => act(session, procedure, Action::Cancel, "cancelled"),
    }
}

fn list(session: &mut Session) -> anyhow::Result<()> {
    let all = procedure::list(session)?;
    if all.is_empty() && !session.json {
        outln!("No procedure is in progress.");
    }
    print_list(session.json, &all, |one| {
        let user = one.user.as_deref().unwrap_or("-");
        single_line(&format!("{:<9} {:<10} {user:<10} {}", one.id, one.state.name(), one.text))
            .to_string()
    });
    Ok(())
}

fn follow(session: &mut Session, id: &str) -> anyhow::Result<()> {
    let json = session.json;
    let ended =
        intervention::follow(session, id, &mut |step| progress!(json, "{}", single_line(step)))?;
    ensure!(ended.state == ProcedureState::Succeeded, "{}", ended.text);

    if json {
        print_json(&ended);
    } else {
        outln!("{}", single_line(&ended.text));
    }
    Ok(())
}

fn act(session: &mut Session, id: &str, action: Action, result: &str) -> anyhow::Result<()> {
    let policy = session.consent(Duration::ZERO);
    let text = intervention::act(session, id, action, policy)?;
    print_done(session.json, result, &[id], &text);
    Ok(())
}
