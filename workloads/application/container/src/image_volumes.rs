//! Keeps the data in the volumes that a service's image declares, and on which nothing is mounted.
//!
//! The runtime would give each new container empty ones. Compose passes them on, so each replica gets named volumes of
//! the runtime instead. Nothing deletes those.

use std::collections::BTreeMap;

use cib_model::container::RunOptions;
use cib_model::container::copy::image_volume_name;
use resource_agents_agents::ocf::Failure;

use super::command::Command;
use super::config::Config;

/// The paths in the container that would get an anonymous volume. The image must be on the host.
pub(super) fn unmounted(command: &Command, config: &Config) -> Result<Vec<String>, Failure> {
    let format = "{{json .Config.Volumes}}";
    let json = command.call_successfully(&[
        "image",
        "inspect",
        "--format",
        format,
        config.image_to_run(),
    ])?;
    let declared: Option<BTreeMap<String, serde_json::Value>> = serde_json::from_str(&json)
        .map_err(|error| {
            Failure::generic(format!("Cannot read the volumes of {}: {error}", config.image))
        })?;

    let mounted = targets(&config.run_opts);
    let mut paths: Vec<String> =
        declared.unwrap_or_default().keys().map(|path| normal(path)).collect();
    paths.retain(|path| !mounted.contains(path));
    paths.dedup();
    Ok(paths)
}

/// Mounts a named volume wherever the container would get an anonymous one. Returns their names.
pub(super) fn mount(command: &Command, config: &mut Config) -> Result<Vec<String>, Failure> {
    let declared = unmounted(command, config)?;
    config.run_opts.extend(declared.iter().map(|path| format!("--volume={path}")));

    let mut names = Vec::new();
    for option in &mut config.run_opts {
        if let Some(path) = option.strip_prefix("--volume=").filter(|path| !path.contains(':')) {
            let name = image_volume_name(&config.name, &normal(path));
            *option = format!("--volume={name}:{path}");
            names.push(name);
        }
    }
    Ok(names)
}

fn normal(path: &str) -> String {
    let parts: Vec<&str> = path.split('/').filter(|part| !["", "."].contains(part)).collect();
    format!("/{}", parts.join("/"))
}

/// The paths in the container on which these arguments of `run` mount something.
fn targets(options: &[String]) -> Vec<String> {
    RunOptions::parse(options).mounts.iter().map(|mount| normal(&mount.target)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_mount_covers_its_target() {
        let options =
            "--volume=/srv/a:/a/:ro -v /b --tmpfs=/c:size=1m --mount type=tmpfs,dst=/d -e X=/e";
        let options: Vec<String> = options.split(' ').map(str::to_owned).collect();
        assert_eq!(targets(&options), ["/a", "/b", "/c", "/d"]);
    }

    #[test]
    fn similar_paths_get_different_volumes() {
        assert!(image_volume_name("db-podman-0", "/a/b").starts_with("db-podman-0_a_b-"));
        assert_ne!(
            image_volume_name("db-podman-0", "/a/b"),
            image_volume_name("db-podman-0", "/a_b")
        );
    }
}
