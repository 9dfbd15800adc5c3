//! The starts of a plan that readiness checks expect to fail. The scheduler does not know their results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::Model;
use crm_readiness::Results;
use crm_scheduler::overview::overview;
use crm_scheduler::{PlanFlags, schedule_model};

use super::{Candidate, Survey, describe};

/// A warning for each service that the next plan would start on a node that is not ready for it.
pub fn doubtful_starts(model: Arc<Model>, results: &Results) -> Vec<String> {
    let now = model.now;
    let view = overview(Arc::clone(&model), now);
    let survey = Survey::new(&view, results);

    let mut services: BTreeMap<&str, usize> = BTreeMap::new();
    for at in survey.watched() {
        let placed = survey.services[at].placed.iter();
        services.extend(placed.map(|ix| (&*view.resources[*ix].id, at)));
    }

    let plan = schedule_model(model, now, PlanFlags::for_live_cluster(), 0);
    let mut warnings = BTreeSet::new();
    for change in plan.summary().iter().filter(|change| !change.blocked) {
        let (Some(id), Some(target)) = (&change.resource, &change.to) else { continue };
        let Some(at) = services.get(&**id) else { continue };
        let Some(node) = view.nodes.iter().position(|node| *node.name == **target) else {
            continue;
        };

        let name = survey.services[*at].name;
        if let Some(failure) = survey.uncleared_failure(*at, node) {
            let failure = describe(failure, "it", "there");
            warnings.insert(format!("{name} may not work on {target}: {failure}"));
        } else if let Candidate::NotReady { reason, remedy } = survey.candidate(*at, node) {
            warnings.insert(format!(
                "{name} will probably fail to start on {target}, which is not ready: {reason}; {remedy}"
            ));
        }
    }
    warnings.into_iter().collect()
}
