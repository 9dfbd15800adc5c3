//! `extends`: a service inherits the settings of another, which may be in another file.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::load;
use super::paths::absolute;
use super::variables::Variables;
use super::yaml::YamlNode;

const DEPTH_MAX: usize = 10;
/// The lists that a service replaces instead of extending them.
const REPLACED: [&str; 2] = ["command", "entrypoint"];
/// The lists that can be written as a single value.
const JOINED: [&str; 5] = ["dns", "dns_opt", "dns_search", "env_file", "tmpfs"];

struct Resolver<'a> {
    variables: &'a Variables,
    notes: &'a mut Vec<String>,
}

/// Replaces each `extends` with the settings that it stands for. Messages about those name its line.
pub(crate) fn resolve(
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
        base.relocate(&extends.line);
        inherit_service(service, base);
        Ok(())
    }

    fn services_in(&mut self, path: &Path) -> anyhow::Result<YamlNode> {
        let mut root = load::parse(path, self.variables, self.notes)?;
        load::interpolate(&mut root, self.variables, self.notes)?;
        root.take("services").with_context(|| format!("{} defines no services", path.display()))
    }
}

/// Adds the settings of `base` that a service does not override.
pub(crate) fn inherit_service(service: &mut YamlNode, base: YamlNode) {
    for key in REPLACED {
        service.get_mut(key).into_iter().for_each(YamlNode::make_final);
    }
    for key in JOINED {
        service.get_mut(key).into_iter().for_each(YamlNode::make_list);
    }
    let test = service.get_mut("healthcheck").and_then(|check| check.get_mut("test"));
    test.into_iter().for_each(YamlNode::make_final);

    // A name without a value takes that of the deployment's environment, and not the inherited one.
    if let Some(environment) = service.get_mut("environment") {
        environment.list_to_map();
        environment.values_mut().into_iter().for_each(YamlNode::make_final);
    }
    service.inherit(base);
}

/// Makes the paths of a service, which are relative to the directory `from`, relative to `to`. They stay relative,
/// because that marks them as files of the application.
pub(crate) fn rebase(service: &mut YamlNode, from: &Path, to: &Path) -> anyhow::Result<()> {
    let common =
        from.components().zip(to.components()).take_while(|(one, other)| one == other).count();
    let mut way = PathBuf::from(".");
    way.extend(to.components().skip(common).map(|_| ".."));
    way.extend(from.components().skip(common));

    for (setting, key) in [("env_file", "path"), ("volumes", "source")] {
        for item in service.get_mut(setting).map(YamlNode::items_mut).unwrap_or_default() {
            let is_path = setting == "env_file"
                || item.get_mut("type").is_some_and(|kind| kind.peek() == Some("bind"));
            let Some(path) = (if item.is_map() { item.get_mut(key) } else { Some(item) }) else {
                continue;
            };
            path.replace(&mut |_, text| {
                let is_relative =
                    text.starts_with('.') || (is_path && !text.starts_with(['/', '~']));
                Ok(if is_relative { format!("{}/{text}", way.display()) } else { text.to_owned() })
            })?;
        }
    }
    Ok(())
}
