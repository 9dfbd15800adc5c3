//! Describes a deployment in terms of services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use application_workload::application::history::History;
use application_workload::application::relocation::Relocation;
use application_workload::application::{Definition, HostPort, Service, image_volumes};
use application_workload::deployment::{DEPLOYED_BUILD, Goal, KEPT_IMAGE, Order, Task};
use cib_model::container::copy::PlainContainer;
use cib_model::container::{Mount, PAYLOAD, SECRET_PREFIX, START_TIMEOUT, VOLUMES};
use cib_model::redaction;
use cib_xml::Doc;
use crm_procedures::update::image::without_digest;

use super::Source;

/// One line for each difference.
pub(super) fn changes(previous: &Definition, wanted: &Definition, source: &Source) -> Vec<String> {
    let mut lines = Vec::new();
    for service in &wanted.services {
        let id = &service.id;
        match previous.get(id) {
            None if service.is_job() && !service.is_on_demand() => {
                lines.push(format!("+ {id}: a job with {}", service.image()))
            }
            None => lines.push(format!("+ {id}: {} of {}", replicas(service), service.image())),
            Some(earlier) if earlier == service => {}
            Some(earlier) => {
                let has_details = source.described.contains(id);
                lines.extend(
                    differences(earlier, service, has_details)
                        .iter()
                        .map(|text| format!("~ {id}: {text}")),
                );
            }
        }
    }

    let removed = previous.services.iter().filter(|service| wanted.get(&service.id).is_none());
    lines.extend(removed.map(|service| format!("- {}", service.id)));
    lines
        .iter()
        .map(|line| common_text::single_line(&redaction::output(&[], line)).to_string())
        .collect()
}

fn replicas(service: &Service) -> String {
    match service.replicas() {
        1 => "1 replica".to_owned(),
        count => format!("{count} replicas"),
    }
}

/// Keeps as much of a digest as the runtimes show.
fn with_short_digest(image: &str) -> &str {
    let end = image.find("@sha256:").map(|at| at + "@sha256:".len() + 12);
    end.and_then(|end| image.get(..end)).unwrap_or(image)
}

/// The settings that have one value, by name.
fn values(service: &Service) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    values.insert("image".to_owned(), with_short_digest(&service.image()).to_owned());
    for (name, label) in
        [("replicas", "replicas"), ("network", "network"), ("run-command", "command")]
    {
        values.extend(service.setting(name).map(|value| (label.to_owned(), value)));
    }
    values.insert("runtime".to_owned(), service.runtime());
    values.extend(service.address().map(|address| ("address".to_owned(), address)));
    values.extend(
        Some(service.nodes().join(", "))
            .filter(|nodes| !nodes.is_empty())
            .map(|nodes| ("nodes".to_owned(), nodes)),
    );

    for (name, value) in &service.settings().parameters {
        if !name.starts_with(SECRET_PREFIX) && ![PAYLOAD, VOLUMES].contains(&name.as_str()) {
            values.insert(name.clone(), value.clone());
        }
    }
    values
}

/// The settings that are elements of lists.
fn items(service: &Service) -> BTreeSet<String> {
    let settings = service.settings();
    let mut items = BTreeSet::from_iter(settings.other_options.iter().cloned());
    items.extend(settings.ports.iter().map(|port| format!("port {port}")));
    items.extend(settings.mounts.iter().map(|mount| format!("mount {mount}")));
    items.extend(settings.needs.iter().map(|first| format!("order after {first}")));

    for (other, score) in &settings.colocations {
        let kind = if *score < 0 { "separation from" } else { "colocation with" };
        items.insert(format!("{kind} {other}"));
    }
    items
}

fn differences(old: &Service, new: &Service, has_payload_details: bool) -> Vec<String> {
    let mut found = Vec::new();
    let (old_values, new_values) = (values(old), values(new));
    for name in old_values.keys().chain(new_values.keys()).collect::<BTreeSet<_>>() {
        match (old_values.get(name), new_values.get(name)) {
            (Some(old), Some(new)) if old != new => found.push(format!("{name} {old} -> {new}")),
            (None, Some(new)) => found.push(format!("add {name} {new}")),
            (Some(old), None) => found.push(format!("remove {name} {old}")),
            _ => {}
        }
    }

    let (old_items, new_items) = (items(old), items(new));
    found.extend(new_items.difference(&old_items).map(|item| format!("add {item}")));
    found.extend(old_items.difference(&new_items).map(|item| format!("remove {item}")));

    let has_new_payload = old.parameter(PAYLOAD) != new.parameter(PAYLOAD);
    if has_new_payload && !has_payload_details {
        found.push("environment or files".to_owned());
    }
    if found.is_empty() && !has_new_payload {
        found.push("other settings".to_owned());
    }
    found
}

