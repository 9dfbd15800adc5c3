//! The tasks that lead from one definition to another.

use serde::{Deserialize, Serialize};

use super::Purpose;
use crate::application::{Definition, Service};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The id of the bundle.
    pub service: String,
    pub goal: Goal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Goal {
    /// The service has its definition, and is healthy.
    Run,
    /// The job has its definition, has completed, and is stopped again.
    Complete,
    /// The service is stopped. If it has a definition, it has that too.
    Stop,
}

impl Task {
    fn new(service: &Service, goal: Goal) -> Task {
        Task { service: service.id.clone(), goal }
    }
}

pub fn plan(previous: &Definition, wanted: &Definition, purpose: Purpose) -> Vec<Task> {
    let is_changed = |service: &Service| previous.get(&service.id) != Some(service);
    let changed: Vec<&Service> =
        wanted.services.iter().filter(|service| is_changed(service)).collect();

    // From the last to the first, because a job may wait for another one.
    let mut due: Vec<&Service> = Vec::new();
    for service in wanted.services.iter().rev() {
        let is_awaited =
            service.is_job() && due.iter().any(|later| later.needs().contains(&service.id));
        if is_changed(service) || (is_awaited && purpose == Purpose::Deploy) {
            due.push(service);
        }
    }

    // The running services may need a removed one until they have been updated. But one that was renamed holds the
    // data and the ports of its successor.
    let removed =
        previous.services.iter().rev().filter(|service| wanted.get(&service.id).is_none());
    let (in_the_way, others): (Vec<&Service>, Vec<&Service>) = removed.partition(|service| {
        let uses = service.exclusive_uses();
        changed.iter().any(|new| {
            let before = previous.get(&new.id).map(Service::exclusive_uses).unwrap_or_default();
            new.exclusive_uses().difference(&before).any(|thing| uses.contains(thing))
        })
    });

    let mut tasks: Vec<Task> =
        in_the_way.iter().map(|service| Task::new(service, Goal::Stop)).collect();
    for service in due.into_iter().rev() {
        let goal = if service.is_job() && purpose == Purpose::Deploy {
            Goal::Complete
        } else {
            goal_at_rest(service)
        };
        tasks.push(Task::new(service, goal));
    }
    tasks.extend(others.iter().map(|service| Task::new(service, Goal::Stop)));
    tasks
}

fn goal_at_rest(service: &Service) -> Goal {
    if service.is_job() || service.is_disabled() { Goal::Stop } else { Goal::Run }
}

/// The tasks that undo those that have been begun.
pub(super) fn reverse(begun: &[Task], previous: &Definition) -> Vec<Task> {
    let undo = |task: &Task| {
        let goal = previous.get(&task.service).map_or(Goal::Stop, goal_at_rest);
        Task { service: task.service.clone(), goal }
    };
    begun.iter().rev().map(undo).collect()
}
