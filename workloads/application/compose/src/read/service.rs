//! Reads one service of a Compose file.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use resource_agents_agents::container_spec::{Network, Payload, Volume};

use super::extension::{self, OfService};
use super::mounts::Mount;
use super::options::{self, is_true, pairs, text, texts};
use super::placement::Placement;
use super::resources::{self, Prerequisite};
use super::sharing::Use;
use super::{Fatal, Project, health};
use crate::words::{Dialect, split};
use crate::yaml::{Line, YamlNode};

#[derive(Default)]
pub(super) struct Service {
    pub(super) name: String,
    /// The id of its bundle.
    pub(super) id: String,
    pub(super) line: Line,
    /// It belongs to another application.
    pub(super) is_foreign: bool,
    pub(super) image: String,
    /// The image is built from local files.
    pub(super) is_built: bool,
    pub(super) pull: Pull,
    pub(super) command: Vec<String>,
    pub(super) replicas: u32,
    /// Set by `on_demand`.
    pub(super) is_on_demand: bool,
    /// Arguments for `podman run`.
    pub(super) options: Vec<String>,
    /// Replaces the networks.
    pub(super) network_mode: Option<String>,
    pub(super) networks: Vec<Network>,
    /// The services whose namespaces it joins, each after its option.
    pub(super) joins: Vec<(&'static str, String)>,
    pub(super) container_name: Option<String>,
    /// Each as `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
    pub(super) ports: Vec<String>,
    pub(super) exposed: Vec<String>,
    pub(super) mounts: Vec<Mount>,
    pub(super) payload: Payload,
    /// The contents of its secrets.
    pub(super) secrets: Vec<String>,
    pub(super) needs: Vec<Need>,
    pub(super) prerequisites: Vec<Prerequisite>,
    pub(super) placement: Placement,
    pub(super) health: Option<health::Check>,
    pub(super) ending: Ending,
    /// How often it is restarted after an exit with an error; `None` if there is no limit.
    pub(super) restart_limit: Option<u32>,
    pub(super) grace_period_s: Option<u64>,
    pub(super) extension: OfService,
    /// Set by `storage`: the mounts as the runtime gets them, and what the agent prepares for them.
    pub(super) binds: Vec<cib_model::container::Mount>,
    pub(super) volumes: Vec<Volume>,
    pub(super) uses: Vec<Use>,
    /// Set by `storage`: the resources that hold its data, and whether it has data on one node.
    pub(super) storage: BTreeSet<String>,
    pub(super) is_pinned: bool,
    /// Those of its paths on one node that the file does not place there.
    pub(super) stranded: Vec<String>,
    /// Set by `together`: the services on whose node it should run, and whether all its replicas do so.
    pub(super) stays_with: BTreeSet<String>,
    pub(super) is_gathered: bool,
    /// Set by `ports`: the services whose nodes it must leave to them.
    pub(super) avoids: BTreeSet<String>,
    /// Warnings about differences from Compose.
    pub(super) notes: Vec<String>,
}

/// When the registry is asked for the image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pull {
    /// If the name has changed.
    #[default]
    Missing,
    Always,
    Never,
}

/// What it means if the container exits with status 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Ending {
    #[default]
    Failure,
    /// The file has no restart policy, so it may be a server or a task.
    Unknown,
    Completion,
    /// It runs to its completion during a deployment.
    Job,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Need {
    pub(super) service: String,
    condition: Condition,
    is_required: bool,
    /// The dependent restarts with it.
    pub(super) restarts: bool,
    /// Another name under which the dependent knows it.
    alias: Option<String>,
}

