//! The node attributes that end with the connection that has set them.
//!
//! The end dates of a web server matter only while it runs, and a server that is killed cannot remove them itself.

use cib_store::Requester;
use crm_api::Request;
use crm_service::expiry::OF_WEB_SERVER;
use tokio::sync::mpsc;

use super::requests::ClientRequest;

/// Who has published such attributes on a connection, and for which node.
#[derive(Default)]
pub(super) struct Leftovers(Option<(Requester, String)>);

impl Leftovers {
    pub(super) fn note(&mut self, who: &Requester, request: &Request) {
        if let Request::UpdateAttributes(updates) = request
            && let Some(update) = updates.iter().find(|one| one.name.starts_with(OF_WEB_SERVER))
        {
            self.0 = Some((who.clone(), update.node.clone()));
        }
    }

    /// The request to make when the connection has ended. It has the rights of the client, and nobody awaits its answer.
    pub(super) fn removal(self) -> Option<ClientRequest> {
        let (who, node) = self.0?;
        let request = Request::ClearAttributes { node, prefix: OF_WEB_SERVER.to_owned() };
        Some(ClientRequest { who, request, answer: mpsc::channel(1).0 })
    }
}
