//! The actions that follow from a change of the configuration. The simulator compares them with what really happens.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin_base::dates::Date;
use admin_base::simulation::{Failures, simulate};
use cib_model::{Role, base_name};
use cib_xml::{Doc, Node};
use crm_health::preview::{completed, plan};
use crm_procedures::edit;
use crm_scheduler::{Change, Plan, explain};

use crate::writing::deletion;

/// An action that a preview announces.
#[derive(Clone, Debug)]
pub struct Effect {
    pub change: Change,
    pub line: String,
}

impl Effect {
    fn new(lead: &str, change: &Change) -> Effect {
        let words = Vec::from_iter(change.text.split_whitespace());
        Effect { change: change.clone(), line: format!("{lead}{}", words.join(" ")) }
    }

    /// The resource and the node that it concerns. Instances of a clone are numbered anew in each plan.
    fn place(&self) -> (String, Option<String>) {
        let id = base_name(self.change.resource.as_deref().unwrap_or_default());
        (id.to_owned(), self.change.from.clone())
    }

    fn disturbs(&self) -> bool {
        self.change.interrupts() || self.change.what == "Migrate"
    }
}

/// What the cluster would do for the CIB `after`: its first plan, and the further interruptions that can follow.
pub fn of(after: &Doc) -> Vec<Effect> {
    let first = plan(after, Date::now().time());
    let mut effects = announced(&first);

    // New parameters clear the failures of a resource, and only the plan after that starts it.
    if let Some(cleared) = without_cleared_failures(after, &first) {
        let key = |effect: &Effect| (effect.place(), effect.change.what.clone());
        let known = BTreeSet::from_iter(effects.iter().map(key));
        let second = announced(&plan(&cleared, Date::now().time()));
        effects.extend(second.into_iter().filter(|effect| !known.contains(&key(effect))));
    }

    // If nothing that runs is disturbed, later plans see the same placements, and would only cost time.
    if effects.iter().any(Effect::disturbs) {
        let later = later_plans(after);
        let possible = with_another_promotion(after, &effects);
        add_new(&mut effects, later.into_iter().chain(possible));
    }
    effects
}

fn announced(plan: &Plan) -> Vec<Effect> {
    let effect = |(change, line): (&Change, String)| Effect { change: change.clone(), line };
    plan.summary().iter().zip(explain::effects(plan)).map(effect).collect()
}

/// The CIB once the failures are gone that `plan` clears; `None` if it clears none.
fn without_cleared_failures(cib: &Doc, plan: &Plan) -> Option<Doc> {
    let mut records = BTreeSet::new();
    for action in plan.transition.synapses.iter().map(|synapse| &synapse.action) {
        if &*action.operation == "clear_failcount"
            && let (Some(resource), Some(node)) = (&action.resource, action.on_node.as_deref())
        {
            let states = cib.root().child("status")?.children_named("node_state");
            let own = states.filter(|state| state.attr("uname") == Some(node));
            let is_meant = |element: &Node<'_>| is_record_of_failure(*element, &resource.id);
            records.extend(own.flat_map(Node::descendants).filter(is_meant).map(Node::id));
        }
    }
    if records.is_empty() {
        return None;
    }

    let mut cleared = cib.clone();
    for record in records {
        cleared.detach(record);
    }
    Some(cleared)
}

fn is_record_of_failure(element: Node<'_>, resource: &str) -> bool {
    if element.name() == "lrm_rsc_op" {
        return element.attr("id").and_then(|id| id.strip_suffix("_last_failure_0"))
            == Some(resource);
    }

    // A fail count is named `fail-count-RESOURCE#OPERATION_INTERVAL`.
    let name = element.attr("name").unwrap_or_default();
    let rest = name.strip_prefix("fail-count-").or(name.strip_prefix("last-failure-"));
    rest.and_then(|rest| rest.split('#').next()) == Some(resource)
}

/// As [`of`], and before those the stops that precede a deletion. They also interrupt what depends on the deleted
/// resources, and know the roles of instances that the CIB `after` no longer describes.
pub fn of_change(before: &Doc, after: &Doc) -> Vec<Effect> {
    let Some(stopping) = deletion::while_stopping(before, after) else { return of(after) };

    let mut effects = without_reasons(&stopping);
    effects.retain(|effect| effect.change.interrupts());

    let is_stop = |effect: &&Effect| effect.change.what == "Stop";
    let stopped = BTreeSet::from_iter(effects.iter().filter(is_stop).map(Effect::place));
    effects.extend(
        of(after).into_iter().filter(|one| !is_stop(&one) || !stopped.contains(&one.place())),
    );
    effects
}

/// The first plan for a CIB that only serves to stop resources. A reason would be the means by which they are stopped.
pub(crate) fn without_reasons(stopping: &Doc) -> Vec<Effect> {
    let mut effects = Vec::new();
    for change in plan(stopping, Date::now().time()).summary().iter() {
        let text = change.text.split(" due to ").next().unwrap_or_default().to_owned();
        effects.push(Effect::new("", &Change { text, ..change.clone() }));
    }
    effects
}

/// Adds the disturbances that are not announced yet.
fn add_new(effects: &mut Vec<Effect>, further: impl Iterator<Item = Effect>) {
    let key = |effect: &Effect| (effect.place(), effect.change.what.clone());
    let mut known = BTreeSet::from_iter(effects.iter().map(key));
    effects.extend(further.filter(|effect| effect.disturbs() && known.insert(key(effect))));
}

/// A plan places resources by where the others are now, so the plan after it may move some again.
fn later_plans(after: &Doc) -> Vec<Effect> {
    let Ok(result) = simulate(Arc::new(completed(after)), &[], Failures::default()) else {
        return Vec::new();
    };
    result.changes.iter().map(|change| Effect::new("Then: ", change)).collect()
}

/// An agent usually lowers its promotion score when it is demoted. So although the plan promotes a restarted instance
/// again, another one may win, and take along what follows the promoted role.
fn with_another_promotion(after: &Doc, effects: &[Effect]) -> Vec<Effect> {
    let Some(constraints) = cib_model::section(after.root(), "constraints").map(Node::id) else {
        return Vec::new();
    };
    let is_promoted_again = |effect: &&Effect| {
        effect.change.interrupts() && effect.change.roles == (Role::Promoted, Role::Promoted)
    };
    let restarted =
        BTreeSet::from_iter(effects.iter().filter(is_promoted_again).map(Effect::place));
    if restarted.is_empty() {
        return Vec::new();
    }

    let mut cib = after.clone();
    for (number, (id, node)) in restarted.iter().enumerate() {
        let ban = [
            ("id", &*format!("preview-{number}")),
            ("rsc", edit::outermost(after, id)),
            ("role", "Promoted"),
            ("node", node.as_deref().unwrap_or_default()),
            ("score", "-INFINITY"),
        ];
        cib.append_with(constraints, "rsc_location", &ban);
    }

    let other = plan(&cib, Date::now().time());
    let all = other
        .summary()
        .iter()
        .map(|change| Effect::new("If another instance is promoted: ", change));
    all.filter(|effect| restarted.iter().all(|(id, _)| *id != effect.place().0)).collect()
}
