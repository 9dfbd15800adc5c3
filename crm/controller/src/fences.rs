//! Fences: which are wanted, which have been requested, and when to try again.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_graph::{Action, Transition};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Incarnation, Instant};

use crate::brake::{Brake, PRESENT, Verdict};
use crate::cluster::Cluster;
use crate::{Effect, Level, MemberFence, Message, NEVER, Subject};

/// The longest pause between two attempts to fence the same node.
const FENCE_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The minimum time for a node to come back after a fence that may have hit a later incarnation
/// than the one it was meant for.
const RETURN_PAUSE_MIN: Duration = Duration::from_secs(5);
/// The maximum, however often that has happened in a row.
const RETURN_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The name of a node, and whether it is unfenced (`on`) instead of fenced. The two are kept apart:
/// one must never pass for the other, nor use up its attempts.
type Key = (String, bool);

fn key(target: &str, action: &str) -> Key {
    (target.to_owned(), action == "on")
}

/// The fences of a DC.
#[derive(Default)]
pub(crate) struct Fences {
    fences: BTreeMap<Key, Fence>,
    /// How often fencing a node has failed in a row, and when to try again.
    failures: BTreeMap<Key, (u32, Instant)>,
    /// Nodes that were fenced after they had already come back.
    returns: BTreeMap<String, Return>,
    /// The number of requests so far; the latest one has this ticket.
    tickets: u64,
}

/// A fence that a transition wants, or that is under way, or both.
#[derive(Clone, Debug)]
pub(crate) struct Fence {
    /// The action that the current transition wants.
    action: String,
    /// The incarnation of the node that is to end.
    incarnation: Option<Incarnation>,
    /// The action of the current transition that waits for it.
    pub(crate) action_id: Option<u32>,
    /// When it may be requested.
    not_before: Instant,
    /// The resource whose failure is the reason, if any; without the number of an instance.
    failed: Option<String>,
    /// `priority-fencing-delay`, if it applies to the node.
    delay_ms: u64,
    /// Node attributes that tell later plans by which devices, with which parameters, the node was
    /// unfenced.
    unfenced_by: Vec<(&'static str, String)>,
    /// The fencing operation on this target that this DC has requested. There is only one at a
    /// time, because what it means for a later incarnation of the target is known only when it
    /// ends.
    pub(crate) request: Option<Request>,
}

/// A fencing operation that this DC has requested.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) ticket: u64,
    at: Instant,
    /// It was asked to stop if it has not done anything yet.
    pub(crate) withdrawn: bool,
    /// The target was not a member. If it returns before the operation begins, it is not fenced.
    pub(crate) missing: bool,
    /// See [`Fence::unfenced_by`], at the time of the request.
    unfenced_by: Vec<(&'static str, String)>,
}

/// A node whose fence came too late for the incarnation that it was meant for.
#[derive(Clone, Copy, Debug)]
struct Return {
    /// How often in a row.
    count: u32,
    /// The node is expected back by then.
    until: Instant,
}

impl Fence {
    /// Whether it can be requested, apart from what concerns other nodes.
    fn is_due(&self, now: Instant) -> bool {
        self.request.is_none() && self.action_id.is_some() && self.not_before <= now
    }
}

impl Fences {
    /// Whether fencing a node has failed so often that it is not tried again until something
    /// changes.
    pub(crate) fn is_given_up(&self, target: &str, action: &str, attempts_max: u32) -> bool {
        let failed = self.failures.get(&key(target, action));
        failed.is_some_and(|(count, _)| *count >= attempts_max)
    }

    /// Whether the action fences such a node. What depends on it waits as well; the rest of the
    /// plan is carried out. A start waits for an unfencing of its node that an earlier plan has requested.
    pub(crate) fn holds(&self, action: &Action, attempts_max: u32) -> bool {
        let Some(node) = action.on_node.as_deref() else { return false };
        match &*action.operation {
            "stonith" => self.is_given_up(node, how(action), attempts_max),
            "start" => self.unfences_apart().any(|target| target == node),
            _ => false,
        }
    }

    /// The nodes that are being unfenced although the current plan does not ask for it.
    pub(crate) fn unfences_apart(&self) -> impl Iterator<Item = &str> {
        let requests = self.fences.iter().filter(|((_, on), _)| *on);
        let apart = requests.filter(|(_, f)| f.request.as_ref().is_some_and(|r| r.withdrawn));
        apart.filter(|(_, fence)| fence.action_id.is_none()).map(|((target, _), _)| target.as_str())
    }

    /// Something has changed: nodes whose fence has failed too often get another attempt.
    pub(crate) fn try_again(&mut self, now: Instant, attempts_max: u32) {
        for (count, at) in self.failures.values_mut().filter(|(count, _)| *count >= attempts_max) {
            (*count, *at) = (attempts_max.saturating_sub(1), now);
        }
    }

