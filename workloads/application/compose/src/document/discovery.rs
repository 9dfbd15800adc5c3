//! Finds the files and the variables of a project, as Compose does.

use std::path::{Path, PathBuf};

use super::env_file;
use super::variables::{Values, Variables};

/// The files that Compose looks for, and those that override them, each in its order.
pub(crate) const USUAL_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
pub(crate) const USUAL_OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// Where a command runs.
pub(crate) struct Shell {
    pub(crate) directory: PathBuf,
    pub(crate) environment: Values,
}

impl Shell {
    pub(crate) fn of_this_process() -> Shell {
        let environment = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        // A command that names its files needs no working directory.
        let directory = std::env::current_dir().unwrap_or_default();
        Shell { directory, environment: environment.collect() }
    }

    /// The environment, and as a fallback the `.env` of each directory. An earlier directory takes precedence.
    pub(crate) fn variables(
        &self,
        directories: &[&Path],
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Variables> {
        let mut variables = Variables::new(self.environment.clone());

        let named = variables.get("COMPOSE_ENV_FILES").filter(|list| !list.is_empty());
        if let Some(list) = named {
            let files = Vec::from_iter(list.split(',').map(|name| self.directory.join(name)));
            add_env_files(&mut variables, &files, notes)?;
            return Ok(variables);
        }
        if variables.get("COMPOSE_DISABLE_ENV_FILE").and_then(cib_model::parse_bool) == Some(true) {
            return Ok(variables);
        }

        for directory in directories {
            let path = directory.join(".env");
            // Python's virtual environments are directories that often have this name.
            if !path.is_dir() && !path.try_exists().is_ok_and(|exists| !exists) {
                add_env_files(&mut variables, &[path], notes)?;
            }
        }
        Ok(variables)
    }

    /// Those in `COMPOSE_FILE`, or else the usual ones in this directory or the nearest one above it. Paths in this
    /// directory are relative, as messages show them.
    pub(crate) fn compose_files(&self) -> anyhow::Result<Vec<PathBuf>> {
        let variables = self.variables(&[&self.directory], &mut Vec::new())?;
        if let Some(list) = variables.get("COMPOSE_FILE").filter(|list| !list.is_empty()) {
            let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty());
            return Ok(list.split(separator.unwrap_or(":")).map(PathBuf::from).collect());
        }

        for directory in self.directory.ancestors() {
            let Some(file) = first_in(directory, &USUAL_FILES) else { continue };
            let files = [file].into_iter().chain(first_in(directory, &USUAL_OVERRIDES));
            let shown = |path: PathBuf| match path.strip_prefix(&self.directory) {
                Ok(relative) => relative.to_owned(),
                Err(_) => path,
            };
            return Ok(files.map(shown).collect());
        }
        Ok(Vec::new())
    }
}

/// A later file overrides an earlier one, but none overrides a variable that is known already.
fn add_env_files(
    variables: &mut Variables,
    files: &[PathBuf],
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut own = Values::new();
    for path in files {
        let text = common_fs::read_input(path)?;
        env_file::parse(&path.to_string_lossy(), &text, variables, &mut own, notes)?;
        variables.note_input(path);
    }

    own.append(&mut variables.known);
    variables.known = own;
    Ok(())
}

fn first_in(directory: &Path, names: &[&str]) -> Option<PathBuf> {
    names.iter().map(|name| directory.join(name)).find(|path| path.exists())
}

/// The files that Compose would read in the current directory; none if it has none.
///
/// # Errors
/// If `.env` cannot be read.
pub fn compose_files() -> anyhow::Result<Vec<PathBuf>> {
    Shell::of_this_process().compose_files()
}

/// The override file next to a file with a default name.
pub(crate) fn usual_override(file: &Path) -> Option<PathBuf> {
    let name = file.file_name()?.to_str()?;
    if !USUAL_FILES.contains(&name) {
        return None;
    }
    first_in(file.parent()?, &USUAL_OVERRIDES)
}
