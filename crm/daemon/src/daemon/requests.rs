//! Dispatches the requests of tools, once the node has authorized them.

use cib_store::Requester;
use crm_api::{Request, Response, exit};
use crm_node::{Authorization, Input};
use membership_conf::CmapEntry;
use membership_transport as transport;
use tokio::sync::mpsc;

use super::Daemon;
use crate::ipc::{self, failed, reply};
use crate::self_fence::sbd::Disks;
use crate::statistics;

/// The maximum number of tool requests that wait for a reply.
const CLIENTS_MAX: usize = 10_000;

impl Daemon {
    /// Answers requests about the ring and the history, and passes all others to the node.
    pub(super) fn asked(&mut self, asked: ipc::ClientRequest) {
        let ipc::ClientRequest { who, request, answer } = asked;
        match self.node.authorize(&who, &request) {
            Authorization::Allowed => {}
            Authorization::SubjectToAcls => return self.submit(who, request, answer),
            Authorization::Denied(response) => return reply(&answer, response),
        }
        if matches!(
            request,
            Request::ExpectVotes(_) | Request::CancelWaitForAll | Request::Reload { .. }
        ) {
            self.input(Input::AskedOfRing { who: who.clone(), request: request.clone() });
        }
        match request {
            Request::Subscribe | Request::SubscribeToAlerts => {
                reply(&answer, Response::Done);
                let wants_alerts = matches!(request, Request::SubscribeToAlerts);
                self.subscribers.push(super::Subscriber { who, wants_alerts, events: answer });
            }
            Request::History { id, limit } => self.archive.read(id, limit, answer),
            Request::Incidents if !self.node.only_votes() => self.incidents.read(&answer),
            Request::Membership => self.ring.membership(self.node.names().clone(), answer),
            Request::Cmap { prefix } => self.ring.cmap(prefix, self.statistics(), answer),
            Request::ExpectVotes(votes) => reply(&answer, self.ring.expect_votes(votes)),
            Request::CancelWaitForAll => reply(&answer, self.ring.cancel_wait_for_all()),
            Request::Reload { text, new_key } => {
                let lost = self.node.lost(self.clock.now());
                self.ring.reload(transport::Reload { text, new_key, lost }, answer);
            }
            request => self.submit(who, request, answer),
        }
    }

    /// Passes a request to the node, unless the daemon is overloaded.
    fn submit(&mut self, who: Requester, request: Request, answer: mpsc::Sender<Response>) {
        if self.ring.queue.is_busy() {
            let reason = "too many messages to other members are queued; try again later";
            return reply(&answer, failed(exit::BUSY, reason));
        }
        if self.clients.len() >= CLIENTS_MAX {
            self.clients.retain(|_, client| !client.is_closed());
        }
        if self.clients.len() >= CLIENTS_MAX {
            let reason = format!("{CLIENTS_MAX} requests are already pending; try again later");
            return reply(&answer, failed(exit::BUSY, reason));
        }
        // From here on, a start by the service manager waits until the daemon has left.
        if request == Request::Shutdown {
            self.announce_stop();
        }
        self.client_count += 1;
        self.clients.insert(self.client_count, answer);
        self.input(Input::Client { id: self.client_count, who, request });
    }

    /// The daemon's statistics for monitoring.
    fn statistics(&self) -> Vec<CmapEntry> {
        let queues = [
            ("requests", self.requests.len()),
            ("answers", self.clients.values().filter(|client| !client.is_closed()).count()),
            ("events", self.receiver.len()),
            ("ring", self.ring.queue.backlog()),
            ("operations", self.node.pending_operations().count()),
            ("alerts", self.node.alerts_in_flight()),
        ];
        let disks = self.disks.as_ref().map(Disks::statistics).unwrap_or_default();
        let witness =
            statistics::witness(self.ring.reaches_witness(), self.ring.witness_failures());
        [disks, witness, statistics::queues(&queues), self.planning.statistics()].concat()
    }
}
