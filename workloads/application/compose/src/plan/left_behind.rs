//! Compares a takeover with what Compose really runs.
//!
//! The file alone does not say where the data is: Compose may have had another project name, env file, override or
//! profile. A database would then be replaced by an empty one, which is perfectly healthy.

use std::path::{Path, PathBuf};

use application_workload::application::Definition;
use application_workload::application::relocation::Relocation;
use cib_model::container::bundle_of;

use super::images::is_same_name;
use super::locations::{belongs_to_host, is_system};
use super::origins::is_set_aside;
use crate::host::engines::{Container, Engines, Mounted, Volume};
use crate::model::project::Project;
use crate::model::service::Service;
use crate::names::plain;

pub(super) struct Takeover<'a> {
    pub(super) project: &'a Project<'a>,
    pub(super) services: &'a [Service],
    pub(super) definition: &'a Definition,
    pub(super) relocation: &'a Relocation,
    /// The cluster has no newer data, so that of Compose counts even if nothing runs on it.
    pub(super) is_first: bool,
}

impl Takeover<'_> {
    /// The reasons to refuse the takeover. Mere doubts are added to `notes`.
    pub(super) fn losses(&self, notes: &mut Vec<String>) -> Vec<String> {
        let mut losses = Vec::new();
        for container in self.engines().containers.iter().filter(|one| self.is_replaced(one)) {
            let remedy = self.remedy(container);
            let name = &container.plain.name;

            let lost = container.mounts.iter().filter(|mount| self.is_lost(container, mount));
            let lost = Vec::from_iter(lost.map(|mount| mount.source.as_str())).join(" and ");
            let changed = self.changed_variables(container).join(", ");
            let change = format!("the container {name} has another value of {changed}");

            match (lost.is_empty(), changed.is_empty(), remedy) {
                (false, _, remedy) => losses.push(format!(
                    "the container {name} has data in {lost}, which no service would get; {}",
                    remedy
                        .as_deref()
                        .unwrap_or("set the variables that Compose had, or mount that data")
                )),
                (true, false, Some(remedy)) => losses.push(format!("{change}; {remedy}")),
                (true, false, None) => notes.push(format!("{change} than its service gets")),
                (true, true, Some(remedy)) => {
                    let doubt = format!("the container {name} may differ from this file; {remedy}");
                    if self.has_forgotten_input(container) {
                        losses.push(doubt);
                    } else {
                        notes.push(doubt);
                    }
                }
                (true, true, None) => {}
            }
            losses.extend(self.engines().loss_in_layer(container));
        }

        if self.is_first {
            self.examine_unmounted_volumes(&mut losses, notes);
        }
        losses
    }

    fn engines(&self) -> &Engines {
        self.project.survey.engines()
    }

    fn service_of(&self, container: &Container) -> Option<&Service> {
        self.services.iter().find(|service| service.name == container.service)
    }

    fn is_own(&self, compose_name: &str) -> bool {
        plain(compose_name) == self.project.name
    }

    /// Whether a container belongs to this project, under whichever name. One that only makes backups does not.
    fn is_replaced(&self, container: &Container) -> bool {
        let is_current = self.is_first || container.plain.is_running;
        let is_of_compose =
            !container.project.is_empty() && bundle_of(&container.plain.name).is_none();
        if !is_current || !is_of_compose {
            return false;
        }
        let is_stopped = self.relocation.containers.contains(&container.plain);
        let service = self.service_of(container);
        if self.is_own(&container.project) {
            return is_stopped || (self.is_first && service.is_some());
        }

        let Some(service) = service else { return false };
        let is_from_here = real(&container.made_from.directory) == real(&self.project.directory);
        if is_stopped {
            return is_from_here || is_same_name(&container.image_name, &service.image);
        }

        // One directory can serve several projects, such as a test and the real one.
        let has_own = self.engines().containers.iter().any(|one| self.is_own(&one.project));
        is_from_here && self.is_first && !has_own && !self.project.is_named
    }

    /// Whether Compose has read more than this deployment, which may have set the image or the place of the data. The
    /// output of `compose config` replaces all files, so then only another image counts.
    fn has_forgotten_input(&self, container: &Container) -> bool {
        let files = &container.made_from.files;
        let is_resolved = !files.is_empty() && files.iter().all(|file| self.is_unread(file));
        let has_same_image = self
            .service_of(container)
            .is_some_and(|service| is_same_name(&container.image_name, &service.image));

        !(self.missing_settings(container).is_empty() || (is_resolved && has_same_image))
    }

    fn is_unread(&self, path: &Path) -> bool {
        let inputs = self.project.variables.inputs();
        path.is_file() && inputs.iter().all(|input| real(input) != real(path))
    }

    /// How to deploy what Compose has made a container from; `None` if no difference is known.
    fn remedy(&self, container: &Container) -> Option<String> {
        let mut settings = self.missing_settings(container);
        if !self.is_own(&container.project) {
            settings.insert(0, format!("--project {}", container.project));
        }

        (!settings.is_empty())
            .then(|| format!("to deploy what Compose has started, use {}", settings.join(" and ")))
    }

    /// The files and profiles that Compose had for a container, and this deployment lacks.
    fn missing_settings(&self, container: &Container) -> Vec<String> {
        let is_unread = |path: &PathBuf| self.is_unread(path);
        let listed = |paths: &[PathBuf], separator: &str| {
            Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(separator)
        };

        let made_from = &container.made_from;
        let mut settings = Vec::new();
        if made_from.files.iter().any(is_unread) {
            settings.push(format!("-f {}", listed(&made_from.files, " -f ")));
        }
        if made_from.env_files.iter().any(is_unread) {
            settings.push(format!("COMPOSE_ENV_FILES={}", listed(&made_from.env_files, ",")));
        }
        let is_in_file = self.project.declared("services", &container.service).is_some();
        if is_in_file && self.service_of(container).is_none() {
            settings.push(format!("a profile of {} in COMPOSE_PROFILES", container.service));
        }
        settings
    }

    fn changed_variables(&self, container: &Container) -> Vec<&str> {
        let wanted =
            self.service_of(container).into_iter().flat_map(|one| &one.payload.environment);
        let changed = wanted.filter(|(name, value)| container.environment.contradicts(name, value));
        changed.map(|(name, _)| name.as_str()).collect()
    }

    fn is_lost(&self, container: &Container, mount: &Mounted) -> bool {
        // Such a volume of a task that has ended only has what its image has put there.
        if mount.is_read_only || (mount.is_anonymous() && !container.plain.is_running) {
            return false;
        }

        let source = &mount.source;
        if source.starts_with('/') {
            let service = self.service_of(container);
            let is_stored =
                service.is_some_and(|one| one.payload.mounts.contains_key(&mount.target));
            let is_data = !is_stored && !belongs_to_host(source, false) && !is_system(source);
            return is_data && self.is_path_lost(source);
        }

        let mut volumes = self.engines().volumes.iter();
        match volumes.find(|one| one.name == *source && one.engine == container.plain.engine) {
            Some(volume) => self.is_volume_lost(volume),
            None => !self.is_kept(source),
        }
    }

    fn is_volume_lost(&self, volume: &Volume) -> bool {
        if self.is_kept(&volume.name) {
            return false;
        }
        match &volume.device {
            Some(device) => self.is_path_lost(device),
            // A driver has the data elsewhere, and the cluster makes its own volume with the same options.
            None => volume.is_local && self.is_path_lost(&volume.directory),
        }
    }

    fn is_path_lost(&self, path: &str) -> bool {
        let place = Path::new(path);
        let is_empty = place.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        let is_special = place.metadata().is_ok_and(|found| !found.is_dir() && !found.is_file());
        !(is_empty || is_special || is_set_aside(place) || self.is_kept(path))
    }

    /// Whether a path or a volume is copied, or stays mounted.
    fn is_kept(&self, source: &str) -> bool {
        let source = real(Path::new(source));
        let mut origins =
            self.relocation.transfers.iter().map(|one| Path::new(one.origin.source()));
        let is_copied = origins.any(|origin| source.starts_with(real(origin)));

        // The mount of a parent does not count: a backup sees the data, but does not run on it.
        let services = self.definition.services.iter();
        let mut mounts = services.flat_map(|one| [one.mounts(), one.runtime_mounts()].concat());
        is_copied || mounts.any(|[mounted, ..]| real(Path::new(&mounted)) == source)
    }

    /// After `compose down`, only the labels of a volume say what it was for.
    fn examine_unmounted_volumes(&self, losses: &mut Vec<String>, notes: &mut Vec<String>) {
        let Engines { containers, volumes, .. } = self.engines();
        for volume in volumes {
            let Volume { name, project, key, .. } = volume;
            let is_mounted =
                containers.iter().flat_map(|one| &one.mounts).any(|one| one.source == *name);
            let destination = format!("{}/volumes/{key}", self.relocation.storage.directory);
            let begins_empty = self.relocation.paths.contains(&format!("volumes/{key}"))
                && self.relocation.transfers.iter().all(|one| one.destination != destination);
            if is_mounted || !begins_empty || !self.is_volume_lost(volume) {
                continue;
            }

            let finding =
                format!("the volume {key} would begin empty, although Compose has left {name}");
            if self.is_own(project) {
                losses.push(format!("{finding}; give it that name in the file"));
            } else {
                notes.push(format!("{finding}; if that is its data, use --project {project}"));
            }
        }
    }
}

/// The name of a volume is not a path in the working directory.
fn real(path: &Path) -> PathBuf {
    match path.canonicalize() {
        Ok(resolved) if path.is_absolute() => resolved,
        _ => path.to_owned(),
    }
}
