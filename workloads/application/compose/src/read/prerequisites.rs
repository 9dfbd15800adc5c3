//! `x-systole.depends_on`: the resources outside of the application that a service needs.

use anyhow::ensure;
use application_workload::application::{address_id, parameter};

use crate::model::project::Project;
use crate::model::service::{Prerequisite, Service};

impl Service {
    pub(crate) fn read_prerequisites(&mut self, project: &Project<'_>) -> anyhow::Result<()> {
        for id in self.extension.resources.clone() {
            let line = &self.line;
            ensure!(
                application_workload::application::containing(project.cluster.cib, &id)
                    != Some(&project.name),
                "line {line}: {id} is a service of this application; name it in depends_on itself"
            );
            let Some(resource) = project.resource(&id) else {
                ensure!(
                    project.cluster.nodes.is_empty(),
                    "line {line}: the resource {id} in x-systole.depends_on does not exist; create it first"
                );
                self.prerequisites.push(Prerequisite { id, is_promoted: false });
                continue;
            };

            // Clients can use a database only once its address has followed the promotion.
            let is_database = project.cluster.databases.contains(&id);
            if is_database && let Some(address) = project.resource(&address_id(&id)) {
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
                is_promoted: outer.is_some_and(cib_model::is_promotable),
            });
        }
        Ok(())
    }
}
