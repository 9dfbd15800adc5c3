//! Relations and flags of the actions of groups, clones and bundles, derived from their parts.

use cib_model::Role;
use smallvec::SmallVec;

use super::Ordered;
use super::update::Effect;
use crate::base::{
    Action, ActionFlags, ActionIx, NodeIx, OrderFlags, Reason, RscIx, Sym, Variant, task,
};
use crate::status::Places;

/// The actions of a relation that changed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Changed {
    pub(crate) first: bool,
    pub(crate) then: bool,
}

impl Changed {
    pub(crate) fn add(&mut self, other: Changed) {
        self.first |= other.first;
        self.then |= other.then;
    }
}

/// Cache of a clone action's flags as derived from its instances; valid until any action changes. A clone is
/// related to each instance, and recomputing the flags for each relation would scan all instances.
pub(super) struct PartFlags {
    /// The value of `Status::changes` when the flags were computed.
    as_of: u64,
    all: ActionFlags,
    /// The per-node flags.
    on: Vec<ActionFlags>,
}

impl Ordered {
    /// An action's flags, as they apply to one node if it is given.
    pub(crate) fn action_flags(&mut self, action: ActionIx, node: Option<NodeIx>) -> ActionFlags {
        let Some(rsc) = self[action].rsc else { return self[action].flags };
        match self[rsc].variant {
            Variant::Primitive => self[action].flags,
            Variant::Group => self.group_flags(action, rsc, node),
            Variant::Clone if self[rsc].children.first().is_some_and(|c| self.is_primitive(*c)) => {
                self.clone_flags(action, rsc, node)
            }
            Variant::Clone => {
                let instances = SmallVec::<[_; 16]>::from_slice(&self[rsc].children);
                self.collective_flags(action, rsc, &instances, node)
            }
            Variant::Bundle => self.bundle_flags(action, rsc, node),
        }
    }

    fn group_flags(&mut self, action: ActionIx, rsc: RscIx, node: Option<NodeIx>) -> ActionFlags {
        let mut flags = ActionFlags::OPTIONAL | ActionFlags::RUNNABLE | ActionFlags::PSEUDO;
        let own = self[action].task;
        for at in 0..self[rsc].children.len() {
            let member = self[rsc].children[at];
            let wanted = self.complex_task(member, own);
            match self.first_action(member, wanted, node) {
                Some(found) => {
                    let member_flags = self.action_flags(found, node);
                    if flags.contains(ActionFlags::OPTIONAL)
                        && !member_flags.contains(ActionFlags::OPTIONAL)
                    {
                        flags -= ActionFlags::OPTIONAL;
                        self.withdraw(action, ActionFlags::OPTIONAL);
                    }
                    if wanted != own
                        && flags.contains(ActionFlags::RUNNABLE)
                        && !member_flags.contains(ActionFlags::RUNNABLE)
                    {
                        flags -= ActionFlags::RUNNABLE;
                        self.withdraw(action, ActionFlags::RUNNABLE);
                    }
                }
                None if !matches!(wanted, task::STOP | task::DEMOTE) => {
                    flags -= ActionFlags::RUNNABLE
                }
                None => {}
            }
        }
        flags
    }

    /// The task of the instances that corresponds to an action of their clone or bundle.
    pub(crate) fn instance_task(&self, action: ActionIx, rsc: RscIx) -> Sym {
        let a = &self[action];
        let Some(instance) = self[rsc].children.first() else { return task::NONE };
        let mut name = a.task;
        if matches!(a.task, task::NOTIFY | task::NOTIFIED) {
            let text = self.names.text(a.name);
            name = match text.split_once("_notify_") {
                Some((_, "stop")) => task::STOP,
                Some((_, "stopped")) => task::STOPPED,
                Some((_, "start")) => task::START,
                Some((_, "running")) => task::RUNNING,
                Some((_, "promote")) => task::PROMOTE,
                Some((_, "promoted")) => task::PROMOTED,
                Some((_, "demote")) => task::DEMOTE,
                Some((_, "demoted")) => task::DEMOTED,
                _ => task::NONE,
            };
        }
        self.complex_task(*instance, name)
    }

    /// As [`Ordered::collective_flags`], for a clone of a primitive.
    fn clone_flags(&mut self, action: ActionIx, clone: RscIx, node: Option<NodeIx>) -> ActionFlags {
        let known = self.part_flags.remove(&action);
        let parts = known
            .filter(|parts| parts.as_of == self.changes)
            .unwrap_or_else(|| self.flags_of_parts(action, clone));
        let flags = node.map_or(parts.all, |node| parts.on[node.at()]);
        self.part_flags.insert(action, parts);
        let mut lost = ActionFlags::OPTIONAL;
        if node.is_none() {
            lost |= ActionFlags::RUNNABLE;
        }
        self.withdraw(action, lost - flags);
        flags
    }

