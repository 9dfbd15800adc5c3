//! `systole history replay`: recomputes the plan of a past transition.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin_base::dates::Date;
use admin_ops::records::history::Context;
use anyhow::bail;
use cib_model::{Model, Time};
use cib_xml::Doc;
use crm_graph::ActionKind;
use crm_history::{Entry, Transition};
use crm_scheduler::explain::{action_lines, effects, explain_plan};
use crm_scheduler::{Plan, PlanFlags, schedule_model};
use serde::Serialize;

use crate::cib::read_cib;
use crate::history::place;
use crate::history::record::Record;
use crate::print_json;

/// Exit status if the plan differs.
const DIFFERS: i32 = 1;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Id or number of the transition
    id: String,
    /// Explain each action
    #[arg(long)]
    why: bool,
}

#[derive(Serialize)]
struct ReplayOutput {
    id: String,
    input: String,
    same: bool,
    differences: Vec<String>,
    effects: Vec<String>,
    actions: Vec<String>,
    reasons: String,
}

pub(super) fn run(
    record: &Record,
    context: &Context,
    args: &Args,
    json: bool,
) -> anyhow::Result<i32> {
    let Entry::Transition(transition) = record.find(&args.id)? else {
        bail!("{} is a configuration change; only transitions have a plan", args.id);
    };
    let input = place::input(record, &transition)?;
    let doc = read_cib(&input)?;
    let now = time_of(&doc, &transition);
    let model = Arc::new(Model::from_doc(&Arc::new(doc), now));
    let flags = PlanFlags::for_explanation();
    let number = transition.id.split('-').next().and_then(|n| n.parse().ok()).unwrap_or(0);
    let plan = schedule_model(Arc::clone(&model), now, flags, number);
    let differences = differences(&transition, &plan);
    let shown = ReplayOutput {
        id: transition.id.clone(),
        input: input.display().to_string(),
        same: differences.is_empty(),
        differences,
        effects: effects(&plan),
        actions: keys(&plan).into_iter().collect(),
        reasons: if args.why { action_lines(&explain_plan(&model, now)) } else { String::new() },
    };
    if json {
        print_json(&shown);
    } else {
        if let Some(incident) = context.incident_of_transition(&transition.id) {
            outln!("Cause: {} (incident {})", incident.cause.text, incident.id);
        }
        shown.print();
    }
    Ok(if shown.same { 0 } else { DIFFERS })
}

impl ReplayOutput {
    fn print(&self) {
        outln!("Transition {}, recomputed from {}:", self.id, self.input);
        self.effects.iter().for_each(|line| outln!("  {line}"));
        if self.actions.is_empty() {
            outln!("  Nothing to do.");
        } else {
            outln!("Actions:");
            self.actions.iter().for_each(|line| outln!("  {line}"));
        }
        out!("{}", self.reasons);
        if self.same {
            outln!("The plan is identical to the original.");
        } else {
            outln!("The plan DIFFERS from the original:");
            self.differences.iter().for_each(|line| outln!("  {line}"));
        }
    }
}

/// The planning time recorded in the input.
fn time_of(doc: &Doc, transition: &Transition) -> Time {
    let noted = doc.root().attr("execution-date").and_then(|text| text.parse().ok());
    let begun = i64::try_from(transition.at_ms / 1000).unwrap_or(i64::MAX);
    Date::local(noted.unwrap_or(begun)).time()
}

/// Keys of a plan's actions, excluding pseudo-actions.
fn keys(plan: &Plan) -> BTreeSet<String> {
    let actions = plan.transition.synapses.iter().map(|s| &s.action);
    let real = actions.filter(|a| a.kind != ActionKind::Pseudo);
    real.map(|a| format!("{} on {}", a.key, a.on_node.as_deref().unwrap_or("-"))).collect()
}

/// Differences between a plan and the recorded transition.
fn differences(transition: &Transition, plan: &Plan) -> Vec<String> {
    let actions = plan.transition.synapses.iter().map(|s| &s.action);
    let real: Vec<_> = actions.filter(|a| a.kind != ActionKind::Pseudo).collect();
    let mut found = Vec::new();
    if u32::try_from(real.len()).ok() != Some(transition.planned) {
        found.push(format!("{} actions instead of {}", real.len(), transition.planned));
    }
    for done in transition.actions.iter().filter(|a| !a.earlier && !a.resource.is_empty()) {
        let planned = real.iter().any(|a| {
            let same = a.resource.as_ref().is_some_and(|r| *r.id == *done.resource);
            same && *a.operation == *done.action && a.on_node.as_deref() == Some(&done.node)
        });
        if !planned {
            found.push(format!(
                "{} of {} on {} is no longer planned",
                done.action, done.resource, done.node
            ));
        }
    }
    found
}
