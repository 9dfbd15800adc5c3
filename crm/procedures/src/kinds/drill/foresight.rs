//! Whether a step may be caused, and what it is expected to do. The client's preview and the DC both ask this.

use std::time::Duration;

use cib_model::crash_loop::PROBATION;

use super::evidence::MONITOR_INTERVAL_MAX;
use super::pins;
use super::plan::{Event, Obstacle, Plan};
use crate::edit;
use crate::event::{self, Kind};
use crate::guard::{Disruption, Expectation, Interruption};
use crate::kinds::NEVER;
use crate::observation::Observation;
use crate::pause::Pause;

/// # Errors
/// The reason why the event must not be caused: a service would stay down or lose data, or nobody can tell.
pub fn expectation(
    plan: &Plan,
    seen: &Observation<'_>,
    event: &Event,
) -> Result<Expectation, String> {
    let node = event.node().to_owned();
    let supposed = match event {
        Event::Move { service, to } => {
            let unit = plan.unit(service).ok_or_else(|| format!("{service} is not known"))?;
            event::Event::Change(pins::moving(plan, seen, unit, to))
        }
        Event::Kill { name, .. } => event::Event::Crash { service: name.clone(), node },
        Event::FenceTest { .. } | Event::WatchdogTest { .. } => event::Event::Drain { node },
        Event::PowerOff { .. } => event::Event::loss(Kind::SwitchedOff, [node]),
        Event::CutOff { .. } | Event::PullCables { .. } => event::Event::loss(Kind::CutOff, [node]),
        Event::PullCords { .. } => event::Event::loss(Kind::LostPower, [node]),
    };

    let mut expectation = seen.guard.expectation(supposed)?;
    if matches!(event, Event::FenceTest { .. } | Event::WatchdogTest { .. }) {
        expectation.lost.insert(event.node().to_owned());
    }

    for Obstacle { service, node, reason } in &plan.obstacles {
        let runs_there = seen.instances_of(service).any(|one| one.node == *node);
        let successor = expectation.successors.get(service);
        if runs_there && (successor.is_some() || expectation.lost.contains(node)) {
            return Err(format!("{service} could not start again on {node}: {reason}"));
        }
        if successor == Some(node) {
            return Err(format!("{service} could not start on {node}: {reason}"));
        }
    }
    Ok(expectation)
}

/// The planned work whose guards apply to an event.
pub fn disruption(plan: &Plan, seen: &Observation<'_>, event: &Event) -> Option<Disruption> {
    Some(match event {
        Event::Move { service, to } => {
            let unit = plan.unit(service)?;
            match &unit.switches {
                Some(id) => Disruption::Server {
                    service: id.clone(),
                    node: unit.node(seen)?.to_owned(),
                    interruption: Interruption::Switchover,
                },
                None => Disruption::Change(pins::moving(plan, seen, unit, to)),
            }
        }
        Event::Kill { name, .. } => {
            Disruption::Change(Pause::of(edit::resource(&seen.facts.cib, name)?, NEVER).begin)
        }
        _ => Disruption::Drain { node: event.node().to_owned() },
    })
}

/// How long a step stays where it has moved the services: until the first monitor after their probation.
pub fn stay(seen: &Observation<'_>, expectation: &Expectation) -> Duration {
    let instances = expectation.successors.keys().flat_map(|name| seen.instances_of(name));
    let until_confirmed = |interval: Duration| {
        if interval > MONITOR_INTERVAL_MAX {
            return PROBATION;
        }
        let interval_s = interval.as_secs().max(1);
        Duration::from_secs(PROBATION.as_secs().div_ceil(interval_s) * interval_s)
    };
    instances.filter_map(|one| one.monitor_interval).map(until_confirmed).max().unwrap_or_default()
}
