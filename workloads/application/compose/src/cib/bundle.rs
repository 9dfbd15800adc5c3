//! Writes the bundle, the address and the constraints of each service.

use anyhow::Context;
use application_workload::application::exits::{MIGRATION_TIMEOUT, RESTART_LIMIT};
use application_workload::application::{
    CONSTRAINT_PREFIX, Definition, address_id, storage_tie_prefix,
};
use cib_model::container::{
    APPLICATION, COMPLETION, DRAIN_PERIOD, INTERVAL, JOB, MAY_COMPLETE, NETWORKS,
    REGISTRY_CREDENTIALS, START_TIMEOUT, STOP_TIMEOUT, TIMEOUT, VOLUMES, WITHOUT_POLICY,
};
use cib_xml::{Doc, Node, NodeId};
use common_text::words::joined;
use crm_api::secret::{Change, MARK, Place, Secret};
use crm_procedures::edit::xml_id;
use crm_procedures::update::image::without_digest;
use resource_agents_agents::container_spec::registry_of;

use super::health::START_PERIOD;
use super::payload;
use crate::input::Purpose;
use crate::model::project::Project;
use crate::model::service::{Ending, Need, Pull, Service, port_prefix};
use crate::output::Source;

/// Outweighs any usual stickiness. A mandatory colocation would stop a service along with the other one.
const TOGETHER: &str = "100000";
const JOB_TIMEOUT_S: u64 = 3600;
/// Long enough for a load balancer that checks twice a second.
const DRAIN_PERIOD_S: u64 = 3;
/// The parameters that the import of an earlier release made from a `healthcheck`.
const OF_EARLIER_IMPORT: [&str; 5] =
    ["health_cmd", INTERVAL, TIMEOUT, "health_retries", START_TIMEOUT];

type Parameters = Vec<(String, String)>;

struct Writer<'a> {
    project: &'a Project<'a>,
    cib: Doc,
}

pub(crate) fn define(
    project: &Project<'_>,
    services: &[Service],
    source: &mut Source,
    notes: &mut Vec<String>,
) -> anyhow::Result<Definition> {
    let mut writer = Writer { project, cib: cib_store::empty_cib() };
    let has_data = services.iter().any(|service| !service.volumes.is_empty());
    for service in services {
        let image = image(project, service);
        if project.is_refreshed(service) {
            source.refreshed.insert(service.id.clone());
        }
        let removed = project.removed_image(&service.id);
        if let Some(id) = removed.and_then(|build| build.strip_prefix(&format!("{image}="))) {
            source.removed_builds.insert(service.id.clone(), id.to_owned());
        }

        let mut parameters = parameters(project, service, has_data)?;
        parameters.extend(login(project, service, &image, source, notes)?);
        parameters.extend(payload::parameters(project, service, source)?);
        ensure_storable(service, &parameters)
            .with_context(|| format!("line {}: the service {}", service.line, service.name))?;

        writer.bundle(service, &image, &parameters);
        writer.address(service);
        writer.constraints(service);
    }
    Ok(Definition::of(&writer.cib, &project.name, &[]))
}

/// XML has no way to write most control characters, and an agent's parameter is an environment variable.
fn ensure_storable(service: &Service, parameters: &Parameters) -> anyhow::Result<()> {
    const TEXT_MAX: usize = 100 << 10;

    let mounts = service.binds.iter().map(ToString::to_string).collect();
    let own = [joined(&service.options), joined(&service.command), mounts];
    for text in own.iter().chain(parameters.iter().map(|(_, value)| value)) {
        let has_control = text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace());
        anyhow::ensure!(
            !has_control,
            "a setting contains a control character; put it in a variable or a config"
        );
        anyhow::ensure!(
            text.len() <= TEXT_MAX,
            "its command or options exceed {} KiB; use a config",
            TEXT_MAX >> 10
        );
    }
    Ok(())
}

