//! Reads one service of a Compose file. [`Service::read`] lists the readers of all its keys; a key that is only an
//! option of the engine is a row in `options`.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use common_text::words::{self, Dialect};

use super::error::Fatal;
use super::{extension, health, options};
use crate::document::values::{MASK, is_true, text, texts};
use crate::document::yaml::YamlNode;
use crate::model::project::Project;
use crate::model::service::{Condition, Ending, Need, Pull, Service};

/// Parses a command: a list, or a string with quotes. No shell is involved, so `#` and `;` are not special.
fn command(part: Option<&YamlNode>) -> anyhow::Result<Vec<String>> {
    match part.and_then(|part| Some((&part.line, part.text()?))) {
        Some((line, text)) => split(text).with_context(|| format!("line {line}")),
        None => Ok(texts(part)),
    }
}

fn split(text: &str) -> anyhow::Result<Vec<String>> {
    const WORDS_MAX: usize = 10_000;

    let words = words::split(text, Dialect::Plain).context("a quotation mark is not closed")?;
    ensure!(words.len() <= WORDS_MAX, "the statement has more than {WORDS_MAX} words");
    Ok(words)
}

/// Number of containers that a service requests.
fn replicas(project: &Project<'_>, service: &YamlNode) -> anyhow::Result<u32> {
    let deploy = |key: &str| service.get("deploy")?.get(key);
    if let Some(mode) = deploy("mode") {
        if mode.text() == Some("global") && !project.cluster.nodes.is_empty() {
            return Ok(u32::try_from(project.cluster.nodes.len())?);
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

/// As in `docker compose up`, the tag `latest` is not special.
fn pull_policy(service: &YamlNode) -> Pull {
    let policy = service.get("pull_policy");
    policy.inspect(|policy| {
        policy.expect(&["always", "never", "missing", "if_not_present", "build"])
    });

    match policy.and_then(YamlNode::peek) {
        Some("never" | "build") => Pull::Never,
        Some("always") => Pull::Always,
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
    pub(crate) fn read(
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
            pull: pull_policy(part),
            replicas: replicas(project, part)?,
            options: options::read(part, project.quirks()),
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
        service.unmask_environment(project)?;
        service.read_mounts(project, part)?;
        service.mounts_engine_socket = service.mounts.iter().any(|mount| {
            mount.target.ends_with("/docker.sock") || mount.target.ends_with("/podman.sock")
        });
        service.read_files(project, part)?;
        service.read_ending(part)?;
        service.read_placement(project, part).map_err(Fatal)?;
        service.read_prerequisites(project).map_err(Fatal)?;
        service.warn_of_templates();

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

    /// A file that the cluster has printed keeps its secrets.
    fn unmask_environment(&mut self, project: &Project<'_>) -> anyhow::Result<()> {
        for (name, value) in self.payload.environment.iter_mut().filter(|(_, value)| *value == MASK)
        {
            let stored = project.stored_payload(&self.id);
            *value = stored.and_then(|mut stored| stored.environment.remove(name)).with_context(
                || format!("the cluster has no value for its masked variable {name}; write one"),
            )?;
        }
        Ok(())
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
