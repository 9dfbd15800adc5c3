//! `systole ticket`: tickets of multi-site clusters.

use admin_base::tickets::{self, Action, DeleteError};
use admin_ops::shared::edit::{no_such, refusal};
use clap::Subcommand;
use serde_json::Value;

use crate::cib::json_element;
use crate::outcome::UNSAFE;
use crate::print_json;
use crate::session::Session;

const GRANT_DANGER: &str = "another site may hold the ticket, which this cluster cannot check";
const REVOKE_DANGER: &str =
    "this site will stop, demote or fence the resources that depend on the ticket";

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
    let (option, ticket, action) = match verb {
        Verb::List => return list(session),
        Verb::Grant { ticket } => ("grant", ticket, Some(Action::Grant)),
        Verb::Revoke { ticket } => ("revoke", ticket, Some(Action::Revoke)),
        Verb::Standby { ticket } => ("standby", ticket, Some(Action::Standby)),
        Verb::Activate { ticket } => ("activate", ticket, Some(Action::Activate)),
        Verb::Delete { ticket } => ("cleanup", ticket, None),
    };
    let needs_force =
        |danger| refusal(UNSAFE, format!("ticket {ticket}: {danger}; if it is safe, use --force"));
    let cib = session.cib()?;
    let operation = match action {
        Some(Action::Grant) if !session.force => return Err(needs_force(GRANT_DANGER)),
        Some(Action::Revoke) if !session.force => return Err(needs_force(REVOKE_DANGER)),
        Some(action) => admin_ops::configure::ticket::change(&cib, ticket, action)?,
        None => tickets::delete(&cib, ticket, session.force).map_err(|error| match error {
            DeleteError::Unknown => no_such(format!("ticket '{ticket}' does not exist")),
            DeleteError::Granted => needs_force(REVOKE_DANGER),
        })?,
    };
    session.change_quietly(operation)?;
    if let Some(action) = action {
        let state = match action {
            Action::Grant if tickets::find(&cib, ticket).is_none() => {
                "granted, but no constraint uses it yet"
            }
            Action::Grant => "granted to this cluster",
            Action::Revoke => "revoked from this cluster",
            Action::Standby => "in standby",
            Action::Activate => "out of standby",
        };
        session.report(&format!("Ticket {ticket} is {state}."));
    }
    if session.json {
        print_result(session, &format!("--{option} --ticket {ticket}"), None);
    } else if action.is_none() {
        outln!("Cleaned up {ticket}");
    }
    Ok(())
}

fn list(session: &mut Session) -> anyhow::Result<()> {
    let all = tickets::all(&session.cib()?);
    if session.json {
        let each =
            all.iter().map(|one| json_element("ticket", one.result_attributes(), Vec::new()));
        print_result(session, "--info", Some(json_element("tickets", [], each.collect())));
    } else {
        all.iter().for_each(|ticket| outln!("{ticket}"));
    }
    Ok(())
}

/// The published JSON format of these verbs is the XML result of the equivalent `crm_ticket` command.
fn print_result(session: &Session, options: &str, content: Option<Value>) {
    let force = if session.force { " --force" } else { "" };
    let request = format!("crm_ticket {options}{force} --output-as=xml");
    let status = json_element("status", [("code", "0"), ("message", "OK")], Vec::new());
    let children = content.into_iter().chain([status]).collect();
    let attributes = [("api-version", "2.38"), ("request", &request)];
    print_json(&json_element("pacemaker-result", attributes, children));
}
