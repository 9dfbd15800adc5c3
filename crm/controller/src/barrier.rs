//! The rule that orders transitions: an action waits for the operations of earlier transitions along its
//! dependency paths.
//!
//! An operation holds the tasks that are ordered directly after it, and those that a path of mandatory orderings
//! leads to. A start or promotion also relies on its dependencies, so it holds their stops and demotions. A path
//! never turns from stops to starts, so two dependents of one resource do not wait for each other.
//!
//! Only actions that change a role, and the notifications about them, are held. Fences, probes and monitors
//! never are. The awaited operations have begun and wait for nothing, so the rule cannot deadlock.

use std::collections::{BTreeMap, BTreeSet};

use crm_graph::{Action, ActionKind, Dependencies, Order, Str, Task, Transition};

use crate::InFlightOperation;

/// Where a task happens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Anywhere,
    Node(Str),
}

/// A task of a resource, or of a set of resources.
type Step = (Str, Task, Place);

/// The tasks that have to wait.
#[derive(Default)]
pub(crate) struct Barrier {
    held: BTreeMap<(Str, Task), BTreeSet<Place>>,
    /// The tasks that are running, whose post-notifications would be premature.
    unfinished: BTreeSet<(Str, Task)>,
    /// The steps whose paths have been followed.
    visited: BTreeSet<Step>,
}

impl Barrier {
    /// Adds an operation in flight. It is `adopted` if the current plan expects its effect.
    pub(crate) fn add_operation(
        &mut self,
        dependencies: &Dependencies,
        operation: &InFlightOperation,
        is_adopted: bool,
    ) {
        let step =
            |task, node: &str| (Str::from(&*operation.resource), task, Place::Node(node.into()));

        if let Some([source, target]) = operation.migrates_between() {
            self.add_step(dependencies, step(Task::Stop, source));
            self.add_step(dependencies, step(Task::Start, target));
            if !is_adopted {
                // The plan may have given the target to another resource.
                self.add_step(dependencies, step(Task::Stop, target));
            }
            return;
        }

        let Some(task) = Task::parse(&operation.action) else { return };
        self.add_step(dependencies, step(task, &operation.node));
        self.hold_post_notifications(dependencies, &Str::from(&*operation.resource), task);
        match task {
            Task::Start => self.follow_paths(dependencies, step(Task::Stop, &operation.node)),
            Task::Promote => self.follow_paths(dependencies, step(Task::Demote, &operation.node)),
            Task::Stop | Task::Demote => {}
        }
    }

    /// Adds a notification that another DC has requested. Its subject is unknown, so it may report any task.
    pub(crate) fn add_unknown_notification(
        &mut self,
        dependencies: &Dependencies,
        operation: &InFlightOperation,
    ) {
        for task in [Task::Start, Task::Stop, Task::Promote, Task::Demote] {
            let place = Place::Node(Str::from(&*operation.node));
            self.add_step(dependencies, (Str::from(&*operation.resource), task, place));
        }
    }

    /// Adds an action that has yet to end. A post-notification counts as a part of the task that it reports.
    pub(crate) fn add_action(&mut self, dependencies: &Dependencies, action: &Action) {
        let Some(resource) = &action.resource else { return };
        for (task, place) in tasks_of(action) {
            self.add_step(dependencies, (resource.id.clone(), task, place));
            if !is_post_notification(action) {
                self.hold_post_notifications(dependencies, &resource.id, task);
            }
        }
    }

    pub(crate) fn holds(&self, action: &Action) -> bool {
        if self.visited.is_empty() {
            return false;
        }
        if action.kind == ActionKind::Pseudo {
            return self.holds_start_of_set(action);
        }
        let Some(resource) = &action.resource else { return false };

        tasks_of(action).into_iter().any(|(task, place)| {
            let key = (resource.id.clone(), task);
            if is_post_notification(action) {
                return self.unfinished.contains(&key);
            }
            let Some(places) = self.held.get(&key) else { return false };
            places.contains(&Place::Anywhere) || places.contains(&place)
        })
    }

    /// A graph may order actions after the mere beginning of a group's, clone's or bundle's start. Pseudo-actions
    /// for stops are not held, because they may stand for a fence.
    fn holds_start_of_set(&self, pseudo: &Action) -> bool {
        let Some(resource) = pseudo.key.strip_suffix("_start_0") else { return false };
        let places = self.held.get(&(resource.into(), Task::Start));
        places.is_some_and(|places| places.contains(&Place::Anywhere))
    }

