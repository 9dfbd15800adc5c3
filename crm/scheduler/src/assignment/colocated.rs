//! Collects the colocations of a resource and its ancestors. The applicable set depends on the assignments
//! made so far.

use cib_model::INFINITY;

use super::Assigned;
use crate::base::{RscFlags, RscIx, Variant};

impl Assigned {
    /// Colocations in which a resource, or the collective resource that it belongs to, is the
    /// dependent.
    pub(crate) fn this_with(&self, rsc: RscIx) -> Vec<usize> {
        let mut list = Vec::new();
        self.collect(rsc, rsc, &mut list, true);
        list
    }

    /// Colocations in which a resource, or the collective resource that it belongs to, is the
    /// primary.
    pub(crate) fn with_this(&self, rsc: RscIx) -> Vec<usize> {
        let mut list = Vec::new();
        self.collect(rsc, rsc, &mut list, false);
        list
    }

    fn own(&self, rsc: RscIx, this_with: bool) -> &[usize] {
        let own = self.constraints_of(rsc);
        if this_with { &own.this_with } else { &own.with_this }
    }

    /// Merges one list into another. If the other is not empty, the first new entry is added once
    /// for each new entry: a quirk on which the placement in existing clusters depends.
    fn merge(&self, list: &mut Vec<usize>, addition: &[usize], this_with: bool) {
        if list.is_empty() {
            list.extend_from_slice(addition);
            return;
        }
        for _ in addition {
            if this_with {
                self.insert_this_with(list, addition[0]);
            } else {
                self.insert_with_this(list, addition[0]);
            }
        }
    }

    fn collect(&self, rsc: RscIx, origin: RscIx, list: &mut Vec<usize>, this_with: bool) {
        let up = |list: &mut Vec<usize>| {
            if let Some(parent) = self[rsc].parent {
                self.collect(parent, origin, list, this_with);
            }
        };
        match self[rsc].variant {
            Variant::Primitive if rsc == origin => {
                self.merge(list, self.own(rsc, this_with), this_with);
                up(list);
            }
            Variant::Primitive => {
                for coloc in self.own(rsc, this_with) {
                    if self.colocs[*coloc].explicit {
                        if this_with {
                            self.insert_this_with(list, *coloc);
                        } else {
                            self.insert_with_this(list, *coloc);
                        }
                    }
                }
            }
            Variant::Group => self.collect_group(rsc, origin, list, this_with),
            Variant::Clone => {
                self.merge(list, self.own(rsc, this_with), this_with);
                up(list);
            }
            Variant::Bundle => self.collect_bundle(rsc, origin, list, this_with),
        }
    }

    fn collect_group(&self, rsc: RscIx, origin: RscIx, list: &mut Vec<usize>, this_with: bool) {
        let members = &self[rsc].children;
        let speaker = if this_with { members.first() } else { members.last() };
        if rsc == origin || speaker == Some(&origin) {
            self.merge(list, self.own(rsc, this_with), this_with);
            if let Some(parent) = self[rsc].parent {
                self.collect(parent, origin, list, this_with);
            }
            if self[rsc].group_colocated {
                for member in members.iter().filter(|m| **m != origin) {
                    self.collect(*member, origin, list, this_with);
                }
            }
            return;
        }
        if !this_with {
            return;
        }
        // An unmanaged member before this one stays where it is, so this one has to follow the
        // group's mandatory colocations itself.
        let before = members.iter().take_while(|m| **m != origin);
        if before.copied().any(|m| !self[m].is(RscFlags::MANAGED)) {
            for coloc in self.own(rsc, true) {
                if self.colocs[*coloc].score == INFINITY {
                    self.insert_this_with(list, *coloc);
                }
            }
        }
    }

    fn collect_bundle(&self, rsc: RscIx, origin: RscIx, list: &mut Vec<usize>, this_with: bool) {
        let own = self.own(rsc, this_with);
        if rsc == origin || self[origin].is(RscFlags::REPLICA_CONTAINER) {
            self.merge(list, own, this_with);
            return;
        }
        let Some(inner) = self.bundled_clone(rsc) else { return };
        if !self[inner].is(RscFlags::PROMOTABLE) || self.outermost(origin) != inner {
            return;
        }
        let counts = if origin == inner {
            self[inner].clone.promotion_constrained
        } else {
            !self[origin].is(RscFlags::UNASSIGNED)
        };
        if counts {
            self.merge(list, own, this_with);
        }
    }

    /// Whether the preferences of a colocation's dependent apply when `rsc` (by default the primary) is
    /// placed.
    pub(super) fn has_influence(&self, coloc: usize, rsc: Option<RscIx>) -> bool {
        let c = &self.colocs[coloc];
        let rsc = rsc.unwrap_or(c.primary);
        let settled = !self[rsc].is(RscFlags::FAILED) && self[rsc].active.len() == 1;
        if self[c.dependent].is(RscFlags::REMOTE_NESTING_ALLOWED) && settled {
            return false;
        }
        c.influence || self[rsc].active.is_empty()
    }
}
