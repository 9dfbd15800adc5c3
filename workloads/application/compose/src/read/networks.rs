//! The networks that a service joins.

use anyhow::ensure;
use application_workload::application;
use cib_model::container::NETWORKS;
use resource_agents_agents::container_spec::Network;

use crate::document::values::{as_options, external_name, is_true, text, texts};
use crate::document::yaml::YamlNode;
use crate::input::Purpose;
use crate::model::network::{INTERNAL, is_internal};
use crate::model::project::Project;
use crate::model::service::Service;
use crate::names::plain;

const DEFAULT: &str = "default";

impl Service {
    pub(crate) fn read_networks(
        &mut self,
        project: &Project<'_>,
        service: &YamlNode,
    ) -> anyhow::Result<()> {
        let listed = service.get("networks");
        let mut joined: Vec<(String, Option<&YamlNode>)> = match listed {
            Some(map) if map.is_map() => {
                map.entries().iter().map(|(key, how)| (key.clone(), Some(how))).collect()
            }
            list => texts(list).into_iter().map(|key| (key, None)).collect(),
        };

        if self.network_mode.is_some() || self.joins.iter().any(|(option, _)| *option == "network")
        {
            ensure!(joined.is_empty(), "it has both network_mode and networks; remove one");
            return Ok(());
        }
        if joined.is_empty() {
            joined.push((DEFAULT.to_owned(), None));
        }

        let container_names = self.container_names(project);
        for (key, how) in joined {
            let mut network = declared(project, &key)?;
            network.aliases.push(self.name.clone());
            network.aliases.extend_from_slice(&container_names);
            if let Some(how) = how {
                network.aliases.extend(texts(how.get("aliases")));
                network.addresses.extend(
                    ["ipv4_address", "ipv6_address"]
                        .iter()
                        .filter_map(|key| text(how, key))
                        .map(str::to_owned),
                );
            }
            network.aliases.sort();
            network.aliases.dedup();
            self.networks.push(network);
        }

        // Ports are published through the first network.
        self.networks.sort_by_key(is_internal);
        Ok(())
    }

    /// The names of its containers under Compose, which clients may use. A service gets them with its takeover, and
    /// keeps them. One that runs without them would have to be restarted.
    fn container_names(&self, project: &Project<'_>) -> Vec<String> {
        if let Some(name) = &self.container_name {
            return vec![name.clone()];
        }

        let mut names = Vec::new();
        if let Some(earlier) = project.previous.get(&self.id) {
            names.extend(networks_of(earlier).into_iter().flat_map(|network| network.aliases));
        } else if project.replicated.is_some() {
            names.push(format!("{}-{}-1", project.compose_name, self.name));
            let containers = project.survey.engines().containers.iter();
            names.extend(containers.map(|container| container.plain.name.clone()));
        }
        names.retain(|name| is_container_name(name, &project.name, &self.name));
        names
    }
}

/// Whether a name is `PROJECT-SERVICE-NUMBER`. Compose 1 and podman-compose join these with underscores.
fn is_container_name(name: &str, application: &str, service: &str) -> bool {
    let unnumbered = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let mut projects = ['-', '_']
        .into_iter()
        .filter_map(|joint| unnumbered.strip_suffix(&format!("{joint}{service}{joint}")));
    unnumbered != name && projects.any(|project| plain(project) == application)
}

fn networks_of(service: &application::Service) -> Vec<Network> {
    let json = service.parameter(NETWORKS).unwrap_or_default();
    serde_json::from_str(&json).unwrap_or_default()
}

/// The prefix that Compose gives networks, unless the application has been deployed with its own name as that.
fn prefix<'a>(project: &'a Project<'_>) -> &'a str {
    let own = format!("{}_", project.name);
    let mut deployed = project.previous.services.iter().flat_map(networks_of);
    let has_own = deployed.any(|one| one.name == project.name || one.name.starts_with(&own));
    if has_own || project.purpose == Purpose::Import {
        &project.name
    } else {
        &project.compose_name
    }
}

/// Imports, and the deployments of release 0.5.0 and before, name the default network without `_default`. It keeps
/// that name, because another one would restart all services, and cut off other applications.
fn has_short_default_network(project: &Project<'_>) -> bool {
    let usual = format!("{}_{DEFAULT}", prefix(project));
    let mut deployed = project.previous.services.iter().flat_map(networks_of);
    if deployed.any(|network| network.name == usual) {
        return false;
    }

    let mut of_others = project.others.iter().flat_map(|other| &other.networks);
    project.purpose == Purpose::Import
        || !project.previous.services.is_empty()
        || of_others.any(|network| network.external && network.name == project.name)
}

fn declared(project: &Project<'_>, key: &str) -> anyhow::Result<Network> {
    let name = if key == DEFAULT && has_short_default_network(project) {
        project.name.clone()
    } else {
        format!("{}_{key}", prefix(project))
    };
    let mut network = Network { name, ..Network::default() };

    let Some(declared) = project.declared("networks", key) else {
        ensure!(
            key == DEFAULT,
            "it joins the network {key}, which the file does not define; add it under networks"
        );
        return Ok(network);
    };
    if let Some(name) = external_name(key, declared) {
        return Ok(Network { name: name.to_owned(), external: true, ..network });
    }
    if let Some(name) = text(declared, "name") {
        network.name = name.to_owned();
    }
    ensure!(
        network.name.starts_with(|c: char| c.is_ascii_alphanumeric()),
        "'{}' is not the name of a network",
        network.name
    );

    let options = &mut network.options;
    match text(declared, "driver") {
        None | Some("bridge") => {}
        Some("overlay") => anyhow::bail!(
            "line {}: the network {key} is an overlay, which the cluster does not build; remove its driver, and give \
             the services that other nodes must reach an x-systole.address",
            declared.line
        ),
        Some(driver) => options.push(format!("--driver={driver}")),
    }
    options.extend(is_true(declared, "internal").then(|| INTERNAL.to_owned()));
    options.extend(is_true(declared, "enable_ipv6").then(|| "--ipv6".to_owned()));
    options.extend(as_options("opt", declared.get("driver_opts")));
    options.extend(as_options("label", declared.get("labels")));
    // Any container can join a network of one host.
    declared.get("attachable").and_then(YamlNode::flag);

    if let Some(ipam) = declared.get("ipam") {
        ipam.get("driver").inspect(|driver| driver.expect(&["default"]));
        for range in ipam.get("config").map(YamlNode::items).unwrap_or_default() {
            for (key, option) in
                [("subnet", "subnet"), ("gateway", "gateway"), ("ip_range", "ip-range")]
            {
                options.extend(text(range, key).map(|value| format!("--{option}={value}")));
            }
        }
    }
    Ok(network)
}
