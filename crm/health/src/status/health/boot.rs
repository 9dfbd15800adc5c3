//! Nodes that would stay out of the cluster after a reboot.

use cib_model::at_boot;
use common_text::command;
use crm_scheduler::overview::Overview;

use super::{Code, Problem, Remedy};

pub(super) fn problems(view: &Overview) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        let attribute = node.attrs.iter().find(|(name, _)| **name == *at_boot::ATTRIBUTE);
        let Some((_, value)) = attribute else { continue };

        let name = &node.name;
        if value.ends_with(".service") {
            found.push(masked(name, value));
            continue;
        }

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

fn masked(node: &str, unit: &str) -> Problem {
    let cause = format!("The cluster cannot start or restart on {node}, because {unit} is masked");
    let unmask = command!("systemctl unmask {}", unit);
    let remedy = Remedy::repair(format!("Run {unmask} on {node}"));
    Problem::new(Code::NotStartedAtBoot, cause, remedy).on(node)
}
