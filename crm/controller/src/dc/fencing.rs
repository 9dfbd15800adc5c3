//! The DC's fencing requests and its handling of their results.

use cib_model::write as cib;
use crm_attributes::{Change, Update};
use crm_graph::{FenceAction, NODE_UNFENCED, UNFENCING_FAILED};
use membership_base::Instant;

use super::Dc;
use crate::cluster::Cluster;
use crate::fence_limit::FenceLimiter;
use crate::fences::Request;
use crate::milestone::{self, Milestone};
use crate::{Effect, Fenced, Level, Message, Options, Proof, Subject, fate};

impl Dc {
    /// Requests the fencing that is due, subject to the rate limit.
    pub(super) fn request_fences(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        limiter: &mut FenceLimiter,
    ) {
        for message in self.fences.apply_limit(now, cluster, limiter) {
            if let Message::Hold { to, remote, resource, reason } = &message {
                let node = remote.as_deref().unwrap_or(cluster.name(*to));
                let text = format!("{resource} is blocked on {node}: {reason}");
                self.log(Level::Error, text);
            }
            self.broadcast(message);
        }
        self.effects.extend(self.fences.request(now, cluster));
    }

    /// Handles the end of a fencing operation, regardless of its requester.
    pub(super) fn fenced(&mut self, now: Instant, cluster: &Cluster, fenced: &Fenced) {
        let Fenced { ref target, action, .. } = *fenced;
        let restarted = cluster.may_have_restarted(fenced);
        let request = self.fences.answered((target, action), &fenced.tickets);

        if fenced.has_cut_off() && !restarted {
            self.record_down(cluster, target, fenced.proof);
            // The node's in-flight operations have ended with it.
            let ended = match cluster.node_id(target) {
                Some(id) => !self.pending.remove_on_members(&[id]).is_empty(),
                None => self.pending.remove_on_remote(target),
            };
            if ended {
                self.abort_and_replan("a node was fenced");
            }
            self.absences.fenced(now, cluster, target);
        } else if fenced.error.is_none() && !restarted {
            self.record_unfencing(now, cluster, target, request.as_ref());
        }

        match &fenced.error {
            None if restarted => self.fenced_too_late(now, cluster, fenced, request.as_ref()),
            None if action == FenceAction::On
                && request.as_ref().is_some_and(|r| self.fences.is_outdated(target, r)) =>
            {
                let text = format!("unfencing node {target} again because its devices changed");
                self.log(Level::Notice, text);
            }
            None => self.fence_confirmed(fenced, request.is_some()),
            Some(error) => {
                if let Some(request) = request {
                    let member = cluster.node_id(target).is_some_and(|id| cluster.is_member(id));
                    let returned = request.missing && member;
                    let unneeded = request.withdrawn || returned;
                    self.fence_failed(now, cluster, (target, action), error, unneeded);
                }
            }
        }
    }

    /// Treats a guest node as fenced because the resource that it runs in was stopped, or its host was
    /// fenced.
    pub(super) fn guest_fenced(&mut self, cluster: &Cluster, guest: &str) {
        self.record_down(cluster, guest, Proof::GuestStopped);
        self.pending.remove_on_remote(guest);
        self.broadcast(Message::GuestFenced { node: guest.to_owned() });
        let text = format!("guest node {guest} is down {}", Proof::GuestStopped.phrase());
        let subject = Subject::fence(guest, FenceAction::Off);
        self.effects.push_back(Effect::LogAbout(Milestone::NodeFenced.level(), text, subject));
    }

    fn record_unfencing(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        target: &str,
        request: Option<&Request>,
    ) {
        let at = cluster.wall_s(now).to_string();
        let mut updates = vec![
            Update::set(target, NODE_UNFENCED, &at),
            Update::new(target, UNFENCING_FAILED, Change::Delete),
        ];
        let devices = self.fences.unfenced_by(target, request);
        updates.extend(devices.iter().map(|(name, value)| Update::set(target, name, value)));
        self.effects.push_back(Effect::Attributes(updates));
    }

    fn record_down(&mut self, cluster: &Cluster, target: &str, proof: Proof) {
        let update = match cluster.node_id(target) {
            Some(id) => cib::Update::Presence(cluster.identity(id), fate::presence_after(proof)),
            None => {
                let (node, prefix) = (target.to_owned(), String::new());
                self.effects.push_back(Effect::ClearAttributes { node, prefix });
                cib::Update::Remote(target.to_owned(), fate::remote_presence_after(proof))
            }
        };
        self.effects.push_back(Effect::Cib(vec![update]));
    }

