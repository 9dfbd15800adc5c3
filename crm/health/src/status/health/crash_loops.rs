//! Resources that keep failing soon after they have started. They seem to run in the moments between their failures.

use cib_model::base_name;
use cib_model::crash_loop::CrashLoop;
use common_text::command;
use crm_scheduler::overview::Overview;

use super::{Code, Problem, Remedy};
use crate::status::{Resource, Status};

/// The loops that the members report.
pub fn reported(view: &Overview) -> Vec<CrashLoop<'_>> {
    let members = view.nodes.iter().filter(|node| node.online);
    let attributes = members.flat_map(|node| &node.attrs);
    attributes.flat_map(|(name, value)| CrashLoop::in_attribute(name, value)).collect()
}

/// Adds a problem for each loop, in place of that of its latest failure.
pub(super) fn add(view: &Overview, status: &Status, problems: &mut Vec<Problem>) {
    for CrashLoop { resource: id, node, failures } in reported(view) {
        // The node reports the loop for another minute, but the problem of the latest failure now has the remedy.
        if has_reached_threshold(view, id, node) {
            continue;
        }

        let contains_it =
            |top: &&Resource| top.leaves().iter().any(|leaf| base_name(&leaf.id) == id);
        let Some(top) = status.resources.iter().find(contains_it) else { continue };

        let is_latest_failure = |problem: &Problem| {
            problem.code == Code::OperationFailed
                && problem.is_about(id)
                && problem.subject.nodes == [node]
        };
        let latest = problems.extract_if(.., |problem| is_latest_failure(problem)).last();
        let mut cause = format!(
            "{id} has failed {failures} times in a row on {node}, each time soon after its start"
        );
        if let Some(latest) = latest
            && let Some(reason) = latest.cause.strip_prefix(&format!("{id}: "))
        {
            cause += &format!("; the last {reason}");
        }

        // The other instances of a clone still serve, unless the health has another problem for it.
        let has_other_instances = top.instances.is_some() && top.leaves().len() > 1;
        let code = if has_other_instances { Code::OperationFailed } else { Code::CrashLoop };
        problems.push(Problem::new(code, cause, remedy(id)).of(id).on(node));
    }
}

/// Whether `migration-threshold` keeps a resource off a node, which ends its loop there.
fn has_reached_threshold(view: &Overview, id: &str, node: &str) -> bool {
    let on_node = view.history.iter().filter(|history| *view.nodes[history.node].name == *node);
    on_node.flat_map(|history| &history.resources).any(|history| {
        let resource = &view.resources[history.rsc];
        base_name(&history.id) == id && (1..=history.fail_count).contains(&resource.ban_after)
    })
}

fn remedy(id: &str) -> Remedy {
    let log = command!("systole resource logs {}", id);
    let threshold = command!("systole resource meta {} migration-threshold=3", id);
    let text = format!(
        "Find the cause with {log}, and repair it. To have another node tried after three failures, run {threshold}"
    );
    Remedy::repair(text).naming(&log).naming(&threshold)
}
