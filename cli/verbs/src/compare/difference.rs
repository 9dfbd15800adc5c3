//! Finds actions that appear in only one of two plans.

use std::collections::BTreeMap;
use std::fmt;

use cib_xml::{Doc, Node};
use crm_scheduler::Plan;
use crm_scheduler::explain::{ActionReason, reasons, verdict};
use serde::Serialize;

/// The scheduler that produced a plan.
#[derive(Clone, Copy, Serialize)]
pub(super) enum Planner {
    Pacemaker,
    Systole,
}

/// An action that appears in only one plan.
#[derive(Serialize)]
pub(super) struct Difference {
    only: Planner,
    /// Key in the transition graph, such as `vip_start_0`.
    action: String,
    node: Option<String>,
    /// Systole's reason for the action, or what it does instead.
    why: String,
}

/// The actions of a graph, indexed by key and node.
type Actions<'a> = BTreeMap<(String, Option<&'a str>), Node<'a>>;

/// Actions that appear in only one plan, excluding pseudo-actions. `graph` is Pacemaker's plan.
pub(super) fn differences(plan: &Plan, graph: &Doc) -> Vec<Difference> {
    let own = plan.transition.to_doc();
    let (ours, theirs) = (actions(&own), actions(graph));
    if ours.keys().eq(theirs.keys()) {
        return Vec::new();
    }
    let reasons = reasons(plan);
    let difference = |only, action: &str, node: Option<&str>, element| Difference {
        only,
        action: action.to_owned(),
        node: node.map(str::to_owned),
        why: why(plan, &reasons, element),
    };
    let mut found = Vec::new();
    for (action, element) in theirs.iter().filter(|(action, _)| !ours.contains_key(*action)) {
        found.push(difference(Planner::Pacemaker, &action.0, action.1, *element));
    }
    for (action, element) in ours.iter().filter(|(action, _)| !theirs.contains_key(*action)) {
        found.push(difference(Planner::Systole, &action.0, action.1, *element));
    }
    found
}

fn actions(graph: &Doc) -> Actions<'_> {
    let synapses = graph.root().children_named("synapse");
    let all = synapses.filter_map(|synapse| synapse.child("action_set")).flat_map(Node::children);
    let real = all.filter(|action| action.name() != "pseudo_event");
    real.map(|action| ((name(action), action.attr("on_node")), action)).collect()
}

fn name(action: Node<'_>) -> String {
    let key = action.attr("operation_key").unwrap_or_default();
    match action.attr("operation") {
        // A cancellation has the same key as its monitor.
        Some("cancel") => format!("cancel {key}"),
        _ => key.to_owned(),
    }
}

/// Systole's reason for the action, or what it does instead.
fn why(plan: &Plan, reasons: &[ActionReason], action: Node<'_>) -> String {
    let key = action.attr("internal_operation_key").or(action.attr("operation_key"));
    let node = action.attr("on_node");
    let known = reasons.iter().find(|own| Some(&*own.key) == key && own.node.as_deref() == node);
    if let Some(own) = known {
        return own.why.clone();
    }
    // Systole's plan may have no instance with this number.
    let of = |id| verdict(plan, action.child("primitive")?.attr(id)?);
    of("long-id").or_else(|| of("id")).unwrap_or_else(|| "the action is not required".to_owned())
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { action, why, .. } = self;
        let at = self.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
        match self.only {
            Planner::Pacemaker => {
                write!(f, "only Pacemaker: {action}{at}; in Systole's plan, {why}")
            }
            Planner::Systole => write!(f, "only Systole: {action}{at}; {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cib_model::Time;
    use crm_scheduler::{PlanFlags, schedule};

    use super::*;

    /// `r` has to be started on `a`, which is the only member.
    const CIB: &str = r#"<cib validate-with="pacemaker-4.0" epoch="1" num_updates="0"
 admin_epoch="0" have-quorum="1" dc-uuid="1"><configuration><crm_config><cluster_property_set id="p">
<nvpair id="f" name="fencing-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
<resources><primitive id="r" class="ocf" provider="pacemaker" type="Dummy"/></resources>
<constraints/></configuration><status><node_state id="1" uname="a" in_ccm="true" crmd="online"
 join="member" expected="member"/></status></cib>"#;

    fn plan() -> Plan {
        let cib = Arc::new(Doc::parse(CIB).unwrap());
        schedule(&cib, Time::from_epoch(1_700_000_000), PlanFlags::for_explanation(), 1)
    }

    /// A graph with these actions.
    fn graph(actions: &[&str]) -> Doc {
        let synapse = |action: &&str| {
            format!("<synapse><action_set>{action}</action_set><inputs/></synapse>")
        };
        let synapses: String = actions.iter().map(synapse).collect();
        Doc::parse(&format!("<transition_graph>{synapses}</transition_graph>")).unwrap()
    }

    const PROBE: &str = r#"<rsc_op operation="monitor" operation_key="r_monitor_0" on_node="a"/>"#;
    const START: &str = r#"<rsc_op operation="start" operation_key="r_start_0" on_node="a"/>"#;

    #[test]
    fn plans_with_the_same_actions_do_not_differ() {
        let pseudo = r#"<pseudo_event operation="stopped" operation_key="x_stopped_0"/>"#;
        assert!(differences(&plan(), &graph(&[START, pseudo, PROBE])).is_empty());
    }

    #[test]
    fn difference_includes_systoles_reason() {
        let elsewhere = r#"<rsc_op operation="start" operation_key="r_start_0" on_node="b">
            <primitive id="r"/></rsc_op>"#;
        let fence =
            r#"<crm_event operation="stonith" operation_key="stonith-b-reboot" on_node="b"/>"#;
        let found = differences(&plan(), &graph(&[PROBE, elsewhere, fence]));
        let lines: Vec<String> = found.iter().map(Difference::to_string).collect();
        assert_eq!(
            lines,
            [
                "only Pacemaker: r_start_0 on b; in Systole's plan, r is stopped and will start on a.",
                "only Pacemaker: stonith-b-reboot on b; in Systole's plan, the action is not required",
                "only Systole: r_start_0 on a; it should be running but is not",
            ]
        );
    }

    #[test]
    fn monitor_cancellation_differs_from_monitor() {
        let cancel = r#"<rsc_op operation="cancel" operation_key="r_monitor_0" on_node="a"/>"#;
        let found = differences(&plan(), &graph(&[START, cancel]));
        let actions: Vec<&str> = found.iter().map(|difference| &*difference.action).collect();
        assert_eq!(actions, ["cancel r_monitor_0", "r_monitor_0"]);
    }
}
