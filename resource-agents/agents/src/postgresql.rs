//! `postgresql`: a replicated PostgreSQL server in a promotable clone.
//!
//! `start` launches a supervisor, which runs until `stop` and is the server's parent process. It observes the
//! server (`server.rs`, `directory.rs`) and the cluster (`cluster.rs`), and executes the decisions of
//! `database-replication`. The other actions only send it commands (`control.rs`).

mod actions;
mod cluster;
mod config;
mod control;
mod directory;
mod installation;
mod jobs;
mod journal;
mod maintenance;
mod metadata;
mod observe;
mod processes;
mod server;
mod settings;
mod sql;
mod supervisor;
mod survey;
mod wal;
mod watchdog;

pub(crate) use metadata::METADATA;

use crate::ocf::{Context, ExitCode, Failure};

/// Actions that only Systole itself calls.
pub(crate) const INTERNAL: [&str; 2] = ["supervise", "survey"];

pub(crate) fn act(context: &Context, action: &str) -> Result<(), Failure> {
    match action {
        "start" => actions::start(context),
        "stop" => actions::stop(context),
        "monitor" => actions::monitor(context),
        "promote" => actions::promote(context),
        "demote" => actions::demote(context),
        "reload-agent" => actions::reload(context),
        "validate-all" => actions::validate(context),
        "supervise" => supervisor::run().map_err(|error| Failure::generic(format!("{error:#}"))),
        "survey" => {
            survey::print(context);
            Ok(())
        }
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}
