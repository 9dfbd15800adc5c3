//! Reads a Compose file: each service becomes a bundle; see [`application_workload::application`].
//!
//! Compose runs all services on one host. Here they can run on several, so the reader also decides which must stay
//! with their data (`storage`), which must stay together (`together`) to find each other (`names`) or to share files
//! (`sharing`), and which must stay apart (`ports`).
//!
//! Source: the Compose Specification.

mod bundle;
mod engines;
mod env_file;
mod environment;
mod extends;
mod extension;
mod files;
mod health;
mod logins;
mod mounts;
mod names;
mod networks;
mod on_demand;
mod options;
mod origins;
mod others;
mod payload;
mod pitfalls;
mod placement;
mod ports;
mod relocation;
mod replicated;
mod resources;
mod service;
mod sharing;
mod sources;
mod storage;
mod together;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use admin_ops::shared::edit::xml_id;
use admin_ops::workloads::application::Source;
use anyhow::{Context, bail, ensure};
use application_workload::application::history::History;
use application_workload::application::{self, Definition};
use cib_model::container::APPLICATION;
use cib_model::container::copy::Storage;
use cib_xml::Doc;
use common_text::command;
use service::Service;
pub use sources::compose_files;
use variables::{Values, Variables};

pub use self::engines::Engines;
pub use self::on_demand::OneOff;
use self::relocation::Relocator;
pub use self::relocation::Replication;
use super::file;
use super::state::{ImportState, REPLICAS_MAX};
use super::yaml::{self, YamlNode};

/// Maximum length of a project or service name, which is repeated in many ids.
const NAME_MAX: usize = 128;
/// Maximum length of both together, which is part of file names.
const ID_MAX: usize = 200;

/// Options for a Compose file.
#[derive(Default)]
pub struct Options {
    pub purpose: Purpose,
    /// By default, the one that the application or its Compose project has, or else the one that is installed.
    pub engine: Option<Engine>,
    /// The directory for named volumes; by default, the one that the application has, or else `/srv`.
    pub volumes: Option<PathBuf>,
    /// The prefix of all names; by default, as chosen by Compose.
    pub project: Option<String>,
    /// The files that override the first one, in order; by default, the override file of one with a usual name.
    pub overrides: Option<Vec<PathBuf>>,
    pub one_off: Option<OneOff>,
    /// Where the data goes that the file does not place; by default, where an earlier deployment has put it.
    pub replicated: Option<Replication>,
    /// Finds the containers and volumes that Compose has left on this host.
    pub survey: Option<fn() -> Engines>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A service that cannot run in a cluster is skipped.
    #[default]
    Import,
    /// Such a service is an error: the application would be incomplete.
    Deploy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Podman,
    Docker,
}

impl Engine {
    fn name(self) -> &'static str {
        match self {
            Engine::Podman => "podman",
            Engine::Docker => "docker",
        }
    }
}

/// Settings shared by all services.
struct Project<'a> {
    name: String,
    purpose: Purpose,
    root: &'a YamlNode,
    /// Directory of the Compose file; the base for relative paths.
    directory: PathBuf,
    /// Directory for named volumes, if the user has given one.
    volumes: Option<PathBuf>,
    variables: Variables,
    engine: Engine,
    cib: &'a Doc,
    /// The node on which the file is read; `None` without a cluster.
    local_node: Option<String>,
    nodes: Vec<String>,
    /// The application as the cluster has it.
    previous: Definition,
    history: History,
    /// The services of the other applications.
    others: Vec<Service>,
    /// The storage for the data that the file does not place.
    replicated: Option<Storage>,
}

impl Project<'_> {
    fn id(&self, service: &str) -> String {
        xml_id(&format!("{}-{service}", self.name))
    }

    /// Whether a path is in the directory of the Compose file. `docker compose config` makes such paths absolute.
    fn is_beside_file(&self, path: &str) -> bool {
        self.directory.parent().is_some() && Path::new(path).starts_with(&self.directory)
    }

    /// The top-level definition of a network, volume, secret or config.
    fn declared(&self, kind: &str, name: &str) -> Option<&YamlNode> {
        self.root.get(kind)?.get(name)
    }
}

/// An error that aborts the import. Other errors only skip the affected service.
#[derive(Debug)]
struct Fatal(anyhow::Error);

