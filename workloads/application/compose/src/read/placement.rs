//! Swarm's `deploy.placement`. The labels of a node are its attributes.

use anyhow::{Context, ensure};

use super::extension;
use crate::document::yaml::YamlNode;
use crate::input::Purpose;
use crate::model::placement::{Condition, NAME};
use crate::model::project::Project;
use crate::model::service::Service;

impl Service {
    pub(crate) fn read_placement(
        &mut self,
        project: &Project<'_>,
        service: &YamlNode,
    ) -> anyhow::Result<()> {
        let Some(deploy) = service.get("deploy") else { return Ok(()) };
        if let Some(placement) = deploy.get("placement") {
            for item in placement.get("constraints").map(YamlNode::items).unwrap_or_default() {
                self.read_constraint(project, item)?;
            }
            if let Some(most) = placement.get("max_replicas_per_node") {
                let number = most.text().and_then(|text| text.parse().ok()).with_context(|| {
                    format!(
                        "line {}: max_replicas_per_node is not a non-negative integer",
                        most.line
                    )
                })?;
                self.placement.per_node = Some(number).filter(|number| *number > 0);
            }
            self.ensure_has_node(project, placement)?;
        }

        if deploy.get("mode").and_then(YamlNode::peek) == Some("global")
            && !project.cluster.nodes.is_empty()
        {
            let nodes = project.allowed_nodes(self).unwrap_or_default();
            self.replicas = u32::try_from(nodes.len())?.max(1);
            self.placement.per_node = Some(1);
        }
        Ok(())
    }

    fn read_constraint(&mut self, project: &Project<'_>, item: &YamlNode) -> anyhow::Result<()> {
        let line = &item.line;
        let text = item.text().unwrap_or_default();
        let must_equal = !text.contains("!=");
        let (key, value) =
            text.split_once(if must_equal { "==" } else { "!=" }).unwrap_or_default();
        let key = key.trim();
        let value = value.trim();
        let condition = |attribute: &str| Condition {
            attribute: attribute.to_owned(),
            must_equal,
            value: value.to_owned(),
        };

        match (key, must_equal, value) {
            (_, _, "") => item.reject(),
            ("node.hostname", true, _) => {
                extension::ensure_node(project, line, value)?;
                let nodes = &mut self.extension.nodes;
                ensure!(
                    nodes.is_empty() || nodes.iter().any(|node| node == value),
                    "line {line}: its other settings exclude the node {value}"
                );
                *nodes = vec![value.to_owned()];
            }
            ("node.hostname", false, _) => self.placement.conditions.push(condition(NAME)),
            // These hold for every node.
            ("node.role", true, "manager") | ("node.platform.os", true, "linux") => {}
            _ => match key.strip_prefix("node.labels.") {
                Some(label) if label.starts_with(|c: char| c.is_ascii_alphanumeric()) => {
                    self.placement.conditions.push(condition(label));
                }
                _ => item.reject(),
            },
        }
        Ok(())
    }

    fn ensure_has_node(
        &mut self,
        project: &Project<'_>,
        placement: &YamlNode,
    ) -> anyhow::Result<()> {
        if project.allowed_nodes(self).is_none_or(|nodes| !nodes.is_empty()) {
            return Ok(());
        }

        let problem = format!(
            "line {}: no node meets the placement of {}; set a label with 'systole node attribute NODE NAME=VALUE'",
            placement.line, self.name
        );
        ensure!(project.purpose == Purpose::Import, problem);
        self.notes.push(problem);
        Ok(())
    }
}
