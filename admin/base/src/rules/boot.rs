//! Finds whatever else would start a resource when a node boots. The cluster would then find it on two nodes, and
//! both copies may have written by then.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use cib_model::container::RunOptions;
use cib_model::known_agents::{self, AgentKind};
use cib_model::{ResourceKind, is_true};
use common_text::words::{Dialect, split};
use crm_api::inquiry::{Footprint, Starter};
use crm_host::{Boot, restarts_at_boot};
use crm_service::{Class, Code, Remedy};

use super::resources::{Resource, Resources, value};
use super::{Finding, Input};

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let this_host = input.surroundings.host.as_deref().map(Boot::new);

    let mut found = Vec::new();
    for resource in Resources::of(input.model()).all().filter(|one| is_examined(input, one)) {
        let finding = |Starter { how, remedy }| {
            let what = format!("{how}, so it may run twice after a reboot");
            Finding::new(Class::Unsafe, what).with_remedy(remedy).in_resource(&resource.def.id)
        };
        found.extend(restart_option(resource).map(finding));

        let on_hosts = |place: &str, Starter { how, remedy }| {
            let how = format!("on {place}, {how}");
            let remedy = remedy.followed_by(" on every node");
            finding(Starter { how, remedy }).with_code(Code::HostProblem)
        };
        for footprint in footprints(resource) {
            let here = this_host.as_ref().and_then(|host| host.starter(&footprint));
            found.extend(here.map(|starter| on_hosts("this host", starter)));

            for (starter, nodes) in on_other_hosts(input, &footprint) {
                let finding = on_hosts(&nodes.join(", "), starter.clone());
                found.push(nodes.into_iter().fold(finding, Finding::on));
            }
        }
    }
    found
}

/// What the nodes have to look for.
pub(super) fn wanted(input: &Input<'_>) -> Vec<Footprint> {
    let resources = Resources::of(input.model());
    let examined = resources.all().filter(|resource| is_examined(input, resource));

    let mut all: Vec<Footprint> = examined.flat_map(footprints).collect();
    all.sort();
    all.dedup();
    all
}

fn is_examined(input: &Input<'_>, resource: &Resource<'_>) -> bool {
    resource.def.children.is_empty() && !may_run_everywhere(resource) && input.is_in_scope(resource)
}

/// Each way in which other nodes start something at boot, with those nodes.
fn on_other_hosts<'a>(
    input: &Input<'a>,
    footprint: &Footprint,
) -> Vec<(&'a Starter, Vec<&'a str>)> {
    let mut by_mechanism: BTreeMap<&str, (&Starter, Vec<&str>)> = BTreeMap::new();
    for (node, answer) in &input.surroundings.other_hosts {
        for (_, starter) in answer.starters.iter().filter(|(own, _)| own == footprint) {
            by_mechanism.entry(&starter.how).or_insert((starter, Vec::new())).1.push(node);
        }
    }
    by_mechanism.into_values().collect()
}

fn footprints(resource: &Resource<'_>) -> Vec<Footprint> {
    let def = resource.def;
    // A resource inside of a bundle does not use its host's services.
    if resource.top.kind == ResourceKind::Bundle {
        return Vec::new();
    }
    if matches!(def.class.as_deref(), Some("systemd" | "service" | "lsb")) {
        return Vec::from_iter(
            def.agent.as_deref().map(|name| Footprint::Service(name.to_owned())),
        );
    }

    let known = known_agents::of(def);
    let parameter = |name: &str| resource.parameter(name).map(str::to_owned);
    let own = match known.kind {
        AgentKind::Mount => parameter("directory")
            .map(|directory| Footprint::Mount { directory, device: parameter("device") }),
        AgentKind::Container(engine) => {
            let name = parameter("name").unwrap_or_else(|| def.id.to_string());
            let is_reused = is_true(resource.parameter("reuse"));
            let reused_by = if is_reused { engine.map(str::to_owned) } else { None };
            Some(Footprint::Container { name, reused_by })
        }
        AgentKind::Process(name) => parameter(name).map(Footprint::Process),
        AgentKind::VirtualMachine => known.file.and_then(parameter).map(Footprint::Domain),
        _ => None,
    };

    let services = known.services.iter().map(|name| Footprint::Service((*name).to_owned()));
    own.into_iter().chain(services).collect()
}

/// A plain clone runs on every node anyway.
fn may_run_everywhere(resource: &Resource<'_>) -> bool {
    resource.top.kind == ResourceKind::Clone
        && !resource.is_promotable
        && value(&resource.top.meta, "clone-max").is_none()
}

/// A restart policy among the options of a container or a bundle.
fn restart_option(resource: &Resource<'_>) -> Option<Starter> {
    let options = match (&resource.top.bundle, known_agents::of(resource.def).kind) {
        (Some(bundle), _) => bundle.options.as_deref()?,
        (None, AgentKind::Container(_)) => resource.parameter("run_opts")?,
        _ => return None,
    };

    let words = split(options, Dialect::Parameter)?;
    let policy = RunOptions::parse(&words).restart.filter(|policy| restarts_at_boot(policy))?;
    Some(Starter {
        how: format!("with --restart={policy}, the container engine starts it at boot"),
        remedy: Remedy::repair("remove that option, because the cluster restarts the container"),
    })
}
