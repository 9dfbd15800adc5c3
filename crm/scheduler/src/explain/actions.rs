//! The reason for each action of a plan.

use cib_model::Role;

use super::{ActionReason, is_needed, nodes};
use crate::actions::NO_NODE;
use crate::base::{ActionFlags, ActionIx, RscFlags, RscIx, task};
use crate::ordering::Ordered;

/// The actions on a resource and its descendants.
pub(super) fn of_resource(plan: &Ordered, rsc: RscIx) -> Vec<ActionReason> {
    let mut parts = super::primitives(plan, rsc);
    parts.sort();
    let of = |part: &RscIx| plan[*part].actions.clone();
    parts.iter().flat_map(of).filter_map(|a| reason(plan, a)).collect()
}

/// All actions, in the order in which they were created.
pub(super) fn of_plan(plan: &Ordered) -> Vec<ActionReason> {
    (0..plan.actions.len() as u32).map(ActionIx).filter_map(|a| reason(plan, a)).collect()
}

fn reason(plan: &Ordered, action: ActionIx) -> Option<ActionReason> {
    let a = &plan[action];
    let possible = a.is(ActionFlags::RUNNABLE);
    if a.is(ActionFlags::PSEUDO)
        || !is_needed(plan, action)
        || (possible && !a.is(ActionFlags::ADDED_TO_GRAPH))
    {
        return None;
    }
    let what = match (a.rsc, a.task) {
        // The monitors of a resource that cannot start need no explanation.
        (Some(_), task::MONITOR | task::NOTIFY) if !possible => return None,
        (Some(rsc), task::MONITOR) if a.interval == 0 => format!("probe {}", plan[rsc].id),
        (Some(rsc), task::MONITOR) => {
            format!("monitor {} every {} s", plan[rsc].id, f64::from(a.interval) / 1000.0)
        }
        (Some(rsc), name) => format!("{} {}", plan.names.text(name), plan[rsc].id),
        (None, task::STONITH) => {
            format!("fence ({})", a.fencing_op())
        }
        (None, task::DO_SHUTDOWN) => "shut down".to_owned(),
        (None, name) => plan.names.text(name).to_string(),
    };
    Some(ActionReason {
        key: plan.key_text(action),
        action: what,
        node: a.node.map(|n| plan[n].name.to_string()),
        possible,
        why: why(plan, action, possible),
    })
}

fn why(plan: &Ordered, action: ActionIx, possible: bool) -> String {
    let a = &plan[action];
    if !possible {
        return match &a.reason {
            Some(reason) => format!("not possible: {reason}"),
            None => "not possible: it depends on an action that is not possible".to_owned(),
        };
    }
    match (&a.reason, a.rsc, a.node) {
        (Some(reason), Some(rsc), Some(node)) if **reason == *NO_NODE => {
            return nodes::without_node(plan, rsc, node);
        }
        (Some(reason), ..) => return reason.to_string(),
        (None, ..) => {}
    }
    let Some(rsc) = a.rsc else { return "requested".to_owned() };
    let r = &plan[rsc];
    let moves = r.assigned_node().filter(|to| Some(*to) != a.node && !r.active.is_empty());
    match a.task {
        task::MONITOR if a.interval == 0 => "its state on that node is not known yet".to_owned(),
        task::MONITOR => "recurring monitor of a running resource".to_owned(),
        task::NOTIFY => "instances are notified of each other's actions".to_owned(),
        task::STOP if r.is(RscFlags::FAILED) => "it failed".to_owned(),
        task::STOP if moves.is_some() => {
            format!("it moves to {}", moves.map_or("", |n| &*plan[n].name))
        }
        task::STOP if r.next_role <= Role::Stopped => "it should not be running".to_owned(),
        task::STOP => "it is being restarted".to_owned(),
        task::START if r.active.is_empty() => "it should be running but is not".to_owned(),
        task::START if r.active.iter().any(|n| plan[*n].unclean) => {
            "its node was lost; it is recovered here after fencing".to_owned()
        }
        task::START => "it moves here".to_owned(),
        task::PROMOTE => "this instance was chosen for promotion".to_owned(),
        task::DEMOTE => "this instance should have another role".to_owned(),
        task::CANCEL => "its monitor has changed".to_owned(),
        task::MIGRATE_TO | task::MIGRATE_FROM => "live migration".to_owned(),
        task::RELOAD_AGENT => "the changed parameters do not require a restart".to_owned(),
        task::DELETE | task::LRM_DELETE => "its history is obsolete".to_owned(),
        task::CLEAR_FAILCOUNT => "its failures have expired or were cleared".to_owned(),
        _ => "required by the plan".to_owned(),
    }
}
