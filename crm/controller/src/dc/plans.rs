//! Requests plans and starts executing them.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::write as cib;
use crm_graph::Transition;
use crm_history::{Note, TransitionId};
use membership_base::{Instant, NodeId};

use super::{Dc, PLAN_PAUSE};
use crate::barrier::order_after_resumed;
use crate::cluster::Cluster;
use crate::fail_counts::FailCounts;
use crate::precedence::Proposal;
use crate::transition::Execution;
use crate::{Effect, Level, Message};

impl Dc {
    pub(super) fn request_plan(&mut self, now: Instant, cluster: &Cluster) {
        self.effects.extend(self.missing_nodes.update(now, cluster));
        if self.missing_nodes.timer().is_none() {
            self.effects.extend(self.absences.waited(now, cluster));
        }
        self.effects.extend(self.absences.news().map(Effect::Broadcast));
        let waits = self.missing_nodes.timer().is_some()
            || self.execution.is_some()
            || self.wait_until.is_some();
        if waits || !cluster.is_history_complete() {
            self.plan_throttle.hold();
            return;
        }
        self.plan_throttle.set_delay(Duration::from_millis(cluster.options.transition_delay_ms));
        let Some(reason) = self.plan_throttle.begin(now) else { return };
        self.plans += 1;
        let plan = self.plans;
        self.log(Level::Info, format!("plan {plan}: {reason}"));
        self.plan_reason = reason;
        self.effects.push_back(Effect::Schedule { plan });
    }

    pub(super) fn planned(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        plan: u32,
        result: Result<Transition, String>,
        input: Option<String>,
    ) {
        if !self.plan_throttle.is_planning() || self.plans != plan || !self.plan_throttle.end(now) {
            return;
        }
        // During a stream of changes that affect no resource, compressing inputs would take most of the time.
        let idle = result.as_ref().is_ok_and(|plan| plan.synapses.is_empty());
        let is_worth_saving =
            !(idle && self.was_last_plan_empty) || self.plan_throttle.is_for_event();
        let input = if is_worth_saving { input } else { None };
        self.was_last_plan_empty = idle;
        if let Some(path) = &input {
            // Other programs match on this log line.
            let text = format!("pengine: Calculated transition {plan}, saving inputs in {path}");
            self.log(Level::Notice, text);
            self.effects.push_back(Effect::KeepInput);
        }
        let mut transition = match result {
            Ok(transition) => transition,
            Err(error) => {
                let pause = PLAN_PAUSE.saturating_mul(1 << self.failed_plans.min(6));
                self.failed_plans += 1;
                self.recheck_at = now + pause;
                let text = format!(
                    "scheduling failed: {error}; retrying in {} s or after the next change",
                    pause.as_secs()
                );
                return self.log(Level::Error, text);
            }
        };
        self.failed_plans = 0;
        self.fail_counts = FailCounts::of(&transition);
        self.broadcast_blocked_shutdowns(cluster, &transition);
        self.log_shortfalls(&transition);

        let adopted = self.pending.adopt(&transition);
        order_after_resumed(&mut transition, &adopted);
        let mut execution = Execution::new(transition, input);
        self.effects.push_back(Effect::Note(Note::Begun {
            id: TransitionId { number: plan, dc: self.uuid.clone() },
            reason: self.plan_reason.clone(),
            planned: execution.planned(),
            input: execution.input.clone(),
        }));
        for id in adopted {
            execution.adopt(id);
        }
        let maintenance = execution.transition.synapses.iter().flat_map(|s| &s.action.maintenance);
        let maintenance: Vec<cib::Update> = maintenance
            .map(|(node, on)| cib::Update::RemoteMaintenance(node.to_string(), *on))
            .collect();
        if !maintenance.is_empty() {
            self.effects.push_back(Effect::Cib(maintenance));
        }
        self.release_local_stops(cluster, &mut execution);
        self.note_begin(cluster, &execution);
        for ticket in self.fences.withdraw_unwanted(&execution.transition) {
            self.effects.push_back(Effect::WithdrawFence { ticket });
        }
        self.execution = Some(execution);
        self.complete_delayed();
    }

    pub(crate) fn propose_precedence(&mut self, cluster: &Cluster, yielding: Proposal) {
        if !cluster.precedence.is_negotiable(&cluster.view) {
            return;
        }
        if self.proposed.replace(yielding) != Some(yielding) {
            self.broadcast(Message::Precedence { view: cluster.view.id, yielding });
        }
    }

    fn log_shortfalls(&mut self, transition: &Transition) {
        let logged = std::mem::replace(&mut self.shortfalls, transition.shortfalls.clone());
        for text in transition.shortfalls.iter().filter(|text| !logged.contains(text)) {
            self.log(Level::Warning, format!("plan {}: {text}", transition.id));
        }
    }

    /// Broadcasts the nodes whose shutdown is blocked, whenever that set changes.
    fn broadcast_blocked_shutdowns(&mut self, cluster: &Cluster, transition: &Transition) {
        let found = transition.detained.iter();
        let found = found.filter_map(|(name, why)| Some((cluster.node_id(name)?, why.to_string())));
        let found: BTreeMap<NodeId, String> = found.collect();
        if found != self.blocked_shutdowns {
            self.blocked_shutdowns.clone_from(&found);
            self.broadcast(Message::Detained(found));
        }
    }

    /// Without quorum, everything local has to stop before this partition is fenced. An ordering
    /// that protects a dependent on an unreachable node would otherwise keep its dependency running
    /// forever.
    fn release_local_stops(&mut self, cluster: &Cluster, execution: &mut Execution) {
        if cluster.view.quorate || !cluster.options.stops_without_quorum {
            return;
        }
        let here = |name: &str| cluster.node_id(name).is_some_and(|id| cluster.is_member(id));
        let released = execution.skip_unreachable_stops(|action| {
            let node = action.router_node.as_deref().or(action.on_node.as_deref());
            node.is_some_and(|name| !here(name))
        });
        if !released.is_empty() {
            let text = format!(
                "this partition has no quorum, so its resources are stopped without waiting for \
                 unreachable nodes: {}",
                released.join(", ")
            );
            self.log(Level::Warning, text);
        }
    }
}
