//! Finds the times at which all instances of a clone or bundle were down.

use std::collections::BTreeMap;

use super::cases::Case;
use super::services::Services;
use super::{Interruption, Role};

/// Adds an interruption of a clone or bundle to each case in which its last instance went down.
pub(super) fn add_total_outages(services: &Services<'_>, cases: &mut [Case<'_>]) {
    let mut by_service: BTreeMap<(&str, usize), Vec<(usize, Interruption)>> = BTreeMap::new();
    for (ix, case) in cases.iter().enumerate() {
        for one in case.interruptions.iter().filter(|one| one.role == Role::Instance) {
            if let Some(service) = services.replicated(&one.resource) {
                by_service
                    .entry((service.id, service.instances))
                    .or_default()
                    .push((ix, one.clone()));
            }
        }
    }

    for ((id, instances), mut all) in by_service {
        all.sort_by_key(|(_, one)| one.since_ms);
        let mut down: BTreeMap<(&str, Option<&str>), &Interruption> = BTreeMap::new();
        for (ix, last) in &all {
            down.retain(|_, one| one.end_ms().is_none_or(|end_ms| end_ms > last.since_ms));
            let is_new = down.insert(services.instance_of(last), last).is_none();
            if is_new && down.len() == instances {
                let first_back = down.values().min_by_key(|one| one.end_ms().unwrap_or(u64::MAX));
                let first_back = first_back.copied().unwrap_or(last);
                cases[*ix].interruptions.push(Interruption {
                    resource: id.to_owned(),
                    role: Role::Started,
                    to: first_back.to.clone(),
                    downtime_ms: first_back.end_ms().map(|end_ms| end_ms - last.since_ms),
                    ..last.clone()
                });
            }
        }
    }
}
