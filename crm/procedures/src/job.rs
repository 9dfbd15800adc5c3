//! One round of the DC's decisions. It needs the scheduler, so the driver runs it outside of the node.

use std::collections::BTreeMap;

use cib_model::update::Service;
use cib_store::Operation;
use crm_api::Request;
use membership_base::Instant;

use crate::engine::{self, Decision, Timer};
use crate::facts::Facts;
use crate::observation::Observation;
use crate::progress::Progress;
use crate::workload::Workloads;
use crate::{edit, record};

/// By the id of the procedure.
pub type Timers = BTreeMap<String, Timer>;

#[derive(Clone, Debug)]
pub struct Job {
    pub workloads: Workloads,
    /// The driver adds [`Facts::membership`].
    pub facts: Facts,
    pub now: Instant,
    /// From the previous round.
    pub timers: Timers,
}

#[derive(Clone, Debug, Default)]
pub struct Round {
    pub timers: Timers,
    pub writes: Vec<Write>,
    /// The state of the resources in a rolling update.
    pub services: Vec<Service>,
}

/// A conditional write that advances a procedure.
#[derive(Clone, Debug)]
pub struct Write {
    /// The progress after the write.
    pub progress: Progress,
    pub operation: Operation,
    /// To be sent once the write is acknowledged.
    pub requests: Vec<Request>,
    /// An earlier write has recorded the failure that this one helps to undo.
    pub is_undo_step: bool,
}

impl Job {
    /// Advances each procedure by at most one step.
    pub fn decide(&self, seen: &Observation<'_>) -> Round {
        let mut round = Round::default();
        for record in record::read(self.workloads, &self.facts.cib).filter_map(|(_, record)| record)
        {
            let mut timer = self.timers.get(&record.id).copied().unwrap_or(Timer::NEW);
            let decision = engine::advance(&record, seen, &mut timer, self.now);
            round.timers.insert(record.id.clone(), timer);

            let (operation, progress, requests) = match decision {
                Decision::Wait => continue,
                Decision::Continue { record: next, edit, requests } => {
                    let operation = edit::all([edit, next.replace(self.facts.now.seconds)]);
                    (operation, next.progress(), requests)
                }
                Decision::End(result) => (record.end(&result), *result, Vec::new()),
            };
            let is_undo_step = record.failure.is_some() && !progress.state.has_ended();
            round.writes.push(Write { progress, operation, requests, is_undo_step });
        }
        round
    }
}
