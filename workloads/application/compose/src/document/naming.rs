//! The name of a project.

use std::path::Path;

use anyhow::ensure;

use super::discovery::Shell;
use super::variables::{Values, Variables};
use super::yaml::YamlNode;
use crate::input::Options;
use crate::names::{normalized, plain};

/// Maximum length of a project or service name, which is repeated in many ids.
pub(crate) const NAME_MAX: usize = 128;

/// What Compose calls the project. The application has the [`plain`] form of that.
pub(crate) fn project_name(
    files: &[YamlNode],
    directory: &Path,
    variables: &Variables,
    options: &Options,
    notes: &mut Vec<String>,
) -> anyhow::Result<String> {
    let written = files.iter().rev().find_map(|root| root.get("name"));
    let written = written.and_then(|part| Some((&part.line, part.text()?)));
    let written = written.map(|(line, text)| {
        variables.interpolate(&format!("line {line}"), text, &Values::new(), notes)
    });
    let candidates = [
        options.project.clone(),
        variables.get("COMPOSE_PROJECT_NAME").map(str::to_owned),
        written.transpose()?,
        directory.file_name().map(|name| name.to_string_lossy().into_owned()),
    ];
    let chosen = candidates.into_iter().flatten().find(|name| !name.is_empty());
    let name = normalized(&chosen.unwrap_or_default());
    ensure!(!plain(&name).is_empty(), "the project has no name; specify one with --project");
    ensure!(plain(&name).len() <= NAME_MAX, "the project name has more than {NAME_MAX} characters");
    Ok(name)
}

/// The name under which release 0.5.0 has deployed a project. It read only the `.env` beside the first file.
pub(crate) fn former_name(
    files: &[YamlNode],
    directory: &Path,
    options: &Options,
) -> Option<String> {
    let variables = Shell::of_this_process().variables(&[directory], &mut Vec::new()).ok()?;
    let name = project_name(files, directory, &variables, options, &mut Vec::new()).ok()?;
    Some(plain(&name))
}