    /// Handles fencing of the intended incarnation that was confirmed only after the node had rejoined.
    fn fenced_too_late(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        fenced: &Fenced,
        request: Option<&Request>,
    ) {
        let Fenced { ref target, action, .. } = *fenced;
        if action == FenceAction::On {
            return self.abort_and_replan("a node rejoined before its unfencing was confirmed");
        }
        let pause = self.fences.too_late(now, fenced, request);
        self.abort_and_replan("a node was fenced");
        let consequence = match cluster.node_id(target).is_some_and(|id| cluster.is_member(id)) {
            true => ": it stays a member unless it is lost again".to_owned(),
            false if pause.is_zero() => " and was lost again: it will be fenced again".to_owned(),
            false => format!(
                " and was lost again, possibly because of this fencing: it will be fenced again unless it \
                 returns within {} s",
                pause.as_secs()
            ),
        };
        let text = format!(
            "node {target} is fenced ({action}), {}, but it had already rejoined{consequence}",
            fenced.proof.phrase()
        );
        self.log(Milestone::NodeFenced.level(), text);
    }

    /// Handles confirmed fencing of the intended incarnation. The current transition accepts the result,
    /// regardless of the requester.
    fn fence_confirmed(&mut self, fenced: &Fenced, requested: bool) {
        let Fenced { ref target, action, .. } = *fenced;
        let fence = self.fences.confirmed(target, action);
        let was_awaited = fence.as_ref().is_some_and(|fence| fence.action_id.is_some());
        let needs_next_plan = fence.as_ref().is_some_and(|fence| fence.needs_next_plan);
        if let Some(fence) = fence {
            fence.action_id.into_iter().for_each(|id| self.completed(id));
            if let Some(request) = fence.request {
                // Another requester has fenced the node, so withdraw this DC's operation if it has not begun.
                self.effects.push_back(Effect::WithdrawFence { ticket: request.ticket });
            }
        }
        // A plan that is being made, or has yet to reach its fence, would repeat it.
        if !requested || needs_next_plan || (action.cuts_off() && !was_awaited) {
            self.abort_and_replan("a node was fenced");
        }
        let text = match action {
            FenceAction::On => format!("node {target} is unfenced, confirmed by its devices"),
            _ => milestone::fence_result(&format!(
                "node {target} is fenced ({action}), {}",
                fenced.proof.phrase()
            )),
        };
        let milestone =
            if action.cuts_off() { Milestone::NodeFenced } else { Milestone::Unfencing };
        let subject = Subject::fence(target, action);
        self.effects.push_back(Effect::LogAbout(milestone.level(), text, subject));
    }

    /// Handles a requested operation that did not succeed. This is not a failure if the operation is no
    /// longer needed.
    fn fence_failed(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        (target, action): (&str, FenceAction),
        error: &str,
        unneeded: bool,
    ) {
        if unneeded {
            self.fences.withdrawn(target, action);
            self.log(Level::Info, format!("node {target} is not fenced: {error}"));
            return;
        }
        if action == FenceAction::On {
            self.effects.push_back(Effect::Attributes(vec![
                Update::new(target, NODE_UNFENCED, Change::Delete),
                Update::set(target, UNFENCING_FAILED, "true"),
            ]));
        }
        let (what, consequence) = match action {
            FenceAction::On => (
                "unfenced",
                "resources that require unfencing will not start there until unfencing \
                succeeds",
            ),
            _ => ("fenced", "its resources will not be recovered until fencing succeeds"),
        };
        let reason = format!("node {target} could not be {what}: {error}");
        let waiting = self.fences.failed(now, target, action);
        if let (Some(id), Some(execution)) = (waiting, &mut self.execution) {
            execution.fail(id, &reason);
        }
        self.abort_and_replan(&reason);
        let text = milestone::fence_result(&format!("{reason}; {consequence}"));
        let subject = Subject::fence(target, action);
        self.effects.push_back(Effect::LogAbout(Milestone::FenceFailed.level(), text, subject));
        let Options { fencing_attempts, recheck_ms, .. } = cluster.options;
        if self.fences.attempts_exhausted(target, action, fencing_attempts) {
            let recheck = match recheck_ms {
                0 => String::new(),
                ms => format!(", or in {} s", ms / 1000),
            };
            let text = format!(
                "fencing node {target} has failed {fencing_attempts} times in a row \
                 (fencing-max-attempts): it will be retried when the configuration or the membership \
                 changes or a resource fails{recheck}"
            );
            self.log(Level::Error, text);
        }
    }
}
