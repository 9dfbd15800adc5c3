//! Makes one tree of a project's files: the Compose file, the files that override it, and those that they include.
//!
//! Source: "Merge and override" and "Include" in the Compose Specification.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::mounts::absolute;
use super::options::{text, texts};
use super::variables::{Values, Variables};
use super::{env_file, extends};
use crate::file;
use crate::yaml::{self, YamlNode};

/// The files that Compose looks for, in its order.
const USUAL_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const DEPTH_MAX: usize = 10;
/// The top-level keys that an included file contributes.
const DEFINITIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// The files that Compose would read in the current directory; none if it has none.
///
/// # Errors
/// If `.env` cannot be read.
pub fn compose_files() -> anyhow::Result<Vec<PathBuf>> {
    let variables = super::variables_of(Path::new("."), &mut Vec::new())?;
    if let Some(list) = variables.get("COMPOSE_FILE").filter(|list| !list.is_empty()) {
        let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty());
        return Ok(list.split(separator.unwrap_or(":")).map(PathBuf::from).collect());
    }

    let Some(file) = USUAL_FILES.iter().map(PathBuf::from).find(|path| path.exists()) else {
        return Ok(Vec::new());
    };
    let other = usual_override(&file);
    Ok([file].into_iter().chain(other).collect())
}

/// The override file next to a file with a default name.
pub(super) fn usual_override(file: &Path) -> Option<PathBuf> {
    let name = file.file_name()?.to_str()?;
    if !USUAL_FILES.contains(&name) {
        return None;
    }
    let others = ["override.yml", "override.yaml"].map(|end| file.with_extension(end));
    others.into_iter().find(|other| other.exists())
}

/// Reads a file other than the first one. Messages about its lines name it.
pub(super) fn parse(
    path: &Path,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<YamlNode> {
    let shown = path.display().to_string();
    let text = file::read(path)?;

    let mut own_notes = Vec::new();
    let mut root = yaml::read(&text, &mut own_notes).with_context(|| shown.clone())?;
    notes.extend(own_notes.iter().map(|note| format!("{shown}, {note}")));
    ensure!(root.is_map(), "{shown} is not a Compose file");
    variables.charge_bytes(text.len() + root.weight())?;

    root.name_file(&shown.into());
    Ok(root)
}

pub(super) fn interpolate(
    root: &mut YamlNode,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    root.replace(&mut |line, text| {
        variables.interpolate(&format!("line {line}"), text, &Values::new(), notes)
    })
}

/// Combines files of which each overrides the previous ones. The paths in all of them are relative to `directory`.
pub(super) fn combine(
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
            env_file::parse(
                &path.to_string_lossy(),
                &file::read(&path)?,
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
