//! The environment of a service: `environment` and `env_file`.

use std::path::Path;

use anyhow::ensure;

use super::service::{Service, absolute, pairs};
use super::variables::Values;
use super::{Fatal, Project, env_file};
use crate::file;
use crate::yaml::YamlNode;

impl Service {
    /// Writes all variables to a file, since secrets cannot be reliably identified by name.
    pub(super) fn environment(&mut self, project: &Project, part: &YamlNode) -> anyhow::Result<()> {
        for (text, item) in pairs(part) {
            // A bare name inherits its value from the environment.
            let inherited = || Some((text.as_str(), project.variables.get(&text)?));
            if let Some((name, value)) = text.split_once('=').or_else(inherited) {
                project.variables.charge_bytes(value.len()).map_err(Fatal)?;
                let line = self.variable(item.line, name, value);
                self.environment.extend(line);
            }
        }
        Ok(())
    }

    /// Formats a variable for the container engine's env file, if it is representable.
    fn variable(&mut self, line: usize, name: &str, value: &str) -> Option<String> {
        if value.contains(['\n', '\r']) {
            let service = &self.name;
            self.notes.push(format!(
                "line {line}: the variable {name} of the service {service} is skipped because its value \
                 spans several lines; put the value in a file and use 'secrets'"
            ));
            return None;
        }
        Some(format!("{name}={value}"))
    }

    /// Container engines read env files literally. Where Compose would read them differently, the values are
    /// copied.
    pub(super) fn env_files(&mut self, project: &Project, part: &YamlNode) -> anyhow::Result<()> {
        let (mut paths, mut values, mut own) = (Vec::new(), Vec::new(), Values::new());
        let mut are_literal = true;
        for item in part.items() {
            let Some(path) = item.text().or_else(|| item.get("path")?.text()) else {
                item.reject();
                continue;
            };
            let path = absolute(&project.directory, path);
            let is_optional = item.get("required").and_then(YamlNode::flag) == Some(false);
            let is_raw = item.get("format").inspect(|format| format.expect(&["raw"])).is_some();
            if Path::new(&path).try_exists().is_ok_and(|exists| !exists) {
                if !is_optional {
                    self.notes.push(format!(
                        "line {}: {path} does not exist; the service does not start without it",
                        item.line
                    ));
                    paths.push(path);
                }
                continue;
            }
            let text = file::read(Path::new(&path)).map_err(Fatal)?;
            project.variables.charge_bytes(text.len()).map_err(Fatal)?;
            // Container engines cannot read UTF-16, which has zero bytes.
            are_literal &= !common_fs::bounded::read(&path, common_fs::SETTINGS_MAX)
                .is_ok_and(|bytes| bytes.contains(&0));
            let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
            if is_raw {
                values.extend(lines.map(str::to_owned));
            } else {
                let all =
                    env_file::parse(&path, &text, &project.variables, &mut own, &mut self.notes);
                let all = all.map_err(Fatal)?;
                are_literal &= lines.eq(all.iter().map(|(name, value)| format!("{name}={value}")));
                values.extend(
                    all.iter().filter_map(|(name, value)| self.variable(item.line, name, value)),
                );
            }
            paths.push(path);
        }
        if !are_literal {
            // Values from 'environment' come last and take precedence.
            self.environment.splice(0..0, values);
            self.notes.push(format!(
                "line {}: the values in {} are copied because the container engine does not support their \
                 quotes, comments or variables; import the file again after changes",
                part.line,
                paths.join(", ")
            ));
            paths.retain(|path| !Path::new(path).exists());
        }
        for path in paths {
            ensure!(
                self.option(&format!("--env-file={path}")),
                "its env_file name contains whitespace"
            );
            self.env_files.push(path);
        }
        Ok(())
    }
}
