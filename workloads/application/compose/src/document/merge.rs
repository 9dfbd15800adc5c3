//! Makes one tree of a project's files: the Compose file, the files that override it, and those that they include.
//!
//! Source: "Merge and override" and "Include" in the Compose Specification.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::load::{interpolate, parse};
use super::paths::absolute;
use super::values::{text, texts};
use super::variables::{Values, Variables};
use super::yaml::YamlNode;
use super::{env_file, extends};

const DEPTH_MAX: usize = 10;
/// The top-level keys that an included file contributes.
const DEFINITIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// Combines files of which each overrides the previous ones. The paths in all of them are relative to `directory`.
pub(crate) fn combine(
    files: Vec<YamlNode>,
    directory: &Path,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<YamlNode> {
    Loader { notes, depth: 0 }.combine(files, directory, variables)
}

struct Loader<'a> {
    notes: &'a mut Vec<String>,
    depth: usize,
}

impl Loader<'_> {
    fn combine(
        &mut self,
        files: Vec<YamlNode>,
        directory: &Path,
        variables: &Variables,
    ) -> anyhow::Result<YamlNode> {
        let mut combined: Option<YamlNode> = None;
        for mut root in files {
            interpolate(&mut root, variables, self.notes)?;
            if let Some(include) = root.take("include") {
                // A later file takes precedence, and the including one over all.
                for item in include.items().iter().rev() {
                    let included = self.include(item, directory, variables);
                    let included =
                        included.with_context(|| format!("line {}: include", item.line))?;
                    override_with(&mut root, included);
                }
            }
            extends::resolve(&mut root, directory, variables, self.notes)?;

            if let Some(earlier) = combined {
                override_with(&mut root, earlier);
            }
            combined = Some(root);
        }
        combined.context("it names no file")
    }

    /// An included file is a project of its own, with its own directory and `.env`.
    fn include(
        &mut self,
        item: &YamlNode,
        directory: &Path,
        outer: &Variables,
    ) -> anyhow::Result<YamlNode> {
        ensure!(
            self.depth < DEPTH_MAX,
            "a file includes itself, or more than {DEPTH_MAX} files in a row"
        );
        let resolve = |path: &str| PathBuf::from(absolute(directory, path));
        let written = texts(if item.is_map() { item.get("path") } else { Some(item) });
        if let Some(remote) =
            written.iter().find(|path| path.contains("://") || path.starts_with("git@"))
        {
            bail!(
                "{} is not a local file; download it first",
                cib_model::redaction::value("", remote)
            );
        }

        let paths: Vec<PathBuf> = written.iter().map(|path| resolve(path)).collect();
        let first = paths.first().context("it names no file")?;
        let own_directory =
            text(item, "project_directory").map_or_else(|| first.with_file_name(""), resolve);
        let mut env_files: Vec<PathBuf> =
            texts(item.get("env_file")).iter().map(|path| resolve(path)).collect();
        if let Some((_, keys)) = item.unused().first() {
            bail!(
                "it has no setting {}; it takes path, project_directory and env_file",
                keys.join(".")
            );
        }

        if env_files.is_empty() {
            env_files.extend(Some(own_directory.join(".env")).filter(|path| path.is_file()));
        }
        let mut own = Values::new();
        for path in env_files {
            outer.note_input(&path);
            env_file::parse(
                &path.to_string_lossy(),
                &common_fs::read_input(&path)?,
                outer,
                &mut own,
                self.notes,
            )?;
        }
        let variables = outer.with_defaults(own)?;

        let files = paths.iter().map(|path| parse(path, &variables, self.notes));
        let files = files.collect::<anyhow::Result<Vec<YamlNode>>>()?;
        self.depth += 1;
        let mut root = self.combine(files, &own_directory, &variables)?;
        self.depth -= 1;

        // Only the including project has a name.
        root.take("name");
        adopt(&mut root, &own_directory, directory, &variables)?;
        Ok(root)
    }
}

/// Makes an included tree independent of its directory and its variables.
fn adopt(root: &mut YamlNode, from: &Path, to: &Path, variables: &Variables) -> anyhow::Result<()> {
    for service in root.get_mut("services").map(YamlNode::values_mut).unwrap_or_default() {
        extends::rebase(service, from, to)?;

        let Some(environment) = service.get_mut("environment") else { continue };
        environment.fill_in(|name| variables.get(name));
    }

    for kind in ["secrets", "configs"] {
        for declared in root.get_mut(kind).map(YamlNode::values_mut).unwrap_or_default() {
            if let Some(path) = declared.get_mut("file") {
                path.replace(&mut |_, path| Ok(absolute(from, path)))?;
            }
        }
    }
    for volume in root.get_mut("volumes").map(YamlNode::values_mut).unwrap_or_default() {
        if let Some(device) = volume.get_mut("driver_opts").and_then(|all| all.get_mut("device")) {
            device.replace(&mut |_, path| {
                Ok(if path.starts_with('.') { absolute(from, path) } else { path.to_owned() })
            })?;
        }
    }
    Ok(())
}

/// Adds to `root` what it does not override of `base`.
fn override_with(root: &mut YamlNode, mut base: YamlNode) {
    for kind in DEFINITIONS {
        let Some(inherited) = base.take(kind) else { continue };
        let mut own = root.take(kind).unwrap_or_else(|| inherited.emptied());
        if kind == "services" {
            own.inherit_each(inherited, &extends::inherit_service);
        } else {
            own.inherit(inherited);
        }
        root.insert(kind, own);
    }
    root.inherit(base);
}
