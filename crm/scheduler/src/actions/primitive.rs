//! Schedules the starts, stops, promotions and demotions of a primitive.

use cib_model::Role;

use super::{NO_NODE, Scheduled};
use crate::base::{
    ActionFlags, MultiplyActive, NodeIx, OrderFlags, RscFlags, RscIx, Variant, task,
};

/// One step between roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Stop,
    Start,
    Promote,
    Demote,
    /// No operation leads from one of these roles to the other. Requesting this is a bug.
    Invalid,
}

/// The next step from one role towards another, with the role that it leads to; `None` if there is
/// nothing to do.
fn next_step(role: Role, goal: Role) -> Option<(Step, Role)> {
    let down = goal <= Role::Stopped;
    match role {
        Role::Unknown if goal == Role::Unknown => Some((Step::Invalid, Role::Unknown)),
        Role::Unknown => Some((Step::Stop, Role::Stopped)),
        Role::Stopped if down => None,
        Role::Stopped if goal == Role::Started => Some((Step::Start, Role::Started)),
        Role::Stopped => Some((Step::Start, Role::Unpromoted)),
        Role::Started if down => Some((Step::Stop, Role::Stopped)),
        Role::Started | Role::Unpromoted if goal == Role::Promoted => {
            Some((Step::Promote, Role::Promoted))
        }
        Role::Started => None,
        Role::Unpromoted if goal == Role::Unpromoted => None,
        Role::Unpromoted => Some((Step::Stop, Role::Stopped)),
        Role::Promoted if goal == Role::Promoted => None,
        Role::Promoted if goal == Role::Unknown => Some((Step::Demote, Role::Stopped)),
        Role::Promoted => Some((Step::Demote, Role::Unpromoted)),
    }
}

/// The difference between the current and the intended state of a resource.
#[derive(Clone, Copy, Debug, Default)]
struct Needs {
    stop: bool,
    promote: bool,
    moving: bool,
    migrate: bool,
}

impl Scheduled {
    /// Schedules the actions of a resource and its parts.
    pub(super) fn create_actions(&mut self, rsc: RscIx) {
        match self[rsc].variant {
            Variant::Primitive => self.create_primitive_actions(rsc),
            Variant::Group => self.create_group_actions(rsc),
            Variant::Clone => self.create_clone_actions(rsc),
            Variant::Bundle => self.create_bundle_actions(rsc),
        }
    }

    fn create_group_actions(&mut self, rsc: RscIx) {
        for member in self[rsc].children.clone() {
            self.create_actions(member);
        }
        let mut names = vec![task::START, task::RUNNING, task::STOP, task::STOPPED];
        if self.meta_true(rsc, "promotable") {
            names.extend([task::DEMOTE, task::DEMOTED, task::PROMOTE, task::PROMOTED]);
        }
        for name in names {
            self.rsc_pseudo(rsc, name, true, true);
        }
    }

    fn create_primitive_actions(&mut self, rsc: RscIx) {
        if self[rsc].next_role == Role::Unknown {
            let there = self[rsc].assigned.is_some();
            self.set_next_role(rsc, if there { Role::Started } else { Role::Stopped });
        }
        let (current, all_active, clean_active) = self.active_node(rsc);
        for source in self[rsc].dangling_sources.clone().into_iter().rev() {
            let stop = self.stop_action(rsc, Some(source), false);
            self[stop].set(ActionFlags::MIGRATION_ABORT);
        }
        let assigned = self[rsc].assigned_node();
        let mut needs = Needs::default();
        if current.is_some()
            && assigned.is_some()
            && current != assigned
            && self[rsc].next_role >= Role::Started
        {
            needs.moving = true;
            needs.migrate = self.can_migrate(rsc, current);
            needs.stop = true;
        }
        self.check_multiply_active(rsc, current, (all_active, clean_active), &mut needs);
        if self[rsc].is(RscFlags::START_PENDING) {
            let start = self.start_action(rsc, assigned, true);
            self[start].set(ActionFlags::ALWAYS_IN_GRAPH);
        }
        if self.config.production_mode && self[rsc].is(RscFlags::MANAGED) {
            self.consider_pending(rsc, current, &mut needs);
        }
        if needs.moving {
            // A move includes a stop.
        } else if self[rsc].is(RscFlags::FAILED) {
            if self[rsc].is(RscFlags::STOP_IF_FAILED) {
                needs.stop = true;
            } else if self[rsc].next_role == Role::Promoted {
                needs.promote = true;
            }
        } else if self[rsc].is(RscFlags::BLOCKED) {
            needs.stop = true;
        } else if self[rsc].orig_role > Role::Started && current.is_some() && assigned.is_some() {
            let start = self.start_action(rsc, assigned, true);
            if !self[start].is(ActionFlags::OPTIONAL) {
                needs.stop = true;
            }
        }
        self.restart_actions(rsc, needs);
        let mut role = self[rsc].orig_role;
        while role != self[rsc].next_role {
            let Some((step, next)) = next_step(role, self[rsc].next_role) else { break };
            self.do_step(rsc, step, assigned, false);
            if step == Step::Invalid {
                break;
            }
            role = next;
        }
        self.recurring_actions(rsc);
        if let (true, Some(current), Some(target)) = (needs.migrate, current, assigned) {
            self.migration_actions(rsc, current, target);
        }
    }

