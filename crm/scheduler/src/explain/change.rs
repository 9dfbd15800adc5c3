//! Changes that would alter a decision. Each can be applied to a copy of the model and described.

use std::sync::Arc;

use cib_model::{
    Attrs, Block, Blocks, Constraint, Location, LocationTarget, Model, NodeState, Nvpair, Options,
    ResourceDef, Str, moves,
};
use common_text::{CommandLine, command};

use crate::base::NodeIx;
use crate::ordering::Ordered;

/// A change. Variants are ordered from smallest to largest, which is the order in which they are proposed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Clear the failures of a resource on a node.
    Cleanup { rsc: Str, node: Str },
    /// Remove the constraints left by moves and bans of a resource.
    Clear { rsc: Str, id: Str },
    /// A resource is started.
    Enable(Str),
    /// A resource is managed again.
    Manage(Str),
    /// A node leaves standby.
    Unstandby(Str),
    /// A node leaves maintenance.
    Unmaintenance(Str),
    /// A transient attribute of a node is removed.
    RemoveTransient { node: Str, name: &'static str },
    /// A meta-attribute of a resource is set.
    Meta { rsc: Str, name: &'static str, value: Str },
    /// A cluster option is set.
    Option { name: &'static str, value: &'static str },
    /// A granted ticket leaves standby.
    Activate(Str),
    /// A ticket is granted to this site, and activated if it is in standby.
    Grant { ticket: Str, is_standby: bool },
    /// A node that is down comes back.
    NodeUp(Str),
    /// An operator confirms that a lost node is down.
    ConfirmDown(Str),
    /// The partition gets quorum back.
    Quorum,
    /// Remove a resource's stickiness.
    NoStickiness(Str),
    /// A constraint is removed.
    RemoveConstraint(Str),
    /// A node gets these capacities.
    Capacity { node: Str, amounts: Vec<(Str, i32)> },
    /// A resource, or its promoted role, is moved to a node.
    Prefer { rsc: Str, node: Str, is_promoted: bool },
}

impl Change {
    /// Ends the standby or maintenance of a node. The usual command removes only a `permanent` attribute.
    pub(super) fn ending(
        plan: &Ordered,
        node: NodeIx,
        name: &'static str,
        permanent: fn(Str) -> Change,
    ) -> Change {
        let node = plan[node].name.clone();
        let states =
            plan.model.node_states.iter().filter(|state| state.name.as_ref() == Some(&node));
        let blocks = states.flat_map(|state| &state.transient).flat_map(|blocks| &blocks.0);
        let mut pairs = blocks.flat_map(|block| &block.pairs);

        if pairs.any(|pair| &*pair.name == name && cib_model::is_true(Some(&pair.value))) {
            return Change::RemoveTransient { node, name };
        }
        permanent(node)
    }

    /// A description that starts with a verb.
    pub(super) fn text(&self) -> String {
        match self {
            Change::Cleanup { rsc, node } => {
                format!("repair {rsc} on {node}, and clear its failures")
            }
            Change::Clear { rsc, id } => {
                format!("remove the constraint left by a move or ban of {rsc} ({id})")
            }
            Change::Enable(rsc) => format!("enable {rsc}"),
            Change::Manage(rsc) => format!("resume managing {rsc}"),
            Change::Unstandby(node) => format!("take {node} out of standby"),
            Change::Unmaintenance(node) => format!("take {node} out of maintenance"),
            Change::RemoveTransient { node, name } => format!("take {node} out of {name}"),
            Change::Meta { rsc, name, value } => format!("set {name} of {rsc} to {value}"),
            Change::Capacity { node, .. } => format!("add capacity to {node}, and declare it"),
            Change::Option { name, value } => format!("set the option {name} to {value}"),
            Change::Activate(ticket) => format!("take the ticket {ticket} out of standby"),
            Change::Grant { ticket, .. } => format!("grant the ticket {ticket} to this site"),
            Change::NodeUp(node) => format!("bring {node} back online"),
            Change::ConfirmDown(node) => {
                format!("verify that {node} is powered off, and confirm it")
            }
            Change::Quorum => "bring nodes back online until the partition has quorum".to_owned(),
            Change::NoStickiness(rsc) => format!("set resource-stickiness of {rsc} to 0"),
            Change::RemoveConstraint(id) => format!("remove the constraint {id}"),
            Change::Prefer { rsc, node, is_promoted: false } => format!("move {rsc} to {node}"),
            Change::Prefer { rsc, node, is_promoted: true } => {
                format!("move the promoted role of {rsc} to {node}")
            }
        }
    }

    /// The command to run, if there is one.
    pub(super) fn command(&self) -> Option<CommandLine> {
        Some(match self {
            Change::Cleanup { rsc, node } => {
                command!("systole resource cleanup {} --node {}", rsc, node)
            }
            Change::Clear { rsc, .. } => command!("systole resource clear {}", rsc),
            Change::Enable(rsc) => command!("systole resource enable {}", rsc),
            Change::Manage(rsc) => command!("systole resource manage {}", rsc),
            Change::Unstandby(node) => command!("systole node unstandby {}", node),
            Change::Unmaintenance(node) => command!("systole node unmaintenance {}", node),
            Change::RemoveTransient { node, name } => {
                command!("systole node transient {} {}=", node, name)
            }
            Change::Meta { rsc, name, value } => {
                command!("systole resource meta {} {}={}", rsc, name, value)
            }
            Change::Capacity { node, amounts } => {
                let pairs = amounts.iter().map(|(name, amount)| format!("{name}={amount}"));
                command!("systole node utilization {}", node).with(pairs)
            }
            Change::Option { name, value } => command!("systole property set {}={}", name, value),
            Change::Activate(ticket) => command!("systole ticket activate {}", ticket),
            Change::Grant { ticket, is_standby: false } => {
                command!("crm_ticket --ticket {} --grant --force", ticket)
            }
            Change::Grant { ticket, is_standby: true } => {
                command!("crm_ticket --ticket {} --grant --activate --force", ticket)
            }
            Change::NodeUp(_) | Change::Quorum => return None,
            Change::ConfirmDown(node) => command!("systole stonith confirm {}", node),
            Change::NoStickiness(rsc) => {
                command!("systole resource meta {} resource-stickiness=0", rsc)
            }
            Change::RemoveConstraint(id) => command!("systole constraint delete {}", id),
            Change::Prefer { rsc, node, is_promoted: false } => {
                command!("systole resource move {} {}", rsc, node)
            }
            Change::Prefer { rsc, node, is_promoted: true } => {
                command!("systole resource move {} {} --promoted", rsc, node)
            }
        })
    }

    /// Changes a model as the command changes the CIB.
    pub(super) fn apply(&self, model: &mut Model) {
        match self {
            Change::Cleanup { rsc, node } => forget_failures(model, rsc, node),
            Change::Clear { rsc, .. } => model.constraints.retain(|one| !is_left_by_move(one, rsc)),
            Change::RemoveConstraint(id) => model.constraints.retain(|one| one.element_id() != id),
            Change::Enable(rsc) => set_meta(model, rsc, "target-role", None),
            Change::Manage(rsc) => set_meta(model, rsc, "is-managed", None),
            Change::Meta { rsc, name, value } => set_meta(model, rsc, name, Some(value)),
            Change::Unstandby(node) => remove_node_attr(model, node, "standby"),
            Change::Unmaintenance(node) => remove_node_attr(model, node, "maintenance"),
            Change::RemoveTransient { node, name } => {
                let states = model.node_states.iter_mut().filter(|s| s.name.as_ref() == Some(node));
                for blocks in states.flat_map(|state| &mut state.transient) {
                    set_pair(blocks, name, None);
                }
            }
            Change::Capacity { node, amounts } => {
                for def in model.nodes.iter_mut().filter(|def| def.name == *node) {
                    for (name, amount) in amounts {
                        set_pair(&mut def.utilization, name, Some(&amount.to_string()));
                    }
                }
            }
            Change::Option { name, value } => set_option(model, name, value),
            Change::Activate(ticket) | Change::Grant { ticket, .. } => {
                for state in model.tickets.iter_mut().filter(|t| t.id == *ticket) {
                    (state.granted, state.standby) = (true, false);
                }
                if !model.tickets.iter().any(|t| t.id == *ticket) {
                    model.tickets.push(cib_model::TicketState {
                        id: ticket.clone(),
                        granted: true,
                        standby: false,
                        last_granted: None,
                        attrs: Vec::new(),
                    });
                }
            }
            Change::NodeUp(node) => set_state(model, node, ["true", "online", "member", "member"]),
            Change::ConfirmDown(node) => {
                set_state(model, node, ["false", "offline", "down", "down"]);
                let state = model.node_states.iter_mut().find(|s| s.name.as_ref() == Some(node));
                if let Some(state) = state {
                    (state.history, state.transient) = (None, None);
                }
            }
            Change::Quorum => model.have_quorum = true,
            Change::NoStickiness(rsc) => set_meta(model, rsc, "resource-stickiness", Some("0")),
            Change::Prefer { rsc, node, is_promoted } => prefer(model, rsc, node, *is_promoted),
        }
    }
}

/// A move replaces an earlier one, and the ban from its destination.
fn prefer(model: &mut Model, rsc: &Str, node: &Str, is_promoted: bool) {
    let id: Str = moves::prefer_id(rsc).into();
    let ban = moves::ban_id(rsc, node);
    model.constraints.retain(|one| *one.element_id() != id && **one.element_id() != *ban);

    model.constraints.push(Constraint::Location(Location {
        id: id.clone(),
        element_id: id,
        target: LocationTarget::Resource(rsc.clone()),
        node: Some(node.clone()),
        score: Some("INFINITY".into()),
        role: is_promoted.then(|| "Promoted".into()),
        discovery: None,
        rule: None,
        sets: Vec::new(),
    }));
}

fn is_left_by_move(constraint: &Constraint, rsc: &Str) -> bool {
    let Constraint::Location(location) = constraint else { return false };
    let is_own = matches!(&location.target, LocationTarget::Resource(target) if target == rsc);
    is_own && [moves::BAN_PREFIX, moves::PREFER_PREFIX].iter().any(|p| location.id.starts_with(p))
}

/// Sets or removes a pair. Like the commands, this leaves the blocks alone that have a rule.
fn set_pair(blocks: &mut Blocks, name: &str, value: Option<&str>) {
    for block in blocks.0.iter_mut().filter(|block| block.rule.is_none()) {
        block.pairs.retain(|pair| &*pair.name != name);
    }
    let Some(value) = value else { return };

    let pair = Nvpair { name: name.into(), value: value.into() };
    match blocks.0.iter_mut().find(|block| block.rule.is_none()) {
        Some(block) => block.pairs.push(pair),
        None => {
            // A new block has no score, and comes first among such blocks.
            let at = blocks.0.partition_point(|block| block.score > 0);
            blocks.0.insert(at, Block { id: "".into(), score: 0, rule: None, pairs: vec![pair] });
        }
    }
}

fn set_meta(model: &mut Model, id: &str, name: &str, value: Option<&str>) {
    fn walk(defs: &mut [Arc<ResourceDef>], id: &str, name: &str, value: Option<&str>) {
        for def in defs {
            if *def.id == *id {
                set_pair(&mut Arc::make_mut(def).meta, name, value);
            } else if !def.children.is_empty() {
                walk(&mut Arc::make_mut(def).children, id, name, value);
            }
        }
    }
    walk(&mut model.resources, id, name, value);
}

fn remove_node_attr(model: &mut Model, node: &Str, name: &str) {
    for def in model.nodes.iter_mut().filter(|def| def.name == *node) {
        set_pair(&mut def.attrs, name, None);
    }
}

fn set_option(model: &mut Model, name: &str, value: &str) {
    let mut all = Attrs::new();
    model.options.iter().for_each(|(n, v)| all.set_str(n, v));
    all.set(name, value);
    model.options = Options::new(all);
}

fn set_state(model: &mut Model, node: &Str, [in_ccm, crmd, join, expected]: [&str; 4]) {
    let (some, none) = (|text: &str| Some(Str::from(text)), Blocks::default);
    let id = model.nodes.iter().find(|n| n.name == *node).map(|n| n.id.clone());
    if !model.node_states.iter().any(|s| s.name.as_ref() == Some(node)) {
        model.node_states.push(NodeState {
            id,
            name: Some(node.clone()),
            in_ccm: None,
            crmd: None,
            join: None,
            expected: None,
            in_maintenance: false,
            fenced: false,
            joined_without_quorum: false,
            transient: None,
            utilization: none(),
            history: None,
        });
    }
    for state in model.node_states.iter_mut().filter(|s| s.name.as_ref() == Some(node)) {
        state.in_ccm = some(in_ccm);
        state.crmd = some(crmd);
        state.join = some(join);
        state.expected = some(expected);
    }
}

/// Removes fail counts and the history, as a cleanup does. What the probe then finds is not known: an instance
/// with a promotion score is taken to be running, and anything else to be stopped.
fn forget_failures(model: &mut Model, rsc: &str, node: &Str) {
    let counts = |name: &str| {
        let rest = name.strip_prefix("fail-count-").or(name.strip_prefix("last-failure-"));
        let of = rest.map(|rest| rest.rsplit_once('#').map_or(rest, |(of, _)| of));
        of.is_some_and(|of| of == rsc || cib_model::base_name(of) == rsc)
    };
    for state in model.node_states.iter_mut().filter(|s| s.name.as_ref() == Some(node)) {
        for block in state.transient.iter_mut().flat_map(|t| &mut t.0) {
            block.pairs.retain(|p| !counts(&p.name));
        }
        let own =
            |id: Option<&str>| id.is_some_and(|id| id == rsc || cib_model::base_name(id) == rsc);
        let score = format!("master-{rsc}");
        let mut pairs = state.transient.iter().flat_map(|t| &t.0).flat_map(|block| &block.pairs);
        if !pairs.any(|pair| *pair.name == *score) {
            state.history.iter_mut().for_each(|all| all.retain(|history| !own(history.id())));
        }

        for history in state.history.iter_mut().flatten().filter(|h| own(h.id())) {
            history.ops.retain(|op| {
                let failed = op.target_rc >= 0 && op.rc.is_some_and(|rc| rc != op.target_rc);
                !failed && !op.id().is_some_and(|id| id.contains("_last_failure_"))
            });
        }
    }
}