/// A name keeps the digest that it was resolved to: for this service, also before its removal, or else for another one.
fn image(project: &Project<'_>, service: &Service) -> String {
    let written = &service.image;
    // Compose defaults to Docker Hub, but Podman has no default.
    let name = if project.quirks().defaults_to_docker_hub
        || service.is_built
        || written.starts_with(&format!("{}/", registry_of(written)))
    {
        written.clone()
    } else if written.contains('/') {
        format!("docker.io/{written}")
    } else {
        format!("docker.io/library/{written}")
    };

    let own = project.previous.get(&service.id).map(|earlier| earlier.image());
    let removed = project.removed_image(&service.id).cloned();
    let of_others = project.previous.services.iter().map(|other| other.image());
    let mut earlier = own.into_iter().chain(removed).chain(of_others);
    earlier.find(|earlier| without_digest(earlier) == name).unwrap_or(name)
}

/// Compose does not kill a container that fails its check, so a migration can outlast that. A service that is deployed
/// with less time keeps that until it may get another image, because a changed parameter may restart it.
fn allow_for_migration(project: &Project<'_>, service: &Service, all: &mut Vec<(&str, String)>) {
    let is_unchanged = project.previous.get(&service.id).is_some_and(|earlier| {
        let mut limits =
            all.iter().filter(|(name, _)| [START_TIMEOUT, START_PERIOD].contains(name));
        limits.all(|(name, value)| earlier.parameter(name).as_ref() == Some(value))
            && earlier.image() == image(project, service)
            && !project.is_refreshed(service)
    });
    if project.purpose != Purpose::Deploy || is_unchanged {
        return;
    }

    all.retain(|(name, _)| *name != START_PERIOD);
    if let Some((_, timeout)) = all.iter_mut().find(|(name, _)| *name == START_TIMEOUT)
        && cib_model::parse_ms(timeout) < cib_model::parse_ms(MIGRATION_TIMEOUT)
    {
        MIGRATION_TIMEOUT.clone_into(timeout);
    }
}