impl std::fmt::Display for Fatal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl std::error::Error for Fatal {}

/// Sanitizes a name for use in resource, network and directory names.
fn plain(name: &str) -> String {
    let name = name.to_lowercase();
    let kept = name.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c));
    let kept: String = kept.collect();
    kept.trim_start_matches(|c: char| !c.is_ascii_alphabetic()).to_owned()
}

pub(super) fn read(
    found: &mut ImportState,
    text: &str,
    file: &Path,
    options: &Options,
) -> anyhow::Result<()> {
    let directory = match file.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(parent) => std::path::absolute(parent)?,
        None => std::env::current_dir()?,
    };
    let variables = variables_of(&directory, &mut found.notes)?;
    let overrides = match &options.overrides {
        Some(named) => named.clone(),
        None => {
            if variables.get("COMPOSE_FILE").is_some_and(|files| files.contains(':')) {
                found
                    .notes
                    .push("COMPOSE_FILE is ignored, because the command names a file".to_owned());
            }
            Vec::from_iter(sources::usual_override(file))
        }
    };
    // Such a file often has the settings for development.
    if let Some(other) = sources::usual_override(file).filter(|other| overrides == [other.clone()])
    {
        found.notes.push(format!(
            "{} overrides this file; to deploy without it, use {}",
            other.display(),
            command!("systole app deploy -f {}", file.display())
        ));
    }
    read_with(found, text, &overrides, directory, variables, options)
}

/// Environment variables, with `.env` as fallback.
fn variables_of(directory: &Path, notes: &mut Vec<String>) -> anyhow::Result<Variables> {
    let outer = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut variables = Variables::new(outer.collect());
    let mut own = Values::new();

    let path = directory.join(".env");
    // Python's virtual environments are directories that often have this name.
    if !path.is_dir() && !path.try_exists().is_ok_and(|exists| !exists) {
        env_file::parse(&path.to_string_lossy(), &file::read(&path)?, &variables, &mut own, notes)?;
    }
    own.append(&mut variables.known);
    variables.known = own;
    Ok(variables)
}

fn project_name(
    files: &[YamlNode],
    directory: &Path,
    variables: &Variables,
    options: &Options,
    notes: &mut Vec<String>,
) -> anyhow::Result<String> {
    let written = files.iter().rev().find_map(|root| root.get("name"));
    let written = written.and_then(|part| Some((&part.line, part.text()?)));
    let written = written.map(|(line, text)| {
        variables.interpolate(&format!("line {line}"), text, &Values::new(), notes)
    });
    let candidates = [
        options.project.clone(),
        variables.get("COMPOSE_PROJECT_NAME").map(str::to_owned),
        written.transpose()?,
        directory.file_name().map(|name| name.to_string_lossy().into_owned()),
    ];
    let name =
        plain(&candidates.into_iter().flatten().find(|name| !name.is_empty()).unwrap_or_default());
    ensure!(!name.is_empty(), "the project has no name; specify one with --project");
    ensure!(name.len() <= NAME_MAX, "the project name has more than {NAME_MAX} characters");
    Ok(name)
}

