//! The files that the cluster stores for a service: `secrets`, `configs` and read-only mounts.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use resource_agents_agents::container_spec::{Content, FILES_MAX, File, PAYLOAD_MAX};

use super::error::Fatal;
use crate::document::paths::absolute;
use crate::document::values::{MASK, is_true, text};
use crate::document::yaml::YamlNode;
use crate::model::project::Project;
use crate::model::service::Service;

/// A file mode: octal as in `0440` or `0o440`, or else decimal, as YAML reads it.
pub(crate) fn mode(part: &YamlNode) -> Option<u32> {
    let text = part.text()?;
    let mode = match text.strip_prefix("0o").or(text.strip_prefix('0')) {
        Some(octal) if !octal.is_empty() => u32::from_str_radix(octal, 8).ok(),
        _ => text.parse().ok(),
    };
    if mode.is_none() {
        part.reject();
    }
    mode
}

/// Reads a file, or a directory with everything in it.
///
/// # Errors
/// If it cannot be read, has more than `room` bytes, or contains something other than files and directories.
pub(crate) fn read_tree(root: &Path, mut room: usize) -> anyhow::Result<Vec<File>> {
    let mut files = Vec::new();
    let mut open = vec![String::new()];

    while let Some(relative) = open.pop() {
        let path = if relative.is_empty() { root.to_owned() } else { root.join(&relative) };
        let unreadable = || format!("cannot read {}", path.display());
        let metadata = path.metadata().with_context(unreadable)?;
        ensure!(relative.is_empty() || !path.is_symlink(), "{} is a symbolic link", path.display());

        let mut content = None;
        if metadata.is_dir() {
            let mut names = Vec::new();
            for entry in path.read_dir().with_context(unreadable)?.take(FILES_MAX + 1) {
                let name = entry.with_context(unreadable)?.file_name();
                let name = name
                    .to_str()
                    .with_context(|| format!("a name in {} is not UTF-8", path.display()))?;
                names.push(Path::new(&relative).join(name).display().to_string());
            }
            names.sort();
            open.extend(names.into_iter().rev());
        } else {
            ensure!(metadata.is_file(), "{} is not a regular file", path.display());
            let size = usize::try_from(metadata.len())
                .unwrap_or(usize::MAX)
                .saturating_add(relative.len());
            room = room.checked_sub(size).with_context(too_large)?;
            content = Some(Content::new(
                &common_fs::bounded::read(&path, PAYLOAD_MAX as u64).with_context(unreadable)?,
            ));
        }

        files.push(File {
            path: relative,
            mode: metadata.mode() & 0o777,
            uid: metadata.uid(),
            gid: metadata.gid(),
            content,
        });
        ensure!(files.len() + open.len() <= FILES_MAX, "it has more than {FILES_MAX} files");
    }
    Ok(files)
}

pub(crate) fn too_large() -> String {
    format!(
        "the cluster stores at most {} KiB of environment and files for a service",
        PAYLOAD_MAX >> 10
    )
}

impl Service {
    /// The bytes that its payload can still take.
    pub(crate) fn room(&self) -> usize {
        PAYLOAD_MAX.saturating_sub(self.payload.size())
    }

    pub(crate) fn read_files(
        &mut self,
        project: &Project<'_>,
        service: &YamlNode,
    ) -> anyhow::Result<()> {
        for (kind, directory) in [("secrets", "/run/secrets"), ("configs", "/")] {
            for item in service.get(kind).map(YamlNode::items).unwrap_or_default() {
                let name = item.text().or_else(|| text(item, "source")).unwrap_or_default();
                let place =
                    || format!("line {}: the {} {name}", item.line, kind.trim_end_matches('s'));
                let target = absolute(Path::new(directory), text(item, "target").unwrap_or(name));
                let mut files =
                    self.read_declared(project, kind, name, &target).with_context(place)?;

                for file in &mut files {
                    let number = |key: &str| {
                        text(item, key)
                            .map(str::parse)
                            .transpose()
                            .with_context(|| format!("{}: {key} is not a number", place()))
                    };
                    file.uid = number("uid")?.unwrap_or(file.uid);
                    file.gid = number("gid")?.unwrap_or(file.gid);
                    file.mode = item.get("mode").and_then(mode).unwrap_or(file.mode);
                }
                if kind == "secrets" {
                    let contents = files.iter().filter_map(|file| file.content.as_ref()?.bytes());
                    self.secrets.extend(contents.filter_map(|bytes| String::from_utf8(bytes).ok()));
                }

                ensure!(!target.contains(':'), "{}: its target contains a colon", place());
                self.payload.mounts.insert(target, files);
            }
        }

        project.variables.charge_bytes(self.payload.size()).map_err(Fatal)?;
        ensure!(self.payload.size() <= PAYLOAD_MAX, too_large());
        Ok(())
    }

    /// Reads what is to be stored for `target`. If this node lacks the path, as after a failover, the cluster's copy
    /// stays.
    pub(crate) fn read_stored_path(
        &mut self,
        project: &Project<'_>,
        path: &Path,
        target: &str,
    ) -> anyhow::Result<Vec<File>> {
        if path.try_exists().is_ok_and(|exists| !exists)
            && let Some(files) = self.stored_files(project, target)
        {
            self.notes.push(format!(
                "{} does not exist on this node, so {} keeps the copy that the cluster has",
                path.display(),
                self.name
            ));
            return Ok(files);
        }

        let files = read_tree(path, self.room())?;
        project.variables.note_input(path);
        Ok(files)
    }

    fn stored_files(&self, project: &Project<'_>, target: &str) -> Option<Vec<File>> {
        project.stored_payload(&self.id)?.mounts.remove(target)
    }

    fn read_declared(
        &mut self,
        project: &Project<'_>,
        kind: &str,
        name: &str,
        target: &str,
    ) -> anyhow::Result<Vec<File>> {
        let declared = project
            .declared(kind, name)
            .with_context(|| format!("it is not defined under {kind}"))?;
        declared.get("name").inspect(|name| name.accept());

        let content = if let Some(path) = text(declared, "file") {
            let path = absolute(&project.directory, path);
            return self.read_stored_path(project, Path::new(&path), target);
        } else if let Some(variable) = text(declared, "environment") {
            project
                .variables
                .get(variable)
                .with_context(|| format!("the variable {variable} is not set"))?
        } else if let Some(content) = declared.get("content").and_then(YamlNode::text) {
            content
        } else if is_true(declared, "external") {
            bail!(
                "it is external, which needs Docker Swarm; give it a file or an environment variable"
            );
        } else {
            bail!("it has no file, environment or content");
        };
        if content == MASK {
            let stored = self.stored_files(project, target);
            return stored.context("it is masked, and the cluster has no copy; write its content");
        }
        Ok(vec![File {
            mode: 0o444,
            content: Some(Content::new(content.as_bytes())),
            ..File::default()
        }])
    }
}
