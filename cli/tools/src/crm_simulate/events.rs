//! Parses the events of a simulation, and prints them and the simulated actions.

use admin_base::error::ToolError;
use admin_base::simulation::{Event, OpResult, State, Step};
use admin_base::tickets::Action;
use crm_scheduler::Plan;

use super::Session;
use crate::output::Element;
use crate::show::Cluster;

/// The options that inject events, in the order in which they are applied.
pub(super) const EVENTS: [&str; 10] = [
    "quorum",
    "watchdog",
    "node-up",
    "node-down",
    "node-fail",
    "ticket-grant",
    "ticket-revoke",
    "ticket-standby",
    "ticket-activate",
    "op-inject",
];

/// The event for one of [`EVENTS`], with its text and XML.
fn parse<'a>(
    option: &str,
    value: &'a str,
) -> Result<(Event<'a>, String, Option<Element>), ToolError> {
    let node = |event, text, action| {
        (event, text, Some(Element::new("modify_node").attr("action", action).attr("node", value)))
    };
    let ticket = |action, name| {
        let text = match action {
            Action::Standby => format!("Making ticket {value} standby"),
            _ => format!("{name} ticket {value}"),
        };
        let xml = Element::new("modify_ticket").attr("action", name).attr("ticket", value);
        (Event::Ticket(value, action), text, Some(xml))
    };
    Ok(match option {
        "quorum" => (Event::Quorum(value), format!("Setting quorum: {value}"), None),
        "watchdog" => (Event::Watchdog(value), format!("Setting watchdog: {value}"), None),
        "node-up" => node(Event::NodeUp(value), format!("Bringing node {value} online"), "Online"),
        "node-down" => {
            node(Event::NodeDown(value), format!("Taking node {value} offline"), "Offline")
        }
        "node-fail" => node(Event::NodeFail(value), format!("Failing node {value}"), "Failing"),
        "ticket-grant" => ticket(Action::Grant, "Granting"),
        "ticket-revoke" => ticket(Action::Revoke, "Revoking"),
        "ticket-standby" => ticket(Action::Standby, "Standby"),
        "ticket-activate" => ticket(Action::Activate, "Activating"),
        _ => {
            let text = format!("Injecting {value} into the configuration");
            let xml = Element::new("inject_spec").attr("spec", value);
            (Event::Result(OpResult::parse(value)?), text, Some(xml))
        }
    })
}

impl Session<'_> {
    pub(super) fn inject(&mut self, state: &mut State, before: &Cluster) -> Result<(), ToolError> {
        let given = self.given;
        let (quorum, watchdog) = (given.get("quorum"), given.get("watchdog"));
        let mut xml =
            Element::new("modifications").maybe("quorum", quorum).maybe("watchdog", watchdog);
        self.open("Performing Requested Modifications");
        for option in EVENTS {
            let values = match option {
                "quorum" | "watchdog" => given.get(option).into_iter().collect(),
                _ => given.all(option),
            };
            for value in values {
                let (event, text, element) = parse(option, value)?;
                event.check(&before.view, &given.all("node-up"))?;
                self.item(&text);
                element.into_iter().for_each(|element| xml.push(element));
                let observer = &mut |step: Step<'_>| self.show_step(step, &mut xml);
                state.inject(event, (&before.model, &before.view), observer)?;
            }
        }
        self.close(xml);
        Ok(())
    }

    /// Executes the plan. Returns whether it was completed, as far as `failures` allowed.
    pub(super) fn execute(
        &mut self,
        state: &mut State,
        plan: Plan,
        failures: &[OpResult<'_>],
    ) -> bool {
        self.open("Executing Cluster Transition");
        let mut xml = Element::new("transition");
        let complete = state.execute(plan, failures, &mut |step| self.show_step(step, &mut xml));
        self.close(xml);
        complete
    }

    fn show_step(&mut self, step: Step<'_>, xml: &mut Element) {
        match step {
            _ if self.quiet => {}
            _ if self.out.is_xml() => step_xml(step).into_iter().for_each(|e| xml.push(e)),
            Step::Failure { .. } => self.out.line(&step_text(step)),
            _ => self.out.item(&step_text(step)),
        }
    }
}

fn step_text(step: Step<'_>) -> String {
    match step {
        Step::Pseudo { key, node: None } => format!("Pseudo action:   {key}"),
        Step::Pseudo { key, node: Some(node) } => format!("Pseudo action:   {key} on {node}"),
        Step::Fence { node, action } => format!("Fencing {node} ({action})"),
        Step::Cluster { operation, resource, node } => {
            let about = resource.map_or(String::new(), |id| format!(" for {id}"));
            format!("Cluster action:  {operation}{about} on {node}")
        }
        Step::Operation { resource, operation, interval_ms, node } => {
            let each = if interval_ms > 0 { format!("={interval_ms}") } else { String::new() };
            format!("Resource action: {resource:<15} {operation}{each} on {node}")
        }
        Step::Failure { action_id, rc } => {
            format!("Pretending action {action_id} failed with rc={rc}")
        }
        Step::Attribute { node_id, name, value } => {
            format!("Injecting attribute {name}={value} into /node_state '{node_id}'")
        }
    }
}

fn step_xml(step: Step<'_>) -> Option<Element> {
    Some(match step {
        Step::Pseudo { key, node } => {
            Element::new("pseudo_action").attr("task", key).maybe("node", node)
        }
        Step::Fence { node, action } => {
            Element::new("fencing_action").attr("target", node).attr("op", action)
        }
        Step::Cluster { operation, resource, node } => {
            let element = Element::new("cluster_action").attr("task", operation);
            element.attr("node", node).maybe("id", resource)
        }
        Step::Operation { resource, operation, interval_ms, node } => {
            let element =
                Element::new("rsc_action").attr("resource", resource).attr("op", operation);
            element.attr("node", node).maybe("interval", Some(interval_ms).filter(|ms| *ms > 0))
        }
        Step::Failure { .. } => return None,
        Step::Attribute { node_id, name, value } => {
            let element = Element::new("inject_attr").attr("name", name).attr("value", value);
            element.attr("node_path", "/node_state").attr("cib_node", node_id)
        }
    })
}
