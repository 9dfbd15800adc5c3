//! Resources that are stopped because they are about to be deleted.
//!
//! The request is a transient node attribute rather than a configuration change, so the deletion remains one
//! entry in the history, and undoing it restores a resource that starts.

use cib_model::Str;

use super::Status;
use crate::base::RscIx;

/// Prefix of a transient attribute on any node; the id of a top-level resource or primitive follows. The value is
/// the time until which the resource is kept stopped, in seconds since the epoch.
pub const DELETING: &str = "#deleting-";

impl Status {
    pub(super) fn unpack_deletions(&mut self) {
        let model = self.model.clone();
        let blocks = model.node_states.iter().flat_map(|state| &state.transient).flat_map(|t| &t.0);
        for pair in blocks.flat_map(|block| &block.pairs) {
            if let Some(id) = pair.name.strip_prefix(DELETING)
                && let Ok(until) = pair.value.parse::<i64>()
                && until > self.now()
            {
                self.deleting.push(Str::from(id));
                self.recheck_at(until);
            }
        }
    }

    /// Whether the resource, or one that contains it, is about to be deleted.
    pub(crate) fn is_being_deleted(&self, rsc: RscIx) -> bool {
        let is_named = |id: &Str| *id == self[rsc].def.id || *id == self[self.outermost(rsc)].id;
        self.deleting.iter().any(is_named)
    }
}
