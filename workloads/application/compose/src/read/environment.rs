//! The environment of a service: `env_file` and `environment`. All of it is stored as a secret, because secrets
//! cannot be reliably identified by name.

use std::path::Path;

use anyhow::{bail, ensure};

use super::error::Fatal;
use crate::document::env_file;
use crate::document::paths::absolute;
use crate::document::values::{pairs, text};
use crate::document::variables::Values;
use crate::document::yaml::{Line, YamlNode};
use crate::model::project::Project;
use crate::model::service::Service;

impl Service {
    pub(crate) fn read_environment(
        &mut self,
        project: &Project<'_>,
        service: &YamlNode,
    ) -> anyhow::Result<()> {
        let mut earlier = Values::new();
        for item in service.get("env_file").map(YamlNode::items).unwrap_or_default() {
            self.read_env_file(project, item, &mut earlier)?;
        }

        for (text, item) in service.get("environment").map(pairs).unwrap_or_default() {
            // A bare name inherits its value from the environment.
            let inherited = || Some((text.as_str(), project.variables.get(&text)?));
            if let Some((name, value)) = text.split_once('=').or_else(inherited) {
                project.variables.charge_bytes(value.len()).map_err(Fatal)?;
                self.set_variable(&item.line, name, value)?;
            }
        }
        Ok(())
    }

    fn set_variable(&mut self, line: &Line, name: &str, value: &str) -> anyhow::Result<()> {
        // The engines would read these names as comments or patterns, or reject them.
        let is_name = !name.is_empty()
            && !name.starts_with('#')
            && !name.ends_with('*')
            && !name.contains(char::is_whitespace);
        ensure!(
            is_name,
            "line {line}: a variable's name is empty or contains a space; write NAME=VALUE"
        );
        ensure!(!value.contains('\0'), "line {line}: the variable {name} contains a zero byte");

        self.payload.environment.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    /// `earlier` has the values of the service's earlier files.
    fn read_env_file(
        &mut self,
        project: &Project<'_>,
        item: &YamlNode,
        earlier: &mut Values,
    ) -> anyhow::Result<()> {
        let Some(path) = item.text().or_else(|| text(item, "path")) else {
            item.reject();
            return Ok(());
        };
        let path = absolute(&project.directory, path);
        let is_optional = item.get("required").and_then(YamlNode::flag) == Some(false);
        let is_raw = item.get("format").inspect(|format| format.expect(&["raw"])).is_some();

        if Path::new(&path).try_exists().is_ok_and(|exists| !exists) {
            if is_optional {
                return Ok(());
            }
            bail!("line {}: its env_file {path} does not exist; create it", item.line);
        }
        let text = common_fs::read_input(Path::new(&path)).map_err(|error| Fatal(error.into()))?;
        project.variables.note_input(Path::new(&path));
        project.variables.charge_bytes(text.len()).map_err(Fatal)?;

        let values = if is_raw {
            let pairs = text
                .lines()
                .filter(|line| !line.starts_with('#'))
                .filter_map(|line| line.split_once('='));
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
        } else {
            env_file::parse(&path, &text, &project.variables, earlier, &mut self.notes)
                .map_err(Fatal)?
        };
        for (name, value) in values {
            self.set_variable(&item.line, &name, &value)?;
        }
        Ok(())
    }
}