    /// The current transition wants a node fenced. Waits for an operation that is already under
    /// way, or will request one: after a failure only once the pause is over, and not while the
    /// node may be on its way back from another fence.
    pub(crate) fn want(&mut self, now: Instant, action: &Action, incarnation: Option<Incarnation>) {
        let target = action.on_node.as_deref().unwrap_or_default();
        let key = key(target, how(action));
        let retry = self.failures.get(&key).map_or(now, |(_, at)| *at);
        let back = self.returns.get(target).map_or(now, |expected| expected.until);
        let failed = action.reason.as_deref().and_then(crm_graph::who_failed_there);
        let delay_s = action.attribute("CRM_meta_priority_fencing_delay");
        let digests = [
            ("#digests-all", "CRM_meta_digests_all"),
            ("#digests-secure", "CRM_meta_digests_secure"),
        ];
        let unfenced_by = digests
            .into_iter()
            .filter_map(|(name, planned)| Some((name, action.attribute(planned)?.to_owned())));
        let fence = Fence {
            action: how(action).to_owned(),
            incarnation,
            action_id: Some(action.id),
            not_before: retry.max(back),
            failed: failed.map(|id| cib_model::base_name(id).to_owned()),
            delay_ms: delay_s.and_then(|s| s.parse().ok()).unwrap_or(0u64).saturating_mul(1000),
            unfenced_by: unfenced_by.collect(),
            request: self.fences.remove(&key).and_then(|fence| fence.request),
        };
        self.fences.insert(key, fence);
    }

    /// The transition is over: operations that it has requested go on without it.
    pub(crate) fn release(&mut self) {
        self.fences.values_mut().for_each(|fence| fence.action_id = None);
        self.fences.retain(|_, fence| fence.request.is_some());
    }

