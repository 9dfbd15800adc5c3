//! Changes of a ticket's state.

use admin_base::tickets::{self, Action};
use cib_store::Operation;
use cib_xml::Doc;

use crate::shared::edit::unknown;

/// Builds the operation for an action. Only a grant may create a ticket: after a mistyped revocation, the
/// operator would grant the real ticket to a second site.
///
/// # Errors
/// If the ticket does not exist.
pub fn change(cib: &Doc, id: &str, action: Action) -> anyhow::Result<Operation> {
    let all = tickets::all(cib);
    let known: Vec<&str> = all.iter().map(|ticket| &*ticket.id).collect();
    if action != Action::Grant && !known.contains(&id) {
        return Err(unknown("ticket", id, &known));
    }
    Ok(action.operation(cib, id))
}
