//! Finds the data that an application has so far, under the cluster or under Compose, and the containers that use it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{bail, ensure};
use application_workload::application::image_volumes;
use application_workload::application::relocation::overlap;
use cib_model::container::bundle_of;
use cib_model::container::copy::{
    MOVED_PREFIX, Origin, PlainContainer, Transfer, image_volume_name,
};
use common_text::command;

use super::locations::runtime_directory;
use crate::host::engines::{Container, Engines};
use crate::model::extension::Home;
use crate::model::project::Project;
use crate::model::service::Service;
use crate::names::plain;
use crate::output::Source;

/// Existing data, and the node that has it.
pub(crate) struct Found {
    pub(crate) origin: Origin,
    pub(crate) node: String,
}

pub(crate) struct Origins<'a> {
    project: &'a Project<'a>,
}

impl<'a> Origins<'a> {
    pub(crate) fn new(project: &'a Project<'a>) -> Origins<'a> {
        Origins { project }
    }

    fn engines(&self) -> &Engines {
        self.project.survey.engines()
    }

    /// One for each engine that was asked in vain.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let failures = self.project.survey.failures().iter();
        failures
            .map(|reason| format!("{reason}, so none of its containers is taken over"))
            .collect()
    }

    fn here(&self, origin: Origin) -> Option<Found> {
        Some(Found { origin, node: self.project.cluster.local_node.clone()? })
    }

    /// The node on which the cluster has run the application with a path or a volume of the runtime.
    fn deployed_node(&self, source: &str) -> anyhow::Result<Option<String>> {
        let Project { history, previous, .. } = self.project;
        let known = history.data.iter().filter(|(path, _)| overlap(path, source));
        let mut nodes = BTreeSet::from_iter(known.map(|(_, node)| node.clone()));

        let user = previous.services.iter().find(|service| service.uses(source));
        if nodes.is_empty()
            && let Some(user) = user
        {
            nodes.extend(self.project.nodes_running(&user.id));
            if nodes.is_empty() {
                nodes.extend(user.nodes());
            }
            ensure!(
                !nodes.is_empty(),
                "it is not known which node has {source}; start {}",
                user.id
            );
        }
        ensure!(nodes.len() <= 1, "{source} has data on {}", Vec::from_iter(nodes).join(" and "));
        Ok(nodes.pop_first())
    }

    fn is_used_now(&self, source: &str) -> bool {
        let mut users = self.project.previous.services.iter().filter(|one| one.uses(source));
        users.any(|user| !user.is_disabled())
    }

    pub(crate) fn of_path(&self, path: &str) -> anyhow::Result<Option<Found>> {
        let origin = Origin::Path(path.to_owned());
        match self.deployed_node(path)? {
            // If it is missing there, the node says so. It must not be replaced by an empty directory.
            Some(node)
                if Some(&node) != self.project.cluster.local_node.as_ref()
                    || self.is_used_now(path) =>
            {
                Ok(Some(Found { origin, node }))
            }
            _ if is_set_aside(Path::new(path)) => bail!(
                "an earlier deployment has moved the data of {path} to the place that this link names; replace the \
                 link with that data, or with the older original, whose place that deployment has printed"
            ),
            _ if Path::new(path).try_exists().is_ok_and(|exists| !exists) => Ok(None),
            _ => Ok(self.here(origin)),
        }
    }

    /// `directory` is where the cluster keeps the volume otherwise, and `name` what Compose calls it.
    pub(crate) fn of_volume(
        &self,
        service: &Service,
        target: &str,
        directory: Option<&str>,
        name: Option<&str>,
    ) -> anyhow::Result<Option<Found>> {
        if let Some(name) = name
            && let Some(node) = self.deployed_node(name)?
        {
            let engine = self.previous_engine();
            return Ok(Some(Found {
                origin: Origin::Volume { engine, name: name.to_owned() },
                node,
            }));
        }

        let of_cluster = directory.map(|path| self.of_path(path)).transpose()?.flatten();
        let mut users = self.project.previous.services.iter().filter(|one| !one.is_disabled());
        let is_inside = |source: &String| directory.is_some_and(|path| overlap(source, path));
        if users.any(|user| user.data_sources().iter().any(is_inside)) {
            return Ok(of_cluster);
        }

        let of_compose = self.mounted_by_compose(service, target, name);
        let of_compose = of_compose.or(name.map(|name| self.named(name)).transpose()?.flatten());
        match (of_cluster, of_compose) {
            (Some(one), Some(other)) => bail!(
                "both {} on {} and the volume {} may have its data; move away the one that is outdated",
                one.origin.source(),
                one.node,
                other.origin.source()
            ),
            (one, other) => Ok(one.or(other)),
        }
    }

    fn previous_engine(&self) -> String {
        let first = self.project.previous.services.first();
        first.map_or(self.project.engine.name().to_owned(), |service| service.runtime())
    }

    fn containers_of<'b>(&'b self, service: &'b Service) -> impl Iterator<Item = &'b Container> {
        let all = self.engines().containers.iter();
        all.filter(|one| plain(&one.project) == self.project.name && one.service == service.name)
    }

    /// The volume that Compose has given to a service. Without a `name`, only an anonymous one counts.
    fn mounted_by_compose(
        &self,
        service: &Service,
        target: &str,
        name: Option<&str>,
    ) -> Option<Found> {
        for container in self.containers_of(service) {
            for mount in container.mounts.iter().filter(|mount| mount.target == target) {
                // A project's name in the cluster cannot begin with a digit.
                if name.map_or(mount.is_anonymous(), |name| mount.source.ends_with(name))
                    && !mount.source.starts_with('/')
                {
                    let engine = container.plain.engine.clone();
                    return self.here(Origin::Volume { engine, name: mount.source.clone() });
                }
            }
        }
        None
    }

    fn named(&self, name: &str) -> anyhow::Result<Option<Found>> {
        let Engines { containers, volumes, failures, .. } = self.engines();
        let mut found = Vec::from_iter(volumes.iter().filter(|volume| volume.name == name));
        if found.len() > 1 {
            found.retain(|volume| {
                let mut own = containers.iter().filter(|one| one.plain.engine == volume.engine);
                own.any(|one| one.mounts.iter().any(|mount| mount.source == name))
            });
            ensure!(found.len() == 1, "both Podman and Docker have a volume {name}; remove one");
        }

        let origin = match found.first() {
            Some(volume) => Origin::Volume { engine: volume.engine.clone(), name: name.to_owned() },
            None => match runtime_directory(name).filter(|_| !failures.is_empty()) {
                Some(directory) => Origin::Path(directory),
                None => return Ok(None),
            },
        };
        Ok(self.here(origin))
    }

    /// Whether a volume of this host has a driver or options, which say where its data is.
    pub(crate) fn has_driver(&self, name: &str) -> bool {
        self.engines().volumes.iter().any(|volume| volume.name == name && !volume.is_local)
    }

    /// The data in the volumes that a service's image declares, by their paths in the container.
    pub(crate) fn of_image(&self, service: &Service) -> Vec<(String, Found)> {
        let mut all = Vec::new();
        for (target, node) in image_volumes::recorded(&self.project.history, &service.id) {
            let engine = self.previous_engine();
            let name = image_volume_name(&format!("{}-{engine}-0", service.id), target);
            let origin = Origin::Volume { engine, name };
            all.push((target.to_owned(), Found { origin, node: node.to_owned() }));
        }

        if all.is_empty() && self.project.previous.services.is_empty() {
            let mounts = self.containers_of(service).take(1).flat_map(|one| &one.mounts);
            for target in mounts.map(|mount| &mount.target) {
                let found = self.mounted_by_compose(service, target, None);
                all.extend(found.map(|found| (target.clone(), found)));
            }
        }
        all
    }

    /// The name of an origin, and the directory that has its data if it is a volume.
    fn places<'b>(&'b self, transfer: &'b Transfer) -> impl Iterator<Item = &'b str> {
        let source = transfer.origin.source();
        let volumes = self.engines().volumes.iter();
        let own = volumes.filter(move |one| one.name == source && !one.directory.is_empty());
        [source].into_iter().chain(own.map(|volume| volume.directory.as_str()))
    }

    /// One warning for each container outside the project that can see some of the data, even if it is stopped.
    pub(crate) fn other_users(&self, transfers: &[Transfer]) -> Vec<String> {
        let mut warnings = Vec::new();
        for container in &self.engines().containers {
            let name = &container.plain.name;
            let is_own = plain(&container.project) == self.project.name
                || self.project.previous.get(bundle_of(name).unwrap_or(name)).is_some();
            if is_own {
                continue;
            }

            let mut moves = Vec::new();
            for transfer in transfers {
                let is_seen =
                    |place| container.mounts.iter().any(|one| overlap(&one.source, place));
                if self.places(transfer).any(is_seen) {
                    moves.push(format!("{} to {}", transfer.origin.source(), transfer.destination));
                }
            }
            if !moves.is_empty() {
                warnings.push(format!(
                    "the container {name} mounts data that moves ({}), and will not see it any more; if it makes \
                     backups, make it a service of {}, so that it follows the data",
                    moves.join(", "),
                    self.project.name
                ));
            }
        }
        warnings
    }

    /// The containers of this host that the application replaces: those of its Compose project, and whichever mounts
    /// its data. A reader would keep the original through its mount, whatever becomes of the name.
    pub(crate) fn containers(&self, transfers: &[Transfer]) -> anyhow::Result<Vec<PlainContainer>> {
        let Project { cluster, previous, name: application, .. } = self.project;
        let mut found = Vec::new();

        for container in &self.engines().containers {
            let PlainContainer { engine, name, is_running, starts_at_boot } = &container.plain;
            let of_data = container.mounts.iter().find(|mount| {
                let mut places = transfers.iter().flat_map(|transfer| self.places(transfer));
                places.any(|place| Path::new(&mount.source).starts_with(place))
            });
            let is_of_project = plain(&container.project) == *application;
            if !(*is_running || *starts_at_boot) || (of_data.is_none() && !is_of_project) {
                continue;
            }

            let resource = bundle_of(name).unwrap_or(name);
            if previous.get(resource).is_some() {
                continue;
            }
            if !is_of_project && let Some(mount) = of_data {
                ensure!(
                    crm_procedures::edit::resource(cluster.cib, resource).is_none(),
                    "the resource {resource} also mounts {}; say in x-systole where that stays",
                    mount.source
                );
            }
            ensure!(
                !container.is_removed_at_exit
                    || !container.mounts.iter().any(|one| one.is_anonymous()),
                "{engine} deletes the anonymous volumes of the container {name} when that stops; save their data, \
                 and run {}",
                command!("{} stop {}", engine, name)
            );
            found.push(container.plain.clone());
        }
        Ok(found)
    }
}