    /// Plans as if a pending operation succeeds: its effect may have to be undone once it has ended.
    fn consider_pending(&mut self, rsc: RscIx, current: Option<NodeIx>, needs: &mut Needs) {
        let promoted = self[rsc].next_role == Role::Promoted;

        // A stop on the source of a completed migration leaves the resource running. One on its target may be
        // pending at the same time.
        let is_left = |node: &NodeIx| self[rsc].dangling_sources.contains(node);
        if current.is_some() && !self[rsc].pending_stops.iter().all(is_left) {
            needs.stop = true;
            needs.migrate = false;
        }

        match self[rsc].pending_action {
            Some(task::DEMOTE) if promoted && self[rsc].orig_role == Role::Promoted => {
                needs.promote = true;
                self.demote_action(rsc, current, false);
            }
            Some(task::PROMOTE) if promoted => {
                let assigned = self[rsc].assigned_node();
                let promote = self.promote_action(rsc, assigned, true);
                self[promote].set(ActionFlags::ALWAYS_IN_GRAPH);
            }
            _ => {}
        }
    }

    fn check_multiply_active(
        &mut self,
        rsc: RscIx,
        current: Option<NodeIx>,
        (all, clean): (u32, u32),
        needs: &mut Needs,
    ) {
        let (source, target) = (self[rsc].partial_source, self[rsc].partial_target);
        let mut multiple = false;
        if source.is_some()
            && target.is_some()
            && needs.migrate
            && all == 2
            && current == source
            && self[rsc].assigned_node() == target
        {
            // The pending migration is continued.
        } else if source.is_some() || target.is_some() {
            needs.stop = true;
            needs.migrate = false;
            self[rsc].partial_source = None;
            self[rsc].partial_target = None;
            // Until the resource is stopped on the target, only the source's history records that it is
            // there. A stop replaces that record, and this plan may be aborted between the two stops.
            let runs = |node: Option<NodeIx>| node.is_some_and(|n| self[rsc].active.contains(&n));
            if self.config.production_mode && runs(source) && runs(target) {
                let first = self.stop_action(rsc, target, true);
                let then = self.stop_action(rsc, source, true);
                self.order_actions(Some(first), Some(then), OrderFlags::ORDERED);
            }
        } else if self[rsc].is(RscFlags::NEEDS_FENCING) {
            multiple = all > 1;
        } else {
            multiple = clean > 1;
        }
        if !multiple {
            self[rsc].clear(RscFlags::STOP_UNEXPECTED);
            return;
        }
        let class = self[rsc].def.class.clone();
        let text = format!(
            "{} resource {} might be active on {all} nodes",
            class.as_deref().unwrap_or("Untyped"),
            self[rsc].id
        );
        self.error_of_state(text);
        match self[rsc].multiply_active {
            MultiplyActive::Restart => needs.stop = true,
            MultiplyActive::Unexpected => {
                needs.stop = true;
                self[rsc].set(RscFlags::STOP_UNEXPECTED);
            }
            _ => {}
        }
    }

