//! The tasks that lead from one definition to another.

use std::collections::BTreeSet;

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
    /// The service is stopped, so that another one can take what it has used. A later task gives it its definition.
    Release,
}

impl Task {
    fn new(service: &Service, goal: Goal) -> Task {
        Task { service: service.id.clone(), goal }
    }
}

pub fn plan(previous: &Definition, wanted: &Definition, purpose: Purpose) -> Vec<Task> {
    let is_changed = |service: &Service| previous.get(&service.id) != Some(service);

    // From the last to the first, because a job may wait for another one.
    let mut due: Vec<&Service> = Vec::new();
    for service in wanted.services.iter().rev() {
        let is_awaited =
            service.is_job() && due.iter().any(|later| later.needs().contains(&service.id));
        if is_changed(service) || (is_awaited && purpose == Purpose::Deploy) {
            due.push(service);
        }
    }

    due.reverse();

    // The running services may need a removed one until they have been updated. But one that was renamed holds the
    // data and the ports of its successor.
    let removed =
        previous.services.iter().rev().filter(|service| wanted.get(&service.id).is_none());
    let (in_the_way, others): (Vec<&Service>, Vec<&Service>) =
        removed.partition(|service| is_taken(&service.exclusive_uses(), &due, previous));
    let mut tasks: Vec<Task> =
        in_the_way.iter().map(|service| Task::new(service, Goal::Stop)).collect();

    for (position, service) in due.iter().enumerate() {
        let used = previous.get(&service.id).map(Service::exclusive_uses).unwrap_or_default();
        let given_up = &used - &service.exclusive_uses();
        if is_taken(&given_up, &due[..position], previous) {
            tasks.push(Task::new(service, Goal::Release));
        }
    }

    for service in due {
        let goal = if service.is_job() && !service.is_on_demand() && purpose == Purpose::Deploy {
            Goal::Complete
        } else {
            goal_at_rest(service)
        };
        tasks.push(Task::new(service, goal));
    }
    tasks.extend(others.iter().map(|service| Task::new(service, Goal::Stop)));
    tasks
}

/// The tasks that stop the users of data that is to be copied. They precede all others.
pub(super) fn releases(users: &[&Service]) -> Vec<Task> {
    users.iter().map(|service| Task::new(service, Goal::Release)).collect()
}

/// The task that starts a released service again.
pub(super) fn restoring(service: &Service) -> Task {
    Task::new(service, goal_at_rest(service))
}

/// Whether one of these services begins to use one of these things.
fn is_taken(things: &BTreeSet<String>, takers: &[&Service], previous: &Definition) -> bool {
    takers.iter().any(|taker| {
        let before = previous.get(&taker.id).map(Service::exclusive_uses).unwrap_or_default();
        taker.exclusive_uses().difference(&before).any(|thing| things.contains(thing))
    })
}

fn goal_at_rest(service: &Service) -> Goal {
    if service.is_job() || service.is_disabled() { Goal::Stop } else { Goal::Run }
}

/// The tasks that undo those that have been begun.
pub(super) fn reverse(begun: &[Task], previous: &Definition) -> Vec<Task> {
    let undo = |task: &Task| {
        let was_released =
            begun.iter().any(|first| first.service == task.service && first.goal == Goal::Release);
        let goal = if was_released && task.goal != Goal::Release {
            Goal::Release
        } else {
            previous.get(&task.service).map_or(Goal::Stop, goal_at_rest)
        };
        Task { service: task.service.clone(), goal }
    };
    begun.iter().rev().map(undo).collect()
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    /// Each service is `NAME:IMAGE:PORT`, and starts after the previous one. Those named `job` are jobs.
    fn definition(services: &[&str]) -> Definition {
        let (mut bundles, mut orders, mut last) = (String::new(), String::new(), None);
        for service in services {
            let [id, image, port] = service.split(':').collect::<Vec<_>>()[..] else {
                panic!("{service}")
            };
            let completion = if id == "job" { "required" } else { "" };
            bundles += &format!(
                "<bundle id='{id}'><podman image='{image}' options='--publish={port}:80'/><instance_attributes id='{id}-p'>\
                 <nvpair id='{id}-a' name='application' value='x'/><nvpair id='{id}-c' name='completion' \
                 value='{completion}'/></instance_attributes></bundle>"
            );
            orders
                .extend(last.replace(id).map(|first| {
                    format!("<rsc_order id='app-{id}' first='{first}' then='{id}'/>")
                }));
        }

        let xml = format!(
            "<cib><configuration><resources>{bundles}</resources><constraints>{orders}</constraints></configuration></cib>"
        );
        Definition::of(&Doc::parse(&xml).unwrap(), "x", &[])
    }

    fn words(tasks: &[Task]) -> String {
        tasks
            .iter()
            .map(|task| format!("{:?} {}", task.goal, task.service))
            .collect::<Vec<_>>()
            .join(", ")
    }

    #[test]
    fn a_job_runs_before_a_changed_service_but_not_in_a_rollback() {
        let previous = definition(&["db:1:1", "job:1:2", "web:1:3"]);
        let wanted = definition(&["db:1:1", "job:1:2", "web:2:3"]);

        assert_eq!(words(&plan(&previous, &previous, Purpose::Deploy)), "");
        assert_eq!(words(&plan(&previous, &wanted, Purpose::RollBack(1))), "Run web");
        let tasks = plan(&previous, &wanted, Purpose::Deploy);
        assert_eq!(words(&tasks), "Complete job, Run web");
        assert_eq!(words(&reverse(&tasks, &previous)), "Run web, Stop job");
    }

    #[test]
    fn a_removed_service_stops_last_unless_it_is_in_the_way() {
        let previous = definition(&["old:1:1"]);
        assert_eq!(
            words(&plan(&previous, &definition(&["new:1:2"]), Purpose::Deploy)),
            "Run new, Stop old"
        );
        assert_eq!(
            words(&plan(&previous, &definition(&["new:1:1"]), Purpose::Deploy)),
            "Stop old, Run new"
        );
    }

    #[test]
    fn two_services_never_have_one_thing_at_once() {
        let previous = definition(&["a:1:1", "b:1:2"]);
        assert_eq!(
            words(&plan(&previous, &definition(&["a:1:3", "b:1:1"]), Purpose::Deploy)),
            "Run a, Run b"
        );

        let tasks = plan(&previous, &definition(&["a:1:2", "b:1:1"]), Purpose::Deploy);
        assert_eq!(words(&tasks), "Release b, Run a, Run b");
        assert_eq!(words(&reverse(&tasks, &previous)), "Release b, Run a, Run b");
        assert_eq!(words(&reverse(&tasks[..2], &previous)), "Run a, Run b");
    }
}
