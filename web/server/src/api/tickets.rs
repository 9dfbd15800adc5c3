//! Tickets, which determine which of several sites runs a resource.

use std::collections::BTreeMap;

use admin_base::tickets::{self, Action, DeleteError};
use admin_ops::shared::edit::no_such;
use anyhow::{anyhow, ensure};
use axum::extract::Path;
use cib_store::Operation;
use cib_xml::Doc;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{IfMatch, WriteOptions};
use super::outcome::Outcome;
use super::strict::{ActionBody, NoBody};
use crate::caller::{Caller, ChangeResponse, Reply, Writer};

/// A ticket.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Ticket {
    /// The ticket id.
    pub(crate) id: String,
    /// Whether the ticket is granted to this cluster.
    pub(crate) granted: bool,
    /// Whether the ticket is in standby, so that no new resources are started with it.
    pub(crate) standby: bool,
    /// All recorded attributes, such as `last-granted`.
    pub(crate) attributes: BTreeMap<String, String>,
}

/// An action on a ticket.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "kebab-case")]
#[schema(as = TicketAction)]
pub(crate) enum Order {
    /// Grant the ticket to this cluster. If another site also holds it, its resources run twice.
    Grant {
        /// Confirms that an operator has verified that no other site holds the ticket.
        i_have_checked: bool,
    },
    /// Revoke the ticket from this cluster, which then stops, demotes or fences the dependent resources.
    Revoke,
    /// Prepare to release the ticket: no new resources are started with it.
    Standby,
    /// End the standby.
    Activate,
}

fn all(cib: &Doc) -> Vec<Ticket> {
    let ticket = |ticket: tickets::Ticket| {
        let (granted, standby) = (ticket.is_granted(), ticket.is_standby());
        Ticket { id: ticket.id, granted, standby, attributes: ticket.attributes }
    };
    tickets::all(cib).into_iter().map(ticket).collect()
}

/// The CIB operation for an action.
fn plan(cib: &Doc, id: &str, order: &Order) -> anyhow::Result<Operation> {
    let action = match order {
        Order::Grant { i_have_checked } => {
            ensure!(
                *i_have_checked,
                "cannot determine whether another site holds ticket {id}: make sure that no other site \
                 does, then repeat with i_have_checked"
            );
            Action::Grant
        }
        Order::Revoke => Action::Revoke,
        Order::Standby => Action::Standby,
        Order::Activate => Action::Activate,
    };
    admin_ops::configure::ticket::change(cib, id, action)
}

/// All tickets.
#[utoipa::path(get, path = "/api/v1/tickets", operation_id = "list_tickets", tag = "tickets", responses(
    (status = 200, description = "The tickets that have a state or are referenced by constraints", body = Vec<Ticket>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Ticket>> {
    caller.reply(|cluster| Ok(all(&cluster.cib()?))).await
}

/// Grant a ticket to this cluster, revoke it, or put it into standby and back.
#[utoipa::path(post, path = "/api/v1/tickets/{id}/actions", operation_id = "act_on_ticket", tag = "tickets", request_body = Order,
    params(("id" = String, Path, description = "The ticket id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn act(
    writer: Writer,
    Path(id): Path<String>,
    ActionBody(order): ActionBody<Order>,
) -> ChangeResponse {
    writer.change(move |_, cib| plan(cib, &id, &order)).await
}

/// Delete the state of a ticket that is not granted to this cluster.
#[utoipa::path(delete, path = "/api/v1/tickets/{id}", operation_id = "delete_ticket", tag = "tickets",
    params(("id" = String, Path, description = "The ticket id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn delete(writer: Writer, Path(id): Path<String>, _: NoBody) -> ChangeResponse {
    writer
        .change(move |_, cib| {
            tickets::delete(cib, &id, false).map_err(|error| match error {
                DeleteError::Unknown => no_such(format!("ticket '{id}' does not exist")),
                DeleteError::Granted => {
                    anyhow!("ticket {id} is granted to this cluster: revoke it first")
                }
            })
        })
        .await
}

#[cfg(test)]
mod tests {
    use admin_ops::writing::preview::after;

    use super::*;
    use crate::recorded;

    #[test]
    fn grant_requires_confirmation() {
        let cib = recorded::cib();
        assert!(all(&cib).is_empty());
        let grant = |i_have_checked| plan(&cib, "north", &Order::Grant { i_have_checked });
        assert!(grant(false).is_err());
        assert!(plan(&cib, "north", &Order::Revoke).is_err(), "the ticket does not exist");
        let granted = after(&cib, &grant(true).unwrap()).unwrap();
        let revoked = after(&granted, &plan(&granted, "north", &Order::Revoke).unwrap()).unwrap();
        assert!(!all(&revoked)[0].granted);
        let standby = plan(&granted, "north", &Order::Standby).unwrap();
        let tickets = all(&after(&granted, &standby).unwrap());
        assert!(tickets[0].granted && tickets[0].standby, "{tickets:?}");
        assert!(tickets[0].attributes.contains_key("last-granted"));
        assert!(matches!(tickets::delete(&granted, "north", false), Err(DeleteError::Granted)));
        let deletion = tickets::delete(&granted, "north", true).unwrap();
        assert!(all(&after(&granted, &deletion).unwrap()).is_empty());
    }
}
