//! The Compose file that an application runs, and the changes of its project that it has not got.

use application_workload::application::history::History;
use cib_model::container::PAYLOAD;
use common_text::command;
use crm_procedures::edit::xml_id;
use resource_agents_agents::container_spec::Payload;

use super::{find, stored_secret};
use crate::{Cluster, ErrorKind};

/// The merged file of the latest revision as YAML, with secrets masked, and warnings.
///
/// # Errors
/// If there is no such application, or the cluster does not have its file.
pub fn compose_file(cluster: &mut Cluster, name: &str) -> anyhow::Result<(String, Vec<String>)> {
    let cib = cluster.cib()?;
    let present = find(&cib, name)?;
    let revision = History::read(&cib, name).revisions.pop();
    let Some(revision) = revision.filter(|revision| !revision.file.is_null()) else {
        return Err(ErrorKind::NotFound.error(format!(
            "the cluster does not have the Compose file of {name}; {} stores one of up to 64 KiB",
            command!("systole app deploy")
        )));
    };

    let payload_of = |service: &str| {
        let service = revision.definition.get(&xml_id(&format!("{name}-{service}")))?;
        let value_of = |parameter: &str| stored_secret(&service.id, parameter);
        Payload::from_secrets(&service.parameter(PAYLOAD)?, value_of)
    };
    let text = application_compose::print_file(&revision.file, &payload_of);

    let mut warnings = Vec::new();
    if revision.definition != present {
        warnings.push(format!(
            "other commands have changed {name} since revision {}, which this file does not show",
            revision.number
        ));
    }
    Ok((text, warnings))
}

/// Warnings about the files of an application's project on this node. There are none if the cluster does not answer.
pub fn ineffective_changes(cluster: &mut Cluster, name: &str) -> Vec<String> {
    if !cluster.is_live() {
        return Vec::new();
    }
    let (Ok(cib), Ok(info)) = (cluster.cib(), cluster.info()) else { return Vec::new() };
    let history = History::read(&cib, name);
    application_compose::ineffective_changes(&history, &info.name)
}
