//! Finds out whether a host would accept a container, without starting it. A deployment does that on every node
//! before it changes anything.

use cib_model::container::{Flag, Mount, Occurrence};
use resource_agents_agents::ocf::Failure;

use super::config::Config;
use super::{health, host, networks, volumes};

/// Prepares the host, and creates and removes the container. Returns warnings. The image must be on the host.
pub(super) fn try_out(config: &Config) -> Result<Vec<String>, Failure> {
    let command = config.command()?;
    host::ensure_paths(config)?;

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
