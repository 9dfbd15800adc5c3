//! Reads one further file of a project, and substitutes the variables in a tree.

use std::path::Path;

use anyhow::{Context, ensure};

use super::variables::{Values, Variables};
use super::yaml::{self, YamlNode};

/// Reads a file other than the first one. Messages about its lines name it.
pub(crate) fn parse(
    path: &Path,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<YamlNode> {
    let shown = path.display().to_string();
    let text = common_fs::read_input(path)?;
    variables.note_input(path);

    let mut own_notes = Vec::new();
    let mut root = yaml::read(&text, &mut own_notes).with_context(|| shown.clone())?;
    notes.extend(own_notes.iter().map(|note| format!("{shown}, {note}")));
    ensure!(root.is_map(), "{shown} is not a Compose file");
    variables.charge_bytes(text.len() + root.weight())?;

    root.name_file(&shown.into());
    Ok(root)
}

pub(crate) fn interpolate(
    root: &mut YamlNode,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    root.replace(&mut |line, text| {
        variables.interpolate(&format!("line {line}"), text, &Values::new(), notes)
    })
}
