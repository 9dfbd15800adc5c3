//! Finds the files and the variables of a project, as Compose does.

use std::path::{Path, PathBuf};

use super::env_file;
use super::variables::{Values, Variables};

/// Environment variables, with `.env` as fallback.
pub(crate) fn variables_of(directory: &Path, notes: &mut Vec<String>) -> anyhow::Result<Variables> {
    let outer = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut variables = Variables::new(outer.collect());
    let mut own = Values::new();

    let path = directory.join(".env");
    // Python's virtual environments are directories that often have this name.
    if !path.is_dir() && !path.try_exists().is_ok_and(|exists| !exists) {
        env_file::parse(
            &path.to_string_lossy(),
            &common_fs::read_input(&path)?,
            &variables,
            &mut own,
            notes,
        )?;
    }
    own.append(&mut variables.known);
    variables.known = own;
    Ok(variables)
}

/// The files that Compose looks for, in its order.
const USUAL_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

/// The files that Compose would read in the current directory; none if it has none.
///
/// # Errors
/// If `.env` cannot be read.
pub fn compose_files() -> anyhow::Result<Vec<PathBuf>> {
    let variables = variables_of(Path::new("."), &mut Vec::new())?;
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
pub(crate) fn usual_override(file: &Path) -> Option<PathBuf> {
    let name = file.file_name()?.to_str()?;
    if !USUAL_FILES.contains(&name) {
        return None;
    }
    let others = ["override.yml", "override.yaml"].map(|end| file.with_extension(end));
    others.into_iter().find(|other| other.exists())
}
