//! `--replicated`: gives all data that the file does not place otherwise a path on one storage resource.
//!
//! | data | its path in the application's directory |
//! |---|---|
//! | a volume | `volumes/NAME` |
//! | a path in the directory of the Compose file | `files/PATH` |
//! | another path | `host/PATH` |
//! | a volume that an image declares | `images/…` |
//!
//! These paths are stored in CIBs, and do not depend on the node or directory of a later deployment.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use application_workload::application::Definition;
use application_workload::application::relocation::{Relocation, image_volume_path, overlap};
use cib_model::container::copy::{Storage, Transfer};
use common_text::command;
use resource_agents_agents::container_spec::Volume;
use resource_agents_agents::ensure_self_contained;
use volume_workload::definition::Definition as VolumeDefinition;
use volume_workload::request::New;
use volume_workload::size;

use super::data::{self, Data, Movable, Named};
use super::left_behind::Takeover;
use super::locations::{self, is_system};
use super::origins::{Found, Origins};
use crate::changes::{changed_original, has_changed_since};
use crate::input::{Purpose, Replication};
use crate::model::extension::Home;
use crate::model::mount::{Mount, Origin};
use crate::model::project::Project;
use crate::model::service::{Ending, Service};
use crate::output::Source;

/// The storage that the option names, or that an earlier deployment has chosen. A volume is added to `source`.
pub(crate) fn choose(
    project: &Project<'_>,
    wanted: Option<&Replication>,
    source: &mut Source,
    notes: &mut Vec<String>,
) -> anyhow::Result<Option<Storage>> {
    let name = &project.name;
    let own_volume = format!("{name}_replicated");
    let earlier = project.history.replicated.as_ref().map(|earlier| &earlier.storage);
    let exists = |id: &str| crm_procedures::edit::resource(project.cluster.cib, id).is_some();

    let storage = match (wanted, earlier) {
        (None, None) => return Ok(None),
        (None, Some(earlier)) => {
            ensure!(
                exists(&earlier.id),
                "{name} has its data on {}, which no longer exists; bring that back, for a volume with {}, or name \
                 other storage with --replicated",
                earlier.id,
                command!("systole volume reclaim {}", earlier.id)
            );
            existing(project, &earlier.id)?
        }
        (Some(Replication::Storage(id)), _) => existing(project, id)?,
        (Some(Replication::Bytes(bytes)), _) => {
            // A size also grows a volume that was first given by its name.
            let known = earlier
                .filter(|earlier| VolumeDefinition::of(project.cluster.cib, &earlier.id).is_ok());
            let id = known.map_or(own_volume, |known| known.id.clone());
            with_size(project, id, *bytes, source, notes)?
        }
    };

    if let Some(earlier) =
        earlier.filter(|earlier| earlier.id != storage.id || !exists(&earlier.id))
    {
        ensure!(
            project.previous.services.is_empty(),
            "{name} has its data on {} already; deploy without --replicated",
            earlier.id
        );
        notes.push(format!(
            "the data that {name} has had on {} is not used; what is copied instead may be older",
            earlier.id
        ));
    }

    // The application's other volumes are kept on the node of this one.
    if source.volumes.is_empty() && VolumeDefinition::of(project.cluster.cib, &storage.id).is_ok() {
        source.volumes.push(New { name: storage.id.clone(), ..New::default() });
    }
    Ok(Some(storage))
}

fn on(project: &Project<'_>, id: &str, mount_point: &str) -> Storage {
    // No application's name has a dot, so this is not the directory for volumes with `x-systole.storage`.
    let directory = Path::new(mount_point).join(format!("{}.data", project.name));
    Storage {
        id: id.to_owned(),
        mount_point: mount_point.to_owned(),
        directory: directory.display().to_string(),
    }
}

fn existing(project: &Project<'_>, id: &str) -> anyhow::Result<Storage> {
    let resource = locations::storage(project, id)?;
    let directories = resource.into_iter().flat_map(locations::file_systems);
    let directories = Vec::from_iter(directories.map(|(_, directory)| directory));

    let earlier = project.history.replicated.as_ref().map(|one| one.storage.mount_point.as_str());
    let mount_point = earlier.filter(|earlier| directories.contains(earlier));
    let mount_point = mount_point.or(directories.last().copied()).with_context(|| {
        format!("{id} is no volume or Filesystem of the cluster; give --replicated one, or a size")
    })?;

    let clone = resource.and_then(locations::enclosing_clone).and_then(|clone| clone.attr("id"));
    Ok(on(project, clone.unwrap_or(id), mount_point))
}

