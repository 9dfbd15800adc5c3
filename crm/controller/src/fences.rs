//! Tracks the DC's planned and requested fencing, and its retries.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_graph::{Action, FenceAction, Ground, Transition};
use membership_base::mutant::{Mutant, mutant};
use membership_base::timers::FENCE_PAUSE_MAX;
use membership_base::{Incarnation, Instant};

use crate::cluster::Cluster;
use crate::fence_limit::{FenceLimiter, PRESENT, Verdict};
use crate::milestone::{self, Milestone};
use crate::{Effect, Fenced, MemberFence, Message, NEVER, Rival, Subject};

/// Minimum grace period for a node to rejoin after fencing that may have hit a later incarnation than
/// intended.
const RETURN_PAUSE_MIN: Duration = Duration::from_secs(5);
/// Upper bound of that grace period, which grows with each consecutive occurrence.
const RETURN_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The name of a node, and whether the action is unfencing (`on`). Fencing and unfencing are tracked
/// separately: neither may count as the other, nor use up its attempts.
type Key = (String, bool);

fn key(target: &str, action: FenceAction) -> Key {
    (target.to_owned(), action == FenceAction::On)
}

/// The DC's fencing state.
#[derive(Default)]
pub(crate) struct Fences {
    fences: BTreeMap<Key, Fence>,
    /// Number of consecutive failures per node, and the time of the next retry.
    failures: BTreeMap<Key, (u32, Instant)>,
    /// Nodes that had already rejoined when their fencing was confirmed.
    returns: BTreeMap<String, Return>,
    /// The number of requests so far; the latest one has this ticket.
    tickets: u64,
}

/// Fencing that is planned by the current transition, in flight, or both.
#[derive(Clone, Debug)]
pub(crate) struct Fence {
    /// The fencing action that the current transition requests.
    action: FenceAction,
    /// The incarnation to fence.
    incarnation: Option<Incarnation>,
    /// The action of the current transition that waits for the result.
    pub(crate) action_id: Option<u32>,
    /// See [`crm_graph::PlannedFence::needs_next_plan`].
    pub(crate) needs_next_plan: bool,
    /// Earliest time for the request.
    not_before: Instant,
    /// The resource whose failure is the reason, if any; without the number of an instance.
    failed: Option<String>,
    /// `priority-fencing-delay`, if it applies to the node.
    delay_ms: u64,
    /// `priority-fencing-delay`, if the node would apply it to this partition.
    rival_delay_ms: u64,
    /// Node attributes that record for later plans which devices and parameters unfenced the node.
    unfenced_by: Vec<(&'static str, String)>,
    /// This DC's in-flight request for the target. There is at most one, because its effect on a later
    /// incarnation is known only when it ends.
    pub(crate) request: Option<Request>,
}

/// A fencing operation that this DC has requested.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) ticket: u64,
    at: Instant,
    /// The request was withdrawn, which cancels it if it has not begun.
    pub(crate) withdrawn: bool,
    /// The target was not a member. If it returns before the operation begins, it is not fenced.
    pub(crate) missing: bool,
    /// See [`Fence::unfenced_by`], at the time of the request.
    unfenced_by: Vec<(&'static str, String)>,
}

/// A node whose fencing completed too late for the intended incarnation.
#[derive(Clone, Copy, Debug)]
struct Return {
    /// Number of consecutive occurrences.
    count: u32,
    /// The node is expected back by then.
    until: Instant,
}

impl Fence {
    fn is_apart(&self) -> bool {
        self.action_id.is_none() && self.request.as_ref().is_some_and(|request| request.withdrawn)
    }

    /// Whether the request is due, ignoring conditions on other nodes.
    fn is_due(&self, now: Instant) -> bool {
        self.request.is_none() && self.action_id.is_some() && self.not_before <= now
    }
}

impl Fences {
    /// Whether fencing a node has exhausted its attempts, and is not retried until something changes.
    pub(crate) fn attempts_exhausted(
        &self,
        target: &str,
        action: FenceAction,
        attempts_max: u32,
    ) -> bool {
        let failed = self.failures.get(&key(target, action));
        failed.is_some_and(|(count, _)| *count >= attempts_max)
    }

    /// Whether the action must wait: it fences a node whose attempts are exhausted, or activates a resource on a
    /// node that an earlier plan is still fencing or unfencing. Dependent actions wait too; the rest of the plan
    /// proceeds.
    pub(crate) fn holds(&self, action: &Action, attempts_max: u32) -> bool {
        let Some(node) = action.on_node.as_deref() else { return false };
        match &*action.operation {
            "stonith" => self.attempts_exhausted(node, how(action), attempts_max),
            "start" | "promote" => self.targets_apart().any(|target| target == node),
            _ => false,
        }
    }

