//! A database whose data is gone on all nodes waits for an operator. Only an order creates an empty one.

use common_text::command;

use super::{Member, Next};
use crate::{Data, Local, Record, Reports};

impl Member {
    /// See [`Report::awaits_data`](crate::Report::awaits_data).
    pub(super) fn awaits_data(&self, local: &Local, record: Option<&Record>) -> bool {
        let has_existed = record.is_some() || (self.policy.adopts && !self.policy.follows_outside);
        let is_idle = local.job.is_none() && local.staged.is_none();

        // Files that have replaced an unfinished copy count as unusable until they are adopted.
        let is_to_be_adopted = record.is_none() && local.is_replaced;
        has_existed
            && is_idle
            && !is_to_be_adopted
            && matches!(local.data, Data::Missing | Data::Unusable)
    }

    /// The wait for an operator, if no running instance has data.
    pub(super) fn await_data(&self, reports: &Reports) -> Option<Next> {
        if !reports.values().all(|report| report.awaits_data) {
            return None;
        }

        let id = &self.policy.id;
        let situation = if reports.len() < self.policy.instances {
            "no running instance has its data: bring back a node that has it"
        } else {
            "no node has its data: put that back into the data directory"
        };
        Some(Next::Stuck(format!(
            "{situation}, restore a backup with {}, or begin with an empty database with {}",
            command!("systole database restore {} --command COMMAND", id),
            command!("systole database initialize {}", id)
        )))
    }
}