impl Need {
    /// Whether the dependent cannot start while the service is down.
    pub(super) fn blocks_start(&self) -> bool {
        self.condition == Condition::Healthy && self.is_required
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Started,
    Healthy,
    Completed,
}

/// Parses a command: a list, or a string with quotes. No shell is involved, so `#` and `;` are not special.
fn command(part: Option<&YamlNode>) -> anyhow::Result<Vec<String>> {
    match part.and_then(|part| Some((&part.line, part.text()?))) {
        Some((line, text)) => split(text, Dialect::Plain).with_context(|| format!("line {line}")),
        None => Ok(texts(part)),
    }
}

/// Number of containers that a service requests.
fn replicas(project: &Project<'_>, service: &YamlNode) -> anyhow::Result<u32> {
    let deploy = |key: &str| service.get("deploy")?.get(key);
    if let Some(mode) = deploy("mode") {
        if mode.text() == Some("global") && !project.nodes.is_empty() {
            return Ok(u32::try_from(project.nodes.len())?);
        }
        mode.expect(&["replicated"]);
    }

    let given = deploy("replicas").or(service.get("scale"));
    let Some(given) = given.filter(|given| given.text() != Some("")) else { return Ok(1) };
    let text = given.text().filter(|text| text.bytes().all(|c| c.is_ascii_digit()));
    let text = text.with_context(|| {
        format!("line {}: the number of replicas is not a non-negative integer", given.line)
    })?;
    Ok(text.parse().unwrap_or(u32::MAX))
}

/// As in Compose, the tag `latest` is pulled each time.
fn pull_policy(service: &YamlNode, image: &str) -> Pull {
    let policy = service.get("pull_policy");
    policy.inspect(|policy| {
        policy.expect(&["always", "never", "missing", "if_not_present", "build"])
    });

    let last_part = image.rsplit('/').next().unwrap_or(image);
    let is_latest = !last_part.contains([':', '@']) || last_part.ends_with(":latest");
    match policy.and_then(YamlNode::peek) {
        Some("never" | "build") => Pull::Never,
        Some("always") => Pull::Always,
        _ if is_latest => Pull::Always,
        _ => Pull::Missing,
    }
}

fn needs(service: &YamlNode) -> anyhow::Result<Vec<Need>> {
    let plain =
        |name: &str| Need { service: name.to_owned(), is_required: true, ..Need::default() };
    let mut needs = Vec::new();

    match service.get("depends_on") {
        Some(all) if all.is_map() => {
            for (name, how) in all.entries() {
                let condition = match text(how, "condition") {
                    None | Some("service_started") => Condition::Started,
                    Some("service_healthy") => Condition::Healthy,
                    Some("service_completed_successfully") => Condition::Completed,
                    Some(other) => bail!(
                        "line {}: the condition {other} does not exist; use service_started, service_healthy or \
                         service_completed_successfully",
                        how.line
                    ),
                };
                let is_required = how.get("required").and_then(YamlNode::flag) != Some(false);
                needs.push(Need {
                    condition,
                    is_required,
                    restarts: is_true(how, "restart"),
                    ..plain(name)
                });
            }
        }
        list => needs.extend(texts(list).iter().map(|name| plain(name))),
    }

    for link in texts(service.get("links")) {
        let (name, alias) = link.split_once(':').unwrap_or((&link, &link));
        needs.push(Need { alias: Some(alias.to_owned()), ..plain(name) });
    }
    Ok(needs)
}

impl Service {
    /// # Errors
    /// If the service cannot run in a cluster.
    pub(super) fn read(
        project: &Project<'_>,
        name: &str,
        part: &YamlNode,
    ) -> anyhow::Result<Service> {
        let image = text(part, "image")
            .context("it has no image; build one, push it to a registry that all nodes can reach, and set 'image'")?;
        ensure!(
            !image.starts_with('-') && !image.contains(char::is_whitespace),
            "'{image}' is not the name of an image"
        );
        if let Some(from) = part.get("volumes_from") {
            bail!(
                "line {}: volumes_from is not supported; list the volumes in both services",
                from.line
            );
        }

        let mut service = Service {
            name: name.to_owned(),
            id: project.id(name),
            line: part.line.clone(),
            image: image.to_owned(),
            pull: pull_policy(part, image),
            replicas: replicas(project, part)?,
            options: options::read(part, project.engine),
            container_name: text(part, "container_name").map(str::to_owned),
            exposed: texts(part.get("expose")),
            needs: needs(part)?,
            health: part
                .get("healthcheck")
                .filter(|check| check.is_map())
                .map(health::read)
                .transpose()?,
            extension: extension::of_service(project, part).map_err(Fatal)?,
            ..Service::default()
        };
        service.read_command(part)?;
        service.read_namespaces(part);
        service.read_networks(project, part)?;
        service.read_ports(part);
        service.read_environment(project, part)?;
        service.read_mounts(project, part)?;
        service.read_files(project, part)?;
        service.read_ending(part)?;
        service.read_placement(project, part).map_err(Fatal)?;
        service.read_prerequisites(project).map_err(Fatal)?;
        service.warn_of_templates();
        service.warn_of_passwords(project);

        if let Some(build) = part.get("build").filter(|build| !build.is_null()) {
            build.accept();
            service.is_built = true;
            service.notes.push(format!(
                "line {}: the cluster does not build the image {image}; load one build on every node, or push it to a \
                 registry that all nodes can reach",
                build.line
            ));
        }
        // Empty settings have no effect, and the others here only concern Compose's own commands.
        for (key, value) in part.entries() {
            if value.is_null() || ["attach", "develop"].contains(&key.as_str()) {
                value.accept();
            }
        }
        Ok(service)
    }

    /// Podman and Docker accept only a program as the entrypoint, so its arguments are prepended to the command.
    fn read_command(&mut self, part: &YamlNode) -> anyhow::Result<()> {
        if let Some(entrypoint) = part.get("entrypoint").filter(|entrypoint| !entrypoint.is_null())
        {
            let mut words = command(Some(entrypoint))?.into_iter();
            self.options.push(format!("--entrypoint={}", words.next().unwrap_or_default()));
            self.command.extend(words);
        }
        self.command.extend(command(part.get("command"))?);
        Ok(())
    }

    fn read_namespaces(&mut self, part: &YamlNode) {
        for (key, option) in [("ipc", "ipc"), ("pid", "pid"), ("network_mode", "network")] {
            let Some(mode) = text(part, key) else { continue };
            if mode.starts_with("service:") || mode.starts_with("container:") {
                self.joins.push((option, mode.to_owned()));
            } else if key == "network_mode" {
                self.network_mode = Some(mode.to_owned());
            } else {
                self.options.push(format!("--{option}={mode}"));
            }
        }
    }