    /// The nodes that are being fenced or unfenced although the current plan does not request it. A node that has
    /// returned after the command was sent to its device is about to lose its power.
    pub(crate) fn targets_apart(&self) -> impl Iterator<Item = &str> {
        let apart = self.fences.iter().filter(|(_, fence)| fence.is_apart());
        apart.map(|((target, _), _)| target.as_str())
    }

    /// Allows another attempt for nodes whose attempts are exhausted, after a cluster change.
    pub(crate) fn try_again(&mut self, now: Instant, attempts_max: u32) {
        for (count, at) in self.failures.values_mut().filter(|(count, _)| *count >= attempts_max) {
            (*count, *at) = (attempts_max.saturating_sub(1), now);
        }
    }

    /// Registers a fencing action of the current transition. It attaches to an in-flight operation, or is
    /// requested later: after the backoff of a failure, and not while the node may be rejoining after earlier
    /// fencing.
    pub(crate) fn want(&mut self, now: Instant, action: &Action, incarnation: Option<Incarnation>) {
        let target = action.on_node.as_deref().unwrap_or_default();
        let key = key(target, how(action));
        let retry = self.failures.get(&key).map_or(now, |(_, at)| *at);
        let back = self.returns.get(target).map_or(now, |expected| expected.until);
        let failed = match action.fence.as_ref().and_then(|fence| fence.ground.as_ref()) {
            Some(Ground::ResourceFailed(id)) => Some(id),
            _ => None,
        };
        let delay_ms = |name: &str| {
            let seconds: u64 = action.attribute(name).and_then(|s| s.parse().ok()).unwrap_or(0);
            seconds.saturating_mul(1000)
        };
        let digests = [
            ("#digests-all", "CRM_meta_digests_all"),
            ("#digests-secure", "CRM_meta_digests_secure"),
        ];
        let unfenced_by = digests
            .into_iter()
            .filter_map(|(name, planned)| Some((name, action.attribute(planned)?.to_owned())));
        let fence = Fence {
            action: how(action),
            incarnation,
            action_id: Some(action.id),
            needs_next_plan: action.fence.as_ref().is_some_and(|fence| fence.needs_next_plan),
            not_before: retry.max(back),
            failed: failed.map(|id| cib_model::base_name(id).to_owned()),
            delay_ms: delay_ms("CRM_meta_priority_fencing_delay"),
            rival_delay_ms: delay_ms("CRM_meta_rival_fencing_delay"),
            unfenced_by: unfenced_by.collect(),
            request: self.fences.remove(&key).and_then(|fence| fence.request),
        };
        self.fences.insert(key, fence);
    }

    /// Detaches from the finished transition; requested operations continue.
    pub(crate) fn release(&mut self) {
        self.fences.values_mut().for_each(|fence| fence.action_id = None);
        self.fences.retain(|_, fence| fence.request.is_some());
    }

    /// Called for a new plan. Returns the tickets of operations that it no longer needs, which are withdrawn
    /// if they have not begun.
    pub(crate) fn withdraw_unwanted(&mut self, transition: &Transition) -> Vec<u64> {
        let wanted = |(target, on): &Key| {
            let actions = transition.synapses.iter().map(|synapse| &synapse.action);
            let mut fences = actions.filter(|action| &*action.operation == "stonith");
            fences
                .any(|a| a.on_node.as_deref() == Some(target) && (how(a) == FenceAction::On) == *on)
        };
        let mut tickets = Vec::new();
        for (key, fence) in &mut self.fences {
            let request = fence.request.as_mut().filter(|request| !request.withdrawn);
            if let Some(request) = request.filter(|_| !wanted(key)) {
                request.withdrawn = true;
                tickets.push(request.ticket);
            }
        }
        tickets
    }

    /// Handles lost nodes. A new loss resets the count of failed attempts.
    pub(crate) fn lost(&mut self, now: Instant, lost: &[String]) {
        for name in lost {
            self.failures.retain(|(target, _), _| target != name);
            let fence = self.fences.get_mut(&(name.clone(), false));
            // Nor is the loss attributed to fencing that ended some time ago.
            if fence.as_ref().is_none_or(|fence| fence.request.is_none()) {
                self.returns.retain(|node, expected| node != name || expected.until > now);
            }
            if let Some(fence) = fence.filter(|fence| fence.request.is_none()) {
                fence.not_before = self.returns.get(name).map_or(now, |expected| expected.until);
            }
        }
    }

