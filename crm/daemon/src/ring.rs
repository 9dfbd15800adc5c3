//! The main loop's handle to the ring, which provides the membership and ordered broadcasts.
//!
//! The ring runs on its own thread, and is either the built-in one or a connection to Corosync.
//! Its events reach the main loop as [`RingEvent`]s. Status and reload requests are answered from
//! the ring's thread, directly to the tool.

mod addresses;
mod events;
mod faults;
mod own_name;
mod send_queue;
pub(crate) mod startup;
mod status;
pub(crate) mod voting;

use std::collections::BTreeMap;
use std::net::IpAddr;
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
    /// The connection to the witness (quorum device).
    device: SharedDevice,
    config: addresses::SharedConfig,
    transport: Arc<dyn transport::Membership>,
    pub(crate) queue: SendQueue,
    /// The server for clients of Corosync's libraries. `None` on Corosync, which serves those
    /// clients itself, and keeps running when this daemon leaves.
    pub(crate) library_clients: Option<membership_clients::Clients>,
}

impl Ring {
    /// Starts a thread that reports faults of the ring's network addresses to the node.
    pub(crate) fn watch_addresses(&self, inputs: crm_runner::Inputs) -> std::io::Result<()> {
        addresses::watch(Arc::downgrade(&self.transport), Arc::clone(&self.config), inputs)
    }

    /// `None` on Corosync, whose own tools add nodes.
    pub(crate) fn join_port(&self) -> Option<u16> {
        self.library_clients.as_ref()?;
        Some(self.config.lock().unwrap_or_else(std::sync::PoisonError::into_inner).port(0))
    }

    /// A function that resolves this node's first address, which may block.
    pub(crate) fn own_address(&self, local: NodeId) -> impl FnOnce() -> Option<IpAddr> + use<> {
        let config = Arc::clone(&self.config);
        move || addresses::first_of(&config, local)
    }

    /// Leaves the ring, so that the others do not have to wait for a timeout.
    pub(crate) fn leave(&mut self) {
        self.queue.flush();
        self.transport.leave();
    }

    /// Drops the traffic with the other members and with the witness for some time.
    pub(crate) fn cut(&self, time: std::time::Duration) {
        self.device.lock().cut(time);
        self.transport.cut(time);
    }

    /// Whether the node's current view may be stale, given the number of views that it has
    /// processed: the ring is forming a new membership, has reported further views, or its thread
    /// is stalled.
    pub(crate) fn is_ahead_of(&self, views_processed: u64) -> bool {
        self.progress.gathers.load(Ordering::Acquire)
            || self.progress.views.load(Ordering::Acquire) != views_processed
            || !self.transport.is_alive()
    }

    /// See [`transport::Membership::confirmation_age`].
    pub(crate) fn confirmation_age(&self) -> Option<std::time::Duration> {
        self.transport.confirmation_age()
    }

    /// Tells the vote counter that this node has caught up with the members of the view.
    pub(crate) fn synced(&self, view: u64) {
        self.transport.synced(view);
    }

    pub(crate) fn reaches_witness(&self) -> bool {
        self.device.lock().is_connected()
    }

    /// The number of failed connections to the witness; `None` unless this daemon connects to one.
    pub(crate) fn witness_failures(&self) -> Option<u32> {
        self.device.lock().failures()
    }

    /// A function that another thread can call for the certificates of the connection to the witness.
    pub(crate) fn witness_certificates(
        &self,
    ) -> impl Fn() -> Vec<membership_witness::SeenCertificate> + Send + use<> {
        let device = self.device.clone();
        move || device.lock().certificates()
    }

    /// Tells the witness whether its vote should go to the nodes that this ring has lost.
    pub(crate) fn yield_vote(&self, ring: u64, yields: bool) {
        self.device.lock().yields(ring, yields);
    }

    /// Tells the witness which nodes are known to be down while this ring waits for its vote.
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
            // Merge instead of replacing, because `names` lacks the vote-only nodes.
            status.names.extend(names);
            reply(&answer, Response::Membership(Box::new(status::membership(&status))));
        }));
    }

    /// Answers a request for the configuration keys that start with `prefix`. `extra` adds keys
    /// that the ring does not have, such as the daemon's statistics.
    pub(crate) fn cmap(
        &self,
        prefix: String,
        extra: Vec<CmapEntry>,
        answer: mpsc::Sender<Response>,
    ) {
        let _ = self.transport.status_with(Box::new(move |status| {
            let keys = status
                .cmap
                .into_iter()
                .chain(extra)
                .filter(|entry| entry.key.starts_with(&prefix))
                .map(|CmapEntry { key, value }| {
                    (key, value.type_name().to_owned(), value.to_string())
                })
                .collect();
            reply(&answer, Response::Cmap(keys));
        }));
    }

    /// Changes the configuration on all members.
    pub(crate) fn reload(&self, request: transport::Reload, answer: mpsc::Sender<Response>) {
        let answer_later = answer.clone();
        let on_done = move |result: Result<Vec<_>, ReloadError>| {
            let response = match result {
                Ok(changes) => {
                    Response::Reloaded(changes.iter().map(ToString::to_string).collect())
                }
                Err(ReloadError::Conflict(reason)) => failed(exit::BUSY, reason),
                Err(ReloadError::Rejected(reason)) => failed(exit::ERROR, reason),
                Err(error @ ReloadError::NotStored(_)) => failed(exit::IOERR, error),
            };
            reply(&answer_later, response);
        };

        if let Err(error) = self.transport.reload(request, Box::new(on_done)) {
            reply(&answer, failed(exit::ERROR, error));
        }
    }

    pub(crate) fn expect_votes(&self, votes: u32) -> Response {
        to_response(self.transport.set_expected_votes(votes))
    }

    pub(crate) fn cancel_wait_for_all(&self) -> Response {
        to_response(self.transport.cancel_wait_for_all())
    }
}

fn to_response(result: Result<(), SubmitError>) -> Response {
    match result {
        Ok(()) => Response::Done,
        Err(error) => failed(exit::ERROR, error),
    }
}
