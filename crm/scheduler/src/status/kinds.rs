//! Resource kinds and ancestry.

use cib_model::{Role, Str, is_true};

use super::Status;
use crate::base::{NodeIx, RscFlags, RscIx, Variant};

impl Status {
    pub(crate) fn is_primitive(&self, rsc: RscIx) -> bool {
        self[rsc].variant == Variant::Primitive
    }

    pub(crate) fn is_group(&self, rsc: RscIx) -> bool {
        self[rsc].variant == Variant::Group
    }

    pub(crate) fn is_clone(&self, rsc: RscIx) -> bool {
        self[rsc].variant == Variant::Clone
    }

    pub(crate) fn is_bundle(&self, rsc: RscIx) -> bool {
        self[rsc].variant == Variant::Bundle
    }

    pub(crate) fn is_anonymous_clone(&self, rsc: Option<RscIx>) -> bool {
        rsc.is_some_and(|r| self.is_clone(r) && !self[r].is(RscFlags::UNIQUE))
    }

    pub(crate) fn is_unique_clone(&self, rsc: Option<RscIx>) -> bool {
        rsc.is_some_and(|r| self.is_clone(r) && self[r].is(RscFlags::UNIQUE))
    }

    /// The resource's outermost ancestor. Bundles are ignored unless `with_bundle`.
    pub(crate) fn top_of(&self, rsc: RscIx, with_bundle: bool) -> RscIx {
        let mut top = rsc;
        while let Some(parent) = self[top].parent {
            if !with_bundle && self.is_bundle(parent) {
                break;
            }
            top = parent;
        }
        top
    }

    /// The resource's outermost ancestor, ignoring bundles.
    pub(crate) fn outermost(&self, rsc: RscIx) -> RscIx {
        self.top_of(rsc, false)
    }

    /// Whether the resource is a bundle or part of one.
    pub(crate) fn is_bundled(&self, rsc: RscIx) -> bool {
        self.is_bundle(self.top_of(rsc, true))
    }

    /// Whether `child` is part of `rsc`, directly or not.
    pub(crate) fn is_parent(&self, child: RscIx, rsc: RscIx) -> bool {
        let mut at = self[child].parent;
        while let Some(parent) = at {
            if parent == rsc {
                return true;
            }
            at = self[parent].parent;
        }
        false
    }

    pub(crate) fn is_promotable(&self, rsc: RscIx) -> bool {
        self[self.outermost(rsc)].is(RscFlags::PROMOTABLE)
    }

    /// Whether `target-role` keeps the resource from running, or from being promoted.
    pub(crate) fn is_disabled(&self, rsc: RscIx) -> bool {
        match self[rsc].meta.get("target-role").and_then(Role::parse) {
            Some(Role::Stopped) => true,
            Some(Role::Unpromoted) => self.is_promotable(rsc),
            _ => false,
        }
    }

    /// The id for messages: without the number for anonymous instances.
    pub(crate) fn printable_id(&self, rsc: RscIx) -> &Str {
        if self[rsc].is(RscFlags::UNIQUE) { &self[rsc].id } else { &self[rsc].def.id }
    }

    pub(crate) fn meta_true(&self, rsc: RscIx, name: &str) -> bool {
        is_true(self[rsc].meta.get(name))
    }

    pub(crate) fn flag_anywhere(&self, rsc: RscIx, flag: RscFlags) -> bool {
        self[rsc].is(flag) || self[rsc].children.iter().any(|c| self.flag_anywhere(*c, flag))
    }

    pub(super) fn set_recursive(&mut self, rsc: RscIx, flags: RscFlags) {
        self[rsc].set(flags);
        for child in self[rsc].children.clone() {
            self.set_recursive(child, flags);
        }
    }

    /// The resource with an id, which may be its id in a node's history.
    pub(crate) fn find_rsc(&self, id: &str) -> Option<RscIx> {
        if let Some(rsc) = self.by_id.get(id) {
            return Some(*rsc);
        }
        self.by_history_id.get(id)?.iter().copied().min()
    }

    /// Within `rsc`, finds the instance of a clone by its id or its configured id.
    pub(crate) fn find_in_clone(&self, rsc: RscIx, id: &str, on: Option<NodeIx>) -> Option<RscIx> {
        let r = &self[rsc];
        let named = &*r.id == id || &*r.def.id == id;
        let there = on.is_none_or(|n| r.active.contains(&n));
        if named && there && self.is_clone(self.outermost(rsc)) {
            return Some(rsc);
        }
        r.children.iter().find_map(|c| self.find_in_clone(*c, id, on))
    }
}