    /// Clearing a flag that is not set would count as a change.
    fn withdraw(&mut self, action: ActionIx, flags: ActionFlags) {
        if self[action].any(flags) {
            self[action].clear(flags);
        }
    }

    fn flags_of_parts(&self, action: ActionIx, clone: RscIx) -> PartFlags {
        let wanted = self.instance_task(action, clone);
        let without = ActionFlags::OPTIONAL | ActionFlags::PSEUDO;
        let (mut all, mut on) = (without, vec![without; self.nodes.len()]);
        let add = |flags: &mut ActionFlags, part: &Action| {
            if !part.is(ActionFlags::OPTIONAL) {
                *flags -= ActionFlags::OPTIONAL;
            }
            *flags |= part.flags & ActionFlags::RUNNABLE;
        };
        for instance in &self[clone].children {
            let parts = self[*instance].actions.iter().rev().map(|part| &self[*part]);
            // Only the newest action applies, both overall and per node.
            let mut nodes = Places::new();
            for (i, part) in parts.filter(|part| part.task == wanted).enumerate() {
                if i == 0 {
                    add(&mut all, part);
                }
                if let Some(node) = part.node.filter(|node| !nodes.contains(node)) {
                    add(&mut on[node.at()], part);
                    nodes.push(node);
                }
            }
        }
        PartFlags { as_of: self.changes, all, on }
    }

    fn collective_flags(
        &mut self,
        action: ActionIx,
        rsc: RscIx,
        instances: &[RscIx],
        node: Option<NodeIx>,
    ) -> ActionFlags {
        let wanted = self.instance_task(action, rsc);
        let mut flags = ActionFlags::OPTIONAL | ActionFlags::RUNNABLE | ActionFlags::PSEUDO;
        let mut any_runnable = false;
        for instance in instances {
            let on = if self.is_primitive(*instance) { node } else { None };
            let Some(found) = self.first_action(*instance, wanted, on) else { continue };
            let instance_flags = self.action_flags(found, node);
            if flags.contains(ActionFlags::OPTIONAL)
                && !instance_flags.contains(ActionFlags::OPTIONAL)
            {
                flags -= ActionFlags::OPTIONAL;
                self.withdraw(action, ActionFlags::OPTIONAL);
            }
            any_runnable |= instance_flags.contains(ActionFlags::RUNNABLE);
        }
        if !any_runnable {
            flags -= ActionFlags::RUNNABLE;
            if node.is_none() {
                self.withdraw(action, ActionFlags::RUNNABLE);
            }
        }
        flags
    }

    fn bundle_flags(&mut self, action: ActionIx, rsc: RscIx, node: Option<NodeIx>) -> ActionFlags {
        if let Some(inner) = self.bundled_clone(rsc) {
            let inside = matches!(
                self.complex_task(inner, self[action].task),
                task::NONE
                    | task::NOTIFY
                    | task::NOTIFIED
                    | task::PROMOTE
                    | task::PROMOTED
                    | task::DEMOTE
                    | task::DEMOTED
            );
            if inside {
                let instances = SmallVec::<[_; 16]>::from_slice(&self[inner].children);
                return self.collective_flags(action, rsc, &instances, node);
            }
        }
        let containers = self.containers(rsc);
        self.collective_flags(action, rsc, &containers, node)
    }

    /// Applies one kind of relation as the kind of `rsc` requires, the resource of either action.
    pub(super) fn update_ordered(
        &mut self,
        rsc: RscIx,
        first: ActionIx,
        then: ActionIx,
        node: Option<NodeIx>,
        effect: Effect,
    ) -> Changed {
        match self[rsc].variant {
            Variant::Primitive => self.update_plain(first, then, effect),
            Variant::Group => self.update_group(first, then, node, effect),
            _ => self.update_instances(first, then, node, effect),
        }
    }

    fn update_group(
        &mut self,
        first: ActionIx,
        then: ActionIx,
        node: Option<NodeIx>,
        effect: Effect,
    ) -> Changed {
        let mut changed = self.update_plain(first, then, effect);
        let Some(group) = self[then].rsc else { return changed };
        for member in self[group].children.clone() {
            let wanted = self[then].task;
            if let Some(own) = self.first_action(member, wanted, node) {
                changed.add(self.update_ordered(member, first, own, node, effect));
            }
        }
        changed
    }

