//! Asks the nodes' container agents about their hosts before a deployment.

use std::collections::BTreeMap;

use application_workload::remnants::{self, Answers, Question};
use crm_api::inquiry::Silence;
use crm_executor::Outcome;

use super::Source;
use crate::state::inquiry;
use crate::{Cluster, ErrorKind};

/// Adds the data to `source` that Compose has on any node, and without which the application would begin.
///
/// # Errors
/// As [`Cluster::ask`], and if a node could not run the services.
pub fn examine_nodes(cluster: &mut Cluster, source: &mut Source) -> anyhow::Result<()> {
    if !cluster.is_live() {
        return Ok(());
    }
    let nodes = working_nodes(cluster)?;

    // Fallback for 0.6.0: its agent would run the placeholder of a stored command.
    if source.has_stored_commands
        && let Some(node) = outdated_among(cluster, &nodes)?
    {
        return Err(ErrorKind::Incompatible.error(format!(
            "nothing was changed: {node} cannot run a command, health check or label that contains a password; upgrade \
             Systole there, or pass the password in the environment"
        )));
    }

    let Some(question) = source.beginnings.question() else { return Ok(()) };
    let mut answers = Answers::new();
    for (node, result) in ask(cluster, &nodes, &question)? {
        let answer = match result {
            Ok(outcome) if is_outdated(&outcome) => Err(Silence::EarlierRelease.to_string()),
            Ok(outcome) => inquiry::output_of(outcome).and_then(|json| {
                serde_json::from_str(&json).map_err(|_| "its answer cannot be read".to_owned())
            }),
            Err(reason) => Err(reason),
        };
        answers.insert(node, answer);
    }
    source.left_behind.extend(source.beginnings.losses(&answers));
    Ok(())
}

/// The cluster nodes that run resources.
fn working_nodes(cluster: &mut Cluster) -> anyhow::Result<Vec<String>> {
    let voters = cluster.membership_if_allowed()?.map(|all| all.votes_only).unwrap_or_default();
    let mut nodes = cluster.info()?.nodes;
    nodes.retain(|(id, ..)| voters.iter().all(|(voter, _)| voter != id));
    Ok(nodes.into_iter().map(|(_, name, _)| name).collect())
}

/// Fallback for 0.6.0: one of these nodes that has the agent of that release.
pub(super) fn outdated_among(
    cluster: &mut Cluster,
    nodes: &[String],
) -> anyhow::Result<Option<String>> {
    let mut results = ask(cluster, nodes, &Question::default())?;
    results.retain(|_, result| result.as_ref().is_ok_and(is_outdated));
    Ok(results.into_keys().next())
}

fn is_outdated(outcome: &Outcome) -> bool {
    outcome.code == cib_model::exit::UNIMPLEMENTED
}

/// The outcome on each node, or the reason why there is none.
fn ask(
    cluster: &mut Cluster,
    nodes: &[String],
    question: &Question,
) -> anyhow::Result<BTreeMap<String, Result<Outcome, String>>> {
    /// No resource can have this name, so the call is given no secrets.
    const RESOURCE: &str = "#compose";

    let params = vec![(remnants::PARAMETER.to_owned(), serde_json::to_string(question)?)];
    let call = |node: &String| inquiry::survey(node, "container", RESOURCE, params.clone());
    let calls = Vec::from_iter(nodes.iter().map(call));

    let results = match inquiry::calls(cluster, &calls)? {
        Some(results) => {
            results.into_iter().map(|result| result.map_err(|why| why.to_string())).collect()
        }
        None => vec![Err("you may not examine the nodes".to_owned()); nodes.len()],
    };
    Ok(nodes.iter().cloned().zip(results).collect())
}
