//! Operations that never run, and roles that no operation monitors.

use std::collections::BTreeMap;

use cib_model::{Model, OpDef, ResourceDef, Role, capabilities, eq_ci, parse_ms};
use common_text::command;
use crm_service::{Code, Remedy};

use super::resources::{Resource, Resources, pairs};
use super::{Finding, Input, doubtful, impossible, settings};

/// Actions that the scheduler refuses to repeat.
const NOT_RECURRING: [&str; 7] =
    ["start", "stop", "promote", "demote", "reload-agent", "migrate_to", "migrate_from"];

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for resource in Resources::of(input.model()).primitives() {
        let def = resource.def;
        let mut own = Vec::new();
        for (at, op) in def.ops.iter().enumerate().filter(|(_, op)| !op.disabled()) {
            timing(op, &def.ops[..at], &mut own);
            own.extend(role(resource, op));
            own.extend(on_fail(op));
            parameters(def, op, &mut own);
        }

        // The nodes verify fence devices without a monitor.
        if !capabilities(def.class.as_deref()).fencing {
            monitors(resource, &mut own);
        }
        found.extend(own.into_iter().map(|finding| finding.in_resource(&def.id)));
    }
    found
}

fn role_of(op: &OpDef) -> Option<Role> {
    op.role.as_deref().and_then(Role::parse)
}

fn timing(op: &OpDef, earlier: &[OpDef], found: &mut Vec<Finding>) {
    let name = &op.name;
    if op.interval_ms > 0 && NOT_RECURRING.contains(&&**name) {
        let finding = impossible(format!("the operation {name} cannot recur"));
        found.push(finding.with_repair("omit its interval, or use timeout=…"));
    }

    let is_same = |other: &OpDef| other.name == op.name && other.interval_ms == op.interval_ms;
    if op.interval_ms > 0 && earlier.iter().any(is_same) {
        let finding =
            impossible(format!("two {name} operations have the same interval, so neither runs"));
        found.push(finding.with_repair("give them different intervals, even for different roles"));
    } else if earlier.iter().any(|other| is_same(other) && !other.disabled()) {
        let finding = impossible(format!("only the first of its {name} operations is used"));
        found.push(finding.with_repair(format!("put all options after one 'op {name}'")));
    }

    if op.timeout.as_deref().and_then(parse_ms) == Some(0) {
        found.push(doubtful(format!(
            "a timeout of 0 for the operation {name} is read as 20s, not as unlimited"
        )));
    }
}

fn role(resource: &Resource<'_>, op: &OpDef) -> Option<Finding> {
    let role = role_of(op).filter(|_| op.interval_ms > 0)?;
    let reason = match (role, resource.is_promotable) {
        (Role::Promoted | Role::Unpromoted, false) => {
            format!("{} is not promotable", resource.def.id)
        }
        (Role::Started, true) => "its instances are Unpromoted or Promoted".to_owned(),
        _ => return None,
    };
    Some(doubtful(format!(
        "the operation {} with role={} never runs, because {reason}",
        op.name,
        role.text()
    )))
}

fn on_fail(op: &OpDef) -> Option<Finding> {
    let policy = op.on_fail.as_deref()?;
    let monitors_promoted =
        &*op.name == "monitor" && op.interval_ms > 0 && role_of(op) == Some(Role::Promoted);

    let remedy = match &*op.name {
        "stop" if ["standby", "demote", "stop"].iter().any(|word| eq_ci(word, policy)) => {
            "use fence or block"
        }
        "promote" => return None,
        _ if eq_ci(policy, "demote") && !monitors_promoted => {
            "it is for promote, and for a monitor with role=Promoted"
        }
        _ => return None,
    };
    let what = format!("on-fail={policy} has no effect on the operation {}", op.name);
    Some(impossible(what).with_repair(remedy))
}

/// The parameters that were written after `op`, except for those that are meant for one operation, and those
/// that [`settings`] reports.
pub(super) fn stray_parameters(op: &OpDef) -> impl Iterator<Item = &str> {
    let is_stray = |name: &&str| {
        !["OCF_CHECK_LEVEL", "depth"].contains(name)
            && !name.starts_with("trace_")
            && settings::misplaced_after_op(name).is_none()
    };
    pairs(&op.params).map(|pair| &*pair.name).filter(is_stray)
}

fn parameters(def: &ResourceDef, op: &OpDef, found: &mut Vec<Finding>) {
    let action = &op.name;
    for name in stray_parameters(op) {
        if settings::takes_parameters(def.class.as_deref()) {
            let what = format!("the parameter {name} applies only to the operation {action}");
            found.push(
                doubtful(what).with_repair("to set it for the resource, write it before 'op'"),
            );
        } else {
            found.push(impossible(format!(
                "the operation {action} has no option '{name}', and the agent has no parameters"
            )));
        }
    }
}

fn monitors(resource: &Resource<'_>, found: &mut Vec<Finding>) {
    let is_monitored = |role: Role| {
        // Init scripts call their monitor `status`.
        let all = resource.def.ops.iter().filter(|op| matches!(&*op.name, "monitor" | "status"));
        let mut recurring = all.filter(|op| op.interval_ms > 0 && !op.disabled());
        recurring.any(|op| role_of(op).map_or(role != Role::Promoted, |own| own == role))
    };
    let ordinary = if resource.is_promotable { Role::Unpromoted } else { Role::Started };

    let is_disabled = resource.def.ops.iter().any(|op| &*op.name == "monitor" && op.disabled());
    let code = if is_disabled { Code::MonitorDisabled } else { Code::ResourceUnmonitored };

    let mut report = |subject: &str, option: &str| {
        let add = command!("systole resource op add {} monitor {}", resource.def.id, option)
            .with(is_disabled.then_some("enabled=true"));
        let finding = doubtful(format!("{subject} not monitored, so a failure goes unnoticed"));
        found.push(finding.with_code(code).with_remedy(Remedy::run("use", add.into())));
    };
    if !is_monitored(ordinary) {
        let subject = if resource.is_promotable { "its unpromoted instances are" } else { "it is" };
        report(subject, "interval=10s");
    }
    if resource.is_promotable && !is_monitored(Role::Promoted) {
        report("its promoted instance is", "role=Promoted");
    }
}

/// Start timeouts that are shorter than a recorded start.
pub(super) fn short_start_timeouts(input: &Input<'_>) -> Vec<Finding> {
    let model = input.model();
    let longest = longest_starts(model);

    let mut found = Vec::new();
    for def in super::primitives(&model.resources) {
        let timeout = i64::from(model.timeout(def, "start", 0).ms);
        let Some(taken) = longest.get(&*def.id).filter(|taken| **taken > timeout) else { continue };

        let what = format!(
            "the start timeout of {} is {} s, but a start has taken {} s",
            def.id,
            timeout / 1000,
            taken / 1000
        );
        found.push(doubtful(what).with_repair("raise it with 'op start timeout=…'").of(&def.id));
    }
    found
}

/// The longest recorded start of each resource, in milliseconds.
fn longest_starts(model: &Model) -> BTreeMap<&str, i64> {
    let mut longest = BTreeMap::new();
    for history in model.node_states.iter().flat_map(|state| state.history.iter().flatten()) {
        let starts = history.ops.iter().filter(|op| op.operation() == Some("start"));
        let taken = starts.filter_map(|op| cib_model::scan_int(op.exec_time()?)).max();
        if let (Some(id), Some(taken)) = (history.id(), taken) {
            let known = longest.entry(cib_model::base_name(id)).or_insert(taken);
            *known = taken.max(*known);
        }
    }
    longest
}
