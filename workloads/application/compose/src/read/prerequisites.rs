//! `x-systole.depends_on`: the resources outside of the application that a service needs.

use anyhow::ensure;
use application_workload::application::{address_id, parameter};
use cib_xml::Node;

use super::Project;
use super::service::Service;

/// A resource without which a service does not start.
pub(super) struct Prerequisite {
    pub(super) id: String,
    /// The service needs the promotion of an instance, and not only its start.
    pub(super) is_promoted: bool,
}

pub(super) fn find<'a>(project: &Project<'a>, id: &str) -> Option<Node<'a>> {
    let found = cib_model::section(project.cib.root(), "resources")?.find_id(id)?;
    admin_ops::shared::edit::KINDS.contains(&found.name()).then_some(found)
}

impl Service {
    pub(super) fn read_prerequisites(&mut self, project: &Project<'_>) -> anyhow::Result<()> {
        for id in self.extension.resources.clone() {
            let line = &self.line;
            ensure!(
                admin_ops::workloads::application::containing(project.cib, &id)
                    != Some(&project.name),
                "line {line}: {id} is a service of this application; name it in depends_on itself"
            );
            let Some(resource) = find(project, &id) else {
                ensure!(
                    project.nodes.is_empty(),
                    "line {line}: the resource {id} in x-systole.depends_on does not exist; create it first"
                );
                self.prerequisites.push(Prerequisite { id, is_promoted: false });
                continue;
            };

            // Clients can use a database only once its address has followed the promotion.
            let is_database =
                admin_ops::workloads::database::all(project.cib).contains(&id.as_str());
            if is_database && let Some(address) = find(project, &address_id(&id)) {
                let is_shadowed = project.declared("services", &id).is_some();
                let can_have_entry = !self.joins.iter().any(|(option, _)| *option == "network");
                if can_have_entry
                    && !is_shadowed
                    && let Some(ip) = parameter(address, "ip")
                {
                    self.options.push(format!("--add-host={id}:{ip}"));
                }
                self.prerequisites.push(Prerequisite { id: address_id(&id), is_promoted: false });
                continue;
            }

            // A constraint cannot refer to a part of a clone or bundle.
            let mut lineage = std::iter::successors(Some(resource), |inner| inner.parent());
            let outer = lineage.find(|outer| matches!(outer.name(), "clone" | "master" | "bundle"));
            self.prerequisites.push(Prerequisite {
                id: outer.and_then(|outer| outer.attr("id")).unwrap_or(&id).to_owned(),
                is_promoted: outer.is_some_and(admin_ops::configure::resource::is_promotable),
            });
        }
        Ok(())
    }
}
