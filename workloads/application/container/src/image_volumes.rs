//! Keeps the data in the volumes that a container's image declares, and on which nothing is mounted.
//!
//! The runtime would give each new container empty ones. Compose passes them on, so each replica gets named volumes of
//! the runtime instead. Nothing deletes those.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use application_workload::remnants::is_anonymous;
use cib_model::container::RunOptions;
use cib_model::container::copy::image_volume_name;
use common_fs::durable::Access;
use resource_agents_agents::ocf::Failure;

use super::command::Command;
use super::config::Config;
use super::payload::PROGRAMS;

/// A hung engine must not make a probe time out.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);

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

    let name_of = |path: &str| {
        let name = image_volume_name(&config.name, &normal(path));
        std::fs::read_to_string(adoption_record(&name)).unwrap_or(name)
    };
    Ok(name_anonymous(&mut config.run_opts, name_of))
}

/// Gives a name to each volume among these arguments of `run` that has none. Returns the names.
fn name_anonymous(options: &mut [String], name_of: impl Fn(&str) -> String) -> Vec<String> {
    let mut names = Vec::new();
    let mut follows_flag = false;

    for option in options {
        let prefix = if follows_flag { "" } else { "--volume=" };
        follows_flag = matches!(option.as_str(), "-v" | "--volume");

        let Some(path) = option.strip_prefix(prefix) else { continue };
        if path.starts_with('/') && !path.contains(':') {
            let name = name_of(path);
            *option = format!("{prefix}{name}:{path}");
            names.push(name);
        }
    }
    names
}

/// The file that names the anonymous volume which is used in place of the volume `name`.
fn adoption_record(name: &str) -> PathBuf {
    Path::new(PROGRAMS).join(".image-volumes").join(name)
}

/// Records the anonymous volumes of an existing container, so that its successors get their data. Returns whether it
/// has any of those, or of the named ones that take their place.
pub(super) fn adopt(config: &Config) -> Result<bool, Failure> {
    let format = r#"{{range .Mounts}}{{if eq .Type "volume"}}{{.Name}} {{println .Destination}}{{end}}{{end}}"#;
    let engine = config.command()?.within(INSPECTION_TIMEOUT);
    let mounts =
        engine.call_successfully(&["container", "inspect", "--format", format, &config.name])?;

    let mut has_any = false;
    for (volume, path) in mounts.lines().filter_map(|line| line.split_once(' ')) {
        let name = image_volume_name(&config.name, &normal(path));
        has_any |= volume == name;
        if !is_anonymous(volume) {
            continue;
        }
        has_any = true;

        let record = adoption_record(&name);
        common_fs::durable::create_directories(&record.with_file_name(""), 0o700)
            .and_then(|()| common_fs::durable::replace(&record, volume, Access::PRIVATE))
            .map_err(|error| {
                Failure::generic(format!("Cannot write {}: {error}", record.display()))
            })?;
    }
    Ok(has_any)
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
    fn every_spelling_of_an_anonymous_volume_gets_a_name() {
        let options = "--volume=/a -v /b --volume /c -v /host:/d -w /e";
        let mut options: Vec<String> = options.split(' ').map(str::to_owned).collect();

        let names = name_anonymous(&mut options, |path| path.replace('/', "own-"));

        assert_eq!(names, ["own-a", "own-b", "own-c"]);
        let named = "--volume=own-a:/a -v own-b:/b --volume own-c:/c -v /host:/d -w /e";
        assert_eq!(options.join(" "), named);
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
