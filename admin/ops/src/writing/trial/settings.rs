//! Has the nodes try a database's new settings and access rules on scratch servers.

use database_replication::{Survey, names};
use database_workload::database::Database;
use database_workload::parameters;

use crate::Cluster;
use crate::state::inquiry;

/// The parameters that only a server can judge.
pub(crate) const TRIED: [&str; 2] = ["settings", "hba"];

#[derive(Default)]
pub(crate) struct Tried {
    /// The first node that would refuse them, with its reason, as a clause.
    pub(crate) refusal: Option<String>,
    /// The nodes on which no trial was possible.
    pub(crate) untried: Vec<String>,
}

/// Tries the parameters on each node that has the data.
pub(crate) fn try_on_nodes(
    cluster: &mut Cluster,
    id: &str,
    database: &Database,
    params: &[(String, String)],
) -> anyhow::Result<Tried> {
    const ADDRESS: &str = "replication_address";
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());

    let mut common = parameters::without_secrets(params);
    common.retain(|(name, _)| name != ADDRESS);
    common.push(pair(names::QUESTION, names::TRIAL));
    common.push(pair("CRM_meta_clone_max", &database.instances.to_string()));

    let mut calls = Vec::new();
    let mut tried = Tried::default();
    for (node, report) in &database.reports {
        // Files that a job is replacing would make any setting fail.
        if report.position.is_none() {
            tried.untried.push(node.clone());
            continue;
        }
        let mut params = common.clone();
        params.push(pair(ADDRESS, &report.details.host));
        calls.push(inquiry::survey(node, "postgresql", id, params));
    }

    let mut results = inquiry::calls(cluster, &calls)?.unwrap_or_default().into_iter();
    for call in calls {
        let output = results.next().and_then(|result| inquiry::output_of(result.ok()?).ok());
        let survey = output.and_then(|text| Survey::decode(&text));
        let Some(Survey { error: None, obstacles, .. }) = survey else {
            tried.untried.push(call.node);
            continue;
        };
        if let Some(reason) = obstacles.first() {
            tried.refusal = Some(format!("{} refuses the settings: {reason}", call.node));
            break;
        }
    }
    Ok(tried)
}