fn read_with(
    found: &mut ImportState,
    text: &str,
    overrides: &[PathBuf],
    directory: PathBuf,
    mut variables: Variables,
    options: &Options,
) -> anyhow::Result<()> {
    let notes = &mut found.notes;
    let mut files = vec![yaml::read(text, notes)?];
    for path in overrides {
        files.push(sources::parse(path, &variables, notes)?);
    }
    let name = project_name(&files, &directory, &variables, options, notes)?;
    variables.known.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    let root = sources::combine(files, &directory, &variables, notes)?;

    let cib = found.doc.clone();
    let listed = root.get("services").filter(|all| !all.entries().is_empty());
    let listed = listed.context("the file defines no services")?;
    let ids: Vec<String> =
        listed.entries().iter().map(|(service, _)| xml_id(&format!("{name}-{service}"))).collect();
    let previous = Definition::of(&cib, &name, &ids);
    let mut history = History::read(&cib, &name);
    history.remember(&previous);

    let nodes = found.info.iter().flat_map(|info| &info.nodes).map(|(_, node, _)| node.clone());
    let mut project = Project {
        purpose: options.purpose,
        root: &root,
        directory,
        volumes: options
            .volumes
            .as_ref()
            .map(|base| std::path::absolute(base.join(&name)))
            .transpose()?,
        variables,
        engine: engine(options, &previous, &name),
        cib: &cib,
        local_node: found
            .info
            .as_ref()
            .map(|info| info.name.clone())
            .filter(|node| !node.is_empty()),
        nodes: nodes.collect(),
        history,
        others: others::read(&cib, &name, &ids),
        replicated: None,
        previous,
        name,
    };

    let mut source = Source { name: project.name.clone(), ..Source::default() };
    project.replicated =
        relocation::choose(&project, options.replicated.as_ref(), &mut source, notes)?;
    let mut services = services(&project, listed, notes)?;
    on_demand::mark(&mut services, options.one_off.as_ref(), notes)?;
    service::link(&project, &mut services, notes)?;
    let storage = project.replicated.as_ref();
    let mut relocator =
        storage.map(|storage| Relocator::new(&project, storage, &services, options));
    storage::place(&project, &mut services, relocator.as_mut(), &mut source, notes)?;
    for service in &mut services {
        names::publish_exposed(service);
    }
    ports::separate(&project, &mut services, notes);
    let mut links = sharing::links(&project, &services, notes)?;
    links.extend(names::connect(&mut services, &project.others));
    together::arrange(&project, &mut services, links, notes);
    let mut definition = bundle::define(&project, &services, &mut source, notes)?;
    if let Some(relocator) = relocator {
        relocator.finish(&mut definition, &mut source, notes)?;
    }

    notes.extend(services.iter().flat_map(|service| &service.notes).cloned());
    notes.extend(warn_skipped(&root));
    // Several services can share a YAML node, which duplicates warnings.
    let mut known = BTreeSet::new();
    notes.retain(|note| known.insert(note.clone()));

    found.whole(listed.line.number, |found| add(found, &project, &definition))?;
    let is_stopped =
        |id: &&String| project.previous.get(id).is_none_or(|earlier| earlier.is_disabled());
    let services = definition.services.iter().filter(|service| !service.is_job());
    let stopped = services.map(|service| &service.id).filter(is_stopped);
    found.steps.extend(stopped.map(|id| command!("systole resource enable {}", id).bare()));

    source.services = definition.ids();
    found.application = Some(source);
    Ok(())
}

fn engine(options: &Options, previous: &Definition, project: &str) -> Engine {
    if let Some(engine) = options.engine {
        return engine;
    }

    let is_installed = |name: &str| {
        let directories = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&directories).any(|directory| directory.join(name).is_file())
    };
    let is_taken_from_docker = || {
        if options.replicated.is_none() {
            return false;
        }
        let Some(survey) = options.survey else {
            return false;
        };

        let containers = survey().containers;
        containers.iter().any(|one| plain(&one.project) == project && one.plain.engine == "docker")
    };

    let has_docker = match previous.services.first() {
        Some(service) => service.runtime() == "docker",
        None if options.purpose != Purpose::Deploy => false,
        None => (!is_installed("podman") && is_installed("docker")) || is_taken_from_docker(),
    };
    if has_docker { Engine::Docker } else { Engine::Podman }
}

/// Writes the services. New ones are stopped.
fn add(
    found: &mut ImportState,
    project: &Project<'_>,
    definition: &Definition,
) -> anyhow::Result<()> {
    for service in &definition.services {
        let earlier = project.previous.get(&service.id);
        if earlier == Some(service) {
            continue;
        }
        if earlier.is_none() {
            found.ensure_new(&service.id)?;
        }
        let address = application::address_id(&service.id);
        if service.address().is_some() && earlier.is_none_or(|earlier| earlier.address().is_none())
        {
            found.ensure_new(&address)?;
        }

        let service = if earlier.is_none() { service.enabled(false) } else { service.clone() };
        service.put(&mut found.doc, &Vec::from_iter(earlier));
        if let Some(bundle) = found.find(&service.id).map(|bundle| bundle.id()) {
            found.mark_changed(bundle);
        }
    }
    Ok(())
}

