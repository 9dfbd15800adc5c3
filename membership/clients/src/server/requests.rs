//! Client request handling.

use std::sync::Arc;
use std::time::Duration;

use membership_api::{CS, Request, Response};
use membership_base::NodeId;
use membership_cpg::{ClientId, Name, Refusal};
use membership_transport::{Membership, Status};
use tracing::warn;

use super::{Server, notices};
use crate::Order;
use crate::keys;
use crate::state::state_of;

/// The only writable daemon-owned key.
const WAIT_FOR_ALL: &str = "quorum.cancel_wait_for_all";
/// How long the cached ring status stays valid if no event invalidates it.
const RECENT: Duration = Duration::from_millis(20);

fn refusal(refusal: Refusal) -> CS {
    match refusal {
        Refusal::Exists => CS::Exist,
        Refusal::Busy => CS::Busy,
        Refusal::TryAgain => CS::TryAgain,
        Refusal::NotJoined => CS::NotExist,
        Refusal::Full => CS::NoResources,
    }
}

fn response(result: Result<(), CS>) -> Response {
    result.map_or_else(|why| Response::Failed(why as u32), |()| Response::Done)
}

/// Whether the request requires root.
fn is_restricted(request: &Request) -> bool {
    matches!(
        request,
        Request::ExpectVotes(_)
            | Request::Device(..)
            | Request::SetKey(..)
            | Request::DeleteKey(_)
            | Request::AdjustKey(..)
            | Request::Reload
            | Request::Kill(..)
            | Request::Shutdown { .. }
    )
}

