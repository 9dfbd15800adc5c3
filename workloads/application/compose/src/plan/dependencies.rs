//! Applies what services say about each other: `depends_on`, `links` and shared namespaces.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};

use crate::model::health::Check;
use crate::model::project::Project;
use crate::model::service::{Condition, Ending, Need, Service};

/// Applies what services say about each other.
pub(crate) fn link(
    project: &Project<'_>,
    services: &mut [Service],
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    for at in 0..services.len() {
        join_namespaces(project, services, at)?;

        let name = services[at].name.clone();
        let mut needs = std::mem::take(&mut services[at].needs);
        for need in &needs {
            match services.iter_mut().find(|other| other.name == need.service) {
                Some(other) => other.be_needed(need),
                None if !need.is_required => {}
                None if project.declared("services", &need.service).is_some() => {
                    notes.push(format!(
                        "{name} does not wait for the service {}, which is skipped",
                        need.service
                    ));
                }
                None if project.resource(&need.service).is_some() => bail!(
                    "line {}: {name} depends on {}, which the file does not define; to wait for the resource with \
                     that id, name it in x-systole.depends_on",
                    services[at].line,
                    need.service
                ),
                None => bail!(
                    "line {}: {name} depends on {}, which the file does not define",
                    services[at].line,
                    need.service
                ),
            }
        }
        needs.retain(|need| services.iter().any(|other| other.name == need.service));
        services[at].needs = needs;
    }

    // A job is stopped once it has completed, so nothing can restart with it.
    let jobs = services.iter().filter(|service| service.ending == Ending::Job);
    let jobs: BTreeSet<String> = jobs.map(|job| job.name.clone()).collect();
    for need in services.iter_mut().flat_map(|service| &mut service.needs) {
        if jobs.contains(&need.service) {
            need.restarts = false;
            need.condition = Condition::Completed;
        }
    }

    for job in services.iter().filter(|service| service.ending == Ending::Job) {
        ensure!(
            job.is_single() && job.extension.address.is_none(),
            "line {}: the job {} can have neither replicas nor an address",
            job.line,
            job.name
        );
    }
    ensure_no_cycle(services)
}

impl Service {
    fn be_needed(&mut self, need: &Need) {
        match need.condition {
            Condition::Completed => self.ending = Ending::Job,
            Condition::Healthy if self.health.is_none() && self.extension.health_port.is_none() => {
                self.health = Some(Check::default());
            }
            _ => {}
        }

        let Some(alias) = &need.alias else { return };
        for network in self.networks.iter_mut().filter(|network| !network.aliases.contains(alias)) {
            network.aliases.push(alias.clone());
        }
    }
}

/// A container that joins the namespace of another must run on its node, and restart with it.
fn join_namespaces(
    project: &Project<'_>,
    services: &mut [Service],
    at: usize,
) -> anyhow::Result<()> {
    for (option, mode) in std::mem::take(&mut services[at].joins) {
        let (kind, name) = mode.split_once(':').unwrap_or_default();
        let is_meant = |other: &&Service| match kind {
            "service" => other.name == name,
            _ => other.container_name.as_deref() == Some(name),
        };
        let Service { line, name: own, .. } = &services[at];

        let Some(other) = services.iter().find(is_meant) else {
            bail!(
                "line {line}: {own} shares its {option} with {name}, which is not a service of this file"
            );
        };
        ensure!(
            other.is_single() && services[at].is_single(),
            "line {line}: {own} shares its {option} with {name}, so neither can have several replicas"
        );

        let container = format!("--{option}=container:{}-{}-0", other.id, project.engine.name());
        let other = other.name.clone();
        let service = &mut services[at];
        service.options.push(container);
        service.needs.push(Need {
            service: other.clone(),
            is_required: true,
            restarts: true,
            ..Need::default()
        });
        service.joins.push((option, other));
    }
    Ok(())
}

fn ensure_no_cycle(services: &[Service]) -> anyhow::Result<()> {
    let mut left: Vec<&Service> = services.iter().collect();
    loop {
        let names: BTreeSet<&str> = left.iter().map(|service| service.name.as_str()).collect();
        left.retain(|service| {
            service.needs.iter().any(|need| names.contains(need.service.as_str()))
        });

        let Some(first) = left.first() else { return Ok(()) };
        ensure!(
            left.len() < names.len(),
            "line {}: the dependencies of {} form a cycle; remove one from depends_on",
            first.line,
            Vec::from_iter(names).join(", ")
        );
    }
}