    /// Schedules a complete restart. Steps that turn out to be unnecessary stay optional.
    fn restart_actions(&mut self, rsc: RscIx, needs: Needs) {
        self[rsc].set(RscFlags::RESTARTING);
        let mut role = self[rsc].orig_role;
        while role != Role::Stopped {
            let Some((step, next)) = next_step(role, Role::Stopped) else { break };
            self.do_step(rsc, step, None, !needs.stop);
            role = next;
        }
        let orig = self[rsc].orig_role;
        while orig <= self[rsc].next_role && role != orig && !self[rsc].is(RscFlags::BLOCKED) {
            let Some((step, next)) = next_step(role, orig) else { break };
            let required = needs.stop || (next == Role::Promoted && needs.promote);
            let node = self[rsc].assigned_node();
            self.do_step(rsc, step, node, !required);
            if step == Step::Invalid {
                break;
            }
            role = next;
        }
        self[rsc].clear(RscFlags::RESTARTING);
    }

    fn do_step(&mut self, rsc: RscIx, step: Step, node: Option<NodeIx>, optional: bool) {
        match step {
            Step::Stop => self.stop_everywhere(rsc, optional),
            Step::Start => self.start_on(rsc, node, optional),
            Step::Promote => self.promote_on(rsc, node, optional),
            Step::Demote => {
                for node in self[rsc].active.clone() {
                    if !self.is_expected_on(rsc, Some(node)) {
                        self.demote_action(rsc, Some(node), optional);
                    }
                }
            }
            Step::Invalid => {}
        }
    }

    /// Whether a multiply active resource may stay on a node.
    fn is_expected_on(&self, rsc: RscIx, node: Option<NodeIx>) -> bool {
        let r = &self[rsc];
        r.is(RscFlags::STOP_UNEXPECTED | RscFlags::RESTARTING)
            && r.next_role > Role::Stopped
            && node.is_some()
            && r.assigned_node() == node
            && !(self.config.production_mode
                && node.is_some_and(|node| r.pending_stops.contains(&node)))
    }

    fn stop_everywhere(&mut self, rsc: RscIx, optional: bool) {
        let mut optional = optional;
        for node in self[rsc].active.clone() {
            if self.is_expected_on(rsc, Some(node)) {
                continue;
            }
            let assigned = self[rsc].assigned_node();
            if let Some(target) = self[rsc].partial_target {
                if node == target && assigned == Some(node) {
                    continue;
                }
                optional = false;
            }
            let stop = self.stop_action(rsc, Some(node), optional);
            if assigned.is_none() {
                self.set_reason(stop, Some(NO_NODE), true);
            } else if self[rsc].is(RscFlags::RESTARTING | RscFlags::STOP_UNEXPECTED) {
                self.set_reason(stop, Some("being multiply active"), true);
            }
            if !self[rsc].is(RscFlags::MANAGED) {
                self[stop].clear(ActionFlags::RUNNABLE);
            }
            if self[rsc].is(RscFlags::NEEDS_UNFENCING) {
                let unfence = self.unfence_op(node, true, None);
                self.order_actions(Some(stop), Some(unfence), OrderFlags::THEN_IMPLIES_FIRST);
                if !self.is_unfenced(node) {
                    let text = format!(
                        "Stopping {} until {} can be unfenced",
                        self[rsc].id, self[node].name
                    );
                    self.error_of_state(text);
                }
            }
        }
    }

    fn start_on(&mut self, rsc: RscIx, node: Option<NodeIx>, optional: bool) {
        let start = self.start_action(rsc, node, true);
        if let Some(node) = node {
            self.order_vs_unfencing(rsc, node, start, OrderFlags::FIRST_IMPLIES_THEN);
        }
        if self[start].is(ActionFlags::RUNNABLE) && !optional {
            self[start].clear(ActionFlags::OPTIONAL);
        }
        if self.is_expected_on(rsc, node) {
            self[start].set(ActionFlags::PSEUDO);
        }
    }

    fn promote_on(&mut self, rsc: RscIx, node: Option<NodeIx>, optional: bool) {
        let on = |this: &Self, name| {
            node.map(|n| this.actions_exact(rsc, name, 0, n)).unwrap_or_default()
        };
        let starts = on(self, task::START);
        if starts.iter().all(|s| self[*s].is(ActionFlags::RUNNABLE)) {
            let promote = self.promote_action(rsc, node, optional);
            if self.is_expected_on(rsc, node) {
                self[promote].set(ActionFlags::PSEUDO);
            }
        } else {
            for promote in on(self, task::PROMOTE) {
                self[promote].clear(ActionFlags::RUNNABLE);
            }
        }
    }
}
