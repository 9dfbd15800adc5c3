//! Operations that never run, and roles that no operation monitors.

use cib_model::{OpDef, ResourceDef, Role, capabilities, eq_ci, parse_ms};

use super::resources::{Resource, Resources, pairs};
use super::{Mistakes, settings};

/// Actions that the scheduler refuses to repeat.
const NOT_RECURRING: [&str; 7] =
    ["start", "stop", "promote", "demote", "reload-agent", "migrate_to", "migrate_from"];

pub(super) fn check(resources: &Resources<'_>, found: &mut Mistakes) {
    for resource in resources.primitives() {
        let def = resource.def;
        for (at, op) in def.ops.iter().enumerate().filter(|(_, op)| !op.disabled()) {
            timing(def, op, &def.ops[..at], found);
            role(resource, op, found);
            on_fail(def, op, found);
            parameters(def, op, found);
        }

        // The nodes verify fence devices without a monitor.
        if !capabilities(def.class.as_deref()).fencing {
            monitors(resource, found);
        }
    }
}

fn role_of(op: &OpDef) -> Option<Role> {
    op.role.as_deref().and_then(Role::parse)
}

fn timing(def: &ResourceDef, op: &OpDef, earlier: &[OpDef], found: &mut Mistakes) {
    let id = &def.id;
    let name = &op.name;
    if op.interval_ms > 0 && NOT_RECURRING.contains(&&**name) {
        found.invalid.push(format!(
            "resource {id}: the operation {name} cannot recur; omit its interval, or use timeout=…"
        ));
    }

    let is_same = |other: &OpDef| other.name == op.name && other.interval_ms == op.interval_ms;
    if op.interval_ms > 0 && earlier.iter().any(is_same) {
        found.invalid.push(format!(
            "resource {id}: two {name} operations have the same interval, so neither runs; give them \
             different intervals, even for different roles"
        ));
    } else if earlier.iter().any(|other| is_same(other) && !other.disabled()) {
        found.impossible.push(format!(
            "resource {id}: only the first of its {name} operations is used; put all options after one \
             'op {name}'"
        ));
    }

    if op.timeout.as_deref().and_then(parse_ms) == Some(0) {
        found.doubtful.push(format!(
            "resource {id}: a timeout of 0 for the operation {name} is read as 20s, not as unlimited"
        ));
    }
}

fn role(resource: &Resource<'_>, op: &OpDef, found: &mut Mistakes) {
    if op.interval_ms == 0 {
        return;
    }
    let Some(role) = role_of(op) else { return };

    let id = &resource.def.id;
    let reason = match (role, resource.is_promotable) {
        (Role::Promoted | Role::Unpromoted, false) => format!("{id} is not promotable"),
        (Role::Started, true) => "its instances are Unpromoted or Promoted".to_owned(),
        _ => return,
    };
    found.doubtful.push(format!(
        "resource {id}: the operation {} with role={} never runs, because {reason}",
        op.name,
        role.text()
    ));
}

fn on_fail(def: &ResourceDef, op: &OpDef, found: &mut Mistakes) {
    let Some(policy) = op.on_fail.as_deref() else { return };
    let monitors_promoted =
        &*op.name == "monitor" && op.interval_ms > 0 && role_of(op) == Some(Role::Promoted);

    let remedy = match &*op.name {
        "stop" if ["standby", "demote", "stop"].iter().any(|word| eq_ci(word, policy)) => {
            "use fence or block"
        }
        "promote" => return,
        _ if eq_ci(policy, "demote") && !monitors_promoted => {
            "it is for promote, and for a monitor with role=Promoted"
        }
        _ => return,
    };
    found.invalid.push(format!(
        "resource {}: on-fail={policy} has no effect on the operation {}; {remedy}",
        def.id, op.name
    ));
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

fn parameters(def: &ResourceDef, op: &OpDef, found: &mut Mistakes) {
    let id = &def.id;
    for name in stray_parameters(op) {
        if !settings::takes_parameters(def.class.as_deref()) {
            found.impossible.push(format!(
                "resource {id}: the operation {} has no option '{name}', and the agent has no parameters",
                op.name
            ));
            continue;
        }
        found.doubtful.push(format!(
            "resource {id}: the parameter {name} applies only to the operation {}; to set it for the \
             resource, write it before 'op'",
            op.name
        ));
    }
}

fn monitors(resource: &Resource<'_>, found: &mut Mistakes) {
    let id = &resource.def.id;
    let is_monitored = |role: Role| {
        // Init scripts call their monitor `status`.
        let all = resource.def.ops.iter().filter(|op| matches!(&*op.name, "monitor" | "status"));
        let mut recurring = all.filter(|op| op.interval_ms > 0 && !op.disabled());
        recurring.any(|op| role_of(op).map_or(role != Role::Promoted, |own| own == role))
    };
    let ordinary = if resource.is_promotable { Role::Unpromoted } else { Role::Started };

    let is_disabled = resource.def.ops.iter().any(|op| &*op.name == "monitor" && op.disabled());
    let enable = if is_disabled { " enabled=true" } else { "" };

    let mut report = |subject: &str, options: &str| {
        let text = format!(
            "resource {id}: {subject} not monitored, so a failure goes unnoticed; use 'systole resource \
             op add {id} monitor {options}{enable}'"
        );
        found.unmonitored.push((id.to_string(), text.clone()));
        found.doubtful.push(text);
    };
    if !is_monitored(ordinary) {
        let subject = if resource.is_promotable { "its unpromoted instances are" } else { "it is" };
        report(subject, "interval=10s");
    }
    if resource.is_promotable && !is_monitored(Role::Promoted) {
        report("its promoted instance is", "role=Promoted");
    }
}
