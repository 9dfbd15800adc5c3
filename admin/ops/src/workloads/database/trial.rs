//! Has the nodes try new settings on scratch servers, for a dry run. The real change leaves that to the supervisors.

use cib_xml::Node;
use database_replication::{Survey, names};

use super::{Snapshot, parameters};
use crate::shared::edit::pairs_of;
use crate::state::inquiry;
use crate::{Cluster, ErrorKind};

/// Tries the parameters of `primitive` on each node that has the data. Returns the nodes on which that was not possible.
///
/// # Errors
/// If a node would refuse them.
pub(super) fn try_on_nodes(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
    primitive: Node<'_>,
) -> anyhow::Result<Vec<String>> {
    const ADDRESS: &str = "replication_address";
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());

    // A scratch server needs no secret.
    let mut common = pairs_of(primitive, "instance_attributes");
    common.retain(|(name, _)| {
        name != "password" && name != ADDRESS && !parameters::SECRETS.contains(&name.as_str())
    });
    common.push(pair("password", "unused"));
    common.push(pair(names::QUESTION, names::TRIAL));
    common.push(pair("CRM_meta_clone_max", &snapshot.database.instances.to_string()));

    let mut calls = Vec::new();
    let mut untried = Vec::new();
    for (node, report) in &snapshot.database.reports {
        // Files that a job is replacing would make any setting fail.
        if report.position.is_none() {
            untried.push(node.clone());
            continue;
        }
        let mut params = common.clone();
        params.push(pair(ADDRESS, &report.details.host));
        calls.push(inquiry::survey(node, "postgresql", &snapshot.id, params));
    }

    let mut results = inquiry::calls(cluster, &calls)?.unwrap_or_default().into_iter();
    for call in calls {
        let output = results.next().and_then(|result| inquiry::output_of(result.ok()?).ok());
        let survey = output.and_then(|text| Survey::decode(&text));
        let Some(Survey { error: None, obstacles, .. }) = survey else {
            untried.push(call.node);
            continue;
        };
        if let Some(reason) = obstacles.first() {
            let node = call.node;
            return Err(ErrorKind::Invalid.error(format!("{node} refuses the settings: {reason}")));
        }
    }
    Ok(untried)
}
