//! Needs of databases, volumes and applications that another tool has broken.

use cib_model::Role;
use common_text::command;
use crm_procedures::needs::{self, Needs, Unmet};
use crm_procedures::registry;
use crm_scheduler::overview::RscView;

use super::{Code, Problem, Remedy};
use crate::state::ClusterState;

pub(super) fn problems(cluster: &ClusterState) -> Vec<Problem> {
    // What ACLs hide is not missing.
    if cluster.is_restricted() {
        return Vec::new();
    }

    let mut all = cluster.workloads.needs(&cluster.cib);
    if !all.is_empty() {
        // A procedure such as a deployment passes through states that match neither definition.
        let running = registry::in_progress(cluster.workloads, &cluster.cib, cluster.now);
        let is_claimed =
            |part: &String| running.iter().any(|one| one.claims.resources.contains(part));
        all.retain(|needs| !needs.parts.iter().any(is_claimed));
    }

    let mut found = Vec::new();
    for unmet in needs::unmet(&all, &cluster.cib) {
        let mut own = Vec::from_iter(unmet.findings(&cluster.cib).iter().map(|one| one.problem()));
        for address in &unmet.needs.primary_addresses {
            let Some(mut problem) = misplaced(cluster, &unmet, address) else { continue };
            // The missing constraints are its cause, and adding them is its remedy.
            if let Some(at) = own.iter().position(|one| one.code == Code::ConstraintMissing) {
                let cause = own.remove(at);
                problem.cause += &format!(" {}", cause.cause.replacen("the", "The", 1));
                problem.remedy = cause.remedy;
                problem.steps = cause.steps;
            }
            found.push(problem);
        }
        found.extend(own);
    }
    found
}

/// An address that is not with its primary, and that the cluster is not about to move there.
fn misplaced(cluster: &ClusterState, unmet: &Unmet<'_>, address: &str) -> Option<Problem> {
    let needs = unmet.needs;
    let primary = promoted_node(cluster, needs)?;
    let instance = cluster.instances_of(address).next()?;
    let node = &cluster.host(instance)?.name;

    let is_detached = unmet.constraints.iter().any(|constraint| constraint.colocates(address));
    if **node == *primary || (instance.managed && !is_detached) {
        return None;
    }

    let cause = format!(
        "{address} is on {node}, but the primary of {} is on {primary}, so its clients cannot write",
        needs.title()
    );
    let remedy = Remedy::see(command!("systole explain {}", address));
    let remedy = match instance {
        RscView { maintenance: false, managed: false, .. } => {
            Remedy::run("Run", super::Command::Manage { resource: address.to_owned() })
        }
        _ => remedy,
    };
    Some(Problem::new(Code::AddressMisplaced, cause, remedy).of(needs.subject()).on(node))
}

fn promoted_node<'a>(cluster: &'a ClusterState, needs: &Needs) -> Option<&'a str> {
    let promoted = cluster.view.resources.iter().filter(|rsc| rsc.role == Role::Promoted);
    let mut own = promoted.filter(|rsc| *rsc.def.id == *needs.subject());
    own.find_map(|rsc| Some(&*cluster.host(rsc)?.name))
}