fn with_size(
    project: &Project<'_>,
    name: String,
    bytes: u64,
    source: &mut Source,
    notes: &mut Vec<String>,
) -> anyhow::Result<Storage> {
    let storage = match VolumeDefinition::of(project.cluster.cib, &name) {
        Ok(volume) => {
            if volume.bytes > bytes {
                let size = size::show(volume.bytes);
                notes.push(format!("the volume {name} keeps its {size}: it cannot shrink"));
            }
            existing(project, &name)?
        }
        Err(_) => {
            ensure!(
                project.cluster.cib.root().find_id(&name).is_none(),
                "{name} exists, but is not a volume; rename it, or give --replicated a storage resource"
            );
            on(project, &name, &format!("/srv/{name}"))
        }
    };

    let directory = Some(storage.mount_point.clone());
    source.volumes.push(New { name, bytes: Some(bytes), directory, ..New::default() });
    Ok(storage)
}

/// A socket, pipe or device leads to a program or the hardware of its host, wherever it is.
pub(crate) fn is_special(mount: &Mount) -> bool {
    let Origin::Path { path, .. } = &mount.origin else { return false };
    let is_special = match Path::new(path).metadata() {
        Ok(metadata) => !metadata.is_dir() && !metadata.is_file(),
        Err(_) => path.ends_with(".sock") || path.ends_with(".socket"),
    };
    is_special && mount.extension.home.is_none()
}

pub(crate) struct Relocator<'a> {
    project: &'a Project<'a>,
    origins: Origins<'a>,
    /// The mounted paths that move with everything in them, and those that the file places.
    roots: Vec<String>,
    placed: Vec<String>,
    /// See [`Replicated::paths`](application_workload::application::history::Replicated::paths).
    in_use: BTreeMap<String, i64>,
    /// The mounted paths that have a copy, each with the path of that in the storage's directory.
    originals: BTreeMap<String, String>,
    /// The targets of each service's image volumes.
    image_volumes: BTreeMap<String, Vec<String>>,
    result: Relocation,
    changes: Vec<String>,
    notes: Vec<String>,
}

impl<'a> Relocator<'a> {
    pub(crate) fn new(
        project: &'a Project<'a>,
        storage: &Storage,
        services: &[Service],
    ) -> Relocator<'a> {
        let (mut roots, mut placed) = (Vec::new(), Vec::new());
        for mount in services.iter().flat_map(|service| &service.mounts) {
            let Origin::Path { path, is_relative } = &mount.origin else { continue };
            if mount.extension.home.is_some() {
                placed.push(path.clone());
            } else if *is_relative
                || project.is_beside_file(path)
                || !(mount.is_read_only() || locations::is_of_host(path, mount) || is_system(path))
            {
                roots.push(path.clone());
            }
        }

        let exists = project.cluster.cib.root().find_id(&storage.id).is_some();
        let earlier = project.history.replicated.as_ref();
        let earlier = earlier.filter(|earlier| exists && earlier.storage.id == storage.id);
        let origins = Origins::new(project);
        let in_use = match earlier {
            Some(earlier) if !project.runs_under_compose() => earlier.paths.clone(),
            _ => BTreeMap::new(),
        };