    fn add_step(&mut self, dependencies: &Dependencies, step: Step) {
        for order in orders_after(dependencies, &step) {
            self.hold(dependencies, order, &step);
        }
        self.follow_paths(dependencies, step);
    }

    fn follow_paths(&mut self, dependencies: &Dependencies, origin: Step) {
        let mut todo = vec![origin];
        while let Some(step) = todo.pop() {
            if !self.visited.insert(step.clone()) {
                continue;
            }
            for order in orders_after(dependencies, &step).filter(|order| order.is_dependency) {
                todo.extend(self.hold(dependencies, order, &step));
            }
        }
    }

    /// Holds the steps that an ordering puts after another step, and returns them.
    fn hold(
        &mut self,
        dependencies: &Dependencies,
        order: &Order,
        (_, _, first_place): &Step,
    ) -> Vec<Step> {
        let place = if order.is_per_node { first_place } else { &Place::Anywhere };
        let mut steps = Vec::new();
        for resource in with_parts(dependencies, &order.then) {
            self.held.entry((resource.clone(), order.then_task)).or_default().insert(place.clone());
            steps.push((resource.clone(), order.then_task, place.clone()));
        }
        steps
    }

    fn hold_post_notifications(&mut self, dependencies: &Dependencies, resource: &Str, task: Task) {
        let Some(clone) =
            dependencies.get(resource).and_then(|relations| relations.notified.as_ref())
        else {
            return;
        };
        self.unfinished.extend(with_parts(dependencies, clone).map(|part| (part.clone(), task)));
    }
}

/// Applies the rule to the work of earlier transitions that this one has to do itself: operations whose results were
/// lost, and post-notifications that were never sent. These actions have inputs, so they are awaited in the graph.
pub(crate) fn order_after_resumed(transition: &mut Transition, adopted: &[u32]) {
    for id in transition.resumed.clone().into_iter().filter(|id| !adopted.contains(id)) {
        let Some(resumed) = transition.synapses.iter().find(|synapse| synapse.action.id == id)
        else {
            continue;
        };
        let mut barrier = Barrier::default();
        barrier.add_action(&transition.dependencies, &resumed.action);

        // The plan's own order between two actions stands.
        let earlier = transition.awaited_by([id]);
        for synapse in &mut transition.synapses {
            if barrier.holds(&synapse.action) && !earlier.contains(&synapse.action.id) {
                synapse.inputs.push(id);
            }
        }
    }
}

/// The orderings of a step's resource, and of the sets that contain it.
fn orders_after<'a>(
    dependencies: &'a Dependencies,
    (resource, task, _): &'a Step,
) -> impl Iterator<Item = &'a Order> {
    let own = dependencies.get(resource);
    let wholes =
        own.into_iter().flat_map(|own| &own.wholes).filter_map(|whole| dependencies.get(whole));
    let orders = own.into_iter().chain(wholes).flat_map(|relations| &relations.orders);
    orders.filter(move |order| order.first_task == *task)
}

fn with_parts<'a>(
    dependencies: &'a Dependencies,
    resource: &'a Str,
) -> impl Iterator<Item = &'a Str> {
    let parts = dependencies.get(resource).into_iter().flat_map(|relations| &relations.parts);
    parts.chain([resource])
}

/// The tasks that an action performs or reports. `migrate_from` has none, because it completes a begun migration.
fn tasks_of(action: &Action) -> Vec<(Task, Place)> {
    let meta = |name: &str| action.attribute(name).unwrap_or_default();
    let here = action.on_node.clone().map_or(Place::Anywhere, Place::Node);
    let operation = match &*action.operation {
        "migrate_to" => {
            let target = Place::Node(meta("CRM_meta_migrate_target").into());
            return vec![(Task::Stop, here), (Task::Start, target)];
        }
        "notify" => meta("CRM_meta_notify_operation"),
        operation => operation,
    };
    Vec::from_iter(Task::parse(operation).map(|task| (task, here)))
}

fn is_post_notification(action: &Action) -> bool {
    &*action.operation == "notify" && action.attribute("CRM_meta_notify_type") == Some("post")
}
