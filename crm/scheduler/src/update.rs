//! Reports the health of the instances in a rolling update.
//!
//! Health is derived from a plan: an instance that still runs with another definition has a restart or reload
//! scheduled, so it is not healthy.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::update::{Failure, Health, Instance, Service};
use cib_model::{
    ExecStatus, INFINITY, Model, PROBLEM_PREFIX, Role, Time, exit, exit_status_text, parse_score,
    scan_min_int,
};
use cib_xml::Doc;

use crate::base::{ActionFlags, NodeIx, RscFlags, RscIx, task};
use crate::disruption::{HOLD, Hold, MIN_RUNNING};
use crate::ordering::Ordered;
use crate::{PlanFlags, schedule_model};

/// The state of the clones and bundles that are being updated, in the order of the update.
pub fn observe(cib: &Arc<Doc>, now: Time) -> Vec<Service> {
    let model = Arc::new(Model::from_doc(cib, now));
    let Some(update) = &model.update else { return Vec::new() };
    let plan = schedule_model(Arc::clone(&model), now, PlanFlags::for_live_cluster(), 0);
    let plan = plan.ordered();
    let tops = update.resources.iter().filter_map(|def| plan.find_rsc(&def.id));
    tops.map(|top| service(plan, top)).collect()
}

fn service(plan: &Ordered, top: RscIx) -> Service {
    let mut members = Vec::new();
    add_primitives(plan, top, &mut members);

    let mut instances = Instances { plan, by_name: BTreeMap::new() };
    for &rsc in &members {
        instances.add_state(rsc);
    }
    for &rsc in &members {
        instances.add_actions(rsc);
    }
    instances.add_failures(&members);
    for &rsc in &members {
        instances.add_forgotten_starts(rsc);
    }

    let mut instances: Vec<Instance> = instances.by_name.into_values().collect();
    for follower in plan.followers.iter().filter(|follower| follower.clone == top) {
        let node = plan.current_node(follower.address).map(|node| &*plan[node].name);
        for instance in
            instances.iter_mut().filter(|one| node.is_some() && one.node.as_deref() == node)
        {
            instance.has_address = true;
        }
    }
    for rsc in members.iter().filter(|rsc| is_missing(plan, **rsc)) {
        // The other members of its group or replica may be running.
        let node = plan[*rsc].parent.filter(|parent| plan.is_group(*parent));
        let name = plan.staged_instance(*rsc, node.and_then(|group| plan.current_node(group)));
        let instance = instances.iter_mut().find(|i| Some(&i.name) == name.as_ref());
        if let Some(instance) = instance.filter(|i| i.health == Health::Healthy) {
            instance.health = Health::Unhealthy(format!("{} is stopped", plan[*rsc].def.id));
        }
    }

    let limits = members.iter().map(|rsc| scan_min_int(plan[*rsc].meta.get(MIN_RUNNING), 0));
    let eligible = plan.node_order.iter().filter(|node| is_eligible(plan, top, **node));
    Service {
        id: plan[top].id.to_string(),
        instances,
        eligible: eligible.map(|node| plan[*node].name.to_string()).collect(),
        min_running: usize::try_from(limits.max().unwrap_or(0)).unwrap_or(0),
    }
}

fn add_primitives(plan: &Ordered, rsc: RscIx, into: &mut Vec<RscIx>) {
    if plan.is_primitive(rsc) {
        into.push(rsc);
    }
    plan[rsc].children.iter().for_each(|child| add_primitives(plan, *child, into));
}

fn is_up(plan: &Ordered, node: NodeIx) -> bool {
    plan[node].online && !plan[node].unclean
}

fn is_missing(plan: &Ordered, rsc: RscIx) -> bool {
    !plan[rsc].active.iter().any(|node| is_up(plan, *node)) && !plan.is_disabled(rsc)
}

/// Scores cannot be used here, because they also reflect standby, failures and the other instances.
fn is_eligible(plan: &Ordered, top: RscIx, node: NodeIx) -> bool {
    let locations = plan.locations.iter();
    let own = locations.filter(|l| l.role == Role::Unknown && plan.top_of(l.rsc, true) == top);
    let scores = own.flat_map(|location| &location.nodes).filter(|(at, _)| *at == node);
    let lowest = scores.map(|(_, score)| *score).min();
    let is_allowed = lowest.map_or(plan.config.symmetric, |score| score > -INFINITY);
    is_allowed && is_up(plan, node) && !plan.is_remote_kind(node)
}

fn executor_id(plan: &Ordered, rsc: RscIx) -> String {
    let r = &plan[rsc];
    let id = if r.is(RscFlags::UNIQUE) { &r.id } else { &r.def.id };
    r.history_id.as_ref().unwrap_or(id).to_string()
}

/// A part of an instance, for a sentence that names the instance already.
fn part_name(plan: &Ordered, rsc: RscIx) -> &str {
    if plan[rsc].is(RscFlags::REPLICA_CONTAINER) { "its container" } else { &plan[rsc].def.id }
}