    fn update_instances(
        &mut self,
        first: ActionIx,
        then: ActionIx,
        node: Option<NodeIx>,
        effect: Effect,
    ) -> Changed {
        let Some(then_rsc) = self[then].rsc else { return Changed::default() };
        if self.can_interleave(first, then) {
            return self.update_interleaved(first, then, node, effect);
        }
        let mut changed = self.update_plain(first, then, effect);
        for instance in self.instances(then_rsc) {
            let wanted = self[then].task;
            let Some(own) = self.first_action(instance, wanted, node) else { continue };
            if !self.action_flags(own, node).contains(ActionFlags::RUNNABLE) {
                continue;
            }
            let own_changed = self.update_ordered(instance, first, own, node, effect);
            changed.add(own_changed);
            if own_changed.then {
                for k in (0..self[own].after.len()).rev() {
                    let after = self[own].after[k].action;
                    self.update_for_orderings(after);
                }
            }
        }
        changed
    }

    /// Whether instances wait only for the instance on their own node (`interleave`).
    fn can_interleave(&self, first: ActionIx, then: ActionIx) -> bool {
        let (Some(r1), Some(r2)) = (self[first].rsc, self[then].rsc) else { return false };
        if r1 == r2 || self[r1].variant < Variant::Clone || self[r2].variant < Variant::Clone {
            return false;
        }
        let name = self[then].name;
        let down = self[then].interval == 0
            && (self.names.ends_with(name, "stop") || self.names.ends_with(name, "demote"));
        self.meta_true(if down { r1 } else { r2 }, "interleave")
    }

    fn update_interleaved(
        &mut self,
        first: ActionIx,
        then: ActionIx,
        node: Option<NodeIx>,
        effect: Effect,
    ) -> Changed {
        let mut changed = Changed::default();
        let (Some(first_rsc), Some(then_rsc)) = (self[first].rsc, self[then].rsc) else {
            return changed;
        };
        let first_task = self.instance_task(first, first_rsc);
        let name = self[first].name;
        let current = self[first].interval == 0
            && (self.names.ends_with(name, "stopped") || self.names.ends_with(name, "demoted"));
        for then_instance in self.instances(then_rsc) {
            let found =
                self.compatible_instance(then_instance, first_rsc, Role::Unknown, current, None);
            let Some(first_instance) = found else {
                let mandatory = effect.kind.intersects(
                    OrderFlags::UNRUNNABLE_FIRST_BLOCKS | OrderFlags::FIRST_IMPLIES_THEN,
                );
                if !current && mandatory && self.assign_to(then_instance, None, true, true) {
                    self.note_veto(then_instance, &Reason::Unpaired { first, then });
                    changed.then = true;
                }
                continue;
            };
            let first_own = self.instance_action(first, first_instance, first_task, node, true);
            let Some(first_own) = first_own else { continue };
            let wanted = self[then].task;
            let then_own = self.instance_action(then, then_instance, wanted, node, false);
            let Some(then_own) = then_own else { continue };
            if self.order_actions(Some(first_own), Some(then_own), effect.kind) {
                changed.first = true;
                changed.then = true;
            }
            // The action may belong to the resource inside the container, rather than to the
            // instance.
            let given = match self[first_instance].variant {
                Variant::Primitive => self[first_own].flags,
                _ => self.action_flags(first_own, node),
            };
            let effect = Effect { given, ..effect };
            changed.add(self.update_ordered(then_instance, first_own, then_own, node, effect));
        }
        changed
    }

    fn instance_action(
        &self,
        action: ActionIx,
        instance: RscIx,
        name: Sym,
        node: Option<NodeIx>,
        for_first: bool,
    ) -> Option<ActionIx> {
        let own = self[action].task;
        let roles = matches!(own, task::PROMOTE | task::PROMOTED | task::DEMOTE | task::DEMOTED);
        let inside = if for_first { !matches!(own, task::STOP | task::STOPPED) } else { roles };
        match self.inside(instance).filter(|_| inside) {
            Some(child) => self.first_action(child, name, None),
            None => self.first_action(instance, name, node),
        }
    }

    /// The task as `rsc` has it: only groups, clones and bundles have tasks that mark a completion.
    fn complex_task(&self, rsc: RscIx, name: Sym) -> Sym {
        if !name.is_known() {
            return task::NONE;
        }
        if self[rsc].variant == Variant::Primitive { name.uncompleted() } else { name }
    }
}
