//! The `volumes` of a service, as they are written. `storage` decides where their data is.

use std::path::Path;

use anyhow::{bail, ensure};

use super::error::Fatal;
use super::{extension, files};
use crate::document::paths::absolute;
use crate::document::values::{is_true, text};
use crate::document::yaml::{Line, YamlNode};
use crate::model::extension::OfVolume;
use crate::model::mount::{Mount, Origin};
use crate::model::project::Project;
use crate::model::service::Service;

fn origin(project: &Project<'_>, source: Option<&str>, is_bind: bool) -> Origin {
    match source {
        None => Origin::Anonymous,
        Some(path) if is_bind || path.starts_with(['/', '.', '~']) => Origin::Path {
            path: absolute(&project.directory, path),
            is_relative: !path.starts_with('/'),
        },
        Some(name) => Origin::Volume { name: name.to_owned(), subpath: None, is_seeded: true },
    }
}

impl Service {
    pub(crate) fn read_mounts(
        &mut self,
        project: &Project<'_>,
        service: &YamlNode,
    ) -> anyhow::Result<()> {
        for item in service.get("volumes").map(YamlNode::items).unwrap_or_default() {
            let mut mount = match item.text() {
                Some(text) => short_form(project, item.line.clone(), text)?,
                None if text(item, "type") == Some("tmpfs") => {
                    self.options.push(tmpfs(item));
                    continue;
                }
                None => long_form(project, item)?,
            };

            let line = &mount.line;
            ensure!(
                mount.target.starts_with('/'),
                "line {line}: the target '{}' is not an absolute path",
                mount.target
            );
            mount.target = absolute(Path::new("/"), &mount.target);
            if let Origin::Volume { name, is_seeded, .. } = &mut mount.origin {
                let is_name = !name.starts_with('-')
                    && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
                ensure!(
                    is_name,
                    "line {line}: '{name}' is not the name of a volume; begin a path with ./ or /"
                );
                *is_seeded &= mount.options.iter().all(|option| option != "nocopy");
            }
            // The first two are defaults, and the others only concern Docker Desktop.
            mount.options.retain(|option| {
                !["rw", "nocopy", "cached", "delegated", "consistent"].contains(&option.as_str())
            });

            self.mounts.retain(|earlier| earlier.target != mount.target);
            self.mounts.push(mount);
        }
        Ok(())
    }
}

/// `[SOURCE:]TARGET[:OPTIONS]`.
fn short_form(project: &Project<'_>, line: Line, text: &str) -> anyhow::Result<Mount> {
    let (source, target, options) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => (None, target, ""),
        [source, target] => (Some(source), target, ""),
        [source, target, options] => (Some(source), target, options),
        _ => bail!("line {line}: a volume has too many colons; write SOURCE:TARGET[:OPTIONS]"),
    };
    ensure!(
        source != Some(""),
        "line {line}: the mount at {target} has no source; set the variable that names it"
    );

    let options =
        options.split(',').filter(|option| !option.is_empty()).map(str::to_owned).collect();
    Ok(Mount {
        line,
        origin: origin(project, source, false),
        target: target.to_owned(),
        options,
        extension: OfVolume::default(),
    })
}

fn long_form(project: &Project<'_>, item: &YamlNode) -> anyhow::Result<Mount> {
    let line = item.line.clone();
    let kind = text(item, "type").unwrap_or("volume");
    ensure!(
        ["bind", "volume"].contains(&kind),
        "line {line}: mounts of the type {kind} are not supported"
    );
    let source = text(item, "source");
    let target = text(item, "target").unwrap_or_default();
    ensure!(
        kind == "volume" || source.is_some(),
        "line {line}: the mount at {target} has no source"
    );
    ensure!(
        ![source.unwrap_or_default(), target].concat().contains(':'),
        "line {line}: a path of a mount contains a colon"
    );

    let mut options = Vec::from_iter(is_true(item, "read_only").then(|| "ro".to_owned()));
    item.get("consistency").inspect(|consistency| consistency.accept());
    if let Some(bind) = item.get("bind") {
        options.extend(
            ["propagation", "selinux"].iter().filter_map(|key| text(bind, key)).map(str::to_owned),
        );
        bind.get("create_host_path").inspect(|creates| creates.expect(&["true"]));
    }

    let mut origin = origin(project, source, kind == "bind");
    if let (Origin::Volume { subpath, is_seeded, .. }, Some(volume)) =
        (&mut origin, item.get("volume"))
    {
        *subpath = text(volume, "subpath")
            .map(|path| absolute(Path::new("/"), path.trim_start_matches('~')));
        *is_seeded = !is_true(volume, "nocopy") && subpath.is_none();
    }

    let extension = extension::of_volume(project, item).map_err(Fatal)?;
    if extension.path.is_some()
        || (extension.home.is_some() && matches!(origin, Origin::Volume { .. }))
    {
        let reason = "a named volume has its x-systole under the top-level key volumes, and only there a path";
        return Err(Fatal(anyhow::anyhow!("line {line}: {reason}")).into());
    }
    Ok(Mount { line, origin, target: target.to_owned(), options, extension })
}

fn tmpfs(item: &YamlNode) -> String {
    let mut options = Vec::from_iter(is_true(item, "read_only").then(|| "ro".to_owned()));
    if let Some(settings) = item.get("tmpfs") {
        options.extend(
            text(settings, "size")
                .map(|size| format!("size={}", size.trim_end_matches(['b', 'B']))),
        );
        options.extend(
            settings.get("mode").and_then(files::mode).map(|mode| format!("mode={mode:o}")),
        );
    }

    let target = text(item, "target").unwrap_or_default();
    if options.is_empty() {
        format!("--tmpfs={target}")
    } else {
        format!("--tmpfs={target}:{}", options.join(","))
    }
}
