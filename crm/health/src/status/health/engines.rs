//! Problems of the container engines, as the readiness checks find them.

use crm_readiness::{Requirement, Verdict};

use super::{Code, Problem, Remedy};
use crate::failover::Survey;
use crate::state::ClusterState;

pub(super) fn problems(cluster: &ClusterState) -> Vec<Problem> {
    let Some(results) = &cluster.checks else { return Vec::new() };
    let mut verdicts = results.values().flat_map(|node| node.verdicts.values());
    if !verdicts.any(|verdict| matches!(verdict, Verdict::Failed(_))) {
        return Vec::new();
    }

    let mut found = Vec::new();
    let survey = Survey::new(&cluster.view, results);
    for (node, containers) in survey.rival_containers() {
        let cause = format!(
            "Containers of an application run on {node} outside the cluster, and may serve outdated data: {containers}"
        );
        let remedy = Remedy::repair("Stop them there, and disable whatever starts them");
        found.push(Problem::new(Code::RunsTwice, cause, remedy).on(node));
    }

    for (node, requirement, reason) in survey.engine_faults() {
        let problem = match requirement {
            Requirement::EngineStore(_) => Problem::new(
                Code::EngineStoreFull,
                format!("The container store of {node} is running full: {reason}"),
                Remedy::repair(
                    "Remove unused images or large logs there, or enlarge the file system",
                ),
            ),
            _ => Problem::new(
                Code::EngineFailing,
                format!("Node {node} cannot start containers: {reason}"),
                Remedy::repair(
                    "Start or repair the engine there. Containers that run are left alone",
                ),
            ),
        };
        found.push(problem.on(node));
    }
    found
}