    /// Applies the fencing rate limit, and returns the messages for the members.
    pub(crate) fn apply_limit(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        limiter: &mut FenceLimiter,
    ) -> Vec<Message> {
        let mut messages = Vec::new();
        let nodes = cluster.setup.nodes.len() + cluster.remotes.connected().count();
        for ((target, _), fence) in self.fences.iter_mut().filter(|(_, fence)| fence.is_due(now)) {
            // Without a connection, a remote node is lost.
            let carrier = cluster.executing_member(target).filter(|id| cluster.is_member(*id));
            let (Some(to), Some(resource)) = (carrier, &fence.failed) else { continue };
            let remote = cluster.node_id(target).is_none().then(|| target.clone());
            let incarnation = fence.incarnation.unwrap_or(PRESENT);
            let (target, resource) = (target.clone(), resource.clone());
            let asked = MemberFence { target, incarnation, resource };
            match limiter.verdict(now, &asked, &cluster.options, nodes) {
                // Fencing may stay due for a while. Broadcast only once: each delivery makes this node decide
                // again, which would loop forever.
                Verdict::Fence => {
                    if limiter.note(now, asked.clone(), 0) {
                        messages.push(Message::MemberFence(asked));
                    }
                }
                Verdict::Hold(reason) => {
                    fence.not_before = NEVER;
                    messages.push(Message::Hold { to, remote, resource: asked.resource, reason });
                }
                Verdict::Held => fence.not_before = NEVER,
            }
        }
        messages
    }

    /// Requests the fencing that is due.
    pub(crate) fn request(&mut self, now: Instant, cluster: &Cluster) -> Vec<Effect> {
        let (local, timeout_ms) = (cluster.local_name(), cluster.options.fencing_timeout_ms);
        // A reboot is an "off" followed by an "on": if this node lost power in between, the target would stay
        // off. Leave the other targets to the survivors.
        let own = self.fences.get(&(local.to_owned(), false));
        let doomed = own.is_some_and(|own| own.request.is_some() || own.is_due(now));
        let mut effects = Vec::new();
        for ((target, on), fence) in self.fences.iter_mut().filter(|(_, fence)| fence.is_due(now)) {
            if doomed && target != local {
                continue;
            }
            self.tickets += 1;
            let ticket = self.tickets;
            let id = cluster.node_id(target);
            let missing = !id.is_some_and(|id| cluster.is_member(id));
            let rival = id.filter(|id| cluster.is_rival(*id)).map(|id| Rival {
                has_lowest_id: cluster.view.members.iter().all(|member| *member > id),
                delay_ms: fence.rival_delay_ms,
                grace_left: cluster.fate(id).grace_left(now),
                turn: cluster.precedence.turn(),
            });
            let unfenced_by = fence.unfenced_by.clone();
            fence.request =
                Some(Request { ticket, at: now, withdrawn: false, missing, unfenced_by });
            let text = match on {
                true => format!("node {target} will be unfenced"),
                false => milestone::fence_scheduled(target, fence.action),
            };
            let subject = Subject::fence(target, fence.action);
            let milestone = if *on { Milestone::Unfencing } else { Milestone::FenceScheduled };
            effects.push(Effect::LogAbout(milestone.level(), text, subject));
            let (target, action, incarnation) = (target.clone(), fence.action, fence.incarnation);
            // The priority only decides a race, and a target without quorum takes part in none.
            let has_won = cluster.view.sole && !cluster.options.ignores_quorum;
            let delay_ms = if has_won { 0 } else { fence.delay_ms };
            effects.push(Effect::Fence {
                ticket,
                target,
                action,
                incarnation,
                timeout_ms,
                delay_ms,
                rival,
            });
        }
        effects
    }

    /// The times at which planned fencing becomes due. `local` is the name of this node.
    pub(crate) fn timers(&self, local: &str) -> impl Iterator<Item = Instant> {
        let own = self.fences.get(&(local.to_owned(), false));
        let doomed = own.is_some_and(|own| own.request.is_some());
        let waits = move |f: &&Fence| !doomed && f.request.is_none() && f.action_id.is_some();
        self.fences.values().filter(waits).map(|fence| fence.not_before)
    }