        Relocator {
            project,
            origins,
            originals: BTreeMap::new(),
            roots,
            placed,
            in_use,
            image_volumes: BTreeMap::new(),
            result: Relocation { storage: storage.clone(), ..Relocation::default() },
            changes: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Gives a mount's data its path on the storage, unless it has to stay where it is.
    pub(crate) fn adopt(
        &mut self,
        service: &Service,
        mount: &Mount,
        data: &mut Data,
    ) -> anyhow::Result<()> {
        let (path, seed) = match (&data.movable, &data.volume) {
            _ if data.home.is_some() => return Ok(()),
            (Movable::Path, Volume::Host { seed, .. }) => {
                let is_device = matches!(mount.origin, Origin::Volume { .. });
                (self.of_path(&data.source, is_device)?, seed.clone())
            }
            (Movable::Volume(named), _) => {
                (self.of_volume(service, mount, named)?, named.seed.clone())
            }
            _ => return Ok(()),
        };
        let Some(path) = path else { return Ok(()) };

        let path = self.absolute(&path);
        // Such a service usually passes the path on to the engine, as Dockge does.
        if data.source == mount.target && service.mounts_engine_socket {
            self.notes.push(format!(
                "line {}: {} moves to {path}, so containers that {} starts do not find it under its old path; if \
                 they must, give the mount x-systole.replicated: SIZE, which keeps the path",
                mount.line, data.source, service.name
            ));
        }
        *data = data::host_data(path, seed, Some(Home::Storage(self.result.storage.id.clone())));
        Ok(())
    }

    fn absolute(&self, path: &str) -> String {
        format!("{}/{path}", self.result.storage.directory)
    }

    /// Another application would go on with the original.
    fn is_used_by_others(&self, source: &str) -> bool {
        locations::node_of_other_application(self.project.cluster.cib, &self.project.name, source)
            .is_some()
    }

    /// `is_device` if a volume binds the path, which is then not among the roots.
    fn of_path(&mut self, path: &str, is_device: bool) -> anyhow::Result<Option<String>> {
        let enclosing = self.roots.iter().filter(|root| Path::new(path).starts_with(root));
        let outermost = enclosing.min_by_key(|root| root.len()).cloned();
        let is_own_root = is_device && !is_system(path);
        let Some(root) = outermost.or(is_own_root.then(|| path.to_owned())) else {
            return Ok(None);
        };

        let own = on_storage(self.project, &root);
        let stays = self.placed.iter().any(|placed| overlap(placed, &root))
            || locations::detected_home(self.project, path).is_some()
            || self.is_used_by_others(&root);
        match self.used_since(&own) {
            Some(since_s) => {
                self.notes.extend(changed_original(&root, &self.absolute(&own), since_s));
            }
            None if stays => return Ok(None),
            None => {
                ensure!(
                    !Path::new(&self.result.storage.mount_point).starts_with(&root),
                    "{root} contains the storage {}; say in x-systole where it stays",
                    self.result.storage.id
                );
                self.ensure_no_part_in_use(&root, &own)?;
                let mut found = self.origins.of_path(&root)?;
                if self.is_new_and_empty(&root) {
                    found = None;
                }
                self.fill(&own, &root, found)?;
                self.note_inner_mount(&own, path[root.len()..].trim_matches('/'));
            }
        }
        self.originals.insert(root.clone(), own.clone());
        Ok(Some(own + &path[root.len()..]))
    }

    /// Whether an update adds a directory that is just as the agent would create it. No copy is needed then, so the
    /// storage may be on any node.
    fn is_new_and_empty(&self, path: &str) -> bool {
        let is_mounted = |service: &application_workload::application::Service| {
            service.mounts().iter().any(|[source, ..]| overlap(source, path))
        };
        let Project { previous, history, .. } = self.project;
        let is_new = !self.in_use.is_empty()
            && !previous.services.iter().any(is_mounted)
            && !history.data.keys().any(|known| overlap(known, path));

        let directory = Path::new(path);
        is_new
            && directory
                .metadata()
                .is_ok_and(|found| found.uid() == 0 && found.mode() & 0o777 == 0o755)
            && directory.read_dir().is_ok_and(|mut entries| entries.next().is_none())
    }

    /// The original of such a part is outdated, and the storage lacks the rest.
    fn ensure_no_part_in_use(&self, root: &str, own: &str) -> anyhow::Result<()> {
        if let Some(part) = self.in_use.keys().find(|used| Path::new(used).starts_with(own)) {
            bail!(
                "a part of {root} has moved to {}, and the rest has not; keep the mount of that part, and mount the \
                 other parts separately",
                self.absolute(part)
            );
        }
        Ok(())
    }

    fn note_inner_mount(&mut self, own: &str, inner: &str) {
        let destination = self.absolute(own);
        let transfer = self.result.transfers.iter_mut().find(|one| one.destination == destination);
        if let Some(transfer) = transfer
            && !inner.is_empty()
        {
            transfer.inner_mounts.push(inner.to_owned());
        }
    }

    fn of_volume(
        &mut self,
        service: &Service,
        mount: &Mount,
        named: &Named,
    ) -> anyhow::Result<Option<String>> {
        let Named { key, directory, runtime_name, subpath, .. } = named;
        let own = format!("volumes/{key}");
        if self.used_since(&own).is_some() {
            return Ok(Some(own + subpath));
        }

        let name = runtime_name.as_deref();
        if name.is_some_and(|name| self.is_used_by_others(name) || self.origins.has_driver(name)) {
            return Ok(None);
        }
        let found = self.origins.of_volume(service, &mount.target, directory.as_deref(), name)?;
        if found.is_none() && directory.is_none() && !self.result.paths.contains(&own) {
            bail!(
                "the external volume {} does not exist on this node; deploy on the node that has it, or create it",
                name.unwrap_or(key)
            );
        }
        self.fill(&own, &format!("the volume {key}"), found)?;
        Ok(Some(own + subpath))
    }

    /// Since when a path on the storage has the current data.
    fn used_since(&self, path: &str) -> Option<i64> {
        let mut enclosing = self.in_use.iter().filter(|(own, _)| Path::new(path).starts_with(own));
        enclosing.next().map(|(_, since_s)| *since_s)
    }

    /// Orders the copy for a new path on the storage.
    fn fill(&mut self, path: &str, label: &str, found: Option<Found>) -> anyhow::Result<()> {
        let destination = self.absolute(path);
        let is_new = self.result.paths.insert(path.to_owned());
        let Some(Found { origin, node }) = found else {
            if is_new {
                self.changes.push(format!("begin {label} without data, in {destination}"));
            }
            return Ok(());
        };
        if self.result.transfers.iter().any(|known| known.destination == destination) {
            return Ok(());
        }

        if let Some(first) = self.result.transfers.first().filter(|_| self.result.node != node) {
            bail!(
                "{} is on {node}, but {} on {}, and one deployment copies from one node; name the node of one in \
                 x-systole.node, deploy, and then do so again without that setting",
                origin.source(),
                first.origin.source(),
                self.result.node
            );
        }
        // An earlier user of the same volume may have had no container.
        self.changes
            .retain(|line| *line != format!("begin {label} without data, in {destination}"));
        self.changes.push(format!("copy {} on {node} to {destination}", origin.source()));
        self.result.node = node;
        self.result.transfers.push(Transfer {
            origin,
            destination,
            inner_mounts: Vec::new(),
            sets_origin_aside: true,
        });
        Ok(())
    }

    /// Call once all mounts are placed. Whether an image declares volumes is known only after its pull, so each
    /// service that can is tied to the storage. Compose runs them all on one host anyway.
    pub(crate) fn gather(&mut self, services: &mut [Service]) -> anyhow::Result<()> {
        let id = self.result.storage.id.clone();
        let is_on_storage = |service: &Service| {
            service.uses.iter().any(|one| one.home == Some(Home::Storage(id.clone())))
        };
        let is_bound_elsewhere = |service: &Service| {
            service.is_pinned || (!service.storage.is_empty() && !is_on_storage(service))
        };
        // The others may have to follow such a service instead.
        let is_all_here = !services.iter().any(is_bound_elsewhere);

        for service in services {
            let is_free =
                service.extension.nodes.is_empty() && service.placement.conditions.is_empty();
            let is_candidate = service.is_single() && service.ending != Ending::Job;
            if !is_candidate || !(is_on_storage(service) || (is_all_here && is_free)) {
                continue;
            }
            locations::use_storage(self.project, service, &self.result.storage.directory, &id)?;
            self.adopt_image_volumes(service)
                .with_context(|| format!("line {}: the service {}", service.line, service.name))?;
        }
        Ok(())
    }

    fn adopt_image_volumes(&mut self, service: &Service) -> anyhow::Result<()> {
        let storage = self.result.storage.clone();
        let earlier = self.project.previous.get(&service.id);
        let known = earlier.map(|earlier| earlier.image_volumes_on(&storage)).unwrap_or_default();
        let mut targets = Vec::from_iter(known.into_iter().map(str::to_owned));

        let of_options = cib_model::container::RunOptions::parse(&service.options).mounts;
        let is_mounted = |target: &String| {
            service.binds.iter().chain(&of_options).any(|mount| mount.target == *target)
                || service.payload.mounts.contains_key(target)
        };
        for (target, found) in self.origins.of_image(service) {
            if targets.contains(&target) || is_mounted(&target) {
                continue;
            }
            let path = image_volume_path(&storage, &service.id, &target);
            let path = &path[storage.directory.len() + 1..];
            if self.used_since(path).is_none() {
                self.fill(path, &target, Some(found))?;
            }
            targets.push(target);
        }

        targets.retain(|target| !is_mounted(target));
        self.image_volumes.insert(service.id.clone(), targets);
        Ok(())
    }

    /// Adds the image volumes to the definition, and the order for the deployment to `source`.
    pub(crate) fn finish(
        mut self,
        services: &[Service],
        definition: &mut Definition,
        source: &mut Source,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let Project { name, cluster, previous, purpose, .. } = self.project;
        let local_node = &cluster.local_node;
        let relocation = &mut self.result;
        for service in &mut definition.services {
            for target in self.image_volumes.get(&service.id).into_iter().flatten() {
                *service = service.with_image_volume(&relocation.storage, target);
            }
        }

        ensure!(
            *purpose == Purpose::Deploy || relocation.paths.is_empty(),
            "{name} keeps its data on {}, and the file adds to that; use 'systole app deploy'",
            relocation.storage.id
        );
        if relocation.transfers.is_empty() {
            relocation.node = local_node.clone().unwrap_or_default();
        }
        // Another node checks that before it copies.
        if local_node.as_ref() == Some(&relocation.node) {
            ensure_self_contained(&relocation.transfers).map_err(anyhow::Error::msg)?;
        }

        let may_have_containers = previous.services.is_empty() || !relocation.transfers.is_empty();
        if may_have_containers && local_node.as_ref() == Some(&relocation.node) {
            relocation.containers = self.origins.containers(&relocation.transfers)?;
            notes.extend(self.origins.other_users(&relocation.transfers));

            let is_first = previous.services.is_empty() && self.in_use.is_empty();
            let takeover =
                Takeover { project: self.project, services, definition, relocation, is_first };
            source.left_behind.extend(takeover.losses(notes));
        }

        for transfer in &mut relocation.transfers {
            let origin = transfer.origin.source();
            if is_still_needed(self.project, definition, origin) {
                notes.push(format!(
                    "{origin} also has files of the project or the host, so it stays in place with outdated data; \
                     make sure that no backup reads it, and that Compose is not started on it"
                ));
                transfer.sets_origin_aside = false;
            }
        }
        source.files.originals = self.originals;

        if let Some(new) = source.volumes.iter_mut().find(|new| new.name == relocation.storage.id) {
            new.first = (!relocation.transfers.is_empty()).then(|| relocation.node.clone());
        }
        source.changes.append(&mut self.changes);
        notes.append(&mut self.notes);
        notes.extend(self.origins.warnings());
        source.relocation = Some(self.result);
        Ok(())
    }
}

/// The path that a path of the host has in the application's directory on the storage.
fn on_storage(project: &Project<'_>, path: &str) -> String {
    let own = match Path::new(path).strip_prefix(&project.directory) {
        Ok(relative) if project.is_beside_file(path) => Path::new("files").join(relative),
        _ => Path::new("host").join(path.trim_start_matches('/')),
    };
    own.display().to_string().trim_end_matches('/').to_owned()
}

/// Whether a path that is mounted read-only has its data elsewhere, so that storing its files would serve old ones.
/// `written` are the paths that the services write to.
pub(crate) fn is_superseded(project: &Project<'_>, path: &str, written: &[String]) -> bool {
    if project.replicated.is_none() {
        return false;
    }

    let real = |path: &str| Some(Path::new(path).canonicalize().ok()?.display().to_string());
    if let Some(own) = real(path)
        && written.iter().filter_map(|other| real(other)).any(|other| overlap(&own, &other))
    {
        return true;
    }

    let own = on_storage(project, path);
    let mut copies = project.history.replicated.iter().flat_map(|earlier| &earlier.paths);
    let Some((_, since_s)) = copies.find(|(copy, _)| overlap(copy, &own)) else { return false };

    // A file of settings that has been edited since is meant to replace its copy.
    let original = Path::new(path);
    !(original.is_file() && has_changed_since(original, *since_s))
}

/// Whether renaming an origin would take away something other than the application's data.
fn is_still_needed(project: &Project<'_>, definition: &Definition, origin: &str) -> bool {
    const OF_MANY: [&str; 8] =
        ["/home", "/media", "/mnt", "/opt", "/root", "/srv", "/var", "/var/lib"];

    let origin = Path::new(origin);
    if OF_MANY.iter().any(|path| origin == Path::new(path))
        || origin.parent() == Some(Path::new("/home"))
    {
        return true;
    }

    let mut needed = project.variables.inputs();
    needed.insert(project.directory.clone());
    let mounts = definition.services.iter().flat_map(|service| service.mounts());
    needed.extend(mounts.map(|[source, ..]| source.into()));

    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    origin.is_absolute()
        && needed
            .iter()
            .any(|path| path.starts_with(origin) || real(path).starts_with(real(origin)))
}
