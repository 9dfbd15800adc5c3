//! Finds out whether a host would accept a container, without starting it. A deployment does that on every node
//! before it changes anything.

use super::config::Config;
use super::{health, host, networks, volumes};
use crate::ocf::Failure;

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
    command.with_scratch_container(config, &arguments, |name| {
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
    let replaced = |word: &String| {
        let (option, mount) = word
            .strip_prefix("--volume=")
            .map_or(("", word.as_str()), |mount| ("--volume=", mount));
        let mut fields = mount.split(':');
        match (fields.next(), fields.next()) {
            (Some(source), Some(target)) if config.creates(source) => {
                format!("{option}/proc/fs:{target}")
            }
            _ => word.clone(),
        }
    };
    arguments.iter().map(replaced).collect()
}
