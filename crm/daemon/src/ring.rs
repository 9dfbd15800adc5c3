//! The daemon's interface to the ring.

mod addresses;
mod events;
mod faults;
mod send_queue;
pub(crate) mod startup;
mod status;
pub(crate) mod voting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crm_api::{Response, exit};
use membership_base::NodeId;
use membership_conf::CmapEntry;
use membership_transport::{self as transport, ReloadError, SubmitError};
use tokio::sync::mpsc;

use crate::ipc::{failed, reply};
use events::{Progress, SharedDevice};
use send_queue::SendQueue;

pub(crate) use events::RingEvent;

/// The running ring.
pub(crate) struct Ring {
    progress: Arc<Progress>,
    device: SharedDevice,
    config: addresses::SharedConfig,
    transport: Arc<dyn transport::Membership>,
    pub(crate) queue: SendQueue,
    /// On Corosync, that serves them, and stays up when this daemon leaves.
    pub(crate) library_clients: Option<membership_clients::Clients>,
}

impl Ring {
    /// Begins to report the faults of the ring's addresses.
    pub(crate) fn watch_addresses(&self, inputs: crm_runner::Inputs) -> std::io::Result<()> {
        addresses::watch(Arc::downgrade(&self.transport), Arc::clone(&self.config), inputs)
    }

    /// Leaves the ring, so that the others do not have to wait for a timeout.
    pub(crate) fn leave(&mut self) {
        self.queue.flush();
        self.transport.leave();
    }

    /// Whether the last of `views` views may be stale: the ring is in the gather phase, has reported further
    /// views, or its thread is stalled.
    pub(crate) fn is_ahead_of(&self, views: u64) -> bool {
        self.progress.gathers.load(Ordering::Acquire)
            || self.progress.views.load(Ordering::Acquire) != views
            || !self.transport.is_alive()
    }

    /// See [`transport::Membership::confirmation_age`].
    pub(crate) fn confirmation_age(&self) -> Option<std::time::Duration> {
        self.transport.confirmation_age()
    }

    pub(crate) fn synced(&self, view: u64) {
        self.transport.synced(view);
    }

    pub(crate) fn reaches_witness(&self) -> bool {
        self.device.lock().is_connected()
    }

    pub(crate) fn witness_failures(&self) -> Option<u32> {
        self.device.lock().failures()
    }

    pub(crate) fn yield_vote(&self, ring: u64, yields: bool) {
        self.device.lock().yields(ring, yields);
    }

    pub(crate) fn report_powered_off(&self, ring: u64, nodes: Vec<NodeId>) {
        self.device.lock().powered_off(ring, nodes);
    }

    /// Answers a request for the ring and vote state. `names` supplies the node names, because
    /// `corosync.conf` may have only addresses.
    pub(crate) fn membership(
        &self,
        names: BTreeMap<NodeId, String>,
        answer: mpsc::Sender<Response>,
    ) {
        // Only a stopped ring refuses this; the tool then sees that the connection is closed.
        let _ = self.transport.status_with(Box::new(move |mut status| {
            // The resource manager does not know the vote-only nodes.
            status.names.extend(names);
            reply(&answer, Response::Membership(Box::new(status::membership(&status))));
        }));
    }

    /// Answers a request for the keys that start with `prefix`, including those in `more`.
    pub(crate) fn cmap(
        &self,
        prefix: String,
        more: Vec<CmapEntry>,
        answer: mpsc::Sender<Response>,
    ) {
        let _ = self.transport.status_with(Box::new(move |status| {
            let entries = status.cmap.into_iter().chain(more);
            let entries = entries.filter(|e| e.key.starts_with(&prefix));
            let keys =
                entries.map(|e| (e.key, e.value.type_name().to_owned(), e.value.to_string()));
            reply(&answer, Response::Cmap(keys.collect()));
        }));
    }

    /// Changes the configuration on all members.
    pub(crate) fn reload(&self, request: transport::Reload, answer: mpsc::Sender<Response>) {
        let to = answer.clone();
        let done = move |result: Result<Vec<_>, ReloadError>| {
            let response = match result {
                Ok(changes) => {
                    Response::Reloaded(changes.iter().map(ToString::to_string).collect())
                }
                Err(ReloadError::Conflict(reason)) => failed(exit::BUSY, reason),
                Err(ReloadError::Rejected(reason)) => failed(exit::ERROR, reason),
                Err(error @ ReloadError::NotStored(_)) => failed(exit::IOERR, error),
            };
            reply(&to, response);
        };
        if let Err(error) = self.transport.reload(request, Box::new(done)) {
            reply(&answer, failed(exit::ERROR, error));
        }
    }

    pub(crate) fn expect_votes(&self, votes: u32) -> Response {
        done(self.transport.set_expected_votes(votes))
    }

    pub(crate) fn cancel_wait_for_all(&self) -> Response {
        done(self.transport.cancel_wait_for_all())
    }
}

fn done(result: Result<(), SubmitError>) -> Response {
    result.map_or_else(|error| failed(exit::ERROR, error), |()| Response::Done)
}