/// Only `--replicated` stops the containers of Compose, so a first deployment without it would run beside them.
pub(crate) fn note_remaining_containers(
    project: &Project<'_>,
    services: &[Service],
    source: &mut Source,
    notes: &mut Vec<String>,
) {
    if project.replicated.is_some() || !project.runs_under_compose() {
        return;
    }

    let uses = services.iter().flat_map(|service| &service.uses);
    let written = Vec::from_iter(uses.filter(|one| one.writes && one.home != Some(Home::Shared)));
    for container in project.survey.engines().running_in(&project.name) {
        let PlainContainer { engine, name, .. } = &container.plain;
        let stop = command!("{} stop {}", engine, name);
        let is_mounted = |source: &str| container.mounts.iter().any(|one| one.source == source);

        match written.iter().find(|one| is_mounted(&one.source)) {
            Some(data) => source
                .second_writers
                .push(format!("Compose's container {name} still uses {} (run {stop})", data.source)),
            None => notes.push(format!(
                "Compose's container {name} keeps running, because only --replicated takes containers over; run {stop}"
            )),
        }
    }
}

pub(super) fn is_set_aside(path: &Path) -> bool {
    let mut links = path.ancestors().filter_map(|ancestor| ancestor.read_link().ok());
    links.any(|target| target.starts_with(MOVED_PREFIX))
}
