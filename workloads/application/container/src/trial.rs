//! Finds out whether a host would accept a container, without starting it. A deployment does that on every node
//! before it changes anything.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use application_workload::application::HostPort;
use application_workload::deployment::CLUSTER_ADDRESSES;
use cib_model::container::{Flag, Mount, Occurrence, RunOptions};
use resource_agents_agents::ocf::{Context, Failure};

use super::config::Config;
use super::{health, host, networks, volumes};

/// Prepares the host, and creates and removes the container. Returns warnings. The image must be on the host.
pub(super) fn try_out(config: &Config) -> Result<Vec<String>, Failure> {
    let command = config.command()?;
    host::ensure_paths(config)?;
    ensure_devices(&config.run_opts)?;

    let mut warnings = Vec::new();
    for network in &config.networks {
        networks::ensure(&command, network)?;
        warnings
            .extend(networks::check(&command, network).err().and_then(|failure| failure.reason));
    }
    for volume in &config.volumes {
        volumes::ensure_in_runtime(&command, volume)?;
    }

    // The container whose namespaces it joins may not exist yet.
    let arguments = command.container_arguments(config);
    if arguments.iter().any(|word| word.starts_with("--") && word.contains("=container:")) {
        return Ok(warnings);
    }

    let arguments = without_data(config, &arguments);
    command.with_scratch_container(&config.name, &arguments, |name| {
        if config.health.as_ref().is_some_and(|health| health.from_image)
            && health::of_image(&command, name)?.is_empty()
        {
            warnings.push(
                "the image has no HEALTHCHECK, so the container counts as healthy once it runs"
                    .to_owned(),
            );
        }
        Ok(())
    })?;
    Ok(warnings)
}

/// Fails if a port is published on an address that neither this host has nor the cluster brings. An engine notices
/// that only when it starts the container.
pub(super) fn ensure_addresses(context: &Context, config: &Config) -> Result<(), Failure> {
    // The deployment of an earlier release does not say which addresses move.
    let Some(json) = context.variable(&format!("OCF_RESKEY_{CLUSTER_ADDRESSES}")) else {
        return Ok(());
    };
    let floating: Vec<IpAddr> = serde_json::from_str(json).unwrap_or_default();

    let options = RunOptions::parse(&config.run_opts);
    let ports = config.ports.iter().chain(&options.ports);
    for address in ports.filter_map(|port| HostPort::parse(port)?.address()) {
        let is_missing = UdpSocket::bind((address, 0))
            .is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable);
        if is_missing && !floating.contains(&address) {
            return Err(Failure::generic(format!(
                "it lacks the address {address}, on which a port is published; publish the port without an address, \
                 or on an x-systole.address, or limit the service with x-systole.nodes"
            )));
        }
    }
    Ok(())
}

/// Docker looks for a device only when it starts the container.
fn ensure_devices(options: &[String]) -> Result<(), Failure> {
    for mapping in options.iter().filter_map(|word| word.strip_prefix("--device=")) {
        let device = mapping.split(':').next().unwrap_or(mapping);
        if device.starts_with('/') && !Path::new(device).exists() {
            return Err(Failure::generic(format!(
                "it lacks the device {device}; limit the service with x-systole.nodes"
            )));
        }
    }
    Ok(())
}

/// Replaces the sources that only a start creates, or whose storage may be mounted on another node.
fn without_data(config: &Config, arguments: &[String]) -> Vec<String> {
    let mut replaced = arguments.to_vec();
    for found in Occurrence::all(arguments).iter().filter(|found| found.flag == Flag::Volume) {
        let Mount { source, target, .. } = Mount::parse(&found.value);
        if volumes::is_created_at_start(config, &source) {
            found.set(&mut replaced, &format!("/proc/fs:{target}"));
        }
    }
    replaced
}
