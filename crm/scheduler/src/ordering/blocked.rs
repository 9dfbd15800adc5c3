//! Blocks resources that are colocated with a resource that cannot start.

use cib_model::{INFINITY, Role};

use super::{Blocker, Ordered};
use crate::base::{ActionFlags, ActionIx, RscIx, Sym, task};

impl Ordered {
    /// If this start or promotion is unrunnable, marks those of mandatorily colocated dependents as
    /// unrunnable too.
    pub(super) fn block_colocation_dependents(&mut self, action: ActionIx) {
        let a = &self[action];
        let (name, Some(own)) = (a.task, a.rsc) else { return };
        if a.is(ActionFlags::RUNNABLE) || !matches!(name, task::START | task::PROMOTE) {
            return;
        }
        let is_start = name == task::START;
        let top = self.outermost(own);
        let rsc = self[top].parent.unwrap_or(top);
        for child in &self[rsc].children {
            let found = self.first_action(*child, name, None);
            if found.is_none_or(|f| self[f].is(ActionFlags::RUNNABLE)) {
                return;
            }
        }
        for coloc in self.with_this(rsc) {
            let c = &self.colocs[coloc];
            if c.score < INFINITY || (!is_start && c.primary_role != Role::Promoted) {
                continue;
            }
            let (dependent, promoted) = (c.dependent, c.dependent_role == Role::Promoted);
            let wanted = if promoted { task::PROMOTE } else { task::START };
            self.mark_blocked(dependent, wanted, own, Blocker::Colocation(coloc, name));
        }
    }

    fn mark_blocked(&mut self, rsc: RscIx, name: Sym, cause: RscIx, blocker: Blocker) {
        let reason = format!("colocation with {}", self[cause].id);
        for at in (0..self[rsc].actions.len()).rev() {
            let action = self[rsc].actions[at];
            if self[action].is(ActionFlags::RUNNABLE) && self[action].task == name {
                self[action].clear(ActionFlags::RUNNABLE);
                self.set_reason(action, Some(&reason), false);
                self.note_blocker(action, blocker);
                self.block_colocation_dependents(action);
                self.update_for_orderings(action);
            }
        }
        for child in self[rsc].children.clone() {
            self.mark_blocked(child, name, cause, blocker);
        }
    }
}
