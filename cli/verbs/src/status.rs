//! `systole status`: nodes, resources, failures, and what needs attention.

mod answer;
mod draw;
mod lines;
mod screen;
mod terminal;
#[cfg(test)]
mod tests;

use std::io::IsTerminal;
use std::time::Duration;

use admin_ops::ErrorKind;
use admin_ops::state::status::{self, Status};
use crm_api::{EventKind, Request, Response};

use crate::print_json;
use crate::session::Session;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Refresh continuously. On a terminal, '?' lists the keys: explain, move, restart, clean up and more
    #[arg(long)]
    watch: bool,
}

/// Debounce interval for status changes.
const SETTLE: Duration = Duration::from_millis(100);

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<()> {
    if !args.watch {
        return show(session);
    }
    if !session.is_live() {
        let reason = "--watch needs a running cluster: a CIB file produces no events";
        return Err(ErrorKind::Usage.error(reason));
    }
    let has_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let can_draw = admin_base::cib::env("TERM").is_some_and(|name| name != "dumb");
    if has_terminal && can_draw && !session.json {
        terminal::run()
    } else {
        print_on_every_change(session)
    }
}

/// Watch mode for scripts and non-interactive terminals.
fn print_on_every_change(session: &mut Session) -> anyhow::Result<()> {
    // Events arrive on a connection of their own, so that `session` stays free for queries.
    let mut events = Session::connect(session.json)?;
    events.ask(Request::Subscribe)?;
    loop {
        if !session.json {
            // Clear the screen and go to its top (ECMA-48, ED and CUP).
            admin_base::print::print_with_controls("\x1b[2J\x1b[H");
        }
        show(session)?;
        if admin_base::print::stdout_is_closed() {
            return Ok(());
        }

        wait_for_change(&mut events)?;
        std::thread::sleep(SETTLE);
    }
}

/// Blocks until the cluster sends an event other than a log line.
fn wait_for_change(events: &mut Session) -> anyhow::Result<()> {
    loop {
        if let Response::Event(event) = events.receive()?
            && !matches!(event.kind, EventKind::Log { .. })
        {
            return Ok(());
        }
    }
}

fn show(session: &mut Session) -> anyhow::Result<()> {
    let status = status::of(session)?;
    if session.json {
        print_json(&status);
    } else {
        out!("{}", text(&status));
    }
    Ok(())
}

/// The status as human-readable text.
pub(crate) fn text_of(session: &mut Session) -> anyhow::Result<String> {
    Ok(text(&status::of(session)?))
}

fn text(status: &Status) -> String {
    lines::lines(status).iter().map(|line| format!("{}\n", line.text)).collect()
}