pub(super) fn effects(order: &Order, source: &Source, tasks: &[Task]) -> Vec<String> {
    let mut lines = Vec::new();
    for image in &order.images {
        let name = without_digest(&image.name);
        let is_unchanged = order
            .previous
            .get(&image.target)
            .is_some_and(|old| without_digest(&old.image()) == name);
        let kept = image.params.iter().find(|(name, _)| name == KEPT_IMAGE);
        if let Some((_, id)) = kept {
            lines.push(format!(
                "Give {} the build of {name} that Compose has on this node ({id:.12})",
                image.target
            ));
            continue;
        }

        if let Some(is_new) = source.has_new_image.get(&image.target) {
            lines.push(if *is_new {
                format!("Pull the new image of {name}, and update {}", image.target)
            } else {
                format!("Pull {name} again, which is still the image of {}", image.target)
            });
            continue;
        }

        let is_local = image.params.iter().any(|(name, _)| name == DEPLOYED_BUILD);
        let line = match (is_unchanged, image.name.contains('@')) {
            (false, false) if order.copy().is_some() && !is_local => {
                format!("Pull {name}, which may be another version than {} has run", image.target)
            }
            (false, _) => format!("Pull {name} on every eligible node"),
            (true, false) if is_local => {
                format!("Update {} if the nodes have a new build of {name}", image.target)
            }
            (true, false) => {
                format!("Pull {name} again, and update {} if that is a new image", image.target)
            }
            (true, true) => continue,
        };
        if !lines.contains(&line) {
            lines.push(line);
        }
    }

    if let Some(relocation) = order.copy() {
        lines.extend(copy_effects(order, relocation));
    }

    for Task { service: id, goal } in tasks {
        let earlier = order.previous.get(id).filter(|earlier| !earlier.is_disabled());
        lines.push(match (goal, earlier, order.wanted.get(id)) {
            (Goal::Complete, ..) => format!("Run {id} until it completes"),
            (Goal::Release, ..) => {
                format!("Stop {id}, because another service takes its data, port or address")
            }
            (Goal::Stop, _, None) => format!("Stop and delete {id}; its data is kept"),
            (Goal::Stop, ..) => format!("Configure {id}, without running it"),
            (Goal::Run, None, _) => format!("Start {id}, and wait until it is healthy"),
            (Goal::Run, Some(earlier), Some(new)) if !earlier.restarts_for(new) => {
                format!("Reconfigure {id}")
            }
            (Goal::Run, Some(earlier), _) if earlier.replicas() > 1 => {
                format!("Update {id}, one replica at a time")
            }
            (Goal::Run, ..) => format!("Restart {id}, and wait until it is healthy"),
        });
    }
    lines
}

fn copy_effects(order: &Order, relocation: &Relocation) -> Vec<String> {
    let Relocation { node, storage, transfers, containers, .. } = relocation;
    let mut lines = Vec::new();
    for PlainContainer { engine, name, is_running, .. } in containers {
        let what = if *is_running { "Stop" } else { "Disable" };
        lines.push(format!("{what} {engine}'s container {name} on {node} for good"));
    }

    let users = relocation.users(&order.previous, &order.wanted);
    lines.extend(users.iter().map(|user| format!("Stop {} until its data is copied", user.id)));
    if !transfers.is_empty() {
        lines.push(format!(
            "Copy the data on {node} to {}. From then on, backups must read {} on the node that has it",
            storage.id, storage.directory
        ));
    }

    let set_aside = transfers.iter().filter(|transfer| transfer.sets_origin_aside);
    let set_aside = Vec::from_iter(set_aside.map(|transfer| transfer.origin.source()));
    if !set_aside.is_empty() {
        lines.push(format!(
            "Move the original of {} out of the way, so that nothing reads outdated data",
            set_aside.join(", ")
        ));
    }
    lines
}