/// `has_data` if any service of the application has: one service often migrates the database of another.
fn parameters(
    project: &Project<'_>,
    service: &Service,
    has_data: bool,
) -> anyhow::Result<Parameters> {
    let extension = &service.extension;
    let mut all = vec![(APPLICATION, project.name.clone())];
    if !service.networks.is_empty() {
        all.push((NETWORKS, serde_json::to_string(&service.networks)?));
    }
    if !service.volumes.is_empty() {
        all.push((VOLUMES, serde_json::to_string(&service.volumes)?));
    }
    all.extend((service.pull == Pull::Never).then(|| ("allow_pull", "false".to_owned())));
    if service.ending != Ending::Job
        && let Some(count) = service.restart_limit
    {
        all.push((RESTART_LIMIT, count.to_string()));
    }
    all.extend(service.grace_period_s.map(|seconds| (STOP_TIMEOUT, seconds.to_string())));

    if let Some(address) = &extension.address {
        let prefix = port_prefix(address.ip);
        let is_bound = published(project, service).iter().any(|port| port.starts_with(&prefix));
        all.extend(is_bound.then(|| ("floating_address", address.ip.to_string())));
    }

    let is_balanced = !service.is_single()
        && (!service.ports.is_empty() || service.network_mode.as_deref() == Some("host"));
    let drain_period_s = extension.drain_period_s.or(is_balanced.then_some(DRAIN_PERIOD_S));
    all.extend(drain_period_s.map(|seconds| (DRAIN_PERIOD, format!("{seconds}s"))));

    match service.ending {
        Ending::Failure => all.extend(health(service)),
        Ending::Unknown | Ending::Completion => {
            let completion =
                if service.ending == Ending::Unknown { WITHOUT_POLICY } else { MAY_COMPLETE };
            all.push((COMPLETION, completion.to_owned()));
            all.extend(health(service));
        }
        Ending::Job => all.push((COMPLETION, JOB.to_owned())),
    }
    if has_data {
        allow_for_migration(project, service, &mut all);
    }
    if let Some(seconds) =
        extension.start_timeout_s.or((service.ending == Ending::Job).then_some(JOB_TIMEOUT_S))
    {
        all.retain(|(name, _)| ![START_TIMEOUT, START_PERIOD].contains(name));
        all.push((START_TIMEOUT, format!("{seconds}s")));
    }
    Ok(all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

/// What binds a published port to an address.
/// Podman's name server has port 53 on the host's address in each network, so a service gets it only on its own.
fn published(project: &Project<'_>, service: &Service) -> Vec<String> {
    let address = if project.quirks().has_separate_dns_server {
        service.extension.address.as_ref()
    } else {
        None
    };
    let bind = |port: &String| match address {
        Some(address) if port.starts_with("53:") => port_prefix(address.ip) + port,
        _ => port.clone(),
    };
    service.ports.iter().map(bind).collect()
}

fn health(service: &Service) -> Vec<(&'static str, String)> {
    let extension = &service.extension;
    let mut all = service.health.as_ref().map(|check| check.parameters()).unwrap_or_default();

    // Clients are sent to a replica as soon as it counts as healthy, so it must at least be listening.
    let gets_clients = extension.address.is_some() || !service.is_single();
    let needs_port = (gets_clients && service.health.is_none()) || extension.health_path.is_some();
    let first_port =
        service.ports.iter().find_map(|port| port.rsplit(':').next()?.parse::<u16>().ok());
    let port = extension.health_port.or(first_port.filter(|_| needs_port));

    all.extend(port.map(|port| ("health_port", port.to_string())));
    all.extend(extension.health_path.clone().map(|path| ("health_path", path)));
    all
}

/// The user's login replaces the stored one, unless the registry refuses it: no rollback brings the stored one back.
/// Without a login, the stored one stays as long as the registry does.
fn login(
    project: &Project<'_>,
    service: &Service,
    image: &str,
    source: &mut Source,
    notes: &mut Vec<String>,
) -> anyhow::Result<Parameters> {
    let parameter = vec![(REGISTRY_CREDENTIALS.to_owned(), MARK.to_owned())];
    let earlier = project
        .previous
        .get(&service.id)
        .filter(|earlier| earlier.parameter(REGISTRY_CREDENTIALS).is_some());
    let earlier = earlier.filter(|earlier| registry_of(&earlier.image()) == registry_of(image));

    let Some(credentials) =
        project.cluster.local_node.as_ref().and_then(|_| (project.host.login)(image, notes))
    else {
        return Ok(if earlier.is_some() { parameter } else { Vec::new() });
    };
    if earlier.is_none()
        || (project.cluster.stored_secret)(&service.id, REGISTRY_CREDENTIALS).as_ref()
            != Some(&credentials)
    {
        if earlier.is_some() && (project.host.refuses_login)(project.engine, image, &credentials) {
            let registry = registry_of(image);
            notes.push(format!(
                "{registry} refuses your login, so {} keeps the stored one",
                service.id
            ));
            return Ok(parameter);
        }

        let place = Place::new(&service.id, REGISTRY_CREDENTIALS).map_err(anyhow::Error::msg)?;
        source.secrets.push(Change {
            place,
            value: Some(Secret::new(credentials).map_err(anyhow::Error::msg)?),
        });
        source.changes.push(format!("~ {}: your login for {}", service.id, registry_of(image)));
    }
    Ok(parameter)
}

impl Writer<'_> {
    fn add(&mut self, section: &str, name: &str, attributes: &[(&str, &str)]) -> NodeId {
        let section = cib_model::section(self.cib.root(), section)
            .map(Node::id)
            .expect("an empty CIB has it");
        self.append(section, name, attributes)
    }

    /// Omits empty attributes.
    fn append(&mut self, parent: NodeId, name: &str, attributes: &[(&str, &str)]) -> NodeId {
        let attributes: Vec<(&str, &str)> =
            attributes.iter().copied().filter(|(_, value)| !value.is_empty()).collect();
        self.cib.append_with(parent, name, &attributes)
    }

    fn bundle(&mut self, service: &Service, image: &str, parameters: &Parameters) {
        let id = &service.id;
        let earlier = self.project.previous.get(id).map(|earlier| earlier.doc());
        let earlier = earlier.as_ref().and_then(|doc| doc.root().child("bundle"));
        let description = earlier.and_then(|bundle| bundle.attr("description")).unwrap_or_default();
        let bundle = self.add("resources", "bundle", &[("id", id), ("description", description)]);

        let mut options = service.options.clone();
        // The cluster runs the check, and the runtime must not report a different result.
        if service
            .health
            .as_ref()
            .is_some_and(|check| check.is_disabled || !check.command.is_empty())
        {
            options.push("--no-healthcheck".to_owned());
        }
        self.ports(bundle, service, earlier, &mut options);
        self.mounts(bundle, service, &mut options);
        self.parameters(bundle, id, parameters, earlier);

        let replicas = service.replicas.to_string();
        let nodes = self.project.allowed_nodes(service).map_or(0, |nodes| nodes.len());
        let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
        let must_share = service.is_gathered || (1..service.replicas).contains(&nodes);
        let per_host = match service.placement.per_node {
            _ if !service.can_share_node() => String::new(),
            Some(1) => String::new(),
            Some(most) => most.to_string(),
            None if must_share => replicas.clone(),
            None => String::new(),
        };
        let settings = [
            ("image", image),
            ("replicas", if service.is_on_demand { "0" } else { &replicas }),
            ("replicas-per-host", &per_host),
            ("network", service.network_mode.as_deref().unwrap_or_default()),
            ("options", &joined(&options)),
            ("run-command", &joined(&service.command)),
        ];
        self.append(bundle, self.project.engine.name(), &settings);
    }

    /// What the operator has added to the bundle stays, unless the file now sets it.
    fn parameters(
        &mut self,
        bundle: NodeId,
        id: &str,
        parameters: &Parameters,
        earlier: Option<Node<'_>>,
    ) {
        let block_id = format!("{id}-instance_attributes");
        let own_prefix = format!("{id}.compose.");
        let block = self.append(bundle, "instance_attributes", &[("id", &block_id)]);
        for (name, value) in parameters {
            self.append(
                block,
                "nvpair",
                &[
                    ("id", &xml_id(&format!("{own_prefix}{name}"))),
                    ("name", name),
                    ("value", value),
                ],
            );
        }

        let Some(earlier) = earlier else { return };
        let has =
            |name: &str| application_workload::application::parameter(earlier, name).is_some();
        let obsolete = match (has(APPLICATION), has("health_port")) {
            (true, _) => &[],
            (false, true) => &OF_EARLIER_IMPORT[..1],
            (false, false) => &OF_EARLIER_IMPORT[..],
        };
        let is_operators = |pair: &Node<'_>| {
            let name = pair.attr("name").unwrap_or_default();
            !pair.attr("id").is_some_and(|own| own.starts_with(&own_prefix))
                && !obsolete.contains(&name)
                && parameters.iter().all(|(own, _)| own != name)
        };

        for old in earlier.children() {
            if old.name() == "instance_attributes" && old.child("rule").is_none() {
                for pair in old.children().filter(is_operators) {
                    self.cib.append_copy(block, pair);
                }
            } else if old.name().ends_with("_attributes") {
                self.cib.append_copy(bundle, old);
            }
        }
    }

    /// A bundle has mappings for plain TCP ports. The others become options.
    fn ports(
        &mut self,
        bundle: NodeId,
        service: &Service,
        earlier: Option<Node<'_>>,
        options: &mut Vec<String>,
    ) {
        let is_port = |text: &str| text.parse::<u16>().is_ok();
        let mut mappings = Vec::new();
        let ports = published(self.project, service);
        for port in &ports {
            match port.split_once(':') {
                Some((host, inner)) if is_port(host) && is_port(inner) => {
                    mappings.push((host, inner))
                }
                _ => options.push(format!("--publish={port}")),
            }
        }

        // Compose cannot express the addresses of replicas, so they stay.
        let addresses: Vec<(&str, &str)> = earlier
            .and_then(|old| old.child("network"))
            .into_iter()
            .flat_map(Node::attrs)
            .collect();
        if mappings.is_empty() && addresses.is_empty() {
            return;
        }
        let network = self.append(bundle, "network", &addresses);
        for (number, (host, inner)) in mappings.into_iter().enumerate() {
            let id = format!("{}.port.{number}", service.id);
            self.append(
                network,
                "port-mapping",
                &[("id", &id), ("port", host), ("internal-port", inner)],
            );
        }
    }

    /// A bundle passes its storage mappings to the agent unquoted, so unusual paths become options.
    fn mounts(&mut self, bundle: NodeId, service: &Service, options: &mut Vec<String>) {
        let mut storage = None;
        for (number, mount) in service.binds.iter().enumerate() {
            let text = mount.to_string();
            if !mount.is_from_host() || joined(&[&text]) != text {
                options.push(format!("--volume={text}"));
                continue;
            }

            let storage =
                *storage.get_or_insert_with(|| self.cib.append_element(bundle, "storage"));
            let id = format!("{}.volume.{number}", service.id);
            self.append(
                storage,
                "storage-mapping",
                &[
                    ("id", &id),
                    ("source-dir", &mount.source),
                    ("target-dir", &mount.target),
                    ("options", &mount.options),
                ],
            );
        }
    }

    fn address(&mut self, service: &Service) {
        let Some(address) = &service.extension.address else { return };
        let id = address_id(&service.id);
        let primitive = self.add(
            "resources",
            "primitive",
            &[("id", &id), ("class", "ocf"), ("provider", "systole"), ("type", "vip")],
        );

        let block =
            self.append(primitive, "instance_attributes", &[("id", &format!("{id}.parameters"))]);
        let parameters = [
            ("ip", Some(address.ip.to_string())),
            ("cidr_netmask", address.prefix.map(|prefix| prefix.to_string())),
            ("nic", address.interface.clone()),
        ];
        for (name, value) in parameters {
            let Some(value) = value else { continue };
            self.append(
                block,
                "nvpair",
                &[("id", &format!("{id}.{name}")), ("name", name), ("value", &value)],
            );
        }

        let operations = self.append(primitive, "operations", &[]);
        self.append(
            operations,
            "op",
            &[("id", &format!("{id}.monitor")), ("name", "monitor"), ("interval", "2s")],
        );

        self.colocate(&id, &service.id, "INFINITY");
        self.order(&service.id, &id, "Mandatory");
    }

    fn constraints(&mut self, service: &Service) {
        let id = &service.id;
        for storage in &service.storage {
            self.colocate(id, storage, "INFINITY");
            self.order(storage, id, "Mandatory");
        }
        for (_, other) in &service.joins {
            self.colocate(id, &self.project.id(other), "INFINITY");
        }
        for other in &service.stays_with {
            self.colocate(id, other, TOGETHER);
        }
        for (follower, leader) in &service.storage_ties {
            self.tie_storage(id, follower, leader);
        }
        for other in &service.avoids {
            self.colocate(id, other, "-INFINITY");
        }
        for needed in &service.prerequisites {
            let action = if needed.is_promoted { "promote" } else { "" };
            self.order_without_restart(&needed.id, action, id);
        }
        self.placement(service);

        // Of two orders between the same services, the first is kept.
        let mut needs: Vec<&Need> = service.needs.iter().collect();
        needs.sort_by_key(|need| (!need.restarts, !need.blocks_start()));
        for need in needs {
            let first = self.project.id(&need.service);
            if need.restarts {
                self.order(&first, id, "Mandatory");
            } else if need.blocks_start() {
                self.order_without_restart(&first, "", id);
            } else {
                self.order(&first, id, "Optional");
            }
        }

        if !service.extension.nodes.is_empty() {
            let own = format!("{CONSTRAINT_PREFIX}{id}.nodes");
            let location = self.add("constraints", "rsc_location", &[("id", &own), ("rsc", id)]);
            let rule = self.append(
                location,
                "rule",
                &[("id", &format!("{own}.rule")), ("score", "-INFINITY"), ("boolean-op", "and")],
            );
            for (number, node) in service.extension.nodes.iter().enumerate() {
                let test = [
                    ("id", &*format!("{own}.{number}")),
                    ("attribute", "#uname"),
                    ("operation", "ne"),
                    ("value", node),
                ];
                self.append(rule, "expression", &test);
            }
        }
    }

    /// Bans the nodes that fail one of the service's conditions.
    fn placement(&mut self, service: &Service) {
        let conditions = &service.placement.conditions;
        if conditions.is_empty() {
            return;
        }

        let own = format!("{CONSTRAINT_PREFIX}{}.placement", service.id);
        let location =
            self.add("constraints", "rsc_location", &[("id", &own), ("rsc", &service.id)]);
        let rule = [("id", &*format!("{own}.rule")), ("score", "-INFINITY"), ("boolean-op", "or")];
        let rule = self.append(location, "rule", &rule);
        for (number, condition) in conditions.iter().enumerate() {
            let test = [
                ("id", &*format!("{own}.{number}")),
                ("attribute", &condition.attribute),
                ("operation", if condition.must_equal { "ne" } else { "eq" }),
                ("value", &condition.value),
            ];
            self.append(rule, "expression", &test);
        }
    }

    fn colocate(&mut self, dependent: &str, primary: &str, score: &str) {
        let id = format!("{CONSTRAINT_PREFIX}{dependent}.with.{primary}");
        if self.cib.root().find_id(&id).is_none() {
            self.add(
                "constraints",
                "rsc_colocation",
                &[("id", &id), ("rsc", dependent), ("with-rsc", primary), ("score", score)],
            );
        }
    }

    /// The node of a replicated volume is decided by its promotion.
    fn tie_storage(&mut self, owner: &str, follower: &str, leader: &str) {
        let [_, drbd] = volume_workload::resources::clones(follower);
        let is_volume = self.project.resource(&drbd).is_some();
        let (resource, role) = if is_volume { (drbd.as_str(), "Promoted") } else { (follower, "") };

        let id = format!("{}{follower}", storage_tie_prefix(owner));
        self.add(
            "constraints",
            "rsc_colocation",
            &[
                ("id", &id),
                ("rsc", resource),
                ("rsc-role", role),
                ("with-rsc", leader),
                ("score", TOGETHER),
            ],
        );
    }

    /// `then` cannot start without `first`, but goes on running without it. An empty `action` is the start.
    fn order_without_restart(&mut self, first: &str, action: &str, then: &str) {
        let id = format!("{CONSTRAINT_PREFIX}{then}.after.{first}");
        if self.cib.root().find_id(&id).is_some() {
            return;
        }
        self.add(
            "constraints",
            "rsc_order",
            &[
                ("id", &id),
                ("first", first),
                ("first-action", action),
                ("then", then),
                ("then-action", if action.is_empty() { "" } else { "start" }),
                ("symmetrical", "false"),
            ],
        );

        let stops = [
            ("id", &*format!("{id}.stop")),
            ("first", then),
            ("first-action", "stop"),
            ("then", first),
            ("kind", "Optional"),
            ("symmetrical", "false"),
        ];
        self.add("constraints", "rsc_order", &stops);
    }

    fn order(&mut self, first: &str, then: &str, kind: &str) {
        let id = format!("{CONSTRAINT_PREFIX}{then}.after.{first}");
        if self.cib.root().find_id(&id).is_none() {
            self.add(
                "constraints",
                "rsc_order",
                &[("id", &id), ("first", first), ("then", then), ("kind", kind)],
            );
        }
    }
}
