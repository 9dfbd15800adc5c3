//! Derives the input of a reboot's next step from the common observation and guard.

use cib_store::Operation;
use cib_xml::Doc;

use super::{Observation, Phase, Reboot, record};
use crate::edit;
use crate::guard::{self, Disruption, Objection};

fn listed(objections: &[Objection]) -> Option<String> {
    Some(guard::listed(objections)).filter(|text| !text.is_empty())
}

impl Reboot {
    /// The caller adds what only the host knows: its boot id, and the outcome of an action.
    pub fn observe(
        &self,
        seen: &crate::observation::Observation<'_>,
        conflict: Option<Objection>,
    ) -> Observation {
        let node = self.node.clone();
        let mut objections = Vec::from_iter(conflict);
        objections.extend(seen.guard.objections(&match self.phase {
            Phase::Checking => Disruption::Drain { node },
            _ => Disruption::TakeDown { node },
        }));
        let (objections, obstacles): (Vec<_>, Vec<_>) =
            objections.into_iter().partition(Objection::yields_to_force);

        let mut observation = Observation {
            now_s: seen.facts.now.seconds.unsigned_abs(),
            clock_spread_s: cib_model::clock_offset::spread_s(seen.facts.cib.root()).unsigned_abs(),
            is_standby: seen.in_standby.contains(&self.node),
            redundancy: seen.redundancy.clone(),
            obstacle: listed(&obstacles),
            objection: listed(&objections),
            lost: seen.lost_service(&self.baseline),
            way_back: seen.way_back(&self.baseline, &self.node),
            ..Observation::default()
        };

        // Each new reason is a write to the CIB, so the reasons do not follow single actions.
        if !seen.is_idle() {
            observation.busy = Some("actions are in progress".to_owned());
        } else if let Some(id) = seen.remaining_on(&self.node) {
            observation.remaining = Some(format!("{id} is still on {}", self.node));
        }
        observation
    }

    /// The write for [`Step::UndoDrain`](super::Step::UndoDrain). The cleanups follow it.
    pub fn undo_drain(&self, cib: &Doc, next: Reboot, seen: &Observation) -> Operation {
        let bans = seen.way_back.bans.iter().cloned();
        edit::all(bans.chain([self.save(cib, next, Some(false))]))
    }

    /// The write for [`Step::Save`](super::Step::Save), based on the observed CIB.
    pub fn save(&self, cib: &Doc, next: Reboot, standby: Option<bool>) -> Operation {
        let replace = record::replace(self, next);
        let Some(is_on) = standby else { return replace };
        edit::all([edit::standby(cib, &self.node, is_on), replace])
    }
}