    /// A new plan is in force. Returns the tickets of operations that it does not want: they are
    /// asked to stop if they have not done anything yet.
    pub(crate) fn withdraw_unwanted(&mut self, transition: &Transition) -> Vec<u64> {
        let wanted = |(target, on): &Key| {
            let actions = transition.synapses.iter().map(|synapse| &synapse.action);
            let mut fences = actions.filter(|action| &*action.operation == "stonith");
            fences.any(|a| a.on_node.as_deref() == Some(target) && (how(a) == "on") == *on)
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

    /// These nodes are lost. A new loss does not count as another failed attempt.
    pub(crate) fn lost(&mut self, now: Instant, lost: &[String]) {
        for name in lost {
            self.failures.retain(|(target, _), _| target != name);
            let fence = self.fences.get_mut(&(name.clone(), false));
            // Nor is it the result of a fence that ended some time ago.
            if fence.as_ref().is_none_or(|fence| fence.request.is_none()) {
                self.returns.retain(|node, expected| node != name || expected.until > now);
            }
            if let Some(fence) = fence.filter(|fence| fence.request.is_none()) {
                fence.not_before = self.returns.get(name).map_or(now, |expected| expected.until);
            }
        }
    }

    /// Holds back fences that would not help; returns what the members have to know.
    pub(crate) fn brake(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        brake: &mut Brake,
    ) -> Vec<Message> {
        let mut messages = Vec::new();
        let nodes = cluster.setup.nodes.len() + cluster.remotes.connected().count();
        for ((target, _), fence) in self.fences.iter_mut().filter(|(_, fence)| fence.is_due(now)) {
            // Without a connection, a remote node is lost.
            let carrier = cluster.carrier(target).filter(|id| cluster.is_member(*id));
            let (Some(to), Some(resource)) = (carrier, &fence.failed) else { continue };
            let remote = cluster.node_id(target).is_none().then(|| target.clone());
            let incarnation = fence.incarnation.unwrap_or(PRESENT);
            let (target, resource) = (target.clone(), resource.clone());
            let asked = MemberFence { target, incarnation, resource };
            match brake.verdict(now, &asked, &cluster.options, nodes) {
                // A fence may stay due for a while. Repeating the message would have this node
                // decide again when it is delivered, and repeat it without end.
                Verdict::Fence => {
                    if brake.note(now, asked.clone(), 0) {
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

    /// Requests the fences that are due.
    pub(crate) fn request(&mut self, now: Instant, cluster: &Cluster) -> Vec<Effect> {
        let (local, timeout_ms) = (cluster.local_name(), cluster.options.fencing_timeout_ms);
        // A reboot is an "off" followed by an "on": if this node lost its own power in between, the
        // target would stay off. The survivors fence the others.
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
            let yields = id.is_some_and(|id| cluster.yields_to(id));
            let unfenced_by = fence.unfenced_by.clone();
            fence.request =
                Some(Request { ticket, at: now, withdrawn: false, missing, unfenced_by });
            // `crm history node` looks for this line, and for the one about lost nodes.
            let text = match on {
                true => format!("node {target} will be unfenced"),
                false => format!("crmd: Node {target} will be fenced ({})", fence.action),
            };
            let subject = Subject::fence(target, &fence.action);
            effects.push(Effect::LogAbout(Level::Notice, text, subject));
            let (target, action, incarnation) =
                (target.clone(), fence.action.clone(), fence.incarnation);
            let delay_ms = fence.delay_ms;
            effects.push(Effect::Fence {
                ticket,
                target,
                action,
                incarnation,
                timeout_ms,
                delay_ms,
                yields,
            });
        }
        effects
    }

    /// When the fences that are wanted may be requested. `local` is the name of this node.
    pub(crate) fn timers(&self, local: &str) -> impl Iterator<Item = Instant> {
        let own = self.fences.get(&(local.to_owned(), false));
        let doomed = own.is_some_and(|own| own.request.is_some());
        let waits = move |f: &&Fence| !doomed && f.request.is_none() && f.action_id.is_some();
        self.fences.values().filter(waits).map(|fence| fence.not_before)
    }

    /// Some operations on a node have ended: returns the one that this DC has requested, if it is
    /// among them.
    pub(crate) fn answered(
        &mut self,
        (target, action): (&str, &str),
        tickets: &[u64],
    ) -> Option<Request> {
        let fence = self.fences.get_mut(&key(target, action))?;
        fence.request.take_if(|request| tickets.contains(&request.ticket))
    }

    /// By which devices a node was unfenced, as node attributes: as when this DC requested it, or
    /// as the current transition wants it if somebody else did.
    pub(crate) fn unfenced_by(
        &self,
        target: &str,
        request: Option<&Request>,
    ) -> Vec<(&'static str, String)> {
        let wanted = self.fences.get(&key(target, "on")).map(|fence| &fence.unfenced_by);
        request.map(|request| &request.unfenced_by).or(wanted).cloned().unwrap_or_default()
    }

    /// Whether the devices that unfence a node have changed since this DC requested it.
    pub(crate) fn is_outdated(&self, target: &str, request: &Request) -> bool {
        let wanted = self.fences.get(&key(target, "on"));
        wanted.is_some_and(|f| f.action_id.is_some() && f.unfenced_by != request.unfenced_by)
    }

    /// It has been done: the intended incarnation has ended, or the node is unfenced. Returns what
    /// was known about it.
    pub(crate) fn confirmed(&mut self, target: &str, action: &str) -> Option<Fence> {
        let key = key(target, action);
        self.failures.remove(&key);
        if action != "on" {
            self.returns.remove(target);
        }
        self.fences.remove(&key)
    }

    /// The power was cut, and the target is, or was in the meantime, in a later incarnation than
    /// the one that was to end. Nobody can tell whether that incarnation ended with it or began
    /// after it, only that the node is or was on its way back. Fencing it again immediately would
    /// hit the next incarnation, and then the one after that. So a node that is lost by then gets
    /// time to return: at least as long as the operation took, and longer each time. Returns how
    /// long.
    pub(crate) fn too_late(
        &mut self,
        now: Instant,
        target: &str,
        request: Option<&Request>,
    ) -> Duration {
        let key = (target.to_owned(), false);
        self.failures.remove(&key);
        let count = self.returns.get(target).map_or(0, |known| known.count);
        let took = request.map_or(Duration::ZERO, |request| now.since(request.at));
        let pause = took.max(RETURN_PAUSE_MIN).saturating_mul(1 << count.min(10));
        let pause = pause.min(RETURN_PAUSE_MAX);
        let pause = if mutant(Mutant::NoPatience) { Duration::ZERO } else { pause };
        self.returns.insert(target.to_owned(), Return { count: count + 1, until: now + pause });
        match self.fences.get_mut(&key) {
            Some(fence) if fence.action_id.is_some() => fence.not_before = now + pause,
            Some(fence) if fence.request.is_none() => _ = self.fences.remove(&key),
            _ => {}
        }
        pause
    }

    /// A withdrawn operation was not carried out. If a later plan wants it after all, it is
    /// requested again.
    pub(crate) fn withdrawn(&mut self, target: &str, action: &str) {
        let key = key(target, action);
        if self.fences.get(&key).is_some_and(|fence| fence.action_id.is_none()) {
            self.fences.remove(&key);
        }
    }

    /// The requested operation has failed, and is not repeated until a pause is over. Returns the
    /// action that waits for it.
    pub(crate) fn failed(&mut self, now: Instant, target: &str, action: &str) -> Option<u32> {
        let key = key(target, action);
        let (count, at) = self.failures.entry(key.clone()).or_insert((0, now));
        *count += 1;
        let pause = Duration::from_secs(1 << (*count - 1).min(10)).min(FENCE_PAUSE_MAX);
        *at = now + pause;
        self.fences.remove(&key).and_then(|fence| fence.action_id)
    }
}

/// What a fencing action of a transition does: `reboot`, `off` or `on`.
fn how(action: &Action) -> &str {
    action.attribute("CRM_meta_stonith_action").unwrap_or("reboot")
}