/// If the application has data: names the services that get another image, and the time that each has for a migration.
pub(super) fn migrations(order: &Order, source: &Source) -> Vec<String> {
    let mut warnings = Vec::new();
    if order.wanted.services.iter().all(|service| service.data_sources().is_empty()) {
        return warnings;
    }

    for service in order.wanted.services.iter().filter(|service| !service.is_job()) {
        let Some(earlier) = order.previous.get(&service.id) else { continue };
        let Some(timeout) = service.parameter(START_TIMEOUT) else { continue };

        let has_new_image = source.has_new_image.get(&service.id);
        let change = if earlier.image() != service.image() || has_new_image == Some(&true) {
            "gets"
        } else if source.refreshed.contains(&service.id) && has_new_image.is_none() {
            "may get"
        } else {
            continue;
        };
        warnings.push(format!(
            "{} {change} another image, and is stopped unless it is healthy within {timeout}; for a longer \
             migration, set x-systole.start_timeout",
            service.id
        ));
    }
    warnings
}

/// Says which services clients can reach only at the address of a node. Replicas are meant for a load balancer.
pub(super) fn without_address(wanted: &Definition, floating: &[IpAddr]) -> Option<String> {
    let is_on_node_address = |port: HostPort| {
        !port.is_loopback() && port.address().is_none_or(|address| !floating.contains(&address))
    };
    let is_affected = |service: &&Service| {
        let mut ports = service.ports().into_iter().filter_map(|port| HostPort::parse(&port));
        let has_clients =
            ports.any(is_on_node_address) || service.setting("network").as_deref() == Some("host");
        let can_move = service.replicas() == 1 && !service.is_job() && service.nodes().len() != 1;
        has_clients && can_move && service.address().is_none()
    };

    let affected = wanted.services.iter().filter(is_affected);
    let ids = Vec::from_iter(affected.map(|service| service.id.as_str()));
    if ids.is_empty() {
        return None;
    }
    Some(format!(
        "clients of {} have no address that follows it to another node; add an x-systole.address",
        ids.join(", ")
    ))
}

pub(super) fn interruptions(
    previous: &Definition,
    wanted: &Definition,
    tasks: &[Task],
) -> Vec<String> {
    let is_interrupted = |task: &&Task| {
        let (Some(old), Some(new)) = (previous.get(&task.service), wanted.get(&task.service))
        else {
            return false;
        };
        task.goal == Goal::Run && !old.is_disabled() && old.replicas() == 1 && old.restarts_for(new)
    };
    let ids = tasks.iter().filter(is_interrupted).map(|task| &task.service);
    ids.map(|id| format!("{id} has one replica, so it is unavailable while that restarts"))
        .collect()
}

/// Names the ports that other hosts could not reach before.
pub(super) fn newly_exposed(previous: &Definition, wanted: &Definition) -> Vec<String> {
    let exposed = |service: &Service| {
        let ports = service.ports().into_iter().filter_map(|port| HostPort::parse(&port));
        let public = ports.filter(|port| !port.is_loopback());
        let mut all: Vec<String> = public.map(|port| format!("port {port}")).collect();
        if service.setting("network").as_deref() == Some("host") {
            all.push("every port that it listens on".to_owned());
        }
        all
    };

    let mut found = Vec::new();
    for service in &wanted.services {
        let before = previous.get(&service.id).map(exposed).unwrap_or_default();
        let mut new = exposed(service);
        new.retain(|port| !before.contains(port));
        if !new.is_empty() {
            found.push(format!(
                "{} becomes reachable from the network on {}",
                service.id,
                new.join(", ")
            ));
        }
    }
    found
}

/// A revision keeps its services apart only from those that other applications had at its time.
pub(super) fn port_conflicts(cib: &Doc, name: &str, wanted: &Definition) -> Vec<String> {
    let mut found = Vec::new();
    for other_name in super::names(cib).iter().filter(|other| *other != name) {
        let others = Definition::of(cib, other_name, &[]);
        for service in &wanted.services {
            let describe = |other: &Service| {
                format!(
                    "{} and {} publish the same port, so they cannot run on one node",
                    service.id, other.id
                )
            };
            found.extend(others.port_conflicts(service).map(describe));
        }
    }
    found
}