    /// The planned fences that have not been requested, each with the time at which it is.
    pub(crate) fn postponed(&self) -> impl Iterator<Item = (&str, Instant)> {
        let waiting = self
            .fences
            .iter()
            .filter(|(_, fence)| fence.request.is_none() && fence.not_before < NEVER);
        waiting.map(|((target, _), fence)| (target.as_str(), fence.not_before))
    }

    /// Handles finished operations on a node, and returns this DC's request if it is among them.
    pub(crate) fn answered(
        &mut self,
        (target, action): (&str, FenceAction),
        tickets: &[u64],
    ) -> Option<Request> {
        let fence = self.fences.get_mut(&key(target, action))?;
        fence.request.take_if(|request| tickets.contains(&request.ticket))
    }

    /// The node attributes that record which devices unfenced a node: from this DC's request, or from the
    /// current transition if there was another requester.
    pub(crate) fn unfenced_by(
        &self,
        target: &str,
        request: Option<&Request>,
    ) -> Vec<(&'static str, String)> {
        let wanted = self.fences.get(&key(target, FenceAction::On)).map(|fence| &fence.unfenced_by);
        request.map(|request| &request.unfenced_by).or(wanted).cloned().unwrap_or_default()
    }

    /// Whether the devices that unfence a node have changed since this DC requested it.
    pub(crate) fn is_outdated(&self, target: &str, request: &Request) -> bool {
        let wanted = self.fences.get(&key(target, FenceAction::On));
        wanted.is_some_and(|f| f.action_id.is_some() && f.unfenced_by != request.unfenced_by)
    }

    /// Records that the intended incarnation was fenced, or that the node was unfenced. Returns the removed
    /// entry.
    pub(crate) fn confirmed(&mut self, target: &str, action: FenceAction) -> Option<Fence> {
        let key = key(target, action);
        self.failures.remove(&key);
        if action.cuts_off() {
            self.returns.remove(target);
        }
        self.fences.remove(&key)
    }

    /// Handles successful fencing whose target has meanwhile been seen in a later incarnation. That
    /// incarnation may have been killed by the fencing or started after it; either way, the node is or was
    /// rejoining. Fencing it again immediately would hit the next incarnation, in a loop. A node that is lost
    /// by then therefore gets a grace period: at least the duration of the operation, and longer each time.
    /// A node that was left off is not booting, so the first time it is fenced again at once. Returns the grace
    /// period.
    pub(crate) fn too_late(
        &mut self,
        now: Instant,
        fenced: &Fenced,
        request: Option<&Request>,
    ) -> Duration {
        let target = fenced.target.as_str();
        let key = (target.to_owned(), false);
        self.failures.remove(&key);
        let count = self.returns.get(target).map_or(0, |known| known.count);
        let took = request.map_or(Duration::ZERO, |request| now.since(request.at));
        let pause = took.max(RETURN_PAUSE_MIN).saturating_mul(1 << count.min(10));
        let pause = pause.min(RETURN_PAUSE_MAX);
        let is_waived = (fenced.is_left_off && count == 0) || mutant(Mutant::NoGracePeriod);
        let pause = if is_waived { Duration::ZERO } else { pause };
        self.returns.insert(target.to_owned(), Return { count: count + 1, until: now + pause });
        match self.fences.get_mut(&key) {
            Some(fence) if fence.action_id.is_some() => fence.not_before = now + pause,
            Some(fence) if fence.request.is_none() => _ = self.fences.remove(&key),
            _ => {}
        }
        pause
    }

    /// Handles an operation that was withdrawn before it ran. It is requested again if a later plan needs it.
    pub(crate) fn withdrawn(&mut self, target: &str, action: FenceAction) {
        let key = key(target, action);
        if self.fences.get(&key).is_some_and(|fence| fence.action_id.is_none()) {
            self.fences.remove(&key);
        }
    }

    /// Records a failed operation and starts its backoff. Returns the action that waits for it.
    pub(crate) fn failed(
        &mut self,
        now: Instant,
        target: &str,
        action: FenceAction,
    ) -> Option<u32> {
        let key = key(target, action);
        let (count, at) = self.failures.entry(key.clone()).or_insert((0, now));
        *count += 1;
        let pause = Duration::from_secs(1 << (*count - 1).min(10)).min(FENCE_PAUSE_MAX);
        *at = now + pause;
        self.fences.remove(&key).and_then(|fence| fence.action_id)
    }
}

fn how(action: &Action) -> FenceAction {
    action.fence.as_ref().map_or(FenceAction::Reboot, |fence| fence.action)
}
