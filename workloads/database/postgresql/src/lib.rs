//! `postgresql`: a replicated PostgreSQL server in a promotable clone.
//!
//! `start` launches a supervisor, which runs until `stop` and is the server's parent process. It observes the
//! server (`server.rs`, `directory.rs`) and the cluster (`cluster.rs`), and executes the decisions of
//! `database-replication`. The other actions only send it commands (`control.rs`).

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod account;
mod actions;
mod activity;
mod archive;
mod aside;
mod census;
mod certificate;
mod checksummed;
mod chore;
mod cluster;
mod config;
mod confinement;
mod control;
mod corrections;
mod diagnosis;
mod directory;
mod drill_client;
mod former;
mod histories;
mod inspection;
mod installation;
mod jobs;
mod journal;
mod layout;
mod logins;
mod losses;
mod maintenance;
mod metadata;
mod mounts;
mod observe;
mod outside;
mod password;
mod peers;
mod poolers;
mod processes;
mod progress;
mod questions;
mod room;
mod self_test;
mod senders;
mod server;
mod server_log;
mod sessions;
mod settings;
mod shared_memory;
mod slots;
mod socket;
mod sql;
mod staging;
mod stamps;
mod supervisor;
mod survey;
mod trial;
mod untrusted;
mod wal;
mod watchdog;

use cib_model::drill_client::WATCH;
use cib_model::not_ready::CHECK;
use database_replication::names;
use metadata::METADATA;
use resource_agents_agents::Agent;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

/// `ocf:systole:postgresql`.
pub const AGENT: Agent =
    Agent { metadata: &METADATA, internal: &["supervise", "survey", WATCH, CHECK], act };

fn act(context: &Context, action: &str) -> Result<(), Failure> {
    match action {
        "start" => actions::start(context),
        "stop" => actions::stop(context),
        "monitor" => actions::monitor(context),
        "promote" => actions::promote(context),
        "demote" => actions::demote(context),
        "reload-agent" => actions::reload(context),
        CHECK => actions::check_host(context),
        "validate-all" => actions::validate(context),
        "supervise" => supervisor::run().map_err(|error| Failure::generic(format!("{error:#}"))),
        WATCH => drill_client::watch(context),
        "survey" => {
            match context.variable(&format!("OCF_RESKEY_{}", names::QUESTION)) {
                Some(names::ACCOUNT) => questions::renew_account(context)?,
                Some(names::TRIAL) => questions::print_trial(context),
                _ => survey::print(context),
            }
            Ok(())
        }
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(action: &str, parameters: &[(&str, &str)]) -> ExitCode {
        let variables = parameters
            .iter()
            .map(|(name, value)| (format!("OCF_RESKEY_{name}"), value.to_string()));
        AGENT.run(action, variables.collect())
    }

    #[test]
    fn invalid_parameters_and_actions_are_refused() {
        let password = ("password", "secret");
        assert_eq!(run("validate-all", &[]), ExitCode::Configured);
        assert_eq!(run("validate-all", &[password, ("durability", "high")]), ExitCode::Configured);
        assert_eq!(
            run("validate-all", &[password, ("data_dir", "relative")]),
            ExitCode::Configured
        );
        assert_eq!(run("start", &[password]), ExitCode::Configured);
        assert_eq!(run("fly", &[]), ExitCode::Unimplemented);
    }

    /// If a stop failed because of an invalid parameter, the node would be fenced.
    #[test]
    fn probes_and_stops_accept_invalid_parameters() {
        for parameters in [&[][..], &[("user", "no-such-user"), ("port", "x")]] {
            assert_eq!(run("monitor", parameters), ExitCode::NotRunning);
            assert_eq!(run("stop", parameters), ExitCode::Success);
        }
    }
}
