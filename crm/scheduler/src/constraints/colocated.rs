//! Adds colocations.

use cib_model::{INFINITY, Role, Str};

use super::Constrained;
use crate::base::{OrderFlags, Rsc, RscFlags, RscIx, Variant, insert_sorted, task};

/// A colocation of two resources.
#[derive(Clone, Debug)]
pub(crate) struct Coloc {
    pub(crate) id: Str,
    pub(crate) dependent: RscIx,
    pub(crate) primary: RscIx,
    pub(crate) score: i32,
    pub(crate) dependent_role: Role,
    pub(crate) primary_role: Role,
    pub(crate) attr: Str,
    /// Explicitly configured, rather than implied, as by a group.
    pub(crate) explicit: bool,
    /// The dependent's preferences apply when the primary is placed.
    pub(crate) influence: bool,
}

impl Constrained {
    /// Adds a colocation. Resources that must never run together are also ordered, so that one
    /// stops before the other starts.
    pub(crate) fn add_colocation(&mut self, coloc: Coloc) {
        if coloc.score == 0 {
            return;
        }
        let at = self.colocs.len();
        let (dependent, primary) = (coloc.dependent, coloc.primary);
        let (d_role, p_role, score) = (coloc.dependent_role, coloc.primary_role, coloc.score);
        self.colocs.push(coloc);
        let mut list = std::mem::take(&mut self.constraints_mut(dependent).this_with);
        self.insert_this_with(&mut list, at);
        self.constraints_mut(dependent).this_with = list;
        let mut list = std::mem::take(&mut self.constraints_mut(primary).with_this);
        self.insert_with_this(&mut list, at);
        self.constraints_mut(primary).with_this = list;
        if score <= -INFINITY {
            self.order_apart(dependent, d_role, primary, p_role);
            self.order_apart(primary, p_role, dependent, d_role);
        }
    }

    fn order_apart(&mut self, first: RscIx, first_role: Role, then: RscIx, then_role: Role) {
        let firsts: &[_] = match first_role {
            Role::Promoted => &[task::DEMOTE],
            Role::Unpromoted => &[task::STOP, task::PROMOTE],
            _ => &[task::STOP],
        };
        let thens: &[_] = match then_role {
            Role::Promoted => &[task::PROMOTE],
            Role::Unpromoted => &[task::START, task::DEMOTE],
            _ => &[task::START],
        };
        for first_name in firsts {
            for then_name in thens {
                self.order_rscs(
                    first,
                    *first_name,
                    then,
                    *then_name,
                    OrderFlags::IF_REQUIRED_ON_SAME_NODE,
                );
            }
        }
    }

    fn compare_weight(&self, a: RscIx, b: RscIx) -> std::cmp::Ordering {
        let (ra, rb) = (&self[a], &self[b]);
        let promotable = |r: &Rsc| r.variant == Variant::Clone && r.is(RscFlags::PROMOTABLE);
        rb.priority
            .cmp(&ra.priority)
            .then(rb.variant.cmp(&ra.variant))
            .then(promotable(rb).cmp(&promotable(ra)))
            .then(ra.id.cmp(&rb.id))
    }

    pub(crate) fn insert_this_with(&self, list: &mut Vec<usize>, coloc: usize) {
        insert_sorted(list, coloc, |a, b| {
            self.compare_weight(self.colocs[a].primary, self.colocs[b].primary)
        });
    }

    pub(crate) fn insert_with_this(&self, list: &mut Vec<usize>, coloc: usize) {
        insert_sorted(list, coloc, |a, b| {
            self.compare_weight(self.colocs[a].dependent, self.colocs[b].dependent)
        });
    }
}
