//! Nodes that would stay out of the cluster after a reboot.

use cib_model::at_boot;
use common_text::command;
use crm_scheduler::overview::Overview;

use super::{Code, Problem, Remedy};

pub(super) fn problems(view: &Overview) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        if !node.attrs.iter().any(|(name, _)| **name == *at_boot::ATTRIBUTE) {
            continue;
        }

        let name = &node.name;
        let cause =
            format!("The cluster does not start when {name} boots, such as after a power cut");
        let enable = command!("systole cluster enable");
        let disable = command!("systole cluster disable");
        let text = format!("Run {enable} on {name}, or {disable} to confirm that this is intended");
        let remedy = Remedy::repair(text).naming(&enable);
        found.push(Problem::new(Code::NotStartedAtBoot, cause, remedy).on(name));
    }
    found
}
