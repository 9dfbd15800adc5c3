//! `systole ticket` and `systole secret`: equivalents of `crm_ticket` and `cibsecret`.

use std::io::IsTerminal;

use admin_ops::edit::refusal;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::outcome::UNSAFE;
use crate::session::Session;
use crate::{print_json, tool};

/// Verbs for tickets.
#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List tickets and whether they are granted to this cluster
    List,
    /// Grant a ticket to this cluster; requires --force, because other sites are not checked for the ticket
    Grant {
        /// The ticket
        ticket: String,
    },
    /// Revoke a ticket from this cluster; requires --force
    Revoke {
        /// The ticket
        ticket: String,
    },
    /// Put a ticket in standby before revoking it: its resources are stopped or demoted
    Standby {
        /// The ticket
        ticket: String,
    },
    /// Take a ticket out of standby
    Activate {
        /// The ticket
        ticket: String,
    },
    /// Delete a ticket
    Delete {
        /// The ticket
        ticket: String,
    },
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    let (option, ticket) = match verb {
        Verb::List => return tool::run(session, "crm_ticket", &["--info"]),
        Verb::Grant { ticket } => ("--grant", ticket),
        Verb::Revoke { ticket } => ("--revoke", ticket),
        Verb::Standby { ticket } => ("--standby", ticket),
        Verb::Activate { ticket } => ("--activate", ticket),
        Verb::Delete { ticket } => ("--cleanup", ticket),
    };
    let danger = match verb {
        Verb::Grant { .. } => "another site may hold the ticket, which this cluster cannot check",
        Verb::Revoke { .. } => {
            "this site will stop, demote or fence the resources that depend on the \
            ticket"
        }
        _ => "",
    };
    if !danger.is_empty() && !session.force {
        let reason = format!("ticket {ticket}: {danger}; if it is safe, use --force");
        return Err(refusal(UNSAFE, reason));
    }
    tool::run(session, "crm_ticket", &[option, "--ticket", ticket])
}

/// The tool that manages secrets. It has no XML output.
const TOOL: &str = "cibsecret";

/// A parameter of a resource.
#[derive(Args)]
pub(crate) struct Parameter {
    /// The resource
    resource: String,
    /// The parameter
    parameter: String,
}

/// Verbs for secrets.
#[derive(Subcommand)]
pub(crate) enum Secret {
    /// Store a value outside the CIB; it is read from standard input
    Set(Parameter),
    /// Print a secret
    Get(Parameter),
    /// Check that this node has a secret, and that it is unchanged
    Check(Parameter),
    /// Move a value from the CIB to the secret store
    Stash(Parameter),
    /// Move a secret back into the CIB
    Unstash(Parameter),
    /// Delete a secret
    Delete(Parameter),
    /// Copy this node's secrets to all others
    Sync,
}

pub(crate) fn secret(session: &mut Session, verb: &Secret) -> anyhow::Result<()> {
    let (command, of) = match verb {
        Secret::Set(of) => ("set", Some(of)),
        Secret::Get(of) => ("get", Some(of)),
        Secret::Check(of) => ("check", Some(of)),
        Secret::Stash(of) => ("stash", Some(of)),
        Secret::Unstash(of) => ("unstash", Some(of)),
        Secret::Delete(of) => ("delete", Some(of)),
        Secret::Sync => ("sync", None),
    };
    let place = of.into_iter().flat_map(|of| [of.resource.as_str(), &of.parameter]);
    let words: Vec<&str> = [command].into_iter().chain(place).collect();
    if !session.json {
        return tool::run(session, TOOL, &words);
    }
    if command == "set" && std::io::stdin().is_terminal() {
        complain!("Value:");
    }
    let printed = tool::output(&tool::options(session)?, TOOL, &words)?;
    let printed = printed.strip_suffix('\n').unwrap_or(&printed);
    match verb {
        Secret::Get(of) => print_json(&json!({ "name": of.parameter, "value": printed })),
        _ if printed.is_empty() => {}
        _ => tell!(session.json, "{printed}"),
    }
    Ok(())
}