/// The services that can run in a cluster.
fn services(
    project: &Project<'_>,
    listed: &YamlNode,
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<Service>> {
    let profiles = project.variables.get("COMPOSE_PROFILES").unwrap_or_default();
    let profiles: BTreeSet<&str> = profiles.split(',').map(str::trim).collect();
    let mut services: Vec<Service> = Vec::new();
    let mut containers = 0_u32;

    for (name, part) in listed.entries() {
        let line = &part.line;
        ensure!(
            name.len() <= NAME_MAX,
            "line {line}: the service name has more than {NAME_MAX} characters"
        );
        let mut skip = |why: &str| {
            part.accept();
            notes.push(format!("line {line}: the service {name} is skipped: {why}"));
        };
        if !is_enabled_by(part, &profiles) {
            skip("it only runs if COMPOSE_PROFILES includes one of its profiles");
            continue;
        }

        let service = match ensure_available(project, name)
            .and_then(|()| Service::read(project, name, part))
        {
            Ok(service) if service.replicas == 0 && project.purpose != Purpose::Deploy => {
                skip("it has no replicas");
                continue;
            }
            Ok(service) => service,
            Err(error) if error.is::<Fatal>() || project.purpose == Purpose::Deploy => {
                let has_line = error.to_string().starts_with("line ");
                let place = if has_line { String::new() } else { format!("line {line}: ") };
                return Err(error.context(format!("{place}the service {name}")));
            }
            Err(why) => {
                skip(&format!("{why:#}"));
                continue;
            }
        };

        containers = containers.saturating_add(service.replicas);
        ensure!(
            containers <= REPLICAS_MAX,
            "line {line}: with the replicas of the service {name}, the project exceeds the limit of {REPLICAS_MAX} \
             containers"
        );
        ensure!(
            services.iter().all(|other| other.id != service.id),
            "line {line}: two services would have the id {}; rename one",
            service.id
        );
        services.push(service);
    }

    ensure!(
        !services.is_empty(),
        "no service can run: {}",
        notes[..notes.len().min(20)].join("; ")
    );
    Ok(services)
}

/// Fails if a service's id is too long, or that of a bundle which it cannot replace.
fn ensure_available(project: &Project<'_>, service: &str) -> anyhow::Result<()> {
    let id = project.id(service);
    ensure!(
        id.len() <= ID_MAX,
        "its name and the project's have more than {ID_MAX} characters together"
    );
    let Some(earlier) = project.previous.get(&id) else { return Ok(()) };

    if let Some(other) = earlier.parameter(APPLICATION).filter(|other| *other != project.name) {
        bail!("{id} belongs to the application {other}; rename the service");
    }
    let has_resource = earlier
        .doc()
        .root()
        .child("bundle")
        .is_some_and(|bundle| bundle.child("primitive").is_some());
    ensure!(
        !has_resource,
        "the bundle {id} has a resource inside; delete that resource, or rename the service"
    );
    Ok(())
}

/// Whether these profiles enable a service.
fn is_enabled_by(service: &YamlNode, profiles: &BTreeSet<&str>) -> bool {
    let own: Vec<&str> = service
        .get("profiles")
        .into_iter()
        .flat_map(YamlNode::items)
        .filter_map(YamlNode::text)
        .collect();
    own.is_empty() || profiles.contains("*") || own.iter().any(|name| profiles.contains(name))
}

/// Warnings about unused settings.
fn warn_skipped(root: &YamlNode) -> Vec<String> {
    root.get("version").inspect(|version| version.accept());
    // What no service uses has no effect in Compose either.
    for kind in ["networks", "volumes", "secrets", "configs"] {
        for (_, part) in root.get(kind).map(YamlNode::entries).unwrap_or_default() {
            part.accept_if_unread();
        }
    }

    let mut notes = Vec::new();
    // Maps each setting to the services that have it.
    let mut settings: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (line, keys) in root.unused() {
        let keys: Vec<String> =
            keys.into_iter().map(|key| key.chars().take(NAME_MAX).collect()).collect();
        let path = keys.join(".");
        match &keys.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["services", service, setting @ ..] if !setting.is_empty() => {
                settings
                    .entry(setting.join("."))
                    .or_default()
                    .push(format!("{service} (line {line})"));
            }
            _ => notes.push(format!("line {line}: {path} is ignored")),
        }
    }
    let settings = settings.into_iter().map(|(key, mut places)| {
        places.dedup();
        format!("{key} is ignored in {}", places.join(", "))
    });
    settings.chain(notes).collect()
}

#[cfg(test)]
mod tests;
