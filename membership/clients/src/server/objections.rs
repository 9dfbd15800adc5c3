//! Finds out whether a client objects to a shutdown of the daemon.

use std::time::Instant;

use membership_api::{CS, Event, Request, Response};
use membership_cpg::ClientId;
use tracing::info;

use super::Server;
use crate::shutdown::{IMMEDIATE, REQUEST, ShutdownRequest};
use crate::{Objections, Order};

/// `dlm_controld` joins such a group for each lockspace. It does not use the veto, but gets its node fenced if the
/// membership ends while it has one.
const LOCKSPACE_GROUP: &[u8] = b"dlm:ls:";

impl Server {
    /// For a client that asks for a shutdown.
    pub(super) fn shutdown(&mut self, id: ClientId, flags: u32) {
        if self.shutdown_request.is_some() {
            return self.answer(id, &Response::Failed(CS::Exist as u32));
        }

        self.ask_trackers(Some(id), flags);
        if let Some(client) = self.clients.get_mut(&id) {
            client.waits = Some(Request::Shutdown { flags });
        }
    }

    /// For the daemon.
    pub(super) fn collect_objections(&mut self, done: Objections) {
        if self.are_objections_overruled {
            return done(Vec::new());
        }

        self.awaiting_objections.push(done);
        if self.shutdown_request.is_none() {
            self.ask_trackers(None, REQUEST);
        }
    }

    fn ask_trackers(&mut self, requester: Option<ClientId>, flags: u32) {
        let trackers = match flags {
            IMMEDIATE => Vec::new(),
            _ => self.matching_clients(|client| client.tracks_shutdown),
        };
        let request = ShutdownRequest::new(Instant::now(), requester, flags, trackers.into_iter());

        let asked: Vec<ClientId> = request.asked().copied().collect();
        self.notify_clients(&asked, &Event::Shutdown { flags });
        self.shutdown_request = Some(request);
    }

    /// Concludes the request once all clients have answered, or their time is over.
    pub(super) fn finish_shutdown(&mut self) {
        let now = Instant::now();
        let Some(request) = self.shutdown_request.take_if(|request| request.verdict(now).is_some())
        else {
            return;
        };

        let objections = self.objections(&request);
        for done in std::mem::take(&mut self.awaiting_objections) {
            done(objections.clone());
        }
        let Some(requester) = request.requester else { return };

        let may = request.overrules() || objections.is_empty();
        self.respond_deferred(
            requester,
            &if may { Response::Done } else { Response::Failed(CS::Busy as u32) },
        );
        if self.clients.get(&requester).is_none_or(|client| client.has_ended) {
            info!("shutdown cancelled: the requesting client disconnected");
        } else if may {
            // The clients are not asked a second time.
            self.are_objections_overruled = true;
            (self.orders)(Order::Shutdown);
        } else {
            info!("shutdown cancelled: {}", objections.join("; "));
        }
    }

    fn objections(&self, request: &ShutdownRequest) -> Vec<String> {
        let mut objections = Vec::new();
        for (group, members) in self.groups.all() {
            if let Some(name) = group.as_bytes().strip_prefix(LOCKSPACE_GROUP)
                && members.iter().any(|process| process.node == self.me)
            {
                let name = String::from_utf8_lossy(name);
                objections.push(format!("DLM has the lockspace {}", name.trim_end_matches('\0')));
            }
        }

        for client in request.objectors().filter_map(|id| self.clients.get(&id)) {
            objections.push(format!("{} (process {}) objects", client.name, client.peer.pid));
        }
        objections
    }
}