    /// Each is `[[IP:]HOST:]CONTAINER[/PROTOCOL]`, or the same as a map.
    fn read_ports(&mut self, service: &YamlNode) {
        for part in service.get("ports").map(YamlNode::items).unwrap_or_default() {
            let written = part.text().map_or_else(|| long_port(part), str::to_owned);
            let port = written.trim_end_matches("/tcp");
            // Two colons begin an IPv6 address.
            let port = port.strip_prefix(':').filter(|rest| !rest.starts_with(':')).unwrap_or(port);

            if port.is_empty() {
                part.reject();
            } else if port.contains(':') {
                self.ports.push(port.to_owned());
            } else {
                // Compose would pick a random port of the host, which would change with each failover.
                self.ports.push(format!("{}:{port}", port.split('/').next().unwrap_or(port)));
                self.notes.push(format!(
                    "line {}: the port {port} of {} is open to the network under that number, where Compose would \
                     choose a random one; use expose if only other services need it",
                    part.line, self.name
                ));
            }
        }

        // A file and its override may write the same port differently.
        let mut known = BTreeSet::new();
        self.ports.retain(|port| known.insert(port.clone()));
    }

    fn read_ending(&mut self, part: &YamlNode) -> anyhow::Result<()> {
        if let Some(period) = part.get("stop_grace_period") {
            let problem = || {
                format!(
                    "line {}: stop_grace_period is not valid; use a value such as 1m30s",
                    period.line
                )
            };
            self.grace_period_s =
                Some(period.text().and_then(health::seconds).with_context(problem)?);
        }

        let policy =
            part.get("deploy").and_then(|deploy| deploy.get("restart_policy")?.get("condition"));
        let policy = policy.or(part.get("restart"));
        let always_restarts =
            matches!(policy.and_then(YamlNode::peek), Some("always" | "unless-stopped" | "any"));
        let is_server = !self.ports.is_empty()
            || !self.exposed.is_empty()
            || self.extension.address.is_some()
            || self.extension.health_port.is_some()
            || self.health.as_ref().is_some_and(|check| !check.is_disabled);

        self.ending = match (self.extension.is_job, always_restarts || is_server) {
            (true, _) => Ending::Job,
            (false, true) => Ending::Failure,
            (false, false) if policy.is_none() => Ending::Unknown,
            (false, false) => Ending::Completion,
        };
        if let Some(policy) = policy {
            self.restart_limit = self.read_restart_limit(part, policy);
            if matches!(policy.peek(), Some("no" | "none")) && self.ending == Ending::Failure {
                self.notes.push(format!(
                    "line {}: the cluster restarts {} although its restart policy says no, because it has ports or \
                     a health check",
                    policy.line, self.name
                ));
            }
        }
        Ok(())
    }

    fn read_restart_limit(&self, service: &YamlNode, policy: &YamlNode) -> Option<u32> {
        let retries = policy.peek().and_then(|text| text.strip_prefix("on-failure:")?.parse().ok());
        if retries.is_some() {
            policy.accept();
        } else {
            policy.expect(&["always", "unless-stopped", "any", "on-failure", "no", "none"]);
        }
        if self.ending == Ending::Completion && matches!(policy.peek(), Some("no" | "none")) {
            return Some(0);
        }

        let attempts = || {
            service.get("deploy")?.get("restart_policy")?.get("max_attempts")?.text()?.parse().ok()
        };
        // As in Docker, 0 stands for no limit.
        retries.or_else(attempts).filter(|count| *count > 0)
    }

    pub(super) fn is_single(&self) -> bool {
        self.replicas == 1
    }

    pub(super) fn is_on_host(&self) -> bool {
        self.network_mode.as_deref() == Some("host")
    }

    /// Whether several of its replicas can run on one node.
    pub(super) fn can_share_node(&self) -> bool {
        self.ports.is_empty() && !self.is_on_host()
    }
}

fn long_port(part: &YamlNode) -> String {
    let value = |key: &str| text(part, key).unwrap_or_default();
    part.get("mode").inspect(|mode| mode.expect(&["host", "ingress"]));
    // These only document the port.
    for key in ["name", "app_protocol"] {
        part.get(key).inspect(|label| label.accept());
    }

    let protocol = match value("protocol") {
        "" | "tcp" => String::new(),
        other => format!("/{other}"),
    };
    let address = match value("host_ip").trim_matches(['[', ']']) {
        "" => String::new(),
        address if address.contains(':') => format!("[{address}]:"),
        address => format!("{address}:"),
    };
    format!("{address}{}:{}{protocol}", value("published"), value("target"))
}

/// Applies what services say about each other.
pub(super) fn link(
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
                None if resources::find(project, &need.service).is_some() => bail!(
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
                self.health = Some(health::Check::default());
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

/// The values of a list or map of settings, as options.
pub(super) fn as_options(option: &str, part: Option<&YamlNode>) -> Vec<String> {
    let settings = part.map(pairs).unwrap_or_default();
    settings.iter().map(|(setting, _)| format!("--{option}={setting}")).collect()
}