/// The paths on the host, and the volumes of the runtime, that hold a service's data, by their targets.
fn data_mounts(service: &Service) -> BTreeMap<String, String> {
    let sources = service.data_sources();
    // The import of an earlier release has not listed them.
    let is_from_import = service.parameter(cib_model::container::APPLICATION).is_none();
    let is_data = |mount: &&Mount| {
        sources.contains(&mount.source) || (is_from_import && !mount.is_read_only())
    };
    let mounts = service.settings().mounts.iter().filter(is_data);
    mounts.map(|mount| (mount.target.clone(), mount.source.clone())).collect()
}

/// Describes the services that would no longer find their data.
pub(super) fn data_left_behind(
    cib: &Doc,
    source: &Source,
    previous: &Definition,
    wanted: &Definition,
) -> Vec<String> {
    let copied = source.relocation.as_ref().map(|one| one.applied_to(previous, wanted));
    let previous = copied.as_ref().unwrap_or(previous);

    let mut history = History::read(cib, &source.name);
    history.remember(previous);
    history.data.retain(|path, _| !crate::workloads::volume::holds(cib, path));
    // This data is about to be copied onto a volume.
    for directory in source.volumes.iter().filter_map(|new| new.directory.as_ref()) {
        history.data.retain(|path, _| !std::path::Path::new(path).starts_with(directory));
    }

    let mut found = Vec::new();
    for service in &wanted.services {
        found.extend(changed_paths(service, previous, wanted));
        found.extend(changed_node(service, &history));
        if let Some(old) = previous.get(&service.id) {
            found.extend(covered_image_volumes(service, old, &history));
            found.extend(left_image_volumes(cib, service));
        }
    }
    found
}

/// A new service may be a removed one with another name.
fn changed_paths(new: &Service, previous: &Definition, wanted: &Definition) -> Vec<String> {
    let is_used =
        |path: &String| wanted.services.iter().any(|service| service.data_sources().contains(path));
    let mut earlier = Vec::new();
    match previous.get(&new.id) {
        Some(old) => earlier.extend(data_mounts(old).into_iter().map(|mount| (old, mount))),
        None => {
            for old in previous.services.iter().filter(|old| wanted.get(&old.id).is_none()) {
                let unused = data_mounts(old).into_iter().filter(|(_, path)| !is_used(path));
                earlier.extend(unused.map(|mount| (old, mount)));
            }
        }
    }

    let mounts = data_mounts(new);
    let describe = |(old, (target, old_path)): (&Service, (String, String))| {
        let path = mounts.get(&target).filter(|path| **path != old_path)?;
        Some(format!(
            "{} has its data for {target} in {old_path}, but {} would use {path}",
            old.id, new.id
        ))
    };
    earlier.into_iter().filter_map(describe).collect()
}

fn covered_image_volumes(new: &Service, old: &Service, history: &History) -> Vec<String> {
    let earlier = data_mounts(old);
    let added = data_mounts(new).into_iter().filter(|(target, _)| !earlier.contains_key(target));
    let describe = |(target, path): (String, String)| {
        let node = image_volumes::node_with(history, &new.id, &target)?;
        Some(format!(
            "{} has its data for {target} in a volume of the runtime on {node}, but would use {path}",
            new.id
        ))
    };
    added.filter_map(describe).collect()
}

fn left_image_volumes(cib: &Doc, service: &Service) -> Option<String> {
    let node = image_volumes::node_of(cib, &service.id)?;
    let nodes = service.nodes();
    let is_excluded = !nodes.is_empty() && !nodes.iter().any(|allowed| allowed == node);
    is_excluded.then(|| {
        format!(
            "{} has the data of its image's volumes on {node}, but would run on {}",
            service.id,
            nodes.join(", ")
        )
    })
}

fn changed_node(service: &Service, history: &History) -> Option<String> {
    let (nodes, sources) = (service.nodes(), service.data_sources());
    let (path, node) = history
        .data
        .iter()
        .find(|(path, node)| sources.contains(*path) && nodes != [node.as_str()])?;

    let elsewhere = if nodes.is_empty() { "other nodes".to_owned() } else { nodes.join(", ") };
    Some(format!("{} has its data in {path} on {node}, but could run on {elsewhere}", service.id))
}