impl Server {
    /// Answers a request, now or once the answer is known.
    pub(super) fn request(&mut self, id: ClientId, request: Request) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        client.asked += 1;
        if client.peer.uid != 0 && is_restricted(&request) {
            return client.answer(&response(Err(CS::Access)));
        }
        let answer = match request {
            Request::Join { group, pid, wants_ring } => match Name::try_from(group) {
                Ok(group) => {
                    let peer = client.peer;
                    let joined = self.groups.join(id, group, pid, wants_ring);
                    // Data sent on the process's closed connection may not have been processed yet.
                    let is_ending = self.clients.values().any(|c| c.has_ended && c.peer == peer);
                    response(joined.map_err(|why| match why {
                        Refusal::Exists if is_ending => CS::TryAgain,
                        why => refusal(why),
                    }))
                }
                Err(_) => response(Err(CS::NameTooLong)),
            },
            Request::Leave => response(self.groups.leave(id).map_err(refusal)),
            Request::Members { group } => {
                let members = Name::try_from(group).map(|group| self.groups.members(&group));
                Response::Members(notices::addresses(&members.unwrap_or_default()))
            }
            Request::Groups => {
                let all = self.groups.all();
                let named = all.map(|(n, all)| (n.as_bytes().to_vec(), notices::addresses(all)));
                Response::Groups(named.collect())
            }
            Request::Track { current, changes } => {
                let is_second = changes && client.tracks;
                client.tracks |= changes;
                if current {
                    self.send_current_state(id);
                }
                self.schedule_poll();
                response(if is_second { Err(CS::Exist) } else { Ok(()) })
            }
            Request::TrackStop => {
                let was_on = std::mem::take(&mut client.tracks);
                response(if was_on { Ok(()) } else { Err(CS::NotExist) })
            }
            Request::TrackKeys(false) => {
                client.tracks_keys = false;
                Response::Done
            }
            Request::Device(name, call) => response(self.call_device(id, &name, call)),
            Request::Kill(node, reason) => {
                let is_member = self.view.members.contains(&NodeId(node));
                if is_member {
                    warn!(
                        "process {} is terminating the daemon on node {node}: {reason}",
                        client.peer.pid
                    );
                    self.groups.end(NodeId(node), reason);
                }
                response(if is_member { Ok(()) } else { Err(CS::NotExist) })
            }
            Request::TrackShutdown(on) => {
                client.tracks_shutdown = on;
                Response::Done
            }
            Request::AnswerShutdown(may) => {
                let shutdown_request = self.shutdown_request.as_mut();
                response(
                    shutdown_request
                        .map(|shutdown_request| shutdown_request.answered(id, may))
                        .ok_or(CS::Access),
                )
            }
            Request::Shutdown { flags } => return self.shutdown(id, flags),
            Request::Reload => {
                let sender = self.sender.clone();
                let done =
                    move |is_done| sender.send(crate::inbox::Incoming::Reloaded(id, is_done));
                client.waits = Some(request);
                return (self.orders)(Order::Reload(Box::new(done)));
            }
            Request::State
            | Request::Keys(_)
            | Request::TrackKeys(true)
            | Request::SetKey(..)
            | Request::DeleteKey(_)
            | Request::AdjustKey(..)
            | Request::ExpectVotes(_) => {
                client.waits = Some(request);
                // Use the cache, because clients read many keys one request at a time.
                match self.recent.as_ref().filter(|(at, _)| at.elapsed() < RECENT) {
                    Some((_, status)) => self.respond_with_status(id, &Arc::clone(status)),
                    None => self.request_status(Some(id)),
                }
                return;
            }
        };
        self.execute_effects();
        self.answer(id, &answer);
    }

    pub(super) fn answer(&mut self, id: ClientId, answer: &Response) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.answer(answer);
        }
    }

    /// Sends the response to a deferred request, which may unblock the next one.
    pub(super) fn respond_deferred(&mut self, id: ClientId, answer: &Response) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.waits = None;
            client.answer(answer);
            self.woken.push(id);
        }
    }

    /// Answers a request that needed the ring status.
    pub(super) fn respond_with_status(&mut self, id: ClientId, status: &Status) {
        let waits = self.clients.get_mut(&id).and_then(|client| client.waits.take());
        let Some(request) = waits else { return };
        let before = self.all_keys(status);
        let answer = match request {
            Request::Keys(prefix) => {
                let all = before.range(prefix.clone()..);
                let found = all.take_while(|(key, _)| key.starts_with(&prefix));
                Response::Keys(found.map(|(key, value)| (key.clone(), value.clone())).collect())
            }
            Request::TrackKeys(_) => {
                if self.matching_clients(|client| client.tracks_keys).is_empty() {
                    self.keys.changes(before);
                }
                if let Some(client) = self.clients.get_mut(&id) {
                    client.tracks_keys = true;
                }
                self.schedule_poll();
                Response::Done
            }
            Request::SetKey(key, value) if key == WAIT_FOR_ALL => {
                let is_on = value.bytes.iter().any(|byte| *byte != 0);
                let done = if is_on { self.ring.wait().cancel_wait_for_all() } else { Ok(()) };
                response(done.map_err(|_| CS::TryAgain))
            }
            Request::SetKey(key, value) => self.changed_keys(status, |k| k.set(key, Some(value))),
            Request::DeleteKey(key) => self.changed_keys(status, |keys| keys.set(key, None)),
            Request::AdjustKey(key, by) => self.changed_keys(status, |keys| keys.adjust(key, by)),
            Request::ExpectVotes(votes) => response(self.expect_votes(status, votes)),
            _ => Response::State(Box::new(state_of(status))),
        };
        self.respond_deferred(id, &answer);
    }

    fn changed_keys(
        &mut self,
        status: &Status,
        change: impl FnOnce(&mut keys::Keys) -> Result<(), CS>,
    ) -> Response {
        let done = change(&mut self.keys);
        if done.is_ok() {
            self.report_changes(status);
        }
        response(done)
    }

    /// Rejects a value below the votes present, or one that would make the partition lose quorum.
    fn expect_votes(&self, status: &Status, votes: u32) -> Result<(), CS> {
        let there = status.quorum.total_votes;
        if votes < there || (status.quorum.quorate && votes / 2 + 1 > there) {
            return Err(CS::InvalidParam);
        }
        self.ring.wait().set_expected_votes(votes).map_err(|_| CS::TryAgain)
    }

    pub(super) fn reloaded(&mut self, id: ClientId, is_done: bool) {
        // The cause is logged.
        self.respond_deferred(id, &response(if is_done { Ok(()) } else { Err(CS::InvalidParam) }));
    }
}
