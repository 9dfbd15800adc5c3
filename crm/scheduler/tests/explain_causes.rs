//! Whatever does not run or is not promoted has a cause that the user can change, on each node and as a whole. Keeping
//! the origins of scores changes no plan.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "a test that reads files")]

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use cib_model::{Model, Time};
use cib_xml::{Doc, Style};
use crm_scheduler::explain::{Explainer, Explanation, Origin};
use crm_scheduler::overview::overview;
use crm_scheduler::{PlanFlags, schedule_model};

use crate::support::small;

/// What is wrong with the causes of an explanation, if anything.
fn flaw(explanation: &Explanation, constraints: &BTreeSet<&str>) -> Option<String> {
    let mut has_cause = false;
    for origin in &explanation.origins {
        match origin {
            Origin::Unknown => return Some("a cause is unknown".to_owned()),
            Origin::Constraint(id) if !constraints.contains(&**id) => {
                return Some(format!("{id} is not a constraint"));
            }
            // A chain must not end at these.
            Origin::Context | Origin::Resource => {}
            // These explain why it is not on one node, but not why it is on none.
            Origin::Design | Origin::Tie => has_cause |= explanation.node.is_some(),
            _ => has_cause = true,
        }
    }
    (explanation.shortfall.is_some() && !has_cause).then(|| "there is no cause".to_owned())
}

/// Asks about each resource, and about each resource on each node. Returns the flawed answers, and the number of
/// answers that needed a cause.
pub(crate) fn check(cib: Doc) -> (Vec<String>, usize) {
    let (cib, now) = (Arc::new(cib), Time::from_epoch(small::NOW));
    let model = Arc::new(Model::from_doc(&cib, now));
    let section = cib_model::section(cib.root(), "constraints");
    let elements = section.into_iter().flat_map(|section| section.children());
    let constraints: BTreeSet<&str> = elements.filter_map(|one| one.attr("id")).collect();

    let mut wrong = Vec::new();
    let graph = |flags| {
        let plan = schedule_model(model.clone(), now, flags, 1);
        plan.transition.to_doc().root().to_xml(Style::Pretty)
    };
    if graph(PlanFlags::for_live_cluster()) != graph(PlanFlags::for_explanation()) {
        wrong.push("keeping the origins changes the plan".to_owned());
    }

    let (view, explainer) = (overview(model.clone(), now), Explainer::new(&model, now));
    let names: BTreeSet<&str> = view.resources.iter().map(|rsc| &*rsc.def.id).collect();
    let mut shortfalls = 0;
    for name in names {
        let nodes = view.nodes.iter().map(|node| Some(&*node.name));
        for node in std::iter::once(None).chain(nodes) {
            let explanation = explainer.describe(name, node).unwrap();
            shortfalls += usize::from(explanation.shortfall.is_some());
            if let Some(flaw) = flaw(&explanation, &constraints) {
                wrong.push(format!(
                    "{name} on {}: {flaw}:\n{explanation}",
                    node.unwrap_or("any node")
                ));
                break;
            }
        }
    }
    (wrong, shortfalls)
}

#[test]
#[ignore = "needs the conformance suites"]
fn conformance_cases() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let beside = root.join("../../../shared/conformance/scheduler/xml");
    let cases = std::env::var_os("SCHEDULER_INPUTS").map_or(beside, Into::into);

    let (mut wrong, mut shortfalls) = (Vec::new(), 0);
    for path in std::fs::read_dir(cases).unwrap().map(|entry| entry.unwrap().path()) {
        let (found, count) = check(Doc::parse(&std::fs::read_to_string(&path).unwrap()).unwrap());
        wrong.extend(found.into_iter().map(|text| format!("{}: {text}", path.display())));
        shortfalls += count;
    }
    assert!(shortfalls >= 10_000, "only {shortfalls} answers needed a cause");
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}
