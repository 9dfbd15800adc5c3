//! The queues of requests for the main loop, and the replies to them.

use cib_store::Requester;
use crm_api::{Request, Response};
use tokio::sync::mpsc;

/// Capacity of each of the main loop's two request queues: one for root and the cluster user, one for all
/// others.
const QUEUE_MAX: usize = 256;
/// Maximum number of requests that the main loop takes before it handles cluster events again.
const BATCH_MAX: usize = 16;

/// A request, with the channel for its reply.
pub(crate) struct ClientRequest {
    pub(crate) who: Requester,
    pub(crate) request: Request,
    pub(crate) answer: mpsc::Sender<Response>,
}

/// Sends a response, unless the client has disconnected.
pub(crate) fn reply(client: &mpsc::Sender<Response>, response: Response) {
    let _ = client.try_send(response);
}

pub(crate) fn failed(code: i32, reason: impl ToString) -> Response {
    Response::Failed { code, reason: reason.to_string() }
}

/// The requests for the main loop.
pub(crate) struct Requests {
    trusted: mpsc::Receiver<ClientRequest>,
    others: mpsc::Receiver<ClientRequest>,
}

impl Requests {
    /// Also returns the senders: for root and the cluster user, and for all others.
    pub(super) fn channels() -> (mpsc::Sender<ClientRequest>, mpsc::Sender<ClientRequest>, Requests)
    {
        let [(to_trusted, trusted), (to_others, others)] = [QUEUE_MAX; 2].map(mpsc::channel);
        (to_trusted, to_others, Requests { trusted, others })
    }

    /// Waits for the next request.
    pub(crate) async fn next(&mut self) -> Option<ClientRequest> {
        tokio::select! {
            asked = self.trusted.recv() => asked,
            asked = self.others.recv() => asked,
        }
    }

    /// Number of queued requests.
    pub(crate) fn len(&self) -> usize {
        self.trusted.len() + self.others.len()
    }

    /// Takes a batch of requests from root or the cluster user, and at most one from other users, so that
    /// neither side can starve the other.
    pub(crate) fn waiting(&mut self) -> impl Iterator<Item = ClientRequest> {
        let trusted = std::iter::from_fn(|| self.trusted.try_recv().ok()).take(BATCH_MAX);
        trusted.chain(self.others.try_recv().ok())
    }
}
