//! Services without replicas. Each becomes a job that only `systole app run` starts.

use std::collections::BTreeSet;

use anyhow::Context;

use crate::input::OneOff;
use crate::model::service::{Ending, Service};

pub(crate) fn mark(
    services: &mut [Service],
    one_off: Option<&OneOff>,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let running = one_off.map(|one_off| needed_by(services, one_off)).transpose()?;

    let mut idle = BTreeSet::new();
    for service in services.iter_mut() {
        let is_wanted = running.as_ref().is_none_or(|names| names.contains(&service.name));
        if is_wanted && service.replicas > 0 {
            continue;
        }
        // It is placed like the one container that a command gets, which serves no clients.
        service.is_on_demand = true;
        service.replicas = 1;
        service.ending = Ending::Job;
        service.ports.clear();
        service.extension.address = None;
        idle.insert(service.name.clone());
    }

    for Service { name, needs, is_on_demand, .. } in services {
        for need in needs.extract_if(.., |need| idle.contains(&need.service)) {
            if !*is_on_demand {
                notes.push(format!(
                    "{name} does not wait for {}, which has no replicas",
                    need.service
                ));
            }
        }
    }
    Ok(())
}

fn needed_by(services: &[Service], one_off: &OneOff) -> anyhow::Result<BTreeSet<String>> {
    let find = |name: &str| services.iter().find(|service| service.name == name);
    let first = find(&one_off.service)
        .with_context(|| format!("there is no enabled service {}", one_off.service))?;

    let mut needed = BTreeSet::new();
    let mut waiting = Vec::from_iter(one_off.with_needs.then_some(first));
    while let Some(service) = waiting.pop() {
        for need in &service.needs {
            if needed.insert(need.service.clone()) {
                waiting.extend(find(&need.service));
            }
        }
    }
    Ok(needed)
}
