//! `extends`: a service inherits the settings of another, which may be in another file.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::mounts::absolute;
use super::variables::{Values, Variables};
use crate::file;
use crate::yaml::{self, YamlNode};

const DEPTH_MAX: usize = 10;
/// The lists that a service replaces instead of extending them.
const REPLACED: [&str; 3] = ["command", "entrypoint", "test"];

struct Resolver<'a> {
    variables: &'a Variables,
    notes: &'a mut Vec<String>,
}

/// Replaces each `extends` with the settings that it stands for. Messages about those name its line.
pub(super) fn resolve(
    root: &mut YamlNode,
    directory: &Path,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let Some(services) = root.get_mut("services") else { return Ok(()) };
    let original = services.clone();
    let mut resolver = Resolver { variables, notes };

    for (name, part) in original.entries() {
        if let Some(service) = services.get_mut(name) {
            let extended = resolver.extend(service, &original, directory, 0);
            extended.with_context(|| format!("line {}: the service {name}", part.line))?;
        }
    }
    Ok(())
}

impl Resolver<'_> {
    /// `siblings` are the services in the same file, which is in `directory`.
    fn extend(
        &mut self,
        service: &mut YamlNode,
        siblings: &YamlNode,
        directory: &Path,
        depth: usize,
    ) -> anyhow::Result<()> {
        let Some(extends) = service.take("extends") else { return Ok(()) };
        ensure!(depth < DEPTH_MAX, "it extends itself, or more than {DEPTH_MAX} services in a row");

        let name = extends
            .text()
            .or_else(|| extends.get("service")?.text())
            .context("extends names no service")?;
        let path = extends
            .get("file")
            .and_then(YamlNode::text)
            .map(|path| PathBuf::from(absolute(directory, path)));
        if let Some((_, keys)) = extends.unused().first() {
            anyhow::bail!("extends has no setting {}; it takes service and file", keys.join("."));
        }

        let other_file = path.as_deref().map(|path| self.services_in(path)).transpose()?;
        let siblings = other_file.as_ref().unwrap_or(siblings);
        let base_directory = path.as_deref().and_then(Path::parent).unwrap_or(directory);
        let mut base = siblings
            .get(name)
            .with_context(|| format!("it extends {name}, which does not exist"))?
            .clone();
        self.variables.charge_bytes(base.weight())?;

        self.extend(&mut base, siblings, base_directory, depth + 1)?;
        if base_directory != directory {
            rebase(&mut base, base_directory, directory)?;
        }
        base.relocate(extends.line);
        service.inherit(base, &|key| REPLACED.contains(&key));
        Ok(())
    }

    fn services_in(&mut self, path: &Path) -> anyhow::Result<YamlNode> {
        let shown = path.display();
        let text = file::read(path)?;
        self.variables.charge_bytes(text.len())?;

        let mut notes = Vec::new();
        let mut root = yaml::read(&text, &mut notes).with_context(|| shown.to_string())?;
        self.notes.extend(notes.iter().map(|note| format!("{shown}, {note}")));
        root.replace(&mut |line, text| {
            self.variables.interpolate(
                &format!("{shown}, line {line}"),
                text,
                &Values::new(),
                self.notes,
            )
        })?;
        root.take("services").with_context(|| format!("{shown} defines no services"))
    }
}

/// Makes the paths of a service, which are relative to the directory `from`, relative to `to`. They stay relative,
/// because that marks them as files of the application.
fn rebase(service: &mut YamlNode, from: &Path, to: &Path) -> anyhow::Result<()> {
    let common =
        from.components().zip(to.components()).take_while(|(one, other)| one == other).count();
    let mut way = PathBuf::from(".");
    way.extend(to.components().skip(common).map(|_| ".."));
    way.extend(from.components().skip(common));

    for (setting, key) in [("env_file", "path"), ("volumes", "source")] {
        for item in service.get_mut(setting).map(YamlNode::items_mut).unwrap_or_default() {
            let Some(path) = (if item.is_map() { item.get_mut(key) } else { Some(item) }) else {
                continue;
            };
            path.replace(&mut |_, text| {
                let is_relative = text.starts_with('.')
                    || (setting == "env_file" && !text.starts_with(['/', '~']));
                Ok(if is_relative { format!("{}/{text}", way.display()) } else { text.to_owned() })
            })?;
        }
    }
    Ok(())
}