/// Why an active primitive is not healthy.
fn problem(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<String> {
    let r = &plan[rsc];
    let id = part_name(plan, rsc);
    if r.any(RscFlags::FAILED | RscFlags::BLOCKED) {
        Some(format!("{id} has failed"))
    } else if !r.is(RscFlags::MANAGED) {
        Some(format!("{id} is not managed"))
    } else if let Some(action) = r.pending_action {
        Some(format!("{} of {id} is in progress", plan.names.text(action)))
    } else {
        let reported = plan[node].attrs.get(&format!("{PROBLEM_PREFIX}{}", r.def.id));
        reported.filter(|text| !text.is_empty()).map(str::to_owned)
    }
}

fn hold(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<Hold> {
    std::iter::successors(Some(rsc), |rsc| plan[*rsc].parent).find_map(|rsc| {
        let id = &plan[rsc].def.id;
        let value = plan[node].attrs.get(&format!("{HOLD}{id}"))?;
        let hold = Hold::read(id, &plan[node].name, value, plan.config.now)?;
        (plan.now() < hold.until.seconds).then_some(hold)
    })
}

struct Instances<'a> {
    plan: &'a Ordered,
    by_name: BTreeMap<String, Instance>,
}

impl Instances<'_> {
    fn of(&mut self, rsc: RscIx, node: NodeIx) -> Option<&mut Instance> {
        let name = self.plan.staged_instance(rsc, Some(node)).filter(|_| is_up(self.plan, node))?;
        let entry = self.by_name.entry(name.clone());
        Some(entry.or_insert_with(|| Instance { name, ..Instance::default() }))
    }

    fn add_state(&mut self, rsc: RscIx) {
        let plan = self.plan;
        for node in plan[rsc].active.iter().copied() {
            let Some(instance) = self.of(rsc, node) else { continue };
            // A replica's first member is its container, which runs on the host.
            instance.node.get_or_insert_with(|| plan[node].name.to_string());
            instance.members.push(executor_id(plan, rsc));
            instance.promoted |= plan[rsc].orig_role == Role::Promoted;
            instance.busy |= plan[rsc].pending_action.is_some();
            if let Some(hold) = hold(plan, rsc, node) {
                instance.hold = Some(hold.to_string());
            }
            if !matches!(instance.health, Health::Unhealthy(_)) {
                instance.health =
                    problem(plan, rsc, node).map_or(Health::Healthy, Health::Unhealthy);
            }
        }
    }

    fn add_actions(&mut self, rsc: RscIx) {
        let plan = self.plan;
        let changes = [task::START, task::STOP, task::PROMOTE, task::DEMOTE, task::RELOAD_AGENT];
        for action in plan[rsc].actions.iter().map(|action| &plan[*action]) {
            let node = action.node.filter(|_| !action.is(ActionFlags::OPTIONAL));
            let Some(instance) = node.and_then(|node| self.of(rsc, node)) else { continue };
            let is_change = changes.contains(&action.task)
                || (action.task == task::MONITOR && action.interval > 0);
            let is_runnable = action.is(ActionFlags::RUNNABLE);
            instance.busy |= is_runnable && (is_change || action.task == task::CLEAR_FAILCOUNT);
            let is_affected = match instance.health {
                Health::Absent => action.task == task::START && is_runnable,
                Health::Healthy => is_change,
                Health::Unhealthy(_) => false,
            };
            if is_affected {
                let (name, id) = (plan.names.text(action.task), part_name(plan, rsc));
                let state = if is_runnable { "pending" } else { "blocked" };
                instance.health = Health::Unhealthy(format!("{name} of {id} is {state}"));
            }
        }
    }

    fn add_failures(&mut self, members: &[RscIx]) {
        let plan = self.plan;
        for failed in plan.failed.iter().filter(|failed| members.contains(&failed.rsc)) {
            let op = plan.op(failed.op);
            let status = op.status.and_then(ExecStatus::from_code);
            // A connection also breaks when a host is lost, which says nothing about the definition.
            let is_disconnect = status == Some(ExecStatus::NotConnected)
                || (plan[failed.rsc].is(RscFlags::REMOTE_CONNECTION) && op.interval_ms > 0);
            let is_degraded = matches!(op.rc, Some(exit::DEGRADED | exit::DEGRADED_PROMOTED));
            let name = plan.staged_instance(failed.rsc, Some(failed.node));
            let Some(name) = name.filter(|_| !op.is_probe() && !is_disconnect && !is_degraded)
            else {
                continue;
            };
            let node = plan[failed.node].name.to_string();
            let reason = op.exit_reason().filter(|reason| !reason.is_empty());
            let failure = Failure {
                id: format!("{node} {} {}", op.call_id, op.magic().unwrap_or_default()),
                resource: executor_id(plan, failed.rsc),
                node,
                action: op.operation().unwrap_or_default().to_owned(),
                reason: reason.unwrap_or(exit_status_text(op.rc.unwrap_or(exit::ERROR))).to_owned(),
            };
            // The node may be about to be fenced for this failure.
            let entry = self.by_name.entry(name.clone());
            entry
                .or_insert_with(|| Instance { name, ..Instance::default() })
                .failures
                .push(failure);
        }
    }

    /// Adds the failed starts that only a fail count remembers. A daemon that restarts within its grace period
    /// loses its history, but its node stays banned.
    fn add_forgotten_starts(&mut self, rsc: RscIx) {
        let plan = self.plan;
        let resource = executor_id(plan, rsc);

        for node in plan.node_order.iter().copied() {
            let attribute = |prefix| plan[node].attrs.get(&format!("{prefix}{resource}#start_0"));
            if attribute("fail-count-").and_then(parse_score) != Some(INFINITY) {
                continue;
            }
            let mut failed_here = plan.failed.iter().filter(|failed| failed.node == node);
            if failed_here.any(|failed| executor_id(plan, failed.rsc) == resource) {
                continue;
            }
            let Some(instance) = self.of(rsc, node) else { continue };

            let node_name = plan[node].name.to_string();
            let time = attribute("last-failure-").unwrap_or_default();
            let id = format!("{node_name} {resource} {time}");
            // The instances of an anonymous clone share their fail counts.
            if instance.failures.iter().all(|failure| failure.id != id) {
                instance.failures.push(Failure {
                    id,
                    resource: resource.clone(),
                    node: node_name,
                    action: "start".to_owned(),
                    reason: "see that node's log".to_owned(),
                });
            }
        }
    }
}
