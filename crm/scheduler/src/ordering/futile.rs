//! Starts and promotions of a clone or bundle that change nothing.
//!
//! An instance that cannot start makes the start of its clone required, and the running instances make it runnable.
//! Every plan would then restart the dependents of the clone. Action flags only change in one direction, so the plan
//! is computed again once these actions are known.

use rustc_hash::FxHashSet;

use super::Ordered;
use crate::base::{ActionFlags, ActionIx, OrderFlags, RscIx, Sym, Variant, task};

/// Clones and bundles, each with `start` or `promote`.
pub(crate) type Futile = FxHashSet<super::Task>;

impl Ordered {
    /// The futile actions that other resources depend on.
    pub(crate) fn find_futile(&self) -> Futile {
        if !self.config.production_mode {
            return Futile::default();
        }
        let (mut blocked, mut effective) = (Futile::default(), Futile::default());
        let goes_up = |name: Sym| matches!(name, task::START | task::PROMOTE);
        for a in self.actions.iter().filter(|a| goes_up(a.task) && !a.is(ActionFlags::OPTIONAL)) {
            let Some(rsc) = a.rsc.filter(|rsc| self.is_primitive(*rsc)) else { continue };
            let top = self.top_of(rsc, true);
            if self[top].variant >= Variant::Clone {
                let set = if a.is(ActionFlags::RUNNABLE) { &mut effective } else { &mut blocked };
                set.insert((top, a.task));
            }
        }
        blocked.retain(|found| !effective.contains(found) && self.implies_others(*found));
        blocked
    }

    /// Whether `first` is known to be futile, and so is no reason for `then`.
    pub(super) fn is_futile_for(&self, first: ActionIx, then: ActionIx) -> bool {
        let Some(rsc) = self[first].rsc.filter(|_| !self.futile.is_empty()) else { return false };
        self.futile.contains(&(rsc, self.instance_task(first, rsc).uncompleted()))
            && self.is_outside(then, rsc)
    }

    fn implies_others(&self, (rsc, name): super::Task) -> bool {
        let is_meant = |action: &&ActionIx| {
            self[**action].is(ActionFlags::RUNNABLE)
                && self.instance_task(**action, rsc).uncompleted() == name
        };
        let mut after = self[rsc].actions.iter().filter(is_meant).flat_map(|a| &self[*a].after);
        after.any(|then| {
            then.flags.contains(OrderFlags::FIRST_IMPLIES_THEN) && self.is_outside(then.action, rsc)
        })
    }

    fn is_outside(&self, action: ActionIx, top: RscIx) -> bool {
        self[action].rsc.is_some_and(|rsc| self.top_of(rsc, true) != top)
    }
}
